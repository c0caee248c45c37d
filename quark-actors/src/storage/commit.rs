//! The commit: the one way to write to a store.
//!
//! A commit belongs to one actor, and is stored whole or not at all. Every store keeps these rules:
//!
//! 1. An actor has at most one *tag*: that of its record or, without a record, that of its *mark*. A commit that changes the
//!    record names the tag that it expects, and leaves a new one.
//! 2. A commit that finds its own tag is stored already, and changes nothing. So it may be sent twice.
//! 3. An actor without a state keeps its tag as a tombstone, for at least [`TOMBSTONE_LIFETIME`]. A commit expires long before that, so a
//!    late one cannot take a deleted actor for a new one.
//! 4. [`Outcome::Stored`] is as durable as the store is set up to be, also under rule 2.
//! 5. A commit may append messages to the [queues](super::queues) of other actors. In a store of several shards they may arrive
//!    there later, but once, and in order. So may what it does to the [jobs](super::jobs) of others.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quark_core::hints::Hints;
use quark_core::host::Reason;
use quark_core::{BoxFuture, Delivered, Error, ErrorKind, Result, Text};

use super::items::{Generation, ItemStore, ItemWrite};
use super::jobs::{Effect, JobChange, JobCondition, JobId, JobStore};
use super::new_starts::NewStarts;
use super::options::check_length;
use super::queues::{MessageId, Progress, Queue, QueueStore, StoredKey, StoredMessage};
use super::transactions::{HandedRequest, Intake, Transaction};
use super::{ActorKey, Record, ReminderChange, Tag};

/// The shortest time for which a store keeps a tombstone.
pub const TOMBSTONE_LIFETIME: Duration = Duration::from_secs(3600);

/// An atomic write to one actor.
#[derive(Clone, Debug)]
pub struct Commit {
    /// The actor.
    pub actor: ActorKey,
    /// The change of the record. Without one, the tag is neither compared nor changed.
    pub record: Option<RecordChange>,
    /// What must hold for the actor's rows.
    pub conditions: Vec<Condition>,
    /// The changes of rows, applied in this order after the record's.
    pub rows: Vec<RowChange>,
}

impl Commit {
    /// Returns the size of the state and the rows.
    pub(super) fn bytes(&self) -> usize {
        let state = match self.record.as_ref().map(|change| &change.state) {
            Some(StateChange::Set { data, .. }) => data.len(),
            _ => 0,
        };
        state + self.rows.iter().map(RowChange::bytes).sum::<usize>()
    }

    /// # Errors
    /// `PAYLOAD_TOO_LARGE` if the new state exceeds the limit.
    pub(super) fn check_size(&self, max_state: usize) -> Result<()> {
        match self.record.as_ref().map(|change| &change.state) {
            Some(StateChange::Set { data, .. }) => check_length(&self.actor, data.len(), max_state),
            _ => Ok(()),
        }
    }

    /// Returns the outcome of a commit that was applied.
    pub(super) fn stored(&self, Findings { is_behind, has_news }: Findings) -> Outcome {
        if has_news {
            Outcome::StoredWithNews
        } else if !is_behind && self.rows.iter().any(RowChange::adds_work) {
            Outcome::StoredAtFront
        } else {
            Outcome::Stored
        }
    }

    /// Returns the outcome of a commit that must change nothing; `None` if it is to be applied. `holds` has an entry for
    /// each condition.
    pub(super) fn settled(
        &self,
        head: Option<Head>,
        holds: impl IntoIterator<Item = bool>,
    ) -> Option<Outcome> {
        let stored = head.as_ref().map(|head| head.tag);
        match &self.record {
            Some(change) if stored != change.expects => {
                Some(if stored == Some(change.tag) { Outcome::Stored } else { Outcome::OtherTag(head) })
            }
            _ => holds.into_iter().position(|holds| !holds).map(Outcome::Unmet),
        }
    }
}

/// What a store has found while it applied a commit.
#[derive(Clone, Copy, Default)]
pub(super) struct Findings {
    /// One of its messages or jobs may not be the first of its kind.
    pub(super) is_behind: bool,
    /// A job has news that its run has not read.
    pub(super) has_news: bool,
}

impl Findings {
    pub(super) fn add(&mut self, effect: Effect) {
        self.is_behind |= effect == Effect::IsBehind;
        self.has_news |= effect == Effect::HasNews;
    }
}

/// The part of a commit that compares and replaces the actor's tag.
#[derive(Clone, Debug)]
pub struct RecordChange {
    /// The tag that the actor must have; `None` if it must have none.
    pub expects: Option<Tag>,
    /// The new tag.
    pub tag: Tag,
    /// The silo that writes.
    pub silo: Text,
    /// The time of the write, in whole milliseconds.
    pub written: SystemTime,
    /// What becomes of the state.
    pub state: StateChange,
}

impl RecordChange {
    /// Returns the record that this change leaves in place of `old`; `None` if it leaves a tombstone.
    #[must_use]
    pub fn applied_to(&self, old: Option<Record>) -> Option<Record> {
        let (tag, silo, written) = (self.tag, self.silo.clone(), self.written);
        match self.state.clone() {
            StateChange::Keep => old.map(|old| Record { tag, silo, written, ..old }),
            StateChange::Set { encoding, schema, data } => {
                Some(Record { tag, encoding, schema, written, silo, data })
            }
            StateChange::Delete => None,
        }
    }
}

/// What a commit does to the state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum StateChange {
    /// Leaves the state as it is, or absent.
    #[default]
    Keep,
    /// Replaces the state.
    Set {
        /// The encoding of the data.
        encoding: Text,
        /// The version of the data's structure.
        schema: u32,
        /// The state.
        data: Bytes,
    },
    /// Deletes the state and the actor's reminders, and ends its [generation](super::items).
    Delete,
}

/// A condition on a row of the actor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// The reminder exists with this time.
    ReminderDue {
        /// The reminder's name.
        name: Text,
        /// Its time.
        due: SystemTime,
    },
    /// The message is in this queue.
    Message {
        /// The queue.
        queue: Queue,
        /// The message.
        id: MessageId,
        /// The version that its progress has.
        version: u64,
        /// It must also be the first of the queue.
        is_first: bool,
    },
    /// There is no such key, or its time was over before `now`.
    KeyIsFree {
        /// The key's name.
        name: Text,
        /// The writer's idea of the store's time.
        now: SystemTime,
    },
    /// The store's own clock has not passed this time.
    Before(SystemTime),
    /// A condition on its jobs.
    Job(JobCondition),
}

/// A change of a row of the actor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RowChange {
    /// Sets or cancels a reminder.
    Reminder(ReminderChange),
    /// Adds a message to the end of a queue, of this actor or of another, unless that queue has its id.
    Append {
        /// The receiver.
        to: ActorKey,
        /// The receiver's queue.
        queue: Queue,
        /// The message.
        message: StoredMessage,
    },
    /// Replaces the progress of a message, if it is there. It keeps its place.
    Update {
        /// The queue.
        queue: Queue,
        /// The message.
        id: MessageId,
        /// Its new progress.
        progress: Progress,
    },
    /// Removes a message from any place in a queue, if it is there.
    Remove {
        /// The queue.
        queue: Queue,
        /// The message.
        id: MessageId,
    },
    /// Removes the messages of a queue.
    Clear {
        /// The queue.
        queue: Queue,
        /// Only those of this sender; `None` for all.
        sender: Option<Queue>,
    },
    /// Sets a key, and replaces the one with the same name.
    Key(StoredKey),
    /// Sets the generation of the record, and changes its items. At most once in a commit.
    Items(ItemWrite),
    /// Changes a job. One of another actor may only be started, told, woken or retried.
    Job(JobId, Box<JobChange>),
}

impl RowChange {
    /// Returns the change of a job.
    #[must_use]
    pub fn job(id: &JobId, change: JobChange) -> Self {
        Self::Job(id.clone(), Box::new(change))
    }

    /// Returns its parts if it changes a job.
    #[must_use]
    pub fn as_job(&self) -> Option<(&JobId, &JobChange)> {
        if let Self::Job(id, change) = self { Some((id, change)) } else { None }
    }

    /// Returns the size of its values.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Append { message, .. } => message.body.len(),
            Self::Key(key) => key.body.len(),
            Self::Items(write) => write.bytes(),
            Self::Job(_, change) => change.bytes(),
            _ => 0,
        }
    }

    /// Returns the actor of a change that may be for another than the commit's own.
    pub(crate) fn receiver(&self) -> Option<&ActorKey> {
        match self {
            Self::Append { to, .. } => Some(to),
            Self::Job(id, _) => Some(id.actor()),
            _ => None,
        }
    }

    /// Returns true if it appends a message, or starts a job.
    pub(crate) fn adds_work(&self) -> bool {
        match self {
            Self::Job(_, change) => matches!(**change, JobChange::Start(_)),
            _ => matches!(self, Self::Append { .. }),
        }
    }
}

/// The last write to an actor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Head {
    /// The actor's tag.
    pub tag: Tag,
    /// The silo that wrote it.
    pub silo: Text,
    /// False for a tombstone.
    pub has_state: bool,
}

/// What a store has of an actor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Found {
    /// Neither a record nor a tombstone.
    #[default]
    Nothing,
    /// A tag without a state.
    Tombstone {
        /// The actor's tag.
        tag: Tag,
        /// The silo that wrote it.
        silo: Text,
    },
    /// A state, with the generation of its items.
    Record(Record, Option<Generation>),
}

impl Found {
    /// Returns the last write.
    #[must_use]
    pub fn head(&self) -> Option<Head> {
        match self {
            Self::Nothing => None,
            Self::Tombstone { tag, silo } => Some(Head { tag: *tag, silo: silo.clone(), has_state: false }),
            Self::Record(record, _) => {
                Some(Head { tag: record.tag, silo: record.silo.clone(), has_state: true })
            }
        }
    }

    /// Returns the record, if there is one.
    #[must_use]
    pub fn into_record(self) -> Option<Record> {
        match self {
            Self::Record(record, _) => Some(record),
            Self::Nothing | Self::Tombstone { .. } => None,
        }
    }
}

/// A store's decision about a commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The commit is stored.
    Stored,
    /// The commit is stored, has appended messages or started jobs, and each was the first of its queue or its order then. This spares
    /// their receivers a read. A store may say `Stored` instead, unless the commit only starts one job of its own actor.
    StoredAtFront,
    /// The commit is stored, and has [added an entry](JobChange::Add) to a job with further news. This goes before `StoredAtFront`.
    StoredWithNews,
    /// Refused: the actor has another tag than expected, or none.
    OtherTag(Option<Head>),
    /// Refused: the condition with this index does not hold.
    Unmet(usize),
}

impl Outcome {
    /// Returns true unless the commit is refused.
    #[must_use]
    pub fn is_stored(&self) -> bool {
        matches!(self, Self::Stored | Self::StoredAtFront | Self::StoredWithNews)
    }
}

/// What a store has of an actor, and names of its keys if they have come along.
pub type FoundWithKeys = (Found, Option<Vec<Text>>);

/// A store that takes commits.
pub trait CommitStore: Send + Sync + 'static {
    /// Reads the record or the tombstone of an actor.
    fn read(&self, actor: ActorKey) -> BoxFuture<'static, Result<Found>>;

    /// The same for a silo that starts the actor. A store may add the names of up to `most` of its keys, as of the same moment.
    fn read_with_keys(&self, actor: ActorKey, _most: usize) -> BoxFuture<'static, Result<FoundWithKeys>> {
        let read = self.read(actor);
        Box::pin(async move { Ok((read.await?, None)) })
    }

    /// Decides about each commit by itself, in order, and returns a result for each. Sends nothing twice.
    ///
    /// After `expires` on the store's clock, the commits fail. If `delivered` of an error is not `no`, that commit may be stored,
    /// now or until it expires.
    fn commit(&self, batch: Vec<Commit>, expires: SystemTime) -> BoxFuture<'static, Vec<Result<Outcome>>>;

    /// Returns the number of batches that may be under way in one lane; further commits wait, and form the next batch.
    /// `None` if nothing is gained by that: each commit is then sent at once, by itself.
    fn batches_at_once(&self) -> Option<usize> {
        Some(1)
    }

    /// Returns the number of starts that a list of them puts into one commit.
    fn starts_at_once(&self) -> usize {
        10_000
    }

    /// Returns the lane of a [partition](ActorKey::partition). Parts of a store that can fail by themselves have different
    /// lanes.
    fn lane(&self, _partition: u16) -> u64 {
        0
    }

    /// Returns the part of the store that keeps messages and keys. Without it, commits have no such rows or conditions.
    fn queues(&self) -> Option<&dyn QueueStore> {
        None
    }

    /// Returns the part of the store that keeps logs and maps. Without it, commits have no such rows.
    fn items(&self) -> Option<&dyn ItemStore> {
        None
    }

    /// Returns the part of the store that keeps jobs. Without it, commits have no such rows or conditions.
    fn jobs(&self) -> Option<&dyn JobStore> {
        None
    }

    /// Returns the part of the store that works with the transactions of applications.
    fn transactions(&self) -> Option<&dyn TransactionStore> {
        None
    }

    /// Returns the way to tell other processes of changes. Without it, they poll.
    fn hints(&self) -> Option<&Hints> {
        None
    }

    /// Returns the size limit of a state, if it is known.
    fn max_state(&self) -> Option<usize> {
        None
    }

    /// Returns a problem that fails no operation, for the silo's health. Asked at intervals.
    fn problem(&self) -> Option<String> {
        None
    }

    /// Looks after these ascending partitions of one lane. Silos call it at intervals and after each change of the view, before they
    /// scan. It waits for what the scan needs, and sweeps in the background. What fails is left to the next call.
    ///
    /// It changes nothing in a process that has only read.
    fn maintain(&self, _partitions: Vec<u16>) -> BoxFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }

    /// Returns true while another process uses the store, although this one should be [alone](super::StoreOptions::is_alone).
    fn has_strangers(&self) -> bool {
        false
    }
}

/// The part of a store that works with the [transactions](super::transactions) of applications.
pub trait TransactionStore: Send + Sync {
    /// Returns true if a transaction has handed in a message or a request that still waits.
    fn has_intake(&self) -> BoxFuture<'static, Result<bool>>;

    /// Returns the last time at which another read has seen, along the way, that it has none.
    fn intake_seen_empty(&self) -> Option<tokio::time::Instant> {
        None
    }

    /// Moves the oldest messages of the intake, or `only` those for one actor, to the queues [`Queue::TRANSACTIONS`]. Returns their
    /// receivers.
    fn admit(&self, only: Option<ActorKey>) -> BoxFuture<'static, Result<Vec<ActorKey>>>;

    /// Returns a message that is in the intake, or in that queue of its receiver.
    fn handed_in(&self, actor: ActorKey, id: MessageId) -> BoxFuture<'static, Result<Option<StoredMessage>>>;

    /// Returns the oldest requests of an intake, or `only` those for one actor.
    fn requests(
        &self,
        intake: Intake,
        only: Option<ActorKey>,
    ) -> BoxFuture<'static, Result<Vec<HandedRequest>>>;

    /// Removes them.
    fn remove_requests(&self, intake: Intake, requests: Vec<HandedRequest>)
    -> BoxFuture<'static, Result<()>>;

    /// Adds tasks without keys as a transaction would, as of this time.
    fn start_tasks(&self, tasks: NewStarts, sent: SystemTime) -> BoxFuture<'static, Result<()>>;

    /// Has a commit join a transaction. Returns false if the store has refused it. Errors are those of
    /// [`CommitStore::commit`].
    fn join(
        &self,
        commit: Commit,
        expires: SystemTime,
        with: Transaction,
    ) -> BoxFuture<'static, Result<bool>>;
}

/// Fails the commits whose states are too large, and has `decide` take the others.
pub(super) async fn within_limit<F: Future<Output = Vec<Result<Outcome>>>>(
    mut batch: Vec<Commit>,
    max_state: usize,
    decide: impl FnOnce(Vec<Commit>) -> F,
) -> Vec<Result<Outcome>> {
    let checked: Vec<_> = batch.iter().map(|commit| commit.check_size(max_state)).collect();
    let mut fits = checked.iter().map(Result::is_ok);
    batch.retain(|_| fits.next() == Some(true));
    let mut results = if batch.is_empty() { Vec::new() } else { decide(batch).await }.into_iter();
    checked
        .into_iter()
        .filter_map(|checked| checked.map_or_else(|error| Some(Err(error)), |()| results.next()))
        .collect()
}

const EXPIRED: &str = "storage: a write reached the store after its time limit, and was not carried out";

/// Returns the error of a commit that came after its expiry.
#[must_use]
pub fn expired() -> Error {
    Error::new(ErrorKind::StorageUnavailable, EXPIRED)
        .with_delivered(Delivered::No)
        .with_retryable(true)
        .with_reason(Reason::ExpiredWrite)
}

pub(super) fn is_expired(error: &Error) -> bool {
    error.reason() == Some(Reason::ExpiredWrite)
}
