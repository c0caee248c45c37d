//! Whether the result of an attempt has come too late. No I/O, clocks or locks.
//!
//! 1. **A result after the timeout counts as a timeout.**
//! 2. **The late value of a step with an undo is taken**, because its effect could not be undone otherwise. So is that of a turn
//!    or a call, which another attempt would only fetch again.
//! 3. **A function that has learned of its timeout has no result**, because it may have left its work half done.

use super::Report;
use crate::host::step_plan::{StepKind, StepPlan};

/// What is known of one attempt and its timeout. It only moves down this list.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lateness {
    #[default]
    InTime,
    /// Its end was reported after its timeout.
    ReportedLate,
    /// Its host has interrupted it at its timeout.
    Interrupted,
    /// Its function has learned of its timeout.
    Told,
}

impl Lateness {
    pub(super) fn reach(&mut self, other: Self) {
        *self = other.max(*self);
    }

    /// Returns what a report counts as.
    pub(super) fn judge(self, report: Report, plan: &StepPlan) -> Report {
        match (self, report) {
            (Self::InTime, report) => report,
            (Self::Told, _) => Report::TimedOut,
            (_, Report::Value(value)) if plan.has_undo || plan.kind != StepKind::Function => {
                Report::Value(value)
            }
            // What its host could have interrupted has ended in time, however late that is reported.
            (Self::ReportedLate, report) if plan.interrupts => report,
            _ => Report::TimedOut,
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn a_late_value_counts_only_with_an_undo_and_only_if_its_function_was_not_told() {
        use Lateness::*;
        let taken = |has_undo, interrupts| {
            let mut plan = StepPlan::new("pay", StepKind::Function);
            (plan.has_undo, plan.interrupts) = (has_undo, interrupts);
            [InTime, ReportedLate, Interrupted, Told].map(|lateness| {
                matches!(lateness.judge(Report::Value(Bytes::new()), &plan), Report::Value(_))
            })
        };
        assert_eq!(taken(false, false), [true, false, false, false]);
        assert_eq!(taken(false, true), [true, true, false, false]);
        assert_eq!([taken(true, false), taken(true, true)], [[true, true, true, false]; 2]);
    }
}
