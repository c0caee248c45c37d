//! The operating system process: forks, threads, stacks and signals.

pub(crate) mod fork;
pub(crate) mod signal_masks;
pub(crate) mod sigpipe;
pub(crate) mod stack;
pub(crate) mod stop_signals;
pub(crate) mod threads;
