//! The rounds in which one actor's messages and jobs run, and what stays with each run.

pub(crate) mod active_rounds;
pub(crate) mod attendant;
pub(crate) mod cancelled_jobs;
pub(crate) mod courier;
mod crashes;
pub(crate) mod hold_news;
pub(crate) mod holders;
pub(crate) mod journal_store;
mod rests;
pub(crate) mod round;
pub(crate) mod rounds;
mod row_updates;
mod stalled_replay;
pub(crate) mod strangers;
mod successors;
mod supervisor;
pub(crate) mod suspects;
pub(crate) mod task_log;
pub(crate) mod waiters;
