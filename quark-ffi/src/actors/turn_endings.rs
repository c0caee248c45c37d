//! The functions that end a turn.

use std::ffi::{c_char, c_void};
use std::time::Duration;

use bytes::Bytes;
use quark_actors::host::{Command, Failure, HostAssignment};
use quark_actors::messages::{Operation, RetryLater};
use quark_core::host::RetryAdvice;
use quark_core::{Error, ErrorKind, Result, host};

use crate::actors::actor_host::{ActorData, ActorHost};
use crate::actors::turn::{TurnKind, quark_turn_t, read};
use crate::base::boundary;
use crate::base::byte_buffers::quark_bytes_view_t;
use crate::base::pointer;
use crate::base::status::{quark_error_t, quark_status_t};

impl quark_turn_t {
    /// Ends a successful turn.
    pub(crate) fn reply(mut self: Box<Self>, payload: Bytes) {
        if let Some(error) = self.lost_state.take() {
            return self.fail(Failure::new(error.uncaught(), true));
        }
        if let Some(attempt) = self.attempt().filter(|_| self.step_to_store().is_some())
            && let Err(error) = attempt.give_undo(&payload)
        {
            return self.fail(Failure::new(error, true));
        }
        if let Some(step) = self.step_to_store()
            && let Err(error) = self.door.ask(Command::StoreStep(step, payload.clone())).now()
        {
            return self.fail(Failure::new(error, true));
        }
        self.apply_save();
        if self.job.is_loan() && self.saved.is_none() {
            // A state that comes back ends the present object, which is needless if it is the same.
            let schema = self.job.host().schema;
            let lent = self.stored().filter(|lent| lent.schema == schema).map(|lent| lent.data.clone());
            self.state.take_if(|state| lent.as_ref() == Some(&*state));
        }
        let Self { job, kind, state, door, data_use, .. } = *self;
        let changes = door.into_changes();
        drop(data_use);
        let Some(job) = job.take() else { return kind.answer_step(Ok(payload)) };
        job.job_result().inspect(|result| result.keep(|| job.host().result_of(&payload)));
        let next = match kind {
            TurnKind::Start => {
                let error =
                    Error::new(ErrorKind::HandlerFailed, "`activate` ended without quark_turn_activated");
                job.failed(drop, Failure::new(error, true))
            }
            TurnKind::Request { mut request, .. } => {
                host::end_turn(&mut request.request);
                let answer = move |stored: Result<()>| match stored {
                    Ok(()) => drop(request.request.reply(payload)),
                    Err(error) => request.request.refuse(error),
                };
                job.done(answer, state, changes)
            }
            TurnKind::Granted(ticket) => {
                job.done(move |stored| ticket.answer(stored.map(|()| payload)), state, changes)
            }
            TurnKind::Timer(_) => job.done(drop, state, changes),
            TurnKind::End(_) => job.ended(state, changes),
            // Nobody waits for its step any more.
            TurnKind::Step(_) => None,
        };
        run(next);
    }

    /// Fails a turn for which no thread can be started, and answers its request, if any, with `error`.
    pub(crate) fn refuse(self: Box<Self>, error: Error) {
        let Self { job, kind, .. } = *self;
        match kind {
            TurnKind::Request { request, .. } => host::refuse(request.request, error),
            TurnKind::Granted(ticket) | TurnKind::Step(ticket) => ticket.answer(Err(error)),
            TurnKind::Timer(_) | TurnKind::Start | TurnKind::End(_) => {}
        }
        drop(job);
    }

    /// Completes an activation.
    pub(crate) fn activated(self: Box<Self>, object: ActorData) {
        let Self { job, state, door, .. } = *self;
        run(job.take().and_then(|job| job.started_with(object, state, door.into_changes())));
    }

    /// Fails the turn and discards its changes.
    pub(crate) fn fail(self: Box<Self>, mut failure: Failure) {
        if self.attempt().is_some() && failure.is_refusal && failure.error.kind() == ErrorKind::HandlerFailed
        {
            // A step stores each refusal, as a call with a key does.
            failure.error = failure.error.with_explicit_refusal(true);
        }
        self.advise(&mut failure);
        let Self { job, kind, data_use, door, .. } = *self;
        drop(data_use);
        // The error of the turn's own read keeps its code, so that a call with a key is repeated.
        if let Some(own) = door.read_error().filter(|own| own.message() == failure.error.message()) {
            failure.error = own;
        }
        let Some(job) = job.take() else { return kind.answer_step(Err(failure.error)) };
        if let TurnKind::End(_) = kind {
            let (actor_id, error) = (job.actor_id(), &failure.error);
            tracing::warn!(target: quark_core::HANDLER, %actor_id, %error, "a deactivation failed, and its changes are not stored");
        }
        let answer = move |error| match kind {
            TurnKind::Granted(ticket) | TurnKind::Step(ticket) => ticket.answer(Err(error)),
            TurnKind::Request { mut request, .. } => {
                host::end_turn(&mut request.request);
                request.request.refuse(error);
            }
            TurnKind::Timer(_) | TurnKind::Start | TurnKind::End(_) => {}
        };
        run(job.failed_after_saves(answer, failure));
    }

    /// Decides what a failure says about the next attempt.
    fn advise(&self, Failure { error, is_refusal, .. }: &mut Failure) {
        // Such a turn hands its error to its method, which may pass it on.
        let is_granted = matches!(self.kind, TurnKind::Granted(_));
        let has_attempts = is_granted || self.job.operation().is_some_and(Operation::drops_result);
        let advice = error.retry_advice();
        if let Some(RetryAdvice::After(_)) = advice {
            *is_refusal = is_granted;
        }
        if advice.is_some() && !has_attempts {
            // A message that passes the error of its call on must not take the advice for its own.
            let plain = Error::new(error.kind(), error.message()).with_data(error.data().clone());
            *error = plain.with_explicit_refusal(error.is_explicit_refusal());
        } else if advice.is_none() && has_attempts && self.gives_up.get() {
            *error = error.clone().with_retry_advice(RetryAdvice::Never);
        }
    }
}

impl TurnKind {
    /// Ends a turn whose task others still use.
    fn answer_step(self, outcome: Result<Bytes>) {
        if let Self::Step(ticket) = self {
            return ticket.answer(outcome);
        }
        tracing::warn!(target: quark_core::HANDLER, "a job has ended its turn before the callback of a step, which is a failure");
    }
}

fn run(next: Option<HostAssignment<ActorHost>>) {
    if let Some(next) = next {
        next.run();
    }
}

/// Takes ownership of a turn in order to end it.
///
/// # Safety
/// `turn` is NULL or a live turn that is not used again.
unsafe fn consume(turn: *mut quark_turn_t) -> Result<Box<quark_turn_t>> {
    // SAFETY: required of the caller.
    let turn = unsafe { pointer::take(turn) }.ok_or_else(|| pointer::null_error("turn"))?;
    if let Err(forked) = host::check_fork() {
        // In a forked child, the turn belongs to the parent process.
        std::mem::forget(turn);
        return Err(forked);
    }
    Ok(turn)
}

/// Completes an activation. `actor` is passed to the type's functions, and may be NULL. Any thread; never blocks.
///
/// Errors: `QUARK_INVALID_ARGUMENT` if the turn is not an activation; it then fails, and `actor` stays yours.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_activated(turn: *mut quark_turn_t, actor: *mut c_void) -> quark_status_t {
    boundary::status(|| {
        // SAFETY: quark.h requires NULL or a live turn that is not used again.
        let turn = unsafe { consume(turn) }?;
        if !matches!(turn.kind, TurnKind::Start) {
            let error = Error::new(ErrorKind::InvalidArgument, "turn: is no start, and ended as one");
            turn.fail(Failure::new(Error::new(ErrorKind::HandlerFailed, error.message()), true));
            return Err(error);
        }
        let object = turn.job.host().object(actor);
        turn.activated(object);
        Ok(())
    })
}

/// Ends a turn: stores what it changed, then sends the reply, which is copied. Timers and deactivations have no
/// caller; their payload is ignored. Any thread; never blocks.
///
/// Errors: `QUARK_INVALID_ARGUMENT`, in which case the turn fails.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_reply(
    turn: *mut quark_turn_t,
    payload: quark_bytes_view_t,
) -> quark_status_t {
    boundary::status(|| {
        // SAFETY: quark.h requires NULL or a live turn that is not used again, and a valid view.
        let (turn, payload) = unsafe { (consume(turn)?, payload.copy("payload")) };
        match payload {
            Ok(payload) => {
                turn.reply(payload);
                Ok(())
            }
            Err(error) => {
                turn.fail(Failure::new(Error::new(ErrorKind::HandlerFailed, error.message()), true));
                Err(error)
            }
        }
    })
}

/// Ends a turn with a refusal, not a failure: nothing that it set is stored, and the actor keeps its data,
/// which the turn must have left unchanged. The caller gets `QUARK_HANDLER_FAILED` with this message and the
/// machine-readable `data`. Both are copied. A call with a key remembers the refusal; a message or a job is set
/// aside, or its `on_error` is sent. Any thread; never blocks.
///
/// Errors: `QUARK_INVALID_ARGUMENT`, in which case the turn fails.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_refuse(
    turn: *mut quark_turn_t,
    message: *const c_char,
    data: quark_bytes_view_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn that is not used again, NULL or a string, and a valid view.
    unsafe { end_with(turn, message, |error| Ok(Failure::refusal(error.with_data(data.copy("data")?)))) }
}

/// The same as `quark_turn_refuse`, for a refusal that no later attempt would change. A message or a job that passes it
/// on is then given up at once, also if it has made its call without a key.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_refuse_explicitly(
    turn: *mut quark_turn_t,
    message: *const c_char,
    data: quark_bytes_view_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn that is not used again, NULL or a string, and a valid view.
    unsafe {
        end_with(turn, message, |error| {
            Ok(Failure::refusal(error.with_data(data.copy("data")?).with_explicit_refusal(true)))
        })
    }
}

/// Ends a turn with a refusal, because a call that it made has failed with `cause`, which stays yours. The caller
/// gets `QUARK_HANDLER_FAILED` with the same message. It can read the code with `quark_error_inner`; the data of a
/// refusal reaches it unchanged. In a message, a job or a call with a key, this is a failure like
/// `quark_turn_fail_unchanged`, because the next attempt may succeed, unless `cause` is an explicit refusal: one that a
/// key has remembered, one from `quark_turn_refuse_explicitly`, or one with fields, as quark_json.hpp, Python and Rust
/// make them. `QUARK_CONFLICT` and `QUARK_STORAGE_UNAVAILABLE` from the turn's own read of a log or a map reach the
/// caller unchanged. Any thread; never blocks.
///
/// Errors: as `quark_turn_refuse`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_pass_on(
    turn: *mut quark_turn_t,
    cause: *const quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn that is not used again, and NULL or a live error.
    unsafe {
        let is_refusal = read(turn, false, |turn| Some(turn.door.is_refused_by(cause.as_ref()?.error())));
        end_with(turn, c"".as_ptr(), |_| {
            let cause = pointer::borrow(cause, "cause")?.error();
            let data = cause.clone().uncaught().data().clone();
            let mut error = Error::new(ErrorKind::HandlerFailed, cause.message()).with_data(data);
            if let Some(advice) = cause.retry_advice() {
                error = error.with_retry_advice(advice);
            }
            Ok(Failure {
                error: error.with_explicit_refusal(cause.is_explicit_refusal()),
                changed: false,
                is_refusal,
            })
        })
    }
}

/// Ends a turn because the method does not exist or its arguments are wrong. The turn must not have changed
/// the actor's data. The caller gets `QUARK_INVALID_ARGUMENT` with this message, which is copied. Any thread;
/// never blocks.
///
/// Errors: as `quark_turn_refuse`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_reject(
    turn: *mut quark_turn_t,
    message: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn that is not used again, and NULL or a string.
    unsafe {
        end_with(turn, message, |error| {
            Ok(Failure::refusal(Error::new(ErrorKind::InvalidArgument, error.message())))
        })
    }
}

/// Ends a turn that failed. Nothing that it set is stored, and the actor ends; its next activation begins with the
/// stored state. The caller gets `QUARK_HANDLER_FAILED` with this message, which is copied. Any thread; never blocks.
///
/// Errors: `QUARK_INVALID_ARGUMENT`; the turn has failed even then.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_fail(turn: *mut quark_turn_t, message: *const c_char) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn that is not used again, and NULL or a string.
    unsafe { end_with(turn, message, |error| Ok(Failure::new(error, true))) }
}

/// The same as `quark_turn_fail`, for a turn that has left the actor's data unchanged. With
/// `QUARK_ON_FAILURE_RESUME`, the actor goes on.
///
/// Errors: `QUARK_INVALID_ARGUMENT`; the turn has failed even then.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_fail_unchanged(
    turn: *mut quark_turn_t,
    message: *const c_char,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn that is not used again, and NULL or a string.
    unsafe { end_with(turn, message, |error| Ok(Failure::new(error, false))) }
}

/// Ends a message, a job or a reminder, and asks for its next attempt after this many milliseconds. Nothing that the
/// turn set is stored, and it must have left the actor's data unchanged. This is no failure, and counts only towards
/// `give_up_after`. In a turn from `quark_turn_ask`, it makes the error of that function, which the job can pass on.
/// In a call, it is the same as `quark_turn_fail_unchanged`. Any thread; never blocks.
///
/// Errors: `QUARK_INVALID_ARGUMENT` for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_retry_later(turn: *mut quark_turn_t, after_ms: u64) -> quark_status_t {
    let later = RetryLater::after(Duration::from_millis(after_ms));
    // SAFETY: quark.h requires NULL or a live turn that is not used again.
    unsafe { end_with(turn, c"".as_ptr(), |_| Ok(Failure::new(later.into(), false))) }
}

/// Says that no later attempt would help: if the turn now ends with an error, for example by `quark_turn_fail` or
/// `quark_turn_pass_on`, its message, job or reminder is given up at once. In a turn from `quark_turn_ask`, this holds
/// if the job passes the error on. It has no effect on a call, or on `quark_turn_retry_later`.
///
/// Errors: `QUARK_INVALID_ARGUMENT` for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_give_up_on_failure(turn: *mut quark_turn_t) -> quark_status_t {
    boundary::status(|| {
        // SAFETY: quark.h requires NULL or a live turn.
        let turn = unsafe { pointer::borrow(turn, "turn") }?;
        host::check_fork()?;
        turn.gives_up.set(true);
        Ok(())
    })
}

/// # Safety
/// `turn` is NULL or a live turn that is not used again, `message` NULL or a string.
unsafe fn end_with(
    turn: *mut quark_turn_t,
    message: *const c_char,
    failure: impl FnOnce(Error) -> Result<Failure>,
) -> quark_status_t {
    boundary::status(|| {
        // SAFETY: required of the caller.
        let (turn, checked, message) = unsafe {
            (consume(turn)?, pointer::text(message, "message"), pointer::lossy_text(message, "message"))
        };
        match message.and_then(|message| failure(Error::new(ErrorKind::HandlerFailed, message.into_owned())))
        {
            // A refusal stays one, although its message is reported as invalid.
            Ok(failure) => {
                turn.fail(failure);
                checked.map(drop)
            }
            Err(error) => {
                turn.fail(Failure::new(Error::new(ErrorKind::HandlerFailed, error.message()), true));
                Err(error)
            }
        }
    })
}

/// Frees a turn without ending it, which counts as a failure. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_free(turn: *mut quark_turn_t) {
    boundary::value_or((), || {
        // SAFETY: quark.h requires NULL or a turn that is not used again.
        if let Ok(turn) = unsafe { consume(turn) } {
            let error = Error::new(ErrorKind::HandlerFailed, "the actor freed the turn without ending it");
            turn.fail(Failure::new(error, true));
        }
    });
}
