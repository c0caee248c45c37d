//! The reader and writer threads of a store. The writer commits all queued writes together (group commit), because a commit
//! takes much longer than a write.

use quark_core::Result;
use tokio::sync::{mpsc, oneshot};

use super::database::Database;
use super::states::Write;

/// The maximum number of writes per transaction, and the capacity of each thread's queue.
pub(super) const MAX_BATCH: usize = 64;

/// A write, and the channel for its result.
pub(super) type QueuedWrite = (Write, oneshot::Sender<Result<bool>>);

/// Runs a query and sends the result.
pub(super) type Read = Box<dyn FnOnce(&mut Database) + Send>;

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
