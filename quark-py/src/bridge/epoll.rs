//! Lets the runtime watch the epoll of an event loop that drives it.

use std::io;
use std::os::fd::{BorrowedFd, RawFd};
use std::sync::Arc;

use quark_core::host::RegisterFd;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// Returns a function that registers the epoll with the runtime. `descriptor` must be open. It is duplicated,
/// because the loop may close the original at any time.
pub(crate) fn watch(descriptor: RawFd) -> io::Result<RegisterFd> {
    // SAFETY: the descriptor is open, and borrowed only for this call.
    let epoll = Arc::new(unsafe { BorrowedFd::borrow_raw(descriptor) }.try_clone_to_owned()?);
    Ok(Box::new(move || {
        // SAFETY: the `Arc` keeps the duplicate open until it is deregistered.
        let watched = unsafe { AsyncFd::register_with_interest(epoll.clone(), Interest::READABLE) };
        watched.map_err(|error| error.into_parts().1)
    }))
}
