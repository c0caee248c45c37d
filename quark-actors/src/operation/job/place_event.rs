//! The rows in the inbox of a limit. They are stored, so their form is frozen.

use prost::Message;

use crate::limit::{LIMITS, Numbers};
use crate::operation::journal::Entry;
use crate::storage::ActorKey;
use crate::storage::commit::RowChange;
use crate::storage::queues::{MessageId, Queue, StoredMessage};

#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub(crate) enum PlaceEventKind {
    Ask = 0,
    /// The attempt has begun, and goes on.
    Begun = 1,
    /// The place may have been used.
    Free = 2,
    /// The job has not seen it granted.
    Withdraw = 3,
    /// It still waits, and its program has these numbers.
    Numbers = 4,
}

/// What a job tells a limit about a place.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PlaceEvent {
    /// Names the place.
    #[prost(string, tag = "16")]
    pub(crate) ticket: String,
    #[prost(enumeration = "PlaceEventKind", tag = "17")]
    pub(crate) kind: i32,
    /// Only a request has the job, and the entry that grants it.
    #[prost(string, tag = "18")]
    pub(crate) job: String,
    #[prost(message, optional, tag = "19")]
    pub(crate) grant: Option<Entry>,
    /// As the job's program has them.
    #[prost(message, optional, tag = "20")]
    pub(crate) numbers: Option<Numbers>,
}

impl PlaceEvent {
    pub(crate) fn new(ticket: MessageId, kind: PlaceEventKind, numbers: Option<Numbers>) -> Self {
        Self { ticket: ticket.to_string(), kind: kind as i32, numbers, ..Self::default() }
    }

    pub(crate) fn sent_to(&self, limit: &str) -> RowChange {
        let message = StoredMessage::new(Queue::EVENTS, self.encode_to_vec().into());
        RowChange::Append { to: ActorKey::new(LIMITS, limit), queue: Queue::EVENTS, message }
    }
}
