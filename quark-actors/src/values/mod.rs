//! The values that the other floors pass around and store: messages, starts, reminders, limits, policies and errors.
//!
//! Each checks itself and knows its stored form. This floor may use the types of `storage`, and `base`.

pub(crate) mod attempt_policy;
pub(crate) mod collection_rows;
pub(crate) mod forcing;
pub(crate) mod job_policy;
pub(crate) mod letter;
pub(crate) mod limit;
pub(crate) mod refusal;
pub(crate) mod reminder;
pub(crate) mod retry;
pub(crate) mod sets;
pub(crate) mod start;
pub(crate) mod start_options;
pub(crate) mod step_failed;
pub(crate) mod task_slots;
pub(crate) mod typed_calls;
