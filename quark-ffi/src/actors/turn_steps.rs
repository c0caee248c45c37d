//! Takes the steps and waits of a job. The core decides what comes next, on the runtime; attempts begin on a thread of the
//! program.

use std::ffi::{c_char, c_void};
use std::ptr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quark_actors::host::{Job, Next, Report, Step, StepKind, is_refusal};
use quark_actors::messages::Operation;
use quark_core::host::{self, RequestScope, RetryAdvice};
use quark_core::{BoxFuture, Error, ErrorKind, Result};
use tokio::sync::oneshot;

use crate::actors::actor_host::ActorHost;
use crate::actors::step_plans::{Action, Undo, quark_step_t};
use crate::actors::turn::{TurnKind, TurnTask, quark_turn_t, read};
use crate::actors::turn_asking::TurnTicket;
use crate::base::byte_buffers::quark_bytes_t;
use crate::base::pointer::Out;
use crate::base::status::{quark_error_t, quark_status_t};
use crate::base::strings::LazyCString;
use crate::base::{boundary, pointer};
use crate::callbacks::call_completion::CallCompletion;
use crate::callbacks::callback_batches::CallbackTask;
use crate::callbacks::callback_types::quark_reply_fn;

/// The attempt of a step for which a turn runs.
#[derive(Clone)]
pub(crate) struct Attempt {
    pub(crate) step: Arc<Step>,
    pub(crate) kind: StepKind,
    pub(crate) operation: Operation,
    name: Arc<LazyCString>,
    deadline: Option<Instant>,
    undo: Option<Undo>,
}

impl Attempt {
    /// Gives the step the undo for its result, if it has one.
    pub(crate) fn give_undo(&self, result: &[u8]) -> Result<()> {
        let letter = self
            .undo
            .as_ref()
            .map(|undo| undo(result).map_err(|error| error.with_retry_advice(RetryAdvice::Never)));
        letter.map_or(Ok(()), |letter| self.step.set_undo(letter?))
    }

    pub(crate) fn is_late(&self) -> bool {
        self.deadline.is_some_and(|deadline| Instant::now() >= deadline)
    }
}

/// A step that has begun.
struct OpenStep {
    job: Arc<Job<ActorHost>>,
    step: Arc<Step>,
    kind: StepKind,
    timeout: Option<Duration>,
    action: Action,
    undo: Option<Undo>,
    scope: RequestScope,
}

/// An error ends the step without an outcome.
/// cbindgen:ignore
type Reported = BoxFuture<'static, Result<Report>>;

fn nothing() -> Reported {
    Box::pin(std::future::ready(Ok(Report::Nothing)))
}

impl OpenStep {
    /// # Safety
    /// `turn` is NULL or a live turn.
    unsafe fn begin(
        turn: *const quark_turn_t,
        step: Option<Box<quark_step_t>>,
        holds_thread: bool,
    ) -> Result<Self> {
        host::check_fork()?;
        // SAFETY: required of the caller.
        let turn = unsafe { pointer::borrow(turn, "turn") }?;
        let quark_step_t(planned, undo) = *step.ok_or_else(|| pointer::null_error("step"))?;
        let (mut plan, action) = planned?;
        let wrong_turn = |why: &str| Error::new(ErrorKind::InvalidArgument, format!("turn: {why}"));
        let of_job = turn.job.steps().map_err(|error| wrong_turn(error.message()))?;
        let (TurnTask::Shared(job), Some(own_scope)) = (&turn.job, turn.scope_beside()) else {
            return Err(wrong_turn("is that of a condition, which only reads"));
        };
        // A thread that waits may be within a span of the job.
        let scope = RequestScope::current().filter(|_| holds_thread).unwrap_or(own_scope);
        plan.holds_thread = holds_thread;
        let (kind, timeout) = (plan.kind, plan.timeout);
        let step = Step::begin(&turn.attempt().map_or(of_job, |outer| outer.step.steps()), plan)?;
        Ok(Self { job: job.clone(), step: Arc::new(step), kind, timeout, action, undo, scope })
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
            deadline: timeout.and_then(|limit| Instant::now().checked_add(limit)),
            undo: self.undo.clone(),
        };
        if let Next::Convert(_, result) = next {
            return Box::pin(std::future::ready(report(&attempt, Ok(result))));
        }
        if kind != StepKind::Turn {
            self.step.begins();
        }
        let (own, key) = (attempt.clone(), attempt.operation.id.clone());
        let answer = move |outcome| drop(sender.send(report(&own, outcome)));
        let call = self.scope.clone().run(|| match self.action {
            Action::Function(function, user_data) => {
                let scope = self.scope.clone();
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
                // SAFETY: quark.h requires a function that may be called with this data, and which owns the turn.
                unsafe { function(user_data.0, Box::into_raw(turn)) };
                None
            }
            Action::Call(ref actor_type, ref actor_id, ref method, ref arguments) => {
                let caller = &self.job.host().silo()?.calls().caller;
                let call =
                    caller.call((actor_type.as_str(), actor_id.as_str()), method.as_str(), arguments.clone());
                Some(call.idempotency_key(key).with(answer))
            }
            Action::None => None,
        });
        Box::pin(async move {
            // A function is waited for, because it may use what the job frees after the step.
            let limit = timeout.filter(|_| call.is_some()).unwrap_or(Duration::MAX);
            let Ok(reported) = tokio::time::timeout(limit, receiver).await else {
                return Ok(Report::TimedOut);
            };
            drop(call);
            reported.unwrap_or_else(|_| Err(Error::new(ErrorKind::NotRunning, "the silo is not running")))
        })
    }

    fn wait(self) -> Result<Bytes> {
        let mut report = nothing();
        loop {
            let ((done, waiter), next) = (host::result_channel(), self.next(report));
            host::handle()?.spawn(async move { done.send(next.await) });
            match self.job.host().callbacks().wait(waiter)? {
                Next::Done(value) => return Ok(value),
                next => report = self.attempt(next),
            }
        }
    }
}

impl Drop for OpenStep {
    fn drop(&mut self) {
        // A turn may keep the step for longer, and must not keep it open.
        self.step.end();
    }
}

/// A step with its callback, which may end the job. So the step is dropped first.
struct StepWithCallback(OpenStep, CallCompletion);

impl StepWithCallback {
    fn go_on(self, report: Reported) {
        let Ok(runtime) = host::handle() else { return };
        runtime.spawn(async move {
            let outcome = match self.0.next(report).await {
                Ok(Next::Done(value)) => Ok(value),
                Err(error) => Err(error),
                Ok(next) => {
                    let (executor, token) = self.0.job.host().for_jobs();
                    let attempt = Box::new(move || {
                        let report = self.0.attempt(next);
                        self.go_on(report);
                    });
                    if let Some(token) = token {
                        executor.push(CallbackTask::Attempt(attempt, token));
                    }
                    return;
                }
            };
            let Self(step, completion) = self;
            drop(step);
            completion.complete(outcome);
        });
    }
}

fn report(attempt: &Attempt, outcome: Result<Bytes>) -> Result<Report> {
    let is_condition = matches!(attempt.kind, StepKind::Until(_));
    Ok(match outcome {
        _ if attempt.is_late() => Report::TimedOut,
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
/// See docs/JOBS.md. `turn` is that of a job or, for an inner step, that of a step's function. Frees `step`, also if it
/// fails. Blocks; functions and conditions run on this thread. `result` may be NULL. That of a wait whose time has run out
/// is empty.
///
/// Errors: `QUARK_HANDLER_FAILED` with the stored refusal, or for a step that was given up (see `quark_error_failed_step`);
/// `quark_turn_pass_on` makes either the end of the outer step or the job. `QUARK_CANCELLED` if this run was suspended or
/// cancelled, and `QUARK_NOT_RUNNING` if its silo has ended: end `turn` in any way. `QUARK_INVALID_ARGUMENT` for an invalid
/// step, a name that is used twice, outside of a job, and within a turn.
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
            let value = OpenStep::begin(turn, step, true)?.wait()?;
            if let Some(result) = Out::optional(result) {
                result.give(quark_bytes_t(value));
            }
            Ok(())
        })
    }
}

/// The same as `quark_turn_step`, without waiting. `callback` gets `user_data`, and the result or the error. Functions and
/// conditions run where jobs do. Several steps may run side by side; a job that ends `turn` before all their callbacks
/// has failed.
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
            let step = OpenStep::begin(turn, pointer::take(step), false)?;
            let completion = step.job.host().callbacks().completion(callback, user_data)?;
            StepWithCallback(step, completion).go_on(nothing());
            Ok(())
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
