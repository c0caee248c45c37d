//! The retry backoff for links and membership.

use std::time::Duration;

/// Exponential backoff with jitter. Only computes the delays; the caller waits.
#[derive(Clone, Debug)]
pub(crate) struct Backoff {
    initial: Duration,
    max: Duration,
    attempts: u32,
}

impl Backoff {
    /// Starts with delays of `initial` and never exceeds `max`.
    pub(crate) const fn new(initial: Duration, max: Duration) -> Self {
        Self { initial, max, attempts: 0 }
    }

    /// For links: from 20 ms to 2 s.
    pub(crate) const fn for_links() -> Self {
        Self::new(Duration::from_millis(20), Duration::from_secs(2))
    }

    /// For Redis and gossip: from 100 ms to 5 s.
    pub(crate) const fn for_stores() -> Self {
        Self::new(Duration::from_millis(100), Duration::from_secs(5))
    }

    /// Returns the next delay, randomly between half and all of the current step, so that many clients do not retry at
    /// the same moment.
    pub(crate) fn next_wait(&mut self) -> Duration {
        let doubled = self.initial.saturating_mul(1 << self.attempts.min(20));
        self.attempts = self.attempts.saturating_add(1);
        doubled.min(self.max).mul_f64(0.5 + fastrand::f64() / 2.0)
    }

    /// Returns the number of attempts since the last success.
    pub(crate) fn attempts(&self) -> u32 {
        self.attempts
    }

    /// Starts over after a success.
    pub(crate) fn reset(&mut self) {
        self.attempts = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_grow_to_the_maximum_and_restart_after_success() {
        let mut backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(100));
        let waits: Vec<_> = (0..50).map(|_| backoff.next_wait()).collect();
        assert!(waits[0] <= Duration::from_millis(10));
        assert!(waits[20..].iter().all(|w| (50..=100).contains(&w.as_millis())), "{waits:?}");
        backoff.reset();
        assert!(backoff.next_wait() <= Duration::from_millis(10));
    }
}
