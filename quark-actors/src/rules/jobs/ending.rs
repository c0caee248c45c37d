//! The rows that end a job, whoever asks for that. They free its key and its slots, cancel its children, and tell its parent.
//!
//! 1. **A job that has failed is a *problem*, and so is a task that has timed out**, unless it is a child: then its parent reports it.
//!    A step with an undo whose outcome is unknown always is. So is a task that has expired before the time for which it was started.
//! 2. **A run ends its job only if it has seen all news**, so that no signal is dropped in silence.
//! 3. **A problem has one error in the log for each end**, once that is stored. It has the job's id and the traceback. The failures of
//!    attempts, steps and children are warnings, because the job may yet succeed.

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use quark_core::host::Reason;
use quark_core::{Error, ErrorKind, Result, Text};

use super::progress::{JobProgress, new_version};
use super::record::JobRecord;
use super::reported::Reported;
use super::stored::StoredJob;
use super::verdicts::{self, PARENT_HAS_ENDED, children_cancelled};
use crate::persist::rows::Rows;
use crate::persist::type_context::TypeContext;
use crate::rules::runs::history::History;
use crate::rules::runs::message;
use crate::rules::workflows::{Dismissal, Entries, Entry, EntryKind, JournalRows, Retrial, StepPath};
use crate::storage::commit::{Condition, RowChange};
use crate::storage::jobs::{JobChange, JobCondition, JobStatus};
use crate::storage::queues::{MessageId, Queue, StoredMessage};
use crate::storage::{ActorKey, NEVER, to_millis};
use crate::values::job_policy::Retention;
use crate::values::letter::{Body, MAX_FAILURE, StartKey, StoredError, without_middle};
use crate::values::refusal::is_refusal;
use crate::values::start::Start;
use crate::values::start_options::{TASK_METHOD, Terms, id_made_of};
use crate::values::step_failed::{JobError, StepFailed, logged_text};
use crate::values::typed_calls::JSON;

/// The method that is told of the end, if the actor has it.
pub(crate) const ON_JOB_END: &str = "on_job_end";
/// The most undos in one commit, and the size after which it takes no further one.
const UNDOS: (usize, usize) = (1_000, 2 << 20);
/// The least time for which a job is remembered whose end has started a failure handler.
const FOR_HANDLER: Duration = Duration::from_secs(72 * 3600);
const HAS_DOUBTS: &str = "a job has ended, and nobody knows whether these steps with a compensation have taken effect; see `quark jobs show`";

fn has_hook(context: &TypeContext) -> bool {
    context.options().methods.iter().any(|(name, _)| name == ON_JOB_END)
}

/// Returns true if a job with this message is remembered even without steps.
pub(crate) fn is_remembered(context: &TypeContext, body: &Body) -> bool {
    body.is_tracked || context.operations().job_timeouts.contains_key(&*body.method) || has_hook(context)
}

/// Returns the changes that give up the places which a job has, or has asked for. If it `goes_on`, its children keep theirs.
pub(crate) fn places_freed(journal: JournalRows<'_>, entries: &Entries, goes_on: bool) -> Vec<RowChange> {
    let unused = entries.places().filter(|(asked, _)| !goes_on || !entries.has_open_child(&asked.path()));
    let freed = unused.map(|(asked, is_granted)| journal.freed(asked, is_granted, None));
    freed.flat_map(|(entry, told)| [told, journal.added(&entry)]).collect()
}

/// Returns the changes that send the undos of the first of these outcomes, one for each.
pub(crate) fn undos_for_one_commit<'a>(
    job: &StoredJob,
    outcomes: impl Iterator<Item = &'a Entry>,
) -> Vec<RowChange> {
    let (mut changes, mut bytes) = (Vec::new(), 0);
    for (step, undo) in outcomes.filter_map(|entry| Some((entry.path(), entry.undo()?))).take(UNDOS.0) {
        // The id is its operation id, which must be the same if the job ends again in a store that was restored.
        let id = job.journal().id_of("undo", &step);
        changes.push(Start::posted(&undo.body, undo.to(), id, Queue::undos(job.id().message())));
        bytes += undo.body.arguments.len();
        if bytes > UNDOS.1 {
            break;
        }
    }
    changes
}

fn status_of(outcome: &Result<Bytes>) -> JobStatus {
    match outcome {
        Ok(_) => JobStatus::Done,
        Err(error) if error.kind() == ErrorKind::Cancelled => JobStatus::Cancelled,
        Err(error)
            if is_refusal(error) && StepFailed::of(error).is_none() && JobError::of(error).is_none() =>
        {
            JobStatus::Refused
        }
        Err(_) => JobStatus::Failed,
    }
}

pub(crate) struct JobEnd<'a> {
    pub(crate) context: &'a TypeContext,
    pub(crate) job: &'a StoredJob,
    pub(crate) history: &'a History,
    pub(crate) entries: &'a Entries,
    pub(crate) outcome: &'a Result<Bytes>,
    /// The stored one, or what the same commit does to its actor.
    pub(crate) dismissal: Option<Dismissal>,
    /// The news that the entries are known to have. `None` if the ending must not depend on that, as in a turn.
    pub(crate) news: Option<u64>,
    /// The same commit gives signals to its successor.
    pub(crate) has_successor: bool,
}

impl JobEnd<'_> {
    /// Returns true if somebody may ask for its outcome.
    pub(crate) fn is_remembered(&self) -> bool {
        let has_steps = self.history.has_steps || self.entries.len() > 0;
        match self.dismissal {
            _ if has_steps || self.job.body().is_tracked => true,
            None if self.has_expired() => true,
            Some(Dismissal::Dropped | Dismissal::Erased) if self.outcome.is_err() => false,
            Some(_) => is_remembered(self.context, self.job.body()),
            // Whoever has cancelled it has a handle.
            None => is_remembered(self.context, self.job.body()) || self.entries.verdict().is_some(),
        }
    }

    /// A result comes after its effects, so one that is unfit takes none of them back.
    fn is_undone(&self) -> bool {
        self.outcome.as_ref().is_err_and(|error| error.reason() != Some(Reason::UnfitResult))
    }

    /// Returns the next undos, and the entry that counts them if they are not the last.
    pub(crate) fn next_undos(&self) -> (Vec<RowChange>, Option<Entry>) {
        let sent = self.entries.get(&StepPath::default(), EntryKind::Undone);
        let (commits, before) = sent.map_or((0, 0), |sent| (sent.number(), sent.count() as usize));
        let mut all = self.entries.undos();
        // The job's code may have dropped a race between its decision and its end.
        all.retain(|outcome| self.is_undone() || self.entries.has_lost(&outcome.path()));
        let changes = undos_for_one_commit(self.job, all.iter().copied().skip(before));
        let count = before + changes.len();
        (changes, (count < all.len()).then(|| Entry::of_sent_undos(commits + 1, count as u32)))
    }

    /// Returns the rows of the ending commit. `remark` follows the error of a job that is set aside.
    pub(crate) fn rows(&self, remark: &str) -> Rows {
        let (job, is_erased) = (self.job, self.dismissal == Some(Dismissal::Erased));
        let mut rows = job.rows(self.next_undos().0);
        // A deletion that has come meanwhile must get no hook, and an erasure no key or message.
        let unknown =
            self.entries.dismissal().max(Some(Dismissal::Cancelled)).map_or(0, |how| how as u32 + 1);
        rows.require(match self.news {
            Some(news) => Condition::Job(JobCondition::News(job.id().message(), news)),
            None => job.journal().lacks(EntryKind::Dismissed.key(&StepPath::default()), unknown),
        });
        let failure =
            self.outcome.as_ref().err().filter(|error| error.kind() != ErrorKind::Cancelled && !is_erased);
        let instead = failure.and_then(|error| message::on_error(job.body(), error));
        if !is_erased {
            rows.extend(job.key().map(|key| RowChange::Key(key.released(self.context.now()))));
        }
        if !self.is_remembered() {
            rows.extend(if is_erased {
                verdicts::erased(job.id(), self.entries)
            } else {
                vec![self.forgotten()]
            });
            rows.extend(instead.or_else(|| self.set_aside(remark)));
            return rows;
        }
        let ended = self.ended();
        rows.extend(places_freed(job.journal(), self.entries, false));
        if is_erased {
            rows.extend(verdicts::erased(job.id(), self.entries));
        } else {
            rows.extend(children_cancelled(self.entries, PARENT_HAS_ENDED));
            rows.push(ended.written());
        }
        rows.extend(self.for_parent(&ended));
        rows.extend(instead);
        rows.extend(self.hook(&ended));
        rows.extend(self.on_failure(&ended).filter(|_| !is_erased));
        rows
    }

    /// The same with further changes for entries that may have been stored, or may be just before the ending.
    pub(crate) fn rows_beside(&self, undecided: &[Entry], remark: &str) -> Rows {
        let release = |entry: &Entry| match (entry.child(), entry.kind()) {
            (Some(child), _) if self.dismissal == Some(Dismissal::Erased) => {
                verdicts::dismissed(&child, Dismissal::Erased)
            }
            (Some(child), _) => vec![verdicts::cancelled(&child, PARENT_HAS_ENDED)],
            (None, EntryKind::Asked) => vec![self.job.journal().freed(entry, false, None).1],
            (None, _) => Vec::new(),
        };
        let mut rows = self.rows(remark);
        rows.extend(undecided.iter().flat_map(release));
        rows
    }

    /// Returns what those who wait for a job get, if it is remembered.
    pub(crate) fn record(&self) -> Option<JobRecord> {
        self.is_remembered().then(|| self.ended().record())
    }

    /// Logs an ending that needs an operator. Returns true if the job's row says so.
    pub(crate) fn report(&self) -> bool {
        let (ActorKey { actor_type, actor_id }, method) = (self.job.actor(), self.job.method());
        if self.outcome.is_ok()
            && self.entries.doubts(true).is_empty()
            && self.entries.signals_left(self.has_successor).is_empty()
        {
            return false;
        }
        let traceback = self.traceback();
        let Some(record) = self.record() else {
            if let (Err(error), None) = (self.outcome, self.dismissal) {
                message::report_given_up(self.job.id(), self.job.body(), error, traceback.as_deref());
            }
            return false;
        };
        let error = record.cause().map(|error| without_middle(logged_text(&error), MAX_FAILURE));
        let (id, job_id) = (&record.id, &record.id);
        // The log of tasks has a line for that.
        let is_logged = self.context.is_task() && self.outcome.is_err();
        if !record.doubts.is_empty() && is_logged {
            tracing::warn!(target: quark_core::HANDLER, %actor_type, %actor_id, method, %id, error, steps = ?record.doubts, "{HAS_DOUBTS}");
        } else if !record.doubts.is_empty() {
            tracing::error!(target: quark_core::HANDLER, %actor_type, %actor_id, method, %id, error, steps = ?record.doubts, job_id, traceback, "{HAS_DOUBTS}");
        } else if record.is_problem && !is_logged {
            tracing::error!(target: quark_core::HANDLER, %actor_type, %actor_id, method, %id, error, attempt = record.attempt, job_id, traceback, "a job has failed; see `quark jobs show`");
        } else if record.has_failed() && record.body.parent.is_some() && !is_logged {
            tracing::warn!(target: quark_core::HANDLER, %actor_type, %actor_id, method, %id, error, job_id, traceback, "a child has failed, and its parent gets that error");
        } else if self.outcome.is_err() {
            tracing::debug!(target: quark_core::HANDLER, %actor_type, %actor_id, method, %id, error, "a job has ended without success");
        }
        record.warn_of_unread_signals();
        record.is_problem
    }

    /// Returns where the code has failed that has ended the job: its own, a step's, or that of a descendant.
    pub(crate) fn traceback(&self) -> Option<String> {
        self.failure_report().map(Reported::into_traceback)
    }

    fn failure_report(&self) -> Option<Reported> {
        let error = self.outcome.as_ref().err()?;
        // A job that has timed out may have failed before.
        let errors =
            [error.message(), if verdicts::is_timed_out(error) { &self.history.problem } else { "" }];
        self.job.reported().and_then(|own| own.of_failure(&errors)).or_else(|| {
            let mut children = self.entries.of_kind(EntryKind::Delivered);
            children.find_map(|child| Reported::decode(child.report()).ok()?.of_failure(&errors))
        })
    }

    /// Returns the job as its ending leaves it.
    fn ended(&self) -> StoredJob {
        let (job, status, now) = (self.job, status_of(self.outcome), self.context.now());
        let (body, policy, options) = (job.body(), job.policy(), self.context.operations());
        let has_listener = body.parent.is_some() || body.is_tracked && policy.trusts_handles;
        let most = if status == JobStatus::Failed { MAX_FAILURE } else { usize::MAX };
        let mut progress = JobProgress {
            ended: Some(to_millis(now)),
            error: self.outcome.as_ref().err().map(|error| StoredError::from(error).within(most)),
            doubts: self.entries.doubts(self.outcome.is_ok()),
            unread_signals: self.entries.signals_left(self.has_successor),
            has_sent_undos: self.outcome.as_ref().is_err_and(|cause| {
                self.is_undone() && !self.entries.undos().is_empty()
                    || Retrial::new(self.entries, cause).meets_undone_loser()
            }),
            is_told: has_listener
                || body.on_error.is_some()
                || has_hook(self.context)
                || self.failure_handler().is_some(),
            retries_done: job.progress().retries,
            holds_key_again: false,
            was_delayed_until: job.progress().wakes.filter(|_| job.progress().is_delayed),
            ..job.progress().due(status, &self.final_history())
        };
        if status == JobStatus::Done {
            progress.reported = job.reported().and_then(Reported::after_success);
        }
        let has_timed_out = self.outcome.as_ref().is_err_and(verdicts::is_timed_out);
        let is_owed = job.row().start.sender.has_undos() && self.outcome.is_err();
        let is_alarming = status == JobStatus::Failed || is_owed || has_timed_out && policy.alarms_at_timeout;
        progress.is_problem = is_alarming && body.parent.is_none() || !progress.doubts.is_empty();

        let after = |time: Duration| Some(to_millis((now + time + Duration::from_secs(1)).min(*NEVER)));
        // While its key holds, a start with that key gives out its handle. A task has no setting that could shorten that time.
        let key = job.key().filter(|_| body.is_task()).map(StartKey::kept);
        let kept =
            options.keep_jobs.max(key.or(body.is_own_key().then_some(options.keep_keys)).unwrap_or_default());
        let known = if body.is_task() { kept } else { options.keep_jobs };
        // Its failure handler gets only its id, and may run late.
        let is_handled = (has_timed_out || matches!(status, JobStatus::Failed | JobStatus::Refused))
            && self.failure_handler().is_some();
        let least = if is_handled { FOR_HANDLER } else { Duration::ZERO };
        (progress.wakes, progress.kept_until) = (after(kept.max(least)), after(known.max(least)));
        if progress.is_problem && policy.retention == Retention::UntilDismissed {
            (progress.wakes, progress.kept_until, progress.keep_ms) =
                (None, None, Some(kept.as_millis() as u64));
        } else if body.parent.is_some() && (status.may_be_retried() || self.entries.verdict().is_some()) {
            // Its expiry asks the parent.
            progress.kept_until = None;
        }
        job.with(progress, new_version(), self.outcome.clone().unwrap_or_default())
    }

    fn has_expired(&self) -> bool {
        self.outcome.as_ref().is_err_and(verdicts::is_expired)
    }

    fn final_history(&self) -> History {
        let has_steps = self.history.has_steps || self.entries.len() > 0;
        History { claim: None, watched: None, has_steps, ..self.history.clone() }
    }

    fn forgotten(&self) -> RowChange {
        RowChange::job(self.job.id(), JobChange::Forget)
    }

    /// A job that is not remembered becomes a message again when it is given up.
    fn set_aside(&self, remark: &str) -> Option<RowChange> {
        let error = self.outcome.as_ref().err().filter(|_| self.dismissal.is_none())?;
        let (start, body) = (&self.job.row().start, Body { key: None, ..self.job.body().clone() });
        let message = StoredMessage::new(start.sender.clone(), body.encode_to_vec().into());
        let message = StoredMessage { id: self.job.id().message(), sent: start.sent, ..message };
        Some(message::set_aside(self.job.actor(), message, self.history.clone(), error, remark))
    }

    fn for_parent(&self, ended: &StoredJob) -> Option<RowChange> {
        let (body, retries) = (self.job.body(), self.job.progress().retries);
        let (parent, record) = (body.parent.as_ref()?, ended.record());
        let entry = Entry::of_child(
            &StepPath::stored(parent.path.clone()),
            record.outcome(),
            &body.encoding,
            retries,
        )
        .with_report(self.failure_report().map(|report| report.encode_to_vec().into()).unwrap_or_default());
        // Without undos of its own it has not undone itself, so it counts as the same function would as a step.
        let is_in_doubt = matches!(ended.status(), JobStatus::Failed | JobStatus::Cancelled)
            && self.history.began.is_some()
            && self.entries.undos().is_empty();
        Some(
            JournalRows::of(&parent.job.parse().ok()?)
                .news(&entry.with_end(record.ended).in_doubt(is_in_doubt)),
        )
    }

    /// It would start an actor again that was deleted.
    fn hook(&self, ended: &StoredJob) -> Option<RowChange> {
        if !has_hook(self.context) || self.dismissal >= Some(Dismissal::Dropped) {
            return None;
        }
        let (options, status) = (self.context.options(), ended.status().as_str());
        let arguments = match &*options.encoding {
            "msgpack" => [&[0x91, 0xa0 | status.len() as u8], status.as_bytes()].concat(),
            "raw" => status.into(),
            _ => format!("[\"{status}\"]").into(),
        };
        let body = Body {
            method: ON_JOB_END.to_owned(),
            arguments: arguments.into(),
            encoding: options.encoding.to_string(),
            cause: ended.record().outcome().err().as_ref().map(StoredError::from),
            ..self.job.body().in_same_trace()
        };
        Some(self.message(self.job.actor().clone(), MessageId::random(), &body))
    }

    /// Returns the name of the task that is started if this job fails.
    fn failure_handler(&self) -> Option<&Text> {
        let (options, body) = (self.context.operations(), self.job.body());
        // A child leaves the default to its parent, so the job of an actor must take it then.
        let has_failed_child = || {
            let mut children = self.entries.of_kind(EntryKind::Begun).filter(|begun| begun.child().is_some());
            children
                .any(|begun| self.entries.delivered(&begun.path()).is_some_and(|it| it.outcome().is_err()))
        };
        let takes_default =
            body.parent.is_none() && !body.is_after_failure() && (body.is_task() || has_failed_child());
        options.on_failure.as_ref().or(options.default_on_failure.as_ref().filter(|_| takes_default))
    }

    /// Its id follows from the try, so that each end has one, also in a store that was restored.
    fn on_failure(&self, ended: &StoredJob) -> Option<RowChange> {
        let (task, record) = (self.failure_handler()?, ended.record());
        let cause =
            record.cause().filter(|_| ended.status() != JobStatus::Cancelled || record.has_timed_out())?;
        let error = match &*record.history.problem {
            last if record.has_timed_out() && !last.is_empty() => {
                format!("the job {}; its last error: {last}", cause.message())
            }
            _ if record.has_timed_out() => format!("the job {}", cause.message()),
            // A refusal is stored whole, and may be too long for arguments.
            _ if ended.status() == JobStatus::Refused => {
                Error::from(StoredError::from(&cause).within(MAX_FAILURE)).message().to_owned()
            }
            _ => cause.message().to_owned(),
        };
        let id =
            self.job.journal().id_of(&format!("failure {}", ended.row().state.retries), &StepPath::default());
        let mut terms = Terms::default();
        terms.is_task = true;
        terms.inherit_context(self.job.body().context());
        if self.context.operations().default_on_failure.is_some() {
            terms.set_after_failure();
        }
        let body = Body {
            method: TASK_METHOD.to_owned(),
            arguments: serde_json::to_vec(&[record.id, error]).ok()?.into(),
            encoding: JSON.to_owned(),
            is_tracked: true,
            terms: Some(Box::new(terms)),
            ..self.job.body().in_same_trace()
        };
        let to = ActorKey::new(task.clone(), id_made_of(id));
        Some(Start::posted(&body, to, id, Queue::of(self.job.actor())))
    }

    /// The messages of an ending have a queue of their own, so that they keep their order, and outlive a deletion.
    fn message(&self, to: ActorKey, id: MessageId, body: &Body) -> RowChange {
        Start::posted(body, to, id, Queue::undos(self.job.id().message()))
    }
}
