//! Thread pools for the host's callbacks, which keep foreign code out of the runtime. Idle workers drive the runtime;
//! [`runtime_driver`](super::runtime_driver) explains why.
//!
//! Items start in the order in which they were pushed, on up to `threads` threads at once. While a worker blocks in a
//! call into Quark, another one takes over, so a handler may call its own silo, even its own actor, and wait for the
//! reply. Short callbacks stay on one thread; see [`lead_worker`](super::lead_worker).
//!
//! A [frugal](Workers::frugal) pool is for callbacks whose number is limited elsewhere, such as jobs. It has more than `threads`
//! threads, blocked ones included, only while more callbacks than that need one. It also calls its threads one after the other: the
//! next one is woken or started when the last one has taken an item. So they do not pile up in front of a lock that the
//! [batch wrapper](WorkerHooks::batch) takes, such as Python's GIL.

use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, Weak};
use std::task::Context;
use std::time::{Duration, Instant};

use futures_util::task::AtomicWaker;

use super::blocked_callbacks::{BlockingPool, Fate, MAX_BLOCKED, MAX_NESTED, POOL, pool_is_full};
use super::callback_batches::{Grouping, LONGEST_BATCH};
use super::drive_backoff::{DriveBackoff, MAX_WORKER_ABSENCE};
use super::lead_worker::{Lead, SHORT_PER_BATCH};
use super::runtime::request_io_thread;
use super::runtime_driver::{DriveGuard, Driver};
use crate::process::fork::ProcessGeneration;
use crate::process::signal_masks::SignalMask;
use crate::process::threads;
use crate::telemetry::{HANDLER, LogThrottle};
use crate::types::error::{Error, Result};
use crate::wakeups::{self, PendingWakeups, Wake};

/// Wrappers around a pool's work. Each must call its argument exactly once.
pub struct WorkerHooks {
    /// Wraps the whole life of a thread.
    pub thread: fn(&mut (dyn FnMut() + Send)),
    /// Wraps each batch of items.
    pub batch: fn(&mut dyn FnMut()),
    /// Time after which a batch ends, so that replies are delivered and the runtime is driven. Long enough for several
    /// items, to spread the cost of the wrapper.
    pub longest_batch: Duration,
}

impl Default for WorkerHooks {
    fn default() -> Self {
        Self { thread: |work| work(), batch: |work| work(), longest_batch: LONGEST_BATCH }
    }
}

/// A pool of worker threads with a queue. The queue has no limit of its own: the inbox limits the number of requests,
/// and the table of pending calls limits the number of replies. When the pool is dropped, the workers finish the queued
/// items and end.
pub struct Workers<T: Send + 'static>(Arc<WorkerPool<T>>);

/// Handles a group of items, given the current time. Must leave the vector empty.
type HandleItems<T> = dyn Fn(&mut Vec<T>, Instant) + Send + Sync;

struct WorkerPool<T> {
    this: Weak<WorkerPool<T>>,
    name: String,
    run: Box<HandleItems<T>>,
    grouping: Grouping<T>,
    hooks: WorkerHooks,
    /// The signal mask with which callbacks run.
    signals: SignalMask,
    refuse: OnceLock<fn(T, Error)>,
    /// Takes an item of a crowded pool, and whether that is full.
    fate: OnceLock<fn(&T, bool) -> Fate>,
    refusals: LogThrottle,
    state: Mutex<PoolState<T>>,
    items_available: Condvar,
    /// Wakes the worker that drives the runtime, if one does.
    driver_waker: AtomicWaker,
    threads: usize,
    max_blocked: AtomicUsize,
    /// Only for a frugal pool: the number of callbacks that may run at once beyond `threads`.
    spare: OnceLock<usize>,
}

thread_local! {
    /// This thread counts in [`PoolState::busy`].
    static IS_BUSY: Cell<bool> = const { Cell::new(false) };
}

struct PoolState<T> {
    /// The process to which the threads belong.
    origin: ProcessGeneration,
    queue: VecDeque<T>,
    /// The items that [wait](Fate::Waits). They are older than those of the queue.
    deferred: VecDeque<T>,
    /// Threads waiting for an item.
    idle: usize,
    /// Number of threads, idle ones included, except those blocked in a call.
    active: usize,
    blocked: usize,
    /// Only in a frugal pool: the threads in a callback that is not about to return, blocked ones included.
    busy: usize,
    /// Only in a frugal pool: a thread is about to begin a batch, and will call the next one if items are left.
    is_batch_beginning: bool,
    /// Only in a frugal pool: a thread has been started, and has not yet looked for items.
    is_thread_starting: bool,
    /// Callbacks that nobody waits for any more. Their threads do not count towards the limit.
    stuck: isize,
    /// A wake-up is on its way.
    wakeup_pending: bool,
    /// An idle worker of this pool drives the runtime.
    has_driver: bool,
    /// While this is active, the workers do not drive. It starts if callbacks block or take long.
    drive_backoff: DriveBackoff,
    lead: Lead,
    /// The watchdog is going to check the lead worker.
    is_check_pending: bool,
    /// True after the first item. Until then the workers do not drive, which leaves the runtime to pools in use.
    used: bool,
    closed: bool,
}

impl<T> PoolState<T> {
    fn new(closed: bool) -> Self {
        Self {
            origin: ProcessGeneration::current(),
            queue: VecDeque::new(),
            deferred: VecDeque::new(),
            idle: 0,
            active: 0,
            blocked: 0,
            busy: 0,
            is_batch_beginning: false,
            is_thread_starting: false,
            stuck: 0,
            wakeup_pending: false,
            has_driver: false,
            drive_backoff: DriveBackoff::default(),
            lead: Lead::default(),
            is_check_pending: false,
            used: false,
            closed,
        }
    }

    fn are_deferred_due(&self) -> bool {
        !self.deferred.is_empty() && self.blocked < MAX_BLOCKED
    }

    /// Returns true if there are items that a worker can take now.
    fn has_items(&self) -> bool {
        !self.queue.is_empty() || self.are_deferred_due()
    }

    /// Defers the first items of the queue, or moves them to `refused`, up to one that may run.
    fn thin_out(&mut self, fate: fn(&T, bool) -> Fate, refused: &mut Vec<T>) {
        let is_full = self.blocked >= MAX_NESTED;
        while let Some(item) = self.queue.pop_front() {
            match fate(&item, is_full) {
                Fate::Runs => return self.queue.push_front(item),
                Fate::Waits => self.deferred.push_back(item),
                Fate::IsRefused => refused.push(item),
            }
        }
    }

    /// Returns true if items are queued and no worker is responsible for them.
    fn needs_worker(&self) -> bool {
        self.has_items() && (self.closed || !self.lead.is_taken() && !self.is_batch_beginning)
    }
}

/// A worker's state between two drives.
struct BetweenDrives {
    /// Wake-ups to deliver.
    wakeups: PendingWakeups,
    /// End of the last drive.
    last_drive: Instant,
    /// The number of the batch, if this worker has the lead.
    lead_batch: Option<u64>,
}

impl<T: Send + 'static> Workers<T> {
    /// Creates a pool that calls `run` for each item, on at most `threads` threads at once. Threads are started on
    /// demand.
    pub fn new(name: impl Into<String>, threads: usize, run: impl Fn(T) + Send + Sync + 'static) -> Self {
        Self::with_hooks(name, threads, WorkerHooks::default(), run)
    }

    /// Same as [`new`](Self::new), with wrappers around threads and batches.
    pub fn with_hooks(
        name: impl Into<String>,
        threads: usize,
        hooks: WorkerHooks,
        run: impl Fn(T) + Send + Sync + 'static,
    ) -> Self {
        let run = move |items: &mut Vec<T>, _| items.drain(..).for_each(&run);
        Self::make(name.into(), threads, hooks, Grouping::none(), run)
    }

    /// Creates a pool that calls `run` for groups of items, with the current time. `run` must leave the vector empty.
    pub fn grouped(
        name: impl Into<String>,
        threads: usize,
        grouping: Grouping<T>,
        run: impl Fn(&mut Vec<T>, Instant) + Send + Sync + 'static,
    ) -> Self {
        Self::make(name.into(), threads, WorkerHooks::default(), grouping, run)
    }

    fn make(
        name: String,
        threads: usize,
        hooks: WorkerHooks,
        grouping: Grouping<T>,
        run: impl Fn(&mut Vec<T>, Instant) + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new_cyclic(|this| WorkerPool {
            this: this.clone(),
            name,
            run: Box::new(run),
            grouping,
            hooks,
            signals: SignalMask::of_current_thread(),
            refuse: OnceLock::new(),
            fate: OnceLock::new(),
            refusals: LogThrottle::default(),
            state: Mutex::new(PoolState::new(false)),
            items_available: Condvar::new(),
            driver_waker: AtomicWaker::new(),
            threads: threads.max(1),
            max_blocked: AtomicUsize::new(MAX_BLOCKED),
            spare: OnceLock::new(),
        }))
    }

    /// Sets a function that gets all queued items, with the reason, if the pool has no thread and the system refuses to
    /// start one. Without this function, the items wait until there is a thread.
    #[must_use]
    pub fn refusing(self, refuse: fn(T, Error)) -> Self {
        let _ = self.0.refuse.set(refuse);
        self
    }

    /// Has a crowded pool decide about each item before it begins, instead of failing its blocking calls. `fate` also learns whether
    /// the pool is full. Needs [`refusing`](Self::refusing).
    #[must_use]
    pub fn when_crowded(self, fate: fn(&T, bool) -> Fate) -> Self {
        let _ = self.0.fate.set(fate);
        // The callbacks that have begun may all block yet.
        let most = MAX_NESTED + MAX_BLOCKED + self.0.threads;
        self.blocking_up_to(most)
    }

    /// Sets the number of callbacks that may block in calls at once, instead of 256.
    #[must_use]
    pub fn blocking_up_to(self, callbacks: usize) -> Self {
        self.0.max_blocked.store(callbacks, Ordering::Relaxed);
        self
    }

    /// Has the pool start a thread beyond `threads` only for an item that would otherwise wait for the end of another callback. Up
    /// to `spare` further callbacks run at once, besides those that block. See also [`callback_is_ending`](super::callback_is_ending).
    #[must_use]
    pub fn frugal(self, spare: usize) -> Self {
        let _ = self.0.spare.set(spare);
        self
    }

    /// Changes the number of running callbacks that were given up. Up to 256 of their threads are replaced.
    pub fn add_stuck(&self, change: isize) {
        let mut state = self.0.lock();
        state.stuck += change;
        self.0.ensure_worker(state);
    }

    /// Starts the first thread now, which guarantees that later items will be handled.
    ///
    /// # Errors
    /// `OVERLOADED` if the system refuses the thread.
    pub fn start(&self) -> Result<()> {
        self.0.lock().active += 1;
        self.0.start_thread().inspect_err(|_| self.0.lock().active -= 1)
    }

    /// Appends an item, from any thread. Never blocks.
    pub fn push(&self, item: T) {
        let mut state = self.0.lock();
        state.used = true;
        state.queue.push_back(item);
        self.0.ensure_worker(state);
    }

    /// Returns the number of queued items.
    #[must_use]
    pub fn len(&self) -> usize {
        let state = self.0.lock();
        state.queue.len() + state.deferred.len()
    }

    /// Returns true if no items are queued.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl<T: Send + 'static> Drop for Workers<T> {
    fn drop(&mut self) {
        self.0.lock().closed = true;
        self.0.items_available.notify_all();
        self.0.driver_waker.wake();
    }
}

impl<T: Send + 'static> WorkerPool<T> {
    fn lock(&self) -> MutexGuard<'_, PoolState<T>> {
        let mut state = self.state.lock().expect("no panic while a pool is locked");
        if state.origin != ProcessGeneration::current() {
            // This is a forked child, which has none of the threads. The queued items are the parent's and must not be
            // dropped here.
            let closed = state.closed;
            std::mem::forget(std::mem::replace(&mut *state, PoolState::new(closed)));
        }
        state
    }

    fn is_frugal(&self) -> bool {
        self.spare.get().is_some()
    }

    /// Returns the number of threads that may be active.
    fn limit(&self, state: &PoolState<T>) -> usize {
        let most = self.threads + state.stuck.max(0).cast_unsigned().min(MAX_BLOCKED);
        let Some(spare) = self.spare.get() else { return most };
        let needed = self.threads.max(state.busy + state.queue.len());
        needed.saturating_sub(state.blocked).min(most + spare)
    }

    /// Records whether this thread is in a callback that goes on.
    fn set_busy(&self, state: &mut PoolState<T>, is_busy: bool) {
        if self.is_frugal() && IS_BUSY.replace(is_busy) != is_busy {
            state.busy = if is_busy { state.busy + 1 } else { state.busy.saturating_sub(1) };
        }
    }

    /// Wakes or starts a worker if there are items.
    fn ensure_worker(&self, state: MutexGuard<'_, PoolState<T>>) {
        self.call_worker(state, |this| wakeups::wake(this));
    }

    /// The same, with the function that wakes the pool.
    fn call_worker(&self, mut state: MutexGuard<'_, PoolState<T>>, wake: fn(Arc<Self>)) {
        self.watch_lead(&mut state);
        if !state.needs_worker() {
            return;
        }
        if state.idle > 0 {
            if !std::mem::replace(&mut state.wakeup_pending, true) {
                drop(state);
                self.this.upgrade().into_iter().for_each(wake);
            }
        } else if state.active < self.limit(&state) && !state.is_thread_starting {
            state.active += 1;
            state.is_thread_starting = self.is_frugal();
            drop(state);
            self.add_thread();
        }
    }

    /// Asks the watchdog to check the lead worker's progress if items are waiting.
    fn watch_lead(&self, state: &mut PoolState<T>) {
        if state.lead.is_taken() && state.has_items() && !state.is_check_pending {
            state.is_check_pending = wakeups::wake_at_next_check(Arc::new(LeadCheck(self.this.clone())));
            if !state.is_check_pending {
                state.lead.revoke();
            }
        }
    }

    fn start_thread(&self) -> Result<()> {
        let Some(this) = self.this.upgrade() else { return Ok(()) };
        threads::start_for_program(&self.name, move || (this.hooks.thread)(&mut || this.work())).map(drop)
    }

    /// Starts a thread, which the caller has already counted as active.
    fn add_thread(&self) {
        let Err(error) = self.start_thread() else { return };
        let mut state = self.lock();
        state.active -= 1;
        state.is_thread_starting = false;
        // If other threads are active, they will handle the items.
        let refuse = self.refuse.get().filter(|_| state.active == 0);
        let refused = refuse.map(|refuse| (refuse, std::mem::take(&mut state.queue)));
        drop(state);
        if let Some(unsaid) = self.refusals.allow() {
            tracing::error!(target: HANDLER, %error, unsaid, "no thread for callbacks");
        }
        if let Some((refuse, items)) = refused {
            items.into_iter().for_each(|item| refuse(item, error.clone()));
        }
    }

    fn work(&self) {
        let origin = ProcessGeneration::current();
        let pool: Weak<dyn BlockingPool> = self.this.clone();
        POOL.set(Some(pool));
        let mut between = BetweenDrives {
            wakeups: PendingWakeups::default(),
            last_drive: Instant::now(),
            lead_batch: None,
        };
        let mut items = Vec::new();
        self.lock().is_thread_starting = false;
        while self.wait_for_items(&mut between) {
            let (begun, mut were_short, mut has_run) = (Instant::now(), None, false);
            self.signals.run(|| {
                (self.hooks.batch)(&mut || {
                    has_run = true;
                    between.wakeups = wakeups::collect_foreign(|| were_short = self.run_items(&mut items));
                });
            });
            // A callback forked and returned in the child. This is the child's only thread, so the child ends with it.
            if !origin.is_current() {
                return;
            }
            let mut state = self.lock();
            self.set_busy(&mut state, false);
            // A wrapper skips its batch while the host's interpreter exits.
            state.is_batch_beginning &= has_run;
            let absence = begun.elapsed();
            // During a backoff, competing with the I/O thread slows batches down. Such batches must not extend the
            // backoff.
            if absence <= MAX_WORKER_ABSENCE || !state.drive_backoff.is_active() {
                state.drive_backoff.record(absence, MAX_WORKER_ABSENCE);
            }
            state.lead.end_batch(between.lead_batch.take(), were_short);
        }
        between.wakeups.wake_all();
        // This thread may have been the one that drove.
        request_io_thread();
    }

    /// Handles queued items until the time limit of a batch. `items` is a reused buffer, empty before and after.
    /// Returns whether the callbacks were short, or `None` if there were none.
    fn run_items(&self, items: &mut Vec<T>) -> Option<bool> {
        let (begun, origin) = (Instant::now(), ProcessGeneration::current());
        let (mut callbacks, mut now, end) = (0, begun, begun + self.hooks.longest_batch);
        while origin.is_current() && now <= end && self.next(items, callbacks == 0) {
            (self.run)(items, now);
            (callbacks, now) = (callbacks + 1, Instant::now());
        }
        (callbacks > 0).then(|| (now - begun) * SHORT_PER_BATCH < self.hooks.longest_batch * callbacks)
    }

    /// Takes the next group of items. Returns false if there is none.
    fn next(&self, items: &mut Vec<T>, is_first_of_batch: bool) -> bool {
        let mut state = self.lock();
        self.set_busy(&mut state, false);
        let mut refused = Vec::new();
        // After a blocking call there may be one thread too many.
        if state.active <= self.limit(&state) {
            if state.blocked >= MAX_BLOCKED
                && let Some(fate) = self.fate.get()
            {
                state.thin_out(*fate, &mut refused);
            }
            let from = if state.are_deferred_due() { &mut state.deferred } else { &mut state.queue };
            self.grouping.take(from, items);
        }
        self.set_busy(&mut state, !items.is_empty());
        if is_first_of_batch && std::mem::take(&mut state.is_batch_beginning) {
            // These items may block, so the wake-up must not wait for the end of any batch.
            state.wakeup_pending = false;
            self.call_worker(state, |this| Wake::wake(&*this));
        } else {
            drop(state);
        }
        if !refused.is_empty()
            && let Some(refuse) = self.refuse.get()
        {
            refused.into_iter().for_each(|item| refuse(item, pool_is_full()));
        }
        !items.is_empty()
    }

    /// Waits for items, delivering the wake-ups of the last batch. Returns false if this thread should end.
    fn wait_for_items(&self, between: &mut BetweenDrives) -> bool {
        let mut state = self.lock();
        loop {
            if state.active > self.limit(&state) || (state.closed && !state.has_items()) {
                state.active -= 1;
                // This thread may have been woken for an item.
                self.ensure_worker(state);
                return false;
            }
            if state.needs_worker() {
                if self.threads > 1 {
                    between.lead_batch = state.lead.begin_batch();
                    self.watch_lead(&mut state);
                }
                state.is_batch_beginning = self.is_frugal();
                let others = state.queue.len() > 1 && state.needs_worker();
                let one_more = others && state.idle == 0 && state.active < self.limit(&state);
                if others && state.idle > 0 {
                    self.items_available.notify_one();
                }
                state.active += usize::from(one_more);
                drop(state);
                if one_more {
                    self.add_thread();
                }
                self.drive_briefly(between);
                return true;
            }
            state.idle += 1;
            state = match self.try_drive(&state) {
                Some(guard) => {
                    state.has_driver = true;
                    drop(state);
                    guard.drive(|| between.wakeups.wake_all(), |cx| self.has_work(cx));
                    self.lock()
                }
                None if between.wakeups.is_empty() => {
                    self.items_available.wait(state).expect("no panic while a pool is locked")
                }
                None => {
                    drop(state);
                    between.wakeups.wake_all();
                    self.lock()
                }
            };
            between.last_drive = Instant::now();
            state.idle -= 1;
            state.wakeup_pending = false;
        }
    }

    /// Returns the right to drive, if this thread may drive. Otherwise another thread drives or has been asked to.
    fn try_drive(&self, state: &PoolState<T>) -> Option<DriveGuard<'static>> {
        let driver = super::runtime::driver()?;
        if state.drive_backoff.is_active() || !state.used {
            driver.request_io_thread();
            return None;
        }
        driver.acquire(self.this.upgrade()?)
    }

    /// Delivers the wake-ups of the last batch while more items are queued, and lets the runtime run its ready tasks if
    /// that has not happened recently.
    fn drive_briefly(&self, between: &mut BetweenDrives) {
        let is_long = between.last_drive.elapsed() > self.hooks.longest_batch * 6 / 5;
        let guard = super::runtime::driver()
            .filter(|_| is_long && !self.lock().drive_backoff.is_active())
            .and_then(Driver::try_acquire);
        let Some(guard) = guard else { return between.wakeups.wake_all() };
        guard.drive_once(|| between.wakeups.wake_all());
        between.last_drive = Instant::now();
    }

    /// Returns true if the driving worker should return to the pool, otherwise registers for a wake-up.
    fn has_work(&self, cx: &Context<'_>) -> bool {
        self.driver_waker.register(cx.waker());
        let mut state = self.lock();
        let has_work = state.needs_worker() || state.closed || state.active > self.limit(&state);
        if has_work {
            // Reset before another thread can start to drive.
            state.has_driver = false;
        } else {
            // If this thread was woken for an item, another thread has taken the item.
            state.wakeup_pending = false;
        }
        has_work
    }
}

impl<T: Send + 'static> Wake for WorkerPool<T> {
    fn wake(&self) {
        if self.lock().has_driver {
            self.driver_waker.wake();
        } else {
            self.items_available.notify_one();
        }
    }
}

/// The watchdog's check that the lead worker makes progress.
struct LeadCheck<T>(Weak<WorkerPool<T>>);

impl<T: Send + 'static> Wake for LeadCheck<T> {
    fn wake(&self) {
        let Some(pool) = self.0.upgrade() else { return };
        let mut state = pool.lock();
        state.is_check_pending = false;
        state.lead.check();
        pool.ensure_worker(state);
    }
}

impl<T: Send + 'static> BlockingPool for WorkerPool<T> {
    fn exhausted_limit(&self) -> Option<usize> {
        Some(self.max_blocked.load(Ordering::Relaxed)).filter(|limit| self.lock().blocked >= *limit)
    }

    fn enter_blocking(&self) {
        let mut state = self.lock();
        self.set_busy(&mut state, true);
        state.blocked += 1;
        state.active -= 1;
        state.drive_backoff.extend();
        state.lead.revoke();
        self.ensure_worker(state);
        // The blocked worker usually waits for a reply, which arrives through the runtime.
        request_io_thread();
    }

    fn leave_blocking(&self) {
        let mut state = self.lock();
        state.blocked -= 1;
        state.active += 1;
    }

    fn callback_is_ending(&self) {
        if self.is_frugal() {
            self.set_busy(&mut self.lock(), false);
        }
    }
}

#[cfg(test)]
mod tests;
