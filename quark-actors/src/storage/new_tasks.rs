//! Many starts of tasks, as a store takes them that adds them in one statement and without a lock.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quark_core::Text;

use super::jobs::JobId;

/// The starts of one statement.
#[derive(Clone, Debug, Default)]
pub struct NewTasks {
    /// The correlation id, `traceparent` and `tracestate` that all have.
    pub trace: [String; 3],
    /// The starts, in their order.
    pub tasks: Vec<NewTask>,
}

/// One of [`NewTasks`].
#[derive(Clone, Debug)]
pub struct NewTask {
    /// Its position among all starts of the caller, for errors.
    pub position: usize,
    /// The id of its job, unless it has a key.
    pub id: JobId,
    /// The caller has chosen the id of its actor. It is then added as an arrival, whatever its delay is.
    pub has_chosen_id: bool,
    /// Its idempotency key. Only the transactions of applications give one.
    pub key: Option<Text>,
    /// Its priority.
    pub priority: i16,
    /// The time from its start until it is due.
    pub delay: Duration,
    /// Takes the place of that.
    pub delay_until: Option<SystemTime>,
    /// The queue that its start names, or an empty string.
    pub queue: Text,
    /// Its fairness key, or an empty string.
    pub fairness_key: Text,
    /// Its arguments, in JSON.
    pub arguments: Bytes,
    /// Its encoded terms. Opaque to the store.
    pub terms: Bytes,
}
