//! The message, job or call with a key for which a turn runs.

use std::ffi::c_char;
use std::ptr;

use quark_actors::host::Command;
use quark_actors::messages::Operation;
use quark_core::host;

use crate::actors::turn::{quark_turn_t, read};
use crate::actors::turn_changes::ask;
use crate::base::byte_buffers::quark_bytes_view_t;
use crate::base::pointer::Out;
use crate::base::status::{quark_error_t, quark_status_t};
use crate::base::{boundary, pointer};

/// Returns an id that is unique in the cluster, and the same in each run of one message, job, step, call with a key or due
/// reminder. Make the keys of nested calls from it. Every other turn has a new one. NULL for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_operation_id(turn: *const quark_turn_t) -> *const c_char {
    // SAFETY: quark.h requires NULL or a live turn.
    unsafe {
        read(turn, ptr::null(), |turn| {
            let id = turn.operation().map_or_else(Operation::new_id, |operation| operation.id.clone());
            Some(turn.operation_id.get_or_init(&id))
        })
    }
}

/// Returns 1, plus the earlier runs of a message, a job, a step or a reminder that have failed, have asked for a later attempt or
/// were counted as crashes; 0 for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_attempt(turn: *const quark_turn_t) -> u32 {
    // SAFETY: quark.h requires NULL or a live turn.
    unsafe { read(turn, 0, |turn| Some(turn.operation().map_or(1, |operation| operation.attempt))) }
}

/// Returns true in a job and its steps if a crash, a stop or the timeout of an attempt has cut off an earlier run of the job.
/// False for other turns and for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_was_interrupted(turn: *const quark_turn_t) -> bool {
    // SAFETY: quark.h requires NULL or a live turn.
    unsafe { read(turn, false, |turn| Some(turn.operation()?.was_interrupted)) }
}

/// In a job and its steps, reads an entry of the context with which the job was started, or which it has inherited. `text` gets a view
/// that is valid as long as the turn, and ends in no NUL. Its `data` is NULL if there is no such entry.
///
/// Errors: `QUARK_INVALID_ARGUMENT`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_start_context(
    turn: *const quark_turn_t,
    name: *const c_char,
    text: *mut quark_bytes_view_t,
) -> quark_status_t {
    boundary::status(|| {
        // SAFETY: quark.h requires NULL or valid pointers.
        let (turn, name, text) = unsafe {
            (pointer::borrow(turn, "turn")?, pointer::text(name, "name")?, Out::new(text, "text")?)
        };
        host::check_fork()?;
        let found = turn.operation().and_then(|operation| operation.context.get(name));
        let none = quark_bytes_view_t { data: ptr::null(), len: 0 };
        text.set(found.map_or(none, |found| quark_bytes_view_t::of(found.as_bytes())));
        Ok(())
    })
}

/// In a message that was the `on_error` of another, returns the error of that one, which you own. NULL otherwise.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_cause(turn: *const quark_turn_t) -> *mut quark_error_t {
    // SAFETY: quark.h requires NULL or a live turn.
    unsafe { read(turn, ptr::null_mut(), |turn| turn.job.operation()?.cause.clone().map(quark_error_t::new)) }
}

/// Returns true in a message, a job and a call with a key. There a refusal is final: it is remembered, or the message
/// is set aside. So use `quark_turn_refuse` only if another attempt would not help. False for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_needs_explicit_refusal(turn: *const quark_turn_t) -> bool {
    // SAFETY: quark.h requires NULL or a live turn.
    unsafe { read(turn, false, |turn| Some(turn.door.needs_explicit_refusal())) }
}

/// Returns true in a message, a reminder, and a job that is not remembered. Nobody gets their reply, so it need not be
/// encoded. A job is remembered from its first step on, so ask at its end. False for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_drops_result(turn: *const quark_turn_t) -> bool {
    // SAFETY: quark.h requires NULL or a live turn.
    unsafe {
        read(turn, false, |turn| {
            Some(
                turn.operation()?.drops_result()
                    && !turn.job.job_result().is_some_and(|result| result.is_kept()),
            )
        })
    }
}

/// Returns whether this run of a job was cancelled, by `quark_turn_cancel_jobs`, a time limit, a move or a stop. It gets no more
/// turns, its further calls fail with `QUARK_CANCELLED`, and it should end soon, in any way. Also true in a step
/// whose timeout has passed, or whose result nobody wants because its race is lost or its group has failed; that result is not
/// stored. In a step with an undo it is true after its timeout, and after its job's cancellation, whose undos then include it.
/// False for other turns and for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_is_cancelled(turn: *const quark_turn_t) -> bool {
    // SAFETY: quark.h requires NULL or a live turn.
    unsafe {
        read(turn, false, |turn| {
            let is_cancelled = turn.job.cancellation().is_some_and(|it| it.is_requested());
            Some(is_cancelled || turn.attempt().is_some_and(|attempt| attempt.step.should_stop()))
        })
    }
}

/// Answers as `quark_turn_is_cancelled` does, but leaves the result of a step valid. It is for code that asks about a step without
/// being a part of it. False for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_peek_cancelled(turn: *const quark_turn_t) -> bool {
    // SAFETY: quark.h requires NULL or a live turn.
    unsafe {
        read(turn, false, |turn| {
            Some(turn.job.is_cancelled() || turn.attempt().is_some_and(|attempt| attempt.step.would_stop()))
        })
    }
}

/// Makes a turn from `quark_turn_ask` the last one of its job. If it is stored, the job never begins again.
///
/// Errors: `QUARK_INVALID_ARGUMENT` in any other turn, in a task, and after `quark_turn_save`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_finish_job(
    turn: *mut quark_turn_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn, and NULL or a writable pointer.
    unsafe { ask(turn, error, || Ok(Command::FinishJob)) }
}

/// Cancels the actor's jobs if this turn succeeds. They send the undos of their steps.
///
/// Errors: `QUARK_INVALID_ARGUMENT` in an interleaved method or a job.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_cancel_jobs(
    turn: *mut quark_turn_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn, and NULL or a writable pointer.
    unsafe { ask(turn, error, || Ok(Command::CancelJobs)) }
}

/// Like `quark_turn_delete`, and also removes the outcomes of the actor's jobs, its keys, and what was set aside.
///
/// Errors: `QUARK_INVALID_ARGUMENT` in an interleaved method or a job.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_forget(
    turn: *mut quark_turn_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn, and NULL or a writable pointer.
    unsafe { ask(turn, error, || Ok(Command::Forget)) }
}

/// Returns true in a message, a job, a step and a reminder, which are repeated after a failure. False for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_is_repeated(turn: *const quark_turn_t) -> bool {
    // SAFETY: quark.h requires NULL or a live turn.
    unsafe { read(turn, false, |turn| turn.job.operation().map(Operation::drops_result)) }
}
