//! Runs the callbacks of the program, on threads or in its event loop, and their finalizers after them.

pub(crate) mod call_completion;
pub mod callback_batches;
pub mod callback_types;
pub(crate) mod callbacks_and_finalizers;
pub mod event_loop;
pub mod items;
pub mod log;
pub mod ownership_change;
pub(crate) mod stop_and_free;
