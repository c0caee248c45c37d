//! The store in a SQLite file, which several processes on one machine can share.

mod database;
mod file_system;
mod reminders;
mod schema;
mod states;
mod threads_and_batching;

use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use quark_core::host::start_thread;
use quark_core::{BoxFuture, Error, Result, Text};
use tokio::sync::mpsc;

use self::database::{Database, DatabaseFile};
use self::states::Operation;
use self::threads_and_batching::{MAX_BATCH, QueuedWrite, Read, run_reads, run_writes};
use super::{
    ActorKey, DueReminder, MAX_LIST_BYTES, Record, Reminder, ReminderChange, ReminderStore, Store,
    StoreOptions, Tag,
};

pub(super) struct SqliteStore {
    writes: mpsc::Sender<QueuedWrite>,
    reads: mpsc::Sender<Read>,
    cluster: Arc<str>,
    max_state: usize,
    /// The process that has the threads.
    process: u32,
}

impl SqliteStore {
    /// Starts the threads, which open the file when it is needed.
    pub(super) fn open(path: &Path, cluster: &str, options: &StoreOptions) -> Result<Self> {
        let url = format!("sqlite:{}", path.display());
        // Relative paths must not depend on later changes of the working directory.
        let path = std::path::absolute(path)
            .map_err(|error| Error::invalid("storage", &url, &format!("is no valid path: {error}")))?;
        let file = DatabaseFile { path, url, cluster: cluster.to_owned(), known_id: Default::default() };
        let file = Arc::new(file);
        let (reader, writer) = (Database::new(file.clone()), Database::new(file));
        let (writes, queued_writes) = mpsc::channel(MAX_BATCH);
        let (reads, queued_reads) = mpsc::channel(MAX_BATCH);
        start_thread("quark-store-w", move || run_writes(writer, queued_writes))?;
        start_thread("quark-store-r", move || run_reads(reader, queued_reads))?;
        let (max_state, process) = (options.max_state, std::process::id());
        Ok(Self { writes, reads, cluster: cluster.into(), max_state, process })
    }
}

impl Store for SqliteStore {
    fn id(&self) -> BoxFuture<'static, Result<String>> {
        self.read(Database::store_id)
    }

    fn load(&self, actor: ActorKey) -> BoxFuture<'static, Result<Option<Record>>> {
        let cluster = self.cluster.clone();
        self.read(move |database| database.read(|connection| states::load(connection, &cluster, &actor)))
    }

    fn save(&self, actor: ActorKey, over: Option<Tag>, record: Record) -> BoxFuture<'static, Result<bool>> {
        self.write(actor, Operation::Save(over, record, Vec::new()))
    }

    fn delete(&self, actor: ActorKey, over: Tag) -> BoxFuture<'static, Result<bool>> {
        self.write(actor, Operation::Delete(over))
    }

    fn list(
        &self,
        actor_type: Option<Text>,
        after: Option<ActorKey>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(ActorKey, Record)>>> {
        let cluster = self.cluster.clone();
        self.read(move |database| {
            database.read(|connection| {
                let actor_type = actor_type.as_deref();
                states::list(connection, &cluster, actor_type, after.as_ref(), most, MAX_LIST_BYTES)
            })
        })
    }

    fn system(&self) -> &'static str {
        "sqlite"
    }

    fn reminders(&self) -> Option<&dyn ReminderStore> {
        Some(self)
    }
}

/// The clock of the store is that of the machine, because all its silos run there.
impl ReminderStore for SqliteStore {
    fn now(&self) -> BoxFuture<'static, Result<SystemTime>> {
        Box::pin(async { Ok(SystemTime::now()) })
    }

    fn save_with_reminders(
        &self,
        actor: ActorKey,
        over: Option<Tag>,
        record: Record,
        changes: Vec<ReminderChange>,
    ) -> BoxFuture<'static, Result<bool>> {
        self.write(actor, Operation::Save(over, record, changes))
    }

    fn load_reminder(&self, actor: ActorKey, name: Text) -> BoxFuture<'static, Result<Option<Reminder>>> {
        let cluster = self.cluster.clone();
        self.read(move |database| {
            database.read(|connection| reminders::load(connection, &cluster, &actor, &name))
        })
    }

    fn update_reminder(&self, actor: ActorKey, reminder: Reminder) -> BoxFuture<'static, Result<bool>> {
        self.write(actor, Operation::Update(reminder))
    }

    fn next_reminders(
        &self,
        partitions: Vec<u16>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<DueReminder>>> {
        let cluster = self.cluster.clone();
        self.read(move |database| {
            database.read(|connection| reminders::next(connection, &cluster, &partitions, most))
        })
    }

    fn list_reminders(
        &self,
        actor_type: Option<Text>,
        after: Option<(ActorKey, Text)>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(ActorKey, Reminder)>>> {
        let cluster = self.cluster.clone();
        self.read(move |database| {
            database.read(|connection| {
                reminders::list(connection, &cluster, actor_type.as_deref(), after.as_ref(), most)
            })
        })
    }
}
