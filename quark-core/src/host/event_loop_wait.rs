//! Lets a host's event loop drive the runtime while it waits, as workers do;
//! [`runtime_driver`](super::runtime_driver) explains why. This raises the throughput of `async def` handlers by 7 to 24 %.
//!
//! The loop also waits for its own descriptors, timers, signals and other threads. While it drives, the runtime watches
//! the descriptor of the loop's epoll, which is readable if any descriptor of the loop is ready. The loop drives only
//! as long as messages keep arriving; otherwise it waits in its usual way, which includes watching the mailbox's
//! descriptor.

use std::future::poll_fn;
use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, PollTimeout};
use tokio::io::unix::AsyncFd;

use super::Mailbox;
use super::drive_backoff::{DriveBackoff, MAX_LOOP_ABSENCE};
use super::runtime_driver::{DriveGuard, Driver};
use crate::wakeups::{DeferredWakeups, Wake};

/// Maximum time that a loop drives without a message, and thus the longest delay of signals, which interrupt the loop's
/// usual wait but not the runtime.
const MAX_DRIVE: Duration = Duration::from_millis(20);

/// Registers the loop's descriptor with the runtime. Called in the runtime's context.
pub type RegisterFd = Box<dyn Fn() -> io::Result<AsyncFd<Arc<OwnedFd>>> + Send + Sync>;

/// The replacement for an event loop's wait.
pub struct LoopWait<T> {
    mailbox: Arc<Mailbox<T>>,
    /// Wake-ups caused by the loop's own work, delivered when the loop waits.
    deferred: DeferredWakeups,
    register_fd: RegisterFd,
    /// Readable if any descriptor of the loop is ready. Registered only while the loop drives regularly, because it
    /// also wakes other threads that drive.
    descriptors: Mutex<Option<AsyncFd<Arc<OwnedFd>>>>,
    history: Mutex<DriveHistory>,
}

/// Recent activity, which decides whether the loop may drive.
#[derive(Default)]
struct DriveHistory {
    /// Time of the last message.
    last_message: Option<Instant>,
    /// End of the last drive.
    last_drive: Option<Instant>,
    backoff: DriveBackoff,
}

/// The result of [`LoopWait::wait`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitOutcome {
    /// The loop should wait in its usual way.
    NotDriven,
    /// The loop should continue.
    Ready {
        /// The mailbox has items.
        mailbox: bool,
        /// The loop should poll its descriptors without waiting.
        descriptors: bool,
    },
}

impl<T: Send + 'static> LoopWait<T> {
    /// Creates the wait of a loop that watches the mailbox's descriptor. `register_fd` registers a descriptor with the
    /// process-wide [runtime](super::handle). That descriptor must be readable whenever any descriptor of the loop is.
    #[must_use]
    pub fn new(mailbox: Arc<Mailbox<T>>, register_fd: RegisterFd) -> Self {
        Self {
            mailbox,
            deferred: DeferredWakeups::default(),
            register_fd,
            descriptors: Mutex::default(),
            history: Mutex::default(),
        }
    }

    /// Runs part of the loop's work as a batch. Its wake-ups are delivered when the loop waits next, or after about a
    /// millisecond.
    pub fn run<R>(&self, work: impl FnOnce() -> R) -> R {
        self.deferred.run(work)
    }

    /// To be called when the loop has taken items from its mailbox.
    pub fn note_message(&self) {
        self.history().last_message = Some(Instant::now());
    }

    /// Stops watching the loop's descriptors. To be called when the loop closes.
    pub fn close(&self) {
        self.descriptors().take();
    }

    /// Waits until there is something to do, or for `limit` at most. The loop calls this on its own thread instead of
    /// waiting for its descriptors or polling them. `without_locks` must call its argument, which may block, after
    /// releasing the host's locks.
    pub fn wait(
        &self,
        limit: Option<Duration>,
        without_locks: impl FnOnce(&mut (dyn FnMut() + Send)),
    ) -> WaitOutcome {
        let Some(driver) = super::runtime::driver() else { return WaitOutcome::NotDriven };
        let now = Instant::now();
        let only_polls = limit.is_some_and(|limit| limit.is_zero()) || self.mailbox.has_items();
        let Some(guard) = self.try_drive(driver, now, only_polls) else {
            self.deferred.wake_all();
            return self.wait_without_driving(only_polls);
        };
        let (mut guard, mut descriptors) = (Some(guard), false);
        without_locks(&mut || {
            let Some(guard) = guard.take() else { return };
            descriptors = if only_polls {
                guard.drive_until(self.poll_ready())
            } else {
                let until = now + limit.map_or(MAX_DRIVE, |limit| limit.min(MAX_DRIVE));
                guard.drive_until(self.until_ready(until.into()))
            };
        });
        self.mailbox.use_polling();
        self.history().last_drive = Some(Instant::now());
        WaitOutcome::Ready { mailbox: self.mailbox.has_items(), descriptors }
    }

    fn history(&self) -> MutexGuard<'_, DriveHistory> {
        self.history.lock().expect("no panic while a loop's turns are locked")
    }

    fn descriptors(&self) -> MutexGuard<'_, Option<AsyncFd<Arc<OwnedFd>>>> {
        self.descriptors.lock().expect("no panic while a loop's descriptors are locked")
    }

    /// Returns the right to drive, if the loop may.
    fn try_drive<'a>(&self, driver: &'a Driver, now: Instant, only_polls: bool) -> Option<DriveGuard<'a>> {
        let mut history = self.history();
        let last_drive = history.last_drive.take();
        if let Some(last_drive) = last_drive {
            history.backoff.record(now.duration_since(last_drive), MAX_LOOP_ABSENCE);
        }
        let is_busy_now =
            history.last_message.is_some_and(|last_message| now.duration_since(last_message) < MAX_DRIVE);
        let may_drive = is_busy_now && !history.backoff.is_active();
        drop(history);
        if !(may_drive && self.watch_descriptors(driver)) {
            self.close();
            if last_drive.is_some() {
                driver.request_io_thread();
            }
            return None;
        }
        if only_polls {
            return driver.try_acquire();
        }
        // The driving thread may stop at any moment and then wakes the loop through the mailbox's descriptor.
        self.mailbox.use_descriptor();
        driver.acquire(Arc::new(WakeLoop(self.mailbox.clone())))
    }

    /// Registers the loop's descriptor if necessary. Returns false if that fails.
    fn watch_descriptors(&self, driver: &Driver) -> bool {
        let mut descriptors = self.descriptors();
        if descriptors.is_none() {
            let _within = driver.handle().enter();
            *descriptors = (self.register_fd)().ok();
        }
        descriptors.is_some()
    }

    fn wait_without_driving(&self, only_polls: bool) -> WaitOutcome {
        if !only_polls {
            if !self.mailbox.use_descriptor() {
                return WaitOutcome::NotDriven;
            }
            self.mailbox.use_polling();
        }
        WaitOutcome::Ready { mailbox: self.mailbox.has_items(), descriptors: true }
    }

    /// Runs the tasks that are ready. Returns true if a descriptor of the loop is ready.
    async fn poll_ready(&self) -> bool {
        self.deferred.wake_all();
        tokio::task::yield_now().await;
        poll_fn(|cx| Poll::Ready(self.has_descriptors(cx))).await
    }

    /// Waits until the loop has something to do. Returns true if a descriptor of the loop is ready.
    async fn until_ready(&self, until: tokio::time::Instant) -> bool {
        self.deferred.wake_all();
        let mut over = std::pin::pin!(tokio::time::sleep_until(until));
        poll_fn(|cx| {
            let has_items = self.mailbox.use_waker(cx);
            let descriptors = self.has_descriptors(cx);
            if descriptors || has_items {
                return Poll::Ready(descriptors);
            }
            over.as_mut().poll(cx).map(|()| false)
        })
        .await
    }

    /// Returns true if a descriptor of the loop is ready, otherwise registers for a wake-up.
    fn has_descriptors(&self, cx: &mut Context<'_>) -> bool {
        let descriptors = self.descriptors();
        let Some(descriptors) = &*descriptors else { return true };
        loop {
            match descriptors.poll_read_ready(cx) {
                Poll::Pending => return false,
                Poll::Ready(Err(_)) => return true,
                // The runtime learns when a descriptor becomes ready, but not when it no longer is.
                Poll::Ready(Ok(mut ready)) => {
                    if is_readable(ready.get_inner()) {
                        return true;
                    }
                    ready.clear_ready();
                }
            }
        }
    }
}

fn is_readable(descriptor: &OwnedFd) -> bool {
    let mut poll_fds = [PollFd::new(descriptor.as_fd(), PollFlags::POLLIN)];
    // An error counts as readable, so that the loop's own poll reports it.
    !matches!(nix::poll::poll(&mut poll_fds, PollTimeout::ZERO), Ok(0))
}

/// Wakes a loop that may drive now.
struct WakeLoop<T>(Arc<Mailbox<T>>);

impl<T: Send + 'static> Wake for WakeLoop<T> {
    fn wake(&self) {
        self.0.request_wake();
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::os::fd::BorrowedFd;
    use std::os::unix::net::UnixStream;
    use std::thread;

    use tokio::io::Interest;

    use super::*;

    /// Limit for waits in tests, so that a lost wake-up fails the test.
    const LIMIT: Duration = Duration::from_secs(30);

    /// An event loop with a mailbox and a descriptor of its own.
    struct Loop {
        wait: LoopWait<u32>,
        own: UnixStream,
    }

    /// The findings of one round of the loop.
    #[derive(Debug, PartialEq, Eq)]
    struct Round {
        items: Vec<u32>,
        own: bool,
    }

    impl Loop {
        /// Creates a loop, and the other end of its own descriptor.
        fn with_others() -> (Self, UnixStream) {
            crate::host::handle().unwrap();
            let (own, others) = UnixStream::pair().unwrap();
            own.set_nonblocking(true).unwrap();
            let watched = Arc::new(OwnedFd::from(own.try_clone().unwrap()));
            let register_fd = move || {
                // SAFETY: the descriptor stays open until it is deregistered.
                let watched = unsafe { AsyncFd::register_with_interest(watched.clone(), Interest::READABLE) };
                watched.map_err(|error| error.into_parts().1)
            };
            let wait = LoopWait::new(Mailbox::new().unwrap(), Box::new(register_fd));
            (Self { wait, own }, others)
        }

        fn mailbox(&self) -> Arc<Mailbox<u32>> {
            self.wait.mailbox.clone()
        }

        /// Makes the loop busy or idle. A busy loop drives while it waits, an idle one waits in the usual way.
        fn is_busy(&self, busy: bool) {
            self.wait.history().last_message = busy.then(|| Instant::now() + LIMIT);
        }

        /// Waits and takes up to three items.
        fn round(&self) -> Round {
            let poll_for = |limit: Duration| {
                // SAFETY: the descriptor belongs to the mailbox, which outlives this.
                let mailbox = unsafe { BorrowedFd::borrow_raw(self.wait.mailbox.descriptor()) };
                let poll_fd = |fd| PollFd::new(fd, PollFlags::POLLIN);
                let mut poll_fds = [poll_fd(mailbox), poll_fd(self.own.as_fd())];
                let limit = PollTimeout::try_from(limit).unwrap();
                assert!(
                    nix::poll::poll(&mut poll_fds, limit).unwrap() > 0 || limit == PollTimeout::ZERO,
                    "no event within {LIMIT:?}"
                );
                poll_fds.map(|fd| fd.any().unwrap())
            };
            let [mailbox, own] = match self.wait.wait(None, |drive| drive()) {
                WaitOutcome::NotDriven => poll_for(LIMIT),
                WaitOutcome::Ready { mailbox, descriptors } => {
                    [mailbox, descriptors && poll_for(Duration::ZERO)[1]]
                }
            };
            Round { items: if mailbox { self.wait.mailbox.take_at_most(3) } else { Vec::new() }, own }
        }

        /// Returns the first round that finds anything.
        fn next(&self) -> Round {
            let begun = Instant::now();
            loop {
                let found = self.round();
                if found.own || !found.items.is_empty() {
                    return found;
                }
                quark_testbed::keep_waiting(begun, LIMIT, "an event arrives");
            }
        }
    }

    fn soon(work: impl FnOnce() + Send + 'static) {
        thread::spawn(move || {
            thread::sleep(Duration::from_millis(2));
            work();
        });
    }

    #[test]
    fn events_from_every_source_end_the_wait() {
        for busy in [false, true] {
            let (event_loop, others) = Loop::with_others();
            let came = |items: &[u32], own| {
                event_loop.is_busy(busy);
                assert_eq!(event_loop.next(), Round { items: items.to_vec(), own }, "busy: {busy}");
            };
            let mailbox = event_loop.mailbox();
            crate::host::handle().unwrap().spawn(async move {
                tokio::time::sleep(Duration::from_millis(2)).await;
                mailbox.push(1);
            });
            came(&[1], false);
            let mailbox = event_loop.mailbox();
            soon(move || mailbox.push(2));
            came(&[2], false);
            let mut writer = others.try_clone().unwrap();
            soon(move || writer.write_all(&[0; 2]).unwrap());
            for _ in 0..2 {
                came(&[], true);
                // The descriptor stays ready while unread bytes are left.
                assert_eq!((&event_loop.own).read(&mut [0]).unwrap(), 1);
            }
            let mailbox = event_loop.mailbox();
            (3..8).for_each(|item| mailbox.push(item));
            came(&[3, 4, 5], false);
            came(&[6, 7], false);
        }
    }

    #[test]
    fn an_item_ends_a_drive_early() {
        let (event_loop, _others) = Loop::with_others();
        // Every wait ends by itself after a while, so this looks for one that ended earlier.
        let is_woken = || {
            event_loop.is_busy(true);
            let mailbox = event_loop.mailbox();
            soon(move || mailbox.push(1));
            let begun = Instant::now();
            let found = event_loop.round();
            let was_early = begun.elapsed() < MAX_DRIVE && event_loop.wait.history().last_drive.is_some();
            if found.items.is_empty() {
                event_loop.next();
                return false;
            }
            was_early
        };
        assert!((0..200).any(|_| is_woken()));
    }

    #[test]
    fn only_a_busy_loop_drives() {
        let (event_loop, _others) = Loop::with_others();
        assert_eq!(event_loop.wait.wait(None, |drive| drive()), WaitOutcome::NotDriven);
        let begun = Instant::now();
        // The I/O thread yields and wakes the loop through the mailbox; other tests may be driving too.
        while event_loop.wait.history().last_drive.is_none() {
            event_loop.is_busy(true);
            event_loop.wait.wait(Some(Duration::from_millis(1)), |drive| drive());
            quark_testbed::keep_waiting(begun, LIMIT, "the loop gets to drive");
        }
        event_loop.is_busy(false);
        assert_eq!(event_loop.wait.wait(None, |drive| drive()), WaitOutcome::NotDriven);
    }

    #[test]
    fn no_item_is_lost_when_the_loop_changes_its_way_of_waiting() {
        const EACH: u32 = 10_000;
        let (event_loop, _others) = Loop::with_others();
        let pushing = [false, true].map(|batched| {
            let mailbox = event_loop.mailbox();
            thread::spawn(move || {
                for some in 0..EACH / 10 {
                    let push = || (0..10).for_each(|item| mailbox.push(some * 10 + item));
                    match batched {
                        true => crate::wakeups::run(push),
                        false => push(),
                    }
                    // Gives the loop a chance to wait.
                    thread::sleep(Duration::from_micros(10));
                }
            })
        });
        let (mut seen, mut rounds) = (0, 0);
        while seen < 2 * EACH {
            rounds += 1;
            event_loop.is_busy(rounds % 7 < 4);
            seen += u32::try_from(event_loop.next().items.len()).unwrap();
        }
        pushing.into_iter().for_each(|thread| thread.join().unwrap());
        assert!(event_loop.wait.mailbox.take().is_empty());
    }
}
