//! What a running job has [reported](Reported), and whether its row has that yet.

use std::sync::{Mutex, MutexGuard};

use bytes::Bytes;
use tokio::sync::Notify;

use crate::rules::jobs::{Reported, StoredJob};
use crate::rules::workflows::ReplayPosition;

#[derive(Default)]
pub(crate) struct Reports {
    inner: Mutex<Inner>,
    outdated: Notify,
}

#[derive(Default)]
struct Inner {
    newest: Option<Box<Reported>>,
    is_row_outdated: bool,
}

impl Reports {
    /// Begins with what earlier runs have stored.
    pub(super) fn of(job: &StoredJob) -> Self {
        let inner = Inner { newest: job.reported().cloned().map(Box::new), is_row_outdated: false };
        Self { inner: Mutex::new(inner), outdated: Notify::new() }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().expect("no panic while locked")
    }

    pub(crate) fn set_progress(&self, json: Bytes, position: ReplayPosition) {
        let has_changed = self.lock().newest.get_or_insert_default().set_progress(json, position);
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
