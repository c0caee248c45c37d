//! The size limit for messages sent to plain gRPC peers.

use std::sync::atomic::Ordering;

use super::Link;
use crate::types::envelope::Envelope;
use crate::types::error::{Error, ErrorKind};

/// The default message limit of gRPC libraries.
const DEFAULT_GRPC_MESSAGE_LIMIT: usize = 4 * 1024 * 1024;

/// The maximum size of the field `timeout_ms`, which is added when a request is sent.
const TIMEOUT_BYTES: usize = 11;

impl Link {
    /// Checks that the peer accepts a message of this size. Returns `None` if that depends on the peer's kind, which is
    /// not known yet.
    ///
    /// # Errors
    /// `PAYLOAD_TOO_LARGE`. On such a message, a plain peer would end the stream, and with it all other calls.
    pub(crate) fn check_message_size(&self, message: &Envelope) -> Option<Result<(), Error>> {
        // A plain peer's limit covers the whole message, not only the payload.
        let limit = self.max_payload.max(DEFAULT_GRPC_MESSAGE_LIMIT);
        if self.is_announced() || message.max_encoded_len() + TIMEOUT_BYTES <= limit {
            return Some(Ok(()));
        }
        if self.kind().is_none() && !self.seems_plain.load(Ordering::Acquire) {
            return None;
        }
        let length = message.encode().len() + TIMEOUT_BYTES;
        let message =
            format!("the message has {length} bytes with its names, a plain gRPC peer takes {limit}");
        Some(if length > limit { Err(Error::new(ErrorKind::PayloadTooLarge, message)) } else { Ok(()) })
    }
}
