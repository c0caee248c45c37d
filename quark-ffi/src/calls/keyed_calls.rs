//! Calls with a key, which take effect once.

use std::ffi::{c_char, c_void};

use quark_core::{Call, Result};

use crate::base::byte_buffers::{quark_bytes_t, quark_bytes_view_t};
use crate::base::status::{quark_error_t, quark_status_t};
use crate::base::{boundary, pointer};
use crate::callbacks::callback_types::quark_reply_fn;
use crate::calls::calls_and_queries::{CallArguments, CallOperations, quark_call_t};
use crate::calls::client::quark_client_t;
use crate::calls::silo::quark_silo_t;

/// The arguments of a call with a key, as passed by C: the key, the call and its timeout.
struct Keyed(*const c_char, CallArguments, u64);

impl Keyed {
    /// # Safety
    /// As quark.h requires of the arguments.
    unsafe fn call(&self, calls: &CallOperations) -> Result<Call> {
        let Self(key, message, timeout_ms) = self;
        // SAFETY: required of the caller.
        let (call, key) = unsafe {
            (message.call(&calls.caller, *timeout_ms)?, pointer::optional_text(*key, "idempotency_key")?)
        };
        calls.check_running()?;
        Ok(match key {
            Some(key) => call.idempotency_key(key),
            None => call.retry(),
        })
    }

    /// # Safety
    /// As quark.h requires of the arguments.
    unsafe fn wait(
        &self,
        calls: Result<&CallOperations>,
        reply: *mut *mut quark_bytes_t,
        error: *mut *mut quark_error_t,
    ) -> quark_status_t {
        // SAFETY: required of the caller.
        unsafe {
            boundary::status_and_error(error, || CallOperations::wait_for_reply(self.call(calls?)?, reply))
        }
    }

    /// # Safety
    /// As quark.h requires of the arguments.
    unsafe fn begin(
        &self,
        calls: Result<&CallOperations>,
        callback: quark_reply_fn,
        user_data: *mut c_void,
        call: *mut *mut quark_call_t,
    ) -> quark_status_t {
        boundary::status(|| {
            // SAFETY: required of the caller.
            calls.and_then(|calls| unsafe { calls.begin(|| self.call(calls), callback, user_data, call) })
        })
    }
}

/// Calls an actor like `quark_silo_call`, so that the call takes effect once. Quark repeats it after crashes and
/// outages of the store, until `timeout_ms` has passed. The actor remembers its reply or refusal, and gives it to
/// later calls of the method with the same `idempotency_key`: 1 to 1,024 bytes without control characters. With
/// NULL, Quark makes a key that lasts for this call. See docs/actors/messages.md.
///
/// Errors: any status code. `QUARK_INVALID_ARGUMENT` for a named handler, for an actor without a store, and for a key that
/// was used with other arguments.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_call_with_key(
    silo: *const quark_silo_t,
    idempotency_key: *const c_char,
    actor_type: *const c_char,
    actor_id: *const c_char,
    method_name: *const c_char,
    payload: quark_bytes_view_t,
    timeout_ms: u64,
    reply: *mut *mut quark_bytes_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    let message = CallArguments { actor_type, actor_id, method_name, payload };
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe { Keyed(idempotency_key, message, timeout_ms).wait(CallOperations::of_silo(silo), reply, error) }
}

/// The same as `quark_silo_call_with_key`, without waiting. `quark_silo_call_async` describes `callback`, `call` and
/// the errors.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_call_with_key_async(
    silo: *const quark_silo_t,
    idempotency_key: *const c_char,
    actor_type: *const c_char,
    actor_id: *const c_char,
    method_name: *const c_char,
    payload: quark_bytes_view_t,
    timeout_ms: u64,
    callback: quark_reply_fn,
    user_data: *mut c_void,
    call: *mut *mut quark_call_t,
) -> quark_status_t {
    let message = CallArguments { actor_type, actor_id, method_name, payload };
    // SAFETY: quark.h requires NULL or valid pointers, and a function that may be called with this data.
    unsafe {
        Keyed(idempotency_key, message, timeout_ms).begin(
            CallOperations::of_silo(silo),
            callback,
            user_data,
            call,
        )
    }
}

/// The same as `quark_silo_call_with_key`, for clients.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_call_with_key(
    client: *const quark_client_t,
    idempotency_key: *const c_char,
    actor_type: *const c_char,
    actor_id: *const c_char,
    method_name: *const c_char,
    payload: quark_bytes_view_t,
    timeout_ms: u64,
    reply: *mut *mut quark_bytes_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    let message = CallArguments { actor_type, actor_id, method_name, payload };
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        Keyed(idempotency_key, message, timeout_ms).wait(CallOperations::of_client(client), reply, error)
    }
}

/// The same as `quark_silo_call_with_key_async`, for clients.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_call_with_key_async(
    client: *const quark_client_t,
    idempotency_key: *const c_char,
    actor_type: *const c_char,
    actor_id: *const c_char,
    method_name: *const c_char,
    payload: quark_bytes_view_t,
    timeout_ms: u64,
    callback: quark_reply_fn,
    user_data: *mut c_void,
    call: *mut *mut quark_call_t,
) -> quark_status_t {
    let message = CallArguments { actor_type, actor_id, method_name, payload };
    // SAFETY: quark.h requires NULL or valid pointers, and a function that may be called with this data.
    unsafe {
        Keyed(idempotency_key, message, timeout_ms).begin(
            CallOperations::of_client(client),
            callback,
            user_data,
            call,
        )
    }
}
