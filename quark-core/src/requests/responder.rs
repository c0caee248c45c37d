//! The return path of a response: [`ReplySink`] takes it, and [`Responder`] is the right to send it, once.
//!
//! Independent of the transport and the inbox.

use std::sync::Arc;

use bytes::Bytes;

use crate::requests::admission::Admission;
use crate::requests::answers_in_parts::AnswerInParts;
use crate::requests::request::Request;
use crate::telemetry::SiloMetrics;
use crate::types::envelope::{Envelope, Text};
use crate::types::error::{Delivered, Error, ErrorKind, Result};
use crate::types::names::SiloId;

/// Receives the responses: the link that delivered the request, or the table of pending calls for a local call.
pub(crate) trait ReplySink: Send + Sync {
    /// Returns the silo or client at the other end.
    fn silo(&self) -> &SiloId;
    /// Returns the metrics of the silo that received the request.
    fn metrics(&self) -> &Arc<SiloMetrics>;
    /// Takes the response to the request received with this token.
    fn answer(self: Arc<Self>, token: u64, response: Box<Envelope>);
    /// Answers with an error in the handler's place.
    fn fail_early(self: Arc<Self>, token: u64, mut head: Box<Envelope>, error: Error) {
        head.set_result(Err(error));
        self.answer(token, head);
    }
    /// Returns true if the caller sends returned requests again.
    fn takes_returns(&self) -> bool;
    /// Returns true if TLS is used and the other end has no certificate.
    fn is_anonymous(&self) -> bool;
    /// Returns a request to its caller, which sends it again. If the caller cannot do so, the request is forwarded, or
    /// fails with this error.
    fn give_back(self: Arc<Self>, request: Request, error: Error);
    /// Returns the largest payload of a response, in bytes.
    fn max_payload(&self) -> usize;
    /// Returns true if responses must repeat the names of actor and method.
    fn repeats_names(&self) -> bool;
    /// Returns true if the caller of an unanswered request gave up or cannot be reached any more.
    fn is_abandoned(&self, token: u64, message_id: &str) -> bool;
    /// Registers a callback that runs when the request is abandoned. The callback is dropped uncalled if the request is
    /// answered first.
    fn on_abandoned(&self, token: u64, message_id: &str, then: Box<dyn FnOnce() + Send>);
    /// Removes the callback registered by [`on_abandoned`](Self::on_abandoned).
    fn unwatch(&self, message_id: &str);
    /// Returns this sink as an [`AnswerInParts`]; `None` if the caller expects a single reply.
    fn in_parts(self: Arc<Self>) -> Option<Arc<AnswerInParts>> {
        None
    }
}

/// The return path of one response.
#[derive(Clone)]
pub(crate) struct ReplyRoute {
    pub(super) sink: Arc<dyn ReplySink>,
    pub(super) token: u64,
}

impl ReplyRoute {
    /// For sinks that identify requests by message id.
    pub(crate) fn new(sink: Arc<dyn ReplySink>) -> Self {
        Self { sink, token: 0 }
    }

    pub(crate) fn sink(&self) -> &dyn ReplySink {
        &*self.sink
    }

    pub(crate) fn answer(&self, response: Box<Envelope>) {
        self.sink.clone().answer(self.token, response);
    }

    pub(crate) fn is_abandoned(&self, message_id: &str) -> bool {
        self.sink.is_abandoned(self.token, message_id)
    }

    pub(crate) fn on_abandoned(&self, message_id: &str, then: Box<dyn FnOnce() + Send>) {
        self.sink.on_abandoned(self.token, message_id, then);
    }

    /// For sinks that identify requests by token.
    pub(crate) fn with_token(sink: Arc<dyn ReplySink>, token: u64) -> Self {
        Self { sink, token }
    }
}

/// The right to respond to one request. If it is dropped unused, the call fails. `None` after use.
pub(crate) struct Responder(Option<PendingReply>);

struct PendingReply {
    reply_route: ReplyRoute,
    /// The response without its payload.
    head: Box<Envelope>,
    admission: Option<Admission>,
}

impl Responder {
    pub(super) fn new(reply_route: ReplyRoute, head: Box<Envelope>, admission: Option<Admission>) -> Self {
        Self(Some(PendingReply { reply_route, head, admission }))
    }

    /// Registers a callback that runs if the caller gives up.
    pub(crate) fn on_abandoned(&self, then: Box<dyn FnOnce() + Send>) {
        if let Some(PendingReply { reply_route, head, .. }) = &self.0 {
            reply_route.sink.on_abandoned(reply_route.token, &head.message_id, then);
        }
    }

    /// Sends the response.
    ///
    /// # Errors
    /// `PAYLOAD_TOO_LARGE`, which the caller gets too.
    pub(crate) fn respond(mut self, result: Result<Bytes>) -> Result<()> {
        let Some(PendingReply { reply_route, mut head, admission }) = self.0.take() else { return Ok(()) };
        let limit = reply_route.sink.max_payload();
        let refused = match &result {
            Ok(payload) if payload.len() > limit => {
                Some(payload_too_large("reply", payload.len(), limit).with_delivered(Delivered::Yes))
            }
            _ => None,
        };
        let result = refused.clone().map_or(result, Err);
        // Released before the response is sent, so that there is capacity for the caller's next request.
        if let Some(admission) = admission {
            admission.end(result.as_ref().err());
        }
        head.set_result(result);
        reply_route.sink.answer(reply_route.token, head);
        refused.map_or(Ok(()), Err)
    }

    /// Sends the response of the silo to which the request was forwarded. If that silo returns the request, this silo
    /// returns it to the caller.
    pub(crate) fn pass_back(mut self, response: Result<Box<Envelope>>) {
        match response {
            Ok(mut returned) if returned.returned => {
                let Some(PendingReply { reply_route, head, .. }) = self.0.take() else { return };
                let sink = reply_route.sink;
                if !sink.takes_returns() {
                    let mut head = head;
                    // The caller cannot resend the request, so it gets the error without the request's payload.
                    head.set_result(returned.into_result().map_err(|error| error.with_data(Bytes::new())));
                    return sink.answer(reply_route.token, head);
                }
                returned.message_id.clone_from(&head.message_id);
                returned.hop_count = 0;
                if returned.origin == sink.silo().as_str() {
                    returned.origin.clear();
                }
                sink.answer(reply_route.token, returned);
            }
            response => drop(self.respond(response.and_then(|mut response| response.take_result()))),
        }
    }

    /// Sends the outcome of a handler. Errors of any kind become `HANDLER_FAILED`.
    ///
    /// # Errors
    /// `PAYLOAD_TOO_LARGE`, which the caller gets too.
    pub(crate) fn respond_as_handler(self, result: Result<Bytes>) -> Result<()> {
        self.respond(result.map_err(|error| match error.kind() {
            ErrorKind::HandlerFailed => error.without_received_code(),
            // The error of a call made by the handler. Its delivery state concerns that call, not this request.
            _ => Error::new(ErrorKind::HandlerFailed, error.to_string()),
        }))
    }
}

impl Drop for Responder {
    fn drop(&mut self) {
        if self.0.is_some() {
            let _ = Self(self.0.take()).respond(Err(dropped_error()));
        }
    }
}

/// Reports the failure of a one-way request that its handler has consumed.
pub(crate) struct FailureReporter {
    metrics: Arc<SiloMetrics>,
    actor_type: Text,
    actor_id: Text,
    method: Text,
}

impl FailureReporter {
    pub(super) fn new(reply_route: &ReplyRoute, request: &Envelope) -> Self {
        Self {
            metrics: reply_route.sink.metrics().clone(),
            actor_type: request.actor_type.clone(),
            actor_id: request.actor_id.clone(),
            method: request.method_name.clone(),
        }
    }

    pub(crate) fn report(&self, error: &Error) {
        self.metrics.unawaited.report(&self.actor_type, &self.actor_id, &self.method, error);
    }
}

pub(super) fn dropped_error() -> Error {
    Error::new(ErrorKind::HandlerFailed, "the request was dropped without an answer")
}

/// Creates a `PAYLOAD_TOO_LARGE` error with both sizes.
pub(crate) fn payload_too_large(what: &str, size: usize, limit: usize) -> Error {
    Error::new(ErrorKind::PayloadTooLarge, format!("the {what} has {size} bytes, the limit is {limit}"))
}
