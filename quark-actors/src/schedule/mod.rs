//! Brings stored work to its actors when it is due: messages, jobs and reminders.
//!
//! A commit puts a message into a queue of its *receiver*, whose commit removes it. So it takes effect once, without
//! acknowledgements. The sender's silo then sends a [`Wakeup`] to the receiver's, whose [`Dispatcher`] reads the actor's queues and
//! gives each message a run. Messages from outside of actors come in through [`intake`].
//!
//! The [`scanner`] of each silo looks through a share of the store for what has become due, or what a crash has left. It wakes the
//! dispatchers of queues, and sends notices of reminders, each of which becomes a [`ReminderRun`] in its actor's turn.

mod active_rounds;
mod census;
mod courier;
mod dispatcher;
mod due_queues;
mod due_reminders;
pub(crate) mod holders;
pub(crate) mod intake;
mod job_order;
mod notice;
mod reminder_calls;
mod reminder_run;
mod round;
mod rounds;
pub(crate) mod scanner;
mod suspects;
mod wakeup;

pub(crate) use self::dispatcher::Dispatcher;
pub(crate) use self::notice::REMIND;
pub use self::reminder_run::DueCall;
pub(crate) use self::reminder_run::ReminderRun;
pub(crate) use self::wakeup::{WAKE, Wakeup};
