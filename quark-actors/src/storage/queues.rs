//! The rows of messages and keys, and the reads of them. They are written by [commits](super::commit).
//!
//! 1. An actor has *queues*. A queue exists while it has messages, and keeps them in the order of the commits that appended them.
//! 2. A queue is *due* when its first message is. The cost of reading an actor's due queues depends neither on the number of
//!    its other queues, nor on the length of any.
//! 3. Queues and keys do not depend on the actor's record: they are there before it, and outlive its deletion.
//! 4. A key is removed some time after its end on the store's clock, never before.

use std::fmt;
use std::str::FromStr;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::SystemTime;

use bytes::Bytes;
use quark_core::{BoxFuture, Error, ErrorKind, Result, Text};

use super::{ActorKey, names};

/// Names a message for all its life. Random, so that no failover of a store can give it out again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct MessageId(pub u128);

impl MessageId {
    /// Creates a new id.
    #[must_use]
    pub fn random() -> Self {
        Self(fastrand::u128(..))
    }

    /// The same for a job. The first 24 bits count up, so that jobs which run together are neighbours in the indexes of a store.
    pub(crate) fn ascending() -> Self {
        static COUNT: LazyLock<AtomicU32> = LazyLock::new(|| fastrand::u32(..).into());
        Self(u128::from(COUNT.fetch_add(1, Ordering::Relaxed)) << 104 | fastrand::u128(..) >> 24)
    }
}

/// 32 hexadecimal digits.
impl fmt::Display for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Several times as fast as `{:032x}`, and each run of a job and each step needs it.
        let digits: [u8; 32] =
            std::array::from_fn(|at| b"0123456789abcdef"[(self.0 >> (124 - 4 * at)) as usize & 15]);
        f.write_str(std::str::from_utf8(&digits).map_err(|_| fmt::Error)?)
    }
}

impl FromStr for MessageId {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let number = u128::from_str_radix(text, 16).ok().filter(|_| text.len() == 32);
        number.map(Self).ok_or_else(|| Error::invalid("id", text, "must have 32 hexadecimal digits"))
    }
}

const JOURNAL: &str = "journal-";
const RECORD: &str = "ended-";
const UNDOS: &str = "undos-";

/// The name of one of an actor's queues. It is stored, so its forms are frozen. It has no control characters.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Queue(Text);

impl Queue {
    /// Where a store that is yet to be migrated has the jobs of an actor.
    pub const JOBS: Self = Self(Text::const_new("jobs"));
    /// The messages and jobs that were set aside.
    pub const ASIDE: Self = Self(Text::const_new("aside"));
    /// The messages from outside of actors.
    pub const OUTSIDE: Self = Self(Text::const_new("outside"));
    /// The messages from the transactions of applications.
    pub const TRANSACTIONS: Self = Self(Text::const_new("transactions"));

    /// What jobs tell a limit. Before a migration, also what the jobs of an actor are told.
    pub const EVENTS: Self = Self(Text::const_new("events"));
    /// Has a row for each job that is to be erased when it has ended.
    pub const ERASURES: Self = Self(Text::const_new("erasures"));
    /// The requests that wait for a place of a limit.
    pub const ASKING: Self = Self(Text::const_new("asking"));
    /// Has a row that is due when a limit is to be looked at.
    pub const TIMER: Self = Self(Text::const_new("timer"));

    /// The messages from one actor.
    #[must_use]
    pub fn of(sender: &ActorKey) -> Self {
        Self(format!("{}/{}", names::escape(&sender.actor_type, '/'), sender.actor_id).into())
    }

    /// The queue of one message from outside, which has failed and must hold up no other.
    #[must_use]
    pub fn alone(id: MessageId) -> Self {
        Self(format!("outside-{id}").into())
    }

    /// The journal of such a job.
    #[must_use]
    pub fn journal(job: MessageId) -> Self {
        Self(format!("{JOURNAL}{job}").into())
    }

    /// Returns the job whose journal this is.
    #[must_use]
    pub fn job(&self) -> Option<MessageId> {
        self.0.strip_prefix(JOURNAL)?.parse().ok()
    }

    /// Holds the record of a job of that queue that has ended.
    #[must_use]
    pub fn record(job: MessageId) -> Self {
        Self(format!("{RECORD}{job}").into())
    }

    /// Returns the job whose record this holds.
    #[must_use]
    pub fn ended_job(&self) -> Option<MessageId> {
        self.0.strip_prefix(RECORD)?.parse().ok()
    }

    /// The messages that the end of a job has sent.
    #[must_use]
    pub fn undos(job: MessageId) -> Self {
        Self(format!("{UNDOS}{job}").into())
    }

    /// Returns true for such a queue.
    pub(crate) fn has_undos(&self) -> bool {
        self.0.strip_prefix(UNDOS).is_some_and(|job| job.parse::<MessageId>().is_ok())
    }

    /// Reads a stored name.
    #[must_use]
    pub fn named(name: impl Into<Text>) -> Self {
        Self(name.into())
    }

    /// Returns the name to store.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0
    }

    /// Returns the actor whose messages these are.
    #[must_use]
    pub fn sender(&self) -> Option<ActorKey> {
        let (actor_type, actor_id) = self.0.split_once('/')?;
        Some(ActorKey::new(names::unescape(actor_type, '/'), actor_id))
    }

    /// Returns what its messages are to an operator: `waiting` or `aside`.
    pub(crate) fn status(&self) -> &'static str {
        if *self == Self::ASIDE { "aside" } else { "waiting" }
    }

    /// Returns true if its rows are messages, and not what Quark notes about jobs and limits.
    #[must_use]
    pub fn has_messages(&self) -> bool {
        ![Self::JOBS, Self::EVENTS, Self::ERASURES, Self::ASKING, Self::TIMER].contains(self)
            && self.job().or(self.ended_job()).is_none()
    }

    /// Returns true for the queues whose messages are turns: all with messages but [`ASIDE`](Self::ASIDE).
    #[must_use]
    pub fn is_for_turns(&self) -> bool {
        *self != Self::ASIDE && self.has_messages()
    }
}

/// A message in a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredMessage {
    /// Unique among the messages of its receiver. It may be removed from one queue and appended to another in one commit.
    pub id: MessageId,
    /// The queue of its sender, in whichever queue it is now.
    pub sender: Queue,
    /// The time at which it was sent, in whole milliseconds.
    pub sent: SystemTime,
    /// The method, its arguments and all else that never changes. Opaque to the store.
    pub body: Bytes,
    /// What changes.
    pub progress: Progress,
}

impl StoredMessage {
    /// Creates a message whose time is set when its commit is sent.
    pub(crate) fn new(sender: Queue, body: Bytes) -> Self {
        Self::with_id(MessageId::random(), sender, body)
    }

    pub(crate) fn with_id(id: MessageId, sender: Queue, body: Bytes) -> Self {
        Self { id, sender, sent: SystemTime::UNIX_EPOCH, body, progress: Progress::default() }
    }
}

/// The attempts to handle a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Progress {
    /// Changes with each update, and has at most 63 bits. Conditions compare it.
    pub version: u64,
    /// The time of the next attempt, in whole milliseconds; the epoch for "at once".
    pub due: SystemTime,
    /// Failures and crashes. Opaque to the store, and empty at first.
    pub note: Bytes,
}

impl Default for Progress {
    fn default() -> Self {
        Self { version: 0, due: SystemTime::UNIX_EPOCH, note: Bytes::new() }
    }
}

/// The remembered answer of a call or a start with a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredKey {
    /// Unique for the actor: the method, a line break and the key.
    pub name: Text,
    /// The time up to which it is kept, in whole milliseconds.
    pub until: SystemTime,
    /// The answer. Opaque to the store, apart from its first byte.
    pub body: Bytes,
}

impl StoredKey {
    /// Begins the body for a start whose caller has given the key. The transaction of an application may take the same.
    pub(crate) const GIVEN_TO_START: u8 = 0;
    /// Begins the body for a start whose key Quark has made. That for a call is protobuf, which begins with neither.
    pub(crate) const MADE_FOR_START: u8 = 1;

    /// Returns true for the key of a start or a message. Signals and calls have other names or bodies.
    pub(crate) fn is_of_start(&self) -> bool {
        !self.name.starts_with("quark.")
            && matches!(self.body.first(), Some(&(Self::GIVEN_TO_START | Self::MADE_FOR_START)))
    }

    /// Returns true for the key of a job that has not ended. The job writes it, and nobody else must.
    #[must_use]
    pub fn is_held_by_job(&self) -> bool {
        self.until == *super::NEVER
    }

    /// Returns what replaces a key that is to be forgotten: it has no answer, and has ended.
    #[must_use]
    pub fn removed(name: Text) -> Self {
        Self { name, until: SystemTime::UNIX_EPOCH, body: Bytes::new() }
    }
}

/// The most that one read of messages returns.
#[derive(Clone, Copy, Debug)]
pub struct PageSize {
    /// The number of queues.
    pub queues: usize,
    /// The number of messages of each queue.
    pub each: usize,
    /// No further message is added once the bodies have this size.
    pub bytes: usize,
}

/// The fronts of an actor's due queues.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DueMessages {
    /// The queues with their first messages. None is empty.
    pub queues: Vec<(Queue, Vec<StoredMessage>)>,
    /// The due queues may have further messages, or further queues may be due.
    pub has_more: bool,
    /// The earliest time at which another queue becomes due. May be missing if `has_more` is true.
    pub next: Option<SystemTime>,
}

/// A queue, seen from outside.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueSummary {
    /// The receiver.
    pub actor: ActorKey,
    /// The queue.
    pub queue: Queue,
    /// The number of its messages.
    pub length: u64,
    /// When its first message was sent.
    pub sent: SystemTime,
    /// When its first message is due. Any time in the past stands for "now".
    pub due: SystemTime,
}

/// The error of a store that keeps no messages and keys.
pub(crate) fn no_queues() -> Error {
    let message =
        "storage: this store keeps no messages and keys; PostgreSQL, SQLite, Redis and memory:// do";
    Error::new(ErrorKind::InvalidArgument, message)
}

/// The part of a store that keeps messages and keys.
pub trait QueueStore: Send + Sync {
    /// Returns a key, also one whose time is over.
    fn load_key(&self, actor: ActorKey, name: Text) -> BoxFuture<'static, Result<Option<StoredKey>>>;

    /// Returns the names of any `most` keys of an actor, or of all if it has fewer; `None` if the store cannot find them cheaply.
    fn key_names(&self, _actor: ActorKey, _most: usize) -> BoxFuture<'static, Result<Option<Vec<Text>>>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// Returns up to `most` keys of all actors in a stable order, beginning after `after`. Some may have ended. A page may be
    /// short: only an empty one marks the end.
    fn list_keys(
        &self,
        after: Option<(ActorKey, StoredKey)>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(ActorKey, StoredKey)>>>;

    /// Reads the queues [for turns](Queue::is_for_turns) that are due at `now`. If there are too many, none is passed over for ever:
    /// a queue whose first message has changed goes behind those that have waited. A message that is due at once is due at any `now`.
    fn due_messages(
        &self,
        actor: ActorKey,
        now: SystemTime,
        size: PageSize,
    ) -> BoxFuture<'static, Result<DueMessages>>;

    /// Returns up to `most` messages of a queue in order, each with a position from which `after` goes on. A page may be short:
    /// only an empty one marks the end.
    fn read_queue(
        &self,
        actor: ActorKey,
        queue: Queue,
        after: Option<u64>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(u64, StoredMessage)>>>;

    /// Returns up to `most` queues of these ascending [partitions](ActorKey::partition) whose first message is due by `until`, except
    /// [`Queue::ASIDE`]: by partition, then by due time, then in a stable order. `after` is the last row of the page before. A page
    /// that has fewer marks the end.
    ///
    /// Queues that are not due are not read.
    fn due_queues(
        &self,
        partitions: Vec<u16>,
        until: SystemTime,
        after: Option<QueueSummary>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<QueueSummary>>>;

    /// Returns up to `most` queues of these ascending [partitions](ActorKey::partition), by partition and in a stable order
    /// within each, beginning after `after`. A page that has fewer marks the end.
    fn list_queues(
        &self,
        partitions: Vec<u16>,
        after: Option<(ActorKey, Queue)>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<QueueSummary>>>;
}

#[cfg(test)]
#[path = "../../tests/unit/storage/queues.rs"]
mod tests;
