//! A common beat for the periodic work of one silo. Timers that each count from their own last run end at different moments, and each
//! of them wakes an idle process. On the beat, those whose periods are multiples of each other share a wake-up.

use std::time::Duration;

use tokio::time::Instant;

#[derive(Clone, Copy)]
pub(crate) struct Beat(Instant);

impl Beat {
    pub(crate) fn since(start: Instant) -> Self {
        Self(start)
    }

    /// Returns the next multiple of `period` since the start. That is at most `period` from now.
    pub(crate) fn next(self, period: Duration) -> Instant {
        let now = Instant::now();
        let passed = (now - self.0).as_nanos().checked_rem(period.as_nanos()).unwrap_or(0);
        now + period - Duration::from_nanos(passed as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn periods_that_begin_at_different_moments_end_together_and_never_later() {
        let (start, millis) = (Instant::now(), Duration::from_millis);
        let beat = Beat::since(start);
        assert_eq!(beat.next(millis(100)), start + millis(100));
        tokio::time::advance(millis(130)).await;
        assert_eq!(beat.next(millis(500)), start + millis(500));
        tokio::time::advance(millis(300)).await;
        assert_eq!(beat.next(millis(100)), start + millis(500));
    }
}
