//! Claims a silo id, for a start or for a rejoin after an eviction. Of any number of concurrent claims only one
//! succeeds.
//!
//! Each claimant reads the row and, if its owner is dead, replaces it, provided that it is unchanged. A slower claimant
//! therefore fails, reads the row again and finds a live silo in it.
//!
//! An incarnation is at least the time of the store's clock. The counter alone would begin again in a store that was emptied or
//! restored, and peers that remember a higher number would take the new process for a late write of a dead one.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::agent::max_write_interval;
use super::store::{Announcement, MembershipStore};
use super::store_error::StoreError;
use crate::membership::MembershipConfig;
use crate::membership::failure_detector::SiloRow;
use crate::silo_info::probe_result::{Probe, Prober};
use crate::silo_info::{SiloInfo, SiloStatus};
use crate::telemetry::MEMBERSHIP;

const RETRY_INTERVAL: Duration = Duration::from_millis(50);

pub(super) enum ClaimError {
    Store(StoreError),
    /// Another live silo uses the id.
    InUse(Arc<SiloInfo>),
}

impl From<StoreError> for ClaimError {
    fn from(error: StoreError) -> Self {
        Self::Store(error)
    }
}

/// Claims the id of `info`, assigns its incarnation, writes its row and announces it.
///
/// If the previous owner does not answer, it may be alive behind a broken network. The claim then waits until that
/// owner's row expires, at most until the deadline. An owner behind the database never refuses a probe. It is dead once it has not
/// written for as long as any eviction takes, and a claim that waits at all does so even beyond the deadline.
pub(super) async fn claim(
    store: &impl MembershipStore,
    info: &mut SiloInfo,
    config: &MembershipConfig,
    prober: &dyn Prober,
    mut deadline: Instant,
) -> Result<(), ClaimError> {
    let may_wait = |deadline| Instant::now() + RETRY_INTERVAL < deadline;
    let is_patient = may_wait(deadline);
    let silent_until = Instant::now() + max_write_interval(config);
    loop {
        let (row, content, counter) = store.read_row(&info.silo_id).await?;
        let is_row_lost = matches!(row, SiloRow::Missing { .. }) && counter > 0;
        if is_row_lost && may_wait(deadline) && wrote_recently(store, info, config).await? {
            // The store has lost the row of a silo that may be alive. A live silo reacts to a suspicion by
            // writing its row again.
            store.publish_suspicion(&info.silo_id, counter).await?;
            tokio::time::sleep(RETRY_INTERVAL).await;
            continue;
        }
        let mut predecessor = 0;
        let mut unresponsive = None;
        if let SiloRow::Readable(row) = &row {
            predecessor = row.incarnation;
            if !info.has_address_of(row) && row.status != SiloStatus::Dead {
                match prober.probe(&info.silo_id, row, config.probe_timeout).await {
                    Probe::Answered => return Err(ClaimError::InUse(row.clone())),
                    Probe::Refused => {}
                    Probe::Silent => unresponsive = Some(row.clone()),
                    Probe::NoEcho
                        if Instant::now() >= silent_until && !wrote_recently(store, info, config).await? => {}
                    Probe::NoEcho => {
                        let verdict_by = silent_until + 2 * config.probe_timeout;
                        if is_patient && deadline < verdict_by {
                            tracing::warn!(target: MEMBERSHIP, silo = %info.silo_id,
                                "a silo with this id on another machine does not answer; waiting until it counts as dead");
                            deadline = verdict_by;
                        }
                        unresponsive = Some(row.clone());
                    }
                }
            }
        }
        if unresponsive.is_none() {
            let next = counter.max(predecessor).max(info.incarnation).saturating_add(1);
            info.incarnation = next.max(store.unix_millis().await?);
            info.last_heartbeat = time::OffsetDateTime::now_utc();
            if store.claim_row(info, &content, config.ttl).await? {
                store.announce(Announcement::Join, &info.silo_id).await?;
                return Ok(());
            }
            // Another process claimed the id first. The next read shows which one.
        }
        if !may_wait(deadline) {
            return Err(
                unresponsive.map_or_else(|| ClaimError::Store(StoreError::timed_out()), ClaimError::InUse)
            );
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

async fn wrote_recently(
    store: &impl MembershipStore,
    silo: &SiloInfo,
    config: &MembershipConfig,
) -> Result<bool, StoreError> {
    let index = store.index().await?;
    Ok(index.iter().any(|(id, age)| *id == silo.silo_id && *age < max_write_interval(config)))
}
