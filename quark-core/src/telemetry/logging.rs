//! Log targets, the log level of health changes, and the rate limit for repeated messages.
//!
//! Events go through `tracing` with the targets below, which docs/operating/monitoring.md explains. Without a subscriber, an
//! event costs one load and one branch.

use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

use crate::types::health::Health;

/// Target of events about silos and clients.
pub const SILO: &str = "quark::silo";
/// Target of events about the cluster view.
pub const MEMBERSHIP: &str = "quark::membership";
/// Target of events about links between silos.
pub const LINK: &str = "quark::link";
/// Target of events about handlers.
pub const HANDLER: &str = "quark::handler";

/// Logs a change of health.
pub(crate) fn health_changed(health: &Health) {
    match health {
        Health::Healthy => tracing::info!(target: SILO, "healthy again"),
        // Normal whenever several silos start together, so it is not a warning.
        Health::Degraded { part, .. } if part == "min_silos" => {
            tracing::info!(target: SILO, %health, "not healthy");
        }
        _ => tracing::warn!(target: SILO, %health, "not healthy"),
    }
}

/// Allows one log message per interval. For messages that remote peers or an outage can trigger at will.
#[derive(Default)]
pub struct LogThrottle(Mutex<(Option<Instant>, u64)>);

impl LogThrottle {
    const INTERVAL: Duration = Duration::from_secs(10);

    /// Returns `None` if this message must be suppressed, otherwise the number suppressed since the last logged
    /// message.
    #[must_use]
    pub fn allow(&self) -> Option<u64> {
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
