//! An in-memory store, for tests.

mod items;
mod jobs;
mod queues;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard};
use std::time::SystemTime;

use quark_core::{BoxFuture, Result, Text};

use self::items::Items;
use self::jobs::Jobs;
use self::queues::Queues;
use super::by_commits::ByCommits;
use super::commit::{
    Commit, CommitStore, Condition, Findings, Found, Outcome, RecordChange, RowChange, StateChange,
    TOMBSTONE_LIFETIME, expired,
};
use super::items::{ItemPage, ItemStore, Span};
use super::jobs::{
    ExpiringJob, JobCount, JobCursor, JobId, JobQuery, JobRow, JobStore, JobTables as _, KeyCount,
    ReadyCount, StoredEntry, WholeJob,
};
use super::queues::{
    DueMessages, MessageId, PageSize, Queue, QueueStore, QueueSummary, StoredKey, StoredMessage,
};
use super::{
    ActorKey, DueReminder, Record, Reminder, ReminderChange, ReminderStore, Store, StoreOptions, Tag,
    forward, new_store_id,
};

/// Keeps records in memory. Clones share them.
#[derive(Clone)]
pub struct MemoryStore {
    contents: Arc<Contents>,
    max_state: usize,
}

struct Contents {
    id: String,
    clock: Box<dyn Fn() -> SystemTime + Send + Sync>,
    tables: Mutex<Tables>,
}

#[derive(Default)]
struct Tables {
    records: BTreeMap<ActorKey, Record>,
    /// Tag, silo and end of each mark.
    marks: BTreeMap<ActorKey, (Tag, Text, SystemTime)>,
    /// The tombstones by their ends.
    mark_ends: BTreeSet<(SystemTime, ActorKey)>,
    reminders: BTreeMap<(ActorKey, Text), Reminder>,
    /// The reminders that were not set aside, by partition and time.
    due: BTreeSet<(u16, SystemTime, ActorKey, Text)>,
    queues: Queues,
    jobs: Jobs,
    items: HashMap<ActorKey, Items>,
}

impl Tables {
    fn find(&self, actor: &ActorKey) -> Found {
        if let Some(record) = self.records.get(actor) {
            return Found::Record(record.clone(), self.items.get(actor).map(Items::generation));
        }
        let mark = self.marks.get(actor);
        mark.map_or(Found::Nothing, |(tag, silo, _)| Found::Tombstone { tag: *tag, silo: silo.clone() })
    }

    fn commit(&mut self, commit: Commit, now: SystemTime) -> Outcome {
        let (actor, found) = (&commit.actor, self.find(&commit.actor));
        let holds = commit.conditions.iter().map(|condition| self.holds(actor, condition, now));
        if let Some(outcome) = commit.settled(found.head(), holds) {
            return outcome;
        }
        if let Some(change) = &commit.record {
            self.replace(actor, change, found, now);
        }
        let mut findings = Findings::default();
        for row in commit.rows.iter().cloned() {
            match row {
                RowChange::Reminder(change) => self.change(actor, change),
                RowChange::Append { to, queue, message } => {
                    findings.is_behind |= !self.queues.append(&to, &queue, message);
                }
                RowChange::Update { queue, id, progress } => {
                    self.queues.update(actor, &queue, id, progress);
                }
                RowChange::Remove { queue, id } => self.queues.remove(actor, &queue, id),
                RowChange::Clear { queue, sender } => self.queues.clear(actor, &queue, sender.as_ref()),
                RowChange::Key(key) => self.queues.set_key(actor, key),
                RowChange::Job(id, change) => {
                    let Ok(effect) = self.jobs.apply(&id, &change);
                    findings.add(effect);
                }
                RowChange::Items(write) => {
                    let items = Items::written(self.items.remove(actor), write);
                    self.items.insert(actor.clone(), items);
                }
            }
        }
        commit.stored(findings)
    }

    fn holds(&self, actor: &ActorKey, condition: &Condition, time: SystemTime) -> bool {
        match condition {
            Condition::ReminderDue { name, due } => {
                self.reminders.get(&(actor.clone(), name.clone())).is_some_and(|stored| stored.due == *due)
            }
            Condition::Message { queue, id, version, is_first } => {
                let found = self.queues.find(actor, queue, *id);
                found.is_some_and(|(stored, first)| stored == *version && (first || !is_first))
            }
            Condition::KeyIsFree { name, now } => {
                self.queues.key(actor, name).is_none_or(|key| key.until < *now)
            }
            Condition::Before(end) => time <= *end,
            Condition::Job(condition) => self.jobs.holds(actor, condition) == Ok(true),
        }
    }

    fn replace(&mut self, actor: &ActorKey, change: &RecordChange, old: Found, now: SystemTime) {
        if let Some((.., end)) = self.marks.remove(actor) {
            self.mark_ends.remove(&(end, actor.clone()));
        }
        if let Some(record) = change.applied_to(old.into_record()) {
            self.records.insert(actor.clone(), record);
            return;
        }
        self.records.remove(actor);
        self.items.remove(actor);
        self.marks.insert(actor.clone(), (change.tag, change.silo.clone(), now + TOMBSTONE_LIFETIME));
        self.mark_ends.insert((now + TOMBSTONE_LIFETIME, actor.clone()));
        if change.state == StateChange::Delete {
            let reminders = self.reminders.range((actor.clone(), Text::default())..);
            let own = reminders.map(|(key, _)| key).take_while(|(of, _)| of == actor);
            for name in own.map(|(_, name)| name.clone()).collect::<Vec<_>>() {
                self.change(actor, ReminderChange::Cancel(name));
            }
        }
    }

    fn sweep_marks(&mut self, now: SystemTime) {
        while self.mark_ends.first().is_some_and(|(end, _)| *end < now)
            && let Some((_, actor)) = self.mark_ends.pop_first()
        {
            self.marks.remove(&actor);
        }
    }

    fn change(&mut self, actor: &ActorKey, change: ReminderChange) {
        let (name, new) = match change {
            ReminderChange::Set(reminder) => (reminder.name.clone(), Some(reminder)),
            ReminderChange::Cancel(name) => (name, None),
        };
        let due = |reminder: &Reminder| (actor.partition(), reminder.due, actor.clone(), name.clone());
        let key = (actor.clone(), name.clone());
        if let Some(old) = self.reminders.remove(&key) {
            self.due.remove(&due(&old));
        }
        if let Some(new) = new {
            if new.problem.is_empty() {
                self.due.insert(due(&new));
            }
            self.reminders.insert(key, new);
        }
    }
}

/// Keyed by store name and cluster.
type NamedStores = HashMap<(String, String), Arc<Contents>>;

/// The named stores. They are never removed, so that the states outlive the silos of a test.
static NAMED: LazyLock<Mutex<NamedStores>> = LazyLock::new(Mutex::default);

impl Default for Contents {
    fn default() -> Self {
        Self { id: new_store_id(), clock: Box::new(SystemTime::now), tables: Mutex::default() }
    }
}

impl Default for MemoryStore {
    fn default() -> Self {
        Self { contents: Arc::default(), max_state: StoreOptions::default().max_state }
    }
}

impl MemoryStore {
    /// Creates an empty store.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates an empty store with a clock of its own, for simulations.
    #[doc(hidden)]
    #[must_use]
    pub fn with_clock(clock: impl Fn() -> SystemTime + Send + Sync + 'static) -> Self {
        Self {
            contents: Arc::new(Contents { clock: Box::new(clock), ..Contents::default() }),
            ..Self::default()
        }
    }

    pub(crate) fn without_size_limit(self) -> Self {
        Self { max_state: usize::MAX, ..self }
    }

    /// Returns the store of this name, which exists until the process ends.
    pub(super) fn named(name: &str, cluster: &str, options: &StoreOptions) -> Self {
        let mut named = NAMED.lock().expect("no panic while locked");
        let contents = named.entry((name.to_owned(), cluster.to_owned())).or_default().clone();
        Self { contents, max_state: options.max_state }
    }

    fn tables(&self) -> MutexGuard<'_, Tables> {
        self.contents.tables.lock().expect("no panic while locked")
    }

    /// Runs an operation when its future is polled, as other stores do.
    fn run<T: Send + 'static>(
        &self,
        operation: impl FnOnce(&mut Tables) -> T + Send + 'static,
    ) -> BoxFuture<'static, Result<T>> {
        let store = self.clone();
        Box::pin(async move { Ok(operation(&mut store.tables())) })
    }
}

impl Store for MemoryStore {
    forward!(|this| ByCommits::of(this) => load, save, delete);

    fn id(&self) -> BoxFuture<'static, Result<String>> {
        let id = self.contents.id.clone();
        Box::pin(async { Ok(id) })
    }

    fn list(
        &self,
        actor_type: Option<Text>,
        after: Option<ActorKey>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(ActorKey, Record)>>> {
        self.run(move |tables| {
            let start = after.map_or(Bound::Unbounded, Bound::Excluded);
            let records = tables.records.range((start, Bound::Unbounded));
            let matching = records.filter(|(actor, _)| is_of(actor, actor_type.as_ref()));
            matching.take(most).map(|(actor, record)| (actor.clone(), record.clone())).collect()
        })
    }

    fn system(&self) -> &'static str {
        "memory"
    }

    fn reminders(&self) -> Option<&dyn ReminderStore> {
        Some(self)
    }

    fn commits(&self) -> Option<Arc<dyn CommitStore>> {
        Some(Arc::new(self.clone()))
    }
}

impl CommitStore for MemoryStore {
    fn read(&self, actor: ActorKey) -> BoxFuture<'static, Result<Found>> {
        self.run(move |tables| tables.find(&actor))
    }

    fn commit(&self, batch: Vec<Commit>, expires: SystemTime) -> BoxFuture<'static, Vec<Result<Outcome>>> {
        let store = self.clone();
        Box::pin(async move {
            let now = (store.contents.clock)();
            let mut tables = store.tables();
            tables.sweep_marks(now);
            tables.queues.sweep_keys(now);
            let decide = |commit: Commit| {
                commit.check_size(store.max_state)?;
                if now > expires { Err(expired()) } else { Ok(tables.commit(commit, now)) }
            };
            batch.into_iter().map(decide).collect()
        })
    }

    fn batches_at_once(&self) -> Option<usize> {
        None
    }

    fn max_state(&self) -> Option<usize> {
        Some(self.max_state)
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
}

impl ItemStore for MemoryStore {
    fn read_items(&self, actor: ActorKey, span: Span) -> BoxFuture<'static, Result<ItemPage>> {
        self.run(move |tables| tables.items.get(&actor).map(|items| items.read(&span)).unwrap_or_default())
    }
}

impl JobStore for MemoryStore {
    fn load_job(
        &self,
        actor: ActorKey,
        id: Option<MessageId>,
    ) -> BoxFuture<'static, Result<Option<WholeJob>>> {
        self.run(move |tables| tables.jobs.load(actor, id))
    }

    fn find_jobs(
        &self,
        query: JobQuery,
        after: Option<JobCursor>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<JobRow>>> {
        self.run(move |tables| tables.jobs.find(&query, after.as_ref(), most))
    }

    fn read_entries(
        &self,
        job: JobId,
        after: u64,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(u64, StoredEntry)>>> {
        self.run(move |tables| tables.jobs.entries(&job, after, most))
    }

    fn count_jobs(&self, _with_ended: bool) -> BoxFuture<'static, Result<Vec<JobCount>>> {
        self.run(|tables| tables.jobs.count())
    }

    fn expiring_jobs(
        &self,
        partitions: Vec<u16>,
        until: SystemTime,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<ExpiringJob>>> {
        self.run(move |tables| tables.jobs.expiring(&partitions, until, most))
    }

    fn count_ready(&self, now: SystemTime) -> BoxFuture<'static, Result<Vec<ReadyCount>>> {
        self.run(move |tables| tables.jobs.count_ready(now))
    }

    fn count_keys(&self, now: SystemTime, most: usize) -> BoxFuture<'static, Result<Vec<KeyCount>>> {
        self.run(move |tables| tables.jobs.count_keys(now, most))
    }
}

impl QueueStore for MemoryStore {
    fn load_key(&self, actor: ActorKey, name: Text) -> BoxFuture<'static, Result<Option<StoredKey>>> {
        self.run(move |tables| tables.queues.key(&actor, &name).cloned())
    }

    fn key_names(&self, actor: ActorKey, most: usize) -> BoxFuture<'static, Result<Option<Vec<Text>>>> {
        self.run(move |tables| Some(tables.queues.key_names(&actor, most)))
    }

    fn list_keys(
        &self,
        after: Option<(ActorKey, StoredKey)>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(ActorKey, StoredKey)>>> {
        self.run(move |tables| tables.queues.list_keys(after, most))
    }

    fn due_messages(
        &self,
        actor: ActorKey,
        now: SystemTime,
        size: PageSize,
    ) -> BoxFuture<'static, Result<DueMessages>> {
        self.run(move |tables| tables.queues.due(&actor, now, size))
    }

    fn read_queue(
        &self,
        actor: ActorKey,
        queue: Queue,
        after: Option<u64>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(u64, StoredMessage)>>> {
        self.run(move |tables| tables.queues.read(&actor, &queue, after, most))
    }

    fn due_queues(
        &self,
        partitions: Vec<u16>,
        until: SystemTime,
        after: Option<QueueSummary>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<QueueSummary>>> {
        self.run(move |tables| tables.queues.list_due(&partitions, until, after.as_ref(), most))
    }

    fn list_queues(
        &self,
        partitions: Vec<u16>,
        after: Option<(ActorKey, Queue)>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<QueueSummary>>> {
        self.run(move |tables| tables.queues.list(&partitions, after, most))
    }
}

fn is_of(actor: &ActorKey, actor_type: Option<&Text>) -> bool {
    actor_type.is_none_or(|actor_type| actor.actor_type == *actor_type)
}

impl ReminderStore for MemoryStore {
    forward!(|this| ByCommits::of(this) => save_with_reminders, update_reminder);

    fn now(&self) -> BoxFuture<'static, Result<SystemTime>> {
        let contents = self.contents.clone();
        Box::pin(async move { Ok((contents.clock)()) })
    }

    fn load_reminder(&self, actor: ActorKey, name: Text) -> BoxFuture<'static, Result<Option<Reminder>>> {
        self.run(move |tables| tables.reminders.get(&(actor, name)).cloned())
    }

    fn next_reminders(
        &self,
        partitions: Vec<u16>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<DueReminder>>> {
        self.run(move |tables| {
            let start =
                |partition| (partition, SystemTime::UNIX_EPOCH, ActorKey::new("", ""), Text::default());
            let of_partition =
                |partition| tables.due.range(start(partition)..start(partition + 1)).take(most);
            let next = partitions.into_iter().flat_map(of_partition).cloned();
            next.map(|(_, due, actor, name)| DueReminder { actor, name, due }).collect()
        })
    }

    fn list_reminders(
        &self,
        actor_type: Option<Text>,
        after: Option<(ActorKey, Text)>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(ActorKey, Reminder)>>> {
        self.run(move |tables| {
            let start = after.map_or(Bound::Unbounded, Bound::Excluded);
            let reminders = tables.reminders.range((start, Bound::Unbounded));
            let matching = reminders.filter(|((actor, _), _)| is_of(actor, actor_type.as_ref()));
            matching.take(most).map(|((actor, _), reminder)| (actor.clone(), reminder.clone())).collect()
        })
    }
}

#[cfg(test)]
#[path = "../../../tests/unit/storage/memory.rs"]
mod tests;
