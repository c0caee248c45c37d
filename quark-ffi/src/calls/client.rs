//! Clients: stop, calls and queries.

use std::ffi::{CString, c_char, c_void};
use std::ptr;
use std::sync::Arc;
use std::time::Duration;

use quark_core::Client;

use crate::base::boundary;
use crate::base::byte_buffers::{quark_bytes_t, quark_bytes_view_t};
use crate::base::pointer;
use crate::base::status::{quark_error_t, quark_status_t};
use crate::base::strings::c_string;
use crate::callbacks::callback_types::quark_reply_fn;
use crate::callbacks::callbacks_and_finalizers::CallbackHost;
use crate::callbacks::stop_and_free::CoreHandle;
use crate::calls::calls_and_queries::{CallArguments, CallOperations, quark_call_t};
use crate::values::envelope::quark_envelope_t;
use crate::values::silo_info::quark_silo_list_t;

/// Calls actors without being a member of the cluster: it runs no handlers, does not listen and is not on the
/// ring. Thread-safe until `quark_client_free`.
pub struct quark_client_t {
    handle: CoreHandle<Client>,
    pub(crate) calls: CallOperations,
    id: CString,
    http_endpoint: Option<CString>,
}

impl quark_client_t {
    pub(crate) fn new(client: Client, host: Arc<CallbackHost>) -> Self {
        let calls = CallOperations { caller: client.caller().clone(), host: host.clone() };
        let id = c_string(client.id().as_str());
        let http_endpoint = client.http_endpoint().map(|endpoint| c_string(&endpoint.to_string()));
        Self { handle: CoreHandle::new(client, host), calls, id, http_endpoint }
    }

    pub(crate) fn calls(&self) -> &CallOperations {
        &self.calls
    }
}

/// Waits at most `drain_ms` (0: not at all) for calls in progress and for its one-way requests to arrive, then stops as described for
/// `quark_silo_stop`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_stop(
    client: *mut quark_client_t,
    drain_ms: u64,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            pointer::borrow(client, "client")?.handle.stop(Duration::from_millis(drain_ms))
        })
    }
}

/// Frees a client like `quark_silo_free`. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_free(client: *mut quark_client_t) {
    // SAFETY: quark.h requires NULL or a client that only its callbacks still use.
    boundary::value_or((), || unsafe { CoreHandle::free(client, |client| Some(&client.handle)) });
}

/// As `quark_silo_call`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_call(
    client: *const quark_client_t,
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
        boundary::status_and_error(error, || {
            pointer::borrow(client, "client")?.calls.call(&message, timeout_ms, reply)
        })
    }
}

/// As `quark_silo_call_async`; the callback runs on one of the client's callback threads.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_call_async(
    client: *const quark_client_t,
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
    boundary::status(|| {
        // SAFETY: quark.h requires NULL or valid pointers, and a function that may be called with this data.
        unsafe {
            pointer::borrow(client, "client")?
                .calls
                .call_async(&message, timeout_ms, callback, user_data, call)
        }
    })
}

/// As `quark_silo_notify`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_notify(
    client: *const quark_client_t,
    actor_type: *const c_char,
    actor_id: *const c_char,
    method_name: *const c_char,
    payload: quark_bytes_view_t,
    timeout_ms: u64,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    let message = CallArguments { actor_type, actor_id, method_name, payload };
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            pointer::borrow(client, "client")?.calls.notify(&message, timeout_ms)
        })
    }
}

/// As `quark_silo_send`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_send(
    client: *const quark_client_t,
    envelope: *const quark_envelope_t,
    timeout_ms: u64,
    response: *mut *mut quark_envelope_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            pointer::borrow(client, "client")?.calls.send(envelope, timeout_ms, response)
        })
    }
}

/// As `quark_silo_owner`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_owner(
    client: *const quark_client_t,
    actor_type: *const c_char,
    actor_id: *const c_char,
    owner: *mut *mut c_char,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            pointer::borrow(client, "client")?.calls.owner(actor_type, actor_id, owner)
        })
    }
}

/// As `quark_silo_silos`; the client itself is in no view.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_silos(
    client: *const quark_client_t,
    silos: *mut *mut quark_silo_list_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe { boundary::status_and_error(error, || pointer::borrow(client, "client")?.calls.silos(silos)) }
}

/// Returns the version of the current view, which grows by one with each change. 0 for NULL and in a forked
/// child.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_view_version(client: *const quark_client_t) -> u64 {
    // SAFETY: quark.h requires NULL or a live client.
    boundary::value_or(0, || unsafe { client.as_ref() }.map_or(0, |client| client.calls.view_version()))
}

/// As `quark_silo_metrics`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_metrics(
    client: *const quark_client_t,
    text: *mut *mut quark_bytes_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe { boundary::status_and_error(error, || pointer::borrow(client, "client")?.calls.metrics(text)) }
}

/// As `quark_silo_http_endpoint`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_http_endpoint(client: *const quark_client_t) -> *const c_char {
    boundary::value_or(ptr::null(), || {
        // SAFETY: quark.h requires NULL or a live client.
        let endpoint = unsafe { client.as_ref() }.and_then(|client| client.http_endpoint.as_ref());
        endpoint.map_or(ptr::null(), |endpoint| endpoint.as_ptr())
    })
}

/// Waits until the client sees a silo, as `quark_silo_wait_for`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_wait_for(
    client: *const quark_client_t,
    silo_id: *const c_char,
    timeout_ms: u64,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            pointer::borrow(client, "client")?.calls.wait_for(silo_id, timeout_ms)
        })
    }
}

/// Returns whether the client was started and not stopped. False for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_is_running(client: *const quark_client_t) -> bool {
    // SAFETY: quark.h requires NULL or a live client.
    boundary::value_or(false, || unsafe { client.as_ref() }.is_some_and(|client| client.calls.is_running()))
}

/// Returns the client's id, valid as long as the client; NULL for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_id(client: *const quark_client_t) -> *const c_char {
    // SAFETY: quark.h requires NULL or a live client.
    boundary::value_or(ptr::null(), || match unsafe { client.as_ref() } {
        Some(client) => client.id.as_ptr(),
        None => ptr::null(),
    })
}
