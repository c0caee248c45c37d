//! Catches SIGTERM and SIGINT for a program that has handed its process to Quark.

use std::sync::atomic::{AtomicI32, AtomicU32, Ordering};

use nix::libc;
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, sigaction};

use crate::types::error::{Error, ErrorKind, Result};

const SIGNALS: [Signal; 2] = [Signal::SIGTERM, Signal::SIGINT];

/// The process that catches the signals; 0 for none.
static CATCHER: AtomicU32 = AtomicU32::new(0);
/// The last signal that nobody has taken; 0 for none.
static CAUGHT: AtomicI32 = AtomicI32::new(0);

/// Catches the signals until it is dropped, which restores the program's handlers. Not a stable interface.
pub struct StopSignals(Vec<(Signal, SigAction)>);

extern "C" fn note(signal: libc::c_int) {
    if CATCHER.load(Ordering::Acquire) == std::process::id() {
        return CAUGHT.store(signal, Ordering::Release);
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
    /// `INVALID_ARGUMENT` while another value catches the signals.
    pub fn catch() -> Result<Self> {
        if CATCHER.swap(std::process::id(), Ordering::AcqRel) == std::process::id() {
            return Err(Error::new(ErrorKind::InvalidArgument, "this process runs a worker already"));
        }
        CAUGHT.store(0, Ordering::Release);
        let action = SigAction::new(SigHandler::Handler(note), SaFlags::SA_RESTART, SigSet::empty());
        // SAFETY: the handler only does what is allowed in one. The call fails only for signals that cannot be caught.
        let install = |signal| Some((signal, unsafe { sigaction(signal, &action) }.ok()?));
        Ok(Self(SIGNALS.into_iter().filter_map(install).collect()))
    }

    /// Lets the signals reach this thread, so that they are caught even if the program blocks them on all of its own.
    pub fn allow_on_this_thread() {
        let _ = SigSet::from_iter(SIGNALS).thread_unblock();
    }

    /// Returns the number of the last signal since the last call.
    #[must_use]
    pub fn take() -> Option<i32> {
        Some(CAUGHT.swap(0, Ordering::AcqRel)).filter(|signal| *signal != 0)
    }
}

impl Drop for StopSignals {
    fn drop(&mut self) {
        for (signal, before) in &self.0 {
            // SAFETY: this is the action that the program had installed.
            let _ = unsafe { sigaction(*signal, before) };
        }
        CATCHER.store(0, Ordering::Release);
    }
}
