//! The forms in which earlier releases have stored jobs and keys, and what becomes of them in an update or an import. No I/O or clocks.

mod derived_id;
mod old_keys;
mod old_queues;

pub(crate) use self::derived_id::derived_id;
pub(crate) use self::old_keys::{ConvertedKey, convert_body, convert_message, job_as_key};
pub(crate) use self::old_queues::{Move, OldQueues};
