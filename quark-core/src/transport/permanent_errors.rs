//! The connection errors that fail queued requests at once, because dialling again would not help.

use crate::types::error::{Error, ErrorKind};

/// Returns `true` if reconnecting is useless.
pub(crate) fn is_permanent(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Incompatible | ErrorKind::Unauthenticated)
}
