//! Decides when a silo claims ring positions that it owns but was not handed. No clock, locks or I/O.
//!
//! A claim sends a request to every other silo, and is usually unnecessary, because the positions are on their way. Without
//! these delays, dozens of silos that start together overload each other until they are evicted.

use std::time::Duration;

/// The delay in a small cluster.
const MIN_DELAY: Duration = Duration::from_millis(20);
/// The delay per silo in a larger cluster.
const PER_SILO: Duration = Duration::from_millis(5);
/// The delay doubles with each claim, up to this many times.
const MAX_DOUBLINGS: u32 = 3;
/// The longest delay while requests wait.
const MAX_DELAY: Duration = Duration::from_secs(2);
/// While no request waits, the delay is multiplied by the cluster size divided by this, rounded up.
const SILOS_PER_IDLE_DELAY: u32 = 8;

/// The backoff state while positions are missing.
pub(super) struct ClaimBackoff {
    /// The time of the last claim or, before the first claim, the time at which positions went missing.
    since: Duration,
    claims: u32,
}

impl ClaimBackoff {
    pub(super) fn new(now: Duration) -> Self {
        Self { since: now, claims: 0 }
    }

    /// Returns the time of the next claim, which is at least `at_least` after the last one.
    pub(super) fn next(&self, silos: u32, requests_wait: bool, at_least: Duration) -> Duration {
        let delay = MIN_DELAY.max(PER_SILO * silos) * (1 << self.claims.min(MAX_DOUBLINGS));
        let delay =
            if requests_wait { delay.min(MAX_DELAY) } else { delay * silos.div_ceil(SILOS_PER_IDLE_DELAY) };
        self.since + at_least.max(delay)
    }

    pub(super) fn claimed(&mut self, now: Duration) {
        (self.since, self.claims) = (now, self.claims.saturating_add(1));
    }
}

#[cfg(test)]
#[path = "../../tests/unit/handover/claim_backoff.rs"]
mod tests;
