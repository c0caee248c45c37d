//! What a commit requires of jobs, and does to them.

use std::time::SystemTime;

use bytes::Bytes;

use super::entry::{EntryKey, StoredEntry};
use super::expiry::Expiry;
use super::row::{JobStart, JobState};
use crate::storage::queues::MessageId;

/// A condition on the jobs of the commit's actor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobCondition {
    /// There is no such job.
    IsAbsent(MessageId),
    /// The job is there, and has this [version](JobState::version).
    Version(MessageId, u64),
    /// The job is there, and has this count of [news](super::JobRow::news).
    News(MessageId, u64),
    /// The job has no entry with this key and at least this number.
    NoEntry(MessageId, EntryKey, u32),
    /// No job that has not ended [has undos](JobState::has_undos).
    NoUndos,
    /// No job that has not ended has a higher [number](super::JobRow::number).
    NoneAfter(u64),
}

/// A change of a job. All but a start do nothing if the job is not there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobChange {
    /// Adds the job, unless it is there.
    Start(NewJob),
    /// Adds an entry as news.
    Tell {
        /// The entry.
        entry: StoredEntry,
        /// The job's [retries](JobState::retries), as the sender has read them. If the job has more by now, the entry was meant for an
        /// earlier try, and is dropped.
        retries: Option<u32>,
    },
    /// Takes back the end of the job and its verdict: it is queued, and joins the order. Its other entries are left to its next run.
    Retry {
        /// Its retries so far. Nothing happens if it has another number, or has not ended.
        retries: u32,
        /// Its new version.
        version: u64,
    },
    /// Replaces the state. By that the job may join or leave the order.
    Update {
        /// The new state.
        state: JobState,
        /// The new result; `None` keeps it.
        result: Option<Bytes>,
    },
    /// Replaces the state if the job is first. After its start, this claims a job that can run at once.
    UpdateIfFirst(JobState),
    /// Replaces the arguments.
    Replace(Bytes),
    /// Replaces the time under which it is in the index of expiries. Only the job's own actor commits this.
    SetExpiry(Option<SystemTime>),
    /// Counts news without an entry.
    Wake,
    /// Adds an entry of the job's own run.
    Add {
        /// The entry.
        entry: StoredEntry,
        /// The news that the run has read. If there is more, the [outcome](crate::storage::commit::Outcome::StoredWithNews) says so.
        news_read: u64,
    },
    /// Removes an entry, unless it is the verdict.
    Remove(EntryKey),
    /// Removes the job and its entries.
    Forget,
}

impl JobChange {
    /// Returns true if it leaves the job ended, or gone.
    pub(crate) fn ends_job(&self) -> bool {
        match self {
            Self::Update { state, .. } => state.status.has_ended(),
            _ => *self == Self::Forget,
        }
    }

    /// Returns the time at which the job or the entry that it adds was sent.
    pub(crate) fn sent_mut(&mut self) -> Option<&mut SystemTime> {
        match self {
            Self::Start(job) => Some(&mut job.start.sent),
            Self::Tell { entry, .. } | Self::Add { entry, .. } => Some(&mut entry.sent),
            _ => None,
        }
    }

    /// Returns the size of its values.
    pub(in crate::storage) fn bytes(&self) -> usize {
        match self {
            Self::Start(job) => job.arguments.len() + job.body.len(),
            Self::Replace(arguments) => arguments.len(),
            Self::Tell { entry, .. } | Self::Add { entry, .. } => entry.bytes(),
            Self::Update { result, .. } => result.as_ref().map_or(0, Bytes::len),
            _ => 0,
        }
    }
}

/// A job that is started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewJob {
    /// Its part of the row.
    pub start: JobStart,
    /// The encoded arguments of its method.
    pub arguments: Bytes,
    /// Its trace, and all else that never changes. Opaque to the store.
    pub body: Bytes,
    /// It stays outside of the order, and is due at this time to join it.
    pub delayed_until: Option<SystemTime>,
    /// For the index of expiries.
    pub expiry: Option<Expiry>,
}

impl NewJob {
    /// Returns when it expires.
    pub(crate) fn expires(&self) -> Option<SystemTime> {
        self.expiry.map(|expiry| expiry.time(self.start.sent))
    }

    /// Returns its first state.
    pub(crate) fn state(&self) -> JobState {
        let wakes = Some(self.delayed_until.unwrap_or(SystemTime::UNIX_EPOCH));
        JobState { is_delayed: self.delayed_until.is_some(), wakes, ..JobState::default() }
    }
}
