//! The time by which the code of a task must begin, as the index of a store has it.

use std::time::{Duration, SystemTime};

use super::id::JobId;
use crate::storage::NEVER;

/// The expiry of a job that is started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// It counts from the start, whose time may be that of its commit.
    After(Duration),
    /// It counts from this time, or from the start if that is later.
    AfterDue(SystemTime, Duration),
    /// It is a time.
    At(SystemTime),
}

impl Expiry {
    /// Returns the time for a job that is started at `sent`.
    #[must_use]
    pub fn time(self, sent: SystemTime) -> SystemTime {
        match self {
            Self::After(duration) => sent.checked_add(duration).map_or(*NEVER, |time| time.min(*NEVER)),
            Self::AfterDue(due, duration) => Self::After(duration).time(sent.max(due)),
            Self::At(time) => time,
        }
    }
}

/// An entry in the index of expiries.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ExpiringJob {
    /// When it expires.
    pub time: SystemTime,
    /// The job.
    pub id: JobId,
}
