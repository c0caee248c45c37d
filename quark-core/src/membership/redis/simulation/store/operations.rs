//! The operations of the simulated store, as one silo executes them.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::{SimulatedStore, StoreData, StoredRow};
use crate::membership::failure_detector::SiloRow;
use crate::membership::redis::simulation::process::{Process, Task};
use crate::membership::shared_rows::agent::{MAX_OVERDUE, VOTE_TTL};
use crate::membership::shared_rows::change_log::{self, ChangeRecord, ChangeSet};
use crate::membership::shared_rows::store::{
    Announcement, MembershipStore, StoreBackend, StoreState, Subscription, WriteOutcome,
};
use crate::membership::shared_rows::store_error::{StoreError, StoreResult};
use crate::silo_info::SiloInfo;
use crate::types::names::SiloId;

/// Time after which a request to an unavailable store fails.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The connection of one silo to the store.
#[derive(Clone)]
pub(in super::super) struct SimulatedBackend {
    pub(super) store: SimulatedStore,
    pub(super) client: SiloId,
    pub(super) process: Arc<Process>,
    /// Offset of the silo's clock from the true time.
    pub(super) skew: time::Duration,
}

impl SimulatedBackend {
    /// Executes an operation, which takes time and can fail.
    async fn execute<T>(&self, work: impl FnOnce(&mut StoreData) -> T) -> StoreResult<T> {
        let latency = {
            let mut state = self.store.lock();
            let most = u64::try_from(state.max_latency.as_micros()).unwrap_or(u64::MAX);
            Duration::from_micros(state.random.u64(0..=most))
        };
        if latency >= TIMEOUT || !self.is_reachable() {
            tokio::time::sleep(TIMEOUT).await;
            return Err(StoreError::timed_out());
        }
        tokio::time::sleep(latency).await;
        if !self.is_reachable() {
            return Err(StoreError::timed_out());
        }
        let wait = self.store.lock().enqueue();
        if !wait.is_zero() {
            tokio::time::sleep(wait).await;
        }
        let mut state = self.store.lock();
        state.data.expire();
        let done = work(&mut state.data);
        let (lost, of) = (state.lost_response_permille, state.random.u32(0..1_000));
        if of < lost { Err(StoreError::timed_out()) } else { Ok(done) }
    }

    fn is_reachable(&self) -> bool {
        let state = self.store.lock();
        !state.unavailable && !state.unreachable_for.contains(&self.client)
    }

    fn json(&self, info: &SiloInfo) -> String {
        SiloInfo { last_heartbeat: info.last_heartbeat + self.skew, ..info.clone() }.to_json()
    }

    async fn raise_counter(&self, id: &SiloId, counter: u64) -> StoreResult<bool> {
        self.execute(|data| data.raise_counter(id, counter)).await
    }

    /// Raises the version and records the change in two operations, so that other silos can read in between.
    async fn raise_version(&self, ids: &[SiloId]) -> StoreResult<()> {
        let (before, after) = self.execute(StoreData::raise_version).await?;
        self.execute(|data| {
            data.changes.extend(ids.iter().map(|id| ChangeRecord::new(before, after, id)));
            let many = data.changes.len().saturating_sub(change_log::RETAINED_RECORDS as usize);
            data.changes.drain(..many);
        })
        .await
    }
}

impl fmt::Display for SimulatedBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the simulated store")
    }
}

impl StoreBackend for SimulatedBackend {
    const NAME: &'static str = "redis";
    type Store = Self;
    type Subscription = mpsc::UnboundedReceiver<String>;

    async fn connect(&self) -> StoreResult<Self> {
        self.execute(|_| ()).await?;
        Ok(self.clone())
    }

    async fn subscribe(&self) -> StoreResult<Self::Subscription> {
        self.execute(|_| ()).await?;
        let (sender, receiver) = mpsc::unbounded_channel();
        self.store.lock().subscribers.push((self.client.clone(), sender));
        Ok(receiver)
    }

    fn wrap_task(&self, work: BoxFuture<'static, ()>) -> BoxFuture<'static, ()> {
        Task { process: self.process.clone(), work }.boxed()
    }
}

impl Subscription for mpsc::UnboundedReceiver<String> {
    async fn next(&mut self) -> Option<String> {
        self.recv().await
    }

    async fn is_alive(&mut self) -> bool {
        !self.is_closed()
    }
}

impl MembershipStore for SimulatedBackend {
    type Time = Instant;
    type RowContent = String;
    type Cursor = ();

    async fn read_state(&self, local_id: Option<&SiloId>, ttl: Duration) -> StoreResult<StoreState<Instant>> {
        self.execute(|data| {
            let now = Instant::now();
            let overdue = data.index.iter().filter(|(_, seen)| now >= **seen + ttl).map(|(id, _)| id.clone());
            let (own_row, counter) = match local_id {
                Some(local_id) => {
                    (data.row(local_id), data.counters.get(local_id).copied().unwrap_or_default())
                }
                None => (SiloRow::Missing { counter: 0 }, 0),
            };
            StoreState {
                own_row,
                counter,
                now,
                version: data.version,
                overdue: overdue.take(MAX_OVERDUE).collect(),
            }
        })
        .await
    }

    async fn unix_millis(&self) -> StoreResult<u64> {
        self.execute(|_| ()).await?;
        Ok(self.store.lock().clock_began.elapsed().as_millis() as u64)
    }

    async fn write_row(&self, info: &SiloInfo, now: Instant, ttl: Duration) -> StoreResult<WriteOutcome> {
        let id = &info.silo_id;
        let same_endpoint = |other: &SiloInfo| other.endpoint == info.endpoint;
        let outcome = self.execute(|data| {
            let before = data.row(id);
            let outcome = match &before {
                SiloRow::Readable(other) if other.incarnation > info.incarnation => {
                    WriteOutcome::Conflict(before)
                }
                SiloRow::Readable(other) if other.incarnation < info.incarnation => WriteOutcome::Created,
                SiloRow::Readable(other) if same_endpoint(other) => WriteOutcome::Refreshed,
                SiloRow::Readable(_) => WriteOutcome::Conflict(before),
                _ => WriteOutcome::Created,
            };
            if !matches!(outcome, WriteOutcome::Conflict(_)) {
                data.rows.insert(id.clone(), StoredRow::new(self.json(info), Instant::now() + ttl));
            }
            outcome
        });
        let outcome = outcome.await?;
        let new_in_index = self.execute(|data| {
            let new_in_index = data.index.insert(id.clone(), now).is_none();
            data.raise_counter(id, info.incarnation);
            data.version.get_or_insert_with(|| fastrand::i64(1..1 << 40));
            new_in_index
        });
        Ok(match (outcome, new_in_index.await?) {
            (WriteOutcome::Refreshed, true) => WriteOutcome::Created,
            (outcome, _) => outcome,
        })
    }

    async fn read_row(&self, id: &SiloId) -> StoreResult<(SiloRow, String, u64)> {
        let (row, content) = self.execute(|data| (data.row(id), data.row_content(id))).await?;
        let counter = self.execute(|data| data.counters.get(id).copied().unwrap_or_default()).await?;
        Ok((row, content, counter))
    }

    async fn claim_row(&self, info: &SiloInfo, content: &String, ttl: Duration) -> StoreResult<bool> {
        let id = &info.silo_id;
        let claimed = self.execute(|data| {
            let unchanged = data.row_content(id) == *content;
            if unchanged {
                data.rows.insert(id.clone(), StoredRow::new(self.json(info), Instant::now() + ttl));
            }
            unchanged
        });
        let claimed = claimed.await?;
        if claimed {
            self.raise_counter(id, info.incarnation).await?;
            self.add_to_index(std::slice::from_ref(id)).await?;
        }
        Ok(claimed)
    }

    async fn end_incarnation(&self, silo: &SiloInfo) -> StoreResult<()> {
        let id = &silo.silo_id;
        let was_raised = self.raise_counter(id, silo.incarnation + 1).await?;
        let (row, content) = self.execute(|data| (data.row(id), data.row_content(id))).await?;
        match row {
            SiloRow::Readable(row) if row.incarnation != silo.incarnation => return Ok(()),
            SiloRow::Unreadable | SiloRow::Unavailable => return Ok(()),
            SiloRow::Missing { .. } if !was_raised => return Ok(()),
            SiloRow::Readable(_) | SiloRow::Missing { .. } => {}
        }
        self.execute(|data| {
            if data.row_content(id) == content {
                data.rows.remove(id);
            }
            data.index.remove(id);
        })
        .await?;
        self.announce(Announcement::Leave, id).await
    }

    async fn announce(&self, announcement: Announcement, id: &SiloId) -> StoreResult<()> {
        self.raise_version(std::slice::from_ref(id)).await?;
        self.store.publish(&announcement.message(id));
        Ok(())
    }

    async fn version(&self) -> StoreResult<Option<i64>> {
        self.execute(|data| data.version).await
    }

    async fn changes(&self, since: i64) -> StoreResult<Option<ChangeSet>> {
        self.execute(|data| ChangeSet::from_records(data.changes.iter().cloned(), since, data.version?)).await
    }

    async fn index(&self) -> StoreResult<Vec<(SiloId, Duration)>> {
        self.execute(|data| {
            let mut index: Vec<_> = data.index.iter().collect();
            index.sort_by_key(|(_, seen)| **seen);
            index.into_iter().map(|(id, seen)| (id.clone(), seen.elapsed())).collect()
        })
        .await
    }

    async fn rows(&self, ids: Vec<SiloId>) -> StoreResult<BTreeMap<SiloId, SiloRow>> {
        self.store.lock().work.rows += ids.len() as u64;
        self.execute(|data| {
            ids.into_iter()
                .map(|id| {
                    let row = data.row(&id);
                    (id, row)
                })
                .collect()
        })
        .await
    }

    async fn add_to_index(&self, ids: &[SiloId]) -> StoreResult<bool> {
        self.execute(|data| {
            let before = data.index.len();
            data.index.extend(ids.iter().map(|id| (id.clone(), Instant::now())));
            data.index.len() > before
        })
        .await
    }

    async fn remove_from_index(&self, ids: &[SiloId]) -> StoreResult<()> {
        self.execute(|data| data.index.retain(|id, _| !ids.contains(id))).await?;
        self.raise_version(ids).await
    }

    async fn vote(&self, voter: &SiloId, silo: &SiloInfo) -> StoreResult<u64> {
        self.execute(|data| {
            let voters = data.votes.entry((silo.silo_id.clone(), silo.incarnation)).or_default();
            voters.insert(voter.clone(), Instant::now() + VOTE_TTL);
            voters.len() as u64
        })
        .await
    }

    async fn withdraw_vote(&self, voter: &SiloId, silo: &SiloInfo) -> StoreResult<()> {
        self.execute(|data| {
            if let Some(voters) = data.votes.get_mut(&(silo.silo_id.clone(), silo.incarnation)) {
                voters.remove(voter);
            }
        })
        .await
    }

    async fn publish_suspicion(&self, id: &SiloId, incarnation: u64) -> StoreResult<()> {
        self.execute(|_| ()).await?;
        self.store.publish(&format!("suspect:{incarnation}:{id}"));
        Ok(())
    }

    async fn scan(&self, (): ()) -> StoreResult<(Vec<SiloId>, Option<()>)> {
        Ok((self.execute(|data| data.rows.keys().cloned().collect()).await?, None))
    }

    async fn check_permissions(&self, _id: &SiloId) -> StoreResult<()> {
        Ok(())
    }
}
