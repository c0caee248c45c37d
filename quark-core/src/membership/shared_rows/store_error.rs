//! The error of a store, as far as the agent must understand it.

use std::fmt;

/// The connection is dropped after any error, because it does not recover from a timeout or a read-only replica.
#[derive(Debug)]
pub(in crate::membership) struct StoreError {
    message: String,
    is_permanent: bool,
    is_disconnect: bool,
}

pub(in crate::membership) type StoreResult<T> = Result<T, StoreError>;

impl StoreError {
    pub(in crate::membership) fn new(message: String, is_permanent: bool) -> Self {
        Self { message, is_permanent, is_disconnect: false }
    }

    pub(in crate::membership) fn timed_out() -> Self {
        Self::new("no answer in time".to_owned(), false)
    }

    pub(in crate::membership) fn with_disconnect(self, is_disconnect: bool) -> Self {
        Self { is_disconnect, ..self }
    }

    /// Returns true if retries are pointless, because the password, address, certificate or permissions are wrong.
    pub(super) fn is_permanent(&self) -> bool {
        self.is_permanent
    }

    /// Returns true if the connection was dropped, not refused.
    pub(super) fn is_disconnect(&self) -> bool {
        self.is_disconnect
    }
}

impl fmt::Display for StoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}
