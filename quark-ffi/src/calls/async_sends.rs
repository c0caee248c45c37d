//! One-way requests and envelopes that are sent without waiting, for programs with an event loop.

use std::ffi::{c_char, c_void};
use std::future::IntoFuture as _;

use bytes::Bytes;
use quark_core::{Result, host};

use crate::base::byte_buffers::quark_bytes_view_t;
use crate::base::status::quark_status_t;
use crate::base::{boundary, pointer};
use crate::callbacks::callback_batches::CallbackTask;
use crate::callbacks::callback_types::{CallbackRef, UserDataPointer, quark_reply_fn, quark_response_fn};
use crate::calls::calls_and_queries::{CallArguments, CallOperations, poll_then_spawn, timeout};
use crate::calls::client::quark_client_t;
use crate::calls::silo::quark_silo_t;
use crate::values::envelope::quark_envelope_t;

/// # Safety
/// As quark.h requires of the arguments.
unsafe fn notify(
    calls: Result<&CallOperations>,
    message: &CallArguments,
    timeout_ms: u64,
    callback: quark_reply_fn,
    user_data: *mut c_void,
) -> quark_status_t {
    boundary::status(|| {
        let calls = calls?;
        host::check_fork()?;
        let completion = calls.host.completion(callback, user_data)?;
        // SAFETY: required of the caller.
        let sending =
            unsafe { message.call(&calls.caller, timeout_ms) }.map(|call| call.one_way().into_future());
        poll_then_spawn(async move { sending?.await }, |sent| {
            completion.complete(sent.map(|()| Bytes::new()));
        });
        Ok(())
    })
}

/// # Safety
/// As quark.h requires of the arguments.
unsafe fn send(
    calls: Result<&CallOperations>,
    envelope: *const quark_envelope_t,
    timeout_ms: u64,
    callback: quark_response_fn,
    user_data: *mut c_void,
) -> quark_status_t {
    boundary::status(|| {
        let calls = calls?;
        host::check_fork()?;
        // SAFETY: required of the caller.
        let envelope = unsafe { pointer::borrow(envelope, "envelope") }?.envelope().clone();
        let function = callback.ok_or_else(|| pointer::null_error("callback"))?;
        let callback = CallbackRef { function, data: UserDataPointer(user_data) };
        let (caller, token) = (calls.caller.clone(), calls.host.call_token()?);
        let sending = async move {
            match envelope.one_way {
                true => caller.post(envelope, timeout(timeout_ms)).await.map(|()| None),
                false => {
                    caller.send(envelope, timeout(timeout_ms)).await.map(|response| Some(Box::new(response)))
                }
            }
        };
        poll_then_spawn(sending, move |result| {
            let host = token.host().clone();
            host.push(CallbackTask::Response { callback, result, token });
        });
        Ok(())
    })
}

/// The same as `quark_silo_notify`, without waiting. `callback` is called exactly once, with an empty reply once the request is
/// queued, or with the error. Requests that have to wait for a link or for room may overtake each other. `quark_silo_call_async`
/// describes `callback`, and the errors of this function.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_notify_async(
    silo: *const quark_silo_t,
    actor_type: *const c_char,
    actor_id: *const c_char,
    method_name: *const c_char,
    payload: quark_bytes_view_t,
    timeout_ms: u64,
    callback: quark_reply_fn,
    user_data: *mut c_void,
) -> quark_status_t {
    let message = CallArguments { actor_type, actor_id, method_name, payload };
    // SAFETY: quark.h requires NULL or valid pointers, and a function that may be called with this data.
    unsafe { notify(CallOperations::of_silo(silo), &message, timeout_ms, callback, user_data) }
}

/// The same as `quark_silo_send`, without waiting. `callback` is called exactly once, where the callbacks of calls run.
///
/// Errors, after which no callback is called: `QUARK_INVALID_ARGUMENT` if `silo`, `envelope` or `callback` is NULL;
/// `QUARK_NOT_RUNNING` in a forked child.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_send_async(
    silo: *const quark_silo_t,
    envelope: *const quark_envelope_t,
    timeout_ms: u64,
    callback: quark_response_fn,
    user_data: *mut c_void,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers, and a function that may be called with this data.
    unsafe { send(CallOperations::of_silo(silo), envelope, timeout_ms, callback, user_data) }
}

/// As `quark_silo_notify_async`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_notify_async(
    client: *const quark_client_t,
    actor_type: *const c_char,
    actor_id: *const c_char,
    method_name: *const c_char,
    payload: quark_bytes_view_t,
    timeout_ms: u64,
    callback: quark_reply_fn,
    user_data: *mut c_void,
) -> quark_status_t {
    let message = CallArguments { actor_type, actor_id, method_name, payload };
    // SAFETY: quark.h requires NULL or valid pointers, and a function that may be called with this data.
    unsafe { notify(CallOperations::of_client(client), &message, timeout_ms, callback, user_data) }
}

/// As `quark_silo_send_async`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_send_async(
    client: *const quark_client_t,
    envelope: *const quark_envelope_t,
    timeout_ms: u64,
    callback: quark_response_fn,
    user_data: *mut c_void,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers, and a function that may be called with this data.
    unsafe { send(CallOperations::of_client(client), envelope, timeout_ms, callback, user_data) }
}
