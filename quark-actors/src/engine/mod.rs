//! Does the work that the `rules` decide, with I/O and clocks: keeps live [`actors`], and brings stored work to them when it is due.
//! This floor may use `rules` and the floors below.
//!
//! A commit puts a message into a queue of its *receiver*, whose commit removes it. So it takes effect once, without
//! acknowledgements. The sender's silo then sends a [`wakeup`] to the receiver's, whose [`dispatcher`] reads the actor's queues and
//! gives each message a run. What comes from outside of actors comes in through [`intake`](messages::intake).
//!
//! A job is a row, which the [`executor`] claims and runs. The dispatcher hands it the jobs of the silo's actors, and the
//! [worker](tasks::worker) hands it tasks. The owner of a task's id only does what needs no slot.
//!
//! The [`scanner`] of each silo looks through a share of the store for what has become due, or what a crash has left. It wakes the
//! dispatchers of queues and jobs, and sends notices of [`reminders`], each of which runs in its actor's turn.

pub(crate) mod actors;
pub(crate) mod controls;
pub(crate) mod dispatcher;
pub(crate) mod executor;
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
