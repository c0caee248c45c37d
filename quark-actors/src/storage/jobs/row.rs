//! The row of a job. Times are whole milliseconds.

use std::time::SystemTime;

use bytes::Bytes;
use quark_core::Text;

use super::fairness::Turn;
use super::id::JobId;
use super::status::JobStatus;
use crate::storage::queues::Queue;
use crate::storage::to_millis;

/// A job, without the parts that may be large.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobRow {
    /// Its name.
    pub id: JobId,
    /// What never changes.
    pub start: JobStart,
    /// What its runs change.
    pub state: JobState,
    /// Orders the jobs of an actor. It is given at the start, and again when the job joins the order, unless its actor has no other.
    pub number: u64,
    /// It is the first of its actor's order.
    pub is_first: bool,
    /// How often others have told or woken it.
    pub news: u64,
    /// While it has a verdict: what `news` was when that had come, or 0 if its own run has added it.
    pub verdict: Option<u64>,
}

impl JobRow {
    /// Returns the time from which a silo has something to do for it: to run it or to see that it still runs, to end it, to let it
    /// join the order, or to forget it. The epoch stands for "at once".
    ///
    /// `schema.sql` of PostgreSQL and `job_row.lua` of Redis have the same rule.
    #[must_use]
    pub fn due(&self) -> Option<SystemTime> {
        let (state, at_once) = (&self.state, SystemTime::UNIX_EPOCH);
        match state.stage() {
            Stage::Ended => state.wakes,
            // It has nothing to undo, so it ends wherever it stands.
            _ if self.verdict.is_some() && !state.was_claimed => Some(at_once),
            Stage::Delayed => state.wakes,
            Stage::Ordered if !self.is_first => None,
            Stage::Ordered if self.verdict > Some(state.news_read) => Some(at_once),
            Stage::Ordered if self.news > state.news_read => Some(state.retry_at.unwrap_or(at_once)),
            Stage::Ordered => state.wakes,
        }
    }

    /// Returns true for a task that a worker is to look at when it is due.
    #[must_use]
    pub fn waits_for_worker(&self) -> bool {
        self.start.is_task && matches!(self.state.status, JobStatus::Queued | JobStatus::Waiting)
    }

    /// Returns true while its expiry counts, if it has one: its code has not begun, and it has neither a verdict nor a retry.
    ///
    /// The index `job_expiry` of PostgreSQL and SQLite has the same rule.
    #[must_use]
    pub fn may_expire(&self) -> bool {
        let state = &self.state;
        state.began.is_none() && state.retries == 0 && self.verdict.is_none() && !state.status.has_ended()
    }

    /// Returns the time from which a task that is due could have run. That of one which news has woken is not stored.
    ///
    /// PostgreSQL, SQLite and `count_ready.lua` of Redis have the same rule.
    pub(in crate::storage) fn ready_since(&self) -> Option<SystemTime> {
        let is_known = |due: &SystemTime| *due > SystemTime::UNIX_EPOCH || !self.state.was_claimed;
        self.due().filter(is_known).map(|due| due.max(self.start.sent))
    }

    /// Returns what decides the turn of a task that is due.
    pub(crate) fn turn(&self) -> Turn {
        let since = to_millis(self.due().map_or(self.start.sent, |due| due.max(self.start.sent)));
        Turn { priority: self.start.priority, key: self.start.fairness_key.clone(), since }
    }

    /// Returns the time under which the scanners find it. They leave a task to the workers, unless it has a verdict.
    pub(in crate::storage) fn due_for_scanner(&self) -> Option<SystemTime> {
        self.due().filter(|_| !self.waits_for_worker() || self.verdict.is_some())
    }

    /// Returns the time by which lists are sorted: that of its end, or else that of its start.
    #[must_use]
    pub fn since(&self) -> SystemTime {
        self.state.ended.unwrap_or(self.start.sent)
    }
}

/// A job with the parts that may be large.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WholeJob {
    /// The other parts.
    pub row: JobRow,
    /// See [`NewJob`](super::NewJob).
    pub arguments: Bytes,
    /// See [`NewJob`](super::NewJob).
    pub body: Bytes,
    /// Empty until it is set.
    pub result: Bytes,
}

/// A task as its worker finds it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FoundTask {
    /// The worker must read the rest.
    Listed(JobRow),
    /// All of it.
    Whole(WholeJob),
}

impl FoundTask {
    /// Returns its row.
    #[must_use]
    pub fn row(&self) -> &JobRow {
        let (Self::Listed(row) | Self::Whole(WholeJob { row, .. })) = self;
        row
    }
}

/// What never changes in a job's row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobStart {
    /// The queue that a message of its sender would take.
    pub sender: Queue,
    /// When it was sent.
    pub sent: SystemTime,
    /// Its method.
    pub method: Text,
    /// That of its arguments and results.
    pub encoding: Text,
    /// The id of its parent, or empty.
    pub parent: Text,
    /// Higher goes first where jobs wait for a slot. It does not change the order of an actor.
    pub priority: i16,
    /// It is a task: any worker that has its type may claim it.
    pub is_task: bool,
    /// The queue that its start has named in place of its task's, or empty. Like the next, it has at most 255 bytes and no control characters.
    pub queue: Text,
    /// Workers go round these keys, within a task and priority. Empty counts as one of them.
    pub fairness_key: Text,
}

impl JobStart {
    /// Returns true if it names a queue or a fairness key.
    #[must_use]
    pub fn is_routed(&self) -> bool {
        !self.queue.is_empty() || !self.fairness_key.is_empty()
    }
}

/// What the runs of a job change in its row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobState {
    /// The claim: each commit of a run names it, and whoever takes the job from a run renews it. It has at most 63 bits.
    pub version: u64,
    /// How far the job is.
    pub status: JobStatus,
    /// The silo that has claimed it, or empty.
    pub holder: Text,
    /// It has had a claim, so only a run may end it.
    pub was_claimed: bool,
    /// It stays outside of its actor's order.
    pub is_delayed: bool,
    /// A step of it with an undo has begun.
    pub has_undos: bool,
    /// It needs an operator.
    pub is_problem: bool,
    /// What [`JobRow::news`] was when its entries were read last.
    pub news_read: u64,
    /// When it is due without news.
    pub wakes: Option<SystemTime>,
    /// The end of its pause after a failure. Of all news, only a verdict makes it due earlier.
    pub retry_at: Option<SystemTime>,
    /// The digest of the actor's state while the job waits for another, or empty.
    pub watched: Bytes,
    /// When it has first run.
    pub began: Option<SystemTime>,
    /// When it has ended.
    pub ended: Option<SystemTime>,
    /// For people: the number of the attempt that runs, or has run last; 0 before the first.
    pub attempts: u32,
    /// How often it was [retried](super::JobChange::Retry).
    pub retries: u32,
    /// For people: what it waits for, or empty.
    pub waits_for: Text,
    /// For people: its last error, or empty. A store may replace the character NUL.
    pub error: Text,
    /// The id of the job that runs in its place, or empty.
    pub replaced_by: Text,
    /// All else. Opaque to the store.
    pub note: Bytes,
}

/// That of a job which has just been started without a delay.
impl Default for JobState {
    fn default() -> Self {
        Self {
            version: 0,
            status: JobStatus::Queued,
            holder: Text::default(),
            was_claimed: false,
            is_delayed: false,
            has_undos: false,
            is_problem: false,
            news_read: 0,
            wakes: Some(SystemTime::UNIX_EPOCH),
            retry_at: None,
            watched: Bytes::new(),
            began: None,
            ended: None,
            attempts: 0,
            retries: 0,
            waits_for: Text::default(),
            error: Text::default(),
            replaced_by: Text::default(),
            note: Bytes::new(),
        }
    }
}

impl JobState {
    /// Returns where the job stands among those of its actor.
    #[must_use]
    pub fn stage(&self) -> Stage {
        if self.status.has_ended() {
            Stage::Ended
        } else if self.is_delayed {
            Stage::Delayed
        } else {
            Stage::Ordered
        }
    }

    /// Returns what a retry makes of it.
    pub(super) fn retried(self, version: u64) -> Self {
        Self {
            version,
            status: JobStatus::Queued,
            is_delayed: false,
            is_problem: false,
            wakes: Some(SystemTime::UNIX_EPOCH),
            retry_at: None,
            ended: None,
            retries: self.retries.saturating_add(1),
            ..self
        }
    }
}

/// Where a job stands among those of its actor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// It waits for its time to join the order.
    Delayed,
    /// It is in the order.
    Ordered,
    /// It is kept until it is forgotten.
    Ended,
}

impl Stage {
    /// Those of a job that has not ended, in the order in which it passes them.
    pub(crate) const OPEN: [Self; 2] = [Self::Delayed, Self::Ordered];

    pub(crate) const ALL: [Self; 3] = [Self::Delayed, Self::Ordered, Self::Ended];

    /// Reverses [`as_str`](Self::as_str).
    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|stage| stage.as_str() == name)
    }

    /// Returns the name to store.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Delayed => "delayed",
            Self::Ordered => "ordered",
            Self::Ended => "ended",
        }
    }
}
