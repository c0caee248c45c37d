//! Decides what happens to an actor, a job, the steps of a workflow, and each run of stored work.
//!
//! Most types here are state machines, whose rules stand at the top of their files. Finding due work, and calling other silos, belong to
//! the `engine`. This floor may use `persist` and the floors below.

pub(crate) mod actors;
pub(crate) mod jobs;
pub(crate) mod runs;
pub(crate) mod workflows;
