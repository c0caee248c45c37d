//! The delay before an evicted silo rejoins, for both Redis and gossip.

use std::time::Duration;

use tokio::time::Instant;

use crate::types::backoff::Backoff;

/// An evicted silo rejoins at once. Further evictions increase the delay up to this limit, because peers may be unable
/// to reach the silo.
const MAX_REJOIN_DELAY: Duration = Duration::from_secs(30);
/// The delay is reset once the silo has stayed a member for this long.
const REJOIN_DELAY_RESET: Duration = Duration::from_secs(60);

pub(super) struct RejoinBackoff {
    delays: Backoff,
    rejoin_at: Option<Instant>,
    joined_at: Instant,
}

impl RejoinBackoff {
    pub(super) fn new() -> Self {
        let delays = Backoff::new(Duration::from_secs(2), MAX_REJOIN_DELAY);
        Self { delays, rejoin_at: None, joined_at: Instant::now() }
    }

    /// Schedules the first attempt after an eviction.
    pub(super) fn schedule(&mut self) {
        if self.joined_at.elapsed() >= REJOIN_DELAY_RESET {
            self.delays.reset();
        }
        let is_first = self.delays.attempts() == 0;
        let wait = self.delays.next_wait();
        let wait = if is_first { Duration::ZERO } else { wait };
        self.rejoin_at = Some(Instant::now() + wait);
    }

    /// Schedules another attempt after a failure.
    pub(super) fn postpone(&mut self) {
        self.rejoin_at = Some(Instant::now() + self.delays.next_wait());
    }

    pub(super) fn is_due(&self) -> bool {
        self.rejoin_at.is_none_or(|at| Instant::now() >= at)
    }

    pub(super) fn record_join(&mut self) {
        self.joined_at = Instant::now();
    }
}
