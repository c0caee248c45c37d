//! Tells a queue that keeps growing from a burst that is being worked off. No I/O or clocks.

use std::time::Duration;

use tokio::time::Instant;

/// A shorter queue counts as none.
const MIN_LENGTH: usize = 10;
/// The time for which jobs must have waited before that is trouble.
pub(super) const PATIENCE: Duration = Duration::from_secs(10);

/// The course of a queue, since it has last been short, or has halved.
#[derive(Clone, Copy)]
pub(super) struct Growth {
    since: Instant,
    length: usize,
    peak: usize,
    peak_at: Instant,
}

impl Growth {
    /// Returns the course after a further look; `None` if the queue is short.
    pub(super) fn after(before: Option<Self>, length: usize, now: Instant) -> Option<Self> {
        let new = Self { since: now, length, peak: length, peak_at: now };
        // A burst that has been worked off must not hide the growth after it.
        let before = before.filter(|before| 2 * length > before.peak);
        (length >= MIN_LENGTH).then_some(match before {
            // A straggler behind a long queue is no growth.
            Some(before) if length < before.peak + MIN_LENGTH.min(before.peak / 10) => {
                Self { length, ..before }
            }
            Some(Self { since, .. }) => Self { since, ..new },
            None => new,
        })
    }

    pub(super) fn length(&self) -> usize {
        self.length
    }

    /// Returns true if the queue has been at its longest in the later half of its time, and has hardly shrunk since.
    pub(super) fn is_growing(&self, now: Instant) -> bool {
        let age = now - self.since;
        age >= PATIENCE && self.peak_at - self.since >= age / 2 && 10 * self.length >= 9 * self.peak
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_a_burst_nor_a_steady_queue_grows() {
        // The lengths are four seconds apart.
        let grows = |lengths: &[usize]| {
            let (mut growth, mut now) = (None, Instant::now());
            for length in lengths {
                now += Duration::from_secs(4);
                growth = Growth::after(growth, *length, now);
            }
            growth.is_some_and(|growth| growth.is_growing(now))
        };
        assert!(grows(&[10, 20, 30, 29]));
        assert!(!grows(&[10, 20, 30]), "it is too young");
        assert!(!grows(&[10, 5_000, 4_990, 4_980]));
        assert!(!grows(&[10, 20, 5_000, 2_000]));
        assert!(!grows(&[50, 50, 50, 50]));
        assert!(!grows(&[300, 300, 300, 301]));
        assert!(grows(&[5_000, 20, 40, 60, 80]));
        assert!(!grows(&[10, 20, 0, 30, 40]));
    }
}
