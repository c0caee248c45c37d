//! Finds original silos, which do not add themselves to the index. A starting silo or client searches briefly; the
//! *elected* silo, which is the active native silo with the smallest id, scans all keys regularly and indexes the silos
//! that it finds.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::Agent;
use crate::membership::failure_detector::{FailureDetector, SiloRow};
use crate::membership::shared_rows::store::{Announcement, MembershipStore, StoreBackend};
use crate::membership::shared_rows::store_error::{StoreError, StoreResult};
use crate::membership::weight_and_drain::unsupported_weight;
use crate::silo_info::{DEFAULT_VIRTUAL_NODES, SiloInfo, SiloStatus};
use crate::types::error::Error;
use crate::types::names::SiloId;

/// Approximate number of keys examined by one step of a scan.
pub(in crate::membership) const SCAN_COUNT: usize = 1_000;
/// Interval at which the elected silo scans for original silos.
pub(super) const SCAN_INTERVAL: Duration = Duration::from_secs(60);
/// Pause between two steps of a scan, to limit the load on the store regardless of the number of keys.
const SCAN_PAUSE: Duration = Duration::from_millis(10);
/// Maximum number of scan steps at startup, if no native silo is running yet. The elected silo scans all keys later.
/// The number is small, because a whole cluster may start at once.
const SCAN_STEPS: usize = 8;
/// Maximum number of scan steps at startup for a silo with a custom weight, which must not overlook original silos.
const EXHAUSTIVE_SCAN_STEPS: usize = 64;

/// Number of the most recent index entries that [`find_originals`] checks. If native silos are running, at least one is
/// among them.
const RECENT_ENTRIES: usize = 8;

impl FailureDetector {
    /// Returns true if the local silo is responsible for the original silos: it has the smallest id of all active
    /// native silos.
    pub(in crate::membership) fn is_elected(&self) -> bool {
        let native = self.silos().filter(|info| !info.is_original() && info.status == SiloStatus::Active);
        self.can_vote()
            && native.map(|info| &info.silo_id).min().is_some_and(|smallest| self.is_local(smallest))
    }
}

impl<V: StoreBackend> Agent<V> {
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

/// Finds original silos, which do not add themselves to the index.
///
/// If a native silo is running, returns an empty list: the elected silo adds original silos to the index sooner or
/// later, and their rows are read then. Otherwise, and always if `exhaustive`, also scans the keys.
pub(in crate::membership) async fn find_originals<S: MembershipStore>(
    store: &S,
    exhaustive: bool,
) -> StoreResult<Vec<SiloRow>> {
    let is_original = |row: &SiloRow| matches!(row, SiloRow::Readable(info) if info.is_original());
    let mut known = store.index().await?;
    if !exhaustive {
        // Index entries of silos that are gone can remain, but the entries of running silos are recent.
        known.drain(..known.len().saturating_sub(RECENT_ENTRIES));
    }
    let mut originals = BTreeMap::new();
    let known = known.into_iter().map(|(id, _)| id).collect();
    for (id, row) in store.rows(known).await? {
        if is_original(&row) {
            originals.insert(id, row);
        } else if matches!(row, SiloRow::Readable(_) | SiloRow::Unavailable) && !exhaustive {
            return Ok(Vec::new());
        }
    }
    let mut cursor = Some(S::Cursor::default());
    for _ in 0..if exhaustive { EXHAUSTIVE_SCAN_STEPS } else { SCAN_STEPS } {
        let Some(from) = cursor else { break };
        let (ids, next) = store.scan(from).await?;
        originals.extend(store.rows(ids).await?.into_iter().filter(|(_, row)| is_original(row)));
        cursor = next;
    }
    Ok(originals.into_values().collect())
}

/// Rejects a weight other than the default if the cluster has an original silo.
pub(in crate::membership) fn check_beside_originals(
    info: &SiloInfo,
    originals: &[SiloRow],
) -> Result<(), Error> {
    let original = originals.iter().find_map(|row| match row {
        SiloRow::Readable(other) if other.is_original() && other.silo_id != info.silo_id => Some(other),
        _ => None,
    });
    match original {
        Some(original) if info.virtual_nodes != DEFAULT_VIRTUAL_NODES => {
            Err(unsupported_weight(info.virtual_nodes, original))
        }
        _ => Ok(()),
    }
}
