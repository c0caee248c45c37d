//! Tells a worker that its host does not get round to the tasks that it claims.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;

/// Counts the tasks that were released because their code did not begin, and that the host has yet to look at. Types that wait for the
/// same threads or event loop have clones of one. Not a stable interface.
#[derive(Clone, Default)]
pub struct LateClaims(Arc<Shared>);

#[derive(Default)]
struct Shared {
    count: AtomicUsize,
    excused_until: Mutex<Option<Instant>>,
}

/// Counts until it is dropped.
pub(crate) struct LateClaim(LateClaims);

impl LateClaims {
    pub(crate) fn add(&self) -> LateClaim {
        self.0.count.fetch_add(1, Ordering::Relaxed);
        LateClaim(self.clone())
    }

    pub(crate) fn has_any(&self) -> bool {
        self.0.count.load(Ordering::Relaxed) > 0
    }

    /// Says that tasks may be late for this long without a fault, as while a process starts.
    pub(crate) fn excuse(&self, time: Duration) {
        *self.0.excused_until.lock().expect("no panic while locked") = Instant::now().checked_add(time);
    }

    pub(crate) fn are_problem(&self) -> bool {
        let is_over = |until| until <= Instant::now();
        self.has_any() && self.0.excused_until.lock().expect("no panic while locked").is_none_or(is_over)
    }
}

impl Drop for LateClaim {
    fn drop(&mut self) {
        self.0.0.count.fetch_sub(1, Ordering::Relaxed);
    }
}
