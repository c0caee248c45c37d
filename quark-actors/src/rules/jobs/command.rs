//! All that may be asked of a job from outside of its run, and the rows for each. No I/O or clocks.
//!
//! 1. **A job is either retried or run again.** The commit that starts the new job closes the old one for both.
//! 2. **An erasure also removes what leads to the job**: its aliases and its keys.
//! 3. **An alias lives as long as its target, and a child that may be retried as long as its parent may ask for that.**
//! 4. **A job keeps up to 1,000 unread signals of a name.** It takes a repeated one once, and so do its loop and its line.
//! 5. **A job that is run again gets the signals of the old one.**

use std::time::{Duration, SystemTime};

use quark_core::Text;

use super::progress::JobProgress;
use super::stored::{Phase, StoredJob};
use super::verdicts;
use crate::persist::rows::Rows;
use crate::rules::workflows::{Dismissal, Entries, MAX_UNREAD, Signal, SignalTally, StepPath};
use crate::storage::commit::{Condition, RowChange};
use crate::storage::jobs::{JobChange, JobId, JobRow, JobStatus, Stage};
use crate::storage::queues::{Queue, StoredKey};
use crate::storage::{from_millis, to_millis, whole_millis};
use crate::values::letter::Body;
use crate::values::start::Way;
use crate::values::start_options::IfExists;

/// The time after which a job that is kept for another is looked at again: at least, and at most if that has no end yet.
const NEXT_LOOK: (Duration, Duration) = (Duration::from_secs(60), Duration::from_secs(24 * 3600));

/// How long a line remembers the key of a signal.
const KEY_LIFETIME: Duration = Duration::from_secs(72 * 3600);

/// What [`Line::apply`](super::Line::apply) takes.
pub(crate) enum Command<'a> {
    /// Adds a job that has no row, unless its terms lead to another. `is_known` if somebody has its id already.
    Start {
        is_known: bool,
    },
    /// The same for an arrival, with the `keep_jobs` of its type if this program knows that.
    Admit(Option<Duration>),
    Change(Change<'a>),
}

/// A command for a job that has a row.
pub(crate) enum Change<'a> {
    Signal(&'a Signal, &'a KnownSignals),
    /// Without force, an undo is left alone.
    Cancel {
        is_forced: bool,
    },
    /// Takes back its end. The rest is [left to its silo](StoredJob::retried_after).
    Retry {
        is_forced: bool,
    },
    /// The retry of a job that is held.
    Resume {
        entries: &'a Entries,
        is_forced: bool,
    },
    /// The new job gets the signals among the entries, if those are given.
    RunAgain {
        entries: Option<&'a Entries>,
        is_forced: bool,
    },
    /// Ends the alarm about it.
    Dismiss,
    /// With the names of the keys that lead to it.
    Erase(&'a [Text]),
    /// Its time is over. With the row of the job that it is [kept for](StoredJob::kept_for), if that has one.
    Expire(Option<&'a JobRow>),
    /// These jobs of its line are about to expire. It remembers if a retry would overwrite what one of them has done.
    Outlive(&'a [StoredJob]),
}

/// What the sender of a signal has read of its job.
#[derive(Default)]
pub(crate) struct KnownSignals {
    /// Absent if the job is known to have room, and is not expected to have the signal.
    pub(crate) entries: Option<Box<Entries>>,
    /// Only a job with much news has one.
    pub(crate) tally: Option<SignalTally>,
}

/// Why a command does nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Skipped {
    HasEnded,
    /// The job has the signal of this request already, with this value or with another.
    HasSignal {
        is_same: bool,
    },
    /// It has too many unread signals of this name.
    IsFull,
    Because(&'static str),
}

impl Skipped {
    /// Returns words that go on from "the job".
    pub(crate) fn words(self) -> &'static str {
        match self {
            Self::HasEnded => "has ended already",
            Self::HasSignal { .. } => "has this signal already",
            Self::IsFull => "has too many unread signals",
            Self::Because(reason) => reason,
        }
    }
}

impl Command<'_> {
    /// Returns the stages of the other jobs that it must see.
    pub(crate) fn stages(&self, job: &StoredJob) -> &'static [Stage] {
        match self {
            Self::Start { .. } if job.if_exists() != IfExists::Queue => &Stage::OPEN,
            Self::Change(change) if change.spares_newer(job) => &Stage::ALL,
            Self::Change(Change::Erase(_)) => &[Stage::Ended],
            _ => &[],
        }
    }
}

impl Change<'_> {
    pub(super) fn rows(
        &self,
        job: &StoredJob,
        others: &[StoredJob],
        now: SystemTime,
    ) -> Result<Rows, Skipped> {
        let reason = match self {
            Self::Signal(signal, known) => return signalled(job, signal, known, now),
            Self::Erase(keys) => return Ok(erased(job, others, keys)),
            Self::Expire(other) => return Ok(expired(job, *other, now)),
            Self::Outlive(others) => return Ok(outlived(job, others)),
            Self::Cancel { .. } if job.status().has_ended() => return Err(Skipped::HasEnded),
            Self::Cancel { .. } if job.row().verdict.is_some() => "is cancelled already",
            Self::Cancel { is_forced: false } if job.row().start.sender.has_undos() => {
                "is the compensation of another job; --force cancels it anyway"
            }
            Self::Cancel { .. } => return Ok(job.rows(vec![job.cancelled(verdicts::BY_CALLER)])),
            Self::Resume { .. } if !job.is_held() => "is not held",
            Self::Resume { is_forced: false, .. } if job.history().has_outlived_keys(now) => {
                "is older than its keys; --force retries it anyway"
            }
            Self::Resume { entries, is_forced } => {
                return Ok(job.released_from_hold(entries, *is_forced, now));
            }
            Self::Dismiss | Self::RunAgain { .. } if job.is_held() => {
                "is held; roll back or fix its code, or cancel it"
            }
            Self::Dismiss if job.row().state.is_problem => {
                return Ok(job.replaced(&job.progress().dismissed(now)));
            }
            Self::Dismiss => "is no problem, or is dismissed already",
            _ if !job.status().has_ended() => "has not ended",
            _ if job.status() == JobStatus::Done => "has succeeded",
            _ if !job.progress().run_again_as.is_empty() => "was run again already",
            _ if job.body().parent.is_some() => "is a child, which follows its parent",
            Self::Retry { .. } if job.progress().has_sent_undos => {
                "has sent compensations, so it can only be run again"
            }
            Self::Retry { .. } if job.history().cleaned_up.is_some() => {
                "has cleaned up, so it can only be run again"
            }
            Self::RunAgain { .. } if job.may_lack_arguments() => "has no stored arguments",
            _ if job.progress().is_superseded && self.spares_newer(job)
                || others.iter().any(|other| self.would_overwrite(other, job)) =>
            {
                "has a newer job with its id, which its arguments would overwrite; dismiss it, or use --force"
            }
            Self::Retry { .. } => {
                return Ok(job.rows(vec![verdicts::retried(job.id(), job.row().state.retries)]));
            }
            Self::RunAgain { entries, .. } => return Ok(run_again(job, *entries, now)),
        };
        Err(Skipped::Because(reason))
    }

    /// Returns true if it is refused beside a newer job.
    fn spares_newer(&self, job: &StoredJob) -> bool {
        match self {
            Self::RunAgain { is_forced: false, .. } => job.if_exists() != IfExists::Queue,
            Self::Retry { is_forced: false } => job.if_exists() == IfExists::Replace,
            _ => false,
        }
    }

    fn would_overwrite(&self, other: &StoredJob, job: &StoredJob) -> bool {
        let place = |job: &StoredJob| {
            (job.progress().replaced.map_or(job.row().start.sent, from_millis), job.row().number)
        };
        let row = other.row();
        let never_runs =
            StoredJob::ends_at_once(row) || other.status() == JobStatus::Cancelled && !row.state.was_claimed;
        // Of several cancelled jobs that are run again, the newest must win.
        let is_void = Phase::of(row) == Phase::Alias || never_runs && matches!(self, Self::Retry { .. });
        other.method() == job.method() && !is_void && place(other) > place(job)
    }
}

fn signalled(
    job: &StoredJob,
    signal: &Signal,
    known: &KnownSignals,
    now: SystemTime,
) -> Result<Rows, Skipped> {
    let signals = known.entries.as_deref().map(Entries::signals);
    if let Some(stored) = signals.and_then(|all| all.with_id(&signal.id())) {
        return Err(Skipped::HasSignal { is_same: stored.has_value_of(signal) });
    }
    if job.status().has_ended() {
        return Err(Skipped::HasEnded);
    }
    // The sender of a transaction's signal cannot be told any more.
    if signals.is_some_and(|all| all.untaken(signal.name()).count() >= MAX_UNREAD) && signal.job().is_none() {
        return Err(Skipped::IsFull);
    }
    let mut rows = job.rows(vec![job.journal().signalled(signal)]);
    let until = whole_millis(now + KEY_LIFETIME);
    rows.extend(known.tally.as_ref().map(|tally| RowChange::Key(tally.key(job.id(), signal, until))));
    if signal.has_key() {
        rows.require(job.journal().lacks_signal(signal));
    }
    for name in job.keys_of_signal(signal) {
        let body = [job.id().message().0.to_be_bytes(), signal.digest()].concat().into();
        rows.require(Condition::KeyIsFree { name: name.clone(), now });
        rows.push(RowChange::Key(StoredKey { name, until, body }));
    }
    Ok(rows)
}

/// The new id follows from the old one, so that the steps have the same ids if this is repeated in a store that was restored.
fn run_again(job: &StoredJob, entries: Option<&Entries>, now: SystemTime) -> Rows {
    let mut body =
        Body { key: None, is_tracked: true, run_again_of: job.id().to_string(), ..job.body().clone() };
    body.due_call = job.due_call().map(|call| Box::new((&call).into()));
    // It meets no other job, but its own retry must spare a newer one.
    if job.if_exists() == IfExists::Replace {
        body.terms.get_or_insert_default().set_if_exists(IfExists::Replace);
    }
    if let Some(terms) = &mut body.terms {
        let due = job.progress().was_delayed_until.map_or(now, from_millis);
        terms.set_delay(due.duration_since(now).unwrap_or_default());
        terms.clear_expiry();
        terms.predecessor.clear();
        terms.is_withdrawn = false;
    }
    let id = job.journal().id_of("again", &StepPath::default());
    let sender = Some(job.row().start.sender.clone()).filter(Queue::has_undos).unwrap_or(Queue::OUTSIDE);
    let new = StoredJob::new(JobId::new(job.actor().clone(), id), sender, now, body);
    let mut rows =
        job.replaced(&JobProgress { run_again_as: new.id().to_string(), ..job.progress().dismissed(now) });
    rows.push(new.added(Way::InLine));
    if let Some(entries) = entries {
        rows.extend(entries.signals().all().map(|signal| new.journal().signalled(signal)));
    }
    rows
}

fn erased(job: &StoredJob, others: &[StoredJob], keys: &[Text]) -> Rows {
    let mut rows = Rows::from(verdicts::dismissed(job.id(), Dismissal::Erased));
    let aliases = others.iter().filter(|other| other.replaced_by().as_ref() == Some(job.id()));
    rows.extend(aliases.map(|alias| RowChange::job(alias.id(), JobChange::Forget)));
    rows.extend(keys.iter().map(|name| RowChange::Key(StoredKey::removed(name.clone()))));
    rows
}

fn outlived(job: &StoredJob, others: &[StoredJob]) -> Rows {
    let is_newer = |other| Change::Retry { is_forced: false }.would_overwrite(other, job);
    if job.progress().is_superseded || !others.iter().any(is_newer) {
        return Rows::default();
    }
    job.replaced(&JobProgress { is_superseded: true, ..job.progress().clone() })
}

fn expired(job: &StoredJob, other: Option<&JobRow>, now: SystemTime) -> Rows {
    let needs_it = |other: &&JobRow| {
        let status = other.state.status;
        Phase::of(job.row()) == Phase::Alias || !status.has_ended() || status.may_be_retried()
    };
    let Some(other) = other.filter(needs_it) else {
        return job.rows(vec![RowChange::job(job.id(), JobChange::Forget)]);
    };
    let end = other.state.wakes.filter(|_| other.state.status.has_ended());
    let age = job.row().state.ended.and_then(|ended| now.duration_since(ended).ok()).unwrap_or_default();
    let next = end.unwrap_or(now + age.min(NEXT_LOOK.1)).max(now + NEXT_LOOK.0);
    job.replaced(&JobProgress { wakes: Some(to_millis(next)), ..job.progress().clone() })
}
