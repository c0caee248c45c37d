//! Carries out the actions of the failure detector in the store: votes, suspicions and evictions.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Agent;
use super::heartbeat::max_write_interval;
use crate::membership::failure_detector::{Action, SiloRow};
use crate::membership::shared_rows::store::{MembershipStore, StoreBackend};
use crate::membership::shared_rows::store_error::StoreError;
use crate::silo_info::SiloStatus;

/// Lifetime of a vote that the voter does not repeat.
pub(in crate::membership) const VOTE_TTL: Duration = Duration::from_secs(6);

impl<V: StoreBackend> Agent<V> {
    pub(super) async fn perform_actions(&mut self, actions: Vec<Action>) -> Result<(), StoreError> {
        let mut rows_to_read = BTreeSet::new();
        let mut store_actions = Vec::new();
        for action in actions {
            match action {
                // `apply_actions` revokes the lease, and `recover_lease` performs the rejoin.
                Action::Rejoin => self.monitor.schedule_rejoin(self.local.as_ref()),
                Action::ReadRow(id) => {
                    rows_to_read.insert(id);
                }
                other => store_actions.push(other),
            }
        }
        // Without a connection, reads, votes and evictions are dropped. The next connection begins with a read of all
        // rows.
        let has_unread_changes = std::mem::take(&mut self.has_unread_changes);
        let Some(store) = self.connection.store.clone() else { return Ok(()) };
        if has_unread_changes {
            self.read_changes(&store, rows_to_read).await?;
        } else if !rows_to_read.is_empty() {
            self.read_rows(&store, rows_to_read).await?;
        }
        for action in store_actions {
            self.perform_store_action(&store, action).await?;
        }
        Ok(())
    }

    async fn perform_store_action(&mut self, store: &V::Store, action: Action) -> Result<(), StoreError> {
        let Some(local_id) = self.local.as_ref().map(|local| local.silo_id.clone()) else { return Ok(()) };
        match action {
            Action::Vote(silo) => {
                let votes = self.await_store(store.vote(&local_id, &silo)).await?;
                self.monitor.detector.observe_votes(self.monitor.now(), &silo, votes);
                if self.monitor.detector.is_member(&silo.silo_id) {
                    store.publish_suspicion(&silo.silo_id, silo.incarnation).await?;
                }
            }
            Action::WithdrawVote(silo) => store.withdraw_vote(&local_id, &silo).await?,
            Action::Evict(silo) => {
                // The silo may be shutting down without the local silo knowing yet.
                let (row, _, counter) = self.await_store(store.read_row(&silo.silo_id)).await?;
                let is_leaving =
                    matches!(&row, SiloRow::Readable(row) if row.status == SiloStatus::ShuttingDown);
                if !is_leaving && counter <= silo.incarnation {
                    self.monitor.log_eviction(&silo, &self.views);
                }
                self.await_store(store.end_incarnation(&silo)).await?;
                // The counter has also ended a successor with a lower number, which a store gives if it has lost its data and
                // its clock went back. A suspicion makes that silo look at the counter now, instead of at its next heartbeat.
                if let SiloRow::Readable(successor) = row
                    && successor.incarnation < silo.incarnation
                {
                    store.publish_suspicion(&successor.silo_id, successor.incarnation).await?;
                }
            }
            Action::Probe(_) | Action::ReadRow(_) | Action::Rejoin => {
                unreachable!("handled by the monitor or by `perform_actions`")
            }
        }
        Ok(())
    }

    /// Checks the liveness of silos through the store when no peer answers. Suspected silos write to the store at once.
    pub(super) async fn confirm_failures_by_store(&mut self) -> Result<(), StoreError> {
        let Some(store) = self.connection.store.clone() else { return Ok(()) };
        let index = self.await_store(store.index()).await?;
        let max_interval = max_write_interval(&self.config);
        // After a reconnect, the store may not have received writes of live silos yet.
        let max_interval =
            Some(max_interval).filter(|max_interval| self.connection.since.elapsed() >= *max_interval);
        let now = self.monitor.now();
        self.monitor.detector.confirm_by_store(now, &index.into_iter().collect(), max_interval);
        // A live silo answers a suspicion with a write to the store, which the next check sees.
        let suspects: Vec<_> = self.monitor.detector.unresponsive(now).cloned().collect();
        for silo in suspects {
            store.publish_suspicion(&silo.silo_id, silo.incarnation).await?;
        }
        Ok(())
    }
}
