//! Decides when the local silo may serve again after it was evicted or isolated. `rejoin_backoff` sets the delay
//! between attempts.

use tokio::time::Instant;

use super::Agent;
use super::row_reads::MAX_REREAD_PAUSE;
use crate::membership::shared_rows::silo_id_claim::{ClaimError, claim};
use crate::membership::shared_rows::store::StoreBackend;
use crate::membership::shared_rows::store_error::StoreError;
use crate::membership::weight_and_drain::restart_drain;
use crate::silo_info::probe_result::Probe;
use crate::telemetry::MEMBERSHIP;

impl<V: StoreBackend> Agent<V> {
    /// Recovers an expired lease as soon as the local silo is known to be a member.
    pub(super) async fn recover_lease(&mut self) -> Result<(), StoreError> {
        if self.connection.store.is_some() {
            match self.monitor.is_rejoin_due() {
                true => self.rejoin().await?,
                false => self.send_heartbeat().await?,
            }
        }
        // Otherwise it would take over the work of live silos that have joined during its absence.
        if let Some(store) = self.connection.store.clone().filter(|_| !self.monitor.detector.is_evicted()) {
            // The last read must follow the timeout, because by default the next heartbeat of a silo can take as long.
            let deadline = Instant::now() + self.config.start_timeout + MAX_REREAD_PAUSE;
            self.read_rows_before_serving(&store, deadline).await?;
            self.is_newcomer = false;
        }
        self.apply_actions().await;
        // If the store is unavailable, contact with a quorum is sufficient.
        let is_confirmed = self.connection.store.is_some() || self.monitor.has_quorum(|_| false);
        if is_confirmed && !self.is_newcomer && !self.monitor.detector.is_evicted() {
            // Peers also answer a silo that they have evicted, so that is not sufficient for the requests which have waited
            // since the expiry. A revocation refuses them, and the next attempt grants the lease.
            let relies_on_peers =
                self.connection.store.is_none() && self.monitor.detector.silos().count() > 1;
            match self.views.lease() {
                lease if relies_on_peers && !lease.is_revoked() => lease.revoke(),
                lease => lease.grant(),
            }
        }
        Ok(())
    }

    /// Starts a new incarnation, unless another process uses the id.
    async fn rejoin(&mut self) -> Result<(), StoreError> {
        let (Some(mut info), Some(store)) = (self.local.clone(), self.connection.store.clone()) else {
            return Ok(());
        };
        if let Some(replacement) = &self.replacement
            && self.prober.probe(&info.silo_id, replacement, self.config.probe_timeout).await
                == Probe::Answered
        {
            // The other process answers, so the id is in use, even if the store has lost that process's row.
            self.monitor.postpone_rejoin();
            return Ok(());
        }
        restart_drain(&mut info);
        let (config, prober) = (self.config.clone(), self.prober.clone());
        let claimed = self.await_store(claim(&store, &mut info, &config, &*prober, Instant::now())).await;
        match claimed {
            Ok(()) => {
                self.views.set_incarnation(info.incarnation);
                self.monitor.rejoined(info.clone());
                self.local = Some(info);
                self.replacement = None;
                self.is_newcomer = true;
                Ok(())
            }
            Err(ClaimError::Store(error)) => Err(error),
            Err(ClaimError::InUse(replacement)) => {
                tracing::debug!(target: MEMBERSHIP, silo = %info.silo_id, endpoint = %replacement.endpoint,
                    "the id is in use elsewhere");
                self.replacement = Some(replacement);
                self.monitor.postpone_rejoin();
                Ok(())
            }
        }
    }
}
