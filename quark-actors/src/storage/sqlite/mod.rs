//! The store in a SQLite file, which several processes on one machine can share.
//!
//! Two threads have a connection each, so that reads never wait for a commit. A forked child has neither thread, so it can
//! neither use nor close the connections.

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
use quark_core::{BoxFuture, Error, ErrorKind, Result, Text};
use tokio::sync::{mpsc, oneshot};

use self::database::{Database, DatabaseFile};
use self::states::{Operation, Write};
use self::threads_and_batching::{MAX_BATCH, QueuedWrite, Read, run_reads, run_writes};
use super::{
    ActorKey, DueReminder, MAX_LIST_BYTES, Record, Reminder, ReminderChange, ReminderStore, Store,
    StoreOptions, Tag, check_size,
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

    /// Runs a query on the reading thread.
    fn read<T: Send + 'static>(
        &self,
        query: impl FnOnce(&mut Database) -> Result<T> + Send + 'static,
    ) -> BoxFuture<'static, Result<T>> {
        let (reads, process) = (self.reads.clone(), self.process);
        Box::pin(async move {
            check_process(process)?;
            let (answer, answered) = oneshot::channel();
            let read: Read = Box::new(|database| {
                if !answer.is_closed() {
                    let _ = answer.send(query(database));
                }
            });
            reads.send(read).await.map_err(|_| ended())?;
            answered.await.map_err(|_| ended())?
        })
    }

    /// Passes a write to the writing thread.
    fn write(&self, actor: ActorKey, operation: Operation) -> BoxFuture<'static, Result<bool>> {
        let (writes, process, max_state) = (self.writes.clone(), self.process, self.max_state);
        Box::pin(async move {
            check_process(process)?;
            if let Operation::Save(_, record, _) = &operation {
                check_size(&actor, record, max_state)?;
            }
            let (answer, answered) = oneshot::channel();
            writes.send((Write { actor, operation }, answer)).await.map_err(|_| ended())?;
            answered.await.map_err(|_| ended())?
        })
    }
}

/// # Errors
/// `NOT_RUNNING` in a forked child.
fn check_process(process: u32) -> Result<()> {
    if process == std::process::id() {
        return Ok(());
    }
    let message = "the store was opened before this process was forked; open it in the child";
    Err(Error::new(ErrorKind::NotRunning, message))
}

/// The error if a thread of the store has panicked.
fn ended() -> Error {
    Error::new(ErrorKind::Internal, "the thread of the store has ended")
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
