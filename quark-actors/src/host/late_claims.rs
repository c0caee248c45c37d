//! Tells a worker that its host does not get round to the tasks that it claims.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Counts the tasks that were released because their code did not begin, and that the host has yet to look at. Types that wait for the
/// same threads or event loop have clones of one. Not a stable interface.
#[derive(Clone, Default)]
pub struct LateClaims(Arc<AtomicUsize>);

/// Counts until it is dropped.
pub(crate) struct LateClaim(LateClaims);

impl LateClaims {
    pub(crate) fn add(&self) -> LateClaim {
        self.0.fetch_add(1, Ordering::Relaxed);
        LateClaim(self.clone())
    }

    pub(crate) fn has_any(&self) -> bool {
        self.0.load(Ordering::Relaxed) > 0
    }
}

impl Drop for LateClaim {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::Relaxed);
    }
}
