//! Tracks recent store failures for the silo's health.

use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use tokio::time::Instant;

/// A problem is reported for this long after the last failure. A success does not clear it: a full store still serves reads,
/// and monitoring would miss a short outage.
const REPORTED_FOR: Duration = Duration::from_secs(30);

/// The message of the first failure in a series, and the timestamp of the last.
#[derive(Default)]
pub(crate) struct StoreHealth(Mutex<Option<(String, Instant)>>);

impl StoreHealth {
    fn recent(&self) -> MutexGuard<'_, Option<(String, Instant)>> {
        let mut problem = self.0.lock().expect("no panic while locked");
        problem.take_if(|(_, last)| last.elapsed() >= REPORTED_FOR);
        problem
    }

    pub(crate) fn report(&self, problem: &str) {
        let mut recent = self.recent();
        let first = recent.take().map_or_else(|| problem.to_owned(), |(first, _)| first);
        *recent = Some((first, Instant::now()));
    }

    /// Reports that the store has lost writes. This replaces the report of the outage that usually comes first.
    pub(crate) fn report_rollback(&self) {
        let problem = "the store was set back to an older copy and has lost writes";
        *self.recent() = Some((problem.to_owned(), Instant::now()));
    }

    pub(crate) fn problem(&self) -> Option<String> {
        self.recent().as_ref().map(|(first, _)| first.clone())
    }
}
