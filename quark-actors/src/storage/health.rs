//! Tracks recent store failures for the silo's health.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use tokio::time::Instant;

use super::commit::CommitStore;

/// A problem is reported for this long after the last failure. A success does not clear it: a full store still serves reads,
/// and monitoring would miss a short outage.
pub(super) const REPORTED_FOR: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(crate) struct StoreHealth {
    recent: Mutex<Recent>,
    /// A commit has been stored since the last failure.
    has_recovered: AtomicBool,
    store: OnceLock<Arc<dyn CommitStore>>,
}

#[derive(Default)]
struct Recent {
    /// The last failure.
    failure: Option<(String, Instant)>,
    /// The last time at which a write was found to be lost.
    rollback: Option<Instant>,
}

impl StoreHealth {
    fn recent(&self) -> MutexGuard<'_, Recent> {
        self.recent.lock().expect("no panic while locked")
    }

    /// Includes the problems that the store notices by itself.
    pub(super) fn follow(&self, store: Arc<dyn CommitStore>) {
        let _ = self.store.set(store);
    }

    pub(crate) fn report(&self, problem: &str) {
        self.recent().failure = Some((problem.to_owned(), Instant::now()));
        self.has_recovered.store(false, Ordering::Relaxed);
    }

    /// Reports a commit that was stored.
    pub(super) fn report_write(&self) {
        self.has_recovered.store(true, Ordering::Relaxed);
    }

    /// Reports that the store has lost writes.
    pub(crate) fn report_rollback(&self) {
        self.recent().rollback = Some(Instant::now());
    }

    /// Returns a recent loss, which matters more than the outage that usually comes with it, or else the latest failure.
    pub(crate) fn problem(&self) -> Option<String> {
        let (own, recent) = (self.store.get().and_then(|store| store.problem()), self.recent());
        let rollback = recent.rollback.filter(|at| at.elapsed() < REPORTED_FOR);
        let rollback =
            rollback.map(|_| "the store was set back to an older copy and has lost writes".to_owned());
        let failure = recent.failure.as_ref().filter(|(_, at)| at.elapsed() < REPORTED_FOR);
        let since =
            if self.has_recovered.load(Ordering::Relaxed) { " (writes have succeeded since)" } else { "" };
        own.or(rollback).or_else(|| failure.map(|(problem, _)| format!("{problem}{since}")))
    }
}

#[cfg(test)]
#[path = "../../tests/unit/storage/health.rs"]
mod tests;
