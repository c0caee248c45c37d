//! Silos: stop, calls and queries.

use std::ffi::{CString, c_char, c_void};
use std::ptr;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use quark_actors::storage::Store;
use quark_actors::{Clock, messages};
use quark_core::{Caller, Error, ErrorKind, Silo, TransportConfig, host};

use crate::base::boundary;
use crate::base::byte_buffers::{quark_bytes_t, quark_bytes_view_t};
use crate::base::pointer;
use crate::base::status::{quark_error_t, quark_status_t};
use crate::base::strings::c_string;
use crate::callbacks::callback_types::quark_reply_fn;
use crate::callbacks::callbacks_and_finalizers::CallbackHost;
use crate::callbacks::stop_and_free::CoreHandle;
use crate::calls::calls_and_queries::{CallArguments, CallOperations, quark_call_t, timeout};
use crate::values::envelope::quark_envelope_t;
use crate::values::request::quark_request_t;
use crate::values::silo_info::quark_silo_list_t;

/// A member of a cluster: runs handlers, owns a part of the ring and calls actors. Thread-safe until
/// `quark_silo_free`.
pub struct quark_silo_t {
    /// `None` in the silo of a turn.
    handle: Option<CoreHandle<Silo>>,
    pub(crate) calls: CallOperations,
    id: CString,
    endpoint: CString,
    http_endpoint: Option<CString>,
    /// Those of its actors. `None` in the silo of a turn.
    store_and_clock: Option<(Weak<dyn Store>, Clock)>,
}

impl quark_silo_t {
    pub(crate) fn new(
        silo: Silo,
        host: Arc<CallbackHost>,
        store_and_clock: Option<(Weak<dyn Store>, Clock)>,
    ) -> Self {
        let without_handle = Self::without_handle(&silo, &host);
        Self { handle: Some(CoreHandle::new(silo, host)), store_and_clock, ..without_handle }
    }

    pub(crate) fn without_handle(silo: &Silo, host: &Arc<CallbackHost>) -> Self {
        Self {
            handle: None,
            calls: CallOperations { caller: silo.caller().clone(), host: host.clone() },
            id: c_string(silo.id().as_str()),
            endpoint: c_string(&silo.endpoint().to_string()),
            http_endpoint: silo.http_endpoint().map(|endpoint| c_string(&endpoint.to_string())),
            store_and_clock: None,
        }
    }

    pub(crate) fn handle(&self) -> quark_core::Result<&CoreHandle<Silo>> {
        let problem = "silo: is that of a turn or a request, which only makes calls and queries";
        self.handle.as_ref().ok_or_else(|| Error::new(ErrorKind::InvalidArgument, problem))
    }

    pub(crate) fn calls(&self) -> &CallOperations {
        &self.calls
    }

    pub(crate) fn caller(&self) -> &Caller {
        &self.calls.caller
    }
}

/// The silo that requests give their handlers. Its callback host owns it.
///
/// cbindgen:ignore
pub(crate) type SiloOfRequests = OnceLock<Weak<OnceLock<quark_silo_t>>>;

/// Returns the silo that has received a request, for calls and queries. It is valid until the request is consumed. It is not the
/// pointer from `quark_silo_start`: it cannot be stopped, drained or freed. NULL for NULL, for a request to a transport, and after
/// `quark_silo_free`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_request_silo(request: *const quark_request_t) -> *const quark_silo_t {
    fn silo_of(request: &quark_request_t) -> Option<&quark_silo_t> {
        host::check_fork().ok()?;
        let find =
            || Some(host::silo_data::<SiloOfRequests>(&request.request.silo()?).get()?.upgrade()? as _);
        request.kept_silo().get_or_init(find).as_ref()?.downcast_ref::<OnceLock<quark_silo_t>>()?.get()
    }
    boundary::value_or(ptr::null(), || {
        // SAFETY: quark.h requires NULL or a live request.
        unsafe { request.as_ref() }.and_then(silo_of).map_or(ptr::null(), ptr::from_ref)
    })
}

/// Leaves the cluster: notifies the others, answers received requests, and waits for running callbacks,
/// including those for ownership, for at most `drain_ms` (0: not at all). Calls still in progress then fail
/// with `QUARK_CONNECTION_LOST` if their request had been sent, else with `QUARK_NOT_RUNNING`, as do all
/// later calls. Running tasks finish first. With `UINT64_MAX`, tasks and steps have no limit, and the rest has 10 s.
///
/// If one-way requests are left undelivered, it stops and returns `QUARK_TIMEOUT`, with their number in the message.
///
/// Stopping twice has no effect. Blocks; inside a callback of this silo it returns at once, and the silo
/// stops after the callback has returned.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_stop(
    silo: *mut quark_silo_t,
    drain_ms: u64,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            pointer::borrow(silo, "silo")?.handle()?.stop(Duration::from_millis(drain_ms))
        })
    }
}

/// Frees a silo. Without a previous stop it disappears as in a crash, which the other silos have to detect.
/// Blocks until running callbacks have returned and the finalizers have run; inside a callback of this silo
/// it returns at once, and all of this happens after the callback has returned. Those callbacks may still use
/// the silo, but its calls may fail with `QUARK_NOT_RUNNING`. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_free(silo: *mut quark_silo_t) {
    // SAFETY: quark.h requires NULL or a silo that only its callbacks still use.
    boundary::value_or((), || unsafe { CoreHandle::free(silo, |silo| silo.handle.as_ref()) });
}

/// Calls an actor, wherever it lives, and waits for the reply, which you own. Blocks for at most `timeout_ms`
/// (0: the default timeout). May be called from any thread and from callbacks, even to call the silo itself
/// or the actor whose request is being handled.
///
/// Errors: any status code. If the handler failed, `QUARK_HANDLER_FAILED` with its message.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_call(
    silo: *const quark_silo_t,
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
            pointer::borrow(silo, "silo")?.calls.call(&message, timeout_ms, reply)
        })
    }
}

/// Calls an actor without waiting. Never blocks. `callback` is called exactly once with the outcome, on a
/// callback thread of the silo, even if an argument is invalid. If it is NULL, the outcome goes to the
/// callback set with `quark_config_set_ending_batch_callback`, together with `user_data`.
///
/// `call` may be NULL. Otherwise it receives a handle that can cancel the call and must be freed, or NULL if
/// an argument is invalid. The callback may run before `call` is written.
///
/// Errors, after which no callback is called: `QUARK_INVALID_ARGUMENT` if `silo` is NULL or there is no
/// callback; `QUARK_NOT_RUNNING` in a forked child.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_call_async(
    silo: *const quark_silo_t,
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
            pointer::borrow(silo, "silo")?.calls.call_async(&message, timeout_ms, callback, user_data, call)
        }
    })
}

/// Sends a one-way request. Returns once it is queued on a live link to the owner or in the silo's own inbox.
/// The handler gets it at most once; later failures are not reported. While the handler is behind, it waits for room, and
/// fails with `QUARK_OVERLOADED` after `timeout_ms` (0: the default timeout).
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_notify(
    silo: *const quark_silo_t,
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
            pointer::borrow(silo, "silo")?.calls.notify(&message, timeout_ms)
        })
    }
}

/// Sends a request envelope and waits for the response envelope, which you own. Use it to set a correlation
/// id, message id or trace yourself. The request is copied. An error from the handler is returned as a
/// response (`QUARK_ENVELOPE_IS_ERROR`). A one-way envelope is sent as with `quark_silo_notify`, and
/// `response` is set to NULL. Blocks for at most `timeout_ms` (0: the default timeout).
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_send(
    silo: *const quark_silo_t,
    envelope: *const quark_envelope_t,
    timeout_ms: u64,
    response: *mut *mut quark_envelope_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            pointer::borrow(silo, "silo")?.calls.send(envelope, timeout_ms, response)
        })
    }
}

/// Gets the id of the silo that owns an actor on the ring of the current view, to be freed with
/// `quark_string_free`; NULL if no silo serves the type. Never blocks.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_owner(
    silo: *const quark_silo_t,
    actor_type: *const c_char,
    actor_id: *const c_char,
    owner: *mut *mut c_char,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            pointer::borrow(silo, "silo")?.calls.owner(actor_type, actor_id, owner)
        })
    }
}

/// Gets the silos of the current view, including this one. Free the list with `quark_silo_list_free`. Never
/// blocks.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_silos(
    silo: *const quark_silo_t,
    silos: *mut *mut quark_silo_list_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe { boundary::status_and_error(error, || pointer::borrow(silo, "silo")?.calls.silos(silos)) }
}

/// Returns the version of the current view, which grows by one with each change. 0 for NULL and in a forked
/// child.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_view_version(silo: *const quark_silo_t) -> u64 {
    // SAFETY: quark.h requires NULL or a live silo.
    boundary::value_or(0, || unsafe { silo.as_ref() }.map_or(0, |silo| silo.calls.view_version()))
}

/// Gets the metrics of the silo in the Prometheus text format, to be freed with `quark_bytes_free`. Never
/// blocks. See docs/operating/monitoring.md.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_metrics(
    silo: *const quark_silo_t,
    text: *mut *mut quark_bytes_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe { boundary::status_and_error(error, || pointer::borrow(silo, "silo")?.calls.metrics(text)) }
}

/// Returns the endpoint of the HTTP server, with the real port. Valid as long as the silo; NULL without
/// `quark_config_set_http`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_http_endpoint(silo: *const quark_silo_t) -> *const c_char {
    boundary::value_or(ptr::null(), || {
        // SAFETY: quark.h requires NULL or a live silo.
        let endpoint = unsafe { silo.as_ref() }.and_then(|silo| silo.http_endpoint.as_ref());
        endpoint.map_or(ptr::null(), |endpoint| endpoint.as_ptr())
    })
}

/// Waits until the silo `silo_id` is active in this silo's view, for at most `timeout_ms` (0: 30 s). Use it
/// to make sure that calls are routed to a new silo.
///
/// Errors: `QUARK_INVALID_ARGUMENT`, `QUARK_TIMEOUT`, `QUARK_NOT_RUNNING`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_wait_for(
    silo: *const quark_silo_t,
    silo_id: *const c_char,
    timeout_ms: u64,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            pointer::borrow(silo, "silo")?.calls.wait_for(silo_id, timeout_ms)
        })
    }
}

/// For tests: waits until no message or job in the silo's store is due or running, for at most `timeout_ms` (0: 30 s).
/// Those that have failed wait for the clock; see `quark_test_network_advance`. Call it on a thread that does not run
/// `quark_loop_run`.
///
/// Errors: `QUARK_HANDLER_FAILED` if one was set aside; `QUARK_NO_SILO` if no silo runs the type of one;
/// `QUARK_TIMEOUT`, `QUARK_STORAGE_UNAVAILABLE`, `QUARK_NOT_RUNNING`; `QUARK_INVALID_ARGUMENT` if the silo has no
/// actors with a store.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_settle(
    silo: *const quark_silo_t,
    timeout_ms: u64,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let silo = pointer::borrow(silo, "silo")?;
            silo.calls.check_running()?;
            silo.handle()?;
            let own = silo.store_and_clock.clone().and_then(|(store, clock)| Some((store.upgrade()?, clock)));
            let (store, clock) = own
                .ok_or_else(|| Error::new(ErrorKind::InvalidArgument, "silo: has no actors with a store"))?;
            let limit = timeout(timeout_ms).unwrap_or(TransportConfig::default().default_timeout);
            let caller = silo.caller().clone();
            host::run(async move { messages::settle(&caller, &*store, &clock, limit).await })
        })
    }
}

/// Returns whether the silo was started and not stopped. False for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_is_running(silo: *const quark_silo_t) -> bool {
    // SAFETY: quark.h requires NULL or a live silo.
    boundary::value_or(false, || unsafe { silo.as_ref() }.is_some_and(|silo| silo.calls.is_running()))
}

/// Returns the silo's id, valid as long as the silo; NULL for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_id(silo: *const quark_silo_t) -> *const c_char {
    // SAFETY: quark.h requires NULL or a live silo.
    boundary::value_or(ptr::null(), || match unsafe { silo.as_ref() } {
        Some(silo) => silo.id.as_ptr(),
        None => ptr::null(),
    })
}

/// Returns the endpoint that others dial, with the real port. Valid as long as the silo; NULL for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_endpoint(silo: *const quark_silo_t) -> *const c_char {
    // SAFETY: quark.h requires NULL or a live silo.
    boundary::value_or(ptr::null(), || match unsafe { silo.as_ref() } {
        Some(silo) => silo.endpoint.as_ptr(),
        None => ptr::null(),
    })
}
