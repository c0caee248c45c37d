//! Decides when a silo claims ring positions that it owns but was not handed. No clock, locks or I/O.
//!
//! A claim sends a request to every other silo, and is usually unnecessary, because the positions are on their way. Without
//! these delays, dozens of silos that start together overload each other until they are evicted.
//!
//! A claim also needs all of its answers in time. Claims that have timed out together are therefore spread ever more widely, or
//! none of them would succeed.

use std::time::Duration;

use super::{REQUEST_TIMEOUT, pacing};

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
/// The widest spread, in request timeouts.
const MAX_SPREAD: u32 = 64;

/// The backoff state while positions are missing.
pub(super) struct ClaimBackoff {
    /// The time of the last claim or, before the first claim, the time at which positions went missing.
    since: Duration,
    claims: u32,
    /// The number of request timeouts over which the next claim is spread if the last one times out.
    spread: u32,
    /// The place of the next claim within that time, from 0 to 1.
    jitter: f64,
    random: fastrand::Rng,
}

impl ClaimBackoff {
    /// `seed` must differ between silos.
    pub(super) fn new(now: Duration, seed: u32) -> Self {
        Self { since: now, claims: 0, spread: 1, jitter: 0.0, random: fastrand::Rng::with_seed(seed.into()) }
    }

    /// Returns the time of the next claim. `unanswered` is the number of silos that have not answered the last one.
    pub(super) fn next(&self, silos: u32, requests_wait: bool, unanswered: u32) -> Duration {
        let delay = MIN_DELAY.max(PER_SILO * silos) * (1 << self.claims.min(MAX_DOUBLINGS));
        let delay =
            if requests_wait { delay.min(MAX_DELAY) } else { delay * silos.div_ceil(SILOS_PER_IDLE_DELAY) };
        if unanswered == 0 {
            return self.since + delay;
        }
        // A few silent silos are no sign of overload, and nobody should wait long after their return.
        let spread = if unanswered as usize > pacing::AT_ONCE { self.spread.min(unanswered) } else { 0 };
        self.since + delay.max(REQUEST_TIMEOUT) + (REQUEST_TIMEOUT * spread).mul_f64(self.jitter)
    }

    /// `unanswered` belongs to the claim before this one.
    pub(super) fn claimed(&mut self, now: Duration, unanswered: u32) {
        self.spread = match unanswered as usize {
            0 => 2,
            1..=pacing::AT_ONCE => self.spread,
            _ => MAX_SPREAD.min(2 * self.spread),
        };
        (self.since, self.claims, self.jitter) = (now, self.claims.saturating_add(1), self.random.f64());
    }
}

#[cfg(test)]
#[path = "../../../../tests/unit/handover/claim_backoff.rs"]
mod tests;
