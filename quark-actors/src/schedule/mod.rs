//! Brings stored work to its actors when it is due: messages, jobs and reminders.
//!
//! A commit puts a message into a queue of its *receiver*, whose commit removes it. So it takes effect once, without
//! acknowledgements. The sender's silo then sends a [`Wakeup`] to the receiver's, whose [`Dispatcher`] reads the actor's queues and
//! gives each message a run. Jobs take the same way, with a row each. What comes from outside of actors comes in through [`intake`](messages::intake).
//!
//! A task is a job that its owner does not run. Any silo's [`worker`] claims it from the store, and the owner does all else for it.
//!
//! The [`scanner`] of each silo looks through a share of the store for what has become due, or what a crash has left. It wakes the
//! dispatchers of queues and jobs, and sends notices of reminders, each of which becomes a [`ReminderRun`] in its actor's turn.

pub(crate) mod controls;
mod dispatcher;
mod growth;
pub(crate) mod handles;
pub(crate) mod job_census;
pub(crate) mod job_requests;
pub(crate) mod jobs;
pub(crate) mod limits;
pub(crate) mod messages;
pub(crate) mod reminders;
pub(crate) mod runs;
pub(crate) mod scanner;
mod task_clash;
pub(crate) mod task_queues;
mod wakeup;
pub(crate) mod worker;

pub(crate) use self::dispatcher::Dispatcher;
pub(crate) use self::handles::client::JobClient;
pub(crate) use self::handles::store_client::StoreClient;
pub use self::limits::usage::LimitUsage;
pub(crate) use self::reminders::notice::REMIND;
pub(crate) use self::reminders::run::{DueWork, ReminderRun};
pub(crate) use self::runs::journal_store::JournalStore;
pub(crate) use self::wakeup::{RESUME, WAKE, Wakeup};
