//! Backoff after failed starts and frequent restarts of one actor. No I/O or clocks.

use std::time::Duration;

/// The number of restarts allowed within [`WINDOW`] before backoff begins.
const FREE_RESTARTS: u32 = 3;
const WINDOW: Duration = Duration::from_secs(60);
const FIRST_AFTER_START: Duration = Duration::from_millis(100);
const FIRST_AFTER_RESTARTS: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(30);
/// The longest pause while the store is unavailable. Short, so that actors start soon after it recovers.
const MAX_PAUSE_WITHOUT_STORE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct RestartBackoff {
    /// The last pause; it doubles with the next failure.
    pause: Duration,
    until: Duration,
    restarts: u32,
    window_began: Duration,
}

impl RestartBackoff {
    pub(crate) fn is_paused(&self, now: Duration) -> bool {
        now < self.until
    }

    pub(crate) fn start_failed(&mut self, now: Duration, is_store_unavailable: bool) {
        self.pause_after(now, FIRST_AFTER_START);
        if is_store_unavailable {
            self.pause = self.pause.min(MAX_PAUSE_WITHOUT_STORE);
            self.until = now + self.pause;
        }
    }

    /// Counts a restart. Returns true if a pause follows.
    pub(crate) fn restarted(&mut self, now: Duration) -> bool {
        if self.restarts == 0 || now >= self.window_began + WINDOW {
            (self.restarts, self.window_began) = (0, now);
        }
        self.restarts += 1;
        let pauses = self.restarts > FREE_RESTARTS;
        if pauses {
            self.pause_after(now, FIRST_AFTER_RESTARTS);
        }
        pauses
    }

    /// Returns true if the failures no longer matter.
    pub(crate) fn has_expired(&self, now: Duration) -> bool {
        now >= self.expires_at()
    }

    pub(crate) fn expires_at(&self) -> Duration {
        if self.restarts == 0 { self.until } else { self.until.max(self.window_began + WINDOW) }
    }

    fn pause_after(&mut self, now: Duration, first: Duration) {
        self.pause = (self.pause * 2).clamp(first, MAX_PAUSE);
        self.until = now + self.pause;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_longest() {
        let mut pauses = RestartBackoff::default();
        let mut now = Duration::from_secs(1);
        for expected in [100, 200, 400, 800, 1600, 3200, 6400, 12800, 25600, 30000, 30000] {
            pauses.start_failed(now, false);
            let end = now + Duration::from_millis(expected);
            assert!(pauses.is_paused(end - Duration::from_millis(1)) && !pauses.is_paused(end));
            now = end;
        }
    }

    #[test]
    fn pauses_stay_short_while_the_store_is_away() {
        let mut pauses = RestartBackoff::default();
        for _ in 0..10 {
            pauses.start_failed(Duration::ZERO, true);
        }
        assert!(!pauses.is_paused(MAX_PAUSE_WITHOUT_STORE));
    }

    #[test]
    fn the_fourth_restart_in_a_minute_pauses() {
        let mut pauses = RestartBackoff::default();
        let at = Duration::from_secs;
        let restarts = [1, 2, 3].map(|now| pauses.restarted(at(now)));
        assert_eq!(restarts, [false; 3]);
        assert!(pauses.restarted(at(4)) && pauses.is_paused(at(4)) && !pauses.is_paused(at(5)));
        assert!(!pauses.restarted(at(61)), "a new minute");
    }
}
