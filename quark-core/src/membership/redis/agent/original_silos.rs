//! Finds original silos, which do not add themselves to the index. The elected silo does so for all.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use super::RedisAgent;
use crate::membership::redis::store::{Announcement, MembershipStore, StoreBackend};
use crate::membership::redis::store_error::StoreError;
use crate::types::names::SiloId;

/// Interval at which the elected silo scans for original silos.
pub(super) const SCAN_INTERVAL: Duration = Duration::from_secs(60);
/// Pause between two steps of a scan, to limit the load on Redis regardless of the number of keys.
const SCAN_PAUSE: Duration = Duration::from_millis(10);

impl<V: StoreBackend> RedisAgent<V> {
    #[expect(clippy::unnecessary_wraps, reason = "one of several event handlers, most of which can fail")]
    pub(super) fn start_scan(&mut self) -> Result<(), StoreError> {
        if self.monitor.detector.is_elected() {
            self.scan.get_or_insert_with(|| (Default::default(), Instant::now()));
        }
        Ok(())
    }

    /// Executes one step of the scan for original silos. Other events are handled between steps.
    pub(super) async fn continue_scan(&mut self) -> Result<(), StoreError> {
        let Some((cursor, _)) = self.scan.take() else { return Ok(()) };
        let Some(store) = self.connection.store.clone() else { return Ok(()) };
        let (ids, next) = self.await_store(store.scan(cursor)).await?;
        self.scan = next.map(|cursor| (cursor, Instant::now() + SCAN_PAUSE));
        let ids: BTreeSet<_> = ids.into_iter().filter(|id| !self.monitor.detector.is_native(id)).collect();
        if ids.is_empty() { Ok(()) } else { self.read_rows(&store, ids).await.map(drop) }
    }

    /// Adds original silos to the index and announces those that are new, because they do not do so themselves.
    pub(super) async fn index_originals(
        &mut self,
        store: &V::Store,
        originals: &[SiloId],
    ) -> Result<(), StoreError> {
        for id in originals {
            if self.await_store(store.add_to_index(std::slice::from_ref(id))).await? {
                self.await_store(store.announce(Announcement::Join, id)).await?;
            }
        }
        Ok(())
    }
}
