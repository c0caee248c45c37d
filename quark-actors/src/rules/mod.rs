//! Decides what happens to an actor, a job, the steps of a workflow, and each run of stored work.
//!
//! Most types here are state machines without I/O, whose rules stand at the top of their files. `runs::delivery`, `runs::code::job_code`
//! and `workflows::live` wrap them in the locks and waits of a running job. Finding due work belongs to the `engine`. This floor may use
//! `persist` and the floors below.

pub(crate) mod actors;
pub(crate) mod jobs;
pub(crate) mod runs;
pub(crate) mod workflows;
