//! The running assignment of an actor, from the moment it begins until its host has reported or it is given up.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quark_core::Text;
use quark_core::host::EarlyAnswer;

use super::Cancel;

/// The time that a cancelled assignment has to end, and that an assignment may wait for its host beyond its timeout.
const GRACE: Duration = Duration::from_secs(5);

/// Numbers the assignments of all actors. Starts at a random value, so that assignments on different silos are unlikely to share a number.
static NEXT_NUMBER: LazyLock<AtomicU64> = LazyLock::new(|| AtomicU64::new(fastrand::u64(1..1 << 62)));

/// All times are those of the system's clock.
#[derive(Default)]
pub(super) struct RunningAssignment {
    /// 0 once the assignment was given up.
    number: u64,
    /// Empty for a start and an end.
    method: Text,
    began: Duration,
    /// The time from which its timeout counts.
    timed_from: Duration,
    progress: Progress,
    cancel: Option<Cancel>,
    early_answer: Option<EarlyAnswer>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Progress {
    /// The assignment waits for the store, or is over.
    #[default]
    NotWithHost,
    WithHost,
    /// It is with the host, but has failed.
    TimedOut,
}

/// What the time demands of an assignment.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum TimeCheck {
    /// Nothing, for at least this long.
    Wait(Duration),
    /// It has just timed out.
    Interrupt,
    /// It was cancelled, and has not ended.
    GiveUp,
}

impl RunningAssignment {
    pub(super) fn begin(now: Duration) -> Self {
        Self { number: NEXT_NUMBER.fetch_add(1, Ordering::Relaxed), began: now, ..Self::default() }
    }

    pub(super) fn number(&self) -> u64 {
        self.number
    }

    pub(super) fn method(&self) -> &Text {
        &self.method
    }

    pub(super) fn set_method(&mut self, method: &Text) {
        self.method.clone_from(method);
    }

    pub(super) fn took(&self, now: Duration) -> Duration {
        now.saturating_sub(self.began)
    }

    pub(super) fn hand_to_host(&mut self, now: Duration, early_answer: Option<EarlyAnswer>) {
        (self.progress, self.timed_from, self.early_answer) = (Progress::WithHost, now, early_answer);
    }

    pub(super) fn is_with_host(&self) -> bool {
        self.progress != Progress::NotWithHost
    }

    /// Keeps the function that cancels the assignment. Returns it if the assignment has failed already.
    pub(super) fn set_cancel(&mut self, cancel: Cancel) -> Option<Cancel> {
        if self.progress != Progress::WithHost {
            return Some(cancel);
        }
        self.cancel = Some(cancel);
        None
    }

    pub(super) fn take_cancel(&mut self) -> Option<Cancel> {
        self.cancel.take()
    }

    /// Records that the host has reported.
    pub(super) fn take_back(&mut self) {
        (self.progress, self.cancel, self.early_answer) = (Progress::NotWithHost, None, None);
    }

    /// Makes all later reports of the assignment void. Returns the way to answer in its place.
    pub(super) fn give_up(&mut self) -> Option<EarlyAnswer> {
        let answer = self.early_answer.take();
        self.take_back();
        self.number = 0;
        answer
    }

    pub(super) fn was_interrupted(&self) -> bool {
        self.progress == Progress::TimedOut
    }

    pub(super) fn is_late(&self, now: Duration, limit: Duration) -> bool {
        self.was_interrupted() || now >= self.timed_from + limit
    }

    /// Looks at the time. Until the host `has_begun` the assignment, which may wait for a thread, its timeout does not count.
    pub(super) fn check(&mut self, now: Duration, limit: Duration, has_begun: bool) -> TimeCheck {
        let is_queued = !has_begun && self.took(now) < limit + GRACE;
        if is_queued {
            self.timed_from = now;
        }
        let deadline = self.timed_from + limit;
        match self.progress {
            Progress::WithHost if now >= deadline => {
                self.progress = Progress::TimedOut;
                TimeCheck::Interrupt
            }
            Progress::TimedOut if now >= deadline + GRACE => TimeCheck::GiveUp,
            Progress::WithHost if !is_queued => TimeCheck::Wait(deadline - now),
            _ => TimeCheck::Wait(Duration::ZERO),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_counts_from_the_start_on_a_thread_and_ends_a_step_in_two_stages() {
        let (at, mut assignment) = (Duration::from_secs, RunningAssignment::begin(Duration::ZERO));
        assignment.hand_to_host(at(0), None);
        let checks = [(3, false), (4, true), (5, true), (9, true), (10, true)];
        let checks = checks.map(|(now, has_begun)| assignment.check(at(now), at(2), has_begun));
        let wait = |seconds| TimeCheck::Wait(at(seconds));
        assert_eq!(checks, [wait(0), wait(1), TimeCheck::Interrupt, wait(0), TimeCheck::GiveUp]);
    }
}
