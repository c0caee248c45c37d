//! The jobs that a silo has found claimed by a crashed worker. They may end before an operator looks, so it remembers them for a while.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use tokio::time::Instant;

use crate::rules::jobs::StoredJob;

/// As long as a silo that has disappeared is reported.
const KEPT_FOR: Duration = Duration::from_secs(600);
const MAX_KEPT: usize = 100;

#[derive(Default)]
pub(crate) struct Crashes(Mutex<VecDeque<Crash>>);

struct Crash {
    found: Instant,
    worker: String,
    job: String,
}

impl Crashes {
    fn lock(&self) -> MutexGuard<'_, VecDeque<Crash>> {
        self.0.lock().expect("no panic while locked")
    }

    /// Takes a job that still has the claim of the crashed worker.
    pub(crate) fn add(&self, job: &StoredJob) {
        if job.history().claim.as_ref().is_some_and(|holder| holder.is_stopping) {
            return;
        }
        let (mut all, worker) = (self.lock(), job.row().state.holder.to_string());
        all.truncate(MAX_KEPT - 1);
        all.push_front(Crash { found: Instant::now(), worker, job: job.id().to_string() });
    }

    /// Returns the id of the worker and that of the job for each.
    pub(crate) fn recent(&self) -> Vec<(String, String)> {
        let mut all = self.lock();
        all.retain(|crash| crash.found.elapsed() < KEPT_FOR);
        all.iter().map(|crash| (crash.worker.clone(), crash.job.clone())).collect()
    }
}
