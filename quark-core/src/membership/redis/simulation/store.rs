//! An in-memory store that uses the runtime's clock. It can be unavailable, slow, emptied, reset to an earlier state,
//! or unreachable for some silos. It passes the same contract tests as the Redis store.

mod faults;
mod operations;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::Instant;

pub(super) use self::operations::SimulatedBackend;
use super::process::Process;
use crate::membership::failure_detector::SiloRow;
use crate::membership::shared_rows::change_log::{self, ChangeRecord};
use crate::silo_info::SiloInfo;
use crate::types::names::SiloId;

/// The store that all silos of a simulated cluster share.
#[derive(Clone, Default)]
pub(super) struct SimulatedStore(Arc<Mutex<SimulatedState>>);

struct SimulatedState {
    data: StoreData,
    random: fastrand::Rng,
    unavailable: bool,
    /// Maximum duration of an operation.
    max_latency: Duration,
    /// Silos that cannot reach the store.
    unreachable_for: BTreeSet<SiloId>,
    /// Percentage of messages that are lost, duplicated or late.
    bad_message_percent: u32,
    drops_messages: bool,
    /// Number of operations per thousand that are executed but return an error.
    lost_response_permille: u32,
    subscribers: Vec<(SiloId, mpsc::UnboundedSender<String>)>,
    pub(super) work: WorkCounts,
    /// Time for which each operation occupies the store.
    service_time: Duration,
    busy_until: Option<Instant>,
    /// When the store's clock showed 0.
    clock_began: Instant,
}

/// Counters of the store's work.
#[derive(Clone, Copy, Default)]
pub(super) struct WorkCounts {
    pub(super) operations: u64,
    pub(super) rows: u64,
    pub(super) messages: u64,
}

#[derive(Clone, Default)]
struct StoreData {
    rows: BTreeMap<SiloId, StoredRow>,
    index: BTreeMap<SiloId, Instant>,
    counters: BTreeMap<SiloId, u64>,
    version: Option<i64>,
    changes: Vec<ChangeRecord>,
    /// Time of the last search for expired rows and votes.
    expired_at: Option<Instant>,
    votes: BTreeMap<(SiloId, u64), BTreeMap<SiloId, Instant>>,
}

/// A row, parsed once for all readers.
#[derive(Clone)]
struct StoredRow {
    json: String,
    info: Option<Arc<SiloInfo>>,
    until: Instant,
}

impl StoredRow {
    fn new(json: String, until: Instant) -> Self {
        Self { info: SiloInfo::from_json(&json).ok().map(Arc::new), json, until }
    }
}

impl Default for SimulatedState {
    fn default() -> Self {
        Self {
            data: StoreData::default(),
            random: fastrand::Rng::with_seed(0),
            unavailable: false,
            max_latency: Duration::from_millis(1),
            unreachable_for: BTreeSet::new(),
            bad_message_percent: 0,
            drops_messages: false,
            lost_response_permille: 0,
            subscribers: Vec::new(),
            work: WorkCounts::default(),
            service_time: Duration::ZERO,
            busy_until: None,
            clock_began: Instant::now(),
        }
    }
}

impl SimulatedState {
    /// Accepts an operation and returns the time until it and all earlier ones are done.
    fn enqueue(&mut self) -> Duration {
        self.work.operations += 1;
        let now = Instant::now();
        let done = self.busy_until.map_or(now, |busy| busy.max(now)) + self.service_time;
        self.busy_until = Some(done);
        done - now
    }
}

/// An earlier state of the store.
pub(super) struct Snapshot(StoreData);

impl SimulatedStore {
    fn lock(&self) -> MutexGuard<'_, SimulatedState> {
        self.0.lock().expect("no panic while locked")
    }

    pub(super) fn seed(&self, seed: u64) {
        self.lock().random = fastrand::Rng::with_seed(seed);
    }

    /// The connection of one silo.
    pub(super) fn backend_for(
        &self,
        client: &SiloId,
        process: &Arc<Process>,
        skew: time::Duration,
    ) -> SimulatedBackend {
        SimulatedBackend { store: self.clone(), client: client.clone(), process: process.clone(), skew }
    }

    /// Writes a row that does not expire during the test, without a message, an index entry or a new version.
    pub(super) fn put_row(&self, info: &SiloInfo) {
        let row = StoredRow::new(info.to_json(), Instant::now() + Duration::from_secs(3_600));
        self.lock().data.rows.insert(info.silo_id.clone(), row);
    }

    pub(super) fn set_service_time(&self, service_time: Duration) {
        self.lock().service_time = service_time;
    }

    pub(super) fn work(&self) -> WorkCounts {
        self.lock().work
    }

    /// The incarnation counter of an id.
    pub(super) fn counter(&self, id: &SiloId) -> u64 {
        self.lock().data.counters.get(id).copied().unwrap_or_default()
    }
}

impl StoreData {
    fn expire(&mut self) {
        let now = Instant::now();
        // In large clusters expired entries are not removed with each operation. Reads check the expiry themselves.
        let recent = self.expired_at.is_some_and(|last| now < last + Duration::from_millis(250));
        if recent && self.rows.len() > 64 {
            return;
        }
        self.expired_at = Some(now);
        self.rows.retain(|_, row| now < row.until);
        self.votes.values_mut().for_each(|voters| voters.retain(|_, until| now < *until));
    }

    fn row(&self, id: &SiloId) -> SiloRow {
        let counter = self.counters.get(id).copied().unwrap_or_default();
        match self.rows.get(id) {
            None => SiloRow::Missing { counter },
            Some(row) if Instant::now() >= row.until => SiloRow::Missing { counter },
            Some(row) => match &row.info {
                Some(info) if info.silo_id == *id => SiloRow::Readable(info.clone()),
                _ => SiloRow::Unreadable,
            },
        }
    }

    fn row_content(&self, id: &SiloId) -> String {
        let row = self.rows.get(id).filter(|row| Instant::now() < row.until);
        row.map(|row| row.json.clone()).unwrap_or_default()
    }

    /// Returns the versions before and after.
    fn raise_version(&mut self) -> (i64, i64) {
        let version = self.version.get_or_insert(0);
        let before = *version;
        *version += i64::from(change_log::version_step());
        (before, *version)
    }

    /// Returns true if the counter was lower.
    fn raise_counter(&mut self, id: &SiloId, counter: u64) -> bool {
        let counted = self.counters.entry(id.clone()).or_default();
        let was_raised = counter > *counted;
        *counted = counter.max(*counted);
        was_raised
    }
}
