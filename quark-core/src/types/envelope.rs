//! The envelope: one message, with every field of the wire contract. Encoding lives in the transport.
//!
//! The caller creates a request, the pending table assigns its id, the link sets the time left, and
//! [`Envelope::into_response`] turns it into the response.

use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use compact_str::CompactString;

use crate::types::error::{Delivered, Error, ErrorKind, HandlerCode, Result, truncated};
use crate::types::metadata::Metadata;
use crate::types::names::SiloId;
use crate::types::shaped;

/// A string in an envelope; short ones are stored inline, without allocation.
pub type Text = CompactString;

/// The kind of a message. Peers that do not announce themselves leave it unspecified; it then follows from the
/// direction of the message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[repr(i32)]
pub enum EnvelopeKind {
    /// Not specified.
    #[default]
    Unspecified = 0,
    /// A request, possibly one-way.
    Request = 1,
    /// The response to a request.
    Response = 2,
    /// A control message of the link; `method_name` says which.
    Control = 3,
}

impl EnvelopeKind {
    /// Returns the kind with this number, if known.
    #[must_use]
    pub const fn from_number(number: i32) -> Option<Self> {
        match number {
            0 => Some(Self::Unspecified),
            1 => Some(Self::Request),
            2 => Some(Self::Response),
            3 => Some(Self::Control),
            _ => None,
        }
    }
}

/// One message. As on the wire, an empty string or 0 means that a field is absent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Envelope {
    /// Opaque, at most 64 bytes, unique per sender. Assigned when the message is sent unless the sender chose one.
    pub message_id: Text,
    /// The actor's id.
    pub actor_id: Text,
    /// The actor's type.
    pub actor_type: Text,
    /// The method.
    pub method_name: Text,
    /// The request's arguments, opaque to Quark.
    pub payload: Bytes,
    /// Correlates messages of one operation; a response repeats it.
    pub correlation_id: Text,
    /// Creation time in Unix milliseconds, UTC, accurate to a few milliseconds. Informational only.
    pub timestamp: i64,
    /// The reply's payload, which may be empty.
    pub response_payload: Bytes,
    /// True for an error response.
    pub is_error: bool,
    /// The error's message.
    pub error_message: Text,
    /// Request, response or control.
    pub kind: EnvelopeKind,
    /// Milliseconds left until the deadline at the time of sending; 0 if not specified.
    pub timeout_ms: u64,
    /// True if no response is expected.
    pub one_way: bool,
    /// The number of the error's [`ErrorKind`]; 0 from peers without error codes.
    pub error_code: u32,
    /// Errors only: tells whether the handler got the request.
    pub delivered: Option<Delivered>,
    /// Number of times the request was forwarded.
    pub hop_count: u32,
    /// The silo or client that made the request, if another silo forwarded it; see
    /// [`Request::caller`](crate::Request::caller).
    pub origin: Text,
    /// W3C Trace Context.
    pub traceparent: Text,
    /// The version of the view that the sender used to choose the target; in an error response, the target's own view
    /// version.
    pub view_version: u64,
    /// True if the target was not chosen by the ring: any silo that serves the type may handle the request.
    pub anywhere: bool,
    /// Errors only: the call can be repeated without the risk of running twice.
    pub retryable: bool,
    /// W3C Trace Context: vendor data that accompanies `traceparent`.
    pub tracestate: Text,
    /// The turns of actors that wait for the reply, one per line.
    pub chain: Text,
    /// The encoding of the payloads; empty if the method defines it.
    pub encoding: Text,
    /// True for the call of a job's step, which the job may repeat for days.
    pub of_step: bool,
    /// True for a request through the proxy of an actor, which no fallback handler gets.
    pub to_actor: bool,
    /// Errors only: the number of the [`HandlerCode`]; 0 if the handler has given none.
    pub handler_code: i32,
    /// Requests only: strings that the caller sends beside the payload.
    pub metadata: Metadata,
    /// True for an error response that returns the request, which its caller may send again.
    pub(crate) returned: bool,
    /// True for an error response with which an actor declines the request on purpose.
    pub(crate) refused: bool,
    /// The silo that the caller chose, overriding placement. Not sent over the wire.
    pub(crate) target: Option<Box<SiloId>>,
    /// Payload bytes that the link transferred in separate parts before this message. For an oversized message from a
    /// plain peer: its length before it was truncated.
    pub(crate) parts_bytes: u64,
    /// The shape of the payload, while it travels beside it; see [`set_shape_aside`](Self::set_shape_aside).
    pub(crate) shape: Option<Box<Bytes>>,
}

impl Envelope {
    /// Creates a request with the current time.
    #[must_use]
    pub fn request(
        actor_type: impl Into<Text>,
        actor_id: impl Into<Text>,
        method_name: impl Into<Text>,
        payload: impl Into<Bytes>,
    ) -> Self {
        Self {
            actor_type: actor_type.into(),
            actor_id: actor_id.into(),
            method_name: method_name.into(),
            payload: payload.into(),
            timestamp: unix_millis(),
            kind: EnvelopeKind::Request,
            ..Self::default()
        }
    }

    /// Sets the message id, which must be unique among the sender's messages in flight.
    #[must_use]
    pub fn with_message_id(mut self, id: impl Into<Text>) -> Self {
        self.message_id = id.into();
        self
    }

    /// Sets the correlation id.
    #[must_use]
    pub fn with_correlation_id(mut self, id: impl Into<Text>) -> Self {
        self.correlation_id = id.into();
        self
    }

    /// Sets the W3C traceparent.
    #[must_use]
    pub fn with_traceparent(mut self, traceparent: impl Into<Text>) -> Self {
        self.traceparent = traceparent.into();
        self
    }

    /// Makes the message one-way.
    #[must_use]
    pub fn one_way(mut self) -> Self {
        self.one_way = true;
        self
    }

    /// Removes the shape from the payload, and returns it. A request that names no encoding consists of the caller's own bytes.
    #[inline]
    pub(crate) fn take_shape(&mut self) -> Option<Bytes> {
        let shape = shaped::split(&self.payload).0?;
        let encoding = self.encoding.split(';').next().filter(|encoding| !encoding.is_empty())?;
        let shape = shaped::is_possible_in(encoding).then(|| self.payload.slice_ref(shape))?;
        self.payload = shaped::into_data(std::mem::take(&mut self.payload));
        Some(shape)
    }

    /// Moves the shape into a field that plain gRPC peers ignore. Waiting to learn the peer's kind instead would delay the first call
    /// of a plain one, which may send nothing before its first answer.
    pub(crate) fn set_shape_aside(&mut self) {
        if let Some(shape) = self.take_shape() {
            self.shape = Some(Box::new(shape));
        }
    }

    /// Undoes [`set_shape_aside`](Self::set_shape_aside).
    #[inline]
    pub(crate) fn put_shape_back(&mut self) {
        if let Some(shape) = self.shape.take() {
            self.payload = shaped::join(&shape, &self.payload);
        }
    }

    /// Converts this request into the response that returns it to its caller.
    pub(crate) fn give_back(&mut self, error: &Error) {
        self.kind = EnvelopeKind::Response;
        self.response_payload = std::mem::take(&mut self.payload);
        self.is_error = true;
        self.error_message = truncated(error.message());
        self.error_code = error.kind().number().unsigned_abs();
        self.delivered = Some(Delivered::No);
        self.retryable = true;
        self.view_version = error.view_version().unwrap_or(0);
        self.returned = true;
    }

    /// Converts a response made by [`give_back`](Self::give_back) into the request again.
    pub(crate) fn take_back(&mut self) {
        self.kind = EnvelopeKind::Request;
        self.payload = std::mem::take(&mut self.response_payload);
        self.is_error = false;
        self.error_message.clear();
        self.error_code = 0;
        self.delivered = None;
        self.retryable = false;
        self.view_version = 0;
        self.parts_bytes = 0;
        self.returned = false;
    }

    /// Converts this request into its response, keeping the ids that tie the two together.
    #[must_use]
    pub fn into_response(mut self, result: Result<Bytes>) -> Self {
        self.respond(result);
        self
    }

    /// Converts this request into its response in place.
    pub(crate) fn respond(&mut self, result: Result<Bytes>) {
        self.payload.clear();
        self.timeout_ms = 0;
        self.one_way = false;
        self.hop_count = 0;
        self.origin.clear();
        self.traceparent.clear();
        self.tracestate.clear();
        self.chain.clear();
        self.encoding.clear();
        self.of_step = false;
        self.to_actor = false;
        self.handler_code = 0;
        self.metadata.0.clear();
        self.returned = false;
        self.refused = false;
        self.target = None;
        self.view_version = 0;
        self.anywhere = false;
        self.parts_bytes = 0;
        self.shape = None;
        self.error_message.clear();
        self.error_code = 0;
        self.delivered = None;
        self.retryable = false;
        self.set_result(result);
    }

    /// Completes a response that has only ids and names so far.
    #[inline]
    pub(crate) fn set_result(&mut self, result: Result<Bytes>) {
        self.timestamp = unix_millis();
        self.kind = EnvelopeKind::Response;
        self.is_error = result.is_err();
        match result {
            Ok(payload) => self.response_payload = payload,
            Err(error) => {
                self.response_payload = error.data().clone();
                self.error_message = truncated(error.message());
                self.error_code = error.kind().number().unsigned_abs();
                self.delivered = Some(error.delivered());
                self.retryable = error.is_retryable();
                self.refused = error.is_explicit_refusal();
                self.handler_code = HandlerCode::number_of(error.handler_code());
                self.view_version = error.view_version().unwrap_or(0);
            }
        }
    }

    /// Returns the reply, or the error that the response carries. An error without a code, from a plain gRPC peer, becomes
    /// `HANDLER_FAILED`.
    ///
    /// # Errors
    /// The error that the response carries.
    pub fn into_result(mut self) -> Result<Bytes> {
        self.take_result()
    }

    /// Same as [`into_result`](Self::into_result), moving the result out of the envelope.
    #[inline]
    pub(crate) fn take_result(&mut self) -> Result<Bytes> {
        if !self.is_error {
            return Ok(std::mem::take(&mut self.response_payload));
        }
        let kind = match self.error_code {
            0 => ErrorKind::HandlerFailed,
            code => i32::try_from(code).ok().and_then(ErrorKind::from_number).unwrap_or(ErrorKind::Protocol),
        };
        let error =
            Error::new(kind, std::mem::take(&mut self.error_message)).with_view_version(self.view_version);
        let error =
            error.with_data(std::mem::take(&mut self.response_payload)).with_explicit_refusal(self.refused);
        let error = error.with_received_code(self.handler_code);
        match self.delivered {
            Some(delivered) => Err(error.with_delivered(delivered).with_retryable(self.retryable)),
            None => Err(error),
        }
    }

    /// Returns the number of bytes that count against the payload limit.
    #[must_use]
    pub fn payload_len(&self) -> usize {
        self.payload.len() + self.response_payload.len()
    }
}

/// Returns the current time in Unix milliseconds. On Linux it is the coarse clock, which lags by a few milliseconds and
/// costs a fifth of the precise one; every message is stamped with it.
pub(crate) fn unix_millis() -> i64 {
    #[cfg(target_os = "linux")]
    if let Ok(now) = nix::time::clock_gettime(nix::time::ClockId::CLOCK_REALTIME_COARSE) {
        return now.tv_sec().saturating_mul(1000).saturating_add(now.tv_nsec() / 1_000_000);
    }
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(now.as_millis()).unwrap_or(i64::MAX)
}

/// An actor, identified by type and id.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Actor {
    /// The type.
    pub actor_type: Text,
    /// The id.
    pub actor_id: Text,
}

impl<T: Into<Text>, I: Into<Text>> From<(T, I)> for Actor {
    #[inline]
    fn from((actor_type, actor_id): (T, I)) -> Self {
        Self { actor_type: actor_type.into(), actor_id: actor_id.into() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_repeats_ids_and_carries_the_reply() {
        let request =
            Envelope::request("Counter", "42", "add", "1").with_message_id("m").with_correlation_id("c");
        let response = request.into_response(Ok(Bytes::new()));
        assert_eq!((response.message_id.as_str(), response.correlation_id.as_str()), ("m", "c"));
        assert_eq!(response.kind, EnvelopeKind::Response);
        assert_eq!(response.into_result().unwrap(), Bytes::new());
    }

    #[test]
    fn a_response_clears_all_other_fields_of_the_request() {
        let mut request = Envelope::request("T", "1", "m", "x").with_message_id("m").with_correlation_id("c");
        let plain = request.clone().into_response(Ok(Bytes::from_static(b"y")));
        let refused = request.clone().into_response(Err(Error::new(ErrorKind::NoHandler, "no")));
        request = Envelope {
            response_payload: Bytes::from_static(b"z"),
            is_error: true,
            error_message: "e".into(),
            timeout_ms: 1,
            one_way: true,
            error_code: 3,
            delivered: Some(Delivered::Yes),
            hop_count: 1,
            origin: "o".into(),
            traceparent: "t".into(),
            tracestate: "s".into(),
            chain: "h".into(),
            encoding: "json".into(),
            returned: true,
            refused: true,
            of_step: true,
            to_actor: true,
            handler_code: 5,
            metadata: Metadata::default().with("k", "v").unwrap(),
            target: Some(Box::new("a".parse().unwrap())),
            view_version: 4,
            anywhere: true,
            retryable: true,
            parts_bytes: 5,
            shape: Some(Box::new(Bytes::from_static(b"{}"))),
            ..request
        };
        for (expected, result) in
            [(plain, Ok(Bytes::from_static(b"y"))), (refused, Err(Error::new(ErrorKind::NoHandler, "no")))]
        {
            let response =
                Envelope { timestamp: expected.timestamp, ..request.clone().into_response(result) };
            assert_eq!(response, expected);
        }
    }

    #[test]
    fn only_a_request_that_names_a_typed_encoding_has_a_shape() {
        let value = shaped::join(b"{}", b"[1]");
        for (encoding, sent) in
            [("json", &b"[1]"[..]), ("json;parts", b"[1]"), ("raw", &value), (";parts", &value)]
        {
            let mut request =
                Envelope { encoding: encoding.into(), ..Envelope::request("T", "1", "m", value.clone()) };
            request.set_shape_aside();
            assert_eq!(request.payload, sent);
            request.put_shape_back();
            assert_eq!(request.payload, value);
        }
    }

    #[test]
    fn an_error_survives_the_round_trip() {
        for kind in ErrorKind::ALL {
            let error = Error::new(*kind, "no").with_delivered(Delivered::Yes).with_retryable(true);
            let error = error.with_view_version(7).with_data("more").with_received_code(5);
            let response = Envelope::request("T", "1", "", "").into_response(Err(error.clone()));
            assert_eq!(response.into_result().unwrap_err(), error);
        }
    }

    #[test]
    fn an_error_without_code_is_a_failed_handler() {
        let plain = Envelope { is_error: true, error_message: "oops".into(), ..Envelope::default() };
        let error = plain.into_result().unwrap_err();
        assert_eq!((error.kind(), error.delivered()), (ErrorKind::HandlerFailed, Delivered::Yes));
    }
}
