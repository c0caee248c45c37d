//! Decides when a host thread should leave driving to other threads. A thread that runs long callbacks between drives
//! keeps the runtime waiting, so after several such callbacks it pauses driving. An absence is the time between two
//! drives.

use std::ops::Range;
use std::time::{Duration, Instant};

/// A worker's batch counts as a long absence above this duration.
pub(super) const MAX_WORKER_ABSENCE: Duration = Duration::from_micros(400);

/// An event loop's absence counts as long above this duration, because the watchdog then lets the I/O thread take over.
pub(super) const MAX_LOOP_ABSENCE: Duration = Duration::from_millis(1);

/// Number of short absences that offset a long one. A third long absence that is not offset starts a pause.
const SHORTS_PER_LONG: u32 = 16;
const MAX_SCORE: u32 = 2 * SHORTS_PER_LONG;
/// Shortest and longest pause. Each pause that soon follows another is twice as long.
const DURATION_RANGE: Range<Duration> = Duration::from_millis(10)..Duration::from_secs(1);

#[derive(Default)]
pub(super) struct DriveBackoff {
    /// The number of short absences needed to offset the long ones so far.
    score: u32,
    until: Option<Instant>,
    duration: Duration,
}

impl DriveBackoff {
    pub(super) fn is_active(&self) -> bool {
        self.until.is_some_and(|then| Instant::now() < then)
    }

    /// Records an absence of length `elapsed`. Occasional absences longer than `short` are tolerated, because the
    /// system may have scheduled another process.
    pub(super) fn record(&mut self, elapsed: Duration, short: Duration) {
        if elapsed <= short {
            self.score = self.score.saturating_sub(1);
        } else if self.score < MAX_SCORE {
            self.score += SHORTS_PER_LONG;
        } else {
            self.extend();
        }
    }

    /// Starts a pause, or extends it.
    pub(super) fn extend(&mut self) {
        let now = Instant::now();
        if self.until.is_some_and(|then| now > then + DURATION_RANGE.end) {
            self.duration = Duration::ZERO;
        }
        self.duration = (2 * self.duration).clamp(DURATION_RANGE.start, DURATION_RANGE.end);
        self.until = Some(now + self.duration);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_third_long_absence_starts_a_pause_unless_offset_by_short_ones() {
        let (short, long) = (Duration::ZERO, Duration::from_secs(1));
        let mut backoff = DriveBackoff::default();
        let mut record = |absences: &[Duration]| {
            absences.iter().for_each(|absence| backoff.record(*absence, short));
            backoff.is_active()
        };
        assert!(!record(&[long, long]));
        assert!(!record(&[short; 16]));
        assert!(!record(&[long]), "one of the two was offset");
        assert!(record(&[long]));
    }

    #[test]
    fn pauses_double_up_to_the_maximum() {
        let mut backoff = DriveBackoff::default();
        for duration in [10, 20, 40, 80, 160, 320, 640, 1_000, 1_000] {
            backoff.extend();
            assert_eq!(backoff.duration, Duration::from_millis(duration));
        }
    }
}
