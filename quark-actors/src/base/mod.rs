//! Helpers that know nothing of actors, jobs or stores: the clock, JSON, cron expressions, and the switches for tests.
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
