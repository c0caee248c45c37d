//! Turns that interleaved methods ask for.

use std::ffi::c_void;

use bytes::Bytes;
use quark_core::host::{self, RequestScope};
use quark_core::{Error, ErrorKind, Result};

use crate::actors::actor_callback_types::quark_turn_fn;
use crate::actors::turn::quark_turn_t;
use crate::actors::turn_steps::Attempt;
use crate::base::boundary;
use crate::base::pointer;
use crate::base::status::{quark_error_t, quark_status_t};
use crate::callbacks::callback_types::{UserDataPointer, quark_reply_fn};

/// An interleaved method that waits for a turn, or a step that waits for its function.
pub(crate) struct TurnTicket {
    pub(crate) function: unsafe extern "C" fn(*mut c_void, *mut quark_turn_t),
    pub(crate) user_data: UserDataPointer,
    /// The context of the method's own calls.
    pub(crate) scope: RequestScope,
    /// The step within which it runs.
    pub(crate) attempt: Option<Attempt>,
    pub(crate) answer: Box<dyn FnOnce(Result<Bytes>) + Send + Sync>,
}

impl TurnTicket {
    /// Tells the method how its turn has ended.
    pub(crate) fn answer(self, outcome: Result<Bytes>) {
        (self.answer)(outcome);
    }
}

impl quark_turn_t {
    /// Asks for a turn. `prepare` runs once the arguments are checked, and returns the receiver of the outcome.
    fn ask<F: FnOnce(Result<Bytes>) + Send + Sync + 'static>(
        &self,
        function: quark_turn_fn,
        user_data: *mut c_void,
        prepare: impl FnOnce() -> Result<F>,
    ) -> Result<()> {
        let function = function.ok_or_else(|| pointer::null_error("function"))?;
        let Some(scope) = self.scope_beside() else {
            return Err(Error::new(
                ErrorKind::InvalidArgument,
                "turn: only interleaved methods can ask for turns",
            ));
        };
        let (user_data, attempt) = (UserDataPointer(user_data), self.attempt().cloned());
        // The method may end on another thread as soon as it has asked.
        let turns = self.job.turns();
        turns.ask(TurnTicket { function, user_data, scope, attempt, answer: Box::new(prepare()?) });
        Ok(())
    }
}

/// Lets an interleaved method change its actor: waits for a turn, wherever the actor is now. `function` gets
/// `user_data` and that turn, on a thread of the type, and ends it like any other. Blocks until the changes are
/// stored. See `quark_turn_is_loan`.
///
/// Errors: `QUARK_HANDLER_FAILED` if the turn was refused, failed or took too long; `QUARK_ACTIVATION_FAILED` if the
/// actor gives no turn, as after its deletion; `QUARK_REENTRANT`, also within the method's own turn; `QUARK_CONFLICT`,
/// `QUARK_STORAGE_UNAVAILABLE`,
/// `QUARK_PAYLOAD_TOO_LARGE`; those of a call if the actor has moved; and `QUARK_INVALID_ARGUMENT` if `turn` is not
/// that of an interleaved method, a job or the function of a step.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_ask(
    turn: *mut quark_turn_t,
    function: quark_turn_fn,
    user_data: *mut c_void,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn, a function that may be called with this data, and NULL or a
    // writable pointer.
    unsafe {
        boundary::status_and_error(error, || {
            host::check_may_block()?;
            let turn = pointer::borrow(turn.cast_const(), "turn")?;
            let (done, waiter) = host::result_channel();
            turn.ask(function, user_data, || Ok(move |outcome: Result<Bytes>| done.send(outcome)))?;
            turn.job.host().callbacks().wait(waiter).map(drop)
        })
    }
}

/// The same as `quark_turn_ask`, without waiting. `callback` gets `user_data` too, with the payload that `function`
/// gave to `quark_turn_reply`, or the error. Do not use or end `turn` until `callback` is called.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_ask_async(
    turn: *mut quark_turn_t,
    function: quark_turn_fn,
    callback: quark_reply_fn,
    user_data: *mut c_void,
) -> quark_status_t {
    boundary::status(|| {
        host::check_fork()?;
        // SAFETY: quark.h requires NULL or a live turn, and functions that may be called with this data.
        let turn = unsafe { pointer::borrow(turn.cast_const(), "turn") }?;
        turn.ask(function, user_data, || {
            let completion = turn.job.host().callbacks().completion(callback, user_data)?;
            Ok(move |outcome: Result<Bytes>| completion.complete(outcome))
        })
    })
}

/// Returns whether this is a turn from `quark_turn_ask` for a method whose activation has ended. The actor's data is
/// then out of date: the turn must begin with `quark_turn_state`. False for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_is_loan(turn: *const quark_turn_t) -> bool {
    // SAFETY: quark.h requires NULL or a live turn.
    boundary::value_or(false, || unsafe { turn.as_ref() }.is_some_and(|turn| turn.job.is_loan()))
}
