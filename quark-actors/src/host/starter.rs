//! Tells a task which jobs its code starts, so that it knows its successor, and gives that its options.

use std::sync::Arc;

use crate::rules::jobs::JobId;
use crate::rules::runs::JobRun;
use crate::values::letter::Letter;
use crate::values::start_options::{StartOptions, Terms};

tokio::task_local! {
    static RUNNING: Starter;
}

/// The run of a job, as the one that starts others.
#[derive(Clone)]
pub struct Starter(Arc<JobRun>);

impl Starter {
    pub(super) fn of(job: &Arc<JobRun>) -> Self {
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

    /// Returns the options that a start of the job's own task and id inherits.
    #[must_use]
    pub fn options_of_successor(&self) -> StartOptions {
        self.terms().map(StartOptions::of_successor).unwrap_or_default()
    }

    /// Adds [those options](Self::options_of_successor) and the job's id to a letter, if that starts the job's successor.
    pub(crate) fn passing_on_options(&self, letter: Letter) -> Letter {
        let job = self.0.stored_job().id();
        match self.terms().filter(|_| letter.starts_task_of(job.actor())) {
            Some(own) => letter.successor_of(job).with_terms(|terms| terms.succeed(own)),
            None => letter,
        }
    }

    fn terms(&self) -> Option<&Terms> {
        self.0.stored_job().body().terms.as_deref()
    }

    /// Records that the job's code has started a job, or does so if its transaction commits.
    pub fn note(&self, started: &JobId) {
        if self.0.context().is_task() {
            self.0.journal().succession().note_start(self.0.stored_job().id(), started);
        }
    }
}
