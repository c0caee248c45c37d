//! Reads the rows of silos: all of them, or those that have changed.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use super::Agent;
use super::heartbeat::max_write_interval;
use crate::membership::failure_detector::SiloRow;
use crate::membership::shared_rows::change_log::ChangeSet;
use crate::membership::shared_rows::store::{MembershipStore, StoreBackend};
use crate::membership::shared_rows::store_error::StoreError;
use crate::telemetry::MEMBERSHIP;
use crate::types::backoff::Backoff;
use crate::types::names::SiloId;

/// The longest pause before lost rows are read again. The last read may come this long before the deadline.
pub(super) const MAX_REREAD_PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq)]
pub(super) enum RowPresence {
    Present,
    Absent,
    /// The node that holds the row is unavailable.
    Unavailable,
}

impl<V: StoreBackend> Agent<V> {
    /// Reads all rows. Those of live silos are missing if Redis has evicted keys, or PostgreSQL has restarted. Suspects such silos, unless
    /// they are members, and reads again until their rows are back: those that receive the suspicion write at once, others with their next heartbeat.
    pub(super) async fn read_rows_before_serving(
        &mut self,
        store: &V::Store,
        deadline: Instant,
    ) -> Result<(), StoreError> {
        let mut backoff = Backoff::new(Duration::from_millis(50), MAX_REREAD_PAUSE);
        loop {
            let mut evicted = self.read_all_rows(store).await?;
            evicted.retain(|(id, _)| !self.monitor.detector.is_member(id));
            let Some((first, _)) = evicted.first() else { return Ok(()) };
            let wait = backoff.next_wait();
            if Instant::now() + wait >= deadline {
                tracing::warn!(target: MEMBERSHIP, silo = %first, rows = evicted.len(),
                    "{} lost rows of silos that it saw lately; is it a restored copy, or does it evict keys? redis needs maxmemory-policy noeviction", V::NAME);
                return Ok(());
            }
            for (id, incarnation) in &evicted {
                // Clients may lack the permission to publish. They wait for the heartbeats.
                let _ = store.publish_suspicion(id, *incarnation).await;
            }
            self.await_store(tokio::time::sleep(wait)).await;
        }
    }

    /// Reads the rows of all silos in the index and of all members. Returns the incarnations that wrote recently but
    /// have no row, which means that Redis evicts keys.
    pub(super) async fn read_all_rows(&mut self, store: &V::Store) -> Result<Vec<(SiloId, u64)>, StoreError> {
        // Reads the version first, so that a concurrent change is read twice rather than missed.
        let version = self.await_store(store.version()).await?;
        let index = self.await_store(store.index()).await?;
        let mut ids: BTreeSet<_> = index.iter().map(|(id, _)| id.clone()).collect();
        ids.extend(self.monitor.detector.silos().map(|info| info.silo_id.clone()));
        ids.extend(self.local.as_ref().map(|local| local.silo_id.clone()));
        let rows = self.await_store(store.rows(ids.into_iter().collect())).await?;
        let is_row_lost = self
            .local
            .as_ref()
            .is_some_and(|local| !matches!(rows.get(&local.silo_id), Some(SiloRow::Readable(_))));
        // Unavailable rows are read again with the next heartbeat.
        let complete = !rows.values().any(|row| matches!(row, SiloRow::Unavailable));
        let evicted = index.into_iter().filter(|(_, age)| *age < max_write_interval(&self.config));
        let evicted = evicted.filter_map(|(id, _)| match rows.get(&id) {
            Some(SiloRow::Missing { counter }) => Some((id, *counter)),
            _ => None,
        });
        let evicted = evicted.collect();
        self.monitor.detector.observe_all_rows(self.monitor.now(), rows);
        self.synced_version = version.filter(|_| complete);
        if is_row_lost {
            self.rewrite_own_row(store).await?;
        }
        Ok(evicted)
    }

    /// Reads the rows that changed since the last read, and those in `also`. Reads all rows if the change log is
    /// incomplete.
    pub(super) async fn read_changes(
        &mut self,
        store: &V::Store,
        also: BTreeSet<SiloId>,
    ) -> Result<(), StoreError> {
        let changes = match self.synced_version {
            Some(since) => self.await_store(store.changes(since)).await?,
            None => None,
        };
        let Some(ChangeSet { version, mut ids }) = changes else {
            self.read_all_rows(store).await?;
            // `also` can contain silos that are not in the index yet, such as original ones.
            return if also.is_empty() { Ok(()) } else { self.read_rows(store, also).await.map(drop) };
        };
        ids.extend(also);
        // Cleared until the rows have been read. If some are unavailable, all are read again.
        self.synced_version = None;
        let complete = ids.is_empty()
            || !self
                .read_rows(store, ids)
                .await?
                .iter()
                .any(|(_, presence)| *presence == RowPresence::Unavailable);
        self.synced_version = complete.then_some(version);
        Ok(())
    }

    /// Reads these rows and returns which of them exist.
    pub(super) async fn read_rows(
        &mut self,
        store: &V::Store,
        ids: BTreeSet<SiloId>,
    ) -> Result<Vec<(SiloId, RowPresence)>, StoreError> {
        let mut all = Vec::new();
        let mut originals = Vec::new();
        for (id, row) in self.await_store(store.rows(ids.into_iter().collect())).await? {
            let presence = match &row {
                SiloRow::Missing { .. } => RowPresence::Absent,
                SiloRow::Unavailable => RowPresence::Unavailable,
                SiloRow::Readable(_) | SiloRow::Unreadable => RowPresence::Present,
            };
            if matches!(&row, SiloRow::Readable(info) if info.is_original()) {
                originals.push(id.clone());
            }
            self.monitor.detector.observe_row(self.monitor.now(), &id, row);
            if presence == RowPresence::Absent && self.local.as_ref().is_some_and(|local| local.silo_id == id)
            {
                self.rewrite_own_row(store).await?;
            }
            all.push((id, presence));
        }
        if !originals.is_empty() && self.monitor.detector.is_elected() {
            self.index_originals(store, &originals).await?;
        }
        Ok(all)
    }
}
