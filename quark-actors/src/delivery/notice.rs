//! The message by which a silo tells an actor that a reminder is due: protobuf, so that silos of different versions understand
//! each other.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use prost::Message;

use super::retries::Failures;
use crate::storage::DueReminder;

/// The method of the message.
pub(crate) const REMIND: &str = "quark.remind";

#[derive(Clone, PartialEq, Message)]
pub(super) struct Notice {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    /// The due time in Unix milliseconds.
    #[prost(uint64, tag = "2")]
    due: u64,
    /// The number of failed attempts.
    #[prost(uint32, tag = "3")]
    failures: u32,
    #[prost(bool, tag = "4")]
    is_last_unknown: bool,
    /// The last error.
    #[prost(string, tag = "5")]
    problem: String,
}

impl Notice {
    pub(super) fn new(reminder: &DueReminder, failures: &Failures) -> Self {
        let due = reminder.due.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        Self {
            name: reminder.name.to_string(),
            due: due.as_millis().try_into().unwrap_or(u64::MAX),
            failures: failures.count,
            is_last_unknown: failures.is_last_unknown,
            problem: failures.problem.to_string(),
        }
    }

    pub(super) fn encode(&self) -> Bytes {
        self.encode_to_vec().into()
    }

    pub(super) fn due(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_millis(self.due)
    }

    pub(super) fn failures(&self) -> Failures {
        let (count, is_last_unknown) = (self.failures, self.is_last_unknown);
        Failures { count, is_last_unknown, problem: self.problem.as_str().into() }
    }
}
