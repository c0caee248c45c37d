//! The interface for Rust programs: tasks, steps, handles of jobs, messages, logs and maps, and the host that runs Rust actors.
//!
//! The bindings of the other languages use its handles too, and its modules `stored` for imports and exports. This floor may use `host` and
//! the floors below.

pub mod collections;
pub mod jobs;
pub mod messages;
pub(crate) mod rust_actors;
pub mod steps;
pub mod tasks;
