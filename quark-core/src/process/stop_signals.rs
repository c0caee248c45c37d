//! Catches SIGTERM and SIGINT for a program that has handed its process to Quark.

use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, AtomicU32, Ordering};
use std::time::Duration;

use nix::errno::Errno;
use nix::libc;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, sigaction};

use crate::types::error::{Error, ErrorKind, Result};

const SIGNALS: [Signal; 2] = [Signal::SIGTERM, Signal::SIGINT];

/// The process that catches the signals; 0 for none.
static CATCHER: AtomicU32 = AtomicU32::new(0);
/// The last signal that nobody has taken; 0 for none.
static CAUGHT: AtomicI32 = AtomicI32::new(0);
/// The socket through which the handler ends a [`SignalWait`]; -1 for none.
static WAKER: AtomicI32 = AtomicI32::new(-1);
/// The number of handlers that may be writing to that socket, which must stay open for them.
static WAKING: AtomicU32 = AtomicU32::new(0);

/// Catches the signals until it is dropped, which restores the program's handlers. Not a stable interface.
pub struct StopSignals {
    before: Vec<(Signal, SigAction)>,
    wait: SignalWait,
}

/// Lets a thread sleep until a stop signal arrives. Not a stable interface.
#[derive(Clone)]
pub struct SignalWait(Arc<(UnixStream, UnixStream)>);

impl SignalWait {
    fn new() -> io::Result<Self> {
        let (reader, writer) = UnixStream::pair()?;
        reader.set_nonblocking(true)?;
        writer.set_nonblocking(true)?;
        Ok(Self(Arc::new((reader, writer))))
    }

    /// Sleeps until a signal, an [interruption](Self::interrupt) or the limit. Returns the number of the last signal since the last call.
    #[must_use]
    pub fn next(&self, limit: Option<Duration>) -> Option<i32> {
        let mut reader = &self.0.0;
        let limit = limit.map_or(PollTimeout::NONE, |limit| limit.try_into().unwrap_or(PollTimeout::MAX));
        let _ = poll(&mut [PollFd::new(reader.as_fd(), PollFlags::POLLIN)], limit);
        let _ = reader.read(&mut [0; 64]);
        Some(CAUGHT.swap(0, Ordering::AcqRel)).filter(|signal| *signal != 0)
    }

    /// Ends the current sleep, or else the next one.
    pub fn interrupt(&self) {
        // A socket that is full ends the sleep too.
        let _ = (&self.0.1).write(&[0]);
    }
}

extern "C" fn note(signal: libc::c_int) {
    if CATCHER.load(Ordering::Acquire) == std::process::id() {
        CAUGHT.store(signal, Ordering::Release);
        let errno = Errno::last_raw();
        WAKING.fetch_add(1, Ordering::SeqCst);
        // SAFETY: `write` may be called in a signal handler, and the socket stays open while this one is counted.
        unsafe { libc::write(WAKER.load(Ordering::SeqCst), [0_u8].as_ptr().cast(), 1) };
        WAKING.fetch_sub(1, Ordering::SeqCst);
        return Errno::set_raw(errno);
    }
    // A child that a task has forked inherits this handler, and must still end.
    // SAFETY: both functions may be called in a signal handler.
    unsafe {
        libc::signal(signal, libc::SIG_DFL);
        libc::raise(signal);
    }
}

impl StopSignals {
    /// Installs the handlers.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` while another value catches the signals; `OVERLOADED` if the system refuses a descriptor.
    pub fn catch() -> Result<Self> {
        let refused =
            |error| Error::new(ErrorKind::Overloaded, format!("no socket to wait for signals: {error}"));
        let wait = SignalWait::new().map_err(refused)?;
        if CATCHER.swap(std::process::id(), Ordering::AcqRel) == std::process::id() {
            return Err(Error::new(ErrorKind::InvalidArgument, "this process runs a worker already"));
        }
        CAUGHT.store(0, Ordering::Release);
        WAKER.store(wait.0.1.as_raw_fd(), Ordering::SeqCst);
        // Go requires `SA_ONSTACK`, because a signal frame may not fit on the stack of a goroutine. It has no effect without an alternate stack.
        let flags = SaFlags::SA_RESTART | SaFlags::SA_ONSTACK;
        let action = SigAction::new(SigHandler::Handler(note), flags, SigSet::empty());
        // SAFETY: the handler only does what is allowed in one. The call fails only for signals that cannot be caught.
        let install = |signal| Some((signal, unsafe { sigaction(signal, &action) }.ok()?));
        Ok(Self { before: SIGNALS.into_iter().filter_map(install).collect(), wait })
    }

    /// Lets the signals reach this thread, so that they are caught even if the program blocks them on all of its own.
    pub fn allow_on_this_thread() {
        let _ = SigSet::from_iter(SIGNALS).thread_unblock();
    }

    /// Returns the means to wait for the signals.
    #[must_use]
    pub fn wait(&self) -> SignalWait {
        self.wait.clone()
    }
}

impl Drop for StopSignals {
    fn drop(&mut self) {
        for (signal, before) in &self.before {
            // SAFETY: this is the action that the program had installed.
            let _ = unsafe { sigaction(*signal, before) };
        }
        WAKER.store(-1, Ordering::SeqCst);
        while WAKING.load(Ordering::SeqCst) > 0 {
            std::thread::yield_now();
        }
        CATCHER.store(0, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_handlers_use_the_alternate_stack_and_end_a_wait_without_a_limit() {
        let signals = StopSignals::catch().unwrap();
        for signal in SIGNALS {
            // SAFETY: zeroes are a valid action, and the call only reads the installed one.
            let flags = unsafe {
                let mut action: libc::sigaction = std::mem::zeroed();
                libc::sigaction(signal as i32, std::ptr::null(), &raw mut action);
                action.sa_flags
            };
            assert_ne!(flags & libc::SA_ONSTACK, 0, "{signal}");
            nix::sys::signal::raise(signal).unwrap();
            assert_eq!(signals.wait().next(None), Some(signal as i32));
        }
        signals.wait().interrupt();
        assert_eq!(signals.wait().next(None), None);
    }
}
