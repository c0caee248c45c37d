//! The interface for Rust programs: tasks, steps, handles of jobs, messages, logs and maps, and the host that runs Rust actors.
//!
//! Like the bindings of the other languages, this floor converts values and decides nothing. It may use `host` and the floors below.

pub mod collections;
pub mod jobs;
pub mod messages;
pub(crate) mod rust_actors;
pub mod steps;
pub mod tasks;
