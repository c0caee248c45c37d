//! Decides when the local silo may serve again after it was evicted or isolated. `rejoin_backoff` sets the delay
//! between attempts.

use tokio::time::Instant;

use super::GossipAgent;
use crate::membership::weight_and_drain::restart_drain;

impl GossipAgent {
    /// Rejoins if the local silo was evicted. Otherwise grants the expired lease again if a quorum answers, after peers
    /// have had time to report an eviction.
    pub(super) async fn recover_lease(&mut self) {
        if self.monitor.detector.is_evicted() {
            self.quorum_since = None;
            if self.monitor.is_rejoin_due() {
                self.rejoin().await;
            }
            return;
        }
        if !self.monitor.has_quorum(|_| false) {
            self.quorum_since = None;
            return self.monitor.start_probe_round(false);
        }
        let since = *self.quorum_since.get_or_insert_with(Instant::now);
        if since.elapsed() >= self.interval * 4 {
            self.quorum_since = None;
            self.views.lease().grant();
        }
    }

    /// Starts a new incarnation, unless another process uses the id.
    async fn rejoin(&mut self) {
        let Some(mut info) = self.local.clone() else { return };
        if self.reports.is_live(&info.silo_id) {
            return;
        }
        restart_drain(&mut info);
        info.incarnation = self.reports.counter(&info.silo_id).max(info.incarnation.saturating_add(1));
        self.views.set_incarnation(info.incarnation);
        self.monitor.rejoined(info.clone());
        self.publish_local(info).await;
    }
}
