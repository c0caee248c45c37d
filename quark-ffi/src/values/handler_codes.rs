//! The codes with which a handler fails a request on purpose.

use quark_core::HandlerCode;

use crate::base::boundary;
use crate::base::status::quark_error_t;

/// A handler's own reason for a `QUARK_HANDLER_FAILED`; see `quark_request_fail_with`. The names and numbers are gRPC's
/// status codes.
pub type quark_handler_code_t = i32;

/// The operation was cancelled.
pub const QUARK_CODE_CANCELLED: quark_handler_code_t = 1;
/// No other code fits.
pub const QUARK_CODE_UNKNOWN: quark_handler_code_t = 2;
/// The request is wrong, whatever the state of the service.
pub const QUARK_CODE_INVALID_ARGUMENT: quark_handler_code_t = 3;
/// The time ran out.
pub const QUARK_CODE_DEADLINE_EXCEEDED: quark_handler_code_t = 4;
/// What the request names does not exist.
pub const QUARK_CODE_NOT_FOUND: quark_handler_code_t = 5;
/// What the request would create exists.
pub const QUARK_CODE_ALREADY_EXISTS: quark_handler_code_t = 6;
/// The caller may not do this.
pub const QUARK_CODE_PERMISSION_DENIED: quark_handler_code_t = 7;
/// A quota or some other resource is used up.
pub const QUARK_CODE_RESOURCE_EXHAUSTED: quark_handler_code_t = 8;
/// The state of the service does not allow the request.
pub const QUARK_CODE_FAILED_PRECONDITION: quark_handler_code_t = 9;
/// The request lost against a concurrent one.
pub const QUARK_CODE_ABORTED: quark_handler_code_t = 10;
/// The request goes beyond the valid range.
pub const QUARK_CODE_OUT_OF_RANGE: quark_handler_code_t = 11;
/// The service has no such method.
pub const QUARK_CODE_UNIMPLEMENTED: quark_handler_code_t = 12;
/// The service has a defect.
pub const QUARK_CODE_INTERNAL: quark_handler_code_t = 13;
/// The service cannot answer now.
pub const QUARK_CODE_UNAVAILABLE: quark_handler_code_t = 14;
/// Data is lost or corrupt.
pub const QUARK_CODE_DATA_LOSS: quark_handler_code_t = 15;
/// The request has no valid credentials.
pub const QUARK_CODE_UNAUTHENTICATED: quark_handler_code_t = 16;

/// Returns the code that the handler has given to its failure; 0 if there is none, and for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_error_handler_code(error: *const quark_error_t) -> quark_handler_code_t {
    boundary::value_or(0, || {
        // SAFETY: quark.h requires NULL or a live error.
        HandlerCode::number_of(unsafe { error.as_ref() }.and_then(|error| error.error().handler_code()))
    })
}
