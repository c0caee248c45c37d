//! The messages, jobs, keys and items of one commit, and the conditions under which it may be stored.

use std::sync::Arc;
use std::time::SystemTime;

use prost::Message as _;
use quark_core::{Error, ErrorKind, Result, Text};

use crate::storage::ActorKey;
use crate::storage::commit::{Condition, RowChange};
use crate::storage::jobs::JobChange;
use crate::storage::queues::{MessageId, Queue};
use crate::storage::transactions::Transaction;
use crate::values::collection_rows::ItemChanges;
use crate::values::letter::{Body, OutgoingMessage};
use crate::values::start::Start;

/// The most messages that a turn may enqueue, and their size in bytes.
const MAX_MESSAGES: usize = 10_000;
const MAX_BYTES: usize = 8 << 20;
const FORGET: RowChange = RowChange::Clear { queue: Queue::ASIDE, sender: None };

/// Boxed, because most turns have none.
#[derive(Clone, Default)]
pub(crate) struct Rows(Option<Box<Lists>>);

#[derive(Clone, Default)]
struct Lists {
    conditions: Vec<Condition>,
    changes: Vec<RowChange>,
    items: Option<Arc<ItemChanges>>,
    /// The size of the messages that were [enqueued](Rows::enqueue).
    bytes: usize,
    /// For each cancellation of the actor's jobs: the number of changes before it, and the message whose turn has made it.
    cancellations: Vec<(usize, Option<Origin>)>,
    /// The message whose turn is the last of these rows.
    last_message: Option<Origin>,
    /// The application's own rows, which the commit joins.
    transaction: Option<Transaction>,
}

/// The queue of a message, and when it was sent.
type Origin = (Queue, SystemTime);

/// The numbers of changes, cancellations and bytes that rows had.
#[derive(Clone, Copy, Default)]
pub(crate) struct RowsMark(usize, usize, usize);

impl Rows {
    pub(crate) fn new(conditions: Vec<Condition>, changes: Vec<RowChange>) -> Self {
        Self(Some(Box::new(Lists { conditions, changes, ..Lists::default() })))
    }

    /// Returns true if nothing changes. Conditions alone need no commit.
    pub(crate) fn is_empty(&self) -> bool {
        self.changes().is_empty()
            && !self.cancels_jobs()
            && self.items().is_none()
            && self.transaction().is_none()
    }

    pub(crate) fn transaction(&self) -> Option<&Transaction> {
        self.0.as_ref()?.transaction.as_ref()
    }

    pub(crate) fn join(&mut self, transaction: Transaction) {
        self.0.get_or_insert_default().transaction = Some(transaction);
    }

    pub(crate) fn has_conditions(&self) -> bool {
        !self.conditions().is_empty()
    }

    pub(crate) fn conditions(&self) -> &[Condition] {
        self.0.as_ref().map_or(&[], |lists| &lists.conditions)
    }

    pub(crate) fn require(&mut self, condition: Condition) {
        self.0.get_or_insert_default().conditions.push(condition);
    }

    /// Returns true if both depend on jobs, on one key, or on the front of a queue that these rows leave as it is. A store checks all
    /// conditions of a commit before its changes, so such rows cannot share one.
    pub(crate) fn shares_condition_with(&self, later: &Self) -> bool {
        let is_shared = |pair: (&Condition, &Condition)| match pair {
            (Condition::KeyIsFree { name, .. }, Condition::KeyIsFree { name: other, .. }) => name == other,
            (
                Condition::Message { queue, id, .. },
                Condition::Message { queue: of, id: other, is_first, .. },
            ) => id == other || *is_first && queue == of && !self.removes_from(queue),
            (Condition::Job(_), Condition::Job(_)) => true,
            _ => false,
        };
        later.conditions().iter().any(|later| self.conditions().iter().any(|own| is_shared((own, later))))
    }

    fn removes_from(&self, queue: &Queue) -> bool {
        self.changes()
            .iter()
            .any(|change| matches!(change, RowChange::Remove { queue: of, .. } if of == queue))
    }

    /// Adds the rows of the next turn. Its message need not be the first of its queue if these rows remove the ones before it.
    pub(crate) fn append_turn(&mut self, mut later: Self) {
        for condition in later.0.iter_mut().flat_map(|lists| &mut lists.conditions) {
            if let Condition::Message { queue, is_first, .. } = condition {
                *is_first &= !self.removes_from(queue);
            }
        }
        self.append(later);
    }

    /// Iterates over the names of the keys that are set.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &Text> {
        self.changes()
            .iter()
            .filter_map(|change| if let RowChange::Key(key) = change { Some(&key.name) } else { None })
    }

    /// Returns the number of rows that change, and their size in bytes.
    pub(crate) fn size(&self) -> (usize, usize) {
        let (items, bytes) = self.items().map_or((0, 0), |items| items.size());
        (items + self.changes().len(), bytes + self.changes().iter().map(RowChange::bytes).sum::<usize>())
    }

    /// Returns the changes of messages and keys.
    pub(crate) fn changes(&self) -> &[RowChange] {
        self.0.as_ref().map_or(&[], |lists| &lists.changes)
    }

    /// Takes the changes out, to be [added](Extend) again.
    pub(crate) fn take_changes(&mut self) -> Vec<RowChange> {
        self.0.as_mut().map(|lists| std::mem::take(&mut lists.changes)).unwrap_or_default()
    }

    pub(crate) fn push(&mut self, change: RowChange) {
        self.0.get_or_insert_default().changes.push(change);
    }

    pub(crate) fn items(&self) -> Option<&Arc<ItemChanges>> {
        self.0.as_ref()?.items.as_ref()
    }

    /// Adds changes of collections that apply after these rows.
    pub(crate) fn add_items(&mut self, later: ItemChanges) {
        match &mut self.0.get_or_insert_default().items {
            Some(items) => Arc::make_mut(items).append(later),
            none => *none = Some(Arc::new(later)),
        }
    }

    pub(crate) fn drop_items(&mut self) {
        self.0.iter_mut().for_each(|lists| lists.items = None);
    }

    /// Adds rows that apply after these.
    pub(crate) fn append(&mut self, later: Self) {
        if self.0.is_none() {
            *self = later;
        } else if let Some(mut later) = later.0 {
            let lists = self.0.get_or_insert_default();
            let before = lists.changes.len();
            lists
                .cancellations
                .extend(later.cancellations.drain(..).map(|(place, origin)| (before + place, origin)));
            lists.last_message = later.last_message.take();
            lists.conditions.append(&mut later.conditions);
            lists.changes.append(&mut later.changes);
            lists.bytes += later.bytes;
            lists.transaction = later.transaction.take().or(lists.transaction.take());
            later.items.into_iter().for_each(|items| self.add_items(Arc::unwrap_or_clone(items)));
        }
    }

    /// Adds a new message to the queue of its sender.
    ///
    /// # Errors
    /// `PAYLOAD_TOO_LARGE` if one commit cannot hold it too.
    pub(crate) fn enqueue(&mut self, letter: &OutgoingMessage, sender: Queue) -> Result<MessageId> {
        self.enqueue_as(MessageId::random(), letter, sender)
    }

    /// The same with a given id.
    pub(crate) fn enqueue_as(
        &mut self,
        id: MessageId,
        letter: &OutgoingMessage,
        sender: Queue,
    ) -> Result<MessageId> {
        let change = Start::posted(&letter.body, letter.to(), id, sender);
        self.make_room(1, change.bytes())?;
        self.push(change);
        Ok(id)
    }

    /// Gives a new message the one to send in its place.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if it is not among these rows; those of [`enqueue`](Self::enqueue).
    pub(crate) fn on_error(&mut self, id: MessageId, instead: OutgoingMessage) -> Result<()> {
        self.make_room(0, instead.encoded_len())?;
        let found =
            self.0.iter_mut().flat_map(|lists| &mut lists.changes).rev().find_map(|change| match change {
                RowChange::Append { message, .. } if message.id == id => Some(&mut message.body),
                RowChange::Job(job, change) if job.message() == id => match &mut **change {
                    JobChange::Start(job) => Some(&mut job.body),
                    _ => None,
                },
                _ => None,
            });
        let late = || {
            Error::new(
                ErrorKind::InvalidArgument,
                "on_error: the message is stored already, or its turn is over",
            )
        };
        let stored = found.ok_or_else(late)?;
        let body = Body::decode(stored.clone()).map_err(|_| late())?;
        *stored = Body { on_error: Some(Box::new(instead)), ..body }.encode_to_vec().into();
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

    /// Drops all changes but the new messages and tasks for other actors than this one.
    pub(crate) fn keep_messages_to_others(&mut self, actor_type: &str, actor_id: &str) {
        let is_other = |to: &ActorKey| &*to.actor_type != actor_type || &*to.actor_id != actor_id;
        if let Some(lists) = &mut self.0 {
            (lists.items, lists.cancellations) = Default::default();
            lists.changes.retain(|change| change.adds_work() && change.receiver().is_some_and(is_other));
        }
    }

    pub(crate) fn mark(&self) -> RowsMark {
        self.0.as_ref().map_or_else(RowsMark::default, |lists| {
            RowsMark(lists.changes.len(), lists.cancellations.len(), lists.bytes)
        })
    }

    /// Drops the messages and cancellations that have come since.
    pub(crate) fn cut_back(&mut self, RowsMark(changes, cancellations, bytes): RowsMark) {
        if let Some(lists) = &mut self.0 {
            lists.changes.truncate(changes);
            lists.cancellations.truncate(cancellations);
            lists.bytes = lists.bytes.min(bytes);
        }
    }

    /// Has the commit cancel the actor's jobs, also those that these rows have started so far.
    pub(crate) fn cancel_jobs(&mut self) {
        let lists = self.0.get_or_insert_default();
        lists.cancellations.push((lists.changes.len(), None));
    }

    pub(crate) fn cancels_jobs(&self) -> bool {
        self.last_cancellation().is_some()
    }

    /// Returns the number of changes before the last cancellation.
    pub(crate) fn last_cancellation(&self) -> Option<usize> {
        Some(self.0.as_ref()?.cancellations.last()?.0)
    }

    /// Has a deletion also remove what is remembered of the actor.
    pub(crate) fn forget(&mut self) {
        self.push(FORGET);
    }

    pub(crate) fn forgets(&self) -> bool {
        self.changes().contains(&FORGET)
    }

    pub(crate) fn ends_job(&self, id: MessageId) -> bool {
        let mut changes = self.changes().iter().filter_map(RowChange::as_job);
        changes.any(|(job, change)| job.message() == id && change.ends_job())
    }

    /// Records that these rows are those of a message's turn.
    pub(crate) fn set_message(&mut self, queue: &Queue, sent: SystemTime) {
        let lists = self.0.get_or_insert_default();
        lists.last_message = Some((queue.clone(), sent));
        lists.cancellations.iter_mut().for_each(|(_, origin)| origin.clone_from(&lists.last_message));
    }

    /// Returns true if these rows cancel a job that was sent at this time, and still waits in the queue of its sender.
    pub(crate) fn cancels(&self, queue: &Queue, sent: SystemTime) -> bool {
        let mut cancellations = self.0.iter().flat_map(|lists| &lists.cancellations);
        cancellations.any(|(_, origin)| reaches(origin.as_ref(), queue, sent))
    }

    /// The same for the deletion that [forgets](Self::forgets).
    pub(crate) fn erases(&self, queue: &Queue, sent: SystemTime) -> bool {
        self.forgets()
            && self.0.as_ref().is_some_and(|lists| reaches(lists.last_message.as_ref(), queue, sent))
    }

    /// Returns the parts of a commit that is sent at this time.
    pub(crate) fn into_commit(self, now: SystemTime) -> (Vec<Condition>, Vec<RowChange>) {
        let Lists { conditions, mut changes, items, .. } = self.0.map(|lists| *lists).unwrap_or_default();
        for change in &mut changes {
            let sent = match change {
                RowChange::Append { message, .. } => Some(&mut message.sent),
                RowChange::Job(_, change) => change.sent_mut(),
                _ => None,
            };
            if let Some(sent) = sent.filter(|sent| **sent == SystemTime::UNIX_EPOCH) {
                *sent = now;
            }
        }
        changes.extend(items.map(|items| RowChange::Items(Arc::unwrap_or_clone(items).into_write())));
        (conditions, changes)
    }
}

impl Extend<RowChange> for Rows {
    fn extend<T: IntoIterator<Item = RowChange>>(&mut self, changes: T) {
        changes.into_iter().for_each(|change| self.push(change));
    }
}

impl From<Vec<RowChange>> for Rows {
    fn from(changes: Vec<RowChange>) -> Self {
        Self::new(Vec::new(), changes)
    }
}

/// The turn of a message reaches only the jobs that were sent before that.
fn reaches(message: Option<&Origin>, queue: &Queue, sent: SystemTime) -> bool {
    message.is_none_or(|(own, time)| own != queue && sent < *time)
}
