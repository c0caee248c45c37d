//! How the code of a job asks whether it should end.

use std::sync::{Arc, Weak};

use crate::rules::runs::JobRun;

/// Answers for one run of a job. It keeps nothing of the job in memory.
#[derive(Clone)]
pub struct Cancellation(Weak<JobRun>);

impl Cancellation {
    pub(super) fn of(job: &Arc<JobRun>) -> Self {
        Self(Arc::downgrade(job))
    }

    /// Returns true if the run was cancelled. Only the program's own question may call it: a move or a stop lets a thread without
    /// steps run to its end, but cancels one that asks.
    #[must_use]
    pub fn is_requested(&self) -> bool {
        self.0.upgrade().is_none_or(|job| job.should_stop())
    }
}
