//! The rate limit for repeated log messages.

use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

/// Allows one log message per interval. For messages that remote peers can trigger at will.
#[derive(Default)]
pub(crate) struct LogThrottle(Mutex<(Option<Instant>, u64)>);

impl LogThrottle {
    const INTERVAL: Duration = Duration::from_secs(10);

    /// Returns `None` if this message must be suppressed, otherwise the number suppressed since the last logged
    /// message.
    pub(crate) fn allow(&self) -> Option<u64> {
        let mut state = self.0.lock().expect("no panic while locked");
        let (last_logged, suppressed) = &mut *state;
        if last_logged.is_some_and(|last_logged| last_logged.elapsed() < Self::INTERVAL) {
            *suppressed += 1;
            return None;
        }
        *last_logged = Some(Instant::now());
        Some(std::mem::take(suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn repeated_messages_are_throttled_and_counted() {
        let throttle = LogThrottle::default();
        assert_eq!(throttle.allow(), Some(0));
        assert_eq!((throttle.allow(), throttle.allow()), (None, None));
        tokio::time::advance(LogThrottle::INTERVAL).await;
        assert_eq!(throttle.allow(), Some(2));
        assert_eq!(throttle.allow(), None);
    }
}
