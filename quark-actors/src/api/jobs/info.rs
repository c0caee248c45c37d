//! What programs and tools are told about a job and its steps. Times are seconds since 1970, on the store's clock.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use prost::Message as _;
use quark_core::{Error, Result, shaped};
use serde::{Serialize, Serializer};
use serde_json::value::RawValue;

use crate::engine::handles::book::JournalRow;
use crate::rules::jobs::{JobRecord, JobStatus};
use crate::rules::workflows::{Entries, Entry, EntryKind, Mark, StepPath};
use crate::storage::{ActorKey, to_millis};
use crate::values::step_failed::StepFailed;

/// A job at one moment.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct JobInfo {
    /// The text of its [id](super::JobId).
    pub id: String,
    /// Its method.
    pub method: String,
    /// How far it is.
    pub status: JobStatus,
    /// When it was stored, in seconds since 1970.
    pub sent: f64,
    /// When it has first run.
    pub began: Option<f64>,
    /// When it has ended.
    pub ended: Option<f64>,
    /// The number of its attempts that have failed or crashed, without one that has ended the job.
    pub attempts: u32,
    /// The number of the attempt that runs, or has run last.
    pub attempt: Option<u32>,
    /// The error with which it has ended, or else that of its last failure, or that of a step which pauses.
    pub error: Option<String>,
    /// The id of its parent.
    pub parent: Option<String>,
    /// The steps with an undo that may have taken effect, and were not undone.
    pub doubts: Vec<String>,
    /// While it waits: the name of the step or wait, or `its next attempt`.
    pub waits_for: Option<String>,
    /// While it or one of its steps pauses after a failure: the time of the next attempt.
    pub retry_at: Option<f64>,
    /// An operator has paused this job, and it runs no step any more.
    pub is_paused: bool,
    /// The id of the job that an operator has started with its arguments.
    pub run_again_as: Option<String>,
    /// The reverse. Lists leave it out.
    pub run_again_of: Option<String>,
    /// It is cancelled because it has not ended within its timeout.
    pub has_timed_out: bool,
    /// The names of the signals that no wait has read, as of the end of its last run.
    pub unread_signals: Vec<String>,
    /// What it has reported last, in JSON.
    #[serde(serialize_with = "as_json")]
    pub progress: Option<String>,
    /// The queue that its start has named in place of that of its task.
    pub queue: Option<String>,
    /// The fairness key that its start has named.
    pub fairness_key: Option<String>,
    /// The context of its start, with what it has inherited. Lists leave it out.
    pub context: BTreeMap<String, String>,
}

#[expect(clippy::ref_option, reason = "serde passes the field")]
fn as_json<S: Serializer>(json: &Option<String>, serializer: S) -> Result<S::Ok, S::Error> {
    json.as_deref().and_then(|json| serde_json::from_str::<&RawValue>(json).ok()).serialize(serializer)
}

impl JobInfo {
    /// Returns it as a JSON object.
    #[must_use]
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    pub(crate) fn of(job: &JobRecord) -> Self {
        let is_waiting = job.status() == JobStatus::Waiting;
        let pause = job.pause.as_ref().filter(|_| is_waiting);
        let last = Some(pause.map_or(job.history.last_failure(), |pause| &pause.failure).to_owned())
            .filter(|last| !last.is_empty() && job.status() != JobStatus::Done);
        Self {
            id: job.id.clone(),
            method: job.body.method.clone(),
            status: job.status(),
            sent: seconds(job.sent),
            began: job.history.began.map(seconds),
            ended: job.ended.map(seconds),
            attempts: job.history.attempts,
            attempt: job.history.began.map(|_| match job.attempt {
                0 => job.history.attempts.saturating_add(1),
                known => known,
            }),
            error: job.cause().map(|cause| cause.message().to_owned()).or(last),
            parent: job.body.parent.as_ref().map(|parent| parent.job.clone()),
            doubts: job.doubts.clone(),
            waits_for: Some(job.waits_for.clone()).filter(|what| is_waiting && !what.is_empty()),
            retry_at: pause.map(|pause| seconds(pause.until)),
            is_paused: job.is_paused,
            run_again_as: Some(job.run_again_as.clone()).filter(|id| !id.is_empty()),
            run_again_of: Some(job.body.run_again_of.clone()).filter(|id| !id.is_empty()),
            has_timed_out: job.has_timed_out(),
            unread_signals: job.unread_signals.clone(),
            queue: Some(job.queue.clone()).filter(|queue| !queue.is_empty()),
            fairness_key: Some(job.fairness_key.clone()).filter(|key| !key.is_empty()),
            context: job.body.context().clone(),
            progress: job.progress.as_ref().map(|json| String::from_utf8_lossy(json).into_owned()),
        }
    }
}

/// A step or a wait of which the journal has an entry. A function has none while its first attempt runs, unless it has an undo.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct StepInfo {
    /// Its name, behind those of its outer steps: `agent/ask`.
    pub name: String,
    /// `running`, `waiting`, `done`, `refused` or `failed`; `undo_sent` once its undo is sent, which may yet fail; `cancelled` if the job's
    /// code has cancelled it, it has lost a race, or it was open when its job ended; `skipped` if a later run has left it out.
    pub status: &'static str,
    /// When its last attempt has begun, or the time of its first entry if that is earlier. In seconds since 1970.
    pub began: f64,
    /// The time of its outcome.
    pub ended: Option<f64>,
    /// The end of a wait, or the time of the next attempt.
    pub due: Option<f64>,
    /// The number of its attempts that have failed, and were followed by another.
    pub attempts: u32,
    /// The error with which it has ended, or else that of its last failure.
    pub error: Option<String>,
    /// The id of the child.
    pub child: Option<String>,
    /// Its encoded result.
    #[serde(skip)]
    pub result: Option<Bytes>,
    /// The name of that encoding.
    pub encoding: String,
    /// It is a sleep, or has waited for a condition.
    #[serde(skip)]
    pub is_wait: bool,
    /// It is a wait that has ended by its timeout.
    #[serde(skip)]
    pub has_timed_out: bool,
    /// The time of its first failure.
    #[serde(skip)]
    pub first_failure: Option<f64>,
    /// The limit whose place it waits for.
    #[serde(skip)]
    pub limit: Option<String>,
    /// The receiver and the method of the undo that was stored with its result.
    #[serde(skip)]
    pub undo: Option<(ActorKey, String)>,
}

impl StepInfo {
    pub(super) fn all_of(job: &JobRecord, rows: Vec<JournalRow>) -> Result<Vec<Self>> {
        let (mut entries, mut order, mut times) =
            (Entries::default(), Vec::new(), HashMap::<StepPath, (i64, i64)>::new());
        let mut newest = job.ended.unwrap_or_else(|| to_millis(std::time::SystemTime::now()));
        for row in rows {
            newest = newest.max(row.stored);
            let entry =
                Entry::decode(row.entry).map_err(|_| Error::from("the journal of the job is damaged"))?;
            if entry.path().as_str().is_empty() || entry.kind() == EntryKind::Signal {
                continue;
            }
            entries.add(entry.clone());
            let times = times.entry(entry.path()).or_insert_with(|| {
                order.push(entry.path());
                (row.stored, row.stored)
            });
            if entry.kind() == EntryKind::Outcome {
                times.1 = row.stored;
            }
        }
        Ok(order.iter().map(|path| Self::of(job, &entries, path, times[path], newest)).collect())
    }

    fn of(job: &JobRecord, entries: &Entries, path: &StepPath, (began, ended): (i64, i64), now: i64) -> Self {
        let [outcome, wait, attempt, begun] =
            [EntryKind::Outcome, EntryKind::Wait, EntryKind::Attempt, EntryKind::Begun]
                .map(|kind| entries.get(path, kind));
        let (due, result) =
            (wait.or(attempt).and_then(Entry::due).map(to_millis), outcome.map(Entry::outcome));
        let child = begun.map(|begun| begun.other().to_owned()).filter(|child| !child.is_empty());
        // A sleep has no outcome: it is over when its time is.
        let slept = due.filter(|due| {
            wait.is_some() && *due <= now && entries.mark(path).is_none() && !entries.has_lost(path)
        });
        let asked = entries.place_of(path).filter(|(_, is_granted)| !is_granted);
        let is_asking = asked.is_some();
        let mark = entries.mark(path);
        // A job that gathers children stores their outcomes only when the last has ended.
        let gathered = entries.delivered(path).filter(|end| end.outcome().is_ok() && outcome.is_none());
        let status = match &result {
            Some(Ok(_)) if job.has_sent_undos && outcome.and_then(Entry::undo).is_some() => "undo_sent",
            Some(Ok(_)) if entries.get(path, EntryKind::Undone).is_some() => "undo_sent",
            None if entries.has_lost(path) && !entries.is_unsettled(path) => "cancelled",
            _ if mark == Some(Mark::Skipped) => "skipped",
            None if mark.is_some_and(Mark::is_cancellation) && !entries.is_unsettled(path) => "cancelled",
            Some(Ok(_)) => "done",
            Some(Err(error)) if StepFailed::of(error).is_some() => "failed",
            Some(Err(_)) => "refused",
            None if slept.is_some() => "done",
            None if job.status().has_ended() => "cancelled",
            None if gathered.is_some() => "done",
            None if wait.is_some() || child.is_some() || is_asking || due.is_some_and(|due| due > now) => {
                "waiting"
            }
            None => "running",
        };
        let gathered = gathered.filter(|_| status == "done");
        let result = result.or(gathered.filter(|end| end.other() == job.body.encoding).map(Entry::outcome));
        let error = result.as_ref().and_then(|result| Some(result.as_ref().err()?.message().to_owned()));
        let last_failure = attempt.map(|attempt| attempt.failures().last_failure().to_owned());
        Self {
            name: path.to_string(),
            status,
            began: seconds(outcome.map_or(began, |outcome| began.min(ended - outcome.took_ms()))),
            ended: outcome
                .map(|_| ended)
                .or(slept)
                .or(gathered.and_then(Entry::end).map(to_millis))
                .map(seconds),
            due: due.filter(|_| status == "waiting").map(seconds),
            attempts: attempt.map_or(0, Entry::number),
            error: error.or(last_failure.filter(|last| !last.is_empty())),
            child,
            is_wait: wait.is_some(),
            has_timed_out: status == "done"
                && wait.is_some_and(|wait| !wait.is_sleep())
                && matches!(&result, Some(Ok(value)) if value.is_empty()),
            first_failure: attempt.and_then(|attempt| attempt.failures().first_failure).map(seconds),
            limit: asked.map(|(asked, _)| asked.limits().collect::<Vec<_>>().join(", ")),
            undo: outcome.and_then(Entry::undo).map(|undo| (undo.to(), undo.body.method.clone())),
            result: result.and_then(Result::ok).map(shaped::into_data),
            encoding: if matches!(&*job.body.encoding, "raw" | "") || entries.winner(path).is_some() {
                "json".to_owned()
            } else {
                job.body.encoding.clone()
            },
        }
    }
}

fn seconds(millis: i64) -> f64 {
    millis as f64 / 1e3
}
