//! The transport, usable without a silo.

use std::ffi::{CString, c_char};
use std::ptr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use quark_core::{Endpoint, Handler, Request, Result, SiloId, SiloInfo, Transport, host};

use crate::base::boundary;
use crate::base::pointer::{self, Out};
use crate::base::status::{quark_error_t, quark_status_t};
use crate::base::strings::c_string;
use crate::callbacks::stop_and_free::CoreHandle;
use crate::calls::calls_and_queries;
use crate::settings::config::quark_config_t;
use crate::values::envelope::quark_envelope_t;

/// Sends envelopes to silos with known endpoints and passes received requests to a handler. Does not use
/// rings or views. Thread-safe until `quark_transport_free`.
pub struct quark_transport_t {
    handle: CoreHandle<Transport>,
    id: CString,
    endpoint: OnceLock<CString>,
    default_timeout: Duration,
}

/// Fails all requests of a transport without a handler.
struct NoHandler;

impl Handler for NoHandler {
    fn handle(&self, mut request: Request) {
        let _ = request.fail("this transport has no handler");
    }
}

/// Creates a transport with the config's id, cluster, listen address, handler, default timeout, TLS,
/// protocols and limits; other settings are ignored. Does nothing before `quark_transport_start`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_transport_new(
    config: *const quark_config_t,
    transport: *mut *mut quark_transport_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            host::check_fork()?;
            let (config, transport) = (pointer::borrow(config, "config")?, Out::new(transport, "transport")?);
            transport.give(new(config)?);
            Ok(())
        })
    }
}

fn new(config: &quark_config_t) -> Result<quark_transport_t> {
    let (id, listen, settings) = config.for_transport()?;
    let default_timeout = settings.default_timeout;
    let host = config.callback_host()?;
    let handler = match &config.handler {
        Some(callback) => host.handler(callback),
        None => Arc::new(NoHandler),
    };
    let transport = host.close_on_error(Transport::new(id, listen, settings, handler))?;
    Ok(quark_transport_t {
        id: c_string(transport.local_silo_id().as_str()),
        handle: CoreHandle::new(transport, host),
        endpoint: OnceLock::new(),
        default_timeout,
    })
}

impl quark_transport_t {
    fn core(&self) -> Result<Arc<Transport>> {
        self.handle.core()
    }
}

/// Starts listening. May be called once. Blocks.
///
/// Errors: `QUARK_ADDRESS_IN_USE`; `QUARK_NOT_RUNNING` on a second start.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_transport_start(
    transport: *mut quark_transport_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let core = pointer::borrow(transport, "transport")?.core()?;
            host::run(async move { core.start().await })
        })
    }
}

/// Answers received requests and waits for the responses to sent ones, for at most `drain_ms`, then closes
/// all links. No effect before the start or if already stopped. Blocks; inside a callback of this transport
/// it returns at once, and the stop begins after the callback has returned. A `drain_ms` of 0 does not wait.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_transport_stop(
    transport: *mut quark_transport_t,
    drain_ms: u64,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            pointer::borrow(transport, "transport")?.handle.stop(Duration::from_millis(drain_ms))
        })
    }
}

/// Frees a transport like `quark_silo_free`. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_transport_free(transport: *mut quark_transport_t) {
    // SAFETY: quark.h requires NULL or a transport that only its callbacks still use.
    boundary::value_or((), || unsafe { CoreHandle::free(transport, |transport| Some(&transport.handle)) });
}

/// Registers a silo's endpoint (`host:port`) and links to it. The silo is assumed to support the same
/// protocols as this transport. If linking fails, the silo stays registered and later sends try again. Blocks
/// for at most 3 seconds.
///
/// Errors: `QUARK_UNREACHABLE`, `QUARK_INCOMPATIBLE`, `QUARK_NOT_RUNNING`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_transport_connect(
    transport: *mut quark_transport_t,
    silo_id: *const c_char,
    endpoint: *const c_char,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let transport = pointer::borrow(transport, "transport")?;
            let id = SiloId::new(pointer::text(silo_id, "silo_id")?)?;
            let endpoint = Endpoint::parse("endpoint", pointer::text(endpoint, "endpoint")?)?;
            let core = transport.core()?;
            let mut info = SiloInfo::new(id, endpoint);
            info.transports = core.transports();
            host::run(async move { core.connect(&info).await })
        })
    }
}

/// Forgets a silo. No new links to it are made, and unsent requests fail with `QUARK_UNREACHABLE`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_transport_disconnect(
    transport: *mut quark_transport_t,
    silo_id: *const c_char,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let transport = pointer::borrow(transport, "transport")?;
            let id = pointer::text(silo_id, "silo_id")?.to_owned();
            let core = transport.core()?;
            host::run(async move {
                core.disconnect(&id);
                Ok(())
            })
        })
    }
}

/// Sends a request envelope and waits for the response envelope, which you own. The request is copied. An
/// error from the handler is returned as a response (`QUARK_ENVELOPE_IS_ERROR`). For a one-way envelope, sets
/// `response` to NULL and returns as soon as the request is queued. Blocks for at most `timeout_ms` (0: the
/// config's default timeout).
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_transport_send(
    transport: *const quark_transport_t,
    target: *const c_char,
    envelope: *const quark_envelope_t,
    timeout_ms: u64,
    response: *mut *mut quark_envelope_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let transport = pointer::borrow(transport, "transport")?;
            let target = pointer::text(target, "target")?.to_owned();
            let envelope = pointer::borrow(envelope, "envelope")?.envelope().clone();
            let response = Out::new(response, "response")?;
            let timeout = calls_and_queries::timeout(timeout_ms).unwrap_or(transport.default_timeout);
            let one_way = envelope.one_way;
            let core = transport.core()?;
            let sent = async move { core.send(&target, envelope, timeout).await };
            let answer = host::run(host::inheriting(sent))?;
            if one_way {
                response.set(ptr::null_mut());
            } else {
                response.give(quark_envelope_t::new(answer));
            }
            Ok(())
        })
    }
}

/// Returns the id of this transport, valid as long as the transport; NULL for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_transport_local_silo_id(transport: *const quark_transport_t) -> *const c_char {
    // SAFETY: quark.h requires NULL or a live transport.
    boundary::value_or(ptr::null(), || match unsafe { transport.as_ref() } {
        Some(transport) => transport.id.as_ptr(),
        None => ptr::null(),
    })
}

/// Returns the endpoint on which the transport listens, with the real port, valid as long as the transport.
/// NULL before the start, if it does not listen, and for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_transport_local_endpoint(
    transport: *const quark_transport_t,
) -> *const c_char {
    boundary::value_or(ptr::null(), || {
        // SAFETY: quark.h requires NULL or a live transport.
        let Some(transport) = (unsafe { transport.as_ref() }) else { return ptr::null() };
        match transport.core().ok().and_then(|core| core.local_endpoint()) {
            Some(endpoint) => transport.endpoint.get_or_init(|| c_string(&endpoint.to_string())).as_ptr(),
            None => ptr::null(),
        }
    })
}
