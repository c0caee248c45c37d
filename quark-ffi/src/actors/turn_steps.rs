//! Takes the steps and waits of a job. The core decides what comes next, on the runtime; attempts begin on a thread of the
//! program.

use std::ffi::{c_char, c_void};
use std::ptr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use quark_actors::host::{HostAssignment, Next, Report, Step, StepKind, Steps, is_refusal};
use quark_actors::messages::Operation;
use quark_core::host::{self, RequestScope, RetryAdvice};
use quark_core::{BoxFuture, Error, ErrorKind, Result, shaped};
use tokio::sync::{Semaphore, oneshot};

use crate::actors::actor_host::ActorHost;
use crate::actors::job_executors::Lane;
use crate::actors::step_plans::{Action, Undo, quark_step_t};
use crate::actors::turn::{TurnKind, TurnTask, quark_turn_t, read};
use crate::actors::turn_asking::TurnTicket;
use crate::base::byte_buffers::{quark_bytes_t, quark_bytes_view_t};
use crate::base::pointer::Out;
use crate::base::status::{quark_error_t, quark_status_t};
use crate::base::strings::LazyCString;
use crate::base::{boundary, pointer};
use crate::callbacks::call_completion::CallCompletion;
use crate::callbacks::callback_types::quark_reply_fn;
use crate::callbacks::event_loop::CallbackLoop;

/// The attempt of a step for which a turn runs.
#[derive(Clone)]
pub(crate) struct Attempt {
    pub(crate) step: Arc<Step>,
    pub(crate) kind: StepKind,
    pub(crate) operation: Operation,
    name: Arc<LazyCString>,
    undo: Option<Undo>,
    hides_shapes: bool,
}

impl Attempt {
    /// Gives the step the undo for its result, if it has one.
    pub(crate) fn give_undo(&self, result: &[u8]) -> Result<()> {
        let result = if self.hides_shapes { shaped::data(result) } else { result };
        let letter = self
            .undo
            .as_ref()
            .map(|undo| undo(result).map_err(|error| error.with_retry_advice(RetryAdvice::Never)));
        letter.map_or(Ok(()), |letter| self.step.set_undo(letter?))
    }
}

/// A step that has begun.
pub(super) struct OpenStep {
    job: Arc<HostAssignment<ActorHost>>,
    step: Arc<Step>,
    kind: StepKind,
    timeout: Option<Duration>,
    action: Action,
    undo: Option<Undo>,
    scope: RequestScope,
    lane: Option<Arc<Lane>>,
    /// The width of its group.
    width: Option<Arc<Semaphore>>,
}

/// Steps that the program awaits together.
#[derive(Clone)]
struct Group {
    number: u64,
    /// Has a permit for each function that may run at once.
    width: Option<Arc<Semaphore>>,
}

/// An error ends the step without an outcome.
/// cbindgen:ignore
type Reported = BoxFuture<'static, Result<Report>>;

fn silo_ended() -> Error {
    Error::new(ErrorKind::NotRunning, "the silo is not running")
}

fn nothing() -> Reported {
    Box::pin(std::future::ready(Ok(Report::Nothing)))
}

/// How the program waits for a step.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Waiting {
    /// Its thread blocks, and makes the attempts.
    Blocking,
    /// Its thread blocks for several steps, whose attempts run beside it.
    InGroup,
    WithCallback,
}

/// The job, or an attempt of a step, as the place in which steps begin.
#[derive(Clone)]
pub(super) struct Level {
    job: Arc<HostAssignment<ActorHost>>,
    steps: Steps,
    scope: RequestScope,
    waiting: Waiting,
    /// The thread that waits is not the one on which the job or the attempt has begun.
    is_on_other_thread: bool,
    lane: Option<Arc<Lane>>,
    group: Option<Group>,
}

impl Level {
    /// # Safety
    /// `turn` is NULL or a live turn.
    pub(super) unsafe fn of(turn: *const quark_turn_t, waiting: Waiting) -> Result<Self> {
        host::check_fork()?;
        // SAFETY: required of the caller.
        let turn = unsafe { pointer::borrow(turn, "turn") }?;
        let wrong_turn = |why: &str| Error::new(ErrorKind::InvalidArgument, format!("turn: {why}"));
        let of_job = turn.job.steps().map_err(|error| wrong_turn(error.message()))?;
        let (TurnTask::Shared(job), Some(own_scope)) = (&turn.job, turn.scope_beside()) else {
            return Err(wrong_turn("is that of a condition, which only reads"));
        };
        // A thread that waits may be within a span of the job.
        let scope = RequestScope::current().filter(|_| waiting != Waiting::WithCallback).unwrap_or(own_scope);
        let steps = turn.attempt().map_or(of_job, |outer| outer.step.steps());
        let is_on_other_thread = waiting != Waiting::WithCallback && !turn.is_on_own_thread();
        let lane = if waiting == Waiting::Blocking { None } else { turn.lane() };
        Ok(Self { job: job.clone(), steps, scope, waiting, is_on_other_thread, lane, group: None })
    }

    /// Returns the level for steps that must all succeed, and of whose functions at most `width` run at once.
    pub(super) fn for_group(self, width: Option<usize>) -> Self {
        static GROUPS: AtomicU64 = AtomicU64::new(0);
        let width = width.map(|width| Arc::new(Semaphore::new(width.min(Semaphore::MAX_PERMITS))));
        Self { group: Some(Group { number: GROUPS.fetch_add(1, Ordering::Relaxed), width }), ..self }
    }

    /// Passes on what this thread has waited for. With an error, the thread may be about to end its job.
    pub(super) fn returning<T>(&self, outcome: Result<T>) -> Result<T> {
        outcome.inspect_err(|_| self.steps.set_thread_failed(true))
    }

    pub(super) fn within(&self, outer: &OpenStep) -> Self {
        Self { steps: outer.step.steps(), ..self.clone() }
    }

    /// Begins one of several steps that the program takes side by side.
    pub(super) fn begin_beside(&self, step: Option<Box<quark_step_t>>) -> Result<OpenStep> {
        self.begin(step).inspect(|open| open.step.note_branch())
    }

    pub(super) fn begin(&self, step: Option<Box<quark_step_t>>) -> Result<OpenStep> {
        let quark_step_t(planned, undo) = *step.ok_or_else(|| pointer::null_error("step"))?;
        let (mut plan, action) = planned?;
        if self.is_on_other_thread {
            self.steps.add_thread(&plan.place);
        }
        self.steps.set_thread_failed(false);
        plan.group = self.group.as_ref().map(|group| group.number);
        plan.holds_thread = self.waiting == Waiting::Blocking;
        plan.frees_thread = self.waiting == Waiting::InGroup
            || plan.holds_thread && self.job.host().callbacks().runs_in_loop();
        let (kind, timeout, job, scope) = (plan.kind, plan.timeout, self.job.clone(), self.scope.clone());
        Ok(OpenStep {
            job,
            step: Arc::new(Step::begin(&self.steps, plan)?),
            kind,
            timeout,
            action,
            undo,
            scope,
            lane: self.lane.clone(),
            width: self.group.as_ref().and_then(|group| group.width.clone()),
        })
    }

    /// See [`Steps::hold`].
    pub(super) fn hold<T: Send + 'static>(&self, reason: String) -> Result<T> {
        let held = self.steps.hold(reason);
        self.block_on(async { Err(held.await) })
    }

    /// See [`Steps::finish`].
    pub(super) fn finish(&self) {
        self.steps.finish();
    }

    /// Runs something on the runtime, and blocks until it has ended.
    pub(super) fn block_on<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        let (done, waiter) = host::result_channel();
        host::handle()?.spawn(async move { done.send(work.await) });
        self.job.host().callbacks().wait_for_step(waiter)
    }

    /// Returns the result of a step for the program.
    pub(super) fn given(&self, value: Bytes) -> quark_bytes_t {
        quark_bytes_t(self.job.host().given(value))
    }

    /// Returns the result of a step as a part of another result, within which no shape can stand.
    pub(super) fn nested(&self, value: Bytes) -> Bytes {
        if self.job.host().is_raw { value } else { shaped::into_data(value) }
    }

    fn take(&self, step: Option<Box<quark_step_t>>) -> Result<Bytes> {
        let (step, mut report) = (self.begin(step)?, nothing());
        loop {
            match self.block_on(step.next(report))? {
                Next::Done(value) => return Ok(value),
                next => report = step.attempt(next),
            }
        }
    }
}

impl OpenStep {
    pub(super) fn core(&self) -> &Step {
        &self.step
    }

    /// Makes an attempt on another thread, and waits for its end. Reports nothing if it is no longer wanted when it has a thread.
    pub(super) async fn attempt_beside(
        self: &Arc<Self>,
        next: Next,
        is_wanted: impl FnOnce() -> bool + Send + 'static,
    ) -> Result<Report> {
        if self.undo.is_none() && !matches!(self.action, Action::Function(..) | Action::Check(..)) {
            return self.attempt(next).await;
        }
        let _in_width = match self.width.as_ref().filter(|_| self.kind == StepKind::Function) {
            Some(width) => tokio::select! {
                biased;
                permit = width.acquire() => permit.ok(),
                // The functions ahead of it may hang.
                () = self.step.withdrawal() => return Ok(Report::Nothing),
            },
            None => None,
        };
        // The job may end as soon as it has the report, and must then be the last to hold its task. So the function drops `this` first.
        let (this, host) = (self.clone(), self.job.host());
        let attempt =
            move || if is_wanted() && this.step.may_begin() { this.attempt(next) } else { nothing() };
        let begun = host.for_jobs().run_step(host.callbacks(), self.lane.as_deref(), attempt).await;
        begun.ok_or_else(silo_ended)?.await
    }

    fn next(&self, report: Reported) -> impl Future<Output = Result<Next>> + use<> {
        let step = self.step.clone();
        async move { step.next(report.await?).await }
    }

    /// Begins an attempt, or a look at the state.
    fn attempt(&self, next: Next) -> Reported {
        let (kind, timeout, (sender, receiver)) = (self.kind, self.timeout, oneshot::channel());
        let attempt = Attempt {
            step: self.step.clone(),
            kind,
            operation: self.step.operation(),
            name: Arc::default(),
            undo: self.undo.clone(),
            hides_shapes: self.job.host().hides_shapes,
        };
        if let Next::Convert(encoding, result) = next {
            // Nothing removes a shape from the stored steps of a type of plain bytes.
            let host = self.job.host();
            let result = if host.is_raw { shaped::into_data_in(&encoding, result) } else { result };
            if let Action::Check(fits, user_data) = self.action {
                // SAFETY: quark.h requires a function that may be called with this data.
                if !unsafe { fits(user_data.0, quark_bytes_view_t::of(host.shown(&result))) } {
                    let unfit = Report::Failed("the program cannot read its value".into());
                    return Box::pin(std::future::ready(Ok(unfit)));
                }
            }
            return Box::pin(std::future::ready(report(&attempt, Ok(result))));
        }
        if kind != StepKind::Turn {
            self.step.begins();
        }
        let (own, key) = (attempt.clone(), attempt.operation.id.clone());
        let answer = move |outcome| drop(sender.send(report(&own, outcome)));
        let scope = self.scope.clone().with_asker(self.step.steps().asker());
        let call = scope.clone().run(|| match self.action {
            Action::Function(function, user_data) => {
                let ticket = TurnTicket {
                    function,
                    user_data,
                    scope,
                    attempt: Some(attempt),
                    answer: Box::new(answer),
                };
                if kind == StepKind::Turn {
                    self.job.turns().ask(ticket);
                    return None;
                }
                let turn =
                    quark_turn_t::with(TurnTask::Shared(self.job.clone()), TurnKind::Step(Box::new(ticket)));
                if let Next::Look(state) = next {
                    let _ = turn.stored.set(state);
                }
                let starter = self.step.steps().starter();
                // SAFETY: quark.h requires a function that may be called with this data, and which owns the turn.
                starter.run(|| unsafe { function(user_data.0, Box::into_raw(turn)) });
                None
            }
            Action::Call(ref actor_type, ref actor_id, ref method, ref arguments) => {
                let caller = &self.job.host().silo()?.calls().caller;
                let call =
                    caller.call((actor_type.as_str(), actor_id.as_str()), method.as_str(), arguments.clone());
                Some(call.idempotency_key(key).with(answer))
            }
            Action::None | Action::Check(..) => None,
        });
        let is_open = kind != StepKind::Turn && receiver.is_empty();
        let open_attempt =
            self.job.host().callbacks().event_loop().filter(|_| is_open).map(CallbackLoop::open_attempt);
        Box::pin(async move {
            let _open_attempt = open_attempt;
            // A function is waited for, because it may use what the job frees after the step.
            let limit = timeout.filter(|_| call.is_some()).unwrap_or(Duration::MAX);
            let Ok(reported) = tokio::time::timeout(limit, receiver).await else {
                return Ok(Report::TimedOut);
            };
            drop(call);
            reported.unwrap_or_else(|_| Err(silo_ended()))
        })
    }
}

impl Drop for OpenStep {
    fn drop(&mut self) {
        // A turn may keep the step for longer, and must not keep it open.
        self.step.end();
    }
}

/// Takes a step with a callback. That may end the job, so the step is dropped first.
async fn take_with_callback(step: OpenStep, completion: CallCompletion) {
    let outcome = async move {
        let (step, mut report) = (Arc::new(step), Report::Nothing);
        loop {
            match step.step.next(report).await? {
                Next::Done(value) => return Ok(step.job.host().given(value)),
                next => report = step.attempt_beside(next, || true).await?,
            }
        }
    };
    completion.complete(outcome.await);
}

fn report(attempt: &Attempt, outcome: Result<Bytes>) -> Result<Report> {
    let is_condition = matches!(attempt.kind, StepKind::Until(_));
    Ok(match outcome {
        Ok(value) if is_condition && value.is_empty() => Report::Nothing,
        Ok(value) if attempt.kind == StepKind::Turn => Report::Value(value),
        Ok(value) => attempt.give_undo(&value).map_or_else(Report::Failed, |()| Report::Value(value)),
        Err(error) if is_condition && error.retry_advice() != Some(RetryAdvice::Never) => return Err(error),
        Err(error) if !is_condition && is_refusal(&error) => Report::Refused(error),
        // The failure of a step names the code of an error that its function has passed on.
        Err(error) => Report::Failed(
            error
                .inner()
                .filter(|inner| inner.message() == error.message() && error.retry_advice().is_none())
                .unwrap_or(error),
        ),
    })
}

/// Takes a step or a wait: returns the outcome that the job has stored under its name, or runs it and stores that first.
/// See docs/reference/jobs.md. `turn` is that of a job or, for an inner step, that of a step's function. Frees `step`, also if it
/// fails. Blocks; functions and conditions run on this thread. `result` may be NULL. That of a wait whose time has run out
/// is empty.
///
/// Errors: `QUARK_HANDLER_FAILED` with the stored refusal, or for a step that was given up (see `quark_error_failed_step`);
/// `quark_turn_pass_on` makes either the end of the outer step or the job. `QUARK_CANCELLED` if this run was suspended or
/// cancelled, and `QUARK_NOT_RUNNING` if its silo has ended: end `turn` in any way. `QUARK_INVALID_ARGUMENT` for an invalid
/// step, outside of a job, and within a turn. A name that is used twice holds the job.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_step(
    turn: *mut quark_turn_t,
    step: *mut quark_step_t,
    result: *mut *mut quark_bytes_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn, NULL or a step that is not used again, and NULL or writable pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let step = pointer::take(step);
            host::check_may_block()?;
            let level = Level::of(turn, Waiting::Blocking)?;
            let value = level.returning(level.take(step))?;
            if let Some(result) = Out::optional(result) {
                result.give(level.given(value));
            }
            Ok(())
        })
    }
}

/// The same as `quark_turn_step`, without waiting. `callback` gets `user_data`, and the result or the error. Functions and
/// conditions run as those of `quark_turn_all_steps` do. Several steps may run side by side; a job that ends `turn` before all their callbacks
/// has failed. They count as branches, which have no past. Begin each from the job's function or from such a callback, because the job
/// is suspended once they all wait.
///
/// Errors: `QUARK_INVALID_ARGUMENT`, `QUARK_CANCELLED` and `QUARK_NOT_RUNNING` if the step cannot begin. `callback` is
/// then not called.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_step_async(
    turn: *mut quark_turn_t,
    step: *mut quark_step_t,
    callback: quark_reply_fn,
    user_data: *mut c_void,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn, NULL or a step that is not used again, a function that may be called with
    // this data, and NULL or a writable pointer.
    unsafe {
        boundary::status_and_error(error, || {
            let step = pointer::take(step);
            let step = Level::of(turn, Waiting::WithCallback)?.begin_beside(step)?;
            let completion = step.job.host().callbacks().completion(callback, user_data)?;
            host::handle()?.spawn(take_with_callback(step, completion));
            Ok(())
        })
    }
}

/// Holds the job, because the program cannot use a stored result: the run ends as at a suspension, and the job is a problem with this
/// `reason` until another version of the program lets it go on. `turn` is that of a job, or of a step's function. Blocks until the
/// steps that run have been stored.
///
/// Errors: always. `QUARK_CANCELLED` if the job is held: end `turn` in any way. `QUARK_INVALID_ARGUMENT` outside of a job, and
/// within a turn.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_hold(
    turn: *mut quark_turn_t,
    reason: *const c_char,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn, NULL or a string, and NULL or a writable pointer.
    unsafe {
        boundary::status_and_error(error, || {
            host::check_may_block()?;
            Level::of(turn, Waiting::Blocking)?.hold(pointer::text(reason, "reason")?.to_owned())
        })
    }
}

/// Returns the name of the step for which a turn runs, behind those of its outer steps: `agent/ask`. There
/// `quark_turn_operation_id` and `quark_turn_attempt` are the step's. NULL for other turns and for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_step_name(turn: *const quark_turn_t) -> *const c_char {
    // SAFETY: quark.h requires NULL or a live turn.
    unsafe {
        read(turn, ptr::null(), |turn| {
            turn.attempt().map(|attempt| attempt.name.get_or_init(&attempt.step.name()))
        })
    }
}

/// Returns true while the code of a job, or of a step's function, only repeats what an earlier run has done, on its way to a
/// stored step. It then need not log. False for other turns and for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_is_replaying(turn: *const quark_turn_t) -> bool {
    boundary::value_or(false, || {
        // SAFETY: quark.h requires NULL or a live turn.
        unsafe { Level::of(turn, Waiting::Blocking) }.is_ok_and(|level| level.steps.is_replaying())
    })
}

/// # Safety
/// `error` is NULL or a live error.
unsafe fn field_of_failure(error: *const quark_error_t, place: usize) -> *const c_char {
    // SAFETY: required of the caller.
    let fields = || unsafe { error.as_ref() }.and_then(quark_error_t::step_failed);
    boundary::value_or(ptr::null(), || fields().map_or(ptr::null(), |fields| fields[place].as_ptr()))
}

/// Returns the name of the step that has failed until its policy gave it up; other languages call this error `StepFailed`.
/// NULL for a refusal, for any other error and for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_error_failed_step(error: *const quark_error_t) -> *const c_char {
    // SAFETY: quark.h requires NULL or a live error.
    unsafe { field_of_failure(error, 0) }
}

/// Returns the class of that step's last failure, if its message had the form `Class: text`, or else the name of its
/// code. NULL if `quark_error_failed_step` is.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_error_exception_type(error: *const quark_error_t) -> *const c_char {
    // SAFETY: quark.h requires NULL or a live error.
    unsafe { field_of_failure(error, 1) }
}

/// Returns the text of that step's last failure. NULL if `quark_error_failed_step` is.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_error_exception_text(error: *const quark_error_t) -> *const c_char {
    // SAFETY: quark.h requires NULL or a live error.
    unsafe { field_of_failure(error, 2) }
}
