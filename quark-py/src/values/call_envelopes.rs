//! Creates envelopes from the arguments of calls.

use pyo3::exceptions::PyTypeError;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyMapping, PyString, PyTuple};
use quark_core::host::{self, RequestScope};
use quark_core::{Envelope, Metadata};

use crate::base::args;
use crate::base::errors::OrRaise as _;
use crate::base::interpreter_state::call_python;

/// Actor type, actor id, method, payload; and correlation id, traceparent, tracestate and encoding, if specified by
/// the call.
pub(crate) type CallArguments<'py> = (
    Bound<'py, PyAny>,
    Bound<'py, PyAny>,
    Bound<'py, PyAny>,
    Bound<'py, PyAny>,
    Option<Bound<'py, PyAny>>,
    Option<Bound<'py, PyAny>>,
    Option<Bound<'py, PyAny>>,
    Option<Bound<'py, PyAny>>,
);

/// Creates the envelope of a call that inherits `context`.
pub(crate) fn envelope(message: CallArguments<'_>, context: Option<&RequestScope>) -> PyResult<Envelope> {
    let (actor_type, actor_id, method, payload, correlation_id, traceparent, tracestate, encoding) = message;
    let mut envelope = request(&actor_type, &actor_id, &method, &payload)?;
    if let Some(correlation_id) = correlation_id {
        envelope.correlation_id = args::borrowed_text("correlation_id", &correlation_id)?.into();
    }
    if let Some(traceparent) = traceparent {
        envelope.traceparent = args::borrowed_text("traceparent", &traceparent)?.into();
    }
    if let Some(tracestate) = tracestate {
        envelope.tracestate = args::borrowed_text("tracestate", &tracestate)?.into();
    }
    if let Some(encoding) = encoding {
        envelope.encoding = args::borrowed_text("encoding", &encoding)?.into();
        envelope.to_actor = !encoding.is_exact_instance_of::<PyString>()
            && encoding.hasattr(intern!(encoding.py(), "is_of_proxy"))?;
    }
    ensure_trace(&mut envelope, context);
    Ok(envelope)
}

/// Gives an envelope its metadata, if the call has any: a mapping of strings, or their pairs.
pub(crate) fn set_metadata(envelope: &mut Envelope, given: Option<&Bound<'_, PyAny>>) -> PyResult<()> {
    let Some(given) = given else { return Ok(()) };
    let wrong = || args::wrong_type_of_secret("metadata", given, "a mapping of str to str, or pairs of str");
    let is_mapping = given.is_instance_of::<PyMapping>();
    let pairs = if is_mapping { call_python(&given.getattr("items")?, ())? } else { given.clone() };
    let mut metadata = Metadata::default();
    for pair in args::items("metadata", &pairs, "").map_err(|_| wrong())? {
        let (key, value): (Bound<'_, PyAny>, Bound<'_, PyAny>) = pair?.extract().map_err(|_| wrong())?;
        let key = args::borrowed_text("metadata", &key)?;
        if !value.is_instance_of::<PyString>() {
            return Err(args::wrong_type_of_secret(&format!("metadata[{key:?}]"), &value, "str"));
        }
        metadata = metadata.with(key, args::borrowed_text("metadata", &value)?).or_raise(given.py())?;
    }
    envelope.metadata = metadata;
    Ok(())
}

/// Creates the envelopes of several calls, which are tuples of actor type, actor id, method and optionally
/// payload. The error for a wrong type names the index of the call.
pub(crate) fn envelopes(calls: &Bound<'_, PyAny>, context: Option<&RequestScope>) -> PyResult<Vec<Envelope>> {
    let mut envelopes = Vec::with_capacity(calls.len().unwrap_or(0));
    let empty = PyBytes::new(calls.py(), b"").into_any();
    for (index, call) in args::items("calls", calls, "an iterable of tuples")?.enumerate() {
        let call = call?;
        let shape_error = || {
            let wanted = "a tuple (actor_type, actor_id, method) or (actor_type, actor_id, method, payload)";
            match call.cast::<PyTuple>() {
                Ok(tuple) => PyTypeError::new_err(format!(
                    "calls[{index}] has {} items: must be {wanted}",
                    tuple.len()
                )),
                Err(_) => args::wrong_type(&format!("calls[{index}]"), &call, wanted),
            }
        };
        let call = call.cast::<PyTuple>().map_err(|_| shape_error())?;
        let named = |error: PyErr| match error.is_instance_of::<PyTypeError>(calls.py()) {
            true => PyTypeError::new_err(format!("calls[{index}]: {}", error.value(calls.py()))),
            false => error,
        };
        let mut parts = call.iter();
        let (Some(actor_type), Some(actor_id), Some(method)) = (parts.next(), parts.next(), parts.next())
        else {
            return Err(shape_error());
        };
        let payload = parts.next().unwrap_or_else(|| empty.clone());
        if parts.next().is_some() {
            return Err(shape_error());
        }
        let mut envelope = request(&actor_type, &actor_id, &method, &payload).map_err(named)?;
        ensure_trace(&mut envelope, context);
        envelopes.push(envelope);
    }
    Ok(envelopes)
}

fn request(
    actor_type: &Bound<'_, PyAny>,
    actor_id: &Bound<'_, PyAny>,
    method: &Bound<'_, PyAny>,
    payload: &Bound<'_, PyAny>,
) -> PyResult<Envelope> {
    Ok(Envelope::request(
        args::borrowed_text("actor_type", actor_type)?,
        args::borrowed_text("actor_id", actor_id)?,
        args::borrowed_text("method", method)?,
        args::payload("payload", payload)?,
    ))
}

/// Starts a new trace if the call neither specifies nor inherits one.
fn ensure_trace(envelope: &mut Envelope, context: Option<&RequestScope>) {
    if envelope.traceparent.is_empty() && context.is_none_or(|context| !context.has_trace()) {
        envelope.traceparent = host::new_traceparent();
    }
}
