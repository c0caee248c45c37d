//! `quark._quark.Rows`: the collections, messages, jobs and keys in a store, for `quark state`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures_util::future::try_join_all;
use pyo3::prelude::*;
use pyo3::types::PyBytes;
use quark_actors::collections::stored::{FirstPage, Listed, StoredCollections};
use quark_actors::host::{Item, MapKey};
use quark_actors::jobs::JobId;
use quark_actors::jobs::stored::StoredJobs;
use quark_actors::storage::commit::{Commit, CommitStore, Condition, RowChange};
use quark_actors::storage::jobs::JobCursor;
use quark_actors::storage::queues::{Progress, Queue, QueueStore, StoredKey, StoredMessage};
use quark_actors::storage::{self, ActorKey, PARTITIONS};
use quark_core::{Error, ErrorKind};

use crate::actors::collections::{PyItem, from_item};
use crate::base::errors::OrRaise as _;
use crate::commands::state_command::Store;

const PAGE_SIZE: usize = 1_000;
/// Shorter, because the first pages of many queues are in memory together.
const FIRST_MESSAGES: usize = 64;

/// Type and id.
type Actor = (String, String);
/// Id, sender, time of sending, body, version, time of the next attempt, and note. Times are in Unix milliseconds.
type Message = (String, String, u64, Py<PyBytes>, u64, u64, Py<PyBytes>);
/// Name, end and body.
type Key = (String, u64, Py<PyBytes>);
/// The actor, the id of its message, its method, its status, and all of it.
type Job = (Actor, String, String, &'static str, Py<PyBytes>);
type Entries = Vec<(u64, PyItem)>;
/// Keys are JSON.
type Pairs = Vec<(String, PyItem)>;

fn to_actor((actor_type, actor_id): Actor) -> ActorKey {
    ActorKey::new(actor_type, actor_id)
}

fn from_actor(actor: ActorKey) -> Actor {
    (actor.actor_type.into(), actor.actor_id.into())
}

pub(crate) fn to_time(millis: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_millis(millis)
}

fn from_time(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis().try_into().unwrap_or(u64::MAX)
}

fn to_key(py: Python<'_>, (name, until, body): Key) -> StoredKey {
    StoredKey { name: name.into(), until: to_time(until), body: body.as_bytes(py).to_vec().into() }
}

fn to_message(
    py: Python<'_>,
    (actor, queue, message): (Actor, String, Message),
) -> PyResult<(ActorKey, Queue, StoredMessage)> {
    let (id, sender, sent, body, version, due, note) = message;
    let [body, note] = [body, note].map(|bytes| bytes.as_bytes(py).to_vec().into());
    let (id, progress) = (id.parse().or_raise(py)?, Progress { version, due: to_time(due), note });
    let message = StoredMessage { id, sender: Queue::named(sender), sent: to_time(sent), body, progress };
    Ok((to_actor(actor), Queue::named(queue), message))
}

fn from_message(py: Python<'_>, (position, message): (u64, StoredMessage)) -> (u64, Message) {
    let StoredMessage { id, sender, sent, body, progress: Progress { version, due, note } } = message;
    let [body, note] = [body, note].map(|bytes| PyBytes::new(py, &bytes).unbind());
    (
        position,
        (id.to_string(), sender.name().to_owned(), from_time(sent), body, version, from_time(due), note),
    )
}

fn from_entries(py: Python<'_>, entries: &[(u64, Item)]) -> Entries {
    entries.iter().map(|(position, item)| (*position, from_item(py, item))).collect()
}

fn from_pairs(py: Python<'_>, pairs: &[(MapKey, Item)]) -> Pairs {
    pairs.iter().map(|(key, item)| (key.to_json(), from_item(py, item))).collect()
}

/// A log or a map.
#[pyclass(frozen)]
pub(crate) struct Collection(Listed);

#[pymethods]
impl Collection {
    #[getter]
    fn name(&self) -> &str {
        &self.0.name
    }

    /// The first and the next position of a log.
    #[getter]
    fn positions(&self) -> Option<(u64, u64)> {
        self.0.positions.as_ref().map(|positions| (positions.start, positions.end))
    }
}

/// Where a page of jobs begins.
#[pyclass(frozen)]
pub(crate) struct JobPlace(JobCursor);

/// All methods block. Those that read return pages, and an empty one at the end.
#[pyclass(frozen)]
pub(crate) struct Rows {
    store: Arc<dyn storage::Store>,
    commits: Arc<dyn CommitStore>,
    collections: StoredCollections,
    jobs: StoredJobs,
}

fn unable() -> Error {
    Error::new(ErrorKind::StorageUnavailable, "it keeps no messages")
}

impl Rows {
    fn queue_store(&self, py: Python<'_>) -> PyResult<&dyn QueueStore> {
        self.commits.queues().ok_or_else(unable).or_raise(py)
    }

    /// Returns the number of commits that were stored.
    fn commit(&self, py: Python<'_>, commits: Vec<Commit>) -> PyResult<usize> {
        let outcomes = Store::run(py, storage::commit_all(self.store.clone(), commits))?;
        Ok(outcomes.iter().filter(|outcome| outcome.is_stored()).count())
    }
}

#[pymethods]
impl Rows {
    #[new]
    fn new(store: &Bound<'_, Store>) -> PyResult<Self> {
        let (py, store) = (store.py(), store.get().inner());
        Ok(Self {
            commits: store.commits().ok_or_else(unable).or_raise(py)?,
            collections: StoredCollections::of(&store),
            jobs: StoredJobs::of(&store),
            store,
        })
    }

    /// Lists the collections of each actor.
    fn collections(&self, py: Python<'_>, actors: Vec<Actor>) -> PyResult<Vec<Vec<Collection>>> {
        let stored = self.collections.clone();
        let found =
            Store::run(py, async move { stored.list_all(actors.into_iter().map(to_actor).collect()).await })?;
        Ok(found.into_iter().map(|listed| listed.into_iter().map(Collection).collect()).collect())
    }

    /// Reads the beginnings of these collections at once. Each has either entries or pairs, and says whether more may follow.
    fn first_pages(
        &self,
        py: Python<'_>,
        collections: Vec<Py<Collection>>,
    ) -> PyResult<Vec<(Entries, Pairs, bool)>> {
        let (stored, listed) =
            (self.collections.clone(), collections.into_iter().map(|one| one.get().0.clone()).collect());
        let row = |page| match page {
            FirstPage::Entries(page) => (from_entries(py, &page.items), Vec::new(), page.has_more),
            FirstPage::Pairs(page) => (Vec::new(), from_pairs(py, &page.items), page.has_more),
        };
        Ok(Store::run(py, async move { stored.first_pages(listed).await })?.into_iter().map(row).collect())
    }

    fn entries(&self, py: Python<'_>, actor: Actor, log: String, start: u64) -> PyResult<Entries> {
        let stored = self.collections.clone();
        let found = Store::run(py, async move { stored.entries(&to_actor(actor), &log, start).await })?;
        Ok(from_entries(py, &found))
    }

    fn pairs(&self, py: Python<'_>, actor: Actor, map: String, after: Option<&str>) -> PyResult<Pairs> {
        let (stored, after) = (
            self.collections.clone(),
            after.map(|key| MapKey::from_json(key.as_bytes())).transpose().or_raise(py)?,
        );
        let found = Store::run(py, async move { stored.pairs(&to_actor(actor), &map, after).await })?;
        Ok(from_pairs(py, &found))
    }

    /// Lets the store move the messages that are on their way between its shards into their queues, as silos do at intervals. Returns
    /// what keeps it from that.
    fn gather_messages(&self, py: Python<'_>) -> PyResult<Option<String>> {
        Store::run(py, self.store.id())?;
        self.queues(py, None)?;
        Ok(self.commits.problem())
    }

    /// Returns receivers with the names and the lengths of their queues.
    fn queues(&self, py: Python<'_>, after: Option<(Actor, String)>) -> PyResult<Vec<(Actor, String, u64)>> {
        let after = after.map(|(actor, name)| (to_actor(actor), Queue::named(name)));
        let found =
            Store::run(py, self.queue_store(py)?.list_queues((0..PARTITIONS).collect(), after, PAGE_SIZE))?;
        Ok(found
            .into_iter()
            .map(|listed| (from_actor(listed.actor), listed.queue.name().to_owned(), listed.length))
            .collect())
    }

    /// Returns messages with their positions.
    fn messages(
        &self,
        py: Python<'_>,
        actor: Actor,
        queue: String,
        after: Option<u64>,
    ) -> PyResult<Vec<(u64, Message)>> {
        let found = Store::run(
            py,
            self.queue_store(py)?.read_queue(to_actor(actor), Queue::named(queue), after, PAGE_SIZE),
        )?;
        Ok(found.into_iter().map(|found| from_message(py, found)).collect())
    }

    /// Reads the beginnings of these queues at once.
    fn first_messages(
        &self,
        py: Python<'_>,
        queues: Vec<(Actor, String)>,
    ) -> PyResult<Vec<Vec<(u64, Message)>>> {
        let store = self.queue_store(py)?;
        let read = |(actor, queue): (Actor, String)| {
            store.read_queue(to_actor(actor), Queue::named(queue), None, FIRST_MESSAGES)
        };
        let pages = Store::run(py, try_join_all(queues.into_iter().map(read).collect::<Vec<_>>()))?;
        Ok(pages
            .into_iter()
            .map(|page| page.into_iter().map(|found| from_message(py, found)).collect())
            .collect())
    }

    /// Appends messages to the queues that lack their ids.
    fn import_messages(&self, py: Python<'_>, messages: Vec<(Actor, String, Message)>) -> PyResult<()> {
        let mut by_actor = BTreeMap::<_, Vec<_>>::new();
        for message in messages {
            let (to, queue, message) = to_message(py, message)?;
            let message = StoredJobs::converted_message(&to, message);
            by_actor.entry(to.clone()).or_default().push(RowChange::Append { to, queue, message });
        }
        let commit = |(actor, rows)| Commit { actor, record: None, conditions: Vec::new(), rows };
        self.commit(py, by_actor.into_iter().map(commit).collect()).map(drop)
    }

    /// Returns the next jobs of a type, or of all if that is empty, and where the next page begins. Only `None` marks the end.
    fn jobs(
        &self,
        py: Python<'_>,
        actor_type: &str,
        after: Option<&JobPlace>,
    ) -> PyResult<(Vec<Job>, Option<JobPlace>)> {
        let (stored, actor_type, after) =
            (self.jobs.clone(), actor_type.into(), after.map(|after| after.0.clone()));
        let (jobs, next) = Store::run(py, async move { stored.export(actor_type, after).await })?;
        let rows = jobs.into_iter().map(|job| {
            let (actor, data) = (from_actor(job.id.actor().clone()), PyBytes::new(py, &job.data).unbind());
            (actor, job.id.message().to_string(), job.method, job.status.as_str(), data)
        });
        Ok((rows.collect(), next.map(JobPlace)))
    }

    /// Takes actors, the ids of messages, and data. Returns the number of jobs that the store had already.
    fn import_jobs(&self, py: Python<'_>, jobs: Vec<(Actor, String, Py<PyBytes>)>) -> PyResult<usize> {
        let job = |(actor, id, data): (Actor, String, Py<PyBytes>)| {
            Ok((JobId::new(to_actor(actor), id.parse().or_raise(py)?), data.as_bytes(py).to_vec().into()))
        };
        let (stored, jobs) = (self.jobs.clone(), jobs.into_iter().map(job).collect::<PyResult<_>>()?);
        Store::run(py, async move { stored.import(jobs).await })
    }

    /// Returns true for a queue in which an old export has jobs.
    #[staticmethod]
    fn has_old_jobs(actor: Actor, queue: &str) -> bool {
        StoredJobs::is_old(&to_actor(actor), &Queue::named(queue))
    }

    /// The same as `import_jobs` for the rows of such queues. Those of an actor must come together.
    fn import_old_jobs(&self, py: Python<'_>, rows: Vec<(Actor, String, Message)>) -> PyResult<usize> {
        let (stored, rows) =
            (self.jobs.clone(), rows.into_iter().map(|row| to_message(py, row)).collect::<PyResult<_>>()?);
        Store::run(py, async move { stored.import_old(rows).await })
    }

    /// Each comes with true if a job holds it.
    fn keys(&self, py: Python<'_>, after: Option<(Actor, Key)>) -> PyResult<Vec<(Actor, Key, bool)>> {
        let after = after.map(|(actor, key)| (to_actor(actor), to_key(py, key)));
        let found = Store::run(py, self.queue_store(py)?.list_keys(after, PAGE_SIZE))?;
        let row =
            |key: StoredKey| (key.name.into(), from_time(key.until), PyBytes::new(py, &key.body).unbind());
        Ok(found
            .into_iter()
            .map(|(actor, key)| (from_actor(actor), row(key.clone()), key.is_held_by_job()))
            .collect())
    }

    /// Returns the number of keys that were written.
    fn import_keys(&self, py: Python<'_>, keys: Vec<(Actor, Key)>, replace: bool) -> PyResult<usize> {
        let commit = |(actor, key): (_, StoredKey)| {
            let is_free =
                (!replace).then(|| Condition::KeyIsFree { name: key.name.clone(), now: SystemTime::now() });
            Commit {
                actor,
                record: None,
                conditions: is_free.into_iter().collect(),
                rows: vec![RowChange::Key(key)],
            }
        };
        let lines = keys.len();
        let keys = StoredJobs::converted_keys(
            keys.into_iter().map(|(actor, key)| (to_actor(actor), to_key(py, key))).collect(),
        );
        // Several lines may have become one key.
        let joined = lines - keys.len();
        Ok(joined + self.commit(py, keys.into_iter().map(commit).collect())?)
    }
}
