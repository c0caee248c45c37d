//! What clients are told of a job. The conversion of jobs from queues reads it from the store, so its tags are frozen.

use bytes::Bytes;
use prost::Message;
use quark_core::{Error, Result};

use super::progress::{JobProgress, Pause};
use super::verdicts;
use crate::rules::runs::history::History;
use crate::rules::workflows::Rest;
use crate::storage::jobs::{JobRow, JobStatus};
use crate::storage::queues::Queue;
use crate::storage::to_millis;
use crate::values::letter::{Body, StoredError};
use crate::values::step_failed::JobError;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct JobRecord {
    #[prost(string, tag = "16")]
    pub(crate) id: String,
    #[prost(enumeration = "JobStatus", tag = "17")]
    status: i32,
    /// The job's message.
    #[prost(message, required, tag = "18")]
    pub(crate) body: Body,
    #[prost(message, required, tag = "19")]
    pub(crate) history: History,
    /// The time of its start or its last retry, in Unix milliseconds.
    #[prost(int64, tag = "20")]
    pub(crate) sent: i64,
    #[prost(int64, optional, tag = "21")]
    pub(crate) ended: Option<i64>,
    #[prost(bytes = "bytes", tag = "22")]
    pub(super) result: Bytes,
    /// As the job has ended with it.
    #[prost(message, optional, tag = "23")]
    pub(super) error: Option<StoredError>,
    /// See [`Entries::doubts`](crate::rules::workflows::Entries::doubts).
    #[prost(string, repeated, tag = "24")]
    pub(crate) doubts: Vec<String>,
    #[prost(bool, tag = "25")]
    pub(crate) has_sent_undos: bool,
    #[prost(string, tag = "26")]
    pub(crate) sender: String,
    /// A handle, a parent, an `on_error` or a hook is told of its end.
    #[prost(bool, tag = "27")]
    pub(crate) is_told: bool,
    /// While it waits.
    #[prost(string, tag = "28")]
    pub(crate) waits_for: String,
    /// Its own, or that of a step.
    #[prost(message, optional, tag = "29")]
    pub(crate) pause: Option<Pause>,
    /// By an operator.
    #[prost(bool, tag = "30")]
    pub(crate) is_paused: bool,
    #[prost(string, tag = "31")]
    pub(crate) run_again_as: String,
    /// It needs an operator.
    #[prost(bool, tag = "32")]
    pub(crate) is_problem: bool,
    #[prost(string, repeated, tag = "33")]
    pub(crate) unread_signals: Vec<String>,
    /// What it has reported last, in JSON.
    #[prost(bytes = "bytes", optional, tag = "40")]
    pub(crate) progress: Option<Bytes>,
    /// The body has its arguments, as was asked for.
    #[prost(bool, tag = "41")]
    pub(crate) has_arguments: bool,
    /// The one that its start has named, or empty. The body of a listed job lacks it.
    #[prost(string, tag = "42")]
    pub(crate) queue: String,
    /// The number of the attempt that runs, or has run last. It is 0 before the first.
    #[prost(uint32, tag = "50")]
    pub(crate) attempt: u32,
    /// The same for its fairness key.
    #[prost(string, tag = "70")]
    pub(crate) fairness_key: String,
}

impl JobRecord {
    pub(super) fn new(row: &JobRow, body: Body, progress: &JobProgress, result: Bytes) -> Self {
        let has_ended = row.state.status.has_ended();
        let waits_in_memory = progress.status() == JobStatus::Running && !progress.waits_for.is_empty();
        Self {
            id: row.id.to_string(),
            status: if waits_in_memory { JobStatus::Waiting as i32 } else { progress.status },
            body: Body { key: None, ..body },
            history: progress.history.clone(),
            sent: progress.retried.unwrap_or_else(|| to_millis(row.start.sent)),
            ended: progress.ended,
            result,
            error: progress.error.clone().filter(|_| has_ended),
            doubts: if has_ended { progress.doubts.clone() } else { Vec::new() },
            has_sent_undos: progress.has_sent_undos,
            sender: row.start.sender.name().to_owned(),
            is_told: progress.is_told,
            waits_for: progress.waits_for.clone(),
            is_paused: progress.is_paused && !has_ended,
            run_again_as: progress.run_again_as.clone(),
            is_problem: progress.is_problem,
            unread_signals: progress.unread_signals.clone(),
            progress: progress.reported.as_ref().and_then(|reported| reported.progress().cloned()),
            has_arguments: false,
            attempt: progress.attempt(),
            queue: row.start.queue.to_string(),
            fairness_key: row.start.fairness_key.to_string(),
            pause: progress
                .retry_at
                .map(|until| Pause { until, failure: progress.history.last_failure().to_owned() })
                .or_else(|| progress.step_pause.clone()),
        }
    }

    /// Shows a run that waits in memory, and so still has its claim.
    pub(crate) fn show_rest(&mut self, rest: &Rest) {
        self.set_status(JobStatus::Waiting);
        self.waits_for = rest.step.as_ref().map(ToString::to_string).unwrap_or_default();
        self.pause = Pause::of(rest);
    }

    /// Leaves out the arguments and, unless `has_result`, the result.
    pub(crate) fn shortened(mut self, has_result: bool) -> Self {
        (self.body.arguments, self.body.on_error) = Default::default();
        Self { result: if has_result { self.result } else { Bytes::new() }, ..self }
    }

    /// Returns it [shortened](Self::shortened), but with its arguments.
    pub(crate) fn with_arguments(self) -> Self {
        let arguments = self.body.arguments.clone();
        let mut record = self.shortened(false);
        (record.body.arguments, record.has_arguments) = (arguments, true);
        record
    }

    pub(crate) fn cause(&self) -> Option<Error> {
        self.error
            .clone()
            .map(|error| Error::from(error).with_explicit_refusal(self.status() == JobStatus::Refused))
    }

    /// Returns what those who wait for the job get.
    pub(crate) fn outcome(&self) -> Result<Bytes> {
        match (self.cause(), self.status()) {
            (None, _) => Ok(self.result.clone()),
            (Some(refusal), JobStatus::Refused) => Err(refusal),
            (Some(cause), JobStatus::Cancelled) => Err(JobError::cancelled(&self.id, &cause)),
            (Some(cause), _) => Err(JobError::failed(&self.id, &cause)),
        }
    }

    /// # Errors
    /// `INVALID_ARGUMENT` with the reason why the job cannot go on.
    pub(crate) fn check_retry(&self, is_by_parent: bool) -> Result<()> {
        self.obstacle_to_retry(is_by_parent)
            .map_or(Ok(()), |problem| Err(Error::invalid("id", &self.id, &problem)))
    }

    /// Returns why the job cannot go on, in words that follow its id.
    pub(crate) fn obstacle_to_retry(&self, is_by_parent: bool) -> Option<String> {
        let (status, parent) = (self.status(), self.body.parent.as_ref());
        let is_out_of_time = self.has_timed_out() || self.cause().is_some_and(|it| verdicts::is_expired(&it));
        let problem = match parent {
            _ if status != JobStatus::Failed
                && !is_out_of_time
                && !(status == JobStatus::Cancelled && is_by_parent && parent.is_some()) =>
            {
                format!("is {}, and only a job that has failed or timed out can be retried", status.as_str())
            }
            _ if !self.run_again_as.is_empty() => format!("was run again as {}", self.run_again_as),
            _ if self.has_sent_undos => {
                "has sent compensations, so it cannot go on; start a new job with `quark jobs run-again`"
                    .to_owned()
            }
            _ if self.history.cleaned_up.is_some() => {
                "has cleaned up, so it cannot go on; start a new job with `quark jobs run-again`".to_owned()
            }
            Some(parent) if !is_by_parent => format!("is a child; retry its parent {}", parent.job),
            _ => return None,
        };
        Some(problem)
    }

    pub(crate) fn has_timed_out(&self) -> bool {
        self.cause().is_some_and(|cause| verdicts::is_timed_out(&cause))
    }

    /// Returns true if it has failed or timed out. An undo is still owed when it is refused or cancelled.
    pub(crate) fn has_failed(&self) -> bool {
        let (status, is_undo) = (self.status(), Queue::named(self.sender.as_str()).has_undos());
        status == JobStatus::Failed
            || self.has_timed_out()
            || self.is_problem && self.cause().is_some_and(|cause| verdicts::is_expired(&cause))
            || is_undo && status.has_ended() && status != JobStatus::Done
    }

    /// Follows its end.
    pub(crate) fn warn_of_unread_signals(&self) {
        if !self.unread_signals.is_empty() {
            tracing::warn!(target: quark_core::HANDLER, id = self.id, status = self.status().as_str(), signals = ?self.unread_signals,
                "a job has ended with signals that no wait has read; a successor gets only those that were awaited with signal=");
        }
    }
}
