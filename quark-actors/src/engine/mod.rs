//! Does the work that the `rules` decide, with I/O and clocks: keeps live [`actors`], and brings stored work to them when it is due.
//! This floor may use `rules` and the floors below.
//!
//! A commit puts a message into a queue of its *receiver*, whose commit removes it. So it takes effect once, without
//! acknowledgements. The sender's silo then sends a [`wakeup`] to the receiver's, whose [`dispatcher`] reads the actor's queues and
//! gives each message a run. Jobs take the same way, with a row each. What comes from outside of actors comes in through [`intake`](messages::intake).
//!
//! A task is a job that its owner does not run. Any silo's [worker](tasks::worker) claims it from the store, and the owner does all else for it.
//!
//! The [`scanner`] of each silo looks through a share of the store for what has become due, or what a crash has left. It wakes the
//! dispatchers of queues and jobs, and sends notices of [`reminders`], each of which runs in its actor's turn.

pub(crate) mod actors;
pub(crate) mod controls;
pub(crate) mod dispatcher;
mod growth;
pub(crate) mod handles;
pub(crate) mod held_jobs;
pub(crate) mod inspect;
pub(crate) mod job_census;
pub(crate) mod job_requests;
pub(crate) mod jobs;
pub(crate) mod limits;
pub(crate) mod messages;
pub(crate) mod reminders;
pub(crate) mod runs;
pub(crate) mod scanner;
pub(crate) mod tasks;
pub(crate) mod wakeup;
