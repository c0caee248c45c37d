//! What the running jobs of one type share.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use super::pace::Pace;
use crate::base::clock::Alarm;
use crate::persist::type_context::TypeContext;
use crate::values::task_slots::TaskSlots;

/// The places of `max_jobs` or the slots of tasks, and the alarm on which a test clock waits for the jobs that have one.
#[derive(Clone)]
pub(crate) struct JobSlots {
    free: Arc<Semaphore>,
    alarm: Arc<Alarm>,
    usage: Arc<Usage>,
}

/// What operators are told about the places, and about the jobs that have had them.
#[derive(Default)]
struct Usage {
    waiting: AtomicUsize,
    /// A run has begun to wait for a place.
    wanted: Notify,
    last_taken: Mutex<Option<Instant>>,
    pace: Mutex<Pace>,
}

/// Counts a run that waits for a place.
struct Waiting<'a>(&'a AtomicUsize);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl JobSlots {
    pub(crate) fn new(context: &TypeContext, alarm: Arc<Alarm>) -> Self {
        let own = || Arc::new(Semaphore::new(context.operations().max_jobs.min(Semaphore::MAX_PERMITS)));
        Self {
            free: context.task_slots().map_or_else(own, TaskSlots::semaphore),
            alarm,
            usage: Arc::default(),
        }
    }

    pub(crate) async fn take(&self) -> Option<OwnedSemaphorePermit> {
        self.usage.waiting.fetch_add(1, Ordering::Relaxed);
        let _waiting = Waiting(&self.usage.waiting);
        if self.are_all_taken() {
            self.usage.wanted.notify_waiters();
        }
        let place = self.free.clone().acquire_owned().await.ok();
        *self.usage.last_taken.lock().expect("no panic while locked") = Some(Instant::now());
        place
    }

    /// Waits until a run finds no place.
    pub(super) async fn wanted(&self) {
        let wanted = self.usage.wanted.notified();
        if self.waiting() == 0 || !self.are_all_taken() {
            wanted.await;
        }
    }

    /// Returns the number of runs that wait for a place.
    pub(crate) fn waiting(&self) -> usize {
        self.usage.waiting.load(Ordering::Relaxed)
    }

    pub(crate) fn are_all_taken(&self) -> bool {
        self.free.available_permits() == 0
    }

    /// While all are taken, returns the time at which the last one was.
    pub(crate) fn full_since(&self) -> Option<Instant> {
        let last_taken = *self.usage.last_taken.lock().expect("no panic while locked");
        last_taken.filter(|_| self.are_all_taken())
    }

    pub(super) fn alarm(&self) -> &Arc<Alarm> {
        &self.alarm
    }

    pub(super) fn pace(&self) -> MutexGuard<'_, Pace> {
        self.usage.pace.lock().expect("no panic while locked")
    }
}
