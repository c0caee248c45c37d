//! What all other modules need: arguments, errors, buffers, logging, threads and the state of the interpreter.

pub(crate) mod args;
pub(crate) mod async_exception;
pub(crate) mod buffer;
pub(crate) mod errors;
pub(crate) mod helper_thread;
pub(crate) mod interpreter_state;
pub(crate) mod log;
pub(crate) mod shared_callable;
pub(crate) mod thread_exit;
pub(crate) mod thread_setup;
