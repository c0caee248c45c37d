//! Brings stored work to its actors when it is due: messages, jobs and reminders.
//!
//! A commit puts a message into a queue of its *receiver*, whose commit removes it. So it takes effect once, without
//! acknowledgements. The sender's silo then sends a [`Wakeup`] to the receiver's, whose [`Dispatcher`] reads the actor's queues and
//! gives each message a run. Jobs take the same way, with a row each. What comes from outside of actors comes in through [`intake`].
//!
//! A task is a job that its owner does not run. Any silo's [`worker`] claims it from the store, and the owner does all else for it.
//!
//! The [`scanner`] of each silo looks through a share of the store for what has become due, or what a crash has left. It wakes the
//! dispatchers of queues and jobs, and sends notices of reminders, each of which becomes a [`ReminderRun`] in its actor's turn.

mod active_rounds;
mod admission;
mod attendant;
mod cancelled_jobs;
mod census;
pub(crate) mod controls;
pub(crate) mod conversion;
mod courier;
pub(crate) mod declared_crons;
mod dispatcher;
mod dropped_jobs;
mod due_jobs;
mod due_queues;
mod due_reminders;
mod erasures;
pub(crate) mod forgetting;
mod growth;
pub(crate) mod holders;
pub(crate) mod intake;
pub(crate) mod job_book;
pub(crate) mod job_census;
mod job_client;
mod job_order;
pub(crate) mod job_pauses;
pub(crate) mod job_reads;
pub(crate) mod job_requests;
pub(crate) mod job_retries;
mod job_signals;
mod journal_store;
mod limit_places;
mod limit_usage;
pub(crate) mod limits;
mod new_job;
mod notice;
mod reminder_calls;
pub(crate) mod reminder_jobs;
mod reminder_run;
mod round;
mod rounds;
pub(crate) mod scanner;
mod starts;
mod store_client;
mod strangers;
mod suspects;
mod task_clash;
pub(crate) mod task_log;
mod waiters;
mod wakeup;
pub(crate) mod worker;

pub(crate) use self::dispatcher::Dispatcher;
pub(crate) use self::job_client::JobClient;
pub(crate) use self::journal_store::JournalStore;
pub use self::limit_usage::LimitUsage;
pub(crate) use self::notice::REMIND;
pub(crate) use self::reminder_run::{DueWork, ReminderRun};
pub(crate) use self::store_client::StoreClient;
pub(crate) use self::wakeup::{RESUME, WAKE, Wakeup};
