//! The status of a job. Its names and numbers are stored, so they are frozen.

use std::str::FromStr;

use quark_core::{Error, Result};

/// How far a job is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration, serde::Serialize)]
#[serde(rename_all = "lowercase")]
#[repr(i32)]
#[non_exhaustive]
pub enum JobStatus {
    /// It waits for the jobs before it, or for a place.
    Queued = 0,
    /// Its code runs.
    Running = 1,
    /// It sleeps, or waits for a condition, a child, a limit or its next attempt.
    Waiting = 2,
    /// It has returned.
    Done = 3,
    /// It has ended with a refusal.
    Refused = 4,
    /// It was given up.
    Failed = 5,
    /// It was cancelled, or its time was over.
    Cancelled = 6,
}

const STATUSES: [&str; 7] = ["queued", "running", "waiting", "done", "refused", "failed", "cancelled"];

impl JobStatus {
    /// Iterates over all seven.
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        (0..).map_while(|number| Self::try_from(number).ok())
    }

    /// Returns its name, as in `done`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        STATUSES[self as usize]
    }

    pub(crate) fn may_be_retried(self) -> bool {
        matches!(self, Self::Failed | Self::Cancelled)
    }

    /// Returns true for the last four.
    #[must_use]
    pub fn has_ended(self) -> bool {
        self as i32 >= Self::Done as i32
    }
}

impl FromStr for JobStatus {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let known = Self::all().find(|status| status.as_str() == text);
        known
            .ok_or_else(|| Error::invalid("status", text, &format!("must be one of {}", STATUSES.join(", "))))
    }
}
