//! The operating system process: forks, threads and signals.

pub(crate) mod fork;
pub(crate) mod signal_masks;
pub(crate) mod sigpipe;
pub(crate) mod stop_signals;
pub(crate) mod threads;
