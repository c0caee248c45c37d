//! Blocking waits for results of the runtime, and the check that a thread may block.

use std::future::Future;
use std::sync::{Arc, mpsc};
use std::task::Context;
use std::time::{Duration, Instant};

use futures_util::task::AtomicWaker;

use super::{HostRuntime, handle, host_runtime, started};
use crate::host::blocked_callbacks;
use crate::requests::handler::BoxFuture;
use crate::types::error::{Error, ErrorKind, Result, not_running};

/// Checks that this thread may make a blocking call.
///
/// # Errors
/// `REENTRANT` on the thread that drives the runtime, and if too many callbacks are blocked already; `NOT_RUNNING` in a
/// forked child.
pub fn check_may_block() -> Result<()> {
    host_runtime()?;
    if crate::wakeups::is_driving() {
        return Err(Error::new(
            ErrorKind::Reentrant,
            "a blocking call on the thread that drives Quark would wait for itself",
        ));
    }
    blocked_callbacks::check_depth()
}

/// Runs a future on the process-wide runtime and blocks until it completes.
///
/// # Errors
/// `REENTRANT` on the thread that drives the runtime, `NOT_RUNNING` in a forked child, and any error of the future.
pub fn run<T: Send + 'static>(future: impl Future<Output = Result<T>> + Send + 'static) -> Result<T> {
    check_may_block()?;
    let (done, waiter) = result_channel();
    let task: BoxFuture<'static, ()> = Box::pin(async move { done.send(future.await) });
    handle()?.spawn(task);
    waiter.wait()
}

/// Waits for one result on a host thread.
pub struct Waiter<T> {
    result: mpsc::Receiver<Result<T>>,
    /// Wakes the thread while it drives the runtime.
    waker: Arc<AtomicWaker>,
}

/// Sends the result that a [`Waiter`] waits for.
pub struct ResultSender<T> {
    result: mpsc::SyncSender<Result<T>>,
    /// Is dropped after `result`, so that the waiter also notices a sender that has sent nothing.
    _waker: WakeOnDrop,
}

struct WakeOnDrop(Arc<AtomicWaker>);

impl Drop for WakeOnDrop {
    fn drop(&mut self) {
        self.0.wake();
    }
}

impl<T> ResultSender<T> {
    /// Sends the result. Never blocks.
    pub fn send(self, result: Result<T>) {
        let _ = self.result.send(result);
    }
}

/// Creates a channel for one result.
#[must_use]
pub fn result_channel<T: Send + 'static>() -> (ResultSender<T>, Waiter<T>) {
    let ((sender, receiver), waker) = (mpsc::sync_channel(1), Arc::<AtomicWaker>::default());
    (ResultSender { result: sender, _waker: WakeOnDrop(waker.clone()) }, Waiter { result: receiver, waker })
}

impl<T> Waiter<T> {
    /// Blocks until the result arrives. If this thread is a worker, another one takes over in the meantime.
    ///
    /// # Errors
    /// The error that was sent; `NOT_RUNNING` if the sender was dropped.
    pub fn wait(mut self) -> Result<T> {
        self.wait_for(Duration::MAX).unwrap_or_else(|| Err(not_running()))
    }

    /// Blocks for `limit` at most; `None` if the result has not arrived by then.
    ///
    /// # Errors
    /// Those of [`wait`](Self::wait).
    pub fn wait_for(&mut self, limit: Duration) -> Option<Result<T>> {
        let runtime = started().filter(|_| !blocked_callbacks::is_worker());
        let Some(HostRuntime { driver, callers, .. }) = runtime else { return self.block_for(limit) };
        let (began, mut result) = (Instant::now(), None);
        let mut has_arrived = |cx: &Context<'_>| {
            self.waker.register(cx.waker());
            result = self.try_take();
            result.is_some()
        };
        if !callers.drive_until(driver, limit, &mut has_arrived) {
            result = self.block_for(limit.saturating_sub(began.elapsed()));
            if result.is_some() {
                callers.wait_has_ended();
            }
        }
        result
    }

    fn try_take(&self) -> Option<Result<T>> {
        match self.result.try_recv() {
            Ok(result) => Some(result),
            Err(mpsc::TryRecvError::Empty) => None,
            Err(mpsc::TryRecvError::Disconnected) => Some(Err(not_running())),
        }
    }

    fn block_for(&self, limit: Duration) -> Option<Result<T>> {
        match blocked_callbacks::run_blocking(|| self.result.recv_timeout(limit)) {
            Ok(result) => Some(result),
            Err(mpsc::RecvTimeoutError::Timeout) => None,
            Err(mpsc::RecvTimeoutError::Disconnected) => Some(Err(not_running())),
        }
    }
}
