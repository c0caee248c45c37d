//! What happens to stored jobs outside of their runs. Anybody who has the store may do it.

pub(crate) mod completer;
pub(crate) mod dropped;
pub(crate) mod due;
pub(crate) mod endings;
pub(crate) mod erasures;
pub(crate) mod expiries;
pub(crate) mod forgetting;
pub(crate) mod gatherings;
pub(crate) mod lines;
pub(crate) mod migration;
pub(crate) mod new_job;
pub(crate) mod order;
pub(crate) mod pauses;
pub(crate) mod reads;
pub(crate) mod restoring;
pub(crate) mod retention;
pub(crate) mod retries;
pub(crate) mod signals;
pub(crate) mod start_writer;
pub(crate) mod waiters;
