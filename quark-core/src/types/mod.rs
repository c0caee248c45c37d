//! Basic types used by every other module. No I/O, and no imports from other modules of the crate.

pub(crate) mod argument_checks;
pub(crate) mod backoff;
pub(crate) mod beat;
pub(crate) mod call_key;
pub(crate) mod endpoint;
pub(crate) mod envelope;
pub(crate) mod error;
pub(crate) mod health;
pub(crate) mod metadata;
pub(crate) mod names;
pub(crate) mod parts_messages;
pub(crate) mod secrets;
#[doc(hidden)]
pub mod shaped;
pub(crate) mod trace_context;
