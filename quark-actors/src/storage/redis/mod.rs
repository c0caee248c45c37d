//! The store in Redis.

mod answers;
mod checks;
mod claims;
mod commits;
mod connection;
mod format;
mod hints;
mod items;
mod job_format;
mod job_steps;
mod jobs;
mod listing;
mod mail_format;
mod migration;
mod queues;
mod read_cache;
mod ready_tasks;
mod relay;
mod script;
mod sweeper;
mod versions;

use std::collections::HashSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quark_core::hints::Hints;
use quark_core::{
    BoxFuture, Delivered, Error, RedisClient, RedisCommand, RedisUrl, RedisValue, Result, Text,
};
use tokio::sync::Mutex;

use self::checks::{Checks, Header};
use self::commits::{Setup, Unknown};
use self::connection::LazyConnection;
use self::hints::RedisHints;
use self::jobs::Jobs;
use self::queues::Queues;
use self::read_cache::ReadCache;
use self::ready_tasks::ReadyTasks;
use self::relay::Relay;
use self::sweeper::Sweeper;
use super::by_commits::ByCommits;
use super::commit::{Commit, CommitStore, Found, Outcome, within_limit};
use super::items::{ItemPage, ItemStore, Span};
use super::jobs::{
    Conversion, ExpiringJob, JobCount, JobCursor, JobId, JobQuery, JobRow, JobStore, KeyCount, NewBody,
    ReadyCount, StoredEntry, WholeJob,
};
use super::queues::{
    DueMessages, MessageId, PageSize, Queue, QueueStore, QueueSummary, StoredKey, StoredMessage,
};
use super::{
    ActorKey, DueReminder, MAX_LIST_BYTES, PARTITIONS, Record, Reminder, ReminderChange, ReminderStore,
    Store, StoreOptions, Tag, forward, from_millis,
};

/// The maximum number of records, reminders or partitions that one pipeline reads.
const MAX_READS: usize = 64;

/// Returns the server's Unix time in microseconds.
const TIME: &str = "
local time = redis.call('TIME')
return time[1] * 1000000 + time[2]";

#[derive(Clone)]
pub(super) struct RedisStore(Arc<Inner>);

struct Inner {
    reads: Arc<LazyConnection>,
    /// With replicas, this is another connection, because `WAIT` blocks it.
    writes: Arc<LazyConnection>,
    cache: Arc<ReadCache>,
    checks: Arc<Checks>,
    sweeper: Arc<Sweeper>,
    /// Only in a Redis Cluster.
    relay: Option<Arc<Relay>>,
    ready_tasks: Mutex<ReadyTasks>,
    hints: Hints,
    cluster: String,
    replicas: u16,
    max_state: usize,
}

impl RedisStore {
    pub(super) fn new(
        url: &RedisUrl,
        replicas: u16,
        allow_loss: bool,
        cluster: &str,
        options: StoreOptions,
    ) -> Result<Self> {
        let checks = Arc::new(Checks::new(url.to_string(), cluster, replicas == 0 && !allow_loss));
        let client = || RedisClient::new("storage", url.clone(), options.redis_credentials.clone());
        let connection = || client().map(|client| Arc::new(LazyConnection::new(client, checks.clone())));
        let reads = connection()?;
        let hints = Hints::new(RedisHints::new(client()?, reads.clone(), cluster));
        let writes = if replicas > 0 { connection()? } else { reads.clone() };
        let cache = Arc::new(ReadCache::new(cluster, reads.clone()));
        let sweeper = Arc::new(Sweeper::new(cluster, reads.clone(), cache.clone()));
        let relay = || Arc::new(Relay::new(cluster, reads.clone(), cache.clone(), writes.clone(), replicas));
        let relay = url.is_cluster().then(relay);
        let (cluster, max_state) = (cluster.to_owned(), options.max_state);
        Ok(Self(Arc::new(Inner {
            reads,
            writes,
            cache,
            checks,
            sweeper,
            relay,
            ready_tasks: Mutex::default(),
            hints,
            cluster,
            replicas,
            max_state,
        })))
    }

    /// Same as [`in_any_format`](Self::in_any_format) for an operation that uses rows.
    fn run<T, F: Future<Output = Result<T>> + Send + 'static>(
        &self,
        operation: impl FnOnce(Arc<Inner>) -> F + Send + 'static,
    ) -> BoxFuture<'static, Result<T>> {
        self.in_any_format(|store| async move {
            store.admit().await?;
            operation(store).await
        })
    }

    /// Runs an operation that holds the store, so that its future can outlive the handle.
    fn in_any_format<F: Future + Send + 'static>(
        &self,
        operation: impl FnOnce(Arc<Inner>) -> F,
    ) -> BoxFuture<'static, F::Output> {
        Box::pin(operation(self.0.clone()))
    }
}

impl CommitStore for RedisStore {
    fn read(&self, actor: ActorKey) -> BoxFuture<'static, Result<Found>> {
        self.run(|store| async move { store.find(&actor).await })
    }

    fn commit(&self, batch: Vec<Commit>, expires: SystemTime) -> BoxFuture<'static, Vec<Result<Outcome>>> {
        self.in_any_format(|store| {
            within_limit(
                batch,
                store.max_state,
                move |batch| async move { store.commit(&batch, expires).await },
            )
        })
    }

    /// A second batch would only wait behind the `WAIT` of the first.
    fn batches_at_once(&self) -> Option<usize> {
        Some(if self.0.replicas > 0 { 1 } else { 4 })
    }

    /// A commit is one script, during which Redis serves nobody else.
    fn starts_at_once(&self) -> usize {
        250
    }

    fn lane(&self, partition: u16) -> u64 {
        self.0.reads.shard(&self.0.cluster, partition)
    }

    fn items(&self) -> Option<&dyn ItemStore> {
        Some(self)
    }

    fn jobs(&self) -> Option<&dyn JobStore> {
        Some(self)
    }

    fn queues(&self) -> Option<&dyn QueueStore> {
        Some(self)
    }

    fn hints(&self) -> Option<&Hints> {
        Some(&self.0.hints)
    }

    fn max_state(&self) -> Option<usize> {
        Some(self.0.max_state)
    }

    fn problem(&self) -> Option<String> {
        self.0.reads.check_if_due();
        self.0.writes.check_if_due();
        self.0.checks.recent_loss().or_else(|| self.0.relay.as_ref()?.problem())
    }

    fn maintain(&self, partitions: Vec<u16>) -> BoxFuture<'static, ()> {
        self.in_any_format(|store| async move {
            if !store.checks.is_prepared() || !store.checks.is_admitted() {
                return;
            }
            if let Some(relay) = &store.relay {
                relay.recover(&partitions).await;
            }
            store.sweeper.begin(&partitions);
        })
    }
}

impl ItemStore for RedisStore {
    fn read_items(&self, actor: ActorKey, span: Span) -> BoxFuture<'static, Result<ItemPage>> {
        self.run(|store| async move { items::read(&store.cluster, &store.reads, &actor, span).await })
    }
}

impl JobStore for RedisStore {
    fn load_job(
        &self,
        actor: ActorKey,
        id: Option<MessageId>,
    ) -> BoxFuture<'static, Result<Option<WholeJob>>> {
        self.run(move |store| async move { store.job_reads().load(actor, id).await })
    }

    fn find_jobs(
        &self,
        query: JobQuery,
        after: Option<JobCursor>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<JobRow>>> {
        self.run(move |store| async move { store.job_reads().find(&query, after, most).await })
    }

    fn read_entries(
        &self,
        job: JobId,
        after: u64,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(u64, StoredEntry)>>> {
        self.run(move |store| async move { store.job_reads().entries(&job, after, most).await })
    }

    fn count_jobs(&self, _with_ended: bool) -> BoxFuture<'static, Result<Vec<JobCount>>> {
        self.run(move |store| async move { store.job_reads().count().await })
    }

    fn expiring_jobs(
        &self,
        partitions: Vec<u16>,
        until: SystemTime,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<ExpiringJob>>> {
        self.run(move |store| async move { store.job_reads().expiring(&partitions, until, most).await })
    }

    fn count_ready(&self, now: SystemTime) -> BoxFuture<'static, Result<Vec<ReadyCount>>> {
        self.run(move |store| async move { store.job_reads().count_ready(now).await })
    }

    fn count_keys(&self, now: SystemTime, most: usize) -> BoxFuture<'static, Result<Vec<KeyCount>>> {
        self.run(move |store| async move { store.job_reads().count_keys(now, most).await })
    }

    fn conversion(&self) -> BoxFuture<'static, Result<Conversion>> {
        self.in_any_format(|store| async move { store.conversion().await })
    }

    fn fence(&self) -> BoxFuture<'static, Result<()>> {
        self.in_any_format(|store| async move {
            migration::run(&store).await?;
            store.checks.set_converter(true);
            Ok(())
        })
    }

    fn replace_bodies(&self, bodies: Vec<NewBody>) -> BoxFuture<'static, Result<()>> {
        self.run(|store| async move { migration::replace_bodies(&store, bodies).await })
    }

    fn end_conversion(&self) -> BoxFuture<'static, Result<()>> {
        self.run(|store| async move {
            store.write(vec![RedisCommand::new("DEL").arg(format::conversion_key(&store.cluster))]).await?;
            store.checks.set_converter(false);
            Ok(())
        })
    }
}

impl QueueStore for RedisStore {
    fn load_key(&self, actor: ActorKey, name: Text) -> BoxFuture<'static, Result<Option<StoredKey>>> {
        self.run(|store| async move { store.queues().key(&actor, name).await })
    }

    fn list_keys(
        &self,
        after: Option<(ActorKey, StoredKey)>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(ActorKey, StoredKey)>>> {
        self.run(move |store| async move { store.queues().list_keys(after, most).await })
    }

    fn due_messages(
        &self,
        actor: ActorKey,
        now: SystemTime,
        size: PageSize,
    ) -> BoxFuture<'static, Result<DueMessages>> {
        self.run(move |store| async move { store.queues().due(&actor, now, size).await })
    }

    fn read_queue(
        &self,
        actor: ActorKey,
        queue: Queue,
        after: Option<u64>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(u64, StoredMessage)>>> {
        self.run(move |store| async move { store.queues().read(&actor, &queue, after, most).await })
    }

    fn due_queues(
        &self,
        partitions: Vec<u16>,
        until: SystemTime,
        after: Option<QueueSummary>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<QueueSummary>>> {
        self.run(move |store| async move { store.queues().list_due(&partitions, until, after, most).await })
    }

    fn list_queues(
        &self,
        partitions: Vec<u16>,
        after: Option<(ActorKey, Queue)>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<QueueSummary>>> {
        self.run(move |store| async move { store.queues().list(&partitions, after, most).await })
    }
}

impl Store for RedisStore {
    forward!(|this| ByCommits::of(this) => load, save, delete);

    fn id(&self) -> BoxFuture<'static, Result<String>> {
        self.in_any_format(|store| async move { store.reads.prepare(store.replicas).await })
    }

    fn list(
        &self,
        actor_type: Option<Text>,
        after: Option<ActorKey>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(ActorKey, Record)>>> {
        self.run(move |store| async move { store.list(actor_type.as_deref(), after.as_ref(), most).await })
    }

    fn system(&self) -> &'static str {
        "redis"
    }

    fn reminders(&self) -> Option<&dyn ReminderStore> {
        Some(self)
    }

    fn commits(&self) -> Option<Arc<dyn CommitStore>> {
        Some(Arc::new(self.clone()))
    }
}

impl ReminderStore for RedisStore {
    forward!(|this| ByCommits::of(this) => save_with_reminders, update_reminder);

    fn now(&self) -> BoxFuture<'static, Result<SystemTime>> {
        self.run(|store| async move { store.now().await })
    }

    fn load_reminder(&self, actor: ActorKey, name: Text) -> BoxFuture<'static, Result<Option<Reminder>>> {
        self.run(move |store| async move {
            let load = store.reminder_command(actor.partition(), &format::row_entry(&actor, &name));
            store.reminder(&actor, &name, &store.reads.read(vec![load]).await?[0])
        })
    }

    fn next_reminders(
        &self,
        partitions: Vec<u16>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<DueReminder>>> {
        self.run(move |store| async move { store.next_reminders(&partitions, most).await })
    }

    fn list_reminders(
        &self,
        actor_type: Option<Text>,
        after: Option<(ActorKey, Text)>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(ActorKey, Reminder)>>> {
        self.run(move |store| async move {
            store.list_reminders(actor_type.as_deref(), after.as_ref(), most).await
        })
    }
}

impl Inner {
    async fn header(&self) -> Result<Option<Header>> {
        self.checks.header(&self.reads.read(self.checks.header_commands()).await?)
    }

    async fn conversion(&self) -> Result<Conversion> {
        Ok(self.header().await?.map(|header| header.conversion).unwrap_or_default())
    }

    /// See [`Checks::admit`].
    async fn admit(&self) -> Result<()> {
        if self.checks.is_admitted() {
            return Ok(());
        }
        let header = Box::pin(self.header()).await.map_err(|error| error.with_delivered(Delivered::No))?;
        self.checks.admit(header.as_ref())
    }

    /// Sends commands whose answers say nothing, and waits for the replicas.
    async fn write(&self, commands: Vec<RedisCommand>) -> Result<()> {
        self.writes.send(commands, self.replicas).await.into_iter().try_for_each(|result| result.map(drop))
    }

    fn queues(&self) -> Queues<'_> {
        Queues::new(&self.cluster, &self.reads, &self.cache)
    }

    fn job_reads(&self) -> Jobs<'_> {
        Jobs::new(&self.cluster, &self.reads, &self.cache, &self.ready_tasks)
    }

    /// Returns entries of an index, with those of all partitions in one order.
    async fn search(
        &self,
        index: &str,
        actor_type: Option<&str>,
        after: Option<(u16, String)>,
        most: usize,
    ) -> Result<Vec<(u16, String)>> {
        let (mut partitions, bounds) = (Vec::from_iter(0..PARTITIONS), listing::bounds(actor_type));
        if actor_type.is_some() && after.is_none() {
            partitions = self.cache.with_entries(index, &partitions, &bounds).await?;
        }
        listing::find(&self.reads, &self.cluster, index, &partitions, bounds, after, most).await
    }

    async fn commit(&self, batch: &[Commit], expires: SystemTime) -> Vec<Result<Outcome>> {
        if !self.checks.is_prepared()
            && let Err(error) = self.reads.prepare(self.replicas).await
        {
            return vec![Err(error); batch.len()];
        }
        if let Err(error) = self.admit().await {
            return vec![Err(error); batch.len()];
        }
        let (has_outboxes, has_replicas) = (self.relay.is_some(), self.replicas > 0);
        let setup = Setup { cluster: &self.cluster, has_outboxes, has_replicas };
        let in_full = |commit| commits::in_full(setup, commit, expires);
        // A short command that is undecided comes again after the others, which would reorder the commits of one actor.
        let are_apart = batch.iter().map(|commit| &commit.actor).collect::<HashSet<_>>().len() == batch.len();
        let short = |commit| are_apart.then(|| commits::replace(&self.cluster, commit, expires)).flatten();
        let short: Vec<_> = batch.iter().map(short).collect();
        let is_short: Vec<_> = short.iter().map(Option::is_some).collect();
        let commands =
            batch.iter().zip(short).map(|(commit, short)| short.unwrap_or_else(|| in_full(commit)));
        // The outboxes are read in the same pipeline, so that one `WAIT` confirms them too.
        let delivery = self.relay.as_ref().map(|relay| relay.delivery(batch)).unwrap_or_default();
        let mut results = self.writes.send(commands.chain(delivery.reads()).collect(), self.replicas).await;
        delivery.finish(results.split_off(batch.len())).await;
        let is_undecided = |at: &usize| {
            is_short[*at] && results[*at].as_ref().is_ok_and(|value| *value == commits::UNDECIDED)
        };
        let undecided: Vec<_> = (0..results.len()).filter(is_undecided).collect();
        if !undecided.is_empty() {
            let commands = undecided.iter().map(|at| in_full(&batch[*at])).collect();
            for (at, result) in undecided.iter().zip(self.writes.send(commands, self.replicas).await) {
                results[*at] = result;
            }
        }
        let outcome = |(commit, result): (&Commit, Result<RedisValue>)| {
            commits::outcome(commit, &result?).unwrap_or_else(|unknown| match unknown {
                Unknown::Record => Err(self.unreadable(&commit.actor)),
                Unknown::Answer => Err(self.checks.answers().unexpected().with_delivered(Delivered::Unknown)),
            })
        };
        batch.iter().zip(results).map(outcome).collect()
    }

    /// A first write between the two commands shows as `Nothing`. That is as outdated as the tombstone, and a commit notices it.
    async fn find(&self, actor: &ActorKey) -> Result<Found> {
        let key = format::mark_key(&self.cluster, actor);
        let values =
            self.reads.read(vec![self.record_command(actor), RedisCommand::new("GET").arg(&key)]).await?;
        match (self.record(actor, &values[0])?, self.checks.answers().string(&values[1])?) {
            (Found::Nothing, Some(mark)) => format::parse_mark(mark)
                .map(|(tag, silo)| Found::Tombstone { tag, silo })
                .ok_or_else(|| self.checks.problem(&format!("has an unreadable text in the key {key}"))),
            (found, _) => Ok(found),
        }
    }

    fn record_command(&self, actor: &ActorKey) -> RedisCommand {
        RedisCommand::new("HMGET")
            .arg(format::record_key(&self.cluster, actor))
            .arg("meta")
            .arg("data")
            .arg("life")
    }

    /// Reads the result of [`record_command`](Self::record_command), which knows no tombstones.
    fn record(&self, actor: &ActorKey, value: &RedisValue) -> Result<Found> {
        let answers = self.checks.answers();
        let Some([meta, data, generation]) = listing::items(value) else { return Err(answers.unexpected()) };
        let record = match (answers.string(meta)?, answers.string(data)?) {
            (None, None) => return Ok(Found::Nothing),
            (Some(meta), Some(data)) => format::parse_record(meta, data.clone()),
            _ => None,
        };
        let generation = answers
            .string(generation)?
            .map(|generation| items::parse_generation(generation).ok_or_else(|| self.unreadable(actor)));
        Ok(Found::Record(record.ok_or_else(|| self.unreadable(actor))?, generation.transpose()?))
    }

    fn unreadable(&self, actor: &ActorKey) -> Error {
        let key = format::record_key(&self.cluster, actor);
        self.checks.problem(&format!("has an unreadable record in the key {key}"))
    }

    async fn list(
        &self,
        actor_type: Option<&str>,
        after: Option<&ActorKey>,
        most: usize,
    ) -> Result<Vec<(ActorKey, Record)>> {
        let mut after = after.map(|actor| (actor.partition(), format::index_entry(actor)));
        loop {
            let names = self.search(format::RECORD_INDEX, actor_type, after, most).await?;
            let Some(last) = names.last().cloned() else { return Ok(Vec::new()) };
            let actors = names.iter().filter_map(|(partition, name)| {
                // An entry in the wrong partition would restart the listing.
                format::parse_index_entry(name.as_bytes()).filter(|actor| actor.partition() == *partition)
            });
            let records = self.read_records(&actors.collect::<Vec<_>>()).await?;
            if !records.is_empty() {
                return Ok(records);
            }
            // These records were deleted manually, leaving stale index entries.
            after = Some(last);
        }
    }

    /// Reads the records of these actors, in order, until their size reaches [`MAX_LIST_BYTES`].
    async fn read_records(&self, actors: &[ActorKey]) -> Result<Vec<(ActorKey, Record)>> {
        let (mut records, mut bytes) = (Vec::new(), 0);
        for actors in actors.chunks(MAX_READS) {
            if bytes >= MAX_LIST_BYTES {
                break;
            }
            let values =
                self.reads.read(actors.iter().map(|actor| self.record_command(actor)).collect()).await?;
            for (actor, value) in actors.iter().zip(&values) {
                if let Found::Record(record, _) = self.record(actor, value)? {
                    bytes += record.data.len();
                    records.push((actor.clone(), record));
                }
            }
        }
        Ok(records)
    }

    /// In a Redis Cluster, all silos ask the node with the store's id, and so have one clock. While that node is away, they ask
    /// the first other one.
    async fn now(&self) -> Result<SystemTime> {
        let ask = RedisCommand::new("EVAL").arg(TIME);
        let mut answers =
            self.reads.read(vec![ask.clone().arg("1").arg(format::store_key(&self.cluster))]).await;
        if let (Err(_), Some(cluster)) = (&answers, self.reads.cluster()) {
            let others = cluster.run_on_all_servers(ask.arg("0")).await;
            answers = others.ok().filter(|others| !others.is_empty()).map_or(answers, Ok);
        }
        match &answers?[..] {
            [RedisValue::Integer(micros), ..] => {
                Ok(SystemTime::UNIX_EPOCH + Duration::from_micros(micros.unsigned_abs()))
            }
            other => Err(self.checks.problem(&format!("has no time, but {other:?}"))),
        }
    }

    fn reminder_command(&self, partition: u16, entry: &str) -> RedisCommand {
        RedisCommand::new("HGET")
            .arg(format::partition_key(&self.cluster, partition, format::REMINDERS))
            .arg(entry)
    }

    /// Reads the result of [`reminder_command`](Self::reminder_command).
    fn reminder(&self, actor: &ActorKey, name: &str, value: &RedisValue) -> Result<Option<Reminder>> {
        let Some(value) = self.checks.answers().string(value)? else { return Ok(None) };
        format::parse_reminder(name, value).map(Some).ok_or_else(|| {
            self.checks.problem(&format!("has an unreadable reminder {}", format::row_entry(actor, name)))
        })
    }

    async fn next_reminders(&self, partitions: &[u16], most: usize) -> Result<Vec<DueReminder>> {
        let last = (most.max(1) - 1).to_string();
        let search = |partition| {
            let key = format::partition_key(&self.cluster, partition, "due");
            RedisCommand::new("ZRANGE").arg(key).arg("0").arg(&last).arg("WITHSCORES")
        };
        let parse = |list: &RedisValue| {
            let reminders = self.checks.answers().scored(list)?.into_iter().filter_map(|(entry, due)| {
                let (actor, name) = format::parse_row_entry(entry)?;
                Some(DueReminder { actor, name, due: from_millis(due) })
            });
            Ok(reminders.collect::<Vec<_>>())
        };
        if most <= 1 {
            return Ok(self
                .cache
                .read("first reminder", partitions, search, |_, list| parse(list))
                .await?
                .concat());
        }
        let mut found = Vec::new();
        for partitions in partitions.chunks(MAX_READS) {
            for list in self.reads.read(partitions.iter().copied().map(search).collect()).await? {
                found.extend(parse(&list)?);
            }
        }
        Ok(found)
    }

    async fn list_reminders(
        &self,
        actor_type: Option<&str>,
        after: Option<&(ActorKey, Text)>,
        most: usize,
    ) -> Result<Vec<(ActorKey, Reminder)>> {
        let mut after = after.map(|(actor, name)| (actor.partition(), format::row_entry(actor, name)));
        loop {
            let names = self.search("reminders", actor_type, after, most).await?;
            let Some(last) = names.last().cloned() else { return Ok(Vec::new()) };
            let mut reminders = Vec::new();
            for names in names.chunks(MAX_READS) {
                let loads = names.iter().map(|(partition, entry)| self.reminder_command(*partition, entry));
                let values = self.reads.read(loads.collect()).await?;
                for ((_, entry), value) in names.iter().zip(&values) {
                    let Some((actor, name)) = format::parse_row_entry(entry.as_bytes()) else {
                        continue;
                    };
                    reminders.extend(self.reminder(&actor, &name, value)?.map(|reminder| (actor, reminder)));
                }
            }
            if !reminders.is_empty() {
                return Ok(reminders);
            }
            after = Some(last);
        }
    }
}
