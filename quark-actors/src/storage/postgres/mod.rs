//! The store in PostgreSQL. `schema.sql` explains the tables, and has the function that stores a batch of commits in one round trip.

mod batch;
mod commits;
mod fields;
mod front_hint;
mod job_batch;
mod jobs;
mod links;
mod lookups;
mod migration;
mod new_starts;
mod ready_tasks;
mod rows;
mod transactions;
mod upkeep;

use std::sync::Arc;
use std::time::SystemTime;

use quark_core::hints::Hints;
use quark_core::postgres::{Parameter, PostgresHints, PostgresPart, Row};
use quark_core::{BoxFuture, Delivered, PostgresUrl, Result, Text};

use self::commits::Commits;
use self::links::{Links, WRITERS};
use self::lookups::{
    ActivationLookup, ActorLookup, DelayLookup, DueLookup, EntryLookup, ItemLookup, JobLookup, KeyLookup,
    Lookups, NamesLookup, QueueLookup, ReminderLookup, StageLookup,
};
pub use self::new_starts::postgres_starts;
use self::ready_tasks::ReadyTasks;
use self::upkeep::Upkeep;
use super::by_commits::ByCommits;
use super::commit::{Commit, CommitStore, Found, FoundWithKeys, Outcome, TransactionStore, within_limit};
use super::items::{ItemPage, ItemStore, Span};
use super::jobs::JobStore;
use super::queues::{DueMessages, PageSize, Queue, QueueStore, QueueSummary, StoredKey, StoredMessage};
use super::{
    ActorKey, DueReminder, MAX_LIST_BYTES, Record, Reminder, ReminderChange, ReminderStore, Store,
    StoreOptions, Tag, forward, to_millis,
};

/// The tables and functions of the store.
pub(super) static STORE_PART: PostgresPart = PostgresPart {
    name: "store",
    schema: include_str!("schema.sql"),
    format: 14,
    found_format: migration::FOUND_FORMAT,
    migration: include_str!("migration.sql"),
    newest_table: 10,
    oldest_server: 14,
};

// The first value of each statement is the cluster. An empty type in a listing stands for all. The type only ends the listing:
// with an equality, the index could not begin at the row after which it goes on.
const LIST: &str = "SELECT * FROM (
    SELECT type, id, tag, silo, data, encoding, schema, written, life, collections,
        sum(octet_length(data)) OVER (ORDER BY type, id ROWS UNBOUNDED PRECEDING) - octet_length(data) AS before
    FROM quark.actor WHERE cluster = $1 AND (type, id) > ($3, $4) AND ($2 = '' OR type <= $2) AND data IS NOT NULL
    ORDER BY type, id LIMIT $5) page WHERE before < $6 ORDER BY type, id";
const LIST_KEYS: &str = "SELECT * FROM (
    SELECT type, id, name, ends, body, key,
        sum(octet_length(body)) OVER (ORDER BY type, id, key ROWS UNBOUNDED PRECEDING) - octet_length(body) AS before
    FROM quark.answer WHERE cluster = $1 AND (type, id, key) > ($2, $3, quark.index_key($4))
    ORDER BY type, id, key LIMIT $5) page WHERE before < $6 ORDER BY type, id, key";
const NEXT_REMINDERS: &str = "SELECT * FROM quark.next_reminders($1, $2, $3)";
const LIST_REMINDERS: &str = "SELECT type, id, name, due, body FROM quark.reminder
    WHERE cluster = $1 AND (type, id, key) > ($3, $4, quark.index_key($5)) AND ($2 = '' OR type <= $2)
    ORDER BY type, id, key LIMIT $6";
const DUE_QUEUES: &str =
    "SELECT type, id, name, length, sent, due FROM quark.due_queues($1, $2, $3, $4, $5, $6, $7, $8, $9)";
const LIST_QUEUES: &str =
    "SELECT type, id, name, length, sent, due FROM quark.list_queues($1, $2, $3, $4, $5, $6, $7)";

#[derive(Clone)]
pub(super) struct PostgresStore(Arc<Inner>);

struct Inner {
    links: Arc<Links>,
    commits: Arc<Commits>,
    actors: Arc<Lookups<ActorLookup>>,
    activations: Arc<Lookups<ActivationLookup>>,
    items: Arc<Lookups<ItemLookup>>,
    reminders: Arc<Lookups<ReminderLookup>>,
    keys: Arc<Lookups<KeyLookup>>,
    names: Arc<Lookups<NamesLookup>>,
    due: Arc<Lookups<DueLookup>>,
    queues: Arc<Lookups<QueueLookup>>,
    jobs: Arc<Lookups<JobLookup>>,
    stages: Arc<Lookups<StageLookup>>,
    delays: Arc<Lookups<DelayLookup>>,
    entries: Arc<Lookups<EntryLookup>>,
    ready_tasks: ReadyTasks,
    hints: Hints,
    upkeep: Arc<Upkeep>,
    /// The id of the store, once a commit has joined a transaction.
    id: tokio::sync::OnceCell<String>,
    cluster: String,
    max_state: usize,
}

impl PostgresStore {
    pub(super) fn new(url: &PostgresUrl, cluster: &str, options: StoreOptions) -> Result<Self> {
        let (max_state, links) = (options.max_state, Arc::new(Links::new(url, cluster, options)?));
        Ok(Self(Arc::new(Inner {
            commits: Commits::new(links.clone(), cluster),
            actors: Lookups::new(links.clone(), cluster),
            activations: Lookups::new(links.clone(), cluster),
            items: Lookups::new(links.clone(), cluster),
            reminders: Lookups::new(links.clone(), cluster),
            keys: Lookups::new(links.clone(), cluster),
            names: Lookups::new(links.clone(), cluster),
            due: Lookups::new(links.clone(), cluster),
            queues: Lookups::new(links.clone(), cluster),
            jobs: Lookups::new(links.clone(), cluster),
            stages: Lookups::new(links.clone(), cluster),
            delays: Lookups::new(links.clone(), cluster),
            entries: Lookups::new(links.clone(), cluster),
            ready_tasks: ReadyTasks::default(),
            hints: Hints::new(PostgresHints::new(links.reads().clone(), STORE_PART.name, cluster)),
            upkeep: Arc::new(Upkeep::new(links.clone())),
            id: tokio::sync::OnceCell::new(),
            cluster: cluster.to_owned(),
            links,
            max_state,
        })))
    }

    /// Runs an operation that holds the store, so that its future can outlive the handle. Adds the URL to its error.
    fn run<T, F: Future<Output = Result<T>> + Send + 'static>(
        &self,
        operation: impl FnOnce(Arc<Inner>) -> F,
    ) -> BoxFuture<'static, Result<T>> {
        let (store, operation) = (self.0.clone(), operation(self.0.clone()));
        Box::pin(async move {
            operation.await.map_err(|error| store.links.named(&error).with_delivered(Delivered::No))
        })
    }
}

impl Inner {
    async fn read(&self, sql: &str, values: &[&dyn Parameter]) -> Result<Vec<Row>> {
        let cluster = self.cluster.as_str();
        let values = [&[&cluster as &dyn Parameter], values].concat();
        Ok(self.links.reads().read(sql, &values).await?)
    }
}

/// See [`ask_postgres`](super::ask_postgres).
pub(super) async fn ask(url: &PostgresUrl, options: StoreOptions, query: &str) -> Result<Option<String>> {
    let links = Links::new(url, "", options)?;
    links.reads().read_text(query).await.map_err(|error| links.named(&error.into()))
}

fn signed(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX / 2)
}

/// Returns the filter of a listing, and the type and id after which it goes on.
fn listed<'a>(actor_type: Option<&'a Text>, after: Option<&'a ActorKey>) -> [&'a str; 3] {
    let (of, id) = after.map_or(("", ""), |actor| (&actor.actor_type, &actor.actor_id));
    let filter = actor_type.map_or("", Text::as_str);
    if of < filter { [filter, filter, ""] } else { [filter, of, id] }
}

/// Returns the partition, type, id and name of the queue after which a listing goes on.
fn queue_place<'a>(after: Option<(&'a ActorKey, &'a Queue)>) -> (i32, &'a str, &'a str, &'a [u8]) {
    after.map_or((-1, "", "", &[]), |(actor, queue)| {
        (actor.partition().into(), &actor.actor_type, &actor.actor_id, queue.name().as_bytes())
    })
}

impl CommitStore for PostgresStore {
    fn read(&self, actor: ActorKey) -> BoxFuture<'static, Result<Found>> {
        self.run(|store| async move {
            store.actors.read(actor, ActorLookup).await?.first().map_or(Ok(Found::Nothing), rows::found)
        })
    }

    fn read_with_keys(&self, actor: ActorKey, most: usize) -> BoxFuture<'static, Result<FoundWithKeys>> {
        self.run(move |store| async move {
            let found = store.activations.read(actor, ActivationLookup(most)).await?;
            found.first().map_or(Ok((Found::Nothing, None)), rows::found_with_keys)
        })
    }

    fn commit(&self, batch: Vec<Commit>, expires: SystemTime) -> BoxFuture<'static, Vec<Result<Outcome>>> {
        let store = self.0.clone();
        Box::pin(within_limit(batch, store.max_state, move |batch| async move {
            store.upkeep.allow();
            store.commits.send(batch, expires).await
        }))
    }

    fn batches_at_once(&self) -> Option<usize> {
        Some(WRITERS)
    }

    fn jobs(&self) -> Option<&dyn JobStore> {
        Some(self)
    }

    fn queues(&self) -> Option<&dyn QueueStore> {
        Some(self)
    }

    fn items(&self) -> Option<&dyn ItemStore> {
        Some(self)
    }

    fn transactions(&self) -> Option<&dyn TransactionStore> {
        Some(self)
    }

    fn hints(&self) -> Option<&Hints> {
        Some(&self.0.hints)
    }

    fn max_state(&self) -> Option<usize> {
        Some(self.0.max_state)
    }

    fn problem(&self) -> Option<String> {
        self.0.upkeep.problem().map(|problem| self.0.links.unavailable(&problem).message().to_owned())
    }

    fn maintain(&self, _partitions: Vec<u16>) -> BoxFuture<'static, ()> {
        let upkeep = self.0.upkeep.clone();
        Box::pin(async move { upkeep.begin() })
    }
}

impl ItemStore for PostgresStore {
    fn read_items(&self, actor: ActorKey, span: Span) -> BoxFuture<'static, Result<ItemPage>> {
        self.run(|store| async move {
            let most = span.most;
            rows::items(&store.items.read(actor, ItemLookup(span)).await?, most)
        })
    }
}

impl QueueStore for PostgresStore {
    fn load_key(&self, actor: ActorKey, name: Text) -> BoxFuture<'static, Result<Option<StoredKey>>> {
        self.run(|store| async move {
            let found = store.keys.read(actor, KeyLookup(name.clone())).await?;
            let key = |row| Ok(StoredKey { name, until: rows::time(row, 0)?, body: rows::bytes(row, 1)? });
            found.first().map(key).transpose()
        })
    }

    fn key_names(&self, actor: ActorKey, most: usize) -> BoxFuture<'static, Result<Option<Vec<Text>>>> {
        self.run(move |store| async move {
            let found = store.names.read(actor, NamesLookup(most)).await?;
            found.iter().map(|row| rows::name(row, 0)).collect::<Result<_>>().map(Some)
        })
    }

    fn list_keys(
        &self,
        after: Option<(ActorKey, StoredKey)>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(ActorKey, StoredKey)>>> {
        self.run(move |store| async move {
            let [_, of, id] = listed(None, after.as_ref().map(|(actor, _)| actor));
            let name = after.as_ref().map_or(&[][..], |(_, key)| key.name.as_bytes());
            let page =
                store.read(LIST_KEYS, &[&of, &id, &name, &signed(most), &signed(MAX_LIST_BYTES)]).await?;
            let key = |row| {
                Ok((
                    rows::actor(row)?,
                    StoredKey {
                        name: rows::name(row, 2)?,
                        until: rows::time(row, 3)?,
                        body: rows::bytes(row, 4)?,
                    },
                ))
            };
            page.iter().map(key).collect()
        })
    }

    fn due_messages(
        &self,
        actor: ActorKey,
        now: SystemTime,
        size: PageSize,
    ) -> BoxFuture<'static, Result<DueMessages>> {
        self.run(move |store| async move {
            rows::due_messages(&store.due.read(actor, DueLookup(now, size)).await?, now, size.queues)
        })
    }

    fn read_queue(
        &self,
        actor: ActorKey,
        queue: Queue,
        after: Option<u64>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(u64, StoredMessage)>>> {
        self.run(move |store| async move {
            let lookup = QueueLookup { queue: queue.clone(), after: after.unwrap_or(0), most };
            let page = store.queues.read(actor, lookup).await?;
            page.iter()
                .map(|row| Ok((rows::field::<i64>(row, 0)?.unsigned_abs(), rows::message(row, &queue)?)))
                .collect()
        })
    }

    fn due_queues(
        &self,
        partitions: Vec<u16>,
        until: SystemTime,
        after: Option<QueueSummary>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<QueueSummary>>> {
        self.run(move |store| async move {
            let (first, of, id, name) = queue_place(after.as_ref().map(|after| (&after.actor, &after.queue)));
            let (until, due) = (to_millis(until), after.as_ref().map_or(0, |after| to_millis(after.due)));
            let parts: Vec<_> = partitions.into_iter().map(i32::from).filter(|part| *part >= first).collect();
            let page = store
                .read(DUE_QUEUES, &[&parts, &until, &first, &due, &of, &id, &name, &signed(most)])
                .await?;
            page.iter().map(rows::queue).collect()
        })
    }

    fn list_queues(
        &self,
        partitions: Vec<u16>,
        after: Option<(ActorKey, Queue)>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<QueueSummary>>> {
        self.run(move |store| async move {
            let (first, of, id, name) = queue_place(after.as_ref().map(|(actor, queue)| (actor, queue)));
            let parts: Vec<_> = partitions.into_iter().map(i32::from).filter(|part| *part >= first).collect();
            let page = store.read(LIST_QUEUES, &[&parts, &first, &of, &id, &name, &signed(most)]).await?;
            page.iter().map(rows::queue).collect()
        })
    }
}

impl Store for PostgresStore {
    forward!(|this| ByCommits::of(this) => load, save, delete);

    fn id(&self) -> BoxFuture<'static, Result<String>> {
        self.run(|store| async move {
            let id = store.links.prepare().await?;
            store.upkeep.allow();
            Ok(id)
        })
    }

    fn list(
        &self,
        actor_type: Option<Text>,
        after: Option<ActorKey>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(ActorKey, Record)>>> {
        self.run(move |store| async move {
            let [filter, of, id] = listed(actor_type.as_ref(), after.as_ref());
            let page = store.read(LIST, &[&filter, &of, &id, &signed(most), &signed(MAX_LIST_BYTES)]).await?;
            let record = |row| {
                rows::actor(row)
                    .and_then(|actor| Ok(rows::found(row)?.into_record().map(|record| (actor, record))))
            };
            page.iter().filter_map(|row| record(row).transpose()).collect()
        })
    }

    fn system(&self) -> &'static str {
        "postgresql"
    }

    fn reminders(&self) -> Option<&dyn ReminderStore> {
        Some(self)
    }

    fn commits(&self) -> Option<Arc<dyn CommitStore>> {
        Some(Arc::new(self.clone()))
    }
}

impl ReminderStore for PostgresStore {
    forward!(|this| ByCommits::of(this) => save_with_reminders, update_reminder);

    fn now(&self) -> BoxFuture<'static, Result<SystemTime>> {
        self.run(|store| async move { Ok(store.links.reads().now().await?) })
    }

    fn load_reminder(&self, actor: ActorKey, name: Text) -> BoxFuture<'static, Result<Option<Reminder>>> {
        self.run(|store| async move {
            store.reminders.read(actor, ReminderLookup(name)).await?.first().map(rows::reminder).transpose()
        })
    }

    fn next_reminders(
        &self,
        partitions: Vec<u16>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<DueReminder>>> {
        self.run(move |store| async move {
            let parts: Vec<_> = partitions.into_iter().map(i32::from).collect();
            let due = |row| {
                Ok(DueReminder {
                    actor: rows::actor(row)?,
                    name: rows::name(row, 2)?,
                    due: rows::time(row, 3)?,
                })
            };
            store.read(NEXT_REMINDERS, &[&parts, &signed(most)]).await?.iter().map(due).collect()
        })
    }

    fn list_reminders(
        &self,
        actor_type: Option<Text>,
        after: Option<(ActorKey, Text)>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(ActorKey, Reminder)>>> {
        self.run(move |store| async move {
            let [filter, of, id] = listed(actor_type.as_ref(), after.as_ref().map(|(actor, _)| actor));
            let name = after.as_ref().map_or(&[][..], |(_, name)| name.as_bytes());
            let page = store.read(LIST_REMINDERS, &[&filter, &of, &id, &name, &signed(most)]).await?;
            page.iter().map(|row| Ok((rows::actor(row)?, rows::reminder(row)?))).collect()
        })
    }
}
