//! A queue from any thread to a host's event loop, with a descriptor that becomes readable when the queue is no longer
//! empty. One wake-up covers all queued items. A loop that uses [`LoopWait`](super::LoopWait) is woken without the
//! descriptor while it drives the runtime.

use std::collections::VecDeque;
use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsRawFd as _, RawFd};
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Context;

use futures_util::task::AtomicWaker;

use crate::wakeups::{self, Wake};

/// The loop watches the descriptor.
const BY_DESCRIPTOR: u8 = 0;
/// The loop checks the queue itself before it waits.
const BY_POLLING: u8 = 1;
/// The loop drives the runtime and is woken through `waker`.
const BY_WAKER: u8 = 2;

/// A queue with a descriptor for polling. It has no limit of its own: the inbox limits the number of requests, and the
/// table of pending calls limits the number of replies.
pub struct Mailbox<T> {
    items: Mutex<VecDeque<T>>,
    /// True if the loop has been woken, or is about to be.
    wakeup_pending: AtomicBool,
    /// True after the mailbox was closed.
    closed: AtomicBool,
    /// [`BY_DESCRIPTOR`], [`BY_POLLING`] or [`BY_WAKER`].
    wake_mode: AtomicU8,
    /// Wakes a loop that drives the runtime.
    waker: AtomicWaker,
    /// The bytes that were written to the descriptor, or are about to be, and have not been read.
    unread: AtomicUsize,
    reader: UnixStream,
    writer: UnixStream,
}

impl<T: Send + 'static> Mailbox<T> {
    /// Creates an empty mailbox.
    ///
    /// # Errors
    /// The system's error if it has no descriptors left.
    pub fn new() -> io::Result<Arc<Self>> {
        let (reader, writer) = UnixStream::pair()?;
        reader.set_nonblocking(true)?;
        writer.set_nonblocking(true)?;
        Ok(Arc::new(Self {
            items: Mutex::default(),
            wakeup_pending: AtomicBool::new(false),
            closed: AtomicBool::new(false),
            wake_mode: AtomicU8::new(BY_DESCRIPTOR),
            waker: AtomicWaker::new(),
            unread: AtomicUsize::new(0),
            reader,
            writer,
        }))
    }

    /// Returns the descriptor, which is readable if [`take`](Self::take) has items. The mailbox owns it.
    #[must_use]
    pub fn descriptor(&self) -> RawFd {
        self.reader.as_raw_fd()
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<T>> {
        self.items.lock().expect("no panic while a mailbox is locked")
    }

    /// Appends an item, from any thread. Drops it if the mailbox is closed.
    pub fn push(self: &Arc<Self>, item: T) {
        let mut items = self.lock();
        if self.closed.load(Ordering::Relaxed) {
            drop(items);
            return drop(item);
        }
        items.push_back(item);
        drop(items);
        if !self.wakeup_pending.swap(true, Ordering::AcqRel) {
            wakeups::wake(self.clone());
        }
    }

    /// Wakes the loop without a new item, because it has items left to handle or may drive the runtime now.
    pub fn request_wake(&self) {
        // Signals even if a wake-up is pending, because a pending wake-up has no effect if its items have been taken in
        // the meantime.
        self.wakeup_pending.store(true, Ordering::SeqCst);
        self.signal();
    }

    fn signal(&self) {
        match self.wake_mode.load(Ordering::SeqCst) {
            BY_POLLING => {}
            BY_WAKER => self.waker.wake(),
            _ => {
                // Counted first, because the write may hand this core to the loop. That would then spin on a byte that it does not read.
                self.unread.fetch_add(1, Ordering::AcqRel);
                // A full buffer means that the descriptor is readable already.
                if (&self.writer).write(&[1]).is_err() {
                    self.unread.fetch_sub(1, Ordering::AcqRel);
                }
            }
        }
    }

    /// Suspends wake-ups; the loop calls [`has_items`](Self::has_items) before it waits.
    pub(super) fn use_polling(&self) {
        self.wake_mode.store(BY_POLLING, Ordering::SeqCst);
    }

    /// Wakes the loop through the descriptor from now on. Returns true if there are items already.
    pub(super) fn use_descriptor(&self) -> bool {
        self.set_wake_mode(BY_DESCRIPTOR)
    }

    /// Wakes the driving loop through `cx` from now on. Returns true if there are items already.
    pub(super) fn use_waker(&self, cx: &Context<'_>) -> bool {
        self.waker.register(cx.waker());
        self.set_wake_mode(BY_WAKER)
    }

    fn set_wake_mode(&self, mode: u8) -> bool {
        self.wake_mode.store(mode, Ordering::SeqCst);
        // Items whose wake-up was suppressed by the old mode are found here.
        self.wakeup_pending.store(false, Ordering::SeqCst);
        self.has_items()
    }

    pub(super) fn has_items(&self) -> bool {
        !self.lock().is_empty()
    }

    /// Closes the mailbox and returns the queued items. Later items are dropped.
    #[must_use]
    pub fn close(&self) -> Vec<T> {
        let mut items = self.lock();
        self.closed.store(true, Ordering::Relaxed);
        std::mem::take(&mut *items).into()
    }

    /// Returns true once it is [closed](Self::close).
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Relaxed)
    }

    /// Takes all items, in order. The descriptor is not readable until the next push.
    pub fn take(&self) -> Vec<T> {
        // Cleared before taking the items: one that arrives in between causes at worst a superfluous wake-up.
        while self.unread.load(Ordering::Acquire) > 0
            && let Ok(read @ 1..) = (&self.reader).read(&mut [0; 16])
        {
            self.unread.fetch_sub(read, Ordering::AcqRel);
        }
        self.wakeup_pending.store(false, Ordering::Release);
        std::mem::take(&mut *self.lock()).into()
    }

    /// Takes at most `max` items. The descriptor stays readable while others are left. For loops woken by the
    /// descriptor.
    pub fn take_at_most(&self, max: usize) -> Vec<T> {
        let mut items = self.lock();
        if items.len() > max {
            return items.drain(..max).collect();
        }
        drop(items);
        self.take()
    }

    /// Takes the items that match, in order, and leaves the others.
    pub fn take_all(&self, is_wanted: impl Fn(&T) -> bool) -> Vec<T> {
        let mut items = self.lock();
        let (wanted, others): (Vec<T>, _) = items.drain(..).partition(is_wanted);
        items.extend(others);
        wanted
    }

    /// Takes items from the front as long as they match, in order. For a thread that has pushed items in a batch and
    /// can handle them itself: if no items are left, the batch causes no wake-up.
    pub fn take_first(&self, is_wanted: impl Fn(&T) -> bool) -> Vec<T> {
        let mut items = self.lock();
        let wanted = items.iter().take_while(|item| is_wanted(item)).count();
        items.drain(..wanted).collect()
    }
}

impl<T: Send + 'static> Wake for Mailbox<T> {
    fn wake(&self) {
        let items = self.lock();
        if items.is_empty() {
            // The items were taken in the meantime. The next push triggers a new wake-up.
            return self.wakeup_pending.store(false, Ordering::Release);
        }
        drop(items);
        self.signal();
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsFd as _;

    use nix::poll::{PollFd, PollFlags};

    use super::*;

    #[test]
    fn a_loop_that_is_faster_than_its_waker_clears_the_descriptor() {
        let mailbox = Mailbox::new().unwrap();
        let is_readable = |limit: u16| {
            let mut descriptors = [PollFd::new(mailbox.reader.as_fd(), PollFlags::POLLIN)];
            nix::poll::poll(&mut descriptors, limit).unwrap() > 0
        };
        let (pusher, (go, items)) = (mailbox.clone(), std::sync::mpsc::channel());
        std::thread::spawn(move || items.iter().for_each(|item| pusher.push(item)));
        for item in 0..5_000 {
            go.send(item).unwrap();
            assert!(is_readable(30_000));
            assert_eq!(mailbox.take(), [item]);
            assert!(!is_readable(0), "the loop would spin after item {item}");
        }
    }

    #[test]
    fn one_wakeup_covers_all_items() {
        let mailbox = Mailbox::new().unwrap();
        wakeups::run(|| (0..100).for_each(|i| mailbox.push(i)));
        mailbox.push(100);
        assert_eq!(mailbox.take(), (0..=100).collect::<Vec<_>>());
        assert_eq!((&mailbox.reader).read(&mut [0]).unwrap_err().kind(), io::ErrorKind::WouldBlock);
        mailbox.push(7);
        assert_eq!((&mailbox.reader).read(&mut [0]).unwrap(), 1);
        assert_eq!(mailbox.close(), [7]);
        mailbox.push(8);
        assert!(mailbox.take().is_empty());
    }

    #[test]
    fn the_descriptor_stays_readable_while_items_are_left() {
        let mailbox = Mailbox::new().unwrap();
        (0..5).for_each(|i| mailbox.push(i));
        let mut taken = Vec::new();
        for max in [2, 2, 2] {
            assert_eq!((&mailbox.reader).read(&mut [0]).unwrap(), 1, "the descriptor is readable");
            mailbox.request_wake();
            taken.extend(mailbox.take_at_most(max));
        }
        assert_eq!(taken, [0, 1, 2, 3, 4]);
        assert_eq!((&mailbox.reader).read(&mut [0]).unwrap_err().kind(), io::ErrorKind::WouldBlock);
    }

    #[test]
    fn items_taken_by_the_pushing_thread_cause_no_wakeup() {
        let mailbox = Mailbox::new().unwrap();
        let is_quiet = || (&mailbox.reader).read(&mut [0]).is_err();
        wakeups::run(|| {
            (1..=3).for_each(|i| mailbox.push(i));
            assert_eq!(mailbox.take_first(|item| *item < 3), [1, 2]);
            assert_eq!(mailbox.take_first(|_| true), [3]);
        });
        assert!(is_quiet());
        wakeups::run(|| {
            (1..=3).for_each(|i| mailbox.push(i));
            assert_eq!(mailbox.take_first(|item| *item != 2), [1]);
        });
        assert!(!is_quiet(), "the remaining items cause a wake-up");
        assert_eq!(mailbox.take(), [2, 3]);
        mailbox.request_wake();
        assert!(!is_quiet(), "an explicit wake works without items");
        assert!(mailbox.take().is_empty());
        wakeups::run(|| {
            mailbox.push(4);
            assert_eq!(mailbox.take_first(|_| true), [4]);
            mailbox.request_wake();
        });
        assert!(!is_quiet(), "an explicit wake works while another wake-up is pending");
    }
}
