//! Coalesces wake-ups. While a batch is open on a thread, wake-ups are collected and delivered when it ends.
//!
//! A link that reads twenty messages at once opens a batch around them, so a host queue or event loop on another thread
//! is woken once, after the last, and finds all twenty. Without an open batch, wake-ups are delivered immediately.

use std::cell::{Cell, RefCell};
use std::num::NonZeroUsize;
use std::sync::Arc;

use super::watchdog::{self, WakeupBuffer};
use crate::process::fork::is_forked;

/// Something that can be woken from any thread. `wake` must not block.
pub(crate) trait Wake: Send + Sync {
    fn wake(&self);
}

/// The open batch of a thread, with its pending wake-ups.
enum Batch {
    /// For work that never blocks, Quark's own or an event loop's: no other thread needs access to the wake-ups.
    Local(Vec<Arc<dyn Wake>>),
    /// For foreign code, such as the program's callbacks: the watchdog delivers the wake-ups if the code runs long.
    Watched(Arc<WakeupBuffer>),
    /// Part of a [`DeferredWakeups`], which delivers the wake-ups.
    Deferred(Arc<WakeupBuffer>),
}

impl Batch {
    fn take(&mut self) -> Vec<Arc<dyn Wake>> {
        match self {
            Self::Local(buffer) => std::mem::take(buffer),
            Self::Watched(buffer) | Self::Deferred(buffer) => buffer.take(),
        }
    }

    fn close(mut self) -> Vec<Arc<dyn Wake>> {
        match self {
            Self::Deferred(_) => Vec::new(),
            _ => self.take(),
        }
    }
}

thread_local! {
    static BATCH: RefCell<Option<Batch>> = const { RefCell::new(None) };
}

thread_local! {
    static DRIVING: Cell<bool> = const { Cell::new(false) };
}

/// Returns true if this thread drives a host's runtime.
pub(crate) fn is_driving() -> bool {
    DRIVING.get()
}

pub(crate) fn set_driving(driving: bool) {
    DRIVING.set(driving);
}

/// Runs `work`, which must not block, as one batch. A nested batch joins the outer one.
pub fn run<T>(work: impl FnOnce() -> T) -> T {
    in_batch(|| Batch::Local(Vec::new()), work)
}

/// Runs foreign code (the program's code, which may block) as one batch. If it runs for longer than about a
/// millisecond, the watchdog delivers the wake-ups.
pub fn run_foreign<T>(work: impl FnOnce() -> T) -> T {
    in_batch(|| Batch::Watched(watchdog::current_thread_buffer()), work)
}

/// Same as [`run_foreign`], but returns the wake-ups, which the caller must deliver soon.
pub(crate) fn collect_foreign(work: impl FnOnce()) -> PendingWakeups {
    run_foreign(|| {
        work();
        if is_forked() {
            return PendingWakeups::default();
        }
        PendingWakeups(BATCH.with_borrow_mut(|batch| batch.as_mut().map(Batch::take)).unwrap_or_default())
    })
}

/// Wake-ups taken from a batch.
#[derive(Default)]
pub(crate) struct PendingWakeups(Vec<Arc<dyn Wake>>);

impl PendingWakeups {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Delivers the wake-ups.
    pub(crate) fn wake_all(&mut self) {
        self.0.drain(..).for_each(|target| target.wake());
    }
}

/// Collects the wake-ups of several batches until [`wake_all`](Self::wake_all), for an event loop that runs related
/// pieces of work one after another. If that takes longer than about a millisecond, the watchdog delivers them.
pub struct DeferredWakeups(Arc<WakeupBuffer>);

impl Default for DeferredWakeups {
    fn default() -> Self {
        Self(watchdog::new_buffer())
    }
}

impl DeferredWakeups {
    /// Runs `work` as a batch whose wake-ups are deferred. Inside another batch, it joins the outer batch.
    pub fn run<T>(&self, work: impl FnOnce() -> T) -> T {
        in_batch(|| Batch::Deferred(self.0.clone()), work)
    }

    /// Delivers the deferred wake-ups.
    pub fn wake_all(&self) {
        wake_all(Some(self.0.take()));
    }
}

impl Drop for DeferredWakeups {
    fn drop(&mut self) {
        if !is_forked() {
            self.wake_all();
        }
    }
}

fn in_batch<T>(batch: impl FnOnce() -> Batch, work: impl FnOnce() -> T) -> T {
    /// Delivers the wake-ups even if `work` panics.
    struct CloseBatch;
    impl Drop for CloseBatch {
        fn drop(&mut self) {
            let batch = BATCH.with_borrow_mut(Option::take);
            if is_forked() {
                // The wake-ups are for threads of the parent process.
                return std::mem::forget(batch);
            }
            wake_all(batch.map(Batch::close));
        }
    }
    let outermost = BATCH.with_borrow_mut(|now| {
        let outermost = now.is_none();
        now.get_or_insert_with(batch);
        outermost
    });
    let _close = outermost.then(|| CloseBatch);
    work()
}

/// Returns an id of the batch that is open on this thread, unique as long as the batch holds wake-ups.
pub(crate) fn current_batch_id() -> Option<NonZeroUsize> {
    BATCH.with(|batch| {
        NonZeroUsize::new(match &*batch.borrow() {
            None => 0,
            Some(Batch::Local(_)) => std::ptr::from_ref(batch).addr(),
            Some(Batch::Watched(buffer) | Batch::Deferred(buffer)) => Arc::as_ptr(buffer).addr(),
        })
    })
}

/// Delivers the wake-ups collected so far. To be called before this thread blocks.
pub(crate) fn flush() {
    wake_all(BATCH.with_borrow_mut(|batch| batch.as_mut().map(Batch::take)));
}

/// Runs `work` outside the open batch, if any, after delivering the wake-ups collected so far.
pub(crate) fn outside_batch<T>(work: impl FnOnce() -> T) -> T {
    struct RestoreBatch(Option<Batch>);
    impl Drop for RestoreBatch {
        fn drop(&mut self) {
            BATCH.set(self.0.take());
        }
    }
    flush();
    let _restore = RestoreBatch(BATCH.take());
    work()
}

fn wake_all(buffer: Option<Vec<Arc<dyn Wake>>>) {
    buffer.into_iter().flatten().for_each(|target| target.wake());
}

/// Wakes `target` when the open batch ends, or immediately if there is none. Does not remove duplicates: callers should
/// not ask again before `target` was woken.
pub(crate) fn wake(target: Arc<dyn Wake>) {
    let now = BATCH.with_borrow_mut(|batch| match batch {
        Some(Batch::Local(buffer)) => {
            buffer.push(target);
            None
        }
        Some(Batch::Watched(buffer) | Batch::Deferred(buffer)) => buffer.push(target),
        None => Some(target),
    });
    if let Some(target) = now {
        target.wake();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};

    struct Count(AtomicUsize);
    impl Wake for Count {
        fn wake(&self) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn deferred_wakeups_are_delivered_once_even_by_the_watchdog() {
        let count = Arc::new(Count(AtomicUsize::new(0)));
        let deferred = DeferredWakeups::default();
        deferred.run(|| wake(count.clone()));
        deferred.run(|| wake(count.clone()));
        deferred.wake_all();
        deferred.wake_all();
        assert_eq!(count.0.load(Ordering::Relaxed), 2);
        run(|| deferred.run(|| wake(count.clone())));
        assert_eq!(count.0.load(Ordering::Relaxed), 3, "part of the outer batch");
        deferred.run(|| wake(count.clone()));
        let waited = std::time::Instant::now();
        while count.0.load(Ordering::Relaxed) < 4 {
            quark_testbed::keep_waiting(
                waited,
                std::time::Duration::from_secs(30),
                "the watchdog delivers deferred wake-ups",
            );
            std::thread::yield_now();
        }
        deferred.run(|| wake(count.clone()));
        drop(deferred);
        assert_eq!(count.0.load(Ordering::Relaxed), 5, "dropping it delivers the rest");
    }

    #[test]
    fn work_outside_a_batch_wakes_immediately() {
        let count = Arc::new(Count(AtomicUsize::new(0)));
        let woken = || count.0.load(Ordering::Relaxed);
        run(|| {
            wake(count.clone());
            outside_batch(|| {
                assert_eq!(woken(), 1);
                wake(count.clone());
                assert_eq!(woken(), 2);
            });
            wake(count.clone());
            assert_eq!(woken(), 2, "the outer batch continues");
        });
        assert_eq!(woken(), 3);
    }

    #[test]
    fn a_batch_delivers_wakeups_when_it_ends() {
        let count = Arc::new(Count(AtomicUsize::new(0)));
        let woken = || count.0.load(Ordering::Relaxed);
        wake(count.clone());
        assert_eq!(woken(), 1);
        run(|| {
            run(|| wake(count.clone()));
            assert_eq!(woken(), 1, "the inner batch is part of the outer");
            flush();
            assert_eq!(woken(), 2);
            wake(count.clone());
            assert_eq!(woken(), 2);
        });
        assert_eq!(woken(), 3);
    }
}
