//! One run of a job: the [`Run`] that its executor, its steps and its host all report to.

mod revocation;
mod rows;
mod stopping;

use std::borrow::Cow;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quark_core::host::{self, RetryAdvice};
use quark_core::{Delivered, Error, ErrorKind, Request, Result};

use super::code::{Grace, JobCode, StopReason};
use super::reports::Reports;
use super::run::{Context, Event, Halt, Run, State, is_crash, unfit_result};
use super::surroundings::{Reading, is_unfit_call, may_be_due_to_stop, run_context};
use super::watched::Watched;
use super::{Interruption, Operation, OperationKind};
use crate::base::rehearsal::{Course, Rehearsal};
use crate::persist::type_context::TypeContext;
use crate::rules::jobs::StoredJob;
use crate::rules::jobs::verdicts::timed_out;
use crate::rules::workflows::{Entries, JOB, Journal, Rest, StepPath};
use crate::storage::{ActorKey, from_millis};
use crate::values::attempt_policy::AttemptPolicy;
use crate::values::reminder::DueCall;
use crate::values::retry::Retry;

pub(crate) struct JobRun {
    context: Arc<TypeContext>,
    /// Its row, as this run has claimed it.
    job: StoredJob,
    operation: Operation,
    policy: AttemptPolicy,
    /// The reminder that has started this job.
    due_call: Option<Box<DueCall>>,
    /// What the step of its parent has given. It inherits from the policy of its type.
    retry: Option<Box<Retry>>,
    reading: Reading,
    run: Watched<Run>,
    key_watch: OnceLock<Box<dyn Fn() -> bool + Send + Sync>>,
    journal: Arc<Journal>,
    /// A thread that outlives the run keeps it.
    code: Arc<JobCode>,
    reports: Reports,
    /// What the job waits for, if it is suspended.
    rest: OnceLock<Box<Rest>>,
    result: OnceLock<Result<Bytes>>,
    /// The result was known when the last turn ended, which has stored it.
    has_result_in_turn: AtomicBool,
    /// From the withdrawal of a task until its host looks at it.
    late: Mutex<Option<Box<dyn Send>>>,
}

impl JobRun {
    pub(crate) fn new(
        context: Arc<TypeContext>,
        job: StoredJob,
        run: Run,
        reading: Reading,
        journal: Arc<Journal>,
    ) -> Arc<Self> {
        let grace = context.options().turn_timeout.min(context.job_policy().longest_ending);
        Arc::new(Self {
            operation: Operation::stored(OperationKind::Job, job.id().message(), job.body(), run.history()),
            policy: run.policy(),
            due_call: job.due_call().map(Box::new),
            retry: job.given_retry().map(Box::new),
            key_watch: OnceLock::new(),
            code: Arc::new(JobCode::new(Grace::new(run.policy().grace(), grace))),
            reports: Reports::of(&job),
            rest: OnceLock::new(),
            result: OnceLock::new(),
            has_result_in_turn: AtomicBool::new(false),
            late: Mutex::default(),
            run: Watched::new(run),
            context,
            job,
            reading,
            journal,
        })
    }

    pub(crate) fn context(&self) -> &Arc<TypeContext> {
        &self.context
    }

    pub(crate) fn journal(&self) -> &Arc<Journal> {
        &self.journal
    }

    pub(crate) fn code(&self) -> &Arc<JobCode> {
        &self.code
    }

    /// Returns the row of the job, as this run has claimed it.
    pub(crate) fn stored_job(&self) -> &StoredJob {
        &self.job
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

    pub(crate) fn is_outdated(&self) -> bool {
        self.reading.is_outdated()
    }

    pub(crate) fn report(&self, mut event: Event) {
        let journal = &*self.journal;
        if event.ends_method() {
            self.note_end_of_code();
        }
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
            && is_unfit_call(error)
            && !self.is_cancelled()
            && !journal.has_begun()
        {
            if self.job.body().is_called && !self.job.history().has_steps {
                event = Event::Rejected(error.clone().with_retry_advice(RetryAdvice::Never));
            } else {
                self.report(Event::Halted(Halt::Call(error.message().to_owned())));
            }
        }
        if !self.is_cancelled() {
            if let Some(misfit) = self.misfit_of(&event) {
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
            (Event::Returned, _) if self.has_outrun_its_parent() => Event::ReturnedUntold,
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
            run.on(event, &cx);
            is_awaited
        });
    }

    /// Returns what precedes the end of a job's method if that shows that its code does not fit its journal.
    fn misfit_of(&self, event: &Event) -> Option<Event> {
        let journal = &self.journal;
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
        self.context.operations().is_strict(self.job.method())
    }

    /// Returns true if the run must not go on before its stored steps. The job of an actor may look at the state before it waits for
    /// that, and so leave out a wait whose condition has come true.
    pub(crate) fn must_reach_stored_steps(&self) -> bool {
        self.is_strict() && (self.context.is_task() || !self.journal.has_only_waits_ahead())
    }

    /// Returns true for the error of a step that could leave the method only when a suspension had ended the job's other threads.
    fn was_held_up_by_branch(&self, error: &Error) -> bool {
        self.read(|run| *run.state() == State::Stopping)
            && self.journal.has_branches()
            && self.journal.entries(|all| all.has_error(error))
    }

    fn rules(&self, has_used_key: bool) -> Context<'_> {
        run_context(&self.context, has_used_key).with_retry(self.retry.as_deref())
    }

    /// See [`may_be_due_to_stop`].
    pub(crate) fn may_be_due_to_stop(&self, error: &Error) -> bool {
        may_be_due_to_stop(&self.context, error)
    }

    pub(crate) fn read<R>(&self, query: impl FnOnce(&Run) -> R) -> R {
        self.run.read(query)
    }

    pub(crate) async fn until(&self, condition: impl Fn(&Run) -> bool) {
        self.run.until(condition).await;
    }

    /// For a job with steps, only the keys of its calls outside of them count.
    fn has_used_key(&self) -> bool {
        match self.journal.is_used() {
            true => self.journal.has_used_key(None),
            false => self.key_watch.get().is_some_and(|watch| watch()),
        }
    }

    /// Lets the method begin with this request. Returns false if it must not.
    pub(crate) fn begin(&self, request: &Request) -> bool {
        let _ = self.key_watch.set(Box::new(host::key_watch(request)));
        if self.context.is_task() {
            host::mark_as_task(request);
        }
        let (stop, method) = (host::call_stopper(request), request.envelope().method_name.clone());
        let stop_calls = move || stop(cancelled_error(&method).with_delivered(Delivered::No));
        self.code.interrupter().set_call_stopper(stop_calls);
        let (run, method) = (Arc::downgrade(&self.journal), request.envelope().method_name.clone());
        host::set_call_gate(request, move || {
            (!run.upgrade()?.admit_call()).then(|| cancelled_error(&method).with_delivered(Delivered::No))
        });
        self.tell_host_again();
        self.journal.count_calls(Box::new(host::call_counter(request)));
        self.rehearsal().inspect(|(rehearsal, course)| rehearsal.begin_run(*course));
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

    /// Returns the time at which a job is cancelled, and its verdict then.
    pub(crate) fn timeout(&self) -> Option<(SystemTime, Error)> {
        let (timeout, history) = (self.time_limit()?, self.job.history());
        let time_held = Duration::from_millis(history.time_held);
        Some((from_millis(history.began?) + time_held + timeout, timed_out(timeout)))
    }

    pub(crate) fn time_limit(&self) -> Option<Duration> {
        let given = self.job.body().terms.as_ref().and_then(|terms| terms.timeout());
        given.or_else(|| self.context.operations().job_timeouts.get(self.job.method()).copied())
    }

    /// Returns why the result that the method has given cannot be stored.
    pub(crate) fn result_error(&self) -> Option<Error> {
        self.result.get()?.clone().err()
    }

    /// Takes what the method of a job is about to return.
    pub(crate) fn keep_result(&self, result: Result<Bytes>) {
        let (limit, method) = (self.context.policy().max_state, self.job.method());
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

    pub(crate) fn rehearsal(&self) -> Option<(&Rehearsal, Course)> {
        Some((self.context.options().clock.rehearsal()?, (self.context.epoch(), self.job.id().message().0)))
    }

    /// In a rehearsal, returns a stored step that this run has not come to.
    pub(crate) fn left_out(&self) -> Option<StepPath> {
        let (rehearsal, course) = self.rehearsal().filter(|_| self.journal.verdict().is_none())?;
        self.journal.ahead(|path| rehearsal.is_left_out(course, path.as_str()))
    }

    pub(crate) fn check_way(&self) {
        if let Some(path) = self.left_out() {
            self.report_deviation(&format!("has left out its stored step \"{path}\""));
        }
    }

    pub(crate) fn report_deviation(&self, what: &str) {
        let (ActorKey { actor_type, actor_id }, method) = (self.job.actor(), self.job.method());
        if let Some((rehearsal, _)) = self.rehearsal() {
            rehearsal.report(format!(
                "the job {method} of {actor_type}/{actor_id} {what} after a restart; put what differs from run to run into a step"
            ));
        }
    }

    /// # Errors
    /// `INVALID_ARGUMENT` after the job's last turn; `CANCELLED` if this run holds the job no more.
    pub(crate) fn check_may_take_turn(&self) -> Result<()> {
        self.check_is_open()?;
        if self.journal.refuses_turn() { Err(self.cancelled_error()) } else { Ok(()) }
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
        let message = format!("the job {} has taken its last turn", self.job.method());
        Error::new(ErrorKind::InvalidArgument, message)
    }

    pub(crate) fn cancelled_error(&self) -> Error {
        cancelled_error(self.job.method())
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
