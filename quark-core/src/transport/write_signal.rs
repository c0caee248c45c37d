//! Decides when a link's writer polls for new messages.
//!
//! Producers request a wake-up, which an open batch (see [`wakeups`]) delays until its end. A writer that is polled for
//! other reasons waits for that wake-up too. Otherwise it would take messages a few at a time while more are being
//! produced, each time at the cost of a write.

use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};
use std::task::Context;

use futures_util::task::AtomicWaker;

use crate::wakeups;

/// No wake-up was requested since the last poll.
const IDLE: u8 = 0;
/// A wake-up was requested but not delivered.
const REQUESTED: u8 = 1;
/// The writer was woken and has not polled since.
const NOTIFIED: u8 = 2;

#[derive(Default)]
pub(super) struct WriteSignal {
    state: AtomicU8,
    /// The batch that last delayed a wake-up, or 0; reset on each poll.
    batch: AtomicUsize,
    waker: AtomicWaker,
}

impl WriteSignal {
    /// Announces new messages. Returns `true` if the caller must schedule a call to [`notify`](Self::notify).
    /// Returns `false` if the writer has been woken or the current batch already holds a wake-up for it. A wake-up
    /// held by another batch does not count, because it may come too late.
    ///
    /// Messages must be added under a lock that the writer takes after [`should_poll`](Self::should_poll) has
    /// returned `true`.
    pub(super) fn request(&self) -> bool {
        let current_batch = wakeups::current_batch_id().map_or(0, usize::from);
        match self.state.load(Ordering::Acquire) {
            NOTIFIED => return false,
            REQUESTED if current_batch != 0 && self.batch.load(Ordering::Relaxed) == current_batch => {
                return false;
            }
            _ => {}
        }
        // Unchanged if the writer was woken in the meantime: it will poll anyway.
        let is_new = self.state.fetch_max(REQUESTED, Ordering::AcqRel) != NOTIFIED;
        if is_new {
            self.batch.store(current_batch, Ordering::Relaxed);
        }
        is_new
    }

    /// Wakes the writer. No effect if it has polled since the request or was already woken.
    pub(super) fn notify(&self) {
        if self.state.compare_exchange(REQUESTED, NOTIFIED, Ordering::AcqRel, Ordering::Relaxed).is_ok() {
            self.waker.wake();
        }
    }

    /// Returns `true` if the writer should poll now. If not, it will be woken. `has_more` says that the last
    /// poll left messages behind.
    pub(super) fn should_poll(&self, cx: &Context<'_>, has_more: bool) -> bool {
        self.waker.register(cx.waker());
        if self.state.load(Ordering::Acquire) == REQUESTED {
            return has_more;
        }
        self.batch.store(0, Ordering::Relaxed);
        self.state.store(IDLE, Ordering::Release);
        true
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::future::poll_fn;
    use std::sync::{Arc, Mutex};
    use std::task::{Poll, Waker};
    use std::time::Duration;

    use super::*;
    use crate::wakeups::Wake;

    #[derive(Default)]
    struct TestQueue {
        signal: WriteSignal,
        items: Mutex<VecDeque<usize>>,
    }

    impl Wake for TestQueue {
        fn wake(&self) {
            self.signal.notify();
        }
    }

    impl TestQueue {
        fn put(self: &Arc<Self>, item: usize) {
            self.items.lock().unwrap().push_back(item);
            if self.signal.request() {
                wakeups::wake(self.clone());
            }
        }

        /// Takes up to three items if the signal allows it.
        fn take(&self, cx: &Context<'_>, has_more: &mut bool) -> Vec<usize> {
            if !self.signal.should_poll(cx, *has_more) {
                return Vec::new();
            }
            let mut items = self.items.lock().unwrap();
            let some = items.len().min(3);
            let taken = items.drain(..some).collect();
            *has_more = !items.is_empty();
            taken
        }
    }

    #[test]
    fn messages_of_a_batch_are_taken_after_its_end() {
        let (queue, cx, mut has_more) =
            (Arc::<TestQueue>::default(), Context::from_waker(Waker::noop()), false);
        assert!(queue.take(&cx, &mut has_more).is_empty());
        wakeups::run(|| {
            (0..4).for_each(|item| queue.put(item));
            assert!(queue.take(&cx, &mut has_more).is_empty());
        });
        assert_eq!(queue.take(&cx, &mut has_more), [0, 1, 2]);
        wakeups::run(|| {
            queue.put(4);
            assert_eq!(queue.take(&cx, &mut has_more), [3, 4], "earlier messages are still taken");
            queue.put(5);
            assert!(queue.take(&cx, &mut has_more).is_empty());
        });
        assert_eq!(queue.take(&cx, &mut has_more), [5]);
    }

    #[test]
    fn a_batch_delays_one_wake_up_and_none_of_other_threads() {
        let (queue, cx, mut has_more) =
            (Arc::<TestQueue>::default(), Context::from_waker(Waker::noop()), false);
        wakeups::run(|| {
            assert!(queue.signal.request() && !queue.signal.request());
            assert!(queue.take(&cx, &mut has_more).is_empty());
            std::thread::scope(|scope| scope.spawn(|| queue.put(7)).join()).unwrap();
            assert_eq!(queue.take(&cx, &mut has_more), [7]);
        });
    }

    #[test]
    fn no_message_is_lost_with_concurrent_producers() {
        const EACH: usize = if cfg!(miri) { 30 } else { 20_000 };
        let queue = Arc::<TestQueue>::default();
        let put = |how: fn(&mut dyn FnMut())| {
            let queue = queue.clone();
            std::thread::spawn(move || {
                for some in 0..EACH / 10 {
                    how(&mut || (0..10).for_each(|item| queue.put(some * 10 + item)));
                }
            })
        };
        let putting =
            [put(|work| work()), put(|work| wakeups::run(work)), put(|work| wakeups::run_foreign(work))];
        let (mut seen, mut has_more) = (0, false);
        let taking = poll_fn(|cx| {
            loop {
                match queue.take(cx, &mut has_more).len() {
                    0 if seen == 3 * EACH => return Poll::Ready(()),
                    0 => return Poll::Pending,
                    some => seen += some,
                }
            }
        });
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let ended = runtime.block_on(async { tokio::time::timeout(Duration::from_secs(60), taking).await });
        putting.into_iter().for_each(|thread| thread.join().unwrap());
        assert!(ended.is_ok(), "{seen} of {}", 3 * EACH);
    }
}
