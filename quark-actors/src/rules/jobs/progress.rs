//! All that changes in the row of a job. It is stored, so its form is frozen.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use prost::Message;
use quark_core::host::cut;

use super::gathering::Gathering;
use super::reported::Reported;
use crate::persist::settings::OperationOptions;
use crate::rules::runs::history::History;
use crate::rules::workflows::Rest;
use crate::storage::jobs::{JobState, JobStatus};
use crate::storage::{NEVER, from_millis, to_millis};
use crate::values::letter::StoredError;

/// The longest error in the column for people, in characters.
const MAX_ERROR: usize = 2_000;

/// The [note](JobState::note) of a job. Fields with the name of a column mean the same. Times are Unix milliseconds.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct JobProgress {
    #[prost(message, required, tag = "1")]
    pub(super) history: History,
    #[prost(enumeration = "JobStatus", tag = "2")]
    pub(super) status: i32,
    #[prost(uint64, tag = "3")]
    pub(super) news_read: u64,
    #[prost(int64, optional, tag = "4")]
    pub(super) wakes: Option<i64>,
    #[prost(int64, optional, tag = "5")]
    pub(super) retry_at: Option<i64>,
    #[prost(int64, optional, tag = "6")]
    pub(super) ended: Option<i64>,
    #[prost(uint32, tag = "7")]
    pub(super) retries: u32,
    #[prost(string, tag = "8")]
    pub(super) waits_for: String,
    #[prost(bool, tag = "9")]
    pub(super) was_claimed: bool,
    #[prost(bool, tag = "10")]
    pub(super) is_problem: bool,
    /// As the job has ended with it. A retry keeps it until it has been carried out.
    #[prost(message, optional, tag = "11")]
    pub(super) error: Option<StoredError>,
    /// See [`Entries::doubts`](crate::rules::workflows::Entries::doubts).
    #[prost(string, repeated, tag = "12")]
    pub(super) doubts: Vec<String>,
    #[prost(bool, tag = "13")]
    pub(super) has_sent_undos: bool,
    /// A handle, a parent, an `on_error` or a hook is told of its end.
    #[prost(bool, tag = "14")]
    pub(super) is_told: bool,
    /// The time from which a job that has ended counts as forgotten.
    #[prost(int64, optional, tag = "15")]
    pub(super) kept_until: Option<i64>,
    /// The number of its retries that have been carried out.
    #[prost(uint32, tag = "16")]
    pub(super) retries_done: u32,
    /// When the last one was.
    #[prost(int64, optional, tag = "17")]
    pub(super) retried: Option<i64>,
    /// It is being converted or imported, and lacks entries.
    #[prost(bool, tag = "18")]
    pub(super) is_incomplete: bool,
    /// From the end of a run until the next claim: the position of the last entry that the run has read.
    #[prost(uint64, optional, tag = "19")]
    pub(super) read_up_to: Option<u64>,
    /// The key of its start was still its own when it was retried.
    #[prost(bool, tag = "20")]
    pub(super) holds_key_again: bool,
    #[prost(bool, tag = "21")]
    pub(super) is_delayed: bool,
    #[prost(string, tag = "22")]
    pub(super) replaced_by: String,
    /// While it is suspended, or waits for long in memory.
    #[prost(message, optional, tag = "23")]
    pub(super) step_pause: Option<Pause>,
    /// An operator has paused it. Its times are then only here, and not in the columns.
    #[prost(bool, tag = "24")]
    pub(super) is_paused: bool,
    /// The id of the job that an operator has started with its arguments.
    #[prost(string, tag = "25")]
    pub(super) run_again_as: String,
    /// The job was converted from a record of an ended job, which may not have kept its arguments.
    #[prost(bool, tag = "26")]
    pub(super) may_lack_arguments: bool,
    /// Replacements count their delays from then.
    #[prost(int64, optional, tag = "27")]
    pub(super) rescheduled: Option<i64>,
    /// The longest of those delays.
    #[prost(uint64, optional, tag = "28")]
    pub(super) longest_delay_ms: Option<u64>,
    /// It has ended while it was delayed until then.
    #[prost(int64, optional, tag = "29")]
    pub(super) was_delayed_until: Option<i64>,
    /// For a problem that stays until it is dismissed: the `keep_jobs` that follows.
    #[prost(uint64, optional, tag = "30")]
    pub(super) keep_ms: Option<u64>,
    /// As of the end of its last run; see [`Entries::unread_signals`](crate::rules::workflows::Entries::unread_signals).
    #[prost(string, repeated, tag = "31")]
    pub(super) unread_signals: Vec<String>,
    /// The time of the last start that has replaced its arguments.
    #[prost(int64, optional, tag = "32")]
    pub(super) replaced: Option<i64>,
    /// When a job with a chosen id expires. The starts of that id read only rows, without their terms.
    #[prost(int64, optional, tag = "33")]
    pub(super) expires: Option<i64>,
    // Stored jobs may have the tag 39, which means nothing any more.
    /// The context of the last start that has replaced its arguments.
    #[prost(btree_map = "string, string", tag = "34")]
    pub(super) context: BTreeMap<String, String>,
    #[prost(message, optional, boxed, tag = "40")]
    pub(super) reported: Option<Box<Reported>>,
    /// It may be retried, and a newer job of its line is forgotten, or about to be.
    #[prost(bool, tag = "50")]
    pub(super) is_superseded: bool,
    /// It was started without a look for arrivals, so those with lower numbers came before it.
    #[prost(bool, tag = "51")]
    pub(super) has_passed_arrivals: bool,
    /// While it is suspended, and only waits for the children of one group.
    #[prost(message, optional, tag = "60")]
    pub(super) gathering: Option<Gathering>,
    /// The id of the message of the job that has started it as its successor, until the start of another caller leads to it.
    #[prost(string, tag = "70")]
    pub(super) predecessor: String,
    /// The same for the first job of its [loop](super::loops), unless it is that itself.
    #[prost(string, tag = "71")]
    pub(super) first_of_loop: String,
    /// Replaces the `missed` of its reminder, once it has [taken further times](super::scheduled).
    #[prost(uint64, tag = "85")]
    pub(super) missed: u64,
}

/// The time between a failure and the next attempt.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Pause {
    #[prost(int64, tag = "1")]
    pub(crate) until: i64,
    /// Empty if the code has asked for the pause.
    #[prost(string, tag = "2")]
    pub(crate) failure: String,
}

impl Pause {
    pub(super) fn of(rest: &Rest) -> Option<Self> {
        rest.pause.clone().map(|(until, failure)| Self { until: to_millis(until), failure })
    }
}

impl JobProgress {
    /// Returns the time at which a job goes on by itself; `None` if it has ended.
    pub(crate) fn next_run(&self) -> Option<SystemTime> {
        (!self.status().has_ended()).then(|| from_millis(self.wakes.unwrap_or_default()))
    }

    /// The columns count, because a start and a retry write no note.
    pub(crate) fn of(state: &JobState) -> Self {
        let note = Self::decode(state.note.clone()).unwrap_or_default();
        let is_parked = note.is_parked();
        Self {
            status: state.status as i32,
            wakes: if is_parked { note.wakes } else { state.wakes.map(to_millis) },
            retry_at: if is_parked { note.retry_at } else { state.retry_at.map(to_millis) },
            ended: state.ended.map(to_millis),
            retries: state.retries,
            is_problem: state.is_problem,
            is_delayed: state.is_delayed && !note.is_incomplete,
            ..note
        }
    }

    pub(crate) fn state(&self, version: u64) -> JobState {
        let (history, cause) = (&self.history, self.error.clone().map(quark_core::Error::from));
        let error = match &cause {
            _ if !self.status().has_ended() => {
                self.step_pause.as_ref().map_or(history.last_failure(), |pause| &pause.failure)
            }
            Some(cause) => cause.message(),
            None => "",
        };
        JobState {
            version,
            status: self.status(),
            holder: history.claim.as_ref().map(|holder| (&holder.silo).into()).unwrap_or_default(),
            was_claimed: self.was_claimed,
            is_delayed: self.is_delayed || self.is_incomplete,
            has_undos: history.has_undos,
            is_problem: self.is_problem,
            news_read: self.news_read,
            wakes: self.wakes.map(from_millis).filter(|_| !self.is_parked()),
            retry_at: if self.is_parked() { Some(*NEVER) } else { self.retry_at.map(from_millis) },
            watched: history.watched.clone().unwrap_or_default().into(),
            began: history.began.map(from_millis),
            ended: self.ended.map(from_millis),
            attempts: self.attempt(),
            retries: self.retries,
            waits_for: (&self.waits_for).into(),
            error: cut(error, MAX_ERROR).into(),
            replaced_by: (&self.replaced_by).into(),
            note: self.encode_to_vec().into(),
        }
    }

    /// Returns the number of the attempt that runs, or has run last; 0 before the first.
    pub(super) fn attempt(&self) -> u32 {
        let History { attempts, began, is_between_attempts, .. } = self.history;
        // In a stored history without `is_between_attempts`, only the pause tells.
        let is_between = is_between_attempts || attempts > 0 && self.retry_at.is_some();
        match began {
            None => 0,
            Some(_) if is_between && self.status() != JobStatus::Running => attempts,
            Some(_) => attempts.saturating_add(1),
        }
    }

    pub(crate) fn is_held(&self) -> bool {
        self.history.is_held
    }

    /// Returns it without the alarm. A job that was kept for that gets its time from now on.
    pub(super) fn dismissed(&self, now: SystemTime) -> Self {
        let keep = self.keep_ms.map_or_else(|| OperationOptions::default().keep_jobs, Duration::from_millis);
        let until = self.wakes.is_none().then(|| to_millis((now + keep).min(*NEVER)));
        Self {
            is_problem: false,
            wakes: self.wakes.or(until),
            kept_until: self.kept_until.or(until),
            ..self.clone()
        }
    }

    /// Returns true if its pause keeps it from being due. A delayed job joins the order first.
    fn is_parked(&self) -> bool {
        self.is_paused && !self.is_delayed && !self.is_incomplete && !self.status().has_ended()
    }

    /// Returns it with the step that the job waits for, and the pause of that.
    pub(super) fn waiting_for(self, rest: Option<&Rest>) -> Self {
        let waits_for = rest.and_then(|rest| rest.step.as_ref()).map(ToString::to_string).unwrap_or_default();
        Self { waits_for, step_pause: rest.and_then(Pause::of), ..self }
    }

    /// Returns that of a job which has not ended, and runs again at once.
    pub(super) fn due(&self, status: JobStatus, history: &History) -> Self {
        let (status, history) = (status as i32, history.clone());
        Self {
            is_problem: history.is_held,
            status,
            history,
            wakes: Some(0),
            retry_at: None,
            waits_for: String::new(),
            step_pause: None,
            gathering: None,
            is_delayed: false,
            ..self.clone()
        }
    }
}

/// Returns a version that the job has not had.
pub(super) fn new_version() -> u64 {
    fastrand::u64(2..1 << 63)
}
