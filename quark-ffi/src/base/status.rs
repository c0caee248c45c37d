//! Status codes and error objects.

use std::ffi::{CString, c_char};
use std::sync::OnceLock;

use quark_actors::steps::StepFailed;
use quark_core::{Delivered, Error, ErrorKind};

use crate::base::byte_buffers::quark_bytes_view_t;
use crate::base::strings::c_string;
use crate::base::{boundary, pointer};

/// The result of a function: `QUARK_OK` or one of the codes below. The numbers never change.
pub type quark_status_t = i32;

/// Success.
pub const QUARK_OK: quark_status_t = 0;
/// An argument is invalid; the message names it and its value.
pub const QUARK_INVALID_ARGUMENT: quark_status_t = 1;
/// Not started yet, already stopped, or in a forked child.
pub const QUARK_NOT_RUNNING: quark_status_t = 2;
/// No silo in the view serves the actor type.
pub const QUARK_NO_SILO: quark_status_t = 3;
/// No link to the owner could be established before the deadline.
pub const QUARK_UNREACHABLE: quark_status_t = 4;
/// The link broke after the request had been sent.
pub const QUARK_CONNECTION_LOST: quark_status_t = 5;
/// The deadline passed.
pub const QUARK_TIMEOUT: quark_status_t = 6;
/// The caller cancelled the call.
pub const QUARK_CANCELLED: quark_status_t = 7;
/// A bounded queue is full, or the system cannot create a thread.
pub const QUARK_OVERLOADED: quark_status_t = 8;
/// A payload, or the state of an actor, exceeds its limit; the message has both sizes.
pub const QUARK_PAYLOAD_TOO_LARGE: quark_status_t = 9;
/// The handler or method raised, refused, panicked, took too long or dropped the request.
pub const QUARK_HANDLER_FAILED: quark_status_t = 10;
/// The target silo has no handler for the actor type.
pub const QUARK_NO_HANDLER: quark_status_t = 11;
/// The target silo does not own the actor and could not forward the request.
pub const QUARK_NOT_OWNER: quark_status_t = 12;
/// Redis or gossip cannot be reached, or refuses the silo.
pub const QUARK_MEMBERSHIP_UNAVAILABLE: quark_status_t = 13;
/// Either side rejected the other's TLS certificate or identity.
pub const QUARK_UNAUTHENTICATED: quark_status_t = 14;
/// The peer sent an invalid message.
pub const QUARK_PROTOCOL: quark_status_t = 15;
/// A bug in Quark. Also returned by `quark_loop_new` and `quark_set_log_callback`, as described there.
pub const QUARK_INTERNAL: quark_status_t = 16;
/// Another live silo uses the same id; the message has its endpoint.
pub const QUARK_ID_IN_USE: quark_status_t = 17;
/// The listen address is already in use.
pub const QUARK_ADDRESS_IN_USE: quark_status_t = 18;
/// The owner of the actor may be cut off from the cluster or evicted, and serves nothing at the moment.
pub const QUARK_ISOLATED: quark_status_t = 19;
/// Two silos differ in their cluster, protocol, transport or store, or one does not support the other's number of
/// virtual nodes. Or the store has an earlier format than this release needs.
pub const QUARK_INCOMPATIBLE: quark_status_t = 20;
/// The call would wait for itself, or turns of actors would wait for each other; the message names them.
pub const QUARK_REENTRANT: quark_status_t = 21;
/// The actor could not start; the message has the reason.
pub const QUARK_ACTIVATION_FAILED: quark_status_t = 22;
/// Another silo stored the actor's state first; nothing of this turn is stored.
pub const QUARK_CONFLICT: quark_status_t = 23;
/// The store for the states of actors is unreachable, slow, full or unusable.
pub const QUARK_STORAGE_UNAVAILABLE: quark_status_t = 24;

/// `quark_error_delivered`: the handler did not get the request; it is safe to send it again.
pub const QUARK_DELIVERED_NO: i32 = 1;
/// `quark_error_delivered`: the handler got the request, once.
pub const QUARK_DELIVERED_YES: i32 = 2;
/// `quark_error_delivered`: unknown; the handler got the request at most once.
pub const QUARK_DELIVERED_UNKNOWN: i32 = 3;

/// An error: a code, a message, and the delivery status of the request. Immutable; any thread may read it.
pub struct quark_error_t {
    error: Error,
    message: CString,
    step_failed: OnceLock<Option<[CString; 3]>>,
}

impl quark_error_t {
    pub(crate) fn new(error: Error) -> *mut Self {
        let message = c_string(error.message());
        Box::into_raw(Box::new(Self { error, message, step_failed: OnceLock::new() }))
    }

    pub(crate) fn error(&self) -> &Error {
        &self.error
    }

    /// Returns the step, the type and the text of a [`StepFailed`].
    pub(crate) fn step_failed(&self) -> Option<&[CString; 3]> {
        let fields =
            |it: StepFailed| [it.step, it.exception_type, it.exception_text].map(|text| c_string(&text));
        self.step_failed.get_or_init(|| StepFailed::of(&self.error).map(fields)).as_ref()
    }
}

/// Returns the error's code, for example `QUARK_TIMEOUT`; `QUARK_OK` for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_error_code(error: *const quark_error_t) -> quark_status_t {
    boundary::value_or(QUARK_OK, || {
        // SAFETY: quark.h requires NULL or a live error.
        unsafe { error.as_ref() }.map_or(QUARK_OK, |error| error.error.kind().number())
    })
}

/// Returns the error's message, which is meant for humans. Valid until `quark_error_free`; an empty string
/// for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_error_message(error: *const quark_error_t) -> *const c_char {
    // SAFETY: quark.h requires NULL or a live error.
    boundary::value_or(c"".as_ptr(), || match unsafe { error.as_ref() } {
        Some(error) => error.message.as_ptr(),
        None => c"".as_ptr(),
    })
}

/// Returns whether the handler got the request: a `QUARK_DELIVERED_...` constant; 0 for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_error_delivered(error: *const quark_error_t) -> i32 {
    // SAFETY: quark.h requires NULL or a live error.
    boundary::value_or(0, || unsafe { error.as_ref() }.map_or(0, |error| error.error.delivered() as i32))
}

/// Returns whether the call may be retried without the risk of running it twice and with a chance of success;
/// false for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_error_retryable(error: *const quark_error_t) -> bool {
    // SAFETY: quark.h requires NULL or a live error.
    boundary::value_or(false, || unsafe { error.as_ref() }.is_some_and(|error| error.error.is_retryable()))
}

/// Returns, for `QUARK_NOT_OWNER`, the version of the refusing silo's view. Each silo numbers its own views,
/// in increasing order. 0 for other errors and for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_error_view_version(error: *const quark_error_t) -> u64 {
    boundary::value_or(0, || {
        // SAFETY: quark.h requires NULL or a live error.
        unsafe { error.as_ref() }.and_then(|error| error.error.view_version()).unwrap_or(0)
    })
}

/// Returns the machine-readable data that an actor attached to the error; usually empty. Valid until
/// `quark_error_free`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_error_data(error: *const quark_error_t) -> quark_bytes_view_t {
    boundary::value_or(quark_bytes_view_t::EMPTY, || {
        // SAFETY: quark.h requires NULL or a live error.
        unsafe { error.as_ref() }
            .map_or(quark_bytes_view_t::EMPTY, |error| quark_bytes_view_t::of(error.error.data()))
    })
}

/// Returns the error of the call that made an actor's method fail, also through further actors. You own it. NULL if
/// there is none.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_error_inner(error: *const quark_error_t) -> *mut quark_error_t {
    boundary::value_or(std::ptr::null_mut(), || {
        // SAFETY: quark.h requires NULL or a live error.
        let inner = unsafe { error.as_ref() }.and_then(|error| error.error.inner());
        inner.map_or(std::ptr::null_mut(), quark_error_t::new)
    })
}

/// Frees an error. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_error_free(error: *mut quark_error_t) {
    // SAFETY: quark.h requires NULL or an error that is not used again.
    boundary::value_or((), || drop(unsafe { pointer::take(error) }));
}

/// Returns the name of a status, for example `"TIMEOUT"`, or `"OK"` for `QUARK_OK`; NULL for an unknown
/// number. The string is static.
#[unsafe(no_mangle)]
pub extern "C" fn quark_status_name(status: quark_status_t) -> *const c_char {
    static NAMES: OnceLock<Vec<CString>> = OnceLock::new();
    boundary::value_or(std::ptr::null(), || {
        let names = NAMES.get_or_init(|| {
            std::iter::once("OK").chain(ErrorKind::ALL.iter().map(|kind| kind.code())).map(c_string).collect()
        });
        let name = usize::try_from(status).ok().and_then(|number| names.get(number));
        name.map_or(std::ptr::null(), |name| name.as_ptr())
    })
}

// The C constants must equal the numbers used by the core.
const _: () = {
    assert!(Delivered::No as i32 == QUARK_DELIVERED_NO);
    assert!(Delivered::Yes as i32 == QUARK_DELIVERED_YES);
    assert!(Delivered::Unknown as i32 == QUARK_DELIVERED_UNKNOWN);
    assert!(ErrorKind::InvalidArgument as i32 == QUARK_INVALID_ARGUMENT);
    assert!(ErrorKind::NotRunning as i32 == QUARK_NOT_RUNNING);
    assert!(ErrorKind::NoSilo as i32 == QUARK_NO_SILO);
    assert!(ErrorKind::Unreachable as i32 == QUARK_UNREACHABLE);
    assert!(ErrorKind::ConnectionLost as i32 == QUARK_CONNECTION_LOST);
    assert!(ErrorKind::Timeout as i32 == QUARK_TIMEOUT);
    assert!(ErrorKind::Cancelled as i32 == QUARK_CANCELLED);
    assert!(ErrorKind::Overloaded as i32 == QUARK_OVERLOADED);
    assert!(ErrorKind::PayloadTooLarge as i32 == QUARK_PAYLOAD_TOO_LARGE);
    assert!(ErrorKind::HandlerFailed as i32 == QUARK_HANDLER_FAILED);
    assert!(ErrorKind::NoHandler as i32 == QUARK_NO_HANDLER);
    assert!(ErrorKind::NotOwner as i32 == QUARK_NOT_OWNER);
    assert!(ErrorKind::MembershipUnavailable as i32 == QUARK_MEMBERSHIP_UNAVAILABLE);
    assert!(ErrorKind::Unauthenticated as i32 == QUARK_UNAUTHENTICATED);
    assert!(ErrorKind::Protocol as i32 == QUARK_PROTOCOL);
    assert!(ErrorKind::Internal as i32 == QUARK_INTERNAL);
    assert!(ErrorKind::IdInUse as i32 == QUARK_ID_IN_USE);
    assert!(ErrorKind::AddressInUse as i32 == QUARK_ADDRESS_IN_USE);
    assert!(ErrorKind::Isolated as i32 == QUARK_ISOLATED);
    assert!(ErrorKind::Incompatible as i32 == QUARK_INCOMPATIBLE);
    assert!(ErrorKind::Reentrant as i32 == QUARK_REENTRANT);
    assert!(ErrorKind::ActivationFailed as i32 == QUARK_ACTIVATION_FAILED);
    assert!(ErrorKind::Conflict as i32 == QUARK_CONFLICT);
    assert!(ErrorKind::StorageUnavailable as i32 == QUARK_STORAGE_UNAVAILABLE);
    assert!(ErrorKind::ALL.len() == 24);
};
