//! Converts what Python passes for keys, messages and jobs.

use pyo3::prelude::*;
use quark_actors::messages::{Letter, MessageId};
use quark_core::host::RequestScope;
use quark_core::{Call, Caller, Envelope};

use crate::base::errors::OrRaise as _;
use crate::values::call_envelopes::{self, CallArguments};

/// Names a message among the changes of its turn.
#[pyclass(frozen, module = "quark")]
pub(crate) struct Receipt(pub(crate) MessageId);

/// Creates a letter whose author runs in `context`.
pub(crate) fn letter(message: CallArguments<'_>, context: Option<RequestScope>) -> PyResult<Letter> {
    let py = message.0.py();
    let envelope = call_envelopes::envelope(message, context.as_ref())?;
    let scope = match context {
        Some(context) if envelope.traceparent.is_empty() => context,
        context => {
            RequestScope::with_trace(context, &envelope.traceparent, &envelope.tracestate).or_raise(py)?
        }
    };
    let to = (envelope.actor_type, envelope.actor_id);
    Ok(Letter::encoded(to, envelope.method_name, envelope.payload, envelope.encoding).in_scope(scope))
}

/// Creates a call with the given key, or else with one that Quark makes.
pub(crate) fn keyed_call(caller: &Caller, envelope: Envelope, key: Option<String>) -> Call {
    let call = caller
        .call((envelope.actor_type, envelope.actor_id), envelope.method_name, envelope.payload)
        .encoding(envelope.encoding)
        .correlation_id(envelope.correlation_id)
        .traceparent(envelope.traceparent)
        .tracestate(envelope.tracestate);
    match key {
        Some(key) => call.idempotency_key(key),
        None => call.retry(),
    }
}
