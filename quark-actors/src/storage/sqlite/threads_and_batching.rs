//! The reader and writer threads of a store. The writer commits all queued writes together (group commit), because a commit
//! takes much longer than a write.
//!
//! Two threads have a connection each, so that reads never wait for a commit. A forked child has neither thread, so it can
//! neither use nor close the connections.

use quark_core::{BoxFuture, Error, ErrorKind, Result};
use tokio::sync::{mpsc, oneshot};

use super::SqliteStore;
use super::database::Database;
use super::states::{Operation, Write};
use crate::storage::{ActorKey, check_size};

/// The maximum number of writes per transaction, and the capacity of each thread's queue.
pub(super) const MAX_BATCH: usize = 64;

/// A write, and the channel for its result.
pub(super) type QueuedWrite = (Write, oneshot::Sender<Result<bool>>);

/// Runs a query and sends the result.
pub(super) type Read = Box<dyn FnOnce(&mut Database) + Send>;

impl SqliteStore {
    /// Runs a query on the reading thread.
    pub(super) fn read<T: Send + 'static>(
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
    pub(super) fn write(&self, actor: ActorKey, operation: Operation) -> BoxFuture<'static, Result<bool>> {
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

pub(super) fn run_reads(mut database: Database, mut reads: mpsc::Receiver<Read>) {
    while let Some(read) = reads.blocking_recv() {
        read(&mut database);
    }
}

pub(super) fn run_writes(mut database: Database, mut writes: mpsc::Receiver<QueuedWrite>) {
    let mut batch = Vec::with_capacity(MAX_BATCH);
    while writes.blocking_recv_many(&mut batch, MAX_BATCH) > 0 {
        // Skips writes whose callers have given up.
        batch.retain(|(_, answer)| !answer.is_closed());
        if batch.is_empty() {
            continue;
        }
        let written = database.write(batch.iter().map(|(write, _)| write));
        for (i, (_, answer)) in batch.drain(..).enumerate() {
            let _ = answer.send(written.as_ref().map(|accepted| accepted[i]).map_err(Clone::clone));
        }
    }
}
