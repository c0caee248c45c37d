//! Blocking calls made inside callbacks. While a worker blocks, its pool lets another thread take over.

use std::cell::RefCell;
use std::sync::{Arc, Weak};

use super::runtime::request_io_thread;
use crate::types::error::{Error, ErrorKind, Result};
use crate::wakeups;

/// Default number of blocked threads at which a pool refuses further blocking calls. Stops handlers that call themselves
/// endlessly.
pub(super) const MAX_BLOCKED: usize = 256;

pub(super) trait BlockingPool {
    /// Returns the limit of blocked threads, if it is reached.
    fn exhausted_limit(&self) -> Option<usize>;
    fn enter_blocking(&self);
    fn leave_blocking(&self);
    fn callback_is_ending(&self);
}

thread_local! {
    /// The pool of this thread, if it is a worker.
    pub(super) static POOL: RefCell<Option<Weak<dyn BlockingPool>>> = const { RefCell::new(None) };
}

fn current_pool() -> Option<Arc<dyn BlockingPool>> {
    POOL.with_borrow(|pool| pool.as_ref().and_then(Weak::upgrade))
}

/// Runs `wait`, which blocks. If this thread is a worker, another one takes over in the meantime, because the item that
/// `wait` needs may be queued for the same pool. [`MAX_BLOCKED`] is not checked here, because a call that waits in many
/// short steps must not fail halfway.
pub(super) fn run_blocking<R>(wait: impl FnOnce() -> R) -> R {
    let pool = current_pool();
    match &pool {
        Some(pool) => pool.enter_blocking(),
        // This may be the thread of an event loop that has just driven the runtime.
        None => request_io_thread(),
    }
    wakeups::flush();
    let result = wait();
    if let Some(pool) = pool {
        pool.leave_blocking();
    }
    result
}

/// Tells a [frugal](super::Workers::frugal) pool that the callback on this thread is about to return, so that the next item can wait
/// for this thread. Has no effect on other threads.
pub fn callback_is_ending() {
    if let Some(pool) = current_pool() {
        pool.callback_is_ending();
    }
}

/// Checks that this thread may block. A worker may not if too many threads of its pool are blocked already.
///
/// # Errors
/// `REENTRANT`.
pub(super) fn check_depth() -> Result<()> {
    if let Some(limit) = current_pool().and_then(|pool| pool.exhausted_limit()) {
        return Err(Error::new(
            ErrorKind::Reentrant,
            format!(
                "{limit} callbacks block already: a handler calls itself without end, or so many wait at once; \
                 asynchronous functions do not block"
            ),
        ));
    }
    Ok(())
}
