//! The reading and the writing thread of a store. The writer puts all batches that wait into one transaction, whichever actor
//! types they come from, because a transaction takes much longer than a write.
//!
//! Each thread has a connection, so that reads never wait for a transaction. A forked child has neither thread, so it can
//! neither use nor close the connections.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime};

use quark_core::host::start_thread;
use quark_core::{Delivered, Error, ErrorKind, Result};
use tokio::sync::{mpsc, oneshot};

use super::database::{Access, Database, DatabaseFile};
use super::{states, sweep};
use crate::storage::commit::{Commit, Outcome, expired};

/// The capacity of each thread's queue, and the maximum number of batches in a transaction.
pub(super) const QUEUE: usize = 64;
/// The pause before a transaction that only sweeps, in which other processes get the lock.
const SWEEP_PAUSE: Duration = Duration::from_millis(5);

/// The number of stores whose threads have not closed their connections.
pub(in crate::storage) static OPEN: AtomicUsize = AtomicUsize::new(0);

#[derive(Clone)]
pub(super) struct Threads {
    writes: mpsc::Sender<Write>,
    reads: mpsc::Sender<Read>,
    /// The process that has the threads.
    process: u32,
}

enum Write {
    Batch(Batch),
    /// There is something to sweep.
    Sweep,
    Conversion(Box<dyn FnOnce(&mut Database) + Send>),
}

struct Batch {
    commits: Vec<Commit>,
    expires: SystemTime,
    answer: oneshot::Sender<Result<Vec<Outcome>>>,
}

/// Runs a query and sends the result.
type Read = Box<dyn FnOnce(&mut Database) + Send>;

impl Threads {
    /// The threads open the file when it is needed, and end with the last clone.
    pub(super) fn start(file: DatabaseFile, cluster: Arc<str>) -> Result<Self> {
        let file = Arc::new(file);
        let (mut reader, mut writer) =
            (Database::new(file.clone(), Access::Read), Database::new(file, Access::Write));
        let (writes, queued_writes) = mpsc::channel(QUEUE);
        let (reads, mut queued_reads) = mpsc::channel::<Read>(QUEUE);
        let (reader_open, reader_closed) = oneshot::channel::<()>();
        start_thread("quark-store-w", move || {
            run_writes(&mut writer, &cluster, queued_writes);
            // The last connection empties the `-wal` into the file. Of two that close at once, neither may be the last.
            let _ = reader_closed.blocking_recv();
            drop(writer);
            OPEN.fetch_sub(1, Ordering::Release);
        })?;
        OPEN.fetch_add(1, Ordering::Relaxed);
        start_thread("quark-store-r", move || {
            while let Some(read) = queued_reads.blocking_recv() {
                read(&mut reader);
            }
            drop((reader, reader_open));
        })?;
        Ok(Self { writes, reads, process: std::process::id() })
    }

    /// Runs a query on the reading thread.
    pub(super) async fn read<T: Send + 'static>(
        self,
        query: impl FnOnce(&mut Database) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.check_process()?;
        let (answer, answered) = oneshot::channel();
        let read: Read = Box::new(|database| {
            if !answer.is_closed() {
                let _ = answer.send(query(database));
            }
        });
        self.reads.send(read).await.map_err(|_| ended())?;
        answered.await.map_err(|_| ended())?
    }

    /// Passes commits to the writing thread. Without any, it only opens the file, or creates it.
    pub(super) async fn write(&self, commits: Vec<Commit>, expires: SystemTime) -> Result<Vec<Outcome>> {
        self.check_process()?;
        let (answer, answered) = oneshot::channel();
        self.writes.send(Write::Batch(Batch { commits, expires, answer })).await.map_err(|_| ended())?;
        answered.await.map_err(|_| ended())?
    }

    /// Runs an operation of an update on the writing thread, in a transaction of its own.
    pub(super) async fn convert(
        self,
        operation: impl FnOnce(&mut Database) -> Result<()> + Send + 'static,
    ) -> Result<()> {
        self.check_process()?;
        let (answer, answered) = oneshot::channel();
        let run = Box::new(move |database: &mut Database| drop(answer.send(operation(database))));
        self.writes.send(Write::Conversion(run)).await.map_err(|_| ended())?;
        answered.await.map_err(|_| ended())?
    }

    /// Has the writing thread sweep. If its queue is full, it does so anyway.
    pub(super) fn sweep(&self) {
        let _ = self.writes.try_send(Write::Sweep);
    }

    /// # Errors
    /// `NOT_RUNNING` in a forked child.
    fn check_process(&self) -> Result<()> {
        if self.process == std::process::id() {
            return Ok(());
        }
        let message = "the store was opened before this process was forked; open it in the child";
        Err(Error::new(ErrorKind::NotRunning, message).with_delivered(Delivered::No))
    }
}

/// The error if a thread of the store has panicked.
fn ended() -> Error {
    Error::new(ErrorKind::Internal, "the thread of the store has ended")
}

fn run_writes(database: &mut Database, cluster: &str, mut queue: mpsc::Receiver<Write>) {
    let (mut writes, mut is_sweep_due) = (Vec::with_capacity(QUEUE), false);
    loop {
        if is_sweep_due && queue.is_empty() && !queue.is_closed() {
            std::thread::sleep(SWEEP_PAUSE);
        }
        let only_sweeps = is_sweep_due && queue.is_empty() && !queue.is_closed();
        if !only_sweeps && queue.blocking_recv_many(&mut writes, QUEUE) == 0 {
            return;
        }
        let mut batches = Vec::new();
        for write in writes.drain(..) {
            match write {
                // A process that only reads leaves the file as it is.
                Write::Sweep => is_sweep_due = database.is_open(),
                Write::Conversion(run) => run(database),
                Write::Batch(Batch { commits, answer, .. }) if commits.is_empty() => {
                    let _ = answer.send(database.store_id().map(|_| Vec::new()));
                }
                // Its caller has given up.
                Write::Batch(batch) if batch.answer.is_closed() => {}
                Write::Batch(batch) => batches.push(batch),
            }
        }
        if !std::mem::take(&mut is_sweep_due) && batches.is_empty() {
            continue;
        }
        let written = database.write(|transaction| {
            let now = SystemTime::now();
            states::sweep_marks(transaction, now)?;
            // Each commit may add a key, so the sweep must keep up with them.
            for _ in 0..=batches.iter().map(|batch| batch.commits.len()).sum::<usize>() / sweep::AT_ONCE {
                is_sweep_due = sweep::step(transaction, now)?;
            }
            let decide = |batch: &Batch| {
                if now > batch.expires {
                    return Ok(Err(expired()));
                }
                let outcomes =
                    batch.commits.iter().map(|commit| states::commit(transaction, cluster, commit, now));
                outcomes.collect::<rusqlite::Result<_>>().map(Ok)
            };
            batches.iter().map(decide).collect()
        });
        is_sweep_due &= written.is_ok();
        let results = written.unwrap_or_else(|error| vec![Err(error); batches.len()]);
        for (batch, result) in batches.into_iter().zip(results) {
            let _ = batch.answer.send(result);
        }
    }
}
