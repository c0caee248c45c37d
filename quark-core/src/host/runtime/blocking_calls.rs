//! Blocking waits for results of the runtime, and the check that a thread may block.

use std::future::Future;
use std::sync::mpsc;
use std::time::Duration;

use super::{handle, host_runtime};
use crate::host::blocked_callbacks;
use crate::requests::handler::BoxFuture;
use crate::types::error::{Error, ErrorKind, Result};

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
pub struct Waiter<T>(mpsc::Receiver<Result<T>>);

/// Sends the result that a [`Waiter`] waits for.
pub struct ResultSender<T>(mpsc::SyncSender<Result<T>>);

impl<T> ResultSender<T> {
    /// Sends the result. Never blocks.
    pub fn send(self, result: Result<T>) {
        let _ = self.0.send(result);
    }
}

/// Creates a channel for one result.
#[must_use]
pub fn result_channel<T: Send + 'static>() -> (ResultSender<T>, Waiter<T>) {
    let (sender, receiver) = mpsc::sync_channel(1);
    (ResultSender(sender), Waiter(receiver))
}

impl<T> Waiter<T> {
    /// Blocks until the result arrives. If this thread is a worker, another one takes over in the meantime.
    ///
    /// # Errors
    /// The error that was sent; `NOT_RUNNING` if the sender was dropped.
    pub fn wait(self) -> Result<T> {
        blocked_callbacks::run_blocking(|| self.0.recv())
            .unwrap_or_else(|_| Err(crate::types::error::not_running()))
    }

    /// Blocks for `limit` at most; `None` if the result has not arrived by then.
    ///
    /// # Errors
    /// Those of [`wait`](Self::wait).
    pub fn wait_for(&mut self, limit: Duration) -> Option<Result<T>> {
        match blocked_callbacks::run_blocking(|| self.0.recv_timeout(limit)) {
            Ok(result) => Some(result),
            Err(mpsc::RecvTimeoutError::Timeout) => None,
            Err(mpsc::RecvTimeoutError::Disconnected) => Some(Err(crate::types::error::not_running())),
        }
    }
}
