//! Restarts chitchat after a failure, and reports gossip problems in the health.

use std::time::{Duration, SystemTime};

use tokio::time::Instant;

use super::GossipAgent;
use crate::telemetry::MEMBERSHIP;
use crate::types::health::Health;

/// The part named in [`Health::Degraded`] and the reason, for each kind of problem.
const NO_QUORUM: (&str, &str) = ("gossip", "less than half of the silos answer");
const NO_SEED: (&str, &str) = ("gossip", "none of the seeds has answered yet");
const RESTARTING: (&str, &str) = ("gossip", "restarting after an error");
/// Time without an error after which a restart of gossip counts as successful.
const RECOVERY_TIME: Duration = Duration::from_secs(2);

impl GossipAgent {
    /// Restarts chitchat if it has failed.
    pub(super) async fn restart_if_failed(&mut self) {
        if self.node.has_ended() && Instant::now() >= self.restart_at {
            self.failed_since.get_or_insert_with(SystemTime::now);
            tracing::error!(target: MEMBERSHIP, "gossip ended with an error; restarting it");
            if let Err(error) = self.node.restart().await {
                tracing::error!(target: MEMBERSHIP, %error, "cannot restart gossip");
            }
            self.restart_at = Instant::now() + self.restart_delays.next_wait();
        } else if self.failed_since.is_some()
            && self.restart_at.elapsed() >= RECOVERY_TIME
            && !self.node.has_ended()
        {
            self.failed_since = None;
            self.restart_delays.reset();
        }
    }

    pub(super) fn update_health(&mut self, has_quorum: bool) {
        self.no_quorum_since = match has_quorum {
            true => None,
            false => Some(self.no_quorum_since.unwrap_or_else(SystemTime::now)),
        };
        let mut health =
            self.monitor.health(self.no_quorum_since.map(|since| (NO_QUORUM.0, NO_QUORUM.1, since)));
        let failure = self.failed_since.map(|since| (RESTARTING, since));
        let other = failure.or(self.no_contact_since.map(|since| (NO_SEED, since)));
        if let (false, Some(((part, reason), since))) = (health.is_isolated(), other) {
            health = Health::Degraded { part: part.to_owned(), reason: reason.to_owned(), since };
        }
        if health.is_isolated() {
            self.views.lease().revoke();
        }
        self.views.set_health(health);
    }
}
