//! Starts as a store takes them that adds them in one statement, and without the lock of any actor.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quark_core::Text;

use super::jobs::{Expiry, JobId, JobStart};
use super::queues::MessageId;

/// The starts of one statement.
#[derive(Clone, Debug, Default)]
pub struct NewStarts {
    /// The correlation id, `traceparent` and `tracestate` that all have.
    pub trace: [String; 3],
    /// The starts, in their order.
    pub starts: Vec<NewStart>,
}

/// One of [`NewStarts`].
#[derive(Clone, Debug)]
pub struct NewStart {
    /// The id of its job or message, unless its key has one already.
    pub id: JobId,
    /// False for a task whose id Quark has made.
    pub has_chosen_id: bool,
    /// The columns of its row, apart from its sender and its time.
    pub start: JobStart,
    /// It starts a job that is remembered.
    pub is_tracked: bool,
    /// Its idempotency key. Only the transactions of applications give one.
    pub key: Option<Text>,
    /// The job whose row may stand for that key after a migration.
    pub job_of_key: Option<MessageId>,
    /// The time from its start until it is due.
    pub delay: Duration,
    /// Takes the place of that.
    pub delay_until: Option<SystemTime>,
    /// For the index of expiries.
    pub expiry: Option<Expiry>,
    /// It is added as an arrival, whatever its delay is.
    pub needs_admission: bool,
    /// Its encoded arguments.
    pub arguments: Bytes,
    /// Its encoded options. Opaque to the store.
    pub terms: Option<Vec<u8>>,
}
