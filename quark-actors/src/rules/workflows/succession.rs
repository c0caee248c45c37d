//! A task that starts its own id, and the signals that it passes on when it succeeds. No I/O or clocks.
//!
//! 1. **A run notes each such start, and stores that with its later entries**, because no replay enters a completed step.
//! 2. **Signals are passed on while the loop goes on**: while one of those starts has led to an open job, or the line has the successor
//!    of an earlier job. They go to the next job of the id, whoever has started that, because new signals go there too.
//! 3. **The ending commit adds the signals to that job**, and requires that this is neither changed nor cancelled. What does not
//!    fit into that commit precedes it, and may be sent twice.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use super::entries::Entries;
use crate::storage::jobs::JobId;

/// The most starts that a run remembers: the first ones, and the last.
const MAX_STARTS: usize = 8;

/// What one run knows of the successor of its job.
#[derive(Default)]
pub(crate) struct Succession {
    /// The ids of the messages of the jobs that it has started.
    starts: Mutex<Vec<String>>,
    passes_signals_on: AtomicBool,
}

impl Succession {
    /// Takes any job that the code of `own` has started, or will start if its transaction commits.
    pub(crate) fn note_start(&self, own: &JobId, started: &JobId) {
        if started.actor() == own.actor() && started != own {
            let mut starts = self.starts.lock().expect("no panic while locked");
            starts.truncate(MAX_STARTS - 1);
            starts.push(started.message().to_string());
        }
    }

    pub(crate) fn starts(&self) -> Vec<String> {
        self.starts.lock().expect("no panic while locked").clone()
    }

    /// Returns the jobs that this run and earlier ones have started with the job's own task and id.
    pub(crate) fn candidates(&self, own: &JobId, entries: &Entries) -> Vec<JobId> {
        let starts = self.starts();
        let ids = starts.iter().chain(entries.successors()).filter_map(|id| id.parse().ok());
        ids.map(|id| JobId::new(own.actor().clone(), id)).collect()
    }

    /// Records whether the ending that is about to be sent has a successor for the job's signals.
    pub(crate) fn set_passes_signals_on(&self, passes_them_on: bool) {
        self.passes_signals_on.store(passes_them_on, Ordering::Relaxed);
    }

    pub(crate) fn passes_signals_on(&self) -> bool {
        self.passes_signals_on.load(Ordering::Relaxed)
    }
}
