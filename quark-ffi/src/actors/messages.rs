//! Messages: enqueued by a turn, or from outside of actors.

use std::ffi::{CStr, c_char, c_void};
use std::future::IntoFuture as _;
use std::time::Duration;

use bytes::Bytes;
use quark_actors::host::Command;
use quark_actors::messages::{self, Letter};
use quark_core::host::{self, RequestScope};
use quark_core::{BoxFuture, Result};

use crate::actors::start_options::quark_start_options_t;
use crate::actors::turn::quark_turn_t;
use crate::actors::turn_changes::change;
use crate::base::byte_buffers::quark_bytes_view_t;
use crate::base::status::{quark_error_t, quark_status_t};
use crate::base::{boundary, pointer};
use crate::callbacks::callback_types::quark_reply_fn;
use crate::calls::calls_and_queries::{CallOperations, poll_then_block, timeout};
use crate::calls::client::quark_client_t;
use crate::calls::silo::quark_silo_t;

/// A message that is yet to be enqueued. Everything it points to is copied before the function returns.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct quark_letter_t {
    /// The receiver's type, or the name of a task.
    pub actor_type: *const c_char,
    /// The receiver's id. It need not exist yet. For a task, NULL or empty stands for none.
    pub actor_id: *const c_char,
    /// A method that takes a turn, a job, or `QUARK_TASK`. Only the receiver itself may name one that begins with `_`.
    pub method_name: *const c_char,
    /// The arguments.
    pub arguments: quark_bytes_view_t,
}

impl quark_letter_t {
    /// # Safety
    /// The pointers are NULL or valid.
    unsafe fn copy(&self, scope: Option<&RequestScope>) -> Result<Letter> {
        // SAFETY: required of the caller.
        let letter = unsafe {
            let actor_type = pointer::text(self.actor_type, "actor_type")?;
            if !self.method_name.is_null() && CStr::from_ptr(self.method_name) == TASK {
                let letter = Letter::encoded_task(actor_type, self.arguments.copy("arguments")?);
                pointer::optional_text(self.actor_id, "id")?
                    .filter(|id| !id.is_empty())
                    .into_iter()
                    .fold(letter, Letter::id)
            } else {
                let (to, method) = (
                    (actor_type, pointer::text(self.actor_id, "actor_id")?),
                    pointer::text(self.method_name, "method_name")?,
                );
                // Like calls from C, letters name no encoding.
                Letter::encoded(to, method, self.arguments.copy("arguments")?, "")
            }
        };
        Ok(match scope {
            Some(scope) => letter.in_scope(scope.clone()),
            None => letter,
        })
    }
}

/// `QUARK_TASK` of quark.h.
/// cbindgen:ignore
const TASK: &CStr = c"quark.task";

/// When a job or a task begins. All zeros stand for the defaults. `quark_start_options_t` has these and all other options.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct quark_terms_t {
    /// It joins the order of its id only after this time.
    pub delay_ms: u64,
    /// From -100 to 100. A higher one gets a slot first.
    pub priority: i32,
    /// What the start does if there is a job like it: `queue` (also NULL), `skip` or `replace`. A task needs an id for that.
    pub if_exists: *const c_char,
}

impl quark_terms_t {
    /// # Safety
    /// `terms` is NULL or valid, and so is its pointer.
    pub(crate) unsafe fn apply(terms: *const Self, letter: Letter) -> Result<Letter> {
        // SAFETY: required of the caller.
        let Some(terms) = (unsafe { terms.as_ref() }) else { return Ok(letter) };
        // SAFETY: as above.
        let way =
            unsafe { pointer::optional_text(terms.if_exists, "if_exists") }?.unwrap_or("queue").parse()?;
        Ok(letter.delay(Duration::from_millis(terms.delay_ms)).priority(terms.priority).if_exists(way))
    }
}

/// Copies a letter and its `on_error`, which continue the trace of `scope`.
///
/// # Safety
/// Each is NULL or a letter whose pointers are NULL or valid.
pub(crate) unsafe fn read(
    letter: *const quark_letter_t,
    on_error: *const quark_letter_t,
    scope: Option<&RequestScope>,
) -> Result<Letter> {
    // SAFETY: required of the caller.
    unsafe {
        let letter = pointer::borrow(letter, "letter")?.copy(scope)?;
        Ok(match on_error.as_ref() {
            Some(instead) => letter.on_error(instead.copy(scope)?),
            None => letter,
        })
    }
}

/// Sends a message or starts a job, as a part of this turn, activation or deactivation: it is stored with it, or not
/// at all, and then takes effect once. Messages to one actor are handled in the order of their sending. Never blocks.
/// See docs/actors/messages.md.
///
/// `on_error` may be NULL. It is sent if the message is refused or given up, instead of setting that aside. Its method
/// gets the error from `quark_turn_cause`.
///
/// Errors: `QUARK_INVALID_ARGUMENT` in an interleaved method or a job (see `quark_turn_ask`), without a store that
/// keeps messages, and for a letter that could never be handled; `QUARK_PAYLOAD_TOO_LARGE` beyond 10,000 messages or
/// 8 MiB in one turn. The turn goes on without the message, so end it with `quark_turn_fail`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_enqueue(
    turn: *mut quark_turn_t,
    letter: *const quark_letter_t,
    on_error: *const quark_letter_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn, NULL or a valid letter, and NULL or a writable pointer.
    unsafe {
        change(turn, error, |turn| {
            // The turn may have been passed to another thread.
            let scope = RequestScope::current().or_else(|| turn.request_scope());
            turn.door.ask(Command::Enqueue(read(letter, on_error, scope.as_ref())?)).now().map(drop)
        })
    }
}

/// Same as `quark_turn_enqueue` for a job or a task with terms, which may be NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_start_job(
    turn: *mut quark_turn_t,
    letter: *const quark_letter_t,
    terms: *const quark_terms_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn, NULL or a valid letter and terms, and NULL or a writable pointer.
    unsafe { start_in_turn(turn, letter, |letter| quark_terms_t::apply(terms, letter), error) }
}

/// Same as `quark_turn_enqueue` for a job or a task with options, which may be NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_start_with_options(
    turn: *mut quark_turn_t,
    letter: *const quark_letter_t,
    options: *const quark_start_options_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn, NULL or a valid letter and options, and NULL or a writable pointer.
    unsafe { start_in_turn(turn, letter, |letter| quark_start_options_t::apply(options, letter), error) }
}

/// # Safety
/// As quark.h requires of the arguments.
unsafe fn start_in_turn(
    turn: *mut quark_turn_t,
    letter: *const quark_letter_t,
    with_options: impl FnOnce(Letter) -> Result<Letter>,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: required of the caller.
    unsafe {
        change(turn, error, |turn| {
            let scope = RequestScope::current().or_else(|| turn.request_scope());
            let letter = with_options(read(letter, std::ptr::null(), scope.as_ref())?)?;
            turn.door.ask(Command::Enqueue(letter)).now().map(drop)
        })
    }
}

/// The arguments of a message from outside, as passed by C.
struct FromOutside {
    letter: *const quark_letter_t,
    on_error: *const quark_letter_t,
    idempotency_key: *const c_char,
    timeout_ms: u64,
}

impl FromOutside {
    /// # Safety
    /// As quark.h requires of the arguments.
    unsafe fn enqueuing(&self, calls: &CallOperations) -> Result<BoxFuture<'static, Result<()>>> {
        // SAFETY: required of the caller.
        let (letter, key) = unsafe {
            (
                read(self.letter, self.on_error, None)?,
                pointer::optional_text(self.idempotency_key, "idempotency_key")?,
            )
        };
        calls.check_running()?;
        let mut enqueuing = messages::enqueue(&calls.caller, letter);
        if let Some(key) = key {
            enqueuing = enqueuing.idempotency_key(key);
        }
        if let Some(timeout) = timeout(self.timeout_ms) {
            enqueuing = enqueuing.timeout(timeout);
        }
        Ok(enqueuing.into_future())
    }

    /// # Safety
    /// As quark.h requires of the arguments.
    unsafe fn wait(&self, calls: Result<&CallOperations>, error: *mut *mut quark_error_t) -> quark_status_t {
        // SAFETY: required of the caller.
        unsafe { boundary::status_and_error(error, || poll_then_block(self.enqueuing(calls?)?)) }
    }

    /// # Safety
    /// As quark.h requires of the arguments.
    unsafe fn begin(
        &self,
        calls: Result<&CallOperations>,
        callback: quark_reply_fn,
        user_data: *mut c_void,
    ) -> quark_status_t {
        boundary::status(|| {
            let calls = calls?;
            host::check_fork()?;
            let (runtime, completion) = (host::handle()?, calls.host.completion(callback, user_data)?);
            // SAFETY: required of the caller.
            match unsafe { self.enqueuing(calls) } {
                Ok(enqueuing) => drop(runtime.spawn(host::inheriting(async move {
                    completion.complete(enqueuing.await.map(|()| Bytes::new()));
                }))),
                Err(error) => completion.complete(Err(error)),
            }
            Ok(())
        })
    }
}

/// Sends a message or starts a job from outside of actors. Blocks until it is stored, once, for at most `timeout_ms`
/// (0: the default timeout). `idempotency_key` may be NULL. Otherwise nothing is stored if a message for this actor
/// and method has had that key. `quark_turn_enqueue` describes `on_error`.
///
/// Errors: any status code. `QUARK_INVALID_ARGUMENT` within a turn (see `quark_turn_enqueue`), without a store that
/// keeps messages, and for a letter that could never be handled.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_enqueue(
    silo: *const quark_silo_t,
    letter: *const quark_letter_t,
    on_error: *const quark_letter_t,
    idempotency_key: *const c_char,
    timeout_ms: u64,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    let message = FromOutside { letter, on_error, idempotency_key, timeout_ms };
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe { message.wait(CallOperations::of_silo(silo), error) }
}

/// The same as `quark_silo_enqueue`, without waiting. `callback` is called exactly once, with an empty reply or the
/// error. `quark_silo_call_async` describes it, and the errors of this function.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_enqueue_async(
    silo: *const quark_silo_t,
    letter: *const quark_letter_t,
    on_error: *const quark_letter_t,
    idempotency_key: *const c_char,
    timeout_ms: u64,
    callback: quark_reply_fn,
    user_data: *mut c_void,
) -> quark_status_t {
    let message = FromOutside { letter, on_error, idempotency_key, timeout_ms };
    // SAFETY: quark.h requires NULL or valid pointers, and a function that may be called with this data.
    unsafe { message.begin(CallOperations::of_silo(silo), callback, user_data) }
}

/// The same as `quark_silo_enqueue`, for clients.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_enqueue(
    client: *const quark_client_t,
    letter: *const quark_letter_t,
    on_error: *const quark_letter_t,
    idempotency_key: *const c_char,
    timeout_ms: u64,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    let message = FromOutside { letter, on_error, idempotency_key, timeout_ms };
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe { message.wait(CallOperations::of_client(client), error) }
}

/// The same as `quark_silo_enqueue_async`, for clients.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_enqueue_async(
    client: *const quark_client_t,
    letter: *const quark_letter_t,
    on_error: *const quark_letter_t,
    idempotency_key: *const c_char,
    timeout_ms: u64,
    callback: quark_reply_fn,
    user_data: *mut c_void,
) -> quark_status_t {
    let message = FromOutside { letter, on_error, idempotency_key, timeout_ms };
    // SAFETY: quark.h requires NULL or valid pointers, and a function that may be called with this data.
    unsafe { message.begin(CallOperations::of_client(client), callback, user_data) }
}
