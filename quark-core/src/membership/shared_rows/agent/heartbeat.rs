//! The heartbeat and its timing. A heartbeat checks that the local silo is still a member, writes its row, and reads
//! changes.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Agent;
use super::row_reads::RowPresence;
use crate::membership::MembershipConfig;
use crate::membership::failure_detector::SiloRow;
use crate::membership::shared_rows::store::{Announcement, MembershipStore, StoreBackend, WriteOutcome};
use crate::membership::shared_rows::store_error::StoreError;
use crate::types::names::SiloId;

/// Maximum number of overdue silos checked by one heartbeat. A silo is overdue if its index entry is older than `ttl`.
pub(in crate::membership) const MAX_OVERDUE: usize = 16;
/// Number of rows that each heartbeat reads even if no change is known.
const ROWS_VERIFIED_PER_HEARTBEAT: usize = 8;

/// Maximum interval between two writes of a live silo.
pub(in crate::membership) fn max_write_interval(config: &MembershipConfig) -> Duration {
    config.heartbeat.mul_f64(1.1)
}

impl<V: StoreBackend> Agent<V> {
    /// The heartbeat interval, shortened randomly by up to 10 %, so that silos do not write simultaneously.
    pub(super) fn heartbeat_delay(&self) -> Duration {
        self.config.heartbeat.mul_f64(0.9 + fastrand::f64() / 10.0)
    }

    /// Sends a heartbeat: checks that the local silo is still a member, writes its row, and reads changes.
    pub(super) async fn send_heartbeat(&mut self) -> Result<(), StoreError> {
        let Some(store) = self.connection.store.clone() else { return Ok(()) };
        let local_id = self.local.as_ref().map(|info| info.silo_id.clone());
        let state = self.await_store(store.read_state(local_id.as_ref(), self.config.ttl)).await?;
        if let Some(local_id) = &local_id {
            self.check_own_row(local_id, &state.own_row, state.counter);
            self.write_row(&store, state.now).await?;
            self.announce_row(&store).await?;
        }
        if state.version.is_none() || state.version != self.synced_version {
            self.read_changes(&store, BTreeSet::new()).await?;
        }
        let mut to_read: BTreeSet<_> =
            state.overdue.iter().chain(self.monitor.detector.missing_rows()).cloned().collect();
        to_read.extend(self.next_to_verify());
        if !to_read.is_empty() {
            let rows = self.read_rows(&store, to_read).await?;
            self.refresh_index(&store, &state.overdue, &rows).await?;
        }
        Ok(())
    }

    /// The next silos in the order of ids. Their rows are read regardless of the version, because a row may have been
    /// deleted without a change of the version.
    fn next_to_verify(&mut self) -> Vec<SiloId> {
        let next =
            self.monitor.detector.next_members(self.last_verified.as_ref(), ROWS_VERIFIED_PER_HEARTBEAT);
        self.last_verified = next.last().cloned();
        next
    }

    /// Announces the local silo's row if an announcement is pending. It stays pending until it succeeds.
    async fn announce_row(&mut self, store: &V::Store) -> Result<(), StoreError> {
        let Some(local) = self
            .local
            .as_ref()
            .filter(|_| self.is_announcement_pending && !self.monitor.detector.is_evicted())
        else {
            return Ok(());
        };
        let local_id = local.silo_id.clone();
        self.await_store(store.announce(Announcement::Join, &local_id)).await?;
        self.is_announcement_pending = false;
        Ok(())
    }

    /// Checks if the local incarnation has ended. The row alone is not enough: an eviction raises the incarnation
    /// counter before it deletes the row.
    fn check_own_row(&mut self, local_id: &SiloId, own_row: &SiloRow, counter: u64) {
        let now = self.monitor.now();
        self.monitor.detector.observe_row(now, local_id, own_row.clone());
        self.monitor.detector.observe_row(now, local_id, SiloRow::Missing { counter });
    }

    /// Writes the local silo's row, unless its incarnation has ended.
    async fn write_row(
        &mut self,
        store: &V::Store,
        now: <V::Store as MembershipStore>::Time,
    ) -> Result<(), StoreError> {
        let Some(local) = self.local.as_mut().filter(|_| !self.monitor.detector.is_evicted()) else {
            return Ok(());
        };
        local.last_heartbeat = time::OffsetDateTime::now_utc();
        // Set before the request, because the row may have been written even if the request fails.
        let is_announcement_pending = std::mem::replace(&mut self.is_announcement_pending, true);
        let local = local.clone();
        match self.await_store(store.write_row(&local, now, self.config.ttl)).await? {
            WriteOutcome::Refreshed => self.is_announcement_pending = is_announcement_pending,
            // The store lost the row, or the row contained an earlier incarnation. The announcement stays pending, so that
            // the other silos learn of this incarnation.
            WriteOutcome::Created => {}
            WriteOutcome::Conflict(conflicting) => {
                self.is_announcement_pending = is_announcement_pending;
                let id = local.silo_id.clone();
                self.monitor.detector.observe_row(self.monitor.now(), &id, conflicting);
            }
        }
        Ok(())
    }

    /// Updates overdue index entries. An entry is removed if the silo has no row and is no longer a member. It is
    /// refreshed if the row exists or is unavailable, because original silos do not refresh their own entries.
    async fn refresh_index(
        &self,
        store: &V::Store,
        overdue: &[SiloId],
        rows: &[(SiloId, RowPresence)],
    ) -> Result<(), StoreError> {
        if self.local.is_none() {
            return Ok(());
        }
        let (absent, present): (Vec<_>, Vec<_>) = rows
            .iter()
            .filter(|(id, _)| overdue.contains(id))
            .cloned()
            .partition(|(_, presence)| *presence == RowPresence::Absent);
        let ids = |rows: Vec<(SiloId, RowPresence)>| rows.into_iter().map(|(id, _)| id).collect::<Vec<_>>();
        let removed: Vec<_> =
            ids(absent).into_iter().filter(|id| !self.monitor.detector.is_member(id)).collect();
        let present = ids(present);
        if !present.is_empty() {
            store.add_to_index(&present).await?;
        }
        if !removed.is_empty() {
            store.remove_from_index(&removed).await?;
        }
        Ok(())
    }

    /// Writes the local silo's row after it was lost or changed, and announces it.
    pub(super) async fn rewrite_own_row(&mut self, store: &V::Store) -> Result<(), StoreError> {
        let Some(local_id) = self.local.as_ref().map(|local| local.silo_id.clone()) else { return Ok(()) };
        let state = self.await_store(store.read_state(Some(&local_id), self.config.ttl)).await?;
        self.is_announcement_pending = true;
        self.write_row(store, state.now).await?;
        self.announce_row(store).await
    }
}
