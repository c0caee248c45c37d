//! Lets a thread of the program drive the runtime while it waits for a result, as idle workers do;
//! [`runtime_driver`](super::runtime_driver) explains why. A blocking call then changes threads neither on its way out nor on its way back.
//!
//! 1. **Only waits that follow each other at once drive.** Nobody drives between two of them, so a thread that does not come back would
//!    hold up all other work until the watchdog notices.
//! 2. **Callers give way.** If another thread has wanted to drive or has begun to wait, no caller drives for a while.
//! 3. **The runtime's tasks see nothing of the caller.** So a thread does not drive in a callback, in the context of a request, or on a
//!    small stack such as that of a fiber.

use std::future::poll_fn;
use std::sync::{Mutex, MutexGuard};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use super::drive_backoff::{DriveBackoff, MAX_WORKER_ABSENCE};
use super::runtime_driver::Driver;
use crate::process::stack;
use crate::requests::inherited_context;
use crate::wakeups;

/// The longest time for which one wait drives. After that, the runtime is free for workers again.
const MAX_DRIVE: Duration = Duration::from_millis(20);
/// The bytes of stack that a thread must have left to drive.
const NEEDED_STACK: usize = 2 << 20;

/// The recent waits of the program's threads, which decide whether the next one drives.
#[derive(Default)]
pub(super) struct WaitingCallers(Mutex<History>);

#[derive(Default)]
struct History {
    last_end: Option<Instant>,
    /// The wait that has ended last drove the runtime.
    has_driven: bool,
    backoff: DriveBackoff,
}

impl WaitingCallers {
    fn history(&self) -> MutexGuard<'_, History> {
        self.0.lock().expect("no panic while the waits are locked")
    }

    /// Drives the runtime until the result `has_arrived`, for `limit` at most. Returns false if the caller has yet to wait for the result,
    /// which it then [reports](Self::wait_has_ended).
    pub(super) fn drive_until(
        &self,
        driver: &Driver,
        limit: Duration,
        has_arrived: &mut dyn FnMut(&Context<'_>) -> bool,
    ) -> bool {
        if !self.follows_last_wait() || limit.is_zero() || !is_thread_fit() {
            return false;
        }
        let rivals = driver.rivals();
        let arrival = poll_fn(|cx| if has_arrived(cx) { Poll::Ready(()) } else { Poll::Pending });
        let in_time = async { tokio::time::timeout(limit.min(MAX_DRIVE), arrival).await.is_ok() };
        let is_done = driver.take_over().is_some_and(|guard| guard.drive_until(in_time));
        if driver.rivals() != rivals {
            self.history().backoff.extend();
            driver.request_io_thread();
        } else if is_done {
            let mut history = self.history();
            (history.has_driven, history.last_end) = (true, Some(Instant::now()));
        }
        is_done
    }

    /// Notes that a wait which did not drive has its result.
    pub(super) fn wait_has_ended(&self) {
        self.history().last_end = Some(Instant::now());
    }

    /// Returns true if a wait has just ended, and callers may drive.
    fn follows_last_wait(&self) -> bool {
        let mut history = self.history();
        let Some(absence) = history.last_end.take().map(|end| end.elapsed()) else { return false };
        if std::mem::take(&mut history.has_driven) {
            history.backoff.record(absence, MAX_WORKER_ABSENCE);
        }
        absence <= MAX_WORKER_ABSENCE && !history.backoff.is_active()
    }
}

/// Rule 3. The callbacks of event loops, and placement policies, run in a batch of wake-ups.
fn is_thread_fit() -> bool {
    wakeups::current_batch_id().is_none()
        && !inherited_context::is_in_handler()
        && tokio::runtime::Handle::try_current().is_err()
        && stack::bytes_left() >= NEEDED_STACK
}
