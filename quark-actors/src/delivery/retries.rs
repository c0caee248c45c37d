//! Decides when failed reminders are retried, and when they are set aside (kept, but no longer called). No I/O or clocks.

use std::time::Duration;

use quark_core::{Delivered, Error, ErrorKind, Text};

use crate::storage::Reminder;

/// The number of consecutive silo crashes during a reminder's call after which it is set aside.
pub(super) const MAX_CRASHES: u32 = 5;
/// A one-shot reminder is set aside after failing for this long and at least [`MIN_ATTEMPTS`] times. Repeating reminders are
/// retried forever.
const MAX_FAILURE_TIME: Duration = Duration::from_secs(24 * 3600);
const MIN_ATTEMPTS: u32 = 10;
const MAX_PAUSE: Duration = Duration::from_secs(60);
/// A reminder overdue by more than this may already have been called by a silo that then died.
pub(super) const LATE: Duration = Duration::from_secs(2);

/// The failed attempts to deliver a reminder.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Failures {
    pub(crate) count: u32,
    /// The last call ended without an answer.
    pub(crate) is_last_unknown: bool,
    /// The error of the last call.
    pub(crate) problem: Text,
}

impl Failures {
    /// Counts a failed call. One that only had to wait says nothing about the calls before it.
    pub(crate) fn record(&mut self, error: &Error) {
        if error.kind() == ErrorKind::Overloaded {
            return;
        }
        self.count += 1;
        // A storage outage does not indicate a silo crash.
        self.is_last_unknown =
            error.delivered() == Delivered::Unknown && error.kind() != ErrorKind::StorageUnavailable;
        self.problem = error.message().into();
    }

    /// Returns the time until the next attempt.
    pub(crate) fn pause(&self) -> Duration {
        pause(self.count)
    }
}

/// Returns the time until the next attempt, after this number of failed ones.
pub(super) fn pause(failures: u32) -> Duration {
    Duration::from_secs(1 << failures.saturating_sub(1).min(6)).min(MAX_PAUSE)
}

/// The action to take for a due reminder.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Call,
    /// Store this number of crashes, then call.
    Count(u32),
    /// Store this problem, and stop calling.
    SetAside(Text),
}

pub(crate) fn decide(reminder: &Reminder, late: Duration, failures: &Failures) -> Verdict {
    let may_have_crashed = if failures.count == 0 { late >= LATE } else { failures.is_last_unknown };
    let crashes = if may_have_crashed { reminder.crashes + 1 } else { 0 };
    if crashes > MAX_CRASHES {
        return Verdict::SetAside(format!("its silo ended during {MAX_CRASHES} calls in a row").into());
    }
    let is_exhausted = late >= MAX_FAILURE_TIME && failures.count >= MIN_ATTEMPTS && reminder.every.is_none();
    if is_exhausted {
        return Verdict::SetAside(failures.problem.clone());
    }
    if crashes == reminder.crashes { Verdict::Call } else { Verdict::Count(crashes) }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    fn reminder(crashes: u32, every: Option<Duration>) -> Reminder {
        Reminder {
            name: "close".into(),
            due: SystemTime::UNIX_EPOCH,
            every,
            method: "close".into(),
            encoding: "json".into(),
            arguments: "".into(),
            crashes,
            problem: "".into(),
        }
    }

    fn failures(count: u32, is_last_unknown: bool) -> Failures {
        Failures { count, is_last_unknown, problem: "no database".into() }
    }

    #[test]
    fn pauses_double_from_one_second_to_a_minute() {
        let pauses = (1..=9).map(|count| failures(count, false).pause().as_secs()).collect::<Vec<_>>();
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60, 60]);
    }

    #[test]
    fn a_reminder_that_keeps_ending_its_silo_is_set_aside() {
        let decide =
            |crashes, late, failures| decide(&reminder(crashes, None), Duration::from_secs(late), &failures);
        assert_eq!(decide(0, 0, failures(0, false)), Verdict::Call);
        assert_eq!(decide(0, 10, failures(0, false)), Verdict::Count(1), "another silo may have called it");
        assert_eq!(decide(4, 10, failures(3, true)), Verdict::Count(5));
        assert_eq!(decide(4, 10, failures(3, false)), Verdict::Count(0), "it failed, but its silo lives");
        assert!(matches!(decide(5, 10, failures(3, true)), Verdict::SetAside(_)));
    }

    #[test]
    fn a_reminder_that_fails_for_a_day_is_set_aside_unless_it_repeats() {
        let day = MAX_FAILURE_TIME;
        assert_eq!(
            decide(&reminder(0, None), day, &failures(10, false)),
            Verdict::SetAside("no database".into())
        );
        assert_eq!(
            decide(&reminder(0, None), day, &failures(9, false)),
            Verdict::Call,
            "the cluster was away"
        );
        assert_eq!(decide(&reminder(0, Some(day)), day, &failures(10, false)), Verdict::Call);
    }
}
