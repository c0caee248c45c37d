//! Helpers that need no other floor: the clock, JSON, cron expressions, and the switches for tests and dry runs.
//!
//! This is the lowest floor. It uses only `quark_core`.

pub(crate) mod blob;
pub(crate) mod clock;
pub(crate) mod codec;
pub(crate) mod cron;
pub(crate) mod dry_run;
pub(crate) mod haste;
pub(crate) mod long_poll;
pub(crate) mod rehearsal;
