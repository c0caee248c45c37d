//! What a running job has [reported](Reported), and whether its row has that yet.

use std::sync::{Mutex, MutexGuard};

use bytes::Bytes;
use tokio::sync::Notify;

use crate::rules::jobs::{Reported, StoredJob};
use crate::rules::workflows::{Entries, EntryKind, Journal, ReplayPosition, StepPath};

#[derive(Default)]
pub(crate) struct Reports {
    inner: Mutex<Inner>,
    outdated: Notify,
}

#[derive(Default)]
struct Inner {
    newest: Option<Box<Reported>>,
    is_row_outdated: bool,
    /// The step that runs as a turn, with the number of that turn.
    in_turn: Option<(u64, StepPath)>,
}

impl Reports {
    /// Begins with what earlier runs have stored.
    pub(super) fn of(job: &StoredJob) -> Self {
        let inner = Inner { newest: job.reported().cloned().map(Box::new), ..Inner::default() };
        Self { inner: Mutex::new(inner), outdated: Notify::new() }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().expect("no panic while locked")
    }

    pub(crate) fn set_progress(&self, json: Bytes, position: ReplayPosition) {
        let has_changed = {
            let Inner { newest, in_turn, .. } = &mut *self.lock();
            let newest = newest.get_or_insert_default();
            in_turn.iter().for_each(|(_, step)| newest.remember_before(step));
            newest.set_progress(json, position)
        };
        if has_changed {
            self.outdate_row();
        }
    }

    /// Says that a step begins in a turn.
    pub(crate) fn begin_step(&self, turn: u64, step: &StepPath, journal: &Journal) {
        self.settle(journal);
        self.lock().in_turn = Some((turn, step.clone()));
    }

    /// Says that a turn is stored, or has failed.
    pub(super) fn end_step(&self, turn: u64, journal: &Journal) {
        let mut inner = self.lock();
        if inner.in_turn.take_if(|(own, _)| *own == turn).is_some() {
            self.settle_locked(inner, journal);
        }
    }

    /// Takes back the progress of a step whose turn was not stored.
    pub(crate) fn settle(&self, journal: &Journal) {
        self.settle_locked(self.lock(), journal);
    }

    fn settle_locked(&self, mut inner: MutexGuard<'_, Inner>, journal: &Journal) {
        let has_succeeded = |all: &Entries, step: &StepPath| {
            all.get(step, EntryKind::Outcome).is_some_and(|entry| entry.outcome().is_ok())
        };
        let settle =
            |newest: &mut Reported| newest.settle(|step| journal.entries(|all| has_succeeded(all, step)));
        let has_changed = inner.newest.as_deref_mut().is_some_and(settle);
        drop(inner);
        if has_changed {
            self.outdate_row();
        }
    }

    pub(crate) fn set_traceback(&self, error: &str, traceback: String) {
        self.lock().newest.get_or_insert_default().set_traceback(error, traceback);
        self.outdate_row();
    }

    pub(crate) fn progress(&self) -> Option<Bytes> {
        self.lock().newest.as_ref()?.progress().cloned()
    }

    pub(super) fn newest(&self) -> Option<Box<Reported>> {
        self.lock().newest.clone()
    }

    /// Asks for a write of the job's row. Only the first call before each write wakes the writer.
    pub(crate) fn outdate_row(&self) {
        let was_outdated = std::mem::replace(&mut self.lock().is_row_outdated, true);
        if !was_outdated {
            self.outdated.notify_one();
        }
    }

    pub(crate) async fn row_outdated(&self) {
        self.outdated.notified().await;
    }

    /// Precedes the making of the rows for a write.
    pub(crate) fn begin_write(&self) {
        self.lock().is_row_outdated = false;
    }
}
