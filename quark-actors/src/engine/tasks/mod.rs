//! Finds and claims the jobs of tasks. They have no owner, so the [`worker`] of any silo with a free slot may run them.

pub(crate) mod last_runs;
pub(super) mod task_clash;
pub(crate) mod task_queues;
pub(crate) mod worker;
