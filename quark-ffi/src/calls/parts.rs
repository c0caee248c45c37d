//! Streamed replies (answers in parts).

use std::ffi::{c_char, c_void};
use std::sync::Arc;

use bytes::Bytes;
use quark_core::{Error, ErrorKind, PartStream, Result, host};
use tokio::sync::{Mutex, watch};

use crate::base::boundary;
use crate::base::byte_buffers::{quark_bytes_t, quark_bytes_view_t};
use crate::base::pointer::{self, Out};
use crate::base::status::{quark_error_t, quark_status_t};
use crate::callbacks::callback_types::quark_reply_fn;
use crate::callbacks::callbacks_and_finalizers::CallbackHost;
use crate::calls::calls_and_queries::{CallArguments, CallOperations, timeout};
use crate::calls::client::quark_client_t;
use crate::calls::silo::quark_silo_t;
use crate::values::request::quark_request_t;

/// The parts of a streamed reply, in order, each once. A slow reader applies backpressure to the handler. Only one
/// thread may use this object at a time.
pub struct quark_parts_t {
    stream: Arc<Mutex<PartStream>>,
    host: Arc<CallbackHost>,
    /// Dropped when the parts are freed, which cancels a pending read.
    freed: watch::Sender<()>,
}

/// # Safety
/// As quark.h requires.
unsafe fn begin(
    calls: &CallOperations,
    message: &CallArguments,
    timeout_ms: u64,
    parts: *mut *mut quark_parts_t,
) -> Result<()> {
    host::check_fork()?;
    // SAFETY: required of the caller.
    let (message, parts) = unsafe { (message.to_message(timeout(timeout_ms))?, Out::new(parts, "parts")?) };
    let stream = calls.caller.call_message(message).parts().with_reply().begin()?;
    parts.give(quark_parts_t {
        stream: Arc::new(Mutex::new(stream)),
        host: calls.host.clone(),
        freed: watch::Sender::default(),
    });
    Ok(())
}

/// Calls an actor whose handler answers in parts, with `quark_request_send_part`. Never blocks. `timeout_ms`
/// limits the wait for the first part (0: the default timeout). Errors that occur later are reported when the
/// first part is read. A reply that is not empty follows as the last part.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_call_parts(
    silo: *const quark_silo_t,
    actor_type: *const c_char,
    actor_id: *const c_char,
    method_name: *const c_char,
    payload: quark_bytes_view_t,
    timeout_ms: u64,
    parts: *mut *mut quark_parts_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    let message = CallArguments { actor_type, actor_id, method_name, payload };
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            begin(&pointer::borrow(silo, "silo")?.calls, &message, timeout_ms, parts)
        })
    }
}

/// The same as `quark_silo_call_parts`, for clients.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_call_parts(
    client: *const quark_client_t,
    actor_type: *const c_char,
    actor_id: *const c_char,
    method_name: *const c_char,
    payload: quark_bytes_view_t,
    timeout_ms: u64,
    parts: *mut *mut quark_parts_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    let message = CallArguments { actor_type, actor_id, method_name, payload };
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            begin(&pointer::borrow(client, "client")?.calls, &message, timeout_ms, parts)
        })
    }
}

/// Waits for the next part, which you own; NULL after the last one. Blocks.
///
/// Errors: any status code. After the first part, the error's message includes the number of parts received.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_parts_next(
    parts: *const quark_parts_t,
    part: *mut *mut quark_bytes_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let (parts, part) = (pointer::borrow(parts, "parts")?, Out::new(part, "part")?);
            let stream = parts.stream.clone();
            match host::run(async move { stream.lock().await.next().await })? {
                Some(next) => part.give(quark_bytes_t(next)),
                None => part.set(std::ptr::null_mut()),
            }
            Ok(())
        })
    }
}

/// Asks for the next part without waiting. `callback` gets the part or an error, on a callback thread; after
/// the last part, both are NULL. Wait for the callback before asking for another part.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_parts_next_async(
    parts: *const quark_parts_t,
    callback: quark_reply_fn,
    user_data: *mut c_void,
) -> quark_status_t {
    boundary::status(|| {
        // SAFETY: quark.h requires NULL or live parts.
        let parts = unsafe { pointer::borrow(parts, "parts") }?;
        if callback.is_none() {
            return Err(pointer::null_error("callback"));
        }
        let (stream, completion) = (parts.stream.clone(), parts.host.completion(callback, user_data)?);
        let mut freed = parts.freed.subscribe();
        host::handle()?.spawn(async move {
            let next = async { stream.lock().await.next().await.transpose() };
            let next = tokio::select! {
                next = next => next,
                _ = freed.changed() => Some(Err(Error::new(ErrorKind::Cancelled, "the parts were freed"))),
            };
            match next {
                Some(next) => completion.complete(next),
                None => completion.end(),
            }
        });
        Ok(())
    })
}

/// Frees parts. If the answer has not ended, the stream is cancelled, and a callback that waits for the next part
/// gets `QUARK_CANCELLED`. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_parts_free(parts: *mut quark_parts_t) {
    boundary::value_or((), || {
        // SAFETY: quark.h requires NULL or parts that are not used again.
        let parts = unsafe { pointer::take(parts) };
        if host::check_fork().is_err() {
            std::mem::forget(parts);
        }
    });
}

/// Sends one part of a streamed answer; a reply to the request ends the stream. The part is copied. Blocks if the
/// caller falls behind. Works for the request of a turn, too.
///
/// Errors: `QUARK_CANCELLED` if the caller has stopped reading; `QUARK_INVALID_ARGUMENT`, for example if the
/// caller expects a single reply; `QUARK_PAYLOAD_TOO_LARGE`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_request_send_part(
    request: *const quark_request_t,
    payload: quark_bytes_view_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live request, a valid view, and NULL or a writable pointer.
    unsafe {
        boundary::status_and_error(error, || {
            host::check_fork()?;
            let request = pointer::borrow(request, "request")?;
            let payload = payload.copy("payload")?;
            let parts = request.request.parts()?;
            // Checked before sending, because a retry by the program would duplicate the part.
            host::check_may_block()?;
            if parts.push(payload)? { Ok(()) } else { host::run(async move { parts.writable().await }) }
        })
    }
}

/// The same as `quark_request_send_part`, without blocking. `callback` gets an empty reply when there is room
/// for the next part, or the error. `silo` must be the silo that received the request; it runs the callback.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_request_send_part_async(
    request: *const quark_request_t,
    payload: quark_bytes_view_t,
    silo: *const quark_silo_t,
    callback: quark_reply_fn,
    user_data: *mut c_void,
) -> quark_status_t {
    boundary::status(|| {
        host::check_fork()?;
        // SAFETY: quark.h requires NULL or a live request and silo, and a valid view.
        let (request, payload, silo) = unsafe {
            (pointer::borrow(request, "request")?, payload.copy("payload")?, pointer::borrow(silo, "silo")?)
        };
        silo.calls.check_running()?;
        let completion = silo.calls.host.completion(callback, user_data)?;
        match request.request.parts().and_then(|parts| Ok((parts.push(payload)?, parts))) {
            Err(error) => completion.complete(Err(error)),
            Ok((true, _)) => completion.complete(Ok(Bytes::new())),
            Ok((false, parts)) => {
                host::handle()?.spawn(async move {
                    completion.complete(parts.writable().await.map(|()| Bytes::new()));
                });
            }
        }
        Ok(())
    })
}
