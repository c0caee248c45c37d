//! How messages come in from outside of actors, and how their queues are found, counted and run.

pub(crate) mod admission;
pub(crate) mod census;
pub(crate) mod due_queues;
pub(crate) mod held;
pub(crate) mod intake;
pub(crate) mod round;
