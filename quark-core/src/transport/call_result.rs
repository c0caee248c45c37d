//! Delivery of a call's result to its caller, and the measured duration of the call.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::metrics::{Ending, Stopwatch};
use crate::telemetry::SiloMetrics;
use crate::telemetry::spans::{self, Span, SpanKind};
use crate::types::envelope::Envelope;
use crate::types::error::{Error, ErrorKind, Result, not_running};
use crate::types::names::INTERNAL_PREFIX;

/// Completes one call.
pub(crate) struct Completion {
    recipient: Recipient,
    /// `None` for calls to the local silo, which are measured as requests only, for Quark's internal calls and for
    /// forwarded requests.
    stopwatch: Option<Stopwatch>,
    /// Boxed twice to take only one word, because few calls have a span.
    span: Option<Box<Box<dyn Span>>>,
}

/// Receives the result of one call.
pub(crate) enum Recipient {
    /// Wakes a waiting future.
    Future(oneshot::Sender<Result<Box<Envelope>>>),
    /// Like `Future`, for a call that only waits for news. A stop does not wait for it.
    LongPoll(oneshot::Sender<Result<Box<Envelope>>>),
    /// Calls a function on the thread that ends the call. It must not block.
    Callback(Box<dyn FnOnce(Result<Bytes>) + Send>),
    /// Like `Callback`, but passes the whole response envelope.
    Response(Box<dyn FnOnce(Result<Box<Envelope>>) + Send>),
    /// Calls an [`Endings`] shared by many calls.
    Shared(SharedCompletion),
}

impl From<Recipient> for Completion {
    fn from(recipient: Recipient) -> Self {
        Self { recipient, stopwatch: None, span: None }
    }
}

impl Completion {
    pub(crate) fn is_long_poll(&self) -> bool {
        matches!(self.recipient, Recipient::LongPoll(_))
    }

    /// Measures the duration of the call.
    pub(crate) fn measure(&mut self, stopwatch: Stopwatch) {
        self.stopwatch = Some(stopwatch);
    }

    /// Begins the span of the call, if the program has set a tracer.
    pub(crate) fn begin_span(&mut self, metrics: &SiloMetrics, request: &mut Envelope) {
        self.span = begin_call_span(metrics, request).map(Box::new);
    }

    pub(crate) fn complete(self, result: Result<Box<Envelope>>) {
        self.complete_at(result, Instant::now);
    }

    /// Like [`complete`](Self::complete). `ended` returns the instant at which the call ended, and is called only for
    /// measured calls.
    pub(crate) fn complete_at(mut self, result: Result<Box<Envelope>>, ended: impl FnOnce() -> Instant) {
        if let Some(span) = self.span {
            match &result {
                Ok(response) if response.is_error => {
                    span.end(Envelope::clone(response).into_result().err().as_ref());
                }
                result => span.end(result.as_ref().err()),
            }
        }
        if let Some(stopwatch) = &mut self.stopwatch {
            stopwatch.end(ending_of(&result), ended());
        }
        match self.recipient {
            // The receiver is gone if the caller gave up.
            Recipient::Future(sender) | Recipient::LongPoll(sender) => drop(sender.send(result)),
            Recipient::Callback(call) => call(result.and_then(|mut response| response.take_result())),
            Recipient::Response(call) => call(result),
            Recipient::Shared(shared) => {
                shared.complete(result.and_then(|mut response| response.take_result()));
            }
        }
    }

    /// Records an error that is delivered to the caller by another path.
    pub(crate) fn refuse(self, error: &Error) {
        if let Some(span) = self.span {
            span.end(Some(error));
        }
        if let Some(mut stopwatch) = self.stopwatch {
            stopwatch.end(Ending::Error(error.kind()), Instant::now());
        }
    }
}

/// Begins the span of a call, if the program has set a tracer. Quark's internal calls get no span.
pub(crate) fn begin_call_span(metrics: &SiloMetrics, request: &mut Envelope) -> Option<Box<dyn Span>> {
    let tracer = metrics.tracer.get().filter(|_| !request.method_name.starts_with(INTERNAL_PREFIX))?;
    spans::begin(&**tracer, SpanKind::Client, request, true)
}

fn ending_of(result: &Result<Box<Envelope>>) -> Ending {
    match result {
        Err(error) => Ending::Error(error.kind()),
        Ok(response) if !response.is_error => Ending::Succeeded,
        Ok(response) => {
            let known = i32::try_from(response.error_code).ok().and_then(ErrorKind::from_number);
            match known.unwrap_or(ErrorKind::HandlerFailed) {
                ErrorKind::HandlerFailed if names_refusal(&response.response_payload) => Ending::Refused,
                kind => Ending::Error(kind),
            }
        }
    }
}

/// Returns true for the data of a refusal with a name, in the form that all languages share.
#[cold]
fn names_refusal(data: &[u8]) -> bool {
    type Members<'a> = std::collections::BTreeMap<&'a str, serde::de::IgnoredAny>;
    serde_json::from_slice::<Members<'_>>(data)
        .is_ok_and(|members| members.contains_key("type") && members.contains_key("fields"))
}

/// Receives the results of calls that were made together, exactly one for each call. Runs on the thread that
/// ends the call; must neither block nor panic. Implemented for functions and closures.
pub trait Endings: Send + Sync {
    /// The call that was made with `key` has ended.
    fn ended(self: Arc<Self>, key: usize, result: Result<Bytes>);
}

impl<F: Fn(usize, Result<Bytes>) + Send + Sync> Endings for F {
    fn ended(self: Arc<Self>, key: usize, result: Result<Bytes>) {
        self(key, result);
    }
}

/// Delivers one call's result to a shared [`Endings`]. If it is dropped before the call ends, the result is
/// `NOT_RUNNING`.
pub(crate) struct SharedCompletion {
    endings: Option<Arc<dyn Endings>>,
    key: usize,
}

impl SharedCompletion {
    pub(crate) fn new(endings: Arc<dyn Endings>, key: usize) -> Self {
        Self { endings: Some(endings), key }
    }

    fn complete(mut self, result: Result<Bytes>) {
        if let Some(endings) = self.endings.take() {
            endings.ended(self.key, result);
        }
    }
}

impl Drop for SharedCompletion {
    fn drop(&mut self) {
        if let Some(endings) = self.endings.take() {
            endings.ended(self.key, Err(not_running()));
        }
    }
}
