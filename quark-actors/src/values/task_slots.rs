//! The slots that all tasks of a silo share, and the alarm that has their worker look for tasks.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quark_core::hints::Hint;
use quark_core::{Error, Result};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use crate::base::clock::{Alarm, Clock, Poller};
use crate::storage::{Lanes, PARTITIONS};

/// Up to so many names, a task without work is looked at as often as any other.
const FEW_NAMES: usize = 128;
/// With more, it is left alone for this long for each of them, up to the second duration.
const PAUSE_PER_NAME: (Duration, Duration) = (Duration::from_micros(250), Duration::from_secs(1));

/// Limits how many tasks a silo runs at once. All [its tasks](crate::ActorType::task) get clones of one.
#[derive(Clone)]
pub struct TaskSlots(Arc<Shared>);

struct Shared {
    count: usize,
    free: Arc<Semaphore>,
    clock: Clock,
    alarm: Arc<Alarm>,
    lanes: Lanes,
    /// The partitions that are known to have changed since the worker has last read.
    changed: Mutex<BTreeSet<u16>>,
    /// Among many names, those that the silo has told of since then.
    news: Mutex<BTreeSet<Hint>>,
    /// The number of the worker's tasks.
    names: AtomicUsize,
    last_taken: Mutex<Option<Instant>>,
    is_closed: AtomicBool,
    are_unwound: AtomicBool,
    /// The store has failed a claim since the worker has last asked.
    has_failure: AtomicBool,
}

impl TaskSlots {
    /// The number that a silo has unless it is given another.
    pub const DEFAULT: usize = 8;
    pub(crate) const MOST: usize = 4_096;

    /// `clock` is that of the silo's types.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for a count out of range.
    pub fn new(count: usize, clock: &Clock) -> Result<Self> {
        Self::check(count)?;
        let (free, alarm) = (Arc::new(Semaphore::new(count)), Alarm::new(clock.clone()));
        let (changed, news, names, last_taken, is_closed, are_unwound, has_failure) = Default::default();
        Ok(Self(Arc::new(Shared {
            count,
            free,
            clock: clock.clone(),
            alarm,
            lanes: Lanes::default(),
            changed,
            news,
            names,
            last_taken,
            is_closed,
            are_unwound,
            has_failure,
        })))
    }

    /// Checks a number of slots.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for a count out of range.
    pub fn check(count: usize) -> Result<()> {
        match count {
            1..=Self::MOST => Ok(()),
            _ => Err(Error::invalid("max_tasks", count, &format!("must be 1 to {}", Self::MOST))),
        }
    }

    /// Returns their number.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.count
    }

    /// Returns the batches in which the tasks go to the store.
    pub(crate) fn lanes(&self) -> Lanes {
        self.0.lanes.clone()
    }

    pub(crate) fn semaphore(&self) -> Arc<Semaphore> {
        self.0.free.clone()
    }

    pub(crate) fn free(&self) -> usize {
        self.0.free.available_permits()
    }

    /// Tasks that resume after a short wait get theirs first.
    pub(crate) fn take(&self) -> Option<OwnedSemaphorePermit> {
        let slot = self.0.free.clone().try_acquire_owned().ok()?;
        *self.0.last_taken.lock().expect("no panic while locked") = Some(Instant::now());
        Some(slot)
    }

    /// While all are taken, returns the time at which the worker has taken the last one.
    pub(crate) fn full_since(&self) -> Option<Instant> {
        self.0.last_taken.lock().expect("no panic while locked").filter(|_| self.free() == 0)
    }

    /// Says that the silo is about to stop, so that it claims no further task. Not a stable interface.
    #[doc(hidden)]
    pub fn close(&self) {
        self.0.is_closed.store(true, Ordering::Release);
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.0.is_closed.load(Ordering::Acquire)
    }

    /// Says that the process exits after the stop, and that its host unwinds the threads of tasks whose grace is over. Not a stable
    /// interface.
    #[doc(hidden)]
    pub fn announce_unwinding(&self) {
        self.0.are_unwound.store(true, Ordering::Release);
    }

    pub(crate) fn are_unwound(&self) -> bool {
        self.0.are_unwound.load(Ordering::Acquire)
    }

    /// Says that the store has failed a claim, so that the worker does not try the next one at once.
    pub(crate) fn note_failure(&self) {
        self.0.has_failure.store(true, Ordering::Relaxed);
    }

    pub(crate) fn take_failure(&self) -> bool {
        self.0.has_failure.swap(false, Ordering::Relaxed)
    }

    pub(crate) fn alarm(&self) -> &Arc<Alarm> {
        &self.0.alarm
    }

    /// Has a test clock wake the worker before it moves.
    pub(crate) fn follow_clock(&self) {
        self.0.clock.add_poller(Arc::downgrade(&(self.0.clone() as Arc<dyn Poller>)));
    }

    pub(crate) fn add_name(&self) {
        self.0.names.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns for how long a task without work is left alone, so that many names cost no more than few; `None` if there are few.
    pub(crate) fn pause_of_idle_task(&self) -> Option<Duration> {
        let (names, (each, longest)) = (self.0.names.load(Ordering::Relaxed), PAUSE_PER_NAME);
        (names > FEW_NAMES).then(|| each.mul_f64(names as f64).min(longest))
    }

    /// Says that a task with this hint and partition may be ready, or a slot free. In a test, all workers hear that, because none may wait for its
    /// next look.
    pub(crate) fn wake(&self, task: Hint, partition: u16) {
        if self.pause_of_idle_task().is_some() {
            self.0.news.lock().expect("no panic while locked").insert(task);
        }
        if !self.0.clock.wake_pollers(Some(partition)) {
            self.0.request_poll(Some(partition));
        }
    }

    /// Adds partitions that a hint has named.
    pub(crate) fn add_changed(&self, partitions: BTreeSet<u16>) {
        let known = partitions.into_iter().filter(|partition| *partition < PARTITIONS);
        self.0.changed.lock().expect("no panic while locked").extend(known);
    }

    /// Returns the tasks that have [woken](Self::wake) the worker since the last call, sorted.
    pub(crate) fn take_news(&self) -> Vec<Hint> {
        std::mem::take(&mut *self.0.news.lock().expect("no panic while locked")).into_iter().collect()
    }

    pub(crate) fn take_changed(&self) -> Vec<u16> {
        std::mem::take(&mut *self.0.changed.lock().expect("no panic while locked")).into_iter().collect()
    }
}

impl Poller for Shared {
    fn request_poll(&self, partition: Option<u16>) {
        self.changed
            .lock()
            .expect("no panic while locked")
            .extend(partition.map_or(0..PARTITIONS, |one| one..one + 1));
        self.alarm.set(self.alarm.now());
    }
}

impl fmt::Debug for TaskSlots {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TaskSlots").field(&self.0.count).finish()
    }
}
