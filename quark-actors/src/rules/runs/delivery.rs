//! A message or a job on its way through its actor: the [`Run`] that its dispatcher, its actor and its host all report to.

mod revocation;

use std::borrow::Cow;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quark_core::host::{self, RetryAdvice};
use quark_core::{Caller, Delivered, Error, ErrorKind, Request, Result, SiloId};
use tokio::time::{Instant, timeout};

use super::code::{EndedCode, Grace, JobCode, StopReason};
use super::message::report_given_up;
use super::reports::Reports;
use super::run::{Context, Ending, Event, Halt, Run, State, is_crash, unfit_result};
use super::stop_flag::StopFlag;
use super::stored_work::StoredWork;
use super::watched::Watched;
use super::{Interruption, Operation, OperationKind};
use crate::base::rehearsal::{Course, Rehearsal};
use crate::persist::StoredState;
use crate::persist::rows::Rows;
use crate::persist::turn_changes::{Then, TurnChanges};
use crate::persist::type_context::{Stage, TypeContext};
use crate::rules::jobs::verdicts::{children_cancelled, stop_reason, timed_out};
use crate::rules::jobs::{JobEnd, JobRecord, StoredJob, places_freed};
use crate::rules::workflows::{
    Departure, Dismissal, Entries, Entry, EntryKind, JOB, Journal, Rest, StepPath, state_digest,
};
use crate::storage::commit::RowChange;
use crate::storage::{ActorKey, NEVER, from_millis, whole_millis};
use crate::values::attempt_policy::AttemptPolicy;
use crate::values::reminder::DueCall;
use crate::values::retry::Retry;
use crate::values::retry::is_turn_timeout;
use crate::values::task_slots::TaskSlots;

/// A thread that outlasts its turn's timeout counts as hung after this many more of those, and at least this time.
const OVERDUE: (u32, Duration) = (12, Duration::from_secs(60));

const REMEMBERED: &str =
    "; if a call with a key was refused, that refusal is remembered, and a retry gets it again";

/// The most steps that a warning names.
const MAX_NAMED: usize = 10;

/// Tells whether the messages that were read together may still begin. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Reading(Arc<AtomicBool>);

impl Reading {
    /// Records that the store may have changed: the actor has moved, or a commit has dropped messages or is lost.
    pub(crate) fn outdate(&self) {
        self.0.store(true, Ordering::Release);
    }

    pub(crate) fn is_outdated(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

/// Returns the surroundings of an event of a run.
pub(crate) fn run_context(context: &TypeContext, has_used_key: bool) -> Context<'_> {
    let operations = context.operations();
    Context {
        retry: Cow::Borrowed(&operations.retry_policy),
        give_up_after: Some(operations.give_up_after),
        keep_keys: operations.keep_keys,
        now: context.now(),
        // Tests count on exact pauses.
        chance: if context.options().clock.is_test_clock() { 0.0 } else { fastrand::f64() },
        has_used_key,
    }
}

pub(crate) struct Delivery {
    context: Arc<TypeContext>,
    work: StoredWork,
    operation: Operation,
    policy: AttemptPolicy,
    /// The reminder that has started this job.
    due_call: Option<Box<DueCall>>,
    /// What the step of its parent has given. It inherits from the policy of its type.
    retry: Option<Box<Retry>>,
    reading: Reading,
    run: Watched<Run>,
    key_watch: OnceLock<Box<dyn Fn() -> bool + Send + Sync>>,
    /// Only a job has one.
    journal: Option<Arc<Journal>>,
    /// Only a job has it. A thread that outlives the run keeps it.
    code: Option<Arc<JobCode>>,
    reports: Reports,
    /// What a job waits for, if it is suspended.
    rest: OnceLock<Box<Rest>>,
    result: OnceLock<Result<Bytes>>,
    /// The error of a message whose turn was given up.
    overdue: OnceLock<Error>,
    /// That was known when the last turn ended, which has stored it.
    has_result_in_turn: AtomicBool,
    has_lost_claim: AtomicBool,
    stop_flag: StopFlag,
    /// Its host can make it end. A thread can only be told.
    can_be_interrupted: AtomicBool,
    /// See [`prefer_errors`](Self::prefer_errors).
    takes_errors: AtomicBool,
    interrupt: Mutex<Option<Box<dyn FnOnce() + Send>>>,
    /// From the withdrawal of a task until its host looks at it.
    late: Mutex<Option<Box<dyn Send>>>,
}

impl Delivery {
    pub(crate) fn new(
        context: Arc<TypeContext>,
        work: StoredWork,
        run: Run,
        reading: Reading,
        journal: Option<Arc<Journal>>,
    ) -> Arc<Self> {
        let (operation, policy) = (work.operation(run.history()), run.policy());
        let code = journal.as_ref().map(|_| {
            let default = context.options().turn_timeout.min(context.job_policy().longest_ending);
            Arc::new(JobCode::new(Grace::new(policy.grace(), default)))
        });
        let (run, (key_watch, rest, result, stop_flag, can_be_interrupted, interrupt)) =
            (Watched::new(run), Default::default());
        Arc::new(Self {
            context,
            due_call: work.due_call().map(Box::new),
            retry: work.retry().map(Box::new),
            reports: work.job().map(Reports::of).unwrap_or_default(),
            work,
            operation,
            policy,
            reading,
            run,
            key_watch,
            journal,
            code,
            rest,
            result,
            overdue: OnceLock::new(),
            has_result_in_turn: AtomicBool::new(false),
            has_lost_claim: AtomicBool::new(false),
            stop_flag,
            can_be_interrupted,
            takes_errors: AtomicBool::new(false),
            interrupt,
            late: Mutex::default(),
        })
    }

    pub(crate) fn context(&self) -> &Arc<TypeContext> {
        &self.context
    }

    pub(crate) fn journal(&self) -> Option<&Arc<Journal>> {
        self.journal.as_ref()
    }

    pub(crate) fn code(&self) -> &Arc<JobCode> {
        self.code.as_ref().expect("only the code of jobs asks")
    }

    pub(crate) fn work(&self) -> &StoredWork {
        &self.work
    }

    /// Returns the row of a job, as this run has claimed it.
    pub(crate) fn stored_job(&self) -> &StoredJob {
        self.work.job().expect("only the code of jobs asks")
    }

    /// The same with what its code has reported since. Whatever replaces the job's state is made of this.
    pub(crate) fn job_with_reports(&self) -> Cow<'_, StoredJob> {
        match self.reports.newest() {
            None => Cow::Borrowed(self.stored_job()),
            Some(reported) => Cow::Owned(self.stored_job().clone().with_reported(reported)),
        }
    }

    pub(crate) fn reports(&self) -> &Reports {
        &self.reports
    }

    pub(crate) fn operation(&self) -> &Operation {
        &self.operation
    }

    pub(crate) fn policy(&self) -> AttemptPolicy {
        self.policy
    }

    pub(crate) fn due_call(&self) -> Option<&DueCall> {
        self.due_call.as_deref()
    }

    pub(crate) fn is_job(&self) -> bool {
        self.operation.kind == OperationKind::Job
    }

    pub(crate) fn is_outdated(&self) -> bool {
        self.reading.is_outdated()
    }

    // ---- The run -------------------------------------------------------------------------------------------------

    pub(crate) fn report(&self, mut event: Event) {
        self.journal
            .iter()
            .filter(|_| event.ends_method())
            .for_each(|journal| self.note_end_of_code(journal));
        if let Event::Failed(error) | Event::Rejected(error) = &event
            && self.may_be_due_to_stop(error)
        {
            self.report(Event::Interrupted(Interruption::Stop));
            event = if self.policy.fails_if_interrupted() && self.has_begun() {
                Event::Failed(Interruption::failure_in_stop(error))
            } else {
                self.report(Event::Cancelled);
                Event::Abandoned
            };
        }
        if let Event::Failed(error) | Event::Rejected(error) = &event
            && self.is_unfit_call(error)
        {
            if self.work.body().is_called && !self.work.history().has_steps {
                event = Event::Rejected(error.clone().with_retry_advice(RetryAdvice::Never));
            } else {
                self.report(Event::Halted(Halt::Call(error.message().to_owned())));
            }
        }
        if let Some(journal) = self.journal.as_ref().filter(|_| !self.is_cancelled()) {
            if let Some(misfit) = self.misfit_of(journal, &event) {
                self.report(misfit);
            }
            match event {
                Event::Returned | Event::Suspended { unsure_since: None, .. } => {
                    self.check_way();
                    journal.end_way();
                }
                // The error of one step may end the job before other branches have begun.
                Event::Refused(_) if !journal.entries(Entries::has_errors) => journal.end_way(),
                _ => {}
            }
        }
        let event = match (event, self.result.get()) {
            (Event::Returned, Some(Err(error))) => {
                Event::Failed(unfit_result(error.clone().with_delivered(Delivered::Yes)))
            }
            (Event::Refused(error), _) if self.was_held_up_by_branch(&error) => {
                Event::RefusedBefore(error.with_explicit_refusal(true))
            }
            (Event::Refused(error), _) => Event::Refused(error.with_explicit_refusal(true)),
            (event, _) => event,
        };
        let cx = self.rules(self.has_used_key());
        // Nobody waits for a change of the history.
        let is_awaited = match event {
            Event::StepsBegin | Event::Progressed | Event::HostWaits | Event::WaitsForLimit => false,
            Event::CodeBegins => self.policy.timeout().is_some(),
            _ => true,
        };
        self.run.change(|run| {
            // The next message of the queue may be in the mailbox already.
            if *run.state() == (State::Committing { has_succeeded: true })
                && !matches!(event, Event::Committed(_) | Event::Cancelled | Event::Rejected(_))
            {
                self.reading.outdate();
            }
            run.on(event, &cx);
            is_awaited
        });
    }

    /// Returns what precedes the end of a job's method if that shows that its code does not fit its journal.
    fn misfit_of(&self, journal: &Journal, event: &Event) -> Option<Event> {
        let error = match event {
            Event::Failed(error) if error.kind() == ErrorKind::HandlerFailed && !is_crash(error) => {
                Some(error)
            }
            Event::Refused(error) => Some(error),
            Event::Returned => None,
            _ => return None,
        };
        if let Some(reason) = error.and_then(|error| journal.misfit_of_error(JOB, error)) {
            return Some(Event::Halted(Halt::Journal(reason)));
        }
        let is_strict = if error.is_some() { self.is_strict() } else { self.must_reach_stored_steps() };
        let reason = journal.misfit_of_ending(JOB, error, is_strict)?;
        let is_retried =
            matches!(event, Event::Failed(_)) && self.context.options().clock.dry_run().is_none();
        Some(if is_retried { Event::FailsInPast(reason) } else { Event::Halted(Halt::Journal(reason)) })
    }

    pub(crate) fn is_strict(&self) -> bool {
        self.context.operations().is_strict(self.work.method())
    }

    /// Returns true if the run must not go on before its stored steps. The job of an actor may look at the state before it waits for
    /// that, and so leave out a wait whose condition has come true.
    pub(crate) fn must_reach_stored_steps(&self) -> bool {
        let only_waits = || self.journal.as_ref().is_some_and(|journal| journal.has_only_waits_ahead());
        self.is_strict() && (self.context.is_task() || !only_waits())
    }

    /// Returns true for the error of a step that could leave the method only when a suspension had ended the job's other threads.
    fn was_held_up_by_branch(&self, error: &Error) -> bool {
        let is_of_branch =
            |journal: &Arc<Journal>| journal.has_branches() && journal.entries(|all| all.has_error(error));
        self.read(|run| *run.state() == State::Stopping) && self.journal.as_ref().is_some_and(is_of_branch)
    }

    fn rules(&self, has_used_key: bool) -> Context<'_> {
        run_context(&self.context, has_used_key).with_retry(self.retry.as_deref())
    }

    /// Returns true for the error with which a method is rejected before its code has begun.
    fn is_unfit_call(&self, error: &Error) -> bool {
        (error.kind(), error.delivered()) == (ErrorKind::InvalidArgument, Delivered::No)
            && !self.is_cancelled()
            && !self.journal.as_ref().is_some_and(|journal| journal.has_begun())
    }

    /// Returns true for an error of work that a stop has cut off, or whose calls find no silo because this is the last one.
    pub(crate) fn may_be_due_to_stop(&self, error: &Error) -> bool {
        let context = &self.context;
        let is_last = |own: Option<&SiloId>| {
            let view = context.caller().map(Caller::view);
            view.is_some_and(|view| view.ring_of_actors(context.name()).silos().all(|id| Some(id) == own))
        };
        // The last worker stays in its ring while its tasks end, and the signal that stops it may reach their subprocesses too.
        let is_closed = context.task_slots().is_some_and(TaskSlots::is_closed);
        !matches!(error.retry_advice(), Some(RetryAdvice::After(_) | RetryAdvice::Crash))
            && (context.has_reached(Stage::CutOff)
                || !context.is_serving() && is_last(None)
                || is_closed && is_last(context.caller().map(Caller::id)))
    }

    pub(crate) fn read<R>(&self, query: impl FnOnce(&Run) -> R) -> R {
        self.run.read(query)
    }

    pub(crate) async fn until(&self, condition: impl Fn(&Run) -> bool) {
        self.run.until(condition).await;
    }

    /// Returns the rows that store an ending of this run.
    pub(crate) fn rows_for(&self, ending: &Ending) -> Rows {
        let has_used_key = self.has_used_key();
        let may_be_remembered =
            self.read(|run| run.failure().is_none() && run.history().crashes == 0 && has_used_key);
        let remark = if may_be_remembered { REMEMBERED } else { "" };
        match (&self.work, &self.journal) {
            (StoredWork::Job(_), Some(journal)) => {
                self.rows_of_job(&self.job_with_reports(), journal, &self.shortened(ending), remark)
            }
            (StoredWork::Message(message), _) => {
                self.read(|run| message.ended(ending, run.history(), remark))
            }
            (StoredWork::Job(_), None) => unreachable!("a job has a journal"),
        }
    }

    fn rows_of_job(&self, job: &StoredJob, journal: &Journal, ending: &Ending, remark: &str) -> Rows {
        let undecided = journal.undecided();
        let news = Some(journal.news_seen());
        if let Some(end) =
            self.job_end(ending, None, |end| JobEnd { news, ..end }.rows_beside(&undecided, remark))
        {
            return self.with_skipped(journal, end);
        }
        let (history, rest) = (self.read(|run| run.history().clone()), self.rest.get().map(|rest| &**rest));
        let (is_paused, resumption) = (journal.is_paused(), journal.entries(Entries::next_pause));
        let mut rows = job.interrupted(
            ending,
            &history,
            journal.news(),
            rest,
            is_paused,
            journal.entries(Entries::unread_signals),
        );
        if is_paused {
            rows.require(job.journal().lacks(resumption.key(), resumption.number()));
        }
        if history.has_steps {
            rows.extend(self.left_for_next_run(journal, ending));
        }
        rows
    }

    /// Ends the pause or the suspension of a job at its deadline, or at once for a verdict that has come meanwhile.
    fn shortened(&self, ending: &Ending) -> Ending {
        let latest = match &self.journal {
            Some(journal) if journal.has_fresh_verdict() => Some(SystemTime::UNIX_EPOCH),
            Some(journal) if journal.verdict().is_none() => self.deadline(),
            _ => None,
        };
        match (ending.clone(), latest) {
            (Ending::Repeat(due), Some(latest)) => Ending::Repeat(due.min(latest)),
            (Ending::Suspended(due), Some(latest)) => Ending::Suspended(due.min(latest)),
            (Ending::Held, Some(SystemTime::UNIX_EPOCH)) => Ending::Released,
            (ending, _) => ending,
        }
    }

    /// Returns what the ending of a job that goes on later changes in its journal, and tells others.
    fn left_for_next_run(&self, journal: &Journal, ending: &Ending) -> Vec<RowChange> {
        let mut changes = match ending {
            Ending::Repeat(_) => {
                // Others must not wait for the end of its pause.
                let freed = journal.entries(|all| places_freed(self.stored_job().journal(), all, true));
                [freed, self.added(&journal.after_failure())].concat()
            }
            Ending::Held => journal.entries(|all| places_freed(self.stored_job().journal(), all, true)),
            Ending::Suspended(_) => self.added(&journal.skipped()),
            Ending::Released => self.added(&journal.cancellations()),
            _ => Vec::new(),
        };
        if matches!(ending, Ending::Held | Ending::Suspended(_) | Ending::Released) {
            changes.extend(self.added(&journal.last_requests(*ending != Ending::Released)));
        }
        if let Some(verdict) = journal.verdict() {
            changes.extend(self.added(&[Entry::of_verdict(verdict)]));
            // The run may have ended before it has told them, and the job may wait for them.
            changes.extend(journal.entries(|all| children_cancelled(all, "was cancelled with its parent")));
        }
        changes
    }

    fn added(&self, entries: &[Entry]) -> Vec<RowChange> {
        entries.iter().map(|entry| self.stored_job().journal().added(entry)).collect()
    }

    fn with_skipped(&self, journal: &Journal, end: Rows) -> Rows {
        let entries = [journal.skipped(), journal.causes()].concat();
        if entries.is_empty() {
            return end;
        }
        let mut rows = Rows::from(self.added(&entries));
        rows.append(end);
        rows
    }

    /// Asks about the end of a job; `None` for any other ending. `dismissal` is what the same commit does to its actor.
    fn job_end<T>(
        &self,
        ending: &Ending,
        dismissal: Option<Dismissal>,
        query: impl FnOnce(JobEnd<'_>) -> T,
    ) -> Option<T> {
        let journal = self.journal.as_ref()?;
        let outcome = &match ending {
            Ending::Done => Ok(self.result.get().cloned().and_then(Result::ok).unwrap_or_default()),
            Ending::GivenUp(error) => Err(journal.verdict().unwrap_or_else(|| error.clone())),
            _ => return None,
        };
        let (context, history) = (&*self.context, &self.read(|run| run.history().clone()));
        let job = &*self.job_with_reports();
        Some(journal.entries(|entries| {
            query(JobEnd {
                context,
                job,
                history,
                entries,
                outcome,
                dismissal: dismissal.max(entries.dismissal()),
                news: None,
                has_successor: journal.succession().passes_signals_on(),
            })
        }))
    }

    /// Returns the next undos that do not fit into the ending commit, with the entry that counts them.
    pub(crate) fn first_undos(&self) -> Option<(Entry, Rows)> {
        let (undos, entry) =
            self.job_end(&self.read(|run| run.ending().cloned())?, None, |end| end.next_undos())?;
        let mut rows = self.rows_with(entry.as_ref()?);
        rows.extend(undos);
        Some((entry?, rows))
    }

    /// Returns what those get who wait for a job that has ended in this way; `None` if it is not remembered.
    pub(crate) fn record(&self, ending: &Ending) -> Option<JobRecord> {
        // A result that has come after its last turn is not stored.
        let has_result = !self.read(Run::has_finished) || self.has_result_in_turn.load(Ordering::Acquire);
        Some(self.job_end(ending, None, |end| end.record())??.shortened(has_result))
    }

    /// Returns the [traceback](JobEnd::traceback) of a job that has ended in this way.
    pub(crate) fn traceback(&self, ending: &Ending) -> Option<String> {
        self.job_end(ending, None, |end| end.traceback())?
    }

    /// Returns where its code has failed with this error. A host that has noted that logs the failure itself, unless it is a task's.
    pub(crate) fn traceback_of(&self, error: &Error) -> Option<String> {
        self.reports().newest()?.traceback_of(error.message()).map(str::to_owned)
    }

    /// Logs an ending that needs an operator. Returns true if a job's row says so, or no longer does.
    pub(crate) fn report_ending(&self, ending: &Ending) -> bool {
        if let (StoredWork::Message(message), Ending::GivenUp(error)) = (&self.work, ending) {
            report_given_up(&message.job_id(), message.body(), error, None);
        }
        if matches!(ending, Ending::Done | Ending::GivenUp(_) | Ending::Suspended(_)) {
            self.warn_of_skipped();
        }
        let is_held = *ending == Ending::Held;
        let has_changed = is_held != self.work.history().is_held;
        if is_held && has_changed {
            let (ActorKey { actor_type, actor_id }, method) = (self.work.actor(), self.work.method());
            let (what, id) = match self.work.job() {
                Some(job) => ("job", job.id().to_string()),
                None => ("message", self.work.id().to_string()),
            };
            let reason = self.read(|run| run.history().problem.clone());
            tracing::error!(target: quark_core::HANDLER, %actor_type, %actor_id, method, %id, reason,
                "a {what} is held, because its code does not fit what it has stored; it resumes after a rollback or a fix");
        }
        self.job_end(ending, None, |end| end.report()) == Some(true) || has_changed
    }

    /// A deploy may change the way of thousands of jobs alike, so a silo names only the first.
    fn warn_of_skipped(&self) {
        let skipped = self.journal.as_ref().map(|journal| journal.skipped()).unwrap_or_default();
        let steps: Vec<_> = skipped.iter().take(MAX_NAMED).map(|mark| mark.path().to_string()).collect();
        let (ActorKey { actor_type, actor_id }, method) = (self.work.actor(), self.work.method());
        let kind = || format!("skipped {method} {}", steps.concat().replace(char::is_numeric, ""));
        if !steps.is_empty() && self.context.is_first_warning(&kind()) {
            let (id, count) = (self.stored_job().id(), skipped.len());
            tracing::warn!(target: quark_core::HANDLER, %actor_type, %actor_id, method, %id, ?steps, count,
                "a job has skipped steps that an earlier run has stored; unless a deploy has changed it, put what decides its way into a step");
        }
    }

    /// For a job with steps, only the keys of its calls outside of them count.
    fn has_used_key(&self) -> bool {
        match self.journal.as_ref().filter(|journal| journal.is_used()) {
            Some(journal) => journal.has_used_key(None),
            None => self.key_watch.get().is_some_and(|watch| watch()),
        }
    }

    /// Lets the method begin with this request. Returns false if it must not.
    pub(crate) fn begin(&self, request: &Request) -> bool {
        let _ = self.key_watch.set(Box::new(host::key_watch(request)));
        if self.context.is_task() {
            host::mark_as_task(request);
        }
        if let Some(journal) = &self.journal {
            let (stop, method) = (host::call_stopper(request), request.envelope().method_name.clone());
            self.stop_flag
                .set_call_stopper(move || stop(cancelled_error(&method).with_delivered(Delivered::No)));
            let (run, method) = (Arc::downgrade(journal), request.envelope().method_name.clone());
            host::set_call_gate(request, move || {
                (!run.upgrade()?.admit_call()).then(|| cancelled_error(&method).with_delivered(Delivered::No))
            });
            self.tell_host_again();
            journal.count_calls(Box::new(host::call_counter(request)));
            self.rehearsal().inspect(|(rehearsal, course)| rehearsal.begin_run(*course));
        }
        self.report(if self.is_outdated() { Event::Cancelled } else { Event::Begun });
        let may_begin = self.read(|run| *run.state() == State::Running);
        if !may_begin {
            // A job that was cancelled in this very moment would wait for the end of its method.
            self.report(Event::Abandoned);
        }
        may_begin
    }

    /// Lets the code of a task begin. Returns false if it must not, because the run was withdrawn or cancelled meanwhile.
    pub(crate) fn begin_code(&self) -> bool {
        self.report(Event::CodeBegins);
        self.late.lock().expect("no panic while locked").take();
        let may_begin = self.has_begun();
        if !may_begin {
            self.cancel(StopReason::Left);
        }
        may_begin
    }

    /// Releases a task whose code has not begun, and keeps `late` until its host looks at it.
    pub(crate) fn withdraw(&self, late: impl Send + 'static) {
        let mut kept = self.late.lock().expect("no panic while locked");
        self.report(Event::Withdrawn);
        if self.read(Run::was_withdrawn) {
            *kept = Some(Box::new(late));
        }
    }

    pub(crate) fn has_begun(&self) -> bool {
        self.read(|run| run.began().is_some())
    }

    /// Returns true once nothing waits for the method any longer.
    pub(crate) fn is_given_up(&self) -> bool {
        self.read(|run| !matches!(run.state(), State::Running | State::Stopping))
    }

    pub(crate) fn time_taken(&self) -> Duration {
        self.read(Run::began)
            .and_then(|began| self.context.now().duration_since(began).ok())
            .unwrap_or_default()
    }

    pub(crate) fn is_last_attempt(&self) -> bool {
        let rules = self.rules(false);
        self.read(|run| run.is_last_attempt(&rules))
    }

    pub(crate) fn max_attempts(&self) -> Option<u32> {
        self.rules(false).retry.max_attempts()
    }

    // ---- The turn of a message -----------------------------------------------------------------------------------

    /// Adds the end of the message to the rows of its turn. Returns the function that takes the result of their commit.
    pub(crate) fn end_with(
        self: Arc<Self>,
        ending: Ending,
        rows: &mut Rows,
    ) -> impl FnOnce(&Result<bool>) + use<> {
        rows.append(self.rows_for(&ending));
        if let StoredWork::Message(message) = &self.work {
            rows.set_message(message.queue(), message.sent());
        }
        self.report(Event::HandedIn { has_succeeded: ending == Ending::Done });
        move |stored| {
            let is_late =
                |error: &&Error| is_turn_timeout(error) && !self.can_be_interrupted.load(Ordering::SeqCst);
            let late = self.overdue.get().or(stored.as_ref().err().filter(is_late));
            self.report(match (stored, late) {
                (Ok(_), _) => Event::Committed(ending),
                // It has had its effects outside, and would take as long again.
                (Err(_), Some(late)) if ending == Ending::Done => {
                    let message = format!(
                        "{}, and then returned; it is not repeated, and nothing is stored",
                        late.message()
                    );
                    Event::Failed(Error::new(late.kind(), message).with_retry_advice(RetryAdvice::Never))
                }
                (Err(error), _) => Event::Failed(error.clone()),
            });
        }
    }

    /// Records that the host can end the turn at its timeout. If it returns just after that, it has failed as if it had been ended.
    pub(crate) fn may_interrupt_turn(&self) {
        self.can_be_interrupted.store(true, Ordering::SeqCst);
    }

    /// Takes the error with which the silo has answered in place of the method. A message whose thread still runs is not repeated beside
    /// that, unless it seems to hang, or its actor has to leave.
    pub(crate) fn reject(self: Arc<Self>, error: Error) {
        if self.is_job() || !is_turn_timeout(&error) || self.read(|run| *run.state() != State::Running) {
            return self.report(Event::Rejected(error));
        }
        let _ = self.overdue.set(error.clone());
        self.context.clone().spawn(async move {
            let (context, actor) = (&self.context, self.work.actor());
            let end =
                Instant::now() + context.options().turn_timeout.saturating_mul(OVERDUE.0).max(OVERDUE.1);
            let is_here = || {
                context.is_serving()
                    && context
                        .caller()
                        .is_some_and(|caller| caller.owns(&actor.actor_type, &actor.actor_id) == Ok(true))
            };
            while is_here() && Instant::now() < end {
                if timeout(Duration::from_millis(100), self.until(|run| *run.state() != State::Running))
                    .await
                    .is_ok()
                {
                    return;
                }
            }
            self.report(Event::Rejected(error));
        });
    }

    // ---- Jobs ----------------------------------------------------------------------------------------------------

    /// Makes the commit of a job's turn depend on this run's claim. Returns the function that takes its result.
    pub(crate) fn guard(self: Arc<Self>, changes: &mut TurnChanges) -> impl FnOnce(&Result<bool>) + use<> {
        // After a deletion it gets no further turn, and must not begin again. That would drop its undos, so then the deletion is refused.
        // The end of a job that cleans up is its verdict.
        let is_last = changes.ends_job() && !self.is_cleaning_up()
            || changes.then() == Some(Then::Delete) && !self.read(|run| run.history().has_undos);
        if self.is_cleaning_up() {
            self.report(Event::CleansUp);
        }
        let held = self.held_after(Event::TurnOffered { is_last });
        let entry = changes.take_step().zip(self.journal.as_ref()).map(|((path, value, undo), journal)| {
            let entry = Entry::with_outcome(&StepPath::stored(path), EntryKind::Outcome, Ok(value));
            undo.into_iter().fold(entry, |entry, undo| entry.with_undo(undo, journal.next_undo()))
        });
        let mut rows = entry.as_ref().map_or(held, |entry| self.rows_with(entry));
        if let Some(journal) = self.journal.as_ref().filter(|_| is_last) {
            rows = Rows::from(self.added(entry.as_slice()));
            rows.append(self.end_in_turn(journal, changes));
        }
        if !self.read(|run| run.history().has_undos) {
            rows.require(
                self.stored_job().journal().lacks(EntryKind::Dismissed.key(&StepPath::default()), 0),
            );
        }
        changes.rows().append(rows);
        match (&self.journal, &entry) {
            (Some(journal), Some(entry)) => journal.offer(entry),
            (Some(journal), None) => journal.add_turn(),
            (None, _) => {}
        }
        move |stored| {
            // After a conflict, another run may have the job, or nobody. Only the next run finds out about an entry in doubt.
            let is_in_doubt = entry.is_some()
                && stored.as_ref().is_err_and(|error| error.delivered() == Delivered::Unknown);
            if is_in_doubt || stored.as_ref().is_err_and(|error| error.kind() == ErrorKind::Conflict) {
                self.leave();
            }
            self.report(Event::TurnDecided { is_last, is_stored: stored.is_ok() });
            if let Some((journal, entry)) = self.journal.as_ref().zip(entry) {
                journal.decide(entry, (!is_in_doubt).then_some(stored.is_ok()));
            }
        }
    }

    /// Returns the rows that end a job in the commit of its last turn.
    fn end_in_turn(&self, journal: &Journal, changes: &TurnChanges) -> Rows {
        self.has_result_in_turn.store(self.result.get().is_some(), Ordering::Release);
        let dismissal = match changes.then() {
            Some(Then::Delete) if changes.forgets() => Some(Dismissal::Erased),
            Some(Then::Delete) => Some(Dismissal::Dropped),
            _ => None,
        };
        let undecided = journal.undecided();
        let end = self.job_end(&Ending::Done, dismissal, |end| end.rows_beside(&undecided, ""));
        self.with_skipped(journal, end.unwrap_or_default())
    }

    /// Reports an event. Returns the rows that require the claim, and store the history if the event has changed it.
    pub(crate) fn held_after(&self, event: Event) -> Rows {
        let before = self.read(|run| run.history().clone());
        self.report(event);
        self.read(|run| match run.history() {
            now if *now == before => self.stored_job().held(None),
            now => self.job_with_reports().held(Some(now)),
        })
    }

    /// Returns the rows that add an entry to the journal.
    pub(crate) fn rows_with(&self, entry: &Entry) -> Rows {
        let mut rows = match entry.kind() {
            EntryKind::Outcome => self.held_after(Event::Progressed),
            // Beside other steps, it says nothing about the one that ends the silo.
            EntryKind::Attempt
                if self.journal.as_ref().is_some_and(|it| !it.has_more_open_than(entry.path().depth())) =>
            {
                self.held_after(Event::AttemptFailed)
            }
            EntryKind::Begun if entry.promises_undo() => self.held_after(Event::Promised),
            _ => self.stored_job().held(None),
        };
        rows.extend(self.journal.iter().flat_map(|journal| self.added(&journal.requests_before(entry))));
        let news_read = self.journal.as_ref().map_or(0, |journal| journal.news().count);
        let stamped = self.journal.as_ref().map(|journal| journal.stamped(entry, self.context.now()));
        rows.push(self.stored_job().journal().added_after(stamped.as_ref().unwrap_or(entry), news_read));
        rows
    }

    /// Ends a run as soon as its running steps are stored, so at once if there are none.
    pub(crate) fn leave(&self) {
        if self.journal.as_ref().is_none_or(|journal| journal.leave()) {
            self.cancel(StopReason::Left);
        }
    }

    /// The same for a run that cannot follow its journal.
    pub(crate) fn hold(&self, reason: String) {
        self.halt(Halt::Journal(reason));
    }

    pub(crate) fn halt(&self, halt: Halt) {
        self.report(Event::Halted(halt));
        self.leave();
    }

    /// The same for a move or a stop. A thread that has begun no step goes on to its end, or to its first step: it cannot be
    /// interrupted, and would only have its effect twice. So does any task that is outside of its steps, also beside a wait.
    pub(crate) fn hand_over(&self) {
        if self.is_cleaning_up() {
            return;
        }
        let goes_on = self.leave_at_next_step(Departure::HandOver)
            && (self.context.job_policy().runs_anywhere() || !self.can_be_interrupted.load(Ordering::SeqCst));
        if goes_on {
            self.journal.iter().for_each(|journal| journal.doubt(false));
        } else {
            self.leave();
        }
    }

    /// Has its claim say that the silo stops.
    pub(crate) fn note_stop(&self) {
        self.report(Event::StopBegins);
        self.reports().outdate_row();
    }

    /// The same as a hand-over for an operator's pause, which interrupts no job without steps.
    pub(crate) fn set_paused(&self, reason: Departure, is_paused: bool) {
        if !is_paused {
            self.journal.iter().for_each(|journal| journal.lift(reason));
        } else if !self.is_cleaning_up() && !self.leave_at_next_step(reason) {
            self.leave();
        }
    }

    /// Returns true if the run may go on until then.
    fn leave_at_next_step(&self, reason: Departure) -> bool {
        // Only an actor that moves has callers who would wait for the code behind its job's steps.
        let may_have_passed = self.context.job_policy().runs_anywhere();
        self.journal.as_ref().is_some_and(|journal| journal.leave_at_next_step(reason, may_have_passed))
            && self.read(|run| *run.state() == State::Running)
    }

    /// Ends a [hand-over](Self::hand_over) that waits for the method, because that turns out to be ready to end early.
    fn hurry_hand_over(&self) {
        if !self.context.job_policy().runs_anywhere()
            && self.journal.as_ref().is_some_and(|journal| journal.leaves_at_next_step())
        {
            self.leave();
        }
    }

    /// Ends the run of a job that only waits. `unsure_since` as in [`Event::Suspended`].
    pub(crate) fn suspend(&self, rest: Rest, unsure_since: Option<SystemTime>) {
        let default = &self.context.options().default_state;
        let (due, watched) = match &rest.seen[..] {
            [] => (rest.until.unwrap_or(*NEVER), None),
            [seen] => (
                rest.until.unwrap_or(*NEVER),
                Some(state_digest(seen.as_ref().map_or(default, |seen| &seen.data))),
            ),
            _ => (SystemTime::UNIX_EPOCH, None),
        };
        let _ = self.rest.set(Box::new(rest));
        self.report(Event::Suspended { due, watched, unsure_since });
        self.cancel(StopReason::Left);
    }

    /// Gives a job the entries of a verdict that this silo has just stored.
    pub(crate) fn tell(&self, verdict: Vec<Entry>) {
        let Some(journal) = &self.journal else { return };
        journal.take_news(verdict, None);
        // A job that has yet to read its entries may have steps to settle.
        if journal.is_wound_down()
            && !journal.replays_for_clean_up()
            && self.read(|run| *run.state() == State::Running && !run.is_finishing())
        {
            self.revoke();
        }
    }

    /// Has a job that is given up run once more, if one of its steps with an undo has no outcome. A hold does not put off a verdict.
    pub(crate) fn defer_if_unsettled(&self) {
        if self.read(|run| *run.state() == State::Recording(Ending::Held)) {
            self.revoke();
        }
        if let (Some(journal), State::Recording(Ending::GivenUp(error))) =
            (&self.journal, self.read(|run| run.state().clone()))
            && journal.needs_another_run()
        {
            journal.set_verdict(error);
            self.report(Event::Deferred);
        }
    }

    /// Returns the time at which a job is cancelled, and its verdict then.
    pub(crate) fn timeout(&self) -> Option<(SystemTime, Error)> {
        let (timeout, history) = (self.time_limit()?, self.work.history());
        let time_held = Duration::from_millis(history.time_held);
        Some((from_millis(history.began?) + time_held + timeout, timed_out(timeout)))
    }

    pub(crate) fn time_limit(&self) -> Option<Duration> {
        let given = self.work.body().terms.as_ref().and_then(|terms| terms.timeout());
        given.or_else(|| self.context.operations().job_timeouts.get(self.work.method()).copied())
    }

    fn deadline(&self) -> Option<SystemTime> {
        self.timeout().map(|(deadline, _)| whole_millis(deadline + Duration::from_micros(999)))
    }

    /// Returns true for a job whose result somebody may ask for.
    pub(crate) fn is_remembered(&self) -> bool {
        self.job_end(&Ending::Done, None, |end| end.is_remembered()) == Some(true)
    }

    /// Returns why the result that the method has given cannot be stored.
    pub(crate) fn result_error(&self) -> Option<Error> {
        self.result.get()?.clone().err()
    }

    /// Takes what the method of a job is about to return.
    pub(crate) fn keep_result(&self, result: Result<Bytes>) {
        let (limit, method) = (self.context.policy().max_state, self.work.method());
        let result = result.and_then(|result| match result.len() {
            size if size > limit => {
                let message = format!(
                    "the result of the job {method} has {size} bytes, the limit is max_state={limit}"
                );
                Err(Error::new(ErrorKind::PayloadTooLarge, message))
            }
            _ => Ok(result),
        });
        let is_nothing = result.as_ref().is_ok_and(|result| matches!(&result[..], b"" | b"null" | b"\xc0"));
        if !is_nothing
            && self.result.get().is_none()
            && self.read(Run::has_finished)
            && self.context.is_first_warning(&format!("result of {method}"))
        {
            tracing::warn!(target: quark_core::HANDLER, actor_type = %self.context.name(), method,
                "a job has returned a result after its last turn, which has ended it without one");
        }
        let _ = self.result.set(result);
    }

    /// Returns the state on which the suspension of a job depends.
    pub(crate) fn watched(&self) -> Option<Option<StoredState>> {
        self.rest.get()?.seen.first().filter(|_| self.read(|run| run.history().watched.is_some())).cloned()
    }

    pub(crate) fn rehearsal(&self) -> Option<(&Rehearsal, Course)> {
        Some((self.context.options().clock.rehearsal()?, (self.context.epoch(), self.work.id().0)))
    }

    /// In a rehearsal, returns a stored step that this run has not come to.
    pub(crate) fn left_out(&self) -> Option<StepPath> {
        let ((rehearsal, course), journal) =
            self.rehearsal().zip(self.journal.as_ref().filter(|journal| journal.verdict().is_none()))?;
        journal.ahead(|path| rehearsal.is_left_out(course, path.as_str()))
    }

    pub(crate) fn check_way(&self) {
        if let Some(path) = self.left_out() {
            self.report_deviation(&format!("has left out its stored step \"{path}\""));
        }
    }

    pub(crate) fn report_deviation(&self, what: &str) {
        let (ActorKey { actor_type, actor_id }, method) = (self.work.actor(), self.work.method());
        if let Some((rehearsal, _)) = self.rehearsal() {
            rehearsal.report(format!(
                "the job {method} of {actor_type}/{actor_id} {what} after a restart; put what differs from run to run into a step"
            ));
        }
    }

    /// Ends a run that has not begun, or tells the code of a job to stop.
    pub(crate) fn cancel(&self, reason: StopReason) {
        self.note_cut_off_clean_up(reason);
        self.stop(reason);
        self.tell_host();
    }

    /// Same as [`cancel`](Self::cancel), but interrupts neither the code nor its calls.
    pub(crate) fn stop(&self, reason: StopReason) {
        if let Some((code, journal)) = self.code.as_ref().zip(self.journal.as_ref()) {
            if self.read(|run| *run.state() == State::Running) {
                Interruption::of(reason, journal.is_used())
                    .inspect(|how| self.report(Event::Interrupted(*how)));
            }
            code.tell(reason);
        }
        self.report(Event::Cancelled);
    }

    /// Returns what is known of the job's own code if it ends now.
    pub(crate) fn ended_code(&self) -> EndedCode {
        let is_stopped =
            self.is_stopped() || self.code().is_given_up() || self.context.has_reached(Stage::CutOff);
        EndedCode { is_stopped, ..EndedCode::default() }
    }

    /// Follows the refusal of an outcome, so that whatever the code does next counts as an interruption.
    pub(crate) fn stop_without_outcome(&self) {
        if !self.is_stopped() {
            self.cancel(self.code().reason().unwrap_or(StopReason::EndOfDrain));
        }
    }

    /// Follows the commit or the failure of each of the job's turns.
    pub(crate) fn turn_ended(&self, turn: u64) {
        // Code that was given up may go on reporting. The next run then takes its progress back.
        if let Some(journal) = self.journal.as_ref().filter(|_| !self.is_stopped()) {
            self.reports.end_step(turn, journal);
        }
        self.code.iter().for_each(|code| code.end_commit(turn));
    }

    /// Returns true if the host raises an exception in the code's threads once that is given up, because its process is about to exit.
    pub(crate) fn is_unwound_at_end(&self) -> bool {
        self.policy.grace().is_some() && self.context.task_slots().is_some_and(TaskSlots::are_unwound)
    }

    /// Begins the grace that follows the time for a stop. A thread learns of that only if it [asks](Self::should_stop), so its work
    /// counts if it ends in time without.
    pub(crate) fn end_drain(&self) {
        let can_stop = self.can_be_interrupted.load(Ordering::SeqCst) && !self.code().has_call_on_thread();
        if can_stop || self.code().is_in_process() || !self.has_begun() {
            self.cancel(StopReason::EndOfDrain);
        } else {
            self.code().tell(StopReason::EndOfDrain);
        }
    }

    /// Answers the program's own question whether its code is to stop.
    pub(crate) fn should_stop(&self) -> bool {
        self.hurry_hand_over();
        self.code()
            .reason()
            .filter(|_| !self.is_cancelled() && !self.is_cleaning_up())
            .inspect(|reason| self.cancel(*reason));
        let is_cancelled = self.is_cancelled();
        if let Some(journal) = self.journal.as_ref().filter(|_| is_cancelled) {
            journal.answer_cancellation();
        }
        is_cancelled
    }

    fn tell_host(&self) {
        // A method without steps may still make calls when its host has interrupted it.
        let has_steps = self.journal.as_ref().is_some_and(|journal| journal.is_used());
        self.stop_flag.set(has_steps || !self.can_be_interrupted.load(Ordering::SeqCst));
        if let Some(journal) = &self.journal {
            journal.close();
        }
        self.interrupt_host();
    }

    fn interrupt_host(&self) {
        let interrupt = self.interrupt.lock().expect("no panic while locked").take();
        if let Some(interrupt) = interrupt {
            interrupt();
        }
    }

    /// Returns true if the run was stopped because its claim is gone.
    pub(crate) fn has_lost_claim(&self) -> bool {
        self.has_lost_claim.load(Ordering::Relaxed)
    }

    /// Cancels a job whose claim is gone, unless its own last turn may be the reason.
    pub(crate) fn cancel_unclaimed(&self) {
        if !self.read(Run::is_finishing) {
            self.has_lost_claim.store(true, Ordering::Relaxed);
            self.cancel(StopReason::LostClaim);
        }
    }

    /// Sets the function with which the host ends the method of a job.
    pub(crate) fn set_interrupt(&self, interrupt: Box<dyn FnOnce() + Send>) {
        self.can_be_interrupted.store(true, Ordering::SeqCst);
        *self.interrupt.lock().expect("no panic while locked") = Some(interrupt);
        self.tell_host_again();
        self.hurry_hand_over();
    }

    /// Follows each new way to stop the code, because the run may be cancelled already.
    fn tell_host_again(&self) {
        match self.journal.as_ref().filter(|journal| journal.is_cleaning_up()) {
            Some(journal) => self.interrupt_for_clean_up(journal),
            None if self.is_cancelled() => self.tell_host(),
            None => {}
        }
    }

    pub(crate) fn is_cancelled(&self) -> bool {
        self.stop_flag.is_set()
    }

    /// Also true in the moment before the method is interrupted, in which its steps and turns already fail.
    pub(crate) fn is_stopped(&self) -> bool {
        self.read(|run| *run.state() == State::Stopping) || self.is_cancelled()
    }

    /// # Errors
    /// `INVALID_ARGUMENT` after the job's last turn; `CANCELLED` if this run holds the job no more.
    pub(crate) fn check_may_take_turn(&self) -> Result<()> {
        self.check_is_open()?;
        let is_refused = self.journal.as_ref().is_some_and(|journal| journal.refuses_turn());
        if is_refused { Err(self.cancelled_error()) } else { Ok(()) }
    }

    /// The same for a step, which learns of a cancellation by itself.
    pub(crate) fn check_is_open(&self) -> Result<()> {
        if self.read(Run::has_finished) {
            return Err(self.finished_error());
        }
        let state = self.read(|run| run.state().clone());
        if state == State::Running || state == State::Stopping && self.is_cleaning_up() {
            Ok(())
        } else {
            Err(self.cancelled_error())
        }
    }

    pub(crate) fn finished_error(&self) -> Error {
        let message = format!("the job {} has taken its last turn", self.work.method());
        Error::new(ErrorKind::InvalidArgument, message)
    }

    pub(crate) fn cancelled_error(&self) -> Error {
        cancelled_error(self.work.method())
    }

    /// Returns the error that ends its request. Metrics and spans count a suspension as a success.
    pub(crate) fn error_of_stopped_run(&self) -> Error {
        self.cancelled_error().with_reason(self.rest.get().map(|_| host::Reason::Suspended))
    }
}

fn cancelled_error(method: &str) -> Error {
    Error::new(
        ErrorKind::Cancelled,
        format!("the job {method} was cancelled, or begins again on another silo"),
    )
}
