//! The store in a SQLite file, which several processes on one machine can share.

mod connection;
mod database;
mod file_system;
mod items;
mod jobs;
mod keys;
mod lock;
mod migration;
mod parts;
mod queues;
mod reminders;
mod routed;
mod states;
mod sweep;
pub(super) mod threads;

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use quark_core::{BoxFuture, Result, Text};
use rusqlite::Connection;

use self::database::{Database, DatabaseFile};
use self::jobs::Jobs;
use self::lock::ProcessLock;
use self::queues::Messages;
use self::threads::{QUEUE, Threads};
use super::by_commits::ByCommits;
use super::commit::{Commit, CommitStore, Found, Outcome, within_limit};
use super::items::{ItemPage, ItemStore, Span};
use super::jobs::{
    Conversion, ExpiringJob, JobCount, JobCursor, JobId, JobQuery, JobRow, JobStatus, JobStore, KeyCount,
    MinuteCounts, NewBody, ReadyCount, StoredEntry, WholeJob,
};
use super::queues::{
    DueMessages, MessageId, PageSize, Queue, QueueStore, QueueSummary, StoredKey, StoredMessage,
};
use super::{
    ActorKey, DueReminder, MAX_LIST_BYTES, Record, Reminder, ReminderChange, ReminderStore, Store,
    StoreOptions, Tag, forward,
};

#[derive(Clone)]
pub(super) struct SqliteStore {
    threads: Threads,
    cluster: Arc<str>,
    max_state: usize,
    /// Only if the process should be alone.
    lock: Option<Arc<ProcessLock>>,
}

impl SqliteStore {
    pub(super) fn open(path: &Path, cluster: &str, options: &StoreOptions) -> Result<Self> {
        let cluster: Arc<str> = cluster.into();
        let file = DatabaseFile::new(path, cluster.clone())?;
        let lock = options.is_alone.then(|| Arc::new(ProcessLock::new(file.path(), &cluster)));
        let threads = Threads::start(file, cluster.clone())?;
        Ok(Self { threads, cluster, max_state: options.max_state, lock })
    }

    /// Runs a query with the name of the cluster. A store that was not created yet has nothing.
    fn query<T: Default + Send + 'static>(
        &self,
        query: impl FnOnce(&Connection, &str) -> rusqlite::Result<T> + Send + 'static,
    ) -> BoxFuture<'static, Result<T>> {
        let cluster = self.cluster.clone();
        Box::pin(self.threads.clone().read(move |database| {
            Ok(database.read(|connection| query(connection, &cluster))?.unwrap_or_default())
        }))
    }
}

impl CommitStore for SqliteStore {
    fn read(&self, actor: ActorKey) -> BoxFuture<'static, Result<Found>> {
        self.query(move |connection, cluster| states::find(connection, cluster, &actor))
    }

    fn commit(&self, batch: Vec<Commit>, expires: SystemTime) -> BoxFuture<'static, Vec<Result<Outcome>>> {
        let threads = self.threads.clone();
        Box::pin(within_limit(batch, self.max_state, move |batch| async move {
            let count = batch.len();
            match threads.write(batch, expires).await {
                Ok(outcomes) => outcomes.into_iter().map(Ok).collect(),
                Err(error) => vec![Err(error); count],
            }
        }))
    }

    /// Many, because the writing thread joins them with those of other actor types.
    fn batches_at_once(&self) -> Option<usize> {
        Some(QUEUE)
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

    fn problem(&self) -> Option<String> {
        self.lock.as_ref()?.problem()
    }

    fn maintain(&self, _partitions: Vec<u16>) -> BoxFuture<'static, ()> {
        let (threads, lock) = (self.threads.clone(), self.lock.clone());
        let look = self.query(move |connection, _| {
            if let Some(lock) = lock.filter(|lock| lock.is_refused()) {
                lock.take();
            }
            if sweep::is_due(connection, SystemTime::now())? {
                threads.sweep();
            }
            Ok(())
        });
        // The reads report the same errors.
        Box::pin(async { look.await.unwrap_or_default() })
    }

    fn has_strangers(&self) -> bool {
        self.lock.as_ref().is_some_and(|lock| lock.is_refused())
    }
}

impl ItemStore for SqliteStore {
    fn read_items(&self, actor: ActorKey, span: Span) -> BoxFuture<'static, Result<ItemPage>> {
        self.query(move |connection, cluster| items::read(connection, cluster, &actor, &span))
    }
}

impl JobStore for SqliteStore {
    fn load_job(
        &self,
        actor: ActorKey,
        id: Option<MessageId>,
    ) -> BoxFuture<'static, Result<Option<WholeJob>>> {
        self.query(move |connection, cluster| Jobs::new(connection, cluster).load(&actor, id))
    }

    fn find_jobs(
        &self,
        query: JobQuery,
        after: Option<JobCursor>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<JobRow>>> {
        self.query(move |connection, cluster| {
            Jobs::new(connection, cluster).find(&query, after.as_ref(), most)
        })
    }

    fn read_entries(
        &self,
        job: JobId,
        after: u64,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(u64, StoredEntry)>>> {
        self.query(move |connection, cluster| Jobs::new(connection, cluster).entries(&job, after, most))
    }

    fn count_jobs(&self, with_ended: bool) -> BoxFuture<'static, Result<Vec<JobCount>>> {
        self.query(move |connection, cluster| Jobs::new(connection, cluster).count(with_ended))
    }

    fn expiring_jobs(
        &self,
        partitions: Vec<u16>,
        until: SystemTime,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<ExpiringJob>>> {
        self.query(move |connection, cluster| {
            Jobs::new(connection, cluster).expiring(&partitions, until, most)
        })
    }

    fn count_ready(&self, now: SystemTime) -> BoxFuture<'static, Result<Vec<ReadyCount>>> {
        self.query(move |connection, cluster| Jobs::new(connection, cluster).count_ready(now))
    }

    fn count_keys(&self, now: SystemTime, most: usize) -> BoxFuture<'static, Result<Vec<KeyCount>>> {
        self.query(move |connection, cluster| Jobs::new(connection, cluster).count_keys(now, most))
    }

    fn count_by_minute(
        &self,
        status: JobStatus,
        times: Range<i64>,
    ) -> BoxFuture<'static, Result<Option<MinuteCounts>>> {
        self.query(move |connection, cluster| {
            Jobs::new(connection, cluster).count_by_minute(status, &times).map(Some)
        })
    }

    fn conversion(&self) -> BoxFuture<'static, Result<Conversion>> {
        Box::pin(self.threads.clone().read(Database::conversion))
    }

    fn fence(&self) -> BoxFuture<'static, Result<()>> {
        Box::pin(self.threads.clone().read(Database::fence))
    }

    fn end_conversion(&self) -> BoxFuture<'static, Result<()>> {
        Box::pin(self.threads.clone().convert(Database::end_conversion))
    }

    fn replace_bodies(&self, bodies: Vec<NewBody>) -> BoxFuture<'static, Result<()>> {
        Box::pin(self.threads.clone().convert(move |database| database.replace_bodies(&bodies)))
    }
}

impl QueueStore for SqliteStore {
    fn load_key(&self, actor: ActorKey, name: Text) -> BoxFuture<'static, Result<Option<StoredKey>>> {
        self.query(move |connection, cluster| keys::load(connection, cluster, &actor, &name))
    }

    fn key_names(&self, actor: ActorKey, most: usize) -> BoxFuture<'static, Result<Option<Vec<Text>>>> {
        self.query(move |connection, cluster| keys::names(connection, cluster, &actor, most).map(Some))
    }

    fn list_keys(
        &self,
        after: Option<(ActorKey, StoredKey)>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(ActorKey, StoredKey)>>> {
        self.query(move |connection, cluster| keys::list(connection, cluster, after.as_ref(), most))
    }

    fn due_messages(
        &self,
        actor: ActorKey,
        now: SystemTime,
        size: PageSize,
    ) -> BoxFuture<'static, Result<DueMessages>> {
        self.query(move |connection, cluster| queues::due(connection, cluster, &actor, now, size))
    }

    fn read_queue(
        &self,
        actor: ActorKey,
        queue: Queue,
        after: Option<u64>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(u64, StoredMessage)>>> {
        self.query(move |connection, cluster| {
            Messages::new(connection, cluster, &actor, &queue).read(after, most)
        })
    }

    fn due_queues(
        &self,
        partitions: Vec<u16>,
        until: SystemTime,
        after: Option<QueueSummary>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<QueueSummary>>> {
        self.query(move |connection, cluster| {
            queues::list_due(connection, cluster, &partitions, until, after.as_ref(), most)
        })
    }

    fn list_queues(
        &self,
        partitions: Vec<u16>,
        after: Option<(ActorKey, Queue)>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<QueueSummary>>> {
        self.query(move |connection, cluster| {
            queues::list(connection, cluster, &partitions, after.as_ref(), most)
        })
    }
}

impl Store for SqliteStore {
    forward!(|this| ByCommits::of(this) => load, save, delete);

    fn id(&self) -> BoxFuture<'static, Result<String>> {
        let (threads, lock) = (self.threads.clone(), self.lock.clone());
        Box::pin(async move {
            threads.write(Vec::new(), SystemTime::now()).await?;
            let id = threads.read(move |database| {
                if let Some(lock) = lock {
                    lock.take();
                }
                database.store_id()
            });
            id.await
        })
    }

    fn list(
        &self,
        actor_type: Option<Text>,
        after: Option<ActorKey>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(ActorKey, Record)>>> {
        self.query(move |connection, cluster| {
            states::list(connection, cluster, actor_type.as_deref(), after.as_ref(), most, MAX_LIST_BYTES)
        })
    }

    fn system(&self) -> &'static str {
        "sqlite"
    }

    fn reminders(&self) -> Option<&dyn ReminderStore> {
        Some(self)
    }

    fn commits(&self) -> Option<Arc<dyn CommitStore>> {
        Some(Arc::new(self.clone()))
    }
}

/// The clock of the store is that of the machine, because all its silos run there.
impl ReminderStore for SqliteStore {
    forward!(|this| ByCommits::of(this) => save_with_reminders, update_reminder);

    fn now(&self) -> BoxFuture<'static, Result<SystemTime>> {
        Box::pin(async { Ok(SystemTime::now()) })
    }

    fn load_reminder(&self, actor: ActorKey, name: Text) -> BoxFuture<'static, Result<Option<Reminder>>> {
        self.query(move |connection, cluster| reminders::load(connection, cluster, &actor, &name))
    }

    fn next_reminders(
        &self,
        partitions: Vec<u16>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<DueReminder>>> {
        self.query(move |connection, cluster| reminders::next(connection, cluster, &partitions, most))
    }

    fn list_reminders(
        &self,
        actor_type: Option<Text>,
        after: Option<(ActorKey, Text)>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(ActorKey, Reminder)>>> {
        self.query(move |connection, cluster| {
            reminders::list(connection, cluster, actor_type.as_deref(), after.as_ref(), most)
        })
    }
}
