//! The way of reads and commits to a store: batches, deadlines, expiry, and the decision about a lost answer.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use quark_core::hints::{Hint, Hints, Listener};
use quark_core::host::{Spawner, extended_requests};
use quark_core::metrics::Durations;
use quark_core::{BoxFuture, Delivered, Error, ErrorKind, Result};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::yield_now;
use tokio::time::{Instant, timeout};

use super::adapter::Adapter;
use super::batches::Batches;
use super::commit::{
    Commit, CommitStore, Condition, Found, FoundWithKeys, Outcome, RecordChange, RowChange, StateChange,
    TransactionStore, is_expired,
};
use super::health::StoreHealth;
use super::items::{ItemPage, Span};
use super::jobs::JobStore;
use super::new_starts::NewStarts;
use super::queues::{QueueStore, no_queues};
use super::transactions::Transaction;
use super::{ActorKey, Store, hints, whole_millis};

/// The time limit of a read, and of a commit with its wait and its repetition. Quark's own stores give up earlier, and say
/// why. It begins again while a large value is on its way through a slow line.
const DEADLINE: Duration = Duration::from_secs(25);
/// The time after which the health names a store that has not answered.
const SLOW: Duration = Duration::from_secs(3);
/// The time after which the commits of a lane no longer wait for a batch that is under way, if the store takes another.
const OVERDUE: Duration = Duration::from_millis(20);
/// The time for which a store accepts a commit: far above [`DEADLINE`] and the differences between the clocks of shards, far
/// below the lifetime of a tombstone.
const COMMIT_LIFETIME: Duration = Duration::from_secs(600);
/// The age at which a reading of the store's clock is renewed.
const CLOCK_INTERVAL: Duration = Duration::from_secs(60);
/// The system's clock counts as set if it has gained or lost more than this since a reading.
const CLOCK_STEP: Duration = Duration::from_secs(1);

/// Reads and writes the actors of one type. Clones share their batches.
#[derive(Clone)]
pub(crate) struct Committer(Arc<Shared>);

struct Shared {
    store: Arc<dyn CommitStore>,
    system: &'static str,
    /// `None` if the store knows no expiry.
    clock: Option<Arc<StoreClock>>,
    lanes: Lanes,
    durations: Arc<Durations>,
    health: Arc<StoreHealth>,
}

/// The lanes that have a batch under way. Committers of one store that have clones of it share their batches.
#[derive(Clone, Default)]
pub(crate) struct Lanes(Arc<Mutex<BTreeMap<u64, Lane>>>);

type Lane = Batches<Commit, Result<Outcome>>;
type Answer = oneshot::Sender<Result<Outcome>>;

impl Committer {
    pub(crate) fn new(store: &Arc<dyn Store>, durations: Arc<Durations>, health: Arc<StoreHealth>) -> Self {
        Self::with_lanes(store, durations, health, Lanes::default())
    }

    pub(crate) fn with_lanes(
        store: &Arc<dyn Store>,
        durations: Arc<Durations>,
        health: Arc<StoreHealth>,
        lanes: Lanes,
    ) -> Self {
        let native = store.commits();
        let clock = native.as_ref().map(|_| StoreClock {
            store: store.clone(),
            reading: Mutex::default(),
            is_doubted: AtomicBool::new(false),
        });
        if let Some(native) = &native {
            health.follow(native.clone());
        }
        Self(Arc::new(Shared {
            system: store.system(),
            store: native.unwrap_or_else(|| Arc::new(Adapter::new(store.clone()))),
            clock: clock.map(Arc::new),
            lanes,
            durations,
            health,
        }))
    }

    /// Returns the store's size limit of a state, if it is known.
    pub(crate) fn max_state(&self) -> Option<usize> {
        self.0.store.max_state()
    }

    /// Reads the record or the tombstone of an actor.
    pub(crate) fn read(&self, actor: ActorKey) -> impl Future<Output = Result<Found>> + Send + use<> {
        let this = self.0.clone();
        async move { this.measured("load", Delivered::No, this.store.read(actor)).await }
    }

    /// See [`CommitStore::read_with_keys`].
    pub(crate) async fn read_with_keys(&self, actor: ActorKey, most: usize) -> Result<FoundWithKeys> {
        self.0.measured("load", Delivered::No, self.0.store.read_with_keys(actor, most)).await
    }

    /// Returns true if the store keeps messages and keys.
    pub(crate) fn has_queues(&self) -> bool {
        self.0.store.queues().is_some()
    }

    /// Reads messages or keys.
    pub(crate) async fn read_rows<T>(
        &self,
        operation: &'static str,
        read: impl FnOnce(&dyn QueueStore) -> BoxFuture<'static, Result<T>>,
    ) -> Result<T> {
        let read = read(self.0.store.queues().ok_or_else(no_queues)?);
        self.0
            .measured(operation, Delivered::No, read)
            .await
            .map_err(|error| error.with_delivered(Delivered::No))
    }

    /// Returns the part of the store that keeps jobs.
    pub(crate) fn jobs(&self) -> Result<&dyn JobStore> {
        self.0.store.jobs().ok_or_else(no_queues)
    }

    /// Reads jobs or their entries.
    pub(crate) async fn read_jobs<T>(
        &self,
        operation: &'static str,
        read: impl FnOnce(&dyn JobStore) -> BoxFuture<'static, Result<T>>,
    ) -> Result<T> {
        let read = read(self.jobs()?);
        self.0
            .measured(operation, Delivered::No, read)
            .await
            .map_err(|error| error.with_delivered(Delivered::No))
    }

    pub(crate) fn has_dear_reads(&self) -> bool {
        self.jobs().is_ok_and(JobStore::has_dear_reads)
    }

    /// Returns true if the store keeps logs and maps.
    pub(crate) fn has_items(&self) -> bool {
        self.0.store.items().is_some()
    }

    pub(crate) async fn read_items(&self, actor: ActorKey, span: Span) -> Result<ItemPage> {
        let read = self.0.store.items().ok_or_else(no_items)?.read_items(actor, span);
        self.0
            .measured("read_items", Delivered::No, read)
            .await
            .map_err(|error| error.with_delivered(Delivered::No))
    }

    /// See [`CommitStore::starts_at_once`].
    pub(crate) fn starts_at_once(&self) -> usize {
        self.0.store.starts_at_once()
    }

    /// Returns the lane of a partition.
    pub(crate) fn lane(&self, partition: u16) -> u64 {
        self.0.store.lane(partition)
    }

    /// Returns the store's time in whole milliseconds, usually without asking it.
    pub(crate) async fn now(&self) -> Result<SystemTime> {
        let Some(clock) = &self.0.clock else { return Ok(whole_millis(SystemTime::now())) };
        if let Some(now) = self.known_time() {
            return Ok(now);
        }
        let now = Box::pin(timeout(DEADLINE, clock.now())).await.unwrap_or_else(|_| Err(no_answer()));
        now.map(whole_millis).map_err(|error| error.with_delivered(Delivered::No))
    }

    /// Same as [`now`](Self::now), on any thread; `None` if the store has to be asked.
    pub(crate) fn known_time(&self) -> Option<SystemTime> {
        let Reading { at, time, .. } =
            (*self.0.clock.as_ref().filter(|clock| clock.is_trusted())?.reading())?;
        Some(at.elapsed()).filter(|age| *age < CLOCK_INTERVAL).map(|age| whole_millis(time + age))
    }

    /// Returns the store's time, however old the last reading is; `None` without one.
    pub(crate) fn estimated_time(&self) -> Option<SystemTime> {
        self.0.clock.as_ref()?.reading().map(|reading| reading.time + reading.at.elapsed())
    }

    /// See [`CommitStore::maintain`].
    pub(crate) async fn maintain(&self, partitions: Vec<u16>) {
        let _ = timeout(DEADLINE, self.0.store.maintain(partitions)).await;
    }

    pub(crate) fn listener(&self) -> Listener {
        self.0.store.hints().map(Hints::listener).unwrap_or_default()
    }

    pub(crate) fn has_strangers(&self) -> bool {
        self.0.store.has_strangers()
    }

    /// Has the store decide about a commit. A refusal is certain: the commit is not stored, and never will be.
    ///
    /// # Errors
    /// Unless `delivered` is `no`, the commit may be stored, now or until it expires.
    pub(crate) fn commit(&self, commit: Commit) -> impl Future<Output = Result<Outcome>> + Send + use<> {
        let this = self.0.clone();
        let operation = match &commit.record {
            Some(RecordChange { state: StateChange::Delete, .. }) => "delete",
            Some(_) => "save",
            None if matches!(commit.rows[..], [RowChange::Reminder(_)]) => "update_reminder",
            None => "update_messages",
        };
        async move {
            let decided = send_until_decided(|| this.send(commit.clone()));
            let outcome = this.measured(operation, Delivered::Unknown, decided).await;
            if let Ok(Outcome::Unmet(index)) = outcome
                && let Some(Condition::Before(_)) = commit.conditions.get(index)
            {
                this.doubt_clock();
            }
            if outcome.as_ref().is_ok_and(Outcome::is_stored) {
                this.health.report_write();
            }
            outcome
        }
    }

    /// Returns the part of the store that works with the transactions of applications, if it has one.
    pub(crate) fn transactions(&self) -> Option<&dyn TransactionStore> {
        self.0.store.transactions()
    }

    /// See [`TransactionStore::start_tasks`]. Only for a store with transactions.
    pub(crate) async fn start_tasks(&self, new: NewStarts, sent: SystemTime) -> Result<()> {
        let store = self.transactions().expect("the caller has checked it");
        let names: BTreeSet<_> = new.starts.iter().map(|task| &task.id.actor().actor_type).collect();
        let hints = names.into_iter().map(|name| hints::task(name)).collect();
        self.0.measured("update_messages", Delivered::Unknown, store.start_tasks(new, sent)).await?;
        self.0.send_hints(hints);
        Ok(())
    }

    /// Same as [`commit`](Self::commit), within a transaction of the application. That is the program's own, so its troubles are not
    /// those of the store's health.
    pub(crate) async fn commit_within(&self, commit: Commit, transaction: Transaction) -> Result<Outcome> {
        let store = self.transactions().ok_or_else(no_transactions)?;
        commit.check_size(self.max_state().unwrap_or(usize::MAX))?;
        let (actor, expects) =
            (commit.actor.clone(), commit.record.as_ref().and_then(|change| change.expects));
        let hints = self.0.hints_of(std::slice::from_ref(&commit));
        let joined = store.join(commit, self.now().await? + COMMIT_LIFETIME, transaction);
        if timeout(DEADLINE, joined).await.unwrap_or_else(|_| Err(no_answer()))? {
            self.0.send_hints(hints);
            return Ok(Outcome::Stored);
        }
        // A transaction that has failed returns no verdicts.
        self.0.doubt_clock();
        let head = self.read(actor).await.map_err(|error| error.with_delivered(Delivered::No))?.head();
        Ok(if head.as_ref().map(|head| head.tag) == expects {
            Outcome::Unmet(0)
        } else {
            Outcome::OtherTag(head)
        })
    }
}

impl Shared {
    /// Runs an operation until the deadline, and records it. `if_late` is its `delivered` after the deadline.
    async fn measured<T>(
        &self,
        operation: &'static str,
        if_late: Delivered,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let began = Instant::now();
        let mut work = std::pin::pin!(work);
        let result = match timeout(SLOW, &mut work).await {
            Err(_) => {
                self.health
                    .report(&format!("storage: the store has not answered within {} s", SLOW.as_secs()));
                unless_stalled(DEADLINE - SLOW, work).await
            }
            Ok(answered) => Some(answered),
        };
        let result = result.unwrap_or_else(|| Err(no_answer().with_delivered(if_late)));
        self.durations.record(
            self.system,
            operation,
            result.as_ref().err().map(Error::kind),
            began.elapsed(),
        );
        if let Err(error) = &result
            && error.kind() == ErrorKind::StorageUnavailable
        {
            self.health.report(error.message());
        }
        result
    }

    /// Sends a commit once: by itself, or with the others that wait in its lane.
    async fn send(self: &Arc<Self>, commit: Commit) -> Result<Outcome> {
        let Some(at_once) = self.store.batches_at_once() else {
            return only(self.send_batch(vec![commit]).await);
        };
        let number = self.store.lane(commit.actor.partition());
        let (answered, needs_sender) = self.lanes().entry(number).or_default().add(commit, at_once);
        if needs_sender {
            self.start_sender(number, at_once);
        }
        answered.await.unwrap_or_else(|_| Err(no_answer()))
    }

    fn start_sender(self: &Arc<Self>, lane: u64, at_once: usize) {
        // A host's thread may be about to add further commits.
        Spawner::new(Handle::current()).spawn(Box::pin(self.clone().send_waiting(lane, at_once)));
    }

    async fn send_waiting(self: Arc<Self>, lane: u64, at_once: usize) {
        let set_overdue = |is_overdue| self.lanes().entry(lane).or_default().set_overdue(is_overdue, at_once);
        while let Some((batch, answers)) = self.next_batch(lane).await {
            let mut sent = std::pin::pin!(self.send_batch(batch));
            let results = match timeout(OVERDUE, &mut sent).await {
                Ok(results) => results,
                Err(_) => {
                    if set_overdue(true) {
                        self.start_sender(lane, at_once);
                    }
                    let results = unless_stalled(DEADLINE - OVERDUE, sent).await.unwrap_or_default();
                    set_overdue(false);
                    results
                }
            };
            for (answer, result) in answers.into_iter().zip(results) {
                let _ = answer.send(result);
            }
        }
    }

    /// Takes the commits that wait in a lane. If there are none, the sender must end.
    async fn next_batch(&self, number: u64) -> Option<(Vec<Commit>, Vec<Answer>)> {
        // Tasks that are ready to run may add commits, as the worker does when a job has freed its slot.
        yield_now().await;
        let mut lanes = self.lanes();
        let lane = lanes.get_mut(&number)?;
        let batch = lane.take(Commit::bytes);
        if lane.is_idle() {
            lanes.remove(&number);
        }
        batch
    }

    async fn send_batch(&self, batch: Vec<Commit>) -> Vec<Result<Outcome>> {
        let Some(clock) = &self.clock else { return self.store.commit(batch, SystemTime::UNIX_EPOCH).await };
        let hints = self.hints_of(&batch);
        let results = match clock.now().await {
            Ok(now) => self.store.commit(batch, now + COMMIT_LIFETIME).await,
            Err(error) => return vec![Err(error.with_delivered(Delivered::No)); batch.len()],
        };
        if results.iter().any(|result| result.as_ref().is_err_and(is_expired)) {
            self.doubt_clock();
        }
        if results.iter().any(|result| result.as_ref().is_ok_and(Outcome::is_stored)) {
            self.send_hints(hints);
        }
        results
    }

    /// A commit may have come too late because the store's clock has jumped, or because this machine was suspended.
    fn doubt_clock(&self) {
        self.clock.iter().for_each(|clock| clock.is_doubted.store(true, Ordering::Relaxed));
    }

    fn hints_of(&self, commits: &[Commit]) -> Vec<Hint> {
        self.store.hints().map(|_| commits.iter().flat_map(hints::of).collect()).unwrap_or_default()
    }

    fn send_hints(&self, all: Vec<Hint>) {
        if let Some(hints) = self.store.hints().filter(|_| !all.is_empty()) {
            hints.send(all);
        }
    }

    fn lanes(&self) -> MutexGuard<'_, BTreeMap<u64, Lane>> {
        self.lanes.0.lock().expect("no panic while locked")
    }
}

/// Returns `None` after a whole `limit` in which no request to the store was still being carried beyond its own time limit.
async fn unless_stalled<F: Future>(limit: Duration, mut work: Pin<&mut F>) -> Option<F::Output> {
    loop {
        let before = extended_requests();
        match timeout(limit, &mut work).await {
            Err(_) if extended_requests() != before => {}
            result => return result.ok(),
        }
    }
}

/// Sends a commit. Repeats it once if it was not carried out for a reason that may be over, such as a former primary or a jump
/// of the store's clock, and once if the answer was lost.
pub(super) async fn send_until_decided<F: Future<Output = Result<Outcome>>>(
    send: impl Fn() -> F,
) -> Result<Outcome> {
    let mut first = send().await;
    if first.as_ref().is_err_and(|error| error.is_retryable() && error.delivered() == Delivered::No) {
        first = send().await;
    }
    let lost = match first {
        Err(error) if error.kind() == ErrorKind::StorageUnavailable && error.delivered() != Delivered::No => {
            error
        }
        decided => return decided,
    };
    let error = match send().await {
        Ok(outcome) if outcome.is_stored() => return Ok(outcome),
        Err(error) if error.kind() == ErrorKind::StorageUnavailable => error,
        // The first attempt may have been stored, and replaced since.
        _ => lost,
    };
    Err(error.with_delivered(Delivered::Unknown).with_retryable(false))
}

/// Has a store decide about commits in any order, for tools. Not a stable interface.
#[doc(hidden)]
pub async fn commit_all(store: Arc<dyn Store>, commits: Vec<Commit>) -> Result<Vec<Outcome>> {
    let committer = Committer::new(&store, Arc::default(), Arc::default());
    futures_util::future::try_join_all(commits.into_iter().map(|commit| committer.commit(commit))).await
}

/// Returns the result of a batch of one.
pub(super) fn only(mut results: Vec<Result<Outcome>>) -> Result<Outcome> {
    results.pop().unwrap_or_else(|| Err(no_answer()))
}

/// The error of a store that keeps no logs and maps.
pub(crate) fn no_items() -> Error {
    Error::new(ErrorKind::InvalidArgument, "storage: this store keeps no logs and maps; those with a URL do")
}

/// The error of a store that cannot share a transaction.
pub(crate) fn no_transactions() -> Error {
    Error::new(
        ErrorKind::InvalidArgument,
        "storage: an atomic method needs a store in PostgreSQL, in the database of its transaction",
    )
}

fn no_answer() -> Error {
    let error = Error::new(ErrorKind::StorageUnavailable, format!("storage: no answer within {DEADLINE:?}"));
    error.with_delivered(Delivered::Unknown)
}

/// The store's clock, continued from its last reading.
struct StoreClock {
    store: Arc<dyn Store>,
    reading: Mutex<Option<Reading>>,
    /// The clock may have been set since. The reading is still a better estimate than the system's clock.
    is_doubted: AtomicBool,
}

/// The store's `time`, and when it had that.
#[derive(Clone, Copy)]
struct Reading {
    at: Instant,
    time: SystemTime,
    /// The system's two clocks, when the store was last asked.
    system: (std::time::Instant, SystemTime),
}

impl Reading {
    /// Returns true if the system's clock was set since, or the machine was suspended. The store may be on the same machine.
    fn has_clock_jumped(self) -> bool {
        let expected = self.system.1 + self.system.0.elapsed();
        SystemTime::now().duration_since(expected).unwrap_or_else(|behind| behind.duration()) > CLOCK_STEP
    }
}

impl StoreClock {
    /// Waits for the store only if there is no reading that it trusts.
    async fn now(self: &Arc<Self>) -> Result<SystemTime> {
        if self.is_trusted()
            && let Some(Reading { at, time, .. }) = &mut *self.reading()
        {
            let age = at.elapsed();
            let now = *time + age;
            if age >= CLOCK_INTERVAL {
                (*at, *time) = (*at + age, now);
                let this = self.clone();
                tokio::spawn(async move { timeout(DEADLINE, this.read()).await });
            }
            return Ok(now);
        }
        self.read().await
    }

    async fn read(&self) -> Result<SystemTime> {
        let asked = Instant::now();
        let read = match self.store.reminders() {
            Some(reminders) => reminders.now().await?,
            None => SystemTime::now(),
        };
        // The reading is as old as its way back. If the system's clock fits it, that is nearer to the truth.
        let own = SystemTime::now();
        let now = if (read..=read + asked.elapsed() + Duration::from_millis(1)).contains(&own) {
            own
        } else {
            read
        };
        *self.reading() =
            Some(Reading { at: Instant::now(), time: now, system: (std::time::Instant::now(), own) });
        self.is_doubted.store(false, Ordering::Relaxed);
        Ok(now)
    }

    fn is_trusted(&self) -> bool {
        !self.is_doubted.load(Ordering::Relaxed) && !self.reading().is_some_and(Reading::has_clock_jumped)
    }

    fn reading(&self) -> MutexGuard<'_, Option<Reading>> {
        self.reading.lock().expect("no panic while locked")
    }
}

#[cfg(test)]
#[path = "../../tests/unit/storage/committer.rs"]
mod tests;
