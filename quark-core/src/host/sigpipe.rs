//! Keeps SIGPIPE, raised by writes to closed connections, from reaching the program.

use nix::sys::signal::{SigSet, SigmaskHow, Signal};
use nix::sys::signalfd::SignalFd;

use crate::process::signal_masks;

pub(super) fn sigpipe() -> SigSet {
    let mut signals = SigSet::empty();
    signals.add(Signal::SIGPIPE);
    signals
}

/// Blocks SIGPIPE while a thread drives. Writing to a closed connection raises it, which would end a C program that
/// does not handle it. Signals raised in the meantime are discarded before the program's code runs again.
pub(super) struct SigpipeGuard<'a> {
    pending: &'a SignalFd,
    /// The thread's previous signal mask, if it has to be restored.
    before: Option<SigSet>,
}

impl<'a> SigpipeGuard<'a> {
    /// Returns `None` if the program blocks SIGPIPE itself.
    pub(super) fn block(pending: &'a SignalFd) -> Option<Self> {
        if signal_masks::are_signals_blocked() {
            return Some(Self { pending, before: None });
        }
        let before = sigpipe().thread_swap_mask(SigmaskHow::SIG_BLOCK).ok()?;
        (!before.contains(Signal::SIGPIPE)).then_some(Self { pending, before: Some(before) })
    }
}

impl Drop for SigpipeGuard<'_> {
    fn drop(&mut self) {
        while matches!(self.pending.read_signal(), Ok(Some(_))) {}
        if let Some(Err(error)) = self.before.map(|before| before.thread_set_mask()) {
            tracing::warn!(target: crate::telemetry::SILO, %error, "SIGPIPE stays blocked");
        }
    }
}
