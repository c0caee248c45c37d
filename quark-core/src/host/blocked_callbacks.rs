//! Blocking calls made inside callbacks. While a worker blocks, its pool lets another thread take over.
//!
//! Each blocked callback has a thread, so their number has limits. A pool of handlers applies them before a callback begins, because a
//! handler that fails halfway cannot be repeated:
//!
//! 1. From [`MAX_BLOCKED`] on, requests wait in the queue. Those that a handler has made go on, because a blocked one may wait for them.
//! 2. From [`MAX_NESTED`] on, those are refused with `OVERLOADED`, or wait if they are one-way. That ends a recursion.
//!
//! Other pools refuse the blocking call itself.

use std::cell::RefCell;
use std::sync::{Arc, Weak};

use super::runtime::request_io_thread;
use crate::requests::request::Request;
use crate::types::error::{Error, ErrorKind, Result};
use crate::wakeups;

/// The number of blocked threads at which a pool is crowded.
pub(super) const MAX_BLOCKED: usize = 256;
/// The number at which it is full.
pub(super) const MAX_NESTED: usize = 1_024;

/// What becomes of a queued item while its pool is crowded.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    /// It begins as usual.
    Runs,
    /// It begins when the pool is no longer crowded.
    Waits,
    /// It goes to the pool's function for refusals.
    IsRefused,
}

impl Fate {
    /// Returns that of a handler's request.
    #[must_use]
    pub fn of(request: &Request, is_full: bool) -> Self {
        // A handler's calls inherit the correlation id.
        let id = request.correlation_id();
        let is_nested = !id.is_empty() && id != request.envelope().message_id;
        if is_nested { Self::of_nested(request, is_full) } else { Self::Waits }
    }

    /// Returns that of a request for which a blocked callback may wait.
    #[must_use]
    pub fn of_nested(request: &Request, is_full: bool) -> Self {
        match (is_full, request.is_one_way()) {
            (false, _) => Self::Runs,
            (true, true) => Self::Waits,
            (true, false) => Self::IsRefused,
        }
    }
}

/// Returns the error for an item that [is refused](Fate::IsRefused).
pub(super) fn pool_is_full() -> Error {
    let message = format!(
        "{MAX_NESTED} callbacks block already: so many wait at once, or a handler calls itself without end"
    );
    Error::new(ErrorKind::Overloaded, message)
}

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

/// Returns true on a worker of a pool.
#[must_use]
pub fn is_worker_thread() -> bool {
    POOL.with_borrow(Option::is_some)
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
