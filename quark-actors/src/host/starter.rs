//! Tells a task which jobs its code starts, so that it knows its successor.

use std::sync::Arc;

use crate::operation::Delivery;
use crate::operation::job::JobId;

tokio::task_local! {
    static RUNNING: Starter;
}

/// The run of a job, as the one that starts others.
#[derive(Clone)]
pub struct Starter(Arc<Delivery>);

impl Starter {
    pub(super) fn of(job: &Arc<Delivery>) -> Self {
        Self(job.clone())
    }

    /// Returns the one whose code [runs](Self::run) on this thread.
    pub(crate) fn running() -> Option<Self> {
        RUNNING.try_with(Self::clone).ok()
    }

    /// Runs code of the job, and [notes](Self::note) the jobs that it starts.
    pub fn run<T>(self, code: impl FnOnce() -> T) -> T {
        RUNNING.sync_scope(self, code)
    }

    /// Records that the job's code has started a job, or does so if its transaction commits.
    pub fn note(&self, started: &JobId) {
        if let Some(journal) = self.0.journal().filter(|_| self.0.context().is_task()) {
            journal.succession().note_start(self.0.stored_job().id(), started);
        }
    }
}
