//! The entries of a journal. They are stored, so their form is frozen. No I/O or clocks.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use prost::Message;
use quark_core::{Error, Result};

use super::finish::Finish;
use super::losers::Losers;
use super::past::{Aside, End, Front, Past, Trail};
use super::path::StepPath;
use super::signals::{Route, Signal, Signals, name_in};
use crate::rules::runs::history::History;
use crate::storage::jobs::{EntryKey, JobId, StoredEntry};
use crate::storage::{from_millis, to_millis};
use crate::values::forcing::forced;
use crate::values::letter::{OutgoingMessage, StoredError};
use crate::values::limit::Limit;
use crate::values::step_failed::StepFailed;

/// The most names of unread signals that a job shows.
const MAX_NAMED: usize = 20;
/// The number of the remark that sets a signal aside. Stored remarks with a lower one mean nothing.
const SET_ASIDE: u32 = 3;

/// A step has one entry of each kind. Of those with a number, the highest counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub(crate) enum EntryKind {
    /// No entry: one of an unknown kind, or the first row of a journal in a queue, whose value is the job's message.
    Head = 0,
    /// A wait has begun, and ends at `time`, if at all. With a `count` of 1 it is yet to begin again. Its outcome has the same number.
    /// `other` is the signal that it names, if any.
    Wait = 1,
    /// A call is about to be made, whose key is kept until `time`.
    Call = 2,
    /// This number of attempts has failed, and the next is due at `time`.
    Attempt = 3,
    /// The value or the error with which a step has ended, and the undo of a value. `other` is the id of a signal that it has taken.
    Outcome = 4,
    /// A step with an undo is about to run, or the child `other` was started. With neither, the step has not run after all.
    /// Within a race, `count` is the attempt that is about to run, counted from 1.
    Begun = 5,
    /// The outcome of that child, in the encoding `other`, with twice its retries as the number. With an odd number, the child was
    /// retried, and its outcome is yet to come; with a `count` of 1, the step retries it once it has its slot. With an even number and a
    /// `count` of 1, a child that has failed may have taken effect.
    Delivered = 6,
    /// The step has asked the limit `other` for the place with this number.
    Asked = 7,
    Granted = 8,
    /// With a `count` of 1, the job could not come to use it, and its next request goes first.
    Freed = 9,
    /// For the job: it ends with this error, once its steps with an undo have.
    Verdict = 10,
    /// For the job: this number of commits has sent `count` of its undos. For a step: the race `other`, which it has lost, has sent its undo.
    Undone = 11,
    /// Its `count` is a [`Mark`]. For the job: it has failed, and its next attempt may take another way; or, as `Skipped`, an operator
    /// has let it leave out what is stored so far.
    Mark = 12,
    /// The job's code has got the failure of this step, and has begun another step after that. With an odd number, it has
    /// named that failure as the cause of its own.
    Handled = 13,
    /// For the job, beside its verdict: its number is a [`Dismissal`].
    Dismissed = 14,
    /// For the job: the `value` of a signal in JSON, sent at `time` by the request `other`. Its path is its id, and no step. With a
    /// number, it is a remark on that signal.
    Signal = 15,
    /// For the job: an operator has paused it or, with an even number, resumed it.
    Pause = 16,
    /// The branch `other` has won this race.
    Decided = 17,
    /// Its value has records of [requests](super::requests). Its path is the digest of that, and no step.
    Requests = 18,
}

/// The names under which stores keep the kinds, by their numbers.
const KINDS: [&str; 19] = [
    "",
    "wait",
    "call",
    "attempt",
    "outcome",
    "begun",
    EntryKey::CHILD,
    "asked",
    "granted",
    "freed",
    "verdict",
    "undone",
    "mark",
    "handled",
    "dismissed",
    EntryKey::SIGNAL,
    "pause",
    "decided",
    "requests",
];

impl EntryKind {
    pub(crate) fn key(self, path: &StepPath) -> EntryKey {
        EntryKey { kind: KINDS[self as usize].into(), name: path.text() }
    }

    /// Returns true for the entries that others add.
    pub(crate) fn is_news(self) -> bool {
        matches!(
            self,
            Self::Delivered | Self::Granted | Self::Verdict | Self::Dismissed | Self::Signal | Self::Pause
        )
    }

    /// Returns true if `other` is stored as the value, where people can read it.
    fn shows_other(self) -> bool {
        matches!(self, Self::Begun | Self::Asked | Self::Granted | Self::Decided)
    }
}

/// How an actor, or an operator, gets rid of a job. Its turns are stored no more, unless it has undos. The highest counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Dismissal {
    /// By `cancel_jobs()`. A job that would not be remembered leaves no record for that.
    Cancelled = 1,
    /// By the deletion of its actor, or by an operator. Its actor is not told of its end.
    Dropped = 2,
    /// By a deletion that forgets. Nothing remains of it, or of its children.
    Erased = 3,
}

/// What has become of a step, apart from its outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mark {
    /// The job's code has come to it again, and has not cancelled it.
    Resumed = 0,
    /// The job's code has cancelled it.
    Cancelled = 1,
    /// A later run has left it out.
    Skipped = 2,
    /// A sleep that is cancelled, or the loser of a race. Unlike other steps, it stays so after a failure, since no attempt gains by it.
    CancelledSleep = 3,
}

impl Mark {
    pub(crate) fn is_cancellation(self) -> bool {
        matches!(self, Self::Cancelled | Self::CancelledSleep)
    }

    /// Returns `None` for a step that is neither cancelled nor skipped.
    fn of(entry: &Entry) -> Option<Self> {
        let marks = [Self::Cancelled, Self::Skipped, Self::CancelledSleep].into_iter();
        marks.filter(|_| entry.kind() == EntryKind::Mark).find(|mark| *mark as u32 == entry.count)
    }
}

/// An entry as runs, clients and exports have it. A store has [columns](Self::stored) for some of its fields.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Entry {
    #[prost(string, tag = "16")]
    path: String,
    #[prost(enumeration = "EntryKind", tag = "17")]
    kind: i32,
    /// In Unix milliseconds.
    #[prost(int64, optional, tag = "18")]
    time: Option<i64>,
    #[prost(message, optional, boxed, tag = "19")]
    history: Option<Box<History>>,
    /// Empty for a wait whose time has run out.
    #[prost(bytes = "bytes", tag = "20")]
    value: Bytes,
    #[prost(message, optional, boxed, tag = "21")]
    error: Option<Box<StoredError>>,
    #[prost(uint32, tag = "22")]
    number: u32,
    /// For an outcome with an undo: its place in their order. For a verdict: 1 if it is a refusal.
    #[prost(uint32, tag = "23")]
    count: u32,
    #[prost(message, optional, boxed, tag = "24")]
    undo: Option<Box<OutgoingMessage>>,
    /// For a step that has begun.
    #[prost(bool, tag = "25")]
    has_undo: bool,
    #[prost(string, tag = "26")]
    other: String,
    /// For a request for a place: the limits that follow `other`.
    #[prost(string, repeated, tag = "27")]
    further: Vec<String>,
    /// For the outcome of a child, or of a wait that had to wait: when that has ended, in Unix milliseconds.
    #[prost(int64, optional, tag = "28")]
    ended: Option<i64>,
    /// For a cancellation: how long the step had been open, in milliseconds.
    #[prost(uint32, tag = "29")]
    open_for: u32,
    /// See [`Aside`].
    #[prost(uint64, tag = "30")]
    aside: u64,
    /// For a wait: it gets no outcome, and ends at its time.
    #[prost(bool, tag = "31")]
    is_sleep: bool,
    /// For an outcome: it is that of a wait for a signal.
    #[prost(bool, tag = "32")]
    is_of_signal: bool,
    /// For the outcome of a step in a race, or a sleep that is over at once: see [`Finish`].
    #[prost(int64, optional, tag = "33")]
    finished: Option<i64>,
    /// For the outcome of a branch, and for the decision of its race: the time of its [event](super::races), in Unix milliseconds.
    #[prost(int64, optional, tag = "34")]
    reached: Option<i64>,
    /// For a wait in a branch.
    #[prost(message, optional, boxed, tag = "40")]
    front: Option<Box<Front>>,
    /// For a signal.
    #[prost(enumeration = "Route", tag = "41")]
    route: i32,
    /// The ids of the jobs that its run had started by then with the job's own task and id.
    #[prost(string, repeated, tag = "42")]
    successors: Vec<String>,
    /// For the outcome of a function or a call: how long its last attempt has run, in milliseconds.
    #[prost(uint32, tag = "43")]
    took: u32,
    /// For a failed attempt: its code has ended before it came to its stored inner steps.
    #[prost(bool, tag = "44")]
    is_in_past: bool,
    /// The levels of `aside` at which its step was new in the past.
    #[prost(uint64, tag = "45")]
    added: u64,
    /// For the outcome of a child that has failed: what that has reported of its failure, for the report of its parent's.
    #[prost(bytes = "bytes", tag = "50")]
    report: Bytes,
    /// For the outcome of a wait that has taken a signal: the name of the wait was that of the signal, which so is no queue.
    #[prost(bool, tag = "70")]
    is_by_own_name: bool,
    /// For the same: the ids of the signals that have not fitted, and which that one corrects.
    #[prost(string, repeated, tag = "71")]
    corrected: Vec<String>,
    /// For the [work](Self::is_work) of a step: its run has recorded the requests before it. The journals of 0.6.0 have no records.
    #[prost(bool, tag = "80")]
    follows_records: bool,
}

impl Entry {
    pub(crate) fn new(path: &StepPath, kind: EntryKind, time: Option<SystemTime>) -> Self {
        Self {
            path: path.as_str().to_owned(),
            kind: kind as i32,
            time: time.map(to_millis),
            ..Self::default()
        }
    }

    pub(crate) fn with_outcome(path: &StepPath, kind: EntryKind, outcome: Result<Bytes>) -> Self {
        let error = outcome.as_ref().err().map(|error| Box::new(StoredError::from(error)));
        Self { value: outcome.unwrap_or_default(), error, ..Self::new(path, kind, None) }
    }

    pub(crate) fn of_verdict(error: Error) -> Self {
        let count = error.is_explicit_refusal().into();
        Self { count, ..Self::with_outcome(&StepPath::default(), EntryKind::Verdict, Err(error)) }
    }

    pub(super) fn of_signal(signal: &Signal) -> Self {
        Self {
            value: signal.value().clone(),
            other: signal.request().to_owned(),
            route: signal.route() as i32,
            ..Self::new(&StepPath::stored(signal.id()), EntryKind::Signal, Some(signal.sent()))
        }
    }

    pub(super) fn of_passed_signal(signal: &Signal) -> Self {
        Self { route: Route::Predecessor as i32, ..Self::of_signal(signal) }
    }

    pub(crate) fn of_dropped_signal(signal: &Signal) -> Self {
        let entry = Self::new(&StepPath::stored(format!("{}\nmisfit", signal.id())), EntryKind::Signal, None);
        Self { number: SET_ASIDE, other: signal.request().to_owned(), ..entry }
    }

    /// Returns true for an entry with which a step begins, goes on or ends.
    pub(super) fn is_work(&self) -> bool {
        use EntryKind::{Asked, Attempt, Begun, Call, Outcome, Wait};
        matches!(self.kind(), Wait | Call | Attempt | Outcome | Begun | Asked) && !self.is_renewed_wait()
    }

    pub(super) fn behind_records(self) -> Self {
        Self { follows_records: self.is_work(), ..self }
    }

    pub(super) fn with_successors(self, successors: Vec<String>) -> Self {
        Self { successors, ..self }
    }

    /// Returns the name of the signal that this entry is.
    pub(super) fn signal_name(&self) -> Option<&str> {
        (self.kind() == EntryKind::Signal).then(|| name_in(&self.path))
    }

    /// Gives a wait the name of its signal, or an outcome the id of the one that it has taken.
    pub(crate) fn with_signal(self, signal: Option<String>) -> Self {
        Self { other: signal.unwrap_or_default(), ..self }
    }

    pub(crate) fn by_own_name(self, is_by_own_name: bool) -> Self {
        Self { is_by_own_name, ..self }
    }

    pub(crate) fn correcting(self, corrected: Vec<String>) -> Self {
        Self { corrected, ..self }
    }

    pub(crate) fn of_dismissal(how: Dismissal) -> Self {
        Self::new(&StepPath::default(), EntryKind::Dismissed, None).with_number(how as u32)
    }

    /// Returns what takes the place of a child's outcome when the child is retried after so many retries.
    pub(crate) fn of_retried_child(path: &StepPath, retries: u32, needs_slot: bool) -> Self {
        Self {
            count: needs_slot.into(),
            number: 2 * retries + 1,
            ..Self::new(path, EntryKind::Delivered, None)
        }
    }

    /// Returns what gives up a slot that its job could not come to use.
    pub(super) fn of_returned_slot(asked: &Self) -> Self {
        Self { count: 1, ..Self::of_place(&asked.path(), EntryKind::Freed, asked.number, "") }
    }

    pub(crate) fn is_returned_slot(&self) -> bool {
        self.kind() == EntryKind::Freed && self.count == 1
    }

    pub(crate) fn of_child(path: &StepPath, outcome: Result<Bytes>, encoding: &str, retries: u32) -> Self {
        Self {
            number: 2 * retries,
            other: encoding.to_owned(),
            ..Self::with_outcome(path, EntryKind::Delivered, outcome)
        }
    }

    pub(crate) fn with_report(self, report: Bytes) -> Self {
        Self { report, ..self }
    }

    pub(crate) fn report(&self) -> Bytes {
        self.report.clone()
    }

    /// Says of a child's failure whether the child may have taken effect nevertheless.
    pub(crate) fn in_doubt(self, is_in_doubt: bool) -> Self {
        Self { count: is_in_doubt.into(), ..self }
    }

    pub(crate) fn of_attempt(path: &StepPath, history: History, next: SystemTime) -> Self {
        let number = history.attempts;
        Self { number, history: Some(Box::new(history)), ..Self::new(path, EntryKind::Attempt, Some(next)) }
    }

    pub(crate) fn in_past(self, is_in_past: bool) -> Self {
        Self { is_in_past, ..self }
    }

    pub(crate) fn of_beginning(path: &StepPath, has_undo: bool, child: String) -> Self {
        Self { has_undo, other: child, ..Self::new(path, EntryKind::Begun, None) }
    }

    /// Says which attempt a step within a race begins; 0 for none.
    pub(crate) fn for_attempt(self, attempt: u32) -> Self {
        Self { count: attempt, ..self }
    }

    pub(super) fn of_decision(winner: &StepPath, event: SystemTime) -> Self {
        Self { other: winner.name().to_owned(), ..Self::new(&winner.outer(), EntryKind::Decided, None) }
            .with_reached(Some(event))
    }

    pub(crate) fn of_undone_loser(step: &StepPath, race: &StepPath) -> Self {
        Self { other: race.as_str().to_owned(), ..Self::new(step, EntryKind::Undone, None) }
    }

    pub(crate) fn with_duration(self, took: Duration) -> Self {
        Self { took: took.as_millis().try_into().unwrap_or(u32::MAX), ..self }
    }

    pub(crate) fn took_ms(&self) -> i64 {
        self.took.into()
    }

    pub(super) fn with_reached(self, time: Option<SystemTime>) -> Self {
        Self { reached: time.map(to_millis).or(self.reached), ..self }
    }

    pub(super) fn reached_at(&self) -> Option<SystemTime> {
        self.reached.map(from_millis)
    }

    pub(crate) fn of_place(path: &StepPath, kind: EntryKind, number: u32, limit: &str) -> Self {
        Self { number, other: limit.to_owned(), ..Self::new(path, kind, None) }
    }

    pub(crate) fn of_request(path: &StepPath, number: u32, limit: &Limit) -> Self {
        let mut ids = limit.demands().into_iter().map(|demand| demand.limit);
        let first = Self::of_place(path, EntryKind::Asked, number, &ids.next().unwrap_or_default());
        Self { further: ids.collect(), ..first }
    }

    /// Iterates over the limits that it has asked, in their order.
    pub(crate) fn limits(&self) -> impl Iterator<Item = &str> {
        std::iter::once(&self.other).chain(&self.further).map(String::as_str)
    }

    pub(crate) fn is_request_for(&self, limit: &Limit) -> bool {
        self.limits().eq(limit.demands().iter().map(|demand| &demand.limit))
    }

    pub(crate) fn of_sent_undos(commits: u32, count: u32) -> Self {
        Self { number: commits, count, ..Self::new(&StepPath::default(), EntryKind::Undone, None) }
    }

    /// # Errors
    /// `HANDLER_FAILED` if it is damaged.
    pub(crate) fn of_stored(stored: StoredEntry) -> Result<Self> {
        let rest = Self::decode(stored.note).map_err(|_| Error::from("the journal of the job is damaged"))?;
        let kind = KINDS.iter().position(|kind| *kind == stored.key.kind).unwrap_or_default() as i32;
        let (path, time, number) = (stored.key.name.into(), stored.due.map(to_millis), stored.number);
        let mut entry = Self { path, kind, time, number, value: stored.value, ..rest };
        if entry.kind().shows_other() {
            entry.other = String::from_utf8_lossy(&std::mem::take(&mut entry.value)).into_owned();
        }
        Ok(entry)
    }

    /// Returns it as a store has it. Its time is set when its commit is sent.
    pub(crate) fn stored(&self) -> StoredEntry {
        let mut rest = Self { path: String::new(), kind: 0, time: None, number: 0, ..self.clone() };
        let value = match self.kind().shows_other() {
            true => std::mem::take(&mut rest.other).into(),
            false => std::mem::take(&mut rest.value),
        };
        let error = self.outcome().err().map(|error| error.message().into());
        StoredEntry {
            key: self.key(),
            number: self.number,
            sent: SystemTime::UNIX_EPOCH,
            due: self.due(),
            value,
            error: error.or_else(|| Some((&self.history.as_ref()?.problem).into())).unwrap_or_default(),
            note: rest.encode_to_vec().into(),
        }
    }

    pub(crate) fn key(&self) -> EntryKey {
        self.kind().key(&self.path())
    }

    /// Returns the child that a step has started with this entry.
    pub(crate) fn child(&self) -> Option<JobId> {
        self.other.parse().ok().filter(|_| self.kind() == EntryKind::Begun)
    }

    /// Returns true for the outcome of a step that was given up.
    pub(crate) fn is_failure(&self) -> bool {
        self.kind() == EntryKind::Outcome
            && self.outcome().is_err_and(|error| StepFailed::of(&error).is_some())
    }

    /// Returns a wait or a failed attempt whose time ends now.
    pub(crate) fn due_at(&self, now: SystemTime) -> Self {
        Self { time: Some(to_millis(now)), ..self.clone() }
    }

    pub(crate) fn with_end(self, ended: Option<i64>) -> Self {
        Self { ended, ..self }
    }

    pub(crate) fn with_number(self, number: u32) -> Self {
        Self { number, ..self }
    }

    pub(super) fn set_aside(self, aside: Aside, added: Aside) -> Self {
        Self { aside: self.aside | aside.bits(), added: self.added | added.bits(), ..self }
    }

    pub(super) fn with_front(self, front: Option<Front>) -> Self {
        Self { front: front.filter(|_| !self.is_renewed_wait()).map(Box::new), ..self }
    }

    pub(super) fn with_finish(self, finish: Option<Finish>) -> Self {
        let is_last = self.kind() == EntryKind::Outcome || self.is_sleep;
        let finish = finish.filter(|finish| is_last && matches!(finish, Finish::Outcome(_)));
        Self { finished: finish.map(Finish::time), ..self }
    }

    pub(super) fn finish(&self) -> Option<Finish> {
        let end = self.time.filter(|_| self.is_sleep).map(|millis| millis.saturating_mul(1_000));
        self.finished.map(Finish::Outcome).or(end.map(Finish::Sleep))
    }

    pub(crate) fn for_sleep(self, is_sleep: bool) -> Self {
        Self { is_sleep, ..self }
    }

    pub(crate) fn for_signal(self, is_of_signal: bool) -> Self {
        Self { is_of_signal, ..self }
    }

    pub(super) fn is_of_signal(&self) -> bool {
        self.is_of_signal
    }

    /// Returns when its child, or its wait, has ended.
    pub(crate) fn end(&self) -> Option<SystemTime> {
        self.ended.map(from_millis)
    }

    pub(crate) fn is_sleep(&self) -> bool {
        self.is_sleep
    }

    /// Returns true for the beginning of a wait that is no sleep, and names no signal.
    pub(super) fn may_be_condition(&self) -> bool {
        !self.is_sleep && self.other.is_empty()
    }

    /// Gives an outcome its undo, and the place of that in their order.
    pub(crate) fn with_undo(self, undo: OutgoingMessage, count: u32) -> Self {
        Self { undo: Some(Box::new(undo)), count, ..self }
    }

    pub(crate) fn path(&self) -> StepPath {
        self.path.as_str().into()
    }

    pub(crate) fn due(&self) -> Option<SystemTime> {
        self.time.map(from_millis)
    }

    pub(crate) fn failures(&self) -> History {
        self.history.as_deref().cloned().unwrap_or_default()
    }

    pub(crate) fn number(&self) -> u32 {
        self.number
    }

    pub(crate) fn count(&self) -> u32 {
        self.count
    }

    /// See [`EntryKind`].
    pub(crate) fn other(&self) -> &str {
        &self.other
    }

    pub(crate) fn undo(&self) -> Option<&OutgoingMessage> {
        self.undo.as_deref()
    }

    /// See [`Entries::renewed_wait`].
    pub(super) fn is_renewed_wait(&self) -> bool {
        self.kind() == EntryKind::Wait && self.count == 1
    }

    /// Returns true if the job may have something to undo from now on.
    pub(crate) fn promises_undo(&self) -> bool {
        self.has_undo || self.undo.is_some()
    }

    /// Every error that is stored is one that no repetition would change.
    pub(crate) fn outcome(&self) -> Result<Bytes> {
        let error = self.error.clone().map(|error| Error::from(*error).with_explicit_refusal(true));
        error.map_or_else(|| Ok(self.value.clone()), Err)
    }

    /// Returns true for the mark of an operator's retry with force.
    pub(super) fn is_force(&self) -> bool {
        self.path.is_empty() && Mark::of(self) == Some(Mark::Skipped)
    }

    /// Lets the reader of its value drop the members that it does not know.
    pub(super) fn force(&mut self) {
        let is_raw =
            self.kind() == EntryKind::Requests || self.kind() == EntryKind::Delivered && self.other == "raw";
        if let Some(value) = forced(&self.value).filter(|_| !is_raw) {
            self.value = value;
        }
    }
}

/// The entries of one journal, by their steps.
#[derive(Default)]
pub(crate) struct Entries {
    steps: BTreeMap<StepPath, Vec<Entry>>,
    of_job: Vec<Entry>,
    signals: Signals,
    successors: BTreeSet<String>,
    /// The steps with an undo that have begun, and have no outcome.
    unsettled: BTreeSet<StepPath>,
    /// The steps that have asked for a place, and have not given it up.
    asking: BTreeSet<StepPath>,
    /// The steps that have ended with an error, each with its position among them.
    errors: BTreeMap<StepPath, usize>,
    last_undo: u32,
    /// The step of each first entry and of each outcome, in their order.
    order: Vec<StepPath>,
    /// So many of those precede the last cancellation of a step, or the last failure of the job.
    before_cancellation: usize,
    /// The same for the last cancellation of each step.
    cancellations: BTreeMap<StepPath, usize>,
    trail: Trail,
}

impl Entries {
    pub(crate) fn add(&mut self, mut entry: Entry) {
        self.successors.extend(std::mem::take(&mut entry.successors));
        match entry.kind() {
            EntryKind::Signal => return self.add_signal(entry),
            EntryKind::Wait if !entry.other.is_empty() => self.signals.add_queue(&entry.other),
            _ => {}
        }
        let path = entry.path();
        if self.ignores(&entry) {
            return;
        }
        let outcome = self.get(&path, EntryKind::Outcome).filter(|old| old.number < entry.number);
        if let Some(id) = outcome
            .filter(|_| matches!(entry.kind(), EntryKind::Wait | EntryKind::Outcome))
            .map(|old| old.other.clone())
        {
            self.signals.give_back(&id, &path);
        }
        if entry.kind() == EntryKind::Outcome {
            self.take_signal(&path, &mut entry);
        } else if entry.is_force() {
            self.signals.force();
        }
        if !entry.path.is_empty() && (entry.kind() == EntryKind::Outcome || !self.has(&path)) {
            self.order.push(path.clone());
        }
        if Mark::of(&entry).is_some_and(Mark::is_cancellation) && !self.has_lost(&path) {
            self.before_cancellation = self.order.len();
            self.cancellations.insert(path.clone(), self.order.len());
        }
        self.extend_trail(&path, &entry);
        if entry.undo.is_some() {
            self.last_undo = self.last_undo.max(entry.count);
        }
        if entry.kind() == EntryKind::Outcome && entry.error.is_some() {
            self.errors.insert(path.clone(), self.errors.len());
        }
        let known = if entry.path.is_empty() {
            &mut self.of_job
        } else {
            self.steps.entry(path.clone()).or_default()
        };
        if entry.kind() == EntryKind::Wait {
            known.retain(|other| other.kind() != EntryKind::Outcome || other.number >= entry.number);
        }
        match known.iter_mut().find(|other| other.kind == entry.kind) {
            Some(other) if other.number < entry.number => *other = entry,
            Some(_) => {}
            None => known.push(entry),
        }
        let is_unsettled =
            self.get(&path, EntryKind::Begun).is_some_and(|begun| begun.has_undo) && !self.has_ended(&path);
        let is_asking = self.number(&path, EntryKind::Asked) > self.number(&path, EntryKind::Freed);
        for (steps, is_one) in [(&mut self.unsettled, is_unsettled), (&mut self.asking, is_asking)] {
            let _ = if is_one { steps.insert(path.clone()) } else { steps.remove(&path) };
        }
    }

    /// Returns true for an entry of an unknown kind or of requests, and for the outcome of a wait that has begun again since.
    pub(super) fn ignores(&self, entry: &Entry) -> bool {
        matches!(entry.kind(), EntryKind::Head | EntryKind::Requests)
            || entry.kind() == EntryKind::Outcome
                && entry.number < self.number(&entry.path(), EntryKind::Wait)
    }

    fn add_signal(&mut self, entry: Entry) {
        let (sent, route) = (entry.due().unwrap_or(SystemTime::UNIX_EPOCH), entry.route());
        let signal = Signal::of_request(name_in(&entry.path), entry.value, entry.other).sent_at(sent);
        match entry.number {
            0 => self.signals.add(signal, route),
            SET_ASIDE => self.signals.set_aside(&signal.id()),
            _ => {}
        }
    }

    fn take_signal(&mut self, wait: &StepPath, outcome: &mut Entry) {
        // A stored wait that has a value, and names no signal, has read the first one of its own name.
        if outcome.is_of_signal && outcome.other.is_empty() && outcome.outcome() != Ok(Bytes::new()) {
            outcome.other = self.signals.first(wait.name()).map(Signal::id).unwrap_or_default();
            outcome.is_by_own_name = true;
        }
        if outcome.other.is_empty() {
            return;
        }
        if !outcome.is_by_own_name {
            self.signals.add_queue(name_in(&outcome.other));
        }
        self.signals.take(&outcome.other, wait);
        outcome.corrected.iter().for_each(|id| self.signals.correct(id, &outcome.other));
    }

    fn extend_trail(&mut self, path: &StepPath, entry: &Entry) {
        use EntryKind::{Asked, Attempt, Begun, Call, Decided, Outcome, Wait};
        let aside = Aside::of(entry.aside);
        match (entry.kind(), Mark::of(entry)) {
            _ if entry.is_force() => self.trail.skip_all(),
            _ if entry.path.is_empty() => {}
            (EntryKind::Mark, None) => self.trail.reopen(path.clone(), aside),
            (_, Some(mark)) if mark.is_cancellation() && !self.has_lost(path) => {
                self.trail.fork(path.clone());
            }
            _ if entry.is_renewed_wait() => self.trail.reopen(path.clone(), aside),
            (Wait | Call | Attempt | Outcome | Begun | Asked | Decided, _) => {
                self.trail.work(path.clone(), aside);
            }
            _ => {}
        }
        if entry.added != 0 {
            self.trail.add_in_past(path, Aside::of(entry.added));
        }
        if let Some(front) = &entry.front {
            self.trail.add_front(path.clone(), **front);
        }
    }

    /// Returns the past of the level within a step, or within the job.
    pub(super) fn past_of(&self, outer: &StepPath) -> Past {
        let end_of = |path: &StepPath| match (self.get(path, EntryKind::Outcome), self.wait(path)) {
            (Some(outcome), None) if outcome.value.is_empty() && outcome.error.is_none() => Some(End::Skip),
            (Some(_), _) => Some(End::Outcome),
            (None, wait) => wait.filter(|wait| wait.is_sleep)?.time.map(End::Sleep),
        };
        self.trail.past_of(outer, |path| self.mark(path).is_some(), end_of)
    }

    /// Returns true if an attempt of a step has failed after its stored steps, and nothing was stored within it since.
    pub(crate) fn has_failed_last(&self, path: &StepPath) -> bool {
        self.get(path, EntryKind::Attempt).is_some_and(|attempt| !attempt.is_in_past)
            && self.within(path).all(|inner| self.trail.position(inner) < self.trail.position(path))
    }

    /// See [`Trail::was_forced`].
    pub(crate) fn was_forced(&self, path: &StepPath) -> bool {
        let is_forced = |path| self.trail.was_forced(path);
        is_forced(path) || self.has_inner_steps(path) && self.within(path).all(is_forced)
    }

    /// See [`Trail::was_present`].
    pub(crate) fn was_present(&self, path: &StepPath) -> bool {
        self.trail.was_present(path)
    }

    /// Returns true if all requests that its level has made before a step are recorded. Beside other branches, nobody knows that.
    pub(super) fn follows_recorded_requests(&self, step: &StepPath) -> bool {
        let steps = self.steps.range(step..).take_while(|(path, _)| step.contains(path));
        let is_sequential = |entry: &Entry| Aside::of(entry.aside).counts_at(step.depth() - 1);
        steps.flat_map(|(_, entries)| entries).any(|entry| entry.follows_records && is_sequential(entry))
    }

    /// Returns the place of the next undo in their order.
    pub(crate) fn next_undo(&mut self) -> u32 {
        self.last_undo += 1;
        self.last_undo
    }

    pub(crate) fn get(&self, path: &StepPath, kind: EntryKind) -> Option<&Entry> {
        let known = if path.is_job() { &self.of_job } else { self.steps.get(path)? };
        known.iter().find(|entry| entry.kind() == kind)
    }

    /// Returns 0 if there is no such entry.
    pub(crate) fn number(&self, path: &StepPath, kind: EntryKind) -> u32 {
        self.get(path, kind).map_or(0, Entry::number)
    }

    pub(crate) fn has(&self, path: &StepPath) -> bool {
        self.steps.contains_key(path)
    }

    pub(crate) fn has_inner_steps(&self, path: &StepPath) -> bool {
        self.within(path).next().is_some()
    }

    pub(crate) fn has_ended(&self, path: &StepPath) -> bool {
        self.get(path, EntryKind::Outcome).is_some()
    }

    /// Returns the outcome of a step's child, once that has come.
    pub(crate) fn delivered(&self, path: &StepPath) -> Option<&Entry> {
        self.get(path, EntryKind::Delivered).filter(|entry| entry.number % 2 == 0)
    }

    pub(crate) fn signals(&self) -> &Signals {
        &self.signals
    }

    /// Iterates over the ids of the jobs that earlier runs have started with the job's own task and id.
    pub(super) fn successors(&self) -> impl Iterator<Item = &String> {
        self.successors.iter()
    }

    /// Returns the names of the signals that no wait has read.
    pub(crate) fn unread_signals(&self) -> Vec<String> {
        self.signals_left(false)
    }

    /// The same without those that a successor gets, if the job has one.
    pub(crate) fn signals_left(&self, has_successor: bool) -> Vec<String> {
        // A stored outcome of a wait may lack the mark `is_of_signal`, and a step may have the name too.
        let was_read = |signal: &Signal| {
            let has_name = |it: &&Entry| it.path.rsplit('\n').next() == Some(signal.name());
            let is_of_wait = |it: &Entry| self.wait(&it.path()).is_some() || *signal.value() == it.value;
            self.signals.first(signal.name()) == Some(signal)
                && self
                    .of_kind(EntryKind::Outcome)
                    .filter(has_name)
                    .any(|it| it.other.is_empty() && it.outcome() != Ok(Bytes::new()) && is_of_wait(it))
        };
        self.signals.unread(has_successor, was_read).take(MAX_NAMED).cloned().collect()
    }

    /// Returns the signal that a wait for this name has got, or would get now.
    pub(crate) fn signal_for(&self, path: &StepPath, name: &str) -> Option<&Signal> {
        if self.has_ended(path) { self.taken_signal(path) } else { self.signals.untaken(name).next() }
    }

    pub(crate) fn taken_signal(&self, wait: &StepPath) -> Option<&Signal> {
        self.signals.with_id(&self.get(wait, EntryKind::Outcome)?.other)
    }

    /// Returns true for a step whose child was started, and has not ended. It keeps its place of a limit beyond its run.
    pub(crate) fn has_open_child(&self, path: &StepPath) -> bool {
        self.get(path, EntryKind::Begun).is_some_and(|begun| !begun.other.is_empty())
            && self.delivered(path).is_none()
            && self.due_retry(path).is_none()
    }

    /// Returns the retries so far of a child that its step is yet to retry, once it has its slot. It then begins with a higher number.
    pub(crate) fn due_retry(&self, path: &StepPath) -> Option<u32> {
        let asked = self.get(path, EntryKind::Delivered).filter(|it| it.number % 2 == 1 && it.count == 1)?;
        Some(asked.number / 2).filter(|retries| self.number(path, EntryKind::Begun) <= *retries)
    }

    /// Returns the error with which a step has ended, and how many were stored before it.
    pub(crate) fn error_of(&self, path: &StepPath) -> Option<(usize, Error)> {
        Some((*self.errors.get(path)?, self.get(path, EntryKind::Outcome)?.outcome().err()?))
    }

    pub(crate) fn of_kind(&self, kind: EntryKind) -> impl Iterator<Item = &Entry> {
        self.steps.values().flatten().filter(move |entry| entry.kind() == kind)
    }

    /// Returns the number of steps and waits.
    pub(crate) fn len(&self) -> usize {
        self.steps.len()
    }

    /// Returns true if a step has ended with this error.
    pub(crate) fn has_error(&self, error: &Error) -> bool {
        self.errors.keys().any(|path| self.has_ended_with(path, error))
    }

    pub(super) fn has_ended_with(&self, path: &StepPath, error: &Error) -> bool {
        self.error_of(path)
            .is_some_and(|(_, own)| (own.message(), own.data()) == (error.message(), error.data()))
    }

    pub(crate) fn has_errors(&self) -> bool {
        !self.errors.is_empty()
    }

    /// Iterates over the steps that each run must come to: those within no step that has ended, or has failed. What precedes a
    /// cancellation may belong to the cancelled branch, which need not get as far again. What precedes a failure may have handled it.
    pub(super) fn on_the_way(&self) -> impl Iterator<Item = &StepPath> {
        let is_passed =
            |outer: StepPath| self.has_ended(&outer) || self.get(&outer, EntryKind::Attempt).is_some();
        let steps = self.order[self.before_cancellation..].iter();
        steps.filter(move |path| self.mark(path).is_none() && !path.outer_paths().any(is_passed))
    }

    /// Iterates over the steps that unchanged code comes to, the oldest first. That includes those within a step that is to be repeated.
    pub(crate) fn replayed(&self) -> impl Iterator<Item = &StepPath> {
        let is_left_out = |path: &StepPath| self.mark(path).is_some() || self.has_lost(path);
        self.order.iter().filter(move |path| {
            !is_left_out(path)
                && !path.outer_paths().any(|outer| self.has_ended(&outer) || is_left_out(&outer))
        })
    }

    /// Iterates over the steps that were stored before the last entry of this one.
    pub(super) fn before_end_of(&self, step: &StepPath) -> impl Iterator<Item = &StepPath> {
        self.order[..self.order.iter().rposition(|path| path == step).unwrap_or(0)].iter()
    }

    /// Returns `None` for a step that is neither cancelled nor skipped.
    pub(crate) fn mark(&self, path: &StepPath) -> Option<Mark> {
        Mark::of(self.get(path, EntryKind::Mark)?)
    }

    /// Returns the entry that gives a step this mark.
    pub(crate) fn marked(&self, path: &StepPath, mark: Mark) -> Entry {
        let number = self.number(path, EntryKind::Mark) + 1;
        Entry { number, count: mark as u32, ..Entry::new(path, EntryKind::Mark, None) }
    }

    /// The same for a step that its code has cancelled after this time.
    pub(super) fn cancelled(&self, path: &StepPath, mark: Mark, open_for: Duration) -> Entry {
        Entry { open_for: open_for.as_millis().try_into().unwrap_or(u32::MAX), ..self.marked(path, mark) }
    }

    /// Returns that time.
    pub(crate) fn time_until_cancellation(&self, path: &StepPath) -> Duration {
        Duration::from_millis(self.get(path, EntryKind::Mark).map_or(0, |mark| mark.open_for.into()))
    }

    /// Returns true if the job's code has gone on from the failure of a step.
    pub(crate) fn is_handled(&self, path: &StepPath) -> bool {
        self.get(path, EntryKind::Handled).is_some_and(|entry| entry.number % 2 == 0)
    }

    /// Returns the entry that reverses that answer.
    pub(crate) fn with_other_handling(&self, path: &StepPath) -> Entry {
        let number = self.get(path, EntryKind::Handled).map_or(0, |entry| entry.number + 1);
        Entry::new(path, EntryKind::Handled, None).with_number(number)
    }

    /// Returns the entry with the end of a wait; `None` if it has not begun, or is to begin again.
    pub(crate) fn wait(&self, path: &StepPath) -> Option<&Entry> {
        self.get(path, EntryKind::Wait).filter(|wait| wait.count == 0)
    }

    /// Iterates over the steps within a step, or within the job.
    pub(super) fn within(&self, outer: &StepPath) -> impl Iterator<Item = &StepPath> {
        let later = self.steps.range((Bound::Excluded(outer), Bound::Unbounded)).map(|(path, _)| path);
        later.take_while(|path| outer.contains(path))
    }

    /// Returns the entries that give the next attempt of a step, or of the job, its chance.
    pub(crate) fn after_failure(&self, outer: &StepPath) -> Vec<Entry> {
        self.after_failures(outer, &BTreeSet::new())
    }

    /// The same for a retry that forgets the failures of these steps.
    pub(super) fn after_failures(&self, outer: &StepPath, failed: &BTreeSet<StepPath>) -> Vec<Entry> {
        let mut within = self.within(outer).peekable();
        if within.peek().is_none() {
            return Vec::new();
        }
        let mut losers = None;
        let cancelled = within.filter(|path| self.mark(path) == Some(Mark::Cancelled)).filter(|path| {
            let losers = losers.get_or_insert_with(|| self.losers(failed));
            !self.cancellations.get(*path).is_some_and(|position| losers.contains(path, *position))
        });
        let mut entries: Vec<_> = cancelled.map(|path| self.marked(path, Mark::Resumed)).collect();
        if outer.is_job() {
            entries.push(self.marked(outer, Mark::Cancelled));
        } else {
            entries.extend(self.renewed_waits(outer));
        }
        entries
    }

    fn losers(&self, failed: &BTreeSet<StepPath>) -> Losers {
        let mut losers = Losers::default();
        let last_entries: BTreeMap<_, _> = self.order.iter().zip(0..).collect();
        for (path, position) in last_entries.into_iter().filter(|(path, _)| self.mark(path).is_none()) {
            if failed.contains(path) {
                losers.add_failure(path, position);
            } else if self.was_present(path) {
                losers.add_sequential(path, position);
            } else if self.has_ended(path) || self.wait(path).is_some_and(Entry::is_sleep) {
                losers.add_rival(path, position);
            }
        }
        losers
    }

    /// Returns the entries that let the waits within a step begin again that have timed out, with no other outcome after them.
    /// Otherwise each attempt would fail at once for the same timeout.
    pub(super) fn renewed_waits(&self, outer: &StepPath) -> Vec<Entry> {
        let has_timed_out = |path: &&StepPath| {
            let outcome = self.get(path, EntryKind::Outcome).map(Entry::outcome);
            self.wait(path).is_some() && outcome == Some(Ok(Bytes::new()))
        };
        let ended = self
            .order
            .iter()
            .rev()
            .filter(|path| *path != outer && outer.contains(path) && self.has_ended(path));
        let timed_out: BTreeSet<_> = ended.take_while(has_timed_out).collect();
        timed_out.into_iter().map(|path| self.renewed_wait(path)).collect()
    }

    /// Returns the entry that lets a wait begin again, and takes its outcome away.
    pub(crate) fn renewed_wait(&self, path: &StepPath) -> Entry {
        let number = self.number(path, EntryKind::Wait) + 1;
        Entry { number, count: 1, ..Entry::new(path, EntryKind::Wait, None) }
    }

    // ---- Races ---------------------------------------------------------------------------------------------------

    /// Returns the branch that has won a race.
    pub(crate) fn winner(&self, race: &StepPath) -> Option<StepPath> {
        race.with(&self.get(race, EntryKind::Decided)?.other).ok()
    }

    /// Iterates over the winners of the races that a step, or a step around it, has lost.
    pub(super) fn winners_against(&self, step: &StepPath) -> impl Iterator<Item = StepPath> {
        step.outer_paths().filter_map(|race| self.winner(&race)).filter(|winner| !winner.contains(step))
    }

    pub(crate) fn has_lost(&self, step: &StepPath) -> bool {
        self.winners_against(step).next().is_some()
    }

    pub(super) fn has_failed(&self, step: &StepPath) -> bool {
        self.get(step, EntryKind::Outcome).is_some_and(Entry::is_failure)
    }

    /// Returns true for a step within a race whose attempt with an undo, or whose child, has begun, and has no stored end.
    pub(crate) fn owes_attempt(&self, step: &StepPath) -> bool {
        let is_running = |begun: &Entry| match begun.other.is_empty() {
            true => begun.count > self.number(step, EntryKind::Attempt),
            false => self.due_retry(step).is_none(),
        };
        self.is_unsettled(step) && self.get(step, EntryKind::Begun).is_some_and(is_running)
    }

    /// Iterates over the steps that owe an attempt, among a step and those within it.
    pub(crate) fn owed_within(&self, outer: &StepPath) -> impl Iterator<Item = &StepPath> {
        self.unsettled
            .range(outer..)
            .take_while(|step| outer.contains(step))
            .filter(|step| self.owes_attempt(step))
    }

    /// Returns the number of first entries and outcomes.
    pub(super) fn progress(&self) -> usize {
        self.order.len()
    }

    /// Returns the steps that have begun or ended since this one has ended.
    pub(super) fn after_end_of(&self, step: &StepPath) -> &[StepPath] {
        self.order.rsplit(|other| other == step).next().unwrap_or_default()
    }

    // ---- What the end of a job needs -----------------------------------------------------------------------------

    pub(crate) fn verdict(&self) -> Option<Error> {
        let verdict = self.get(&StepPath::default(), EntryKind::Verdict)?;
        Some(verdict.outcome().err()?.with_explicit_refusal(verdict.count == 1))
    }

    pub(crate) fn dismissal(&self) -> Option<Dismissal> {
        let number = self.number(&StepPath::default(), EntryKind::Dismissed);
        [Dismissal::Erased, Dismissal::Dropped, Dismissal::Cancelled]
            .into_iter()
            .find(|how| *how as u32 <= number)
    }

    /// Returns the time at which a step has got its outcome, its signal or its child's result, or its wait ends. The epoch stands for
    /// one that is not known, but has passed.
    pub(crate) fn end_of(&self, path: &StepPath, signal: Option<&Signal>) -> Option<SystemTime> {
        let signal = signal.map(Signal::sent);
        let child = self.delivered(path).map(|entry| from_millis(entry.ended.unwrap_or_default()));
        let time = [signal, child, self.wait(path).and_then(Entry::due)].into_iter().flatten().min();
        // A condition has become true before its timeout, if at all.
        let is_met = self.get(path, EntryKind::Outcome).is_some_and(|it| it.outcome() != Ok(Bytes::new()));
        let is_unknown = self.has_ended(path) && (time.is_none() || is_met && signal.or(child).is_none());
        if is_unknown { Some(SystemTime::UNIX_EPOCH) } else { time }
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.number(&StepPath::default(), EntryKind::Pause) % 2 == 1
    }

    /// Returns the entry that reverses that answer.
    pub(crate) fn next_pause(&self) -> Entry {
        let job = StepPath::default();
        Entry::new(&job, EntryKind::Pause, None).with_number(self.number(&job, EntryKind::Pause) + 1)
    }

    /// Iterates over the waits and failed attempts that are open, and whose times lie ahead.
    pub(crate) fn times_after(&self, now: SystemTime) -> impl Iterator<Item = &Entry> {
        let is_open = move |entry: &&Entry| {
            let path = entry.path();
            let is_over = path.outer_paths().chain([path.clone()]).any(|step| self.has_ended(&step));
            entry.due() > Some(now) && !is_over && self.mark(&path).is_none()
        };
        self.of_kind(EntryKind::Wait).chain(self.of_kind(EntryKind::Attempt)).filter(is_open)
    }

    /// Returns true if a step with an undo has begun.
    pub(crate) fn promises_undo(&self) -> bool {
        self.of_kind(EntryKind::Begun).any(Entry::promises_undo)
    }

    pub(crate) fn is_settled(&self) -> bool {
        self.unsettled.is_empty()
    }

    /// Returns true for a step that has begun with an undo and has no outcome, and for the steps around it.
    pub(crate) fn leads_to_unsettled(&self, path: &StepPath) -> bool {
        self.unsettled.range(path..).next().is_some_and(|first| path.contains(first))
    }

    pub(crate) fn is_unsettled(&self, path: &StepPath) -> bool {
        self.unsettled.contains(path)
    }

    /// Returns the names of all such steps.
    pub(crate) fn unsettled_steps(&self) -> Vec<String> {
        self.unsettled.iter().map(StepPath::to_string).collect()
    }

    /// Returns the name of the signal with which a wait has begun, while that wait is open.
    pub(crate) fn awaited_signal<'a>(&'a self, path: &'a StepPath) -> Option<&'a str> {
        let is_given_up = self.has_lost(path) || self.mark(path).is_some();
        let wait = self.wait(path).filter(|wait| !(wait.is_sleep || is_given_up || self.has_ended(path)))?;
        Some(if wait.other.is_empty() { path.name() } else { wait.other.as_str() })
    }

    /// Returns the steps with an undo of which nobody knows whether they have taken effect. In a job that `has_succeeded`, a step
    /// without an outcome is none, because nothing would be undone.
    pub(crate) fn doubts(&self, has_succeeded: bool) -> Vec<String> {
        let is_in_doubt = |begun: &&Entry| {
            // A child that has not succeeded has undone itself, unless it says otherwise.
            begun.has_undo
                && !self.delivered(&begun.path()).is_some_and(|end| end.error.is_some() && end.count == 0)
                && self
                    .get(&begun.path(), EntryKind::Outcome)
                    .map(Entry::outcome)
                    .map_or(!has_succeeded, |outcome| {
                        outcome.is_err_and(|error| StepFailed::of(&error).is_some())
                    })
        };
        self.of_kind(EntryKind::Begun).filter(is_in_doubt).map(|begun| begun.path().to_string()).collect()
    }

    /// Returns the outcomes that have an undo which no race has sent, the last first.
    pub(crate) fn undos(&self) -> Vec<&Entry> {
        self.undos_of(self.steps.keys())
    }

    pub(crate) fn has_undos_within(&self, outer: &StepPath) -> bool {
        !self.undos_of(self.within(outer)).is_empty()
    }

    pub(super) fn undos_of<'a>(&self, steps: impl Iterator<Item = &'a StepPath>) -> Vec<&Entry> {
        let outcomes =
            steps.filter_map(|step| self.get(step, EntryKind::Outcome)).filter(|entry| entry.undo.is_some());
        let mut all: Vec<_> =
            outcomes.filter(|entry| self.get(&entry.path(), EntryKind::Undone).is_none()).collect();
        all.sort_by_key(|entry| std::cmp::Reverse(entry.count));
        all
    }

    /// Iterates over the children whose outcome has not come.
    pub(crate) fn open_children(&self) -> impl Iterator<Item = JobId> {
        self.of_kind(EntryKind::Begun)
            .filter(|begun| self.delivered(&begun.path()).is_none())
            .filter_map(Entry::child)
    }

    /// Iterates over the requests for places that were not given up, each with true if it was granted.
    pub(crate) fn places(&self) -> impl Iterator<Item = (&Entry, bool)> {
        self.asking.iter().filter_map(|path| self.place_of(path))
    }

    pub(crate) fn place_of(&self, path: &StepPath) -> Option<(&Entry, bool)> {
        let asked = self.get(path, EntryKind::Asked).filter(|_| self.asking.contains(path))?;
        Some((asked, self.number(path, EntryKind::Granted) == asked.number))
    }
}
