//! The messages and keys of one commit, and the conditions under which it may be stored.

use std::time::SystemTime;

use prost::Message as _;
use quark_core::{Error, ErrorKind, Result};

use crate::letter::{Addressed, Body};
use crate::storage::ActorKey;
use crate::storage::commit::{Condition, RowChange};
use crate::storage::queues::{MessageId, Queue, StoredMessage};

/// The most messages that a turn may enqueue, and their size in bytes.
const MAX_MESSAGES: usize = 10_000;
const MAX_BYTES: usize = 8 << 20;

/// Boxed, because most turns have none.
#[derive(Clone, Default)]
pub(crate) struct Rows(Option<Box<Lists>>);

#[derive(Clone, Default)]
struct Lists {
    conditions: Vec<Condition>,
    changes: Vec<RowChange>,
    /// The size of the messages that were [enqueued](Rows::enqueue).
    bytes: usize,
}

impl Rows {
    pub(crate) fn new(conditions: Vec<Condition>, changes: Vec<RowChange>) -> Self {
        Self(Some(Box::new(Lists { conditions, changes, bytes: 0 })))
    }

    /// Returns true if nothing changes. Conditions alone need no commit.
    pub(crate) fn is_empty(&self) -> bool {
        self.changes().is_empty()
    }

    pub(crate) fn has_conditions(&self) -> bool {
        self.0.as_ref().is_some_and(|lists| !lists.conditions.is_empty())
    }

    pub(crate) fn changes(&self) -> &[RowChange] {
        self.0.as_ref().map_or(&[], |lists| &lists.changes)
    }

    pub(crate) fn push(&mut self, change: RowChange) {
        self.0.get_or_insert_default().changes.push(change);
    }

    /// Adds rows that apply after these.
    pub(crate) fn append(&mut self, later: Self) {
        if let Some(mut later) = later.0 {
            let lists = self.0.get_or_insert_default();
            lists.conditions.append(&mut later.conditions);
            lists.changes.append(&mut later.changes);
            lists.bytes += later.bytes;
        }
    }

    /// Adds a new message.
    ///
    /// # Errors
    /// `PAYLOAD_TOO_LARGE` if one commit cannot hold it too.
    pub(crate) fn enqueue(&mut self, letter: &Addressed, sender: Queue, queue: Queue) -> Result<MessageId> {
        let message = StoredMessage::new(sender, letter.body.encode_to_vec().into());
        self.make_room(1, message.body.len())?;
        let id = message.id;
        self.push(RowChange::Append { to: letter.to(), queue, message });
        Ok(id)
    }

    /// Gives a new message the one to send in its place.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if it is not among these rows; those of [`enqueue`](Self::enqueue).
    pub(crate) fn on_error(&mut self, id: MessageId, instead: Addressed) -> Result<()> {
        self.make_room(0, instead.encoded_len())?;
        let found =
            self.0.iter_mut().flat_map(|lists| &mut lists.changes).rev().find_map(|change| match change {
                RowChange::Append { message, .. } if message.id == id => Some(message),
                _ => None,
            });
        let late = || {
            Error::new(
                ErrorKind::InvalidArgument,
                "on_error: the message is stored already, or its turn is over",
            )
        };
        let message = found.ok_or_else(late)?;
        let body = Body::decode(message.body.clone()).map_err(|_| late())?;
        message.body = Body { on_error: Some(Box::new(instead)), ..body }.encode_to_vec().into();
        Ok(())
    }

    fn make_room(&mut self, count: usize, bytes: usize) -> Result<()> {
        let lists = self.0.get_or_insert_default();
        let (count, bytes) = (lists.changes.len() + count, lists.bytes + bytes);
        if count > MAX_MESSAGES || bytes > MAX_BYTES {
            let message = format!(
                "the turn would enqueue {count} messages with {bytes} bytes, the limits are {MAX_MESSAGES} and {MAX_BYTES}; \
                 leave the rest to a message to the actor itself"
            );
            return Err(Error::new(ErrorKind::PayloadTooLarge, message));
        }
        lists.bytes = bytes;
        Ok(())
    }

    /// Drops all changes but the new messages for other actors than this one.
    pub(crate) fn keep_messages_to_others(&mut self, actor_type: &str, actor_id: &str) {
        let is_other = |to: &ActorKey| &*to.actor_type != actor_type || &*to.actor_id != actor_id;
        if let Some(lists) = &mut self.0 {
            lists.changes.retain(|change| matches!(change, RowChange::Append { to, .. } if is_other(to)));
        }
    }

    /// Returns the queues that get messages to handle, each once.
    pub(crate) fn receivers(&self) -> Vec<(ActorKey, Queue)> {
        let appended = self.changes().iter().filter_map(|change| match change {
            RowChange::Append { to, queue, .. } if *queue != Queue::ASIDE => {
                Some((to.clone(), queue.clone()))
            }
            _ => None,
        });
        let mut receivers: Vec<_> = appended.collect();
        receivers.sort_unstable();
        receivers.dedup();
        receivers
    }

    pub(crate) fn cancels_jobs(&self) -> bool {
        self.changes()
            .iter()
            .any(|change| matches!(change, RowChange::Clear { queue, .. } if *queue == Queue::JOBS))
    }

    /// Returns the parts of a commit that is sent at this time.
    pub(crate) fn into_commit(self, now: SystemTime) -> (Vec<Condition>, Vec<RowChange>) {
        let Lists { conditions, mut changes, .. } = self.0.map(|lists| *lists).unwrap_or_default();
        for change in &mut changes {
            if let RowChange::Append { message, .. } = change
                && message.sent == SystemTime::UNIX_EPOCH
            {
                message.sent = now;
            }
        }
        (conditions, changes)
    }
}
