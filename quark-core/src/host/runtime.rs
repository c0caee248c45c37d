//! The process-wide runtime for programs in other languages. A forked child cannot use its parent's runtime.
//!
//! The runtime is single-threaded, because a pool of threads is slower and spends more CPU time on wake-ups.

mod blocking_calls;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};

use once_cell::sync::OnceCell;
use tokio::runtime::Handle;

pub use self::blocking_calls::{ResultSender, Waiter, check_may_block, result_channel, run};
use super::runtime_driver::Driver;
use crate::process::fork::{PerProcess, is_forked};
use crate::types::error::{Error, ErrorKind, Result};

struct HostRuntime {
    pid: u32,
    driver: Arc<Driver>,
}

static RUNTIME: PerProcess<OnceCell<HostRuntime>> = PerProcess::new();
/// True if the fork hook runs in each forked child. Otherwise every check compares process ids, at the cost of a system
/// call.
static FORK_HOOK_INSTALLED: AtomicBool = AtomicBool::new(false);

impl HostRuntime {
    fn start() -> Result<Self> {
        let pid = std::process::id();
        // A forked child inherits the state of the random number generator but needs different numbers.
        fastrand::seed(fastrand::u64(..) ^ u64::from(pid));
        crate::wakeups::set_driver_check(|| driver().is_some_and(Driver::check_idle));
        Ok(Self { pid, driver: Driver::start()? })
    }

    fn belongs_to_parent(&self) -> bool {
        if FORK_HOOK_INSTALLED.load(Ordering::Relaxed) { is_forked() } else { self.pid != std::process::id() }
    }
}

fn host_runtime() -> Result<&'static HostRuntime> {
    let host_runtime = RUNTIME.get().get_or_try_init(HostRuntime::start)?;
    if !host_runtime.belongs_to_parent() {
        return Ok(host_runtime);
    }
    Err(Error::new(
        ErrorKind::NotRunning,
        "Quark ran when this process was forked and does not run in the child; start it after the fork, or use spawn",
    ))
}

/// Returns the process-wide runtime, starting it on first use.
///
/// # Errors
/// `NOT_RUNNING` in a child that was forked while Quark was running; `OVERLOADED` if the system refuses the thread.
pub fn handle() -> Result<&'static Handle> {
    host_runtime().map(|host_runtime| host_runtime.driver.handle())
}

/// Returns the driver; `None` before the runtime was started and in a forked child.
pub(super) fn driver() -> Option<&'static Driver> {
    if is_forked() { None } else { RUNTIME.get().get().map(|host_runtime| &*host_runtime.driver) }
}

/// Asks the I/O thread to drive the runtime, unless another thread does.
pub(super) fn request_io_thread() {
    if let Some(driver) = driver() {
        driver.request_io_thread();
    }
}

/// Checks that Quark can run in this process.
///
/// # Errors
/// `NOT_RUNNING` in a child that was forked while Quark was running.
pub fn check_fork() -> Result<()> {
    match RUNTIME.get().get() {
        Some(host_runtime) if host_runtime.belongs_to_parent() => self::host_runtime().map(drop),
        _ => Ok(()),
    }
}

/// Declares that [`after_fork_in_child`](super::after_fork_in_child) runs in each child forked from now on,
/// which makes fork checks cheaper.
pub fn fork_hook_installed() {
    FORK_HOOK_INSTALLED.store(true, Ordering::Relaxed);
}

/// The result of [`poll_once`].
pub enum Polled<T, F> {
    /// The future completed.
    Ready(T),
    /// The future must be driven further, by the runtime.
    Pending(Pin<Box<F>>),
}

/// Polls a future once on the calling thread, which saves two thread switches if the future completes at once.
///
/// # Errors
/// `NOT_RUNNING` in a forked child.
pub fn poll_once<F: Future>(future: F) -> Result<Polled<F::Output, F>> {
    let mut future = Box::pin(future);
    let _within = handle()?.enter();
    Ok(match future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => Polled::Ready(output),
        Poll::Pending => Polled::Pending(future),
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn poll_once_runs_a_future_on_the_calling_thread_until_it_waits() {
        fn thread() -> std::thread::ThreadId {
            std::thread::current().id()
        }
        let here = thread();
        assert!(matches!(poll_once(async { thread() }).unwrap(), Polled::Ready(on) if on == here));
        let waits = async {
            tokio::time::sleep(Duration::from_millis(1)).await;
            Ok(thread())
        };
        let Polled::Pending(waits) = poll_once(waits).unwrap() else { panic!("the timer did not wait") };
        assert_ne!(run(waits).unwrap(), here);
    }
}
