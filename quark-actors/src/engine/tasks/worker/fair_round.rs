//! Where a worker stands among the queues and fairness keys of one task. No I/O or clocks.
//!
//! 1. **Queues have no shares.** The jobs of one key go in the order of their starts, whichever of the worker's queues they are in.
//! 2. **While jobs have keys, the worker reads only a little ahead.** A job of a further key waits for all that has been read.
//!    Only while the store's reads are dear does it read as far as for jobs without keys.

use std::time::SystemTime;

use super::shares::Share;
use crate::storage::jobs::{FoundTask, JobRow, KeyCursor};
use crate::storage::to_millis;

/// What a worker knows before a read.
#[derive(Clone, Copy)]
pub(super) struct Read {
    pub(super) now: SystemTime,
    /// Those of the worker and its rivals.
    pub(super) slots: usize,
    /// See [`JobStore::has_dear_reads`](crate::storage::jobs::JobStore::has_dear_reads).
    pub(super) is_dear: bool,
}

#[derive(Default)]
pub(super) struct FairRound {
    /// The most that the last read may bring while jobs have keys.
    window: usize,
    cursor: KeyCursor,
    /// The cursor with which the last read was sent.
    read_from: KeyCursor,
    /// The store's time of that read, in Unix milliseconds.
    read_at: i64,
    /// The last read that has found tasks has found a routed one.
    has_routed: bool,
    /// The same for one with a fairness key.
    has_keys: bool,
}

impl FairRound {
    pub(super) fn has_routed(&self) -> bool {
        self.has_routed
    }

    /// Returns the part of a share that may be read ahead.
    pub(super) fn limit(&self, share: Share) -> Share {
        if self.has_keys { share.at_most(self.window) } else { share }
    }

    /// Returns the cursor for a read.
    pub(super) fn begin_read(&mut self, read: Read) -> KeyCursor {
        (self.read_from, self.read_at) = (self.cursor.clone(), to_millis(read.now));
        self.window = if read.is_dear { usize::MAX } else { 2 * read.slots };
        self.cursor.clone()
    }

    /// Takes what that read has found.
    pub(super) fn note(&mut self, found: &[FoundTask]) {
        if !found.is_empty() {
            self.has_routed = found.iter().any(|task| task.row().start.is_routed());
            self.has_keys = found.iter().any(|task| !task.row().start.fairness_key.is_empty());
        }
    }

    /// Puts those tasks in the order in which they are to begin. `order` is that within one key.
    pub(super) fn arrange<K: Ord>(&self, tasks: &mut [FoundTask], order: impl Fn(&JobRow) -> K) {
        if tasks.iter().any(|task| task.row().start.queue != tasks[0].row().start.queue) {
            tasks.sort_by_key(|task| task.row().start.sent);
        }
        tasks.sort_by_cached_key(|task| order(task.row()));
        self.read_from.arrange(tasks, |task| task.row().turn());
    }

    /// Moves on past the key of a task that has had its turn.
    pub(super) fn pass(&mut self, task: &JobRow) {
        if self.has_keys {
            self.cursor.pass(&task.turn(), self.read_at);
        }
    }
}
