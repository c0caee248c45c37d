//! Moves messages between the slots of a Redis Cluster, each once and in order. A change of another actor's job travels as
//! one of them.
//!
//! A commit puts a message for another partition into the *outbox* for that pair of partitions, with a growing number. Any number
//! of relays may then do this at the same time, and stop at any point:
//!
//! 1. Read the front of the outbox, and wait for the replicas of its shard.
//! 2. Append it to the queues in one script, which skips the numbers that the partition has seen. Wait for the replicas there.
//! 3. Delete what was read.

mod outbox;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::join_all;
use quark_core::{Error, RedisCommand, RedisValue, Result};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use self::outbox::{Front, Outboxes};
use super::claims::Claims;
use super::connection::LazyConnection;
use super::format;
use super::listing::{self, first_of};
use super::mail_format::{self, MAIL, MAIL_INDEX};
use super::read_cache::ReadCache;
use super::script::{Part, Script, Table};
use crate::storage::commit::Commit;
use crate::storage::health::REPORTED_FOR;

/// How long a commit or a recovery waits for messages to arrive. The relay then goes on without it.
const PATIENCE: Duration = Duration::from_millis(500);
/// What a commit waits longer for each of its messages.
const PATIENCE_FOR_EACH: Duration = Duration::from_micros(200);
/// The maximum number of trips to a slow shard. The messages of further commits stay in their outboxes.
const MAX_SLOW_TRIPS: usize = 8;
/// The time for which a failed trip still counts.
const FAILURE_PAUSE: Duration = Duration::from_secs(1);
/// The number of partitions whose outboxes a recovery reads at once for each shard.
const RECOVERED_AT_ONCE: usize = 16;

pub(super) struct Relay {
    cluster: String,
    reads: Arc<LazyConnection>,
    cache: Arc<ReadCache>,
    writes: Arc<LazyConnection>,
    replicas: u16,
    /// The shards to which trips are under way.
    shards: Mutex<HashMap<u64, Shard>>,
    recoveries: Claims,
    failure: Mutex<Option<(Instant, Error)>>,
}

#[derive(Default)]
struct Shard {
    trips: usize,
    /// A trip has failed or is overdue, and none has arrived since. Commits do not wait for it.
    is_slow: bool,
}

/// The targets of outboxes by their sources, for each target shard.
#[derive(Default)]
struct Routes(BTreeMap<u64, BTreeMap<u16, BTreeSet<u16>>>);

impl Routes {
    fn add(&mut self, relay: &Relay, source: u16, target: u16) {
        let shard = relay.reads.shard(&relay.cluster, target);
        self.0.entry(shard).or_default().entry(source).or_default().insert(target);
    }

    fn by_shard(self) -> impl Iterator<Item = (u64, Vec<Outboxes>)> {
        let outboxes =
            |(source, targets): (u16, BTreeSet<u16>)| Outboxes::new(source, targets.into_iter().collect());
        self.0.into_iter().map(move |(shard, sources)| (shard, sources.into_iter().map(outboxes).collect()))
    }
}

impl Relay {
    pub(super) fn new(
        cluster: &str,
        reads: Arc<LazyConnection>,
        cache: Arc<ReadCache>,
        writes: Arc<LazyConnection>,
        replicas: u16,
    ) -> Self {
        let (shards, recoveries, failure) = Default::default();
        Self { cluster: cluster.to_owned(), reads, cache, writes, replicas, shards, recoveries, failure }
    }

    /// Plans the relay of the messages that these commits may put into outboxes.
    pub(super) fn delivery(self: &Arc<Self>, batch: &[Commit]) -> Delivery {
        let (mut routes, mut patience) = (Routes::default(), PATIENCE);
        for commit in batch {
            for row in &commit.rows {
                if let Some(to) = row.receiver()
                    && let (source, target) = (commit.actor.partition(), to.partition())
                    && source != target
                {
                    routes.add(self, source, target);
                    patience += PATIENCE_FOR_EACH;
                }
            }
        }
        let trips =
            routes.by_shard().filter_map(|(shard, outboxes)| Some((Trip::begin(self, shard)?, outboxes)));
        Delivery { trips: trips.collect(), patience }
    }

    /// Moves on what a crash or an outage has left in the outboxes of these partitions.
    pub(super) async fn recover(self: &Arc<Self>, partitions: &[u16]) {
        let (this, claim) = (self.clone(), self.recoveries.claim(partitions));
        let recovery = tokio::spawn(async move {
            let (all, outboxes) = (claim.partitions(), listing::bounds(Some("o")));
            let with_messages = this.cache.with_entries(MAIL_INDEX, all, &outboxes).await;
            // A partition that cannot be read must not hold up the others.
            let (routes, _) = this.survey(with_messages.as_deref().unwrap_or(all)).await;
            join_all(routes.by_shard().map(|(_, outboxes)| this.recover_shard(outboxes))).await;
        });
        let _ = timeout(PATIENCE, recovery).await;
    }

    /// Same as [`recover`](Self::recover) for all partitions, however long it takes.
    ///
    /// # Errors
    /// The [problem](Self::problem), if some messages may have stayed.
    pub(super) async fn empty_all(&self) -> std::result::Result<(), String> {
        let (routes, unread) = self.survey(&Vec::from_iter(0..crate::storage::PARTITIONS)).await;
        join_all(routes.by_shard().map(|(_, outboxes)| self.recover_shard(outboxes))).await;
        if let Some(error) = unread {
            self.report(error);
        }
        self.problem().map_or(Ok(()), Err)
    }

    /// Returns a message if messages had to stay in their outboxes lately.
    pub(super) fn problem(&self) -> Option<String> {
        let failure = self.failure.lock().expect("no panic while locked");
        let (_, error) = failure.as_ref().filter(|(at, _)| at.elapsed() < REPORTED_FOR)?;
        Some(format!("messages wait on their way between the shards of Redis: {}", error.message()))
    }

    /// Finds the outboxes that have messages. Leaves out partitions that cannot be read, and returns the error of one.
    async fn survey(&self, partitions: &[u16]) -> (Routes, Option<Error>) {
        let any =
            |partition: &u16| first_of(&format::partition_key(&self.cluster, *partition, MAIL_INDEX), 'o');
        let firsts = self.reads.send(partitions.iter().map(any).collect(), 0).await;
        let sources = partitions
            .iter()
            .zip(&firsts)
            .filter(|(_, any)| any.as_ref().is_ok_and(|any| !self.strings(any).is_empty()));
        let sources: Vec<u16> = sources.map(|(source, _)| *source).collect();
        let targets = |source: &u16| Script::on(&self.cluster, Part::Targets, *source, Table::Mail).command();
        let (lists, mut routes) =
            (self.reads.send(sources.iter().map(targets).collect(), 0).await, Routes::default());
        for (source, targets) in sources.iter().zip(&lists) {
            for target in targets
                .iter()
                .flat_map(|targets| self.strings(targets))
                .filter_map(|target| mail_format::parse_hex(target))
            {
                routes.add(self, *source, target);
            }
        }
        (routes, firsts.into_iter().chain(lists).find_map(Result::err))
    }

    /// Reads a list, and reports any other answer.
    fn strings<'a>(&self, answer: &'a RedisValue) -> Vec<&'a Bytes> {
        self.reads.answers().strings(answer).map_err(|error| self.report(error)).unwrap_or_default()
    }

    async fn recover_shard(&self, mut all: Vec<Outboxes>) {
        // So that no partition is always behind one that fails.
        fastrand::shuffle(&mut all);
        while !all.is_empty() {
            let some = all.split_off(all.len().saturating_sub(RECOVERED_AT_ONCE));
            let read = self.read(&some).await;
            if !self.carry(some, read, || ()).await {
                return;
            }
        }
    }

    async fn read(&self, all: &[Outboxes]) -> Vec<Result<RedisValue>> {
        self.writes
            .send(all.iter().map(|outboxes| outboxes.read(&self.cluster)).collect(), self.replicas)
            .await
    }

    /// Empties outboxes whose first `read` is done. Calls `arrived` before the last deletion. Returns false if a push has failed.
    async fn carry(
        &self,
        mut all: Vec<Outboxes>,
        mut read: Vec<Result<RedisValue>>,
        arrived: impl FnOnce(),
    ) -> bool {
        let (mut arrived, mut is_there) = (Some(arrived), true);
        loop {
            let (fronts, pushes) = self.pushes(&mut all, read);
            let mut pushed = self.writes.send(pushes, self.replicas).await;
            // A message leaves its outbox only if the script has said that it is in its queue.
            for result in &mut pushed {
                if result.as_ref().is_ok_and(|answer| *answer != RedisValue::Integer(1)) {
                    *result = Err(self.writes.answers().unexpected());
                }
            }
            is_there &= pushed.iter().all(Result::is_ok);
            let fronts = self.succeeded(&mut all, fronts, pushed);
            if let Some(arrived) = arrived.take_if(|_| all.iter().all(Outboxes::is_done)) {
                arrived();
            }
            // No `WAIT`: what a failover brings back is skipped as a duplicate.
            let forgotten =
                self.reads.send(fronts.iter().map(|front| front.forget(&self.cluster)).collect(), 0).await;
            self.succeeded(&mut all, fronts, forgotten);
            all.retain(|outboxes| !outboxes.is_done());
            if all.is_empty() {
                return is_there;
            }
            read = self.read(&all).await;
        }
    }

    /// Returns the fronts that were read, and the command that pushes each.
    fn pushes(&self, all: &mut [Outboxes], read: Vec<Result<RedisValue>>) -> (Vec<Front>, Vec<RedisCommand>) {
        let (mut fronts, mut pushes) = (Vec::new(), Vec::new());
        for (outboxes, read) in all.iter_mut().zip(read) {
            let source = outboxes.source();
            let read = read.and_then(|read| outboxes.fronts(&read).ok_or_else(|| self.unreadable(source)));
            for front in read.unwrap_or_else(|error| {
                self.report(error);
                outboxes.give_up();
                Vec::new()
            }) {
                if let Some(push) = front.push(&self.cluster) {
                    pushes.push(push);
                    fronts.push(front);
                } else {
                    self.report(self.unreadable(source));
                    outboxes.skip(&front);
                }
            }
        }
        (fronts, pushes)
    }

    /// Returns the fronts whose commands have succeeded, and leaves the outboxes of the others to a later relay.
    fn succeeded(
        &self,
        all: &mut [Outboxes],
        fronts: Vec<Front>,
        results: Vec<Result<RedisValue>>,
    ) -> Vec<Front> {
        let mut succeeded = Vec::new();
        for (front, result) in fronts.into_iter().zip(results) {
            match result {
                Ok(_) => succeeded.push(front),
                Err(error) => {
                    self.report(error);
                    all.iter_mut().for_each(|outboxes| outboxes.skip(&front));
                }
            }
        }
        succeeded
    }

    fn unreadable(&self, source: u16) -> Error {
        self.reads.unreadable("outbox", &format::partition_key(&self.cluster, source, MAIL))
    }

    fn report(&self, error: Error) {
        *self.failure.lock().expect("no panic while locked") = Some((Instant::now(), error));
    }

    fn shards(&self) -> MutexGuard<'_, HashMap<u64, Shard>> {
        self.shards.lock().expect("no panic while locked")
    }

    fn set_slow(&self, shard: u64, is_slow: bool) {
        self.shards().entry(shard).and_modify(|shard| shard.is_slow = is_slow);
    }
}

/// The relay for a batch of commits.
#[derive(Default)]
pub(super) struct Delivery {
    trips: Vec<(Trip, Vec<Outboxes>)>,
    patience: Duration,
}

impl Delivery {
    /// Returns the commands to send behind the commits.
    pub(super) fn reads(&self) -> impl Iterator<Item = RedisCommand> {
        self.trips
            .iter()
            .flat_map(|(trip, all)| all.iter().map(|outboxes| outboxes.read(&trip.relay.cluster)))
    }

    /// Takes the results of [`reads`](Self::reads), and returns when the messages have arrived at all shards that answer promptly.
    pub(super) async fn finish(self, read: Vec<Result<RedisValue>>) {
        let mut read = read.into_iter();
        let trips = self.trips.into_iter().map(|(trip, all)| {
            let read = read.by_ref().take(all.len()).collect();
            trip.make(all, read, self.patience)
        });
        join_all(trips.collect::<Vec<_>>()).await;
    }
}

/// The part of a delivery that goes to one shard. It counts there until it is dropped.
struct Trip {
    relay: Arc<Relay>,
    shard: u64,
}

impl Trip {
    fn begin(relay: &Arc<Relay>, number: u64) -> Option<Self> {
        let mut shards = relay.shards();
        let shard = shards.entry(number).or_default();
        if shard.is_slow && shard.trips >= MAX_SLOW_TRIPS {
            return None;
        }
        shard.trips += 1;
        Some(Self { relay: relay.clone(), shard: number })
    }

    async fn make(self, all: Vec<Outboxes>, read: Vec<Result<RedisValue>>, patience: Duration) {
        let (relay, shard) = (self.relay.clone(), self.shard);
        let is_slow = relay.shards().get(&shard).is_some_and(|shard| shard.is_slow);
        let (arrived, has_arrived) = oneshot::channel::<()>();
        tokio::spawn(async move {
            let is_there = self.relay.carry(all, read, || drop(arrived)).await;
            self.relay.set_slow(shard, !is_there);
            if !is_there {
                sleep(FAILURE_PAUSE).await;
            }
            drop(self);
        });
        if !is_slow && timeout(patience, has_arrived).await.is_err() {
            relay.set_slow(shard, true);
        }
    }
}

impl Drop for Trip {
    fn drop(&mut self) {
        let mut shards = self.relay.shards();
        shards.entry(self.shard).and_modify(|shard| shard.trips -= 1);
        shards.retain(|_, shard| shard.trips > 0);
    }
}
