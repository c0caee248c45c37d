//! The payloads of answers in parts. A *stream* here is one such answer, not a gRPC stream.

use bytes::Bytes;
use prost::Message;

use crate::types::error::{Delivered, Error, ErrorKind, HandlerCode, Result};

/// Added to the encoding of a call whose caller reads parts. Plain gRPC peers ignore it and answer in one piece.
pub(crate) const WANTS_PARTS: &str = ";parts";
/// The beginning of a reply that opens an answer in parts.
const OPENED_PREFIX: &[u8] = b"\0quark.parts.1\0";

pub(crate) fn encode(message: &impl Message) -> Bytes {
    message.encode_to_vec().into()
}

/// # Errors
/// `PROTOCOL` if the payload cannot be decoded.
pub(crate) fn decode<M: Message + Default>(payload: Bytes) -> Result<M> {
    M::decode(payload).map_err(|_| Error::new(ErrorKind::Protocol, "unreadable message about parts"))
}

/// The reply to the call itself: opens the stream and carries its first parts.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct StreamOpened {
    /// The stream id; 0 if the stream has already ended.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    /// The sending silo.
    #[prost(string, tag = "2")]
    pub silo: String,
    #[prost(message, optional, tag = "3")]
    pub next: Option<PartBatch>,
}

impl StreamOpened {
    pub(crate) fn to_payload(&self) -> Bytes {
        [OPENED_PREFIX, &self.encode_to_vec()].concat().into()
    }

    /// Reads a reply; `None` if its silo or handler does not support answers in parts.
    pub(crate) fn of_payload(payload: &Bytes) -> Option<Self> {
        payload
            .starts_with(OPENED_PREFIX)
            .then(|| Self::decode(payload.slice(OPENED_PREFIX.len()..)).ok())
            .flatten()
    }
}

/// The next parts, or the end of the stream. An empty batch makes the caller poll again.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PartBatch {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub parts: Vec<Bytes>,
    #[prost(message, optional, tag = "2")]
    pub end: Option<StreamEnd>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct StreamEnd {
    /// The reply, or the data of the error.
    #[prost(bytes = "bytes", tag = "1")]
    pub payload: Bytes,
    /// The error code; 0 on success.
    #[prost(int32, tag = "2")]
    pub error: i32,
    #[prost(string, tag = "3")]
    pub message: String,
    #[prost(int32, tag = "4")]
    pub handler_code: i32,
}

impl From<Result<Bytes>> for StreamEnd {
    fn from(result: Result<Bytes>) -> Self {
        match result {
            Ok(payload) => Self { payload, ..Self::default() },
            Err(error) => Self {
                payload: error.data().clone(),
                error: error.kind().number(),
                message: error.message().to_owned(),
                handler_code: HandlerCode::number_of(error.handler_code()),
            },
        }
    }
}

impl StreamEnd {
    /// Returns the reply, or the error. Unless the handler has given a code, the message gains the number of received parts.
    pub(crate) fn into_result(self, count: u64) -> Result<Bytes> {
        match self.error {
            0 => Ok(self.payload),
            number => {
                let kind = ErrorKind::from_number(number).unwrap_or(ErrorKind::Protocol);
                let message = match count {
                    0 => self.message,
                    _ if self.handler_code != 0 => self.message,
                    1 => format!("{} (after 1 part)", self.message),
                    _ => format!("{} (after {count} parts)", self.message),
                };
                let error =
                    Error::new(kind, message).with_data(self.payload).with_received_code(self.handler_code);
                // A part proves that the handler has run, whatever ended the stream.
                Err(if count == 0 {
                    error
                } else {
                    error.with_delivered(Delivered::Yes).with_retryable(false)
                })
            }
        }
    }
}

/// A caller's request about a stream: poll, keep-alive or close.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct StreamRequest {
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    /// The sequence number of the first part that the caller has not received.
    #[prost(uint64, tag = "2")]
    pub from: u64,
}
