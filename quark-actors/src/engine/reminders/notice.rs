//! The call by which a scanner tells an actor that a reminder is due, and what the actor says about a failure.
//!
//! The row of a reminder has no room for its [`History`], so the scanner keeps that, and sends it along.

use std::time::{Duration, SystemTime};

use prost::Message;
use quark_core::{Delivered, Error, ErrorKind};

use crate::rules::runs::History;
use crate::storage::{DueReminder, from_millis, to_millis};
use crate::values::retry::Retry;

/// The method of the call.
pub(crate) const REMIND: &str = "quark.remind";
/// Begins the data of an error that has a [`FailureReport`].
const REPORT: &[u8] = b"quark.verdict";

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Notice {
    #[prost(string, tag = "1")]
    name: String,
    /// In Unix milliseconds.
    #[prost(int64, tag = "2")]
    due: i64,
    /// The last call may have ended in a crash.
    #[prost(bool, tag = "4")]
    is_last_unknown: bool,
    #[prost(message, required, tag = "6")]
    history: History,
}

#[derive(Message)]
struct FailureReport {
    #[prost(message, required, tag = "1")]
    history: History,
    #[prost(uint64, tag = "2")]
    pause_ms: u64,
}

/// Returns the error of a reminder's call with the history so far, and the pause until the next call.
pub(crate) fn with_report(error: Error, history: History, pause: Duration) -> Error {
    let report = FailureReport { history, pause_ms: pause.as_millis().try_into().unwrap_or(u64::MAX) };
    error.with_data([REPORT, &report.encode_to_vec()].concat())
}

impl Notice {
    /// Returns the notice for the first call.
    pub(crate) fn of(reminder: &DueReminder) -> Self {
        Self { name: reminder.name.to_string(), due: to_millis(reminder.due), ..Self::default() }
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn due(&self) -> SystemTime {
        from_millis(self.due)
    }

    pub(crate) fn history(&self) -> History {
        self.history.clone()
    }

    /// Returns true if an earlier call may have ended its silo. `is_late` tells that for the first notice of a scanner.
    pub(crate) fn may_follow_crash(&self, is_late: bool) -> bool {
        if self.history.attempts == 0 { is_late } else { self.is_last_unknown }
    }

    /// Makes this the notice that follows a failed call. Returns the time until that is sent.
    pub(crate) fn record(&mut self, error: &Error, now: SystemTime) -> Duration {
        let mut history = self.history();
        let pause = if let Some(report) =
            error.data().strip_prefix(REPORT).and_then(|rest| FailureReport::decode(rest).ok())
        {
            history = report.history;
            self.is_last_unknown = history.crashes > 0;
            Duration::from_millis(report.pause_ms)
        } else if error.kind() == ErrorKind::Overloaded {
            // A call that only had to wait says nothing about those before it.
            return Retry::new().pause(history.pauses.saturating_sub(1), 0.0);
        } else {
            // The method has not run, or is stuck.
            history.add_attempt(error);
            history.failures += u32::from(error.kind() == ErrorKind::HandlerFailed);
            history.pauses += 1;
            history.pause_at(now);
            self.is_last_unknown =
                error.delivered() == Delivered::Unknown && error.kind() != ErrorKind::StorageUnavailable;
            Retry::new().pause(history.pauses - 1, 0.0)
        };
        self.history = history;
        pause
    }
}
