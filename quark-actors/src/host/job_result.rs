//! How a host gives the result of a job to those who wait for it.

use std::sync::Arc;

use bytes::Bytes;
use quark_core::{Error, Result};

use crate::rules::runs::JobRun;

/// Takes the result of one run of a job, before its assignment is completed.
#[derive(Clone)]
pub struct JobResult(Arc<JobRun>);

impl JobResult {
    pub(super) fn of(job: Arc<JobRun>) -> Self {
        Self(job)
    }

    /// Returns true if the job is remembered by now.
    #[must_use]
    pub fn is_kept(&self) -> bool {
        self.0.is_remembered()
    }

    /// Returns why the result that was [kept](Self::keep) cannot be stored. A last turn that is to store it must then fail.
    #[must_use]
    pub fn error(&self) -> Option<Error> {
        self.0.result_error()
    }

    /// Calls `encode` if the job is remembered. Otherwise nobody gets the result, and it may be anything. An error fails the job at once,
    /// because no further run would help.
    pub fn keep(&self, encode: impl FnOnce() -> Result<Bytes>) {
        if self.is_kept() {
            self.0.keep_result(encode());
        }
    }
}
