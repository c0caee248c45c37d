//! The operating system process: forks, threads and signal masks.

pub(crate) mod fork;
pub(crate) mod signal_masks;
pub(crate) mod threads;
