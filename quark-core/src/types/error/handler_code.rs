//! The codes with which a handler fails a request on purpose.

use super::{Error, Result};

/// A handler's own reason for a `HANDLER_FAILED`; see [`Error::of_handler`]. The names and numbers are gRPC's status codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(i32)]
pub enum HandlerCode {
    /// The operation was cancelled.
    Cancelled = 1,
    /// No other code fits.
    Unknown = 2,
    /// The request is wrong, whatever the state of the service.
    InvalidArgument = 3,
    /// The time ran out.
    DeadlineExceeded = 4,
    /// What the request names does not exist.
    NotFound = 5,
    /// What the request would create exists.
    AlreadyExists = 6,
    /// The caller may not do this.
    PermissionDenied = 7,
    /// A quota or some other resource is used up.
    ResourceExhausted = 8,
    /// The state of the service does not allow the request.
    FailedPrecondition = 9,
    /// The request lost against a concurrent one.
    Aborted = 10,
    /// The request goes beyond the valid range.
    OutOfRange = 11,
    /// The service has no such method.
    Unimplemented = 12,
    /// The service has a defect.
    Internal = 13,
    /// The service cannot answer now.
    Unavailable = 14,
    /// Data is lost or corrupt.
    DataLoss = 15,
    /// The request has no valid credentials.
    Unauthenticated = 16,
}

impl HandlerCode {
    /// Returns the code with this number; `None` for 0, which stands for no code, and for unknown numbers.
    #[must_use]
    pub fn from_number(number: i32) -> Option<Self> {
        const ALL: [HandlerCode; 16] = [
            HandlerCode::Cancelled,
            HandlerCode::Unknown,
            HandlerCode::InvalidArgument,
            HandlerCode::DeadlineExceeded,
            HandlerCode::NotFound,
            HandlerCode::AlreadyExists,
            HandlerCode::PermissionDenied,
            HandlerCode::ResourceExhausted,
            HandlerCode::FailedPrecondition,
            HandlerCode::Aborted,
            HandlerCode::OutOfRange,
            HandlerCode::Unimplemented,
            HandlerCode::Internal,
            HandlerCode::Unavailable,
            HandlerCode::DataLoss,
            HandlerCode::Unauthenticated,
        ];
        ALL.into_iter().find(|code| *code as i32 == number)
    }

    /// Returns the number of a code, and 0 for none.
    #[must_use]
    pub fn number_of(code: Option<Self>) -> i32 {
        code.map_or(0, |code| code as i32)
    }

    /// Returns true if the service is at fault rather than the request, as OpenTelemetry counts it.
    pub(super) fn is_fault_of_service(self) -> bool {
        use HandlerCode::{DataLoss, DeadlineExceeded, Internal, Unavailable, Unimplemented, Unknown};
        matches!(self, Unknown | DeadlineExceeded | Unimplemented | Internal | Unavailable | DataLoss)
    }
}

impl TryFrom<i32> for HandlerCode {
    type Error = Error;

    fn try_from(number: i32) -> Result<Self> {
        Self::from_number(number).ok_or_else(|| Error::invalid("handler_code", number, "must be 1 to 16"))
    }
}
