//! Keeps the live actors of a silo: their table, their moves between silos, their interleaved methods, and their followers.

pub(crate) mod directory;
pub(crate) mod following;
pub(crate) mod handover;
pub(crate) mod interleave;
pub(crate) mod key_reader;
pub(crate) mod simulated_network;
