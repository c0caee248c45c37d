//! The jobs of a silo that need an operator.

use serde::{Deserialize, Serialize};

/// The jobs of one actor type that have the same trouble. Not a stable interface.
#[doc(hidden)]
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct JobTrouble {
    /// For a limit, the type under which limits are stored.
    pub actor_type: String,
    /// The number of jobs.
    pub count: u64,
    /// The id of the one that the cause describes; empty for jobs that wait.
    pub job: String,
    /// The id of its actor.
    pub actor_id: String,
    /// What is wrong.
    pub cause: JobCause,
}

/// What is wrong with jobs. Not a stable interface.
#[doc(hidden)]
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(tag = "reason", rename_all = "lowercase")]
pub enum JobCause {
    /// Nobody knows whether these steps with an undo have taken effect.
    Doubt { steps: Vec<String> },
    /// They have ended as `failed`. The error has the commonest of the causes among the newest.
    Failed {
        error: String,
        #[serde(default)]
        causes: usize,
    },
    /// Their code does not fit their stored steps.
    Held { error: String },
    /// An operator has paused them, one by one.
    Paused,
    /// An operator has paused their type.
    PausedType,
    /// So many times of the cron of this method wait, because the job has not ended.
    Skipped { method: String, times: u64 },
    /// They wait for a place of `max_jobs`. Unless no place has become free for a while, their number grows.
    Places {
        max_jobs: usize,
        is_stuck: bool,
        /// Each worker counts the same tasks then, and only the first of them.
        #[serde(default)]
        is_task: bool,
    },
    /// No silo runs their type.
    NoWorker,
    /// Not jobs, but due schedules of a task that no worker has.
    Schedules,
    /// Workers have their task, but none of these takes this queue.
    Queue { name: String },
    /// They were running in crashes, and so run one at a time.
    Suspects,
    /// A growing number waits for this limit.
    Limit { name: String },
    /// A step, or without one the job's own code, has run for these seconds. Its kind usually takes those of `usual`.
    Slow { step: String, seconds: f64, usual: Option<f64> },
    /// A later version knows it.
    #[default]
    #[serde(other)]
    Unknown,
}

impl JobCause {
    /// Returns the value of the attribute `quark.reason`.
    pub(crate) fn reason(&self) -> &'static str {
        match self {
            Self::Doubt { .. } => "doubt",
            Self::Failed { .. } => "failed",
            Self::Held { .. } => "held",
            Self::Paused => "paused",
            Self::PausedType => "pausedtype",
            Self::Skipped { .. } => "skipped",
            Self::Places { .. } => "places",
            Self::NoWorker | Self::Queue { .. } => "noworker",
            Self::Schedules => "schedules",
            Self::Suspects => "suspects",
            Self::Limit { .. } => "limit",
            Self::Slow { .. } => "slow",
            Self::Unknown => "unknown",
        }
    }
}
