//! Converts what Python passes for keys, messages and jobs.

use pyo3::prelude::*;
use pyo3::types::PyDict;
use quark_actors::messages::{Letter, MessageId, OperationOptions, Parameter};
use quark_core::host::RequestScope;
use quark_core::{Call, Caller, Envelope, Text};

use crate::args;
use crate::call_envelopes::{self, CallArguments};
use crate::errors::OrRaise as _;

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

/// Converts the settings that `quark._host.registration` passes.
pub(crate) fn options(settings: &Bound<'_, PyDict>) -> PyResult<OperationOptions> {
    /// Name, default, and whether it has sets.
    type Parameters = Vec<(String, Option<String>, bool)>;
    let parameter = |(name, default, has_sets)| Parameter { name: Text::from(name), default, has_sets };
    let mut options = OperationOptions::default();
    for (name, value) in settings.iter() {
        match name.extract::<String>()?.as_str() {
            "keep_keys" => options.keep_keys = args::time_span("keep_keys", &value)?,
            "give_up_after" => options.give_up_after = args::time_span("give_up_after", &value)?,
            "max_jobs" => options.max_jobs = value.extract().unwrap_or(usize::MAX),
            "overlap_saves" => options.overlap_saves = value.extract()?,
            "jobs" => options.jobs = value.extract::<Vec<String>>()?.into_iter().map(Text::from).collect(),
            "has_collections" => options.has_collections = value.extract()?,
            "logs" => {
                options.logs = Some(value.extract::<Vec<String>>()?.into_iter().map(Text::from).collect());
            }
            "parameters" => {
                for (method, parameters) in value.extract::<Vec<(String, Parameters)>>()? {
                    options.parameters.push((method.into(), parameters.into_iter().map(parameter).collect()));
                }
            }
            _ => {}
        }
    }
    Ok(options)
}
