//! Changes that a turn makes: the state, timers and reminders, and deactivation.

use std::ffi::{c_char, c_void};
use std::ptr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use quark_actors::host::{Then, TurnChanges};
use quark_actors::{Schedule, Timer};
use quark_core::{Error, ErrorKind, Result, host};
use tokio::sync::oneshot;

use crate::boundary;
use crate::byte_buffers::quark_bytes_view_t;
use crate::callback_types::quark_reply_fn;
use crate::pointer;
use crate::status::{quark_error_t, quark_status_t};
use crate::turn::{TurnKind, quark_turn_t};

impl quark_turn_t {
    /// # Errors
    /// `INVALID_ARGUMENT` in an activation, a deactivation or an interleaved method.
    fn check_changeable(&self, function: &str) -> Result<()> {
        let problem = match self.kind {
            TurnKind::Request { interleaved: false, .. } | TurnKind::Timer(_) | TurnKind::Granted(_) => {
                return Ok(());
            }
            TurnKind::Request { .. } => "is that of an interleaved method or a job (see quark_turn_ask)",
            TurnKind::Start => "is the start of an actor",
            TurnKind::End(_) => "is the end of an actor",
        };
        Err(Error::new(
            ErrorKind::InvalidArgument,
            format!("turn: {problem}, where {function} does not work"),
        ))
    }

    /// Returns the changes to apply if the turn succeeds.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` in an interleaved method, which can change nothing.
    pub(crate) fn pending_changes(&mut self, function: &str) -> Result<&mut TurnChanges> {
        if let TurnKind::Request { .. } = self.kind {
            self.check_changeable(function)?;
        }
        Ok(&mut self.changes)
    }

    /// Applies the outcome of the latest save: a success updates `saved`, a failure resets `state` to `saved`.
    pub(crate) fn apply_save(&mut self) {
        match self.saving.take().and_then(|outcome| outcome.get().copied()) {
            Some(true) => self.saved.clone_from(&self.state),
            Some(false) => self.state.clone_from(&self.saved),
            None => {}
        }
    }

    /// Stores the state, the reminders and the messages.
    fn save(&mut self, answer: impl FnOnce(Result<()>) + Send + 'static) {
        self.apply_save();
        if self.state.is_some() {
            self.lost_state = self.job.check_may_save().err();
        }
        let default = || self.stored().is_none().then(|| self.job.default_state().clone());
        let state = self.state.clone().or_else(default);
        self.job.save_changes(state, &mut self.changes, answer);
    }
}

/// Runs `work` on a turn, after checking for NULL and for a fork.
///
/// # Safety
/// `turn` is NULL or points to a live turn, `error` is NULL or valid for writing.
pub(crate) unsafe fn change(
    turn: *mut quark_turn_t,
    error: *mut *mut quark_error_t,
    work: impl FnOnce(&mut quark_turn_t) -> Result<()>,
) -> quark_status_t {
    // SAFETY: required of the caller.
    unsafe {
        boundary::status_and_error(error, || {
            host::check_fork()?;
            work(pointer::borrow_mut(turn, "turn")?)
        })
    }
}

/// Sets the state, which is stored before the reply is sent; that of an activation before the first method
/// runs. It is copied. If the turn fails, the previous state is kept.
///
/// Errors: `QUARK_INVALID_ARGUMENT`, for example in an interleaved method.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_set_state(
    turn: *mut quark_turn_t,
    state: quark_bytes_view_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn, a valid view, and NULL or a writable pointer.
    unsafe {
        change(turn, error, |turn| {
            if !matches!(turn.kind, TurnKind::Start | TurnKind::End(_)) {
                turn.check_changeable("quark_turn_set_state")?;
            }
            turn.apply_save();
            (turn.state, turn.lost_state) = (Some(state.copy("state")?), None);
            Ok(())
        })
    }
}

/// Immediately stores the state, reminders and messages that the turn has set. The turn continues; if it fails
/// later, the actor returns to this state. If the state cannot be stored, the turn continues with the
/// previous state. Blocks.
///
/// Errors: `QUARK_CONFLICT`, `QUARK_STORAGE_UNAVAILABLE`, `QUARK_PAYLOAD_TOO_LARGE`, `QUARK_HANDLER_FAILED`
/// (the turn was abandoned), and `QUARK_INVALID_ARGUMENT` in an activation, a deactivation, an interleaved
/// method, a message or a call with a key. The last two then fail, unless they set their state again.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_save(
    turn: *mut quark_turn_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn, and NULL or a writable pointer.
    unsafe {
        change(turn, error, |turn| {
            turn.check_changeable("quark_turn_save")?;
            host::check_may_block()?;
            let (done, waiter) = host::result_channel();
            turn.save(|stored| done.send(stored));
            let stored = waiter.wait();
            turn.saving = Some(Arc::new(stored.is_ok().into()));
            stored
        })
    }
}

/// The same as `quark_turn_save`, without waiting. `callback` gets an empty reply or the error. Do not use or end the
/// turn until `callback` is called.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_save_async(
    turn: *mut quark_turn_t,
    callback: quark_reply_fn,
    user_data: *mut c_void,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn, and a function that may be called with this data.
    unsafe {
        change(turn, ptr::null_mut(), |turn| {
            turn.check_changeable("quark_turn_save_async")?;
            let runtime = host::handle()?;
            let completion = turn.job.host().callbacks().completion(callback, user_data)?;
            let outcome = Arc::new(OnceLock::new());
            let shared_outcome = outcome.clone();
            let (sender, receiver) = oneshot::channel();
            turn.save(move |stored| {
                let _ = shared_outcome.set(stored.is_ok());
                let _ = sender.send(stored);
            });
            turn.saving = Some(outcome);
            // Spawned last, because the callback may free the turn on another thread.
            runtime.spawn(async move {
                if let Ok(stored) = receiver.await {
                    completion.complete(stored.map(|()| Bytes::new()));
                }
            });
            Ok(())
        })
    }
}

/// Calls a method of the actor every `every_us` microseconds, as a turn, from the end of this turn until the
/// actor ends. Replaces the method's timer. Ticks are skipped while an earlier tick is queued. A timer
/// prevents the idle timeout only with `keep_alive`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_set_timer(
    turn: *mut quark_turn_t,
    method_name: *const c_char,
    every_us: u64,
    keep_alive: bool,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn, NULL or a string, and NULL or a writable pointer.
    unsafe {
        change(turn, error, |turn| {
            let method = pointer::text(method_name, "method_name")?;
            if every_us == 0 {
                return Err(Error::invalid("every_us", every_us, "must be 1 or more"));
            }
            let timer = Timer::every(Duration::from_micros(every_us));
            turn.pending_changes("quark_turn_set_timer")?
                .set_timer(method, if keep_alive { timer.keep_alive() } else { timer })
        })
    }
}

/// Cancels the timer of a method, if there is one.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_cancel_timer(
    turn: *mut quark_turn_t,
    method_name: *const c_char,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn, NULL or a string, and NULL or a writable pointer.
    unsafe {
        change(turn, error, |turn| {
            turn.pending_changes("quark_turn_cancel_timer")?
                .cancel_timer(pointer::text(method_name, "method_name")?);
            Ok(())
        })
    }
}

/// Calls a method of the actor after `after_ms`, and then every `every_ms` if that is not 0. The reminder is
/// stored with the turn and fires even if the actor was deactivated or moved, or its silo was killed. It
/// replaces any reminder with the same `name`; NULL stands for the method's name. `arguments` are copied.
///
/// Errors: `QUARK_INVALID_ARGUMENT`, for example if no store was set with `quark_config_set_storage`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_remind(
    turn: *mut quark_turn_t,
    method_name: *const c_char,
    arguments: quark_bytes_view_t,
    after_ms: u64,
    every_ms: u64,
    name: *const c_char,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn, NULL or strings, a valid view, and NULL or a writable
    // pointer.
    unsafe {
        change(turn, error, |turn| {
            let method = pointer::text(method_name, "method_name")?;
            let arguments = arguments.copy("arguments")?;
            let name = pointer::optional_text(name, "name")?;
            turn.job.check_reminders()?;
            let mut schedule = Schedule::after(Duration::from_millis(after_ms)).encoded_arguments(arguments);
            if every_ms > 0 {
                schedule = schedule.and_every(Duration::from_millis(every_ms));
            }
            if let Some(name) = name {
                schedule = schedule.name(name);
            }
            turn.pending_changes("quark_turn_remind")?.remind(method, schedule)
        })
    }
}

/// Cancels the reminder with this name, if there is one.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_cancel_reminder(
    turn: *mut quark_turn_t,
    name: *const c_char,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn, NULL or a string, and NULL or a writable pointer.
    unsafe {
        change(turn, error, |turn| {
            let name = pointer::text(name, "name")?;
            turn.job.check_reminders()?;
            turn.pending_changes("quark_turn_cancel_reminder")?.cancel_reminder(name);
            Ok(())
        })
    }
}

/// Deactivates the actor after this turn, if it succeeds. The state is kept.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_deactivate(turn: *mut quark_turn_t) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn.
    unsafe {
        change(turn, ptr::null_mut(), |turn| {
            turn.pending_changes("quark_turn_deactivate")?.end(Then::Deactivate);
            Ok(())
        })
    }
}

/// Deactivates the actor after this turn, if it succeeds, and deletes its state and reminders.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_delete(turn: *mut quark_turn_t) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn.
    unsafe {
        change(turn, ptr::null_mut(), |turn| {
            turn.pending_changes("quark_turn_delete")?.end(Then::Delete);
            Ok(())
        })
    }
}
