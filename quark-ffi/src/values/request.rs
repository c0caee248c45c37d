//! Received requests: their fields, and the functions that answer them.

use std::any::Any;
use std::ffi::{CString, c_char};
use std::ptr;
use std::sync::{Arc, OnceLock};

use once_cell::race::OnceBox;
use quark_core::{Error, HandlerCode, Request, Result, host};

use crate::base::byte_buffers::quark_bytes_view_t;
use crate::base::status::quark_status_t;
use crate::base::strings::{LazyCString, c_string};
use crate::base::{boundary, pointer};
use crate::values::handler_codes::quark_handler_code_t;

/// A received request. Its owner must consume it exactly once, with `quark_request_reply`,
/// `quark_request_fail`, `quark_request_fail_with` or `quark_request_free`, and must not use it afterwards. It may be passed to another
/// thread, but only one thread may use it at a time. Everything obtained from it is valid until it is
/// consumed.
pub struct quark_request_t {
    pub(crate) request: Request,
    /// Allocated when a string is read for the first time. Boxed, so that a request stays small.
    strings: OnceBox<RequestStrings>,
}

#[derive(Default)]
struct RequestStrings {
    message_id: LazyCString,
    actor_type: LazyCString,
    actor_id: LazyCString,
    method_name: LazyCString,
    correlation_id: LazyCString,
    caller: LazyCString,
    traceparent: LazyCString,
    tracestate: LazyCString,
    silo: OnceLock<Option<Arc<dyn Any + Send + Sync>>>,
    /// The values, in the order of their pairs.
    metadata: OnceLock<Vec<CString>>,
}

impl quark_request_t {
    pub(crate) fn new(request: Request) -> Self {
        Self { request, strings: OnceBox::new() }
    }

    /// Keeps the silo that the program has asked for as long as the request. Its type is that of a higher layer.
    pub(crate) fn kept_silo(&self) -> &OnceLock<Option<Arc<dyn Any + Send + Sync>>> {
        &self.strings().silo
    }

    fn strings(&self) -> &RequestStrings {
        self.strings.get_or_init(Box::default)
    }
}

/// Reads a string of a request; NULL for NULL.
///
/// # Safety
/// `request` is NULL or points to a live request.
unsafe fn text(
    request: *const quark_request_t,
    field: impl FnOnce(&quark_request_t) -> *const c_char,
) -> *const c_char {
    // SAFETY: required of the caller.
    boundary::value_or(ptr::null(), || unsafe { request.as_ref() }.map_or(ptr::null(), field))
}

/// Returns the actor's type. All functions that return a string of a request return NULL for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_request_actor_type(request: *const quark_request_t) -> *const c_char {
    // SAFETY: quark.h requires NULL or a live request.
    unsafe { text(request, |request| request.strings().actor_type.get_or_init(request.request.actor_type())) }
}

/// Returns the actor's id.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_request_actor_id(request: *const quark_request_t) -> *const c_char {
    // SAFETY: quark.h requires NULL or a live request.
    unsafe { text(request, |request| request.strings().actor_id.get_or_init(request.request.actor_id())) }
}

/// Returns the method; may be empty.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_request_method_name(request: *const quark_request_t) -> *const c_char {
    // SAFETY: quark.h requires NULL or a live request.
    unsafe {
        text(request, |request| request.strings().method_name.get_or_init(request.request.method_name()))
    }
}

/// Returns the message's id, which is unique per sender.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_request_message_id(request: *const quark_request_t) -> *const c_char {
    // SAFETY: quark.h requires NULL or a live request.
    unsafe {
        text(request, |request| {
            request.strings().message_id.get_or_init(&request.request.envelope().message_id)
        })
    }
}

/// Returns the correlation id. Calls made inside the callback inherit it automatically.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_request_correlation_id(request: *const quark_request_t) -> *const c_char {
    // SAFETY: quark.h requires NULL or a live request.
    unsafe {
        text(request, |request| {
            request.strings().correlation_id.get_or_init(request.request.correlation_id())
        })
    }
}

/// Returns the id of the silo or client that sent the request.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_request_caller(request: *const quark_request_t) -> *const c_char {
    // SAFETY: quark.h requires NULL or a live request.
    unsafe {
        text(request, |request| request.strings().caller.get_or_init(request.request.caller().as_str()))
    }
}

/// Returns the W3C traceparent, or an empty string. Calls made inside the callback inherit it automatically.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_request_traceparent(request: *const quark_request_t) -> *const c_char {
    // SAFETY: quark.h requires NULL or a live request.
    unsafe {
        text(request, |request| request.strings().traceparent.get_or_init(request.request.traceparent()))
    }
}

/// Returns the W3C tracestate that belongs to the traceparent, or an empty string.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_request_tracestate(request: *const quark_request_t) -> *const c_char {
    // SAFETY: quark.h requires NULL or a live request.
    unsafe { text(request, |request| request.strings().tracestate.get_or_init(request.request.tracestate())) }
}

/// Returns the first value of a key in the request's metadata; NULL if there is none. Callers add metadata with
/// `quark_context_with_metadata`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_request_metadata(
    request: *const quark_request_t,
    key: *const c_char,
) -> *const c_char {
    // SAFETY: quark.h requires NULL or a live request, and NULL or a string.
    unsafe {
        text(request, |request| {
            let pairs = || request.request.metadata().pairs();
            let Ok(key) = pointer::text(key, "key") else { return ptr::null() };
            let Some(place) = pairs().position(|(other, _)| other == key) else { return ptr::null() };
            let values = || pairs().map(|(_, value)| c_string(value)).collect();
            request.strings().metadata.get_or_init(values)[place].as_ptr()
        })
    }
}

/// Returns the arguments. The view is valid until the request is consumed, and may be passed to
/// `quark_request_reply`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_request_payload(request: *const quark_request_t) -> quark_bytes_view_t {
    boundary::value_or(quark_bytes_view_t::EMPTY, || {
        // SAFETY: quark.h requires NULL or a live request.
        unsafe { request.as_ref() }
            .map_or(quark_bytes_view_t::EMPTY, |request| quark_bytes_view_t::of(request.request.payload()))
    })
}

/// Returns when the request was made, in Unix milliseconds by its sender's clock; 0 if that has not said.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_request_timestamp(request: *const quark_request_t) -> i64 {
    boundary::value_or(0, || {
        // SAFETY: quark.h requires NULL or a live request.
        unsafe { request.as_ref() }.map_or(0, |request| request.request.envelope().timestamp)
    })
}

/// Returns the milliseconds until the caller's deadline; 0 after it.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_request_deadline_ms_left(request: *const quark_request_t) -> u64 {
    // SAFETY: quark.h requires NULL or a live request.
    boundary::value_or(0, || unsafe { request.as_ref() }.map_or(0, |request| millis_left(&request.request)))
}

fn millis_left(request: &Request) -> u64 {
    u64::try_from(request.time_left().as_millis()).unwrap_or(u64::MAX)
}

/// Returns the version of the view that the sender used to choose this silo. Each silo has its own numbering.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_request_view_version(request: *const quark_request_t) -> u64 {
    // SAFETY: quark.h requires NULL or a live request.
    boundary::value_or(0, || unsafe { request.as_ref() }.map_or(0, |request| request.request.view_version()))
}

/// Returns whether the caller no longer waits for the reply: it cancelled the call, the deadline passed, or
/// the link broke. Always false for one-way requests. Long-running handlers should check this from time to
/// time; they must consume the request in any case.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_request_is_abandoned(request: *const quark_request_t) -> bool {
    boundary::value_or(false, || {
        // SAFETY: quark.h requires NULL or a live request.
        unsafe { request.as_ref() }.is_some_and(|request| request.request.is_abandoned())
    })
}

/// Returns whether the request is one-way. A reply to such a request is discarded, without an error.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_request_is_one_way(request: *const quark_request_t) -> bool {
    boundary::value_or(false, || {
        // SAFETY: quark.h requires NULL or a live request.
        unsafe { request.as_ref() }.is_some_and(|request| request.request.is_one_way())
    })
}

/// Sends a reply and consumes the request, whatever the result. The payload may be empty or the request's
/// own; it is copied before this returns. Any thread; never blocks.
///
/// Errors: `QUARK_PAYLOAD_TOO_LARGE`, which the caller gets too; `QUARK_INVALID_ARGUMENT`, in which case the
/// caller gets `QUARK_HANDLER_FAILED`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_request_reply(
    request: *mut quark_request_t,
    payload: quark_bytes_view_t,
) -> quark_status_t {
    boundary::status(|| {
        // SAFETY: quark.h requires NULL or a live request that is not used again, and a valid view.
        let (request, payload) = unsafe { (consume(request)?, payload.copy("payload")) };
        let mut request = request;
        let payload = payload.inspect_err(|error| drop(request.request.fail(error.message())))?;
        request.request.reply(payload)
    })
}

/// Fails the request and consumes it, whatever the result. The caller gets `QUARK_HANDLER_FAILED` with this
/// message, which is copied. Any thread; never blocks.
///
/// Errors: `QUARK_INVALID_ARGUMENT` if `message` is NULL or not UTF-8; the caller gets `QUARK_HANDLER_FAILED`
/// even then.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_request_fail(
    request: *mut quark_request_t,
    message: *const c_char,
) -> quark_status_t {
    boundary::status(|| {
        // SAFETY: quark.h requires NULL or a live request that is not used again, and NULL or a string.
        let (mut request, message) = unsafe { (consume(request)?, pointer::text(message, "message")) };
        let message = message.inspect_err(|error| drop(request.request.fail(error.message())))?;
        request.request.fail(message)
    })
}

/// The same as `quark_request_fail`, with a code that the caller reads with `quark_error_handler_code`.
///
/// Errors: `QUARK_INVALID_ARGUMENT` if `handler_code` is no `QUARK_CODE_...` constant, or if `message` is NULL or not UTF-8;
/// the caller gets `QUARK_HANDLER_FAILED` even then.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_request_fail_with(
    request: *mut quark_request_t,
    handler_code: quark_handler_code_t,
    message: *const c_char,
) -> quark_status_t {
    boundary::status(|| {
        // SAFETY: quark.h requires NULL or a live request that is not used again, and NULL or a string.
        let (mut request, message) = unsafe { (consume(request)?, pointer::text(message, "message")) };
        let error =
            HandlerCode::try_from(handler_code).and_then(|code| Ok(Error::of_handler(code, message?)));
        let error = error.inspect_err(|error| drop(request.request.fail(error.message())))?;
        host::refuse_in_place(&mut request.request, error);
        Ok(())
    })
}

/// Frees a request without an answer: the caller gets `QUARK_HANDLER_FAILED`. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_request_free(request: *mut quark_request_t) {
    // SAFETY: quark.h requires NULL or a request that is not used again.
    boundary::value_or((), || drop(unsafe { consume(request) }));
}

/// # Safety
/// `request` is NULL or a live request that is not used again.
unsafe fn consume(request: *mut quark_request_t) -> Result<Box<quark_request_t>> {
    // SAFETY: required of the caller.
    let request = unsafe { pointer::take(request) }.ok_or_else(|| pointer::null_error("request"))?;
    if let Err(forked) = host::check_fork() {
        // An answer would be sent through the parent's connection.
        std::mem::forget(request);
        return Err(forked);
    }
    Ok(request)
}
