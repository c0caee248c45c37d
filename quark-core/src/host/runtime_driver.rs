//! Decides which thread drives the runtime, that is, runs its tasks. One thread does so at a time; threads take turns.
//!
//! The largest part of a message's cost is its hand-over from the thread that read it to another core. So an idle
//! worker drives the runtime itself, stops driving to run the callbacks for received messages, and then drives again.
//! The program's code never runs inside the runtime. The I/O thread, `quark-io`, takes over if no worker may drive, if
//! a callback blocks in a call into Quark, or if the [watchdog](crate::wakeups) finds in two consecutive checks that no
//! thread drives.

use std::cell::Cell;
use std::future::poll_fn;
use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::task::{Context, Poll};

use tokio::runtime::{Handle, Runtime};
use tokio::sync::Notify;

use crate::process::{signal_masks, threads};
use crate::types::error::{Error, ErrorKind, Result};
use crate::wakeups::{self, Wake};

#[derive(Clone, Copy, PartialEq, Eq)]
enum CurrentDriver {
    Nobody,
    IoThread,
    HostThread,
}

struct DriverState {
    current: CurrentDriver,
    /// The I/O thread should start driving.
    io_thread_requested: bool,
    /// Number of times that a thread has stopped driving.
    releases: u64,
    /// The value of `releases` at the last check of the watchdog.
    releases_at_last_check: u64,
    /// Host threads waiting to take over from the I/O thread.
    candidates: Vec<Arc<dyn Wake>>,
}

/// The runtime, and the record of which thread drives it.
pub(super) struct Driver {
    runtime: Runtime,
    state: Mutex<DriverState>,
    io_thread_wakeup: Condvar,
    /// Asks the I/O thread to stop driving.
    io_thread_yield: Notify,
}

impl Driver {
    /// Creates the runtime and starts the I/O thread. Both live as long as the process.
    ///
    /// # Errors
    /// `OVERLOADED` if the system refuses the thread; `INTERNAL` if it refuses a descriptor.
    pub(super) fn start() -> Result<Arc<Self>> {
        let failed = |error: io::Error| Error::new(ErrorKind::Internal, format!("no runtime: {error}"));
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        // Applies to threads for blocking tasks, which also run the program's callback for credentials.
        runtime.thread_stack_size(threads::program_stack_size()).on_thread_start(signal_masks::block_signals);
        let driver = Arc::new(Self {
            runtime: runtime.enable_all().build().map_err(failed)?,
            state: Mutex::new(DriverState {
                current: CurrentDriver::Nobody,
                io_thread_requested: true,
                releases: 0,
                releases_at_last_check: 0,
                candidates: Vec::new(),
            }),
            io_thread_wakeup: Condvar::new(),
            io_thread_yield: Notify::new(),
        });
        let io_thread = driver.clone();
        threads::start("quark-io", move || io_thread.run_io_thread())?;
        Ok(driver)
    }

    pub(super) fn handle(&self) -> &Handle {
        self.runtime.handle()
    }

    fn lock(&self) -> MutexGuard<'_, DriverState> {
        self.state.lock().expect("no panic while the driver is locked")
    }

    fn run_io_thread(&self) {
        loop {
            let waits = |state: &mut DriverState| {
                state.current != CurrentDriver::Nobody || !state.io_thread_requested
            };
            let mut state = self
                .io_thread_wakeup
                .wait_while(self.lock(), waits)
                .expect("no panic while the driver is locked");
            state.current = CurrentDriver::IoThread;
            state.io_thread_requested = false;
            drop(state);
            DriveGuard(self).drive_until(self.io_thread_yield.notified());
        }
    }

    fn release(&self) {
        let mut state = self.lock();
        state.current = CurrentDriver::Nobody;
        state.releases += 1;
        let candidates = std::mem::take(&mut state.candidates);
        drop(state);
        candidates.into_iter().for_each(|candidate| candidate.wake());
        if !wakeups::alert_watchdog() {
            // Without the watchdog, nothing would notice that no thread drives the runtime.
            self.request_io_thread();
        }
    }

    /// Lets a host thread drive if no thread does. If the I/O thread drives, asks it to stop; `worker` is woken when it
    /// has stopped.
    pub(super) fn acquire(&self, worker: Arc<dyn Wake>) -> Option<DriveGuard<'_>> {
        let mut state = self.lock();
        match state.current {
            CurrentDriver::Nobody => Some(self.grant(&mut state)),
            CurrentDriver::IoThread => {
                state.candidates.push(worker);
                if state.candidates.len() == 1 {
                    self.io_thread_yield.notify_one();
                }
                None
            }
            CurrentDriver::HostThread => None,
        }
    }

    /// Lets a host thread drive, but only if no thread does.
    pub(super) fn try_acquire(&self) -> Option<DriveGuard<'_>> {
        let mut state = self.lock();
        let is_free = state.current == CurrentDriver::Nobody;
        is_free.then(|| self.grant(&mut state))
    }

    fn grant(&self, state: &mut DriverState) -> DriveGuard<'_> {
        state.current = CurrentDriver::HostThread;
        state.io_thread_requested = false;
        DriveGuard(self)
    }

    /// Asks the I/O thread to drive, unless another thread does.
    pub(super) fn request_io_thread(&self) {
        let mut state = self.lock();
        if state.current == CurrentDriver::Nobody && !std::mem::replace(&mut state.io_thread_requested, true)
        {
            self.io_thread_wakeup.notify_one();
        }
    }

    /// Called by the watchdog. Returns true if no thread drives the runtime. Asks the I/O thread to drive if no
    /// thread has driven since the last check.
    pub(super) fn check_idle(&self) -> bool {
        let mut state = self.lock();
        let nobody = state.current == CurrentDriver::Nobody;
        let idle_since_last_check = state.releases_at_last_check == state.releases;
        state.releases_at_last_check = state.releases;
        drop(state);
        if nobody && idle_since_last_check {
            self.request_io_thread();
        }
        nobody
    }
}

/// The right to drive the runtime, released on drop.
pub(super) struct DriveGuard<'a>(&'a Driver);

impl Drop for DriveGuard<'_> {
    fn drop(&mut self) {
        wakeups::set_driving(false);
        self.0.release();
    }
}

impl DriveGuard<'_> {
    /// Drives the runtime until the future `is_over` completes, and returns its output. The runtime polls the future.
    pub(super) fn drive_until<T>(self, is_over: impl Future<Output = T>) -> T {
        wakeups::set_driving(true);
        // If this thread drives within a batch, wake-ups by the runtime must not wait for the end of that batch.
        wakeups::outside_batch(|| self.0.runtime.block_on(is_over))
    }

    /// Runs `first` inside the runtime, then drives until `is_over` returns true. `is_over` is called again whenever
    /// its context is woken.
    pub(super) fn drive(self, first: impl FnOnce(), is_over: impl Fn(&Context<'_>) -> bool) {
        let mut first = Some(first);
        self.drive_until(poll_fn(|cx| {
            if let Some(first) = first.take() {
                first();
            }
            if is_over(cx) { Poll::Ready(()) } else { Poll::Pending }
        }));
    }

    /// Runs `first` inside the runtime, then all tasks that are ready.
    pub(super) fn drive_once(self, first: impl FnOnce()) {
        let again = Cell::new(false);
        self.drive(first, |cx| {
            cx.waker().wake_by_ref();
            again.replace(true)
        });
    }
}
