//! Ends a process whose threads may hang.

use std::io::Write as _;
use std::sync::mpsc;
use std::time::Duration;

use nix::libc;

use super::log_queue::flush_log;
use crate::process::threads;

/// The longest wait for the program's buffered output. A thread that hangs may hold the lock of a stream.
const FLUSH_LIMIT: Duration = Duration::from_secs(1);

/// Flushes the log and the open streams, and ends the process. It runs no `atexit` functions or destructors, because other threads
/// still use what those would destroy. Not a stable interface.
pub fn end_process(code: i32) -> ! {
    flush_log();
    let (done, flushed) = mpsc::channel();
    let _ = threads::start("quark-exit", move || {
        let _ = std::io::stdout().flush();
        // SAFETY: NULL stands for all streams.
        unsafe { libc::fflush(std::ptr::null_mut()) };
        let _ = done.send(());
    });
    let _ = flushed.recv_timeout(FLUSH_LIMIT);
    // SAFETY: it has no preconditions.
    unsafe { libc::_exit(code) }
}
