//! Changes that a turn makes: the state, timers and reminders, and deactivation.

use std::ffi::{c_char, c_void};
use std::ptr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quark_actors::host::{Command, Pending, Then};
use quark_actors::{Schedule, Timer};
use quark_core::{Error, ErrorKind, Result, host};

use crate::actors::turn::{TurnKind, quark_turn_t};
use crate::base::boundary;
use crate::base::byte_buffers::quark_bytes_view_t;
use crate::base::pointer;
use crate::base::status::{quark_error_t, quark_status_t};
use crate::callbacks::callback_types::quark_reply_fn;

impl quark_turn_t {
    /// Applies the outcome of the latest save: a success updates `saved`, a failure resets `state` to `saved`.
    pub(crate) fn apply_save(&mut self) {
        match self.saving.take().and_then(|outcome| outcome.get().copied()) {
            Some(true) => self.saved.clone_from(&self.state),
            Some(false) => self.state.clone_from(&self.saved),
            None => {}
        }
    }

    /// # Errors
    /// `INVALID_ARGUMENT` in an activation and a deactivation, whose endings take the state as it was last set.
    fn check_is_no_hook(&self) -> Result<()> {
        match self.kind {
            TurnKind::Start | TurnKind::End(_) => {
                let message = "turn: is the start or the end of an actor, where a save does not work";
                Err(Error::new(ErrorKind::InvalidArgument, message))
            }
            _ => self.door.check_may_change(),
        }
    }

    /// Stores the state, the reminders and the messages. Returns the reply, and the place for whether it is a success.
    fn save(&mut self) -> (Pending, Arc<OnceLock<bool>>) {
        self.apply_save();
        let default = || self.stored().is_none().then(|| self.job.default_state().clone());
        let saved = self.door.ask(Command::Save(self.state.clone().or_else(default)));
        if self.state.is_some() {
            self.lost_state = saved.rejection().cloned();
        }
        (saved, self.saving.insert(Arc::default()).clone())
    }
}

/// Gives a turn a command that never waits.
///
/// # Safety
/// As for [`change`].
pub(crate) unsafe fn ask<'a>(
    turn: *mut quark_turn_t,
    error: *mut *mut quark_error_t,
    command: impl FnOnce() -> Result<Command<'a>>,
) -> quark_status_t {
    // SAFETY: required of the caller.
    unsafe { change(turn, error, |turn| turn.door.ask(command()?).now().map(drop)) }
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
            turn.door.check_may_change()?;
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
/// method, a message, a call with a key or the last turn of a job. The last three then fail, unless they set their
/// state again.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_save(
    turn: *mut quark_turn_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn, and NULL or a writable pointer.
    unsafe {
        change(turn, error, |turn| {
            turn.check_is_no_hook()?;
            host::check_may_block()?;
            let (saved, outcome) = turn.save();
            let stored = saved.wait().map(drop);
            let _ = outcome.set(stored.is_ok());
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
            turn.check_is_no_hook()?;
            let completion = turn.job.host().callbacks().completion(callback, user_data)?;
            let (saved, outcome) = turn.save();
            saved.then(move |stored| {
                let _ = outcome.set(stored.is_ok());
                completion.complete(stored.map(|_| Bytes::new()));
            })
        })
    }
}

/// Calls a method of the actor every `every_us` microseconds, as a turn, from the end of this turn until the
/// actor ends. Replaces the method's timer. Ticks are skipped while an earlier tick is queued. A timer
/// prevents the idle timeout only with `keep_alive`. An interval of 0 is refused.
///
/// Errors: `QUARK_INVALID_ARGUMENT`, for example for a job.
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
        ask(turn, error, || {
            let method = pointer::text(method_name, "method_name")?;
            if every_us == 0 {
                return Err(Error::invalid("every_us", every_us, "must be 1 or more"));
            }
            let timer = Timer::every(Duration::from_micros(every_us));
            Ok(Command::SetTimer(method, if keep_alive { timer.keep_alive() } else { timer }))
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
    unsafe { ask(turn, error, || pointer::text(method_name, "method_name").map(Command::CancelTimer)) }
}

/// Calls a method of the actor after `after_ms`, and then every `every_ms` if that is not 0. The reminder is
/// stored with the turn and fires even if the actor was deactivated or moved, or its silo was killed. It
/// replaces any reminder with the same `name`; NULL stands for the method's name. `arguments` are copied.
/// The method may be a job. A reminder that repeats starts none while its last one has not ended.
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
        let first = Schedule::after(Duration::from_millis(after_ms));
        ask(turn, error, || remind(method_name, arguments, repeated(first, every_ms), name))
    }
}

/// As `quark_turn_remind`, but the first call is due when the store's clock shows `at_ms`, in Unix
/// milliseconds; at once if that is past.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_remind_at(
    turn: *mut quark_turn_t,
    method_name: *const c_char,
    arguments: quark_bytes_view_t,
    at_ms: i64,
    every_ms: u64,
    name: *const c_char,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    let first = Schedule::at(SystemTime::UNIX_EPOCH + Duration::from_millis(at_ms.try_into().unwrap_or(0)));
    // SAFETY: quark.h requires NULL or a live turn, NULL or strings, a valid view, and NULL or a writable
    // pointer.
    unsafe { ask(turn, error, || remind(method_name, arguments, repeated(first, every_ms), name)) }
}

/// As `quark_turn_remind`, but calls the method at the times of a cron text such as "0 3 * * *" in a
/// time zone such as "Europe/Berlin"; NULL stands for UTC. A time that a change of the clocks skips or repeats
/// comes once.
///
/// Errors: also `QUARK_INVALID_ARGUMENT` for a text or a zone that does not exist.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_remind_cron(
    turn: *mut quark_turn_t,
    method_name: *const c_char,
    arguments: quark_bytes_view_t,
    cron: *const c_char,
    zone: *const c_char,
    name: *const c_char,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn, NULL or strings, a valid view, and NULL or a writable
    // pointer.
    unsafe {
        ask(turn, error, || {
            let zone = pointer::optional_text(zone, "zone")?.unwrap_or("UTC");
            remind(method_name, arguments, Schedule::cron(pointer::text(cron, "cron")?, zone), name)
        })
    }
}

fn repeated(first: Schedule, every_ms: u64) -> Schedule {
    if every_ms > 0 { first.and_every(Duration::from_millis(every_ms)) } else { first }
}

/// # Safety
/// The names are NULL or strings that outlive the command, and the view is valid.
unsafe fn remind<'a>(
    method_name: *const c_char,
    arguments: quark_bytes_view_t,
    schedule: Schedule,
    name: *const c_char,
) -> Result<Command<'a>> {
    // SAFETY: see above.
    unsafe {
        let method = pointer::text(method_name, "method_name")?;
        let schedule = schedule.encoded_arguments(arguments.copy("arguments")?);
        let name = pointer::optional_text(name, "name")?;
        Ok(Command::Remind(method, name.into_iter().fold(schedule, Schedule::name)))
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
    unsafe { ask(turn, error, || pointer::text(name, "name").map(Command::CancelReminder)) }
}

/// Deactivates the actor after this turn, if it succeeds. The state is kept.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_deactivate(turn: *mut quark_turn_t) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn.
    unsafe { ask(turn, ptr::null_mut(), || Ok(Command::End(Then::Deactivate))) }
}

/// Deactivates the actor after this turn, if it succeeds, and deletes its state and reminders.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_delete(turn: *mut quark_turn_t) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn.
    unsafe { ask(turn, ptr::null_mut(), || Ok(Command::End(Then::Delete))) }
}
