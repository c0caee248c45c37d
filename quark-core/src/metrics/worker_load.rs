//! What a worker is doing at one moment.

use serde::{Deserialize, Serialize};

/// The slots of a worker, and the tasks that it runs. Not a stable interface.
#[doc(hidden)]
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct WorkerLoad {
    /// The number of tasks that it may run at once.
    pub slots: usize,
    /// The slots that are taken.
    pub busy: usize,
    /// The tasks whose code runs.
    pub jobs: Vec<RunningTask>,
    /// The ids of the workers that have crashed lately, each with the id of a job that this one has freed from its claim.
    pub crashes: Vec<(String, String)>,
}

/// The job of a task whose code runs. Not a stable interface.
#[doc(hidden)]
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct RunningTask {
    /// The id of the job.
    pub id: String,
    /// The name of its task.
    pub task: String,
    /// The queue that its start has named, or else that of its task.
    pub queue: String,
    /// For how long this run has lasted.
    pub seconds: f64,
}
