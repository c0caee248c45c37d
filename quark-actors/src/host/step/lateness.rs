//! Whether the result of an attempt has come too late. No I/O, clocks or locks.
//!
//! 1. **A result after the timeout counts as a timeout.**
//! 2. **The late value of a step with an undo is taken**, because its effect could not be undone otherwise. So is that of a turn
//!    or a call, which another attempt would only fetch again.
//! 3. **A function that has learned of its timeout has no result**, because it may have left its work half done.

use tokio::time::Instant;

use super::Report;
use crate::host::step_plan::{StepKind, StepPlan};

/// That of one attempt.
#[derive(Clone, Copy, Default)]
pub(super) enum Lateness {
    /// Its function has not begun.
    #[default]
    Unbegun,
    Running(Instant),
    /// Its host has interrupted it at its timeout.
    Interrupted,
    Told,
}

impl Lateness {
    fn is_over_time(self, plan: &StepPlan, now: Instant) -> bool {
        match self {
            Self::Unbegun => false,
            Self::Running(began) => plan.timeout.is_some_and(|limit| now - began >= limit),
            Self::Interrupted | Self::Told => true,
        }
    }

    pub(super) fn interrupt(&mut self) {
        if !matches!(self, Self::Told) {
            *self = Self::Interrupted;
        }
    }

    /// Answers the function whether its timeout has passed.
    pub(super) fn tell(&mut self, plan: &StepPlan, now: Instant) -> bool {
        let is_late = self.is_over_time(plan, now);
        if is_late {
            *self = Self::Told;
        }
        is_late
    }

    /// Returns what a report counts as.
    pub(super) fn judge(self, report: Report, plan: &StepPlan, now: Instant) -> Report {
        match (self, report) {
            (Self::Told, _) => Report::TimedOut,
            (_, Report::Value(value)) if plan.has_undo || plan.kind != StepKind::Function => {
                Report::Value(value)
            }
            // What its host could have interrupted has ended in time, however late that is reported.
            (Self::Running(_), report) if plan.interrupts => report,
            _ if self.is_over_time(plan, now) => Report::TimedOut,
            (_, report) => report,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::Bytes;

    use super::*;

    #[test]
    fn a_late_value_counts_only_with_an_undo_and_only_if_its_function_was_not_told() {
        let (began, limit) = (Instant::now(), Duration::from_secs(5));
        let is_taken = |lateness: Lateness, has_undo, interrupts, took| {
            let mut plan = StepPlan::new("pay", StepKind::Function);
            (plan.timeout, plan.has_undo, plan.interrupts) = (Some(limit), has_undo, interrupts);
            matches!(lateness.judge(Report::Value(Bytes::new()), &plan, began + took), Report::Value(_))
        };
        let running = Lateness::Running(began);
        assert!(is_taken(running, false, false, limit / 2) && !is_taken(running, false, false, 2 * limit));
        assert!(is_taken(running, false, true, 2 * limit), "the host has not interrupted it");
        assert!(!is_taken(Lateness::Interrupted, false, true, limit));
        assert!(
            is_taken(running, true, false, 2 * limit) && is_taken(Lateness::Interrupted, true, true, limit)
        );
        assert!(!is_taken(Lateness::Told, true, false, limit));
    }
}
