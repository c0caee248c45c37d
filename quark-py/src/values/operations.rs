//! Converts what Python passes for keys, messages and jobs.

use pyo3::prelude::*;
use pyo3::types::PyTuple;
use quark_actors::host::TaskSettings;
use quark_actors::messages::{Letter, MessageId};
use quark_core::host::RequestScope;
use quark_core::{Call, Caller, Envelope};

use crate::base::errors::OrRaise as _;
use crate::base::{args, buffer};
use crate::values::call_envelopes::{self, CallArguments};
use crate::values::start_options::Terms;

/// Names a message among the changes of its turn.
#[pyclass(frozen, module = "quark")]
pub(crate) struct Receipt(pub(crate) MessageId);

/// A `Letter` of Python: the arguments of a call, the terms of a job, and the `max_payload` of the process.
pub(crate) struct LetterFields<'py>(CallArguments<'py>, Option<Terms<'py>>, Option<usize>);

impl<'py> FromPyObject<'_, 'py> for LetterFields<'py> {
    type Error = PyErr;

    fn extract(given: Borrowed<'_, 'py, PyAny>) -> PyResult<Self> {
        const OF_CALL: usize = 8;
        let fields = given.cast::<PyTuple>()?;
        let terms = if fields.len() > OF_CALL { fields.get_item(OF_CALL)?.extract()? } else { None };
        let limit = if fields.len() > OF_CALL + 1 { fields.get_item(OF_CALL + 1)?.extract()? } else { None };
        Ok(Self(fields.get_slice(0, OF_CALL).extract()?, terms, limit))
    }
}

/// Raises an error for a name under which no task can be stored.
#[pyfunction]
pub(crate) fn check_task_name(name: &Bound<'_, PyAny>) -> PyResult<()> {
    TaskSettings::check_name("name", &args::text("name", name)?).or_raise(name.py())
}

/// Creates a letter whose author runs in `context`.
pub(crate) fn letter(
    LetterFields(message, terms, max_payload): LetterFields<'_>,
    context: Option<RequestScope>,
) -> PyResult<Letter> {
    let py = message.0.py();
    let envelope = call_envelopes::envelope(message, context.as_ref())?;
    let scope = match context {
        Some(context) if envelope.traceparent.is_empty() => context,
        context => {
            RequestScope::with_trace(context, &envelope.traceparent, &envelope.tracestate).or_raise(py)?
        }
    };
    let Envelope { actor_type, actor_id, method_name, payload, encoding, .. } = envelope;
    // A program that starts tasks may fork. A thread that releases a Python object then holds a lock that the child needs.
    let payload = buffer::unshared(payload);
    let letter = match terms.as_ref().is_some_and(Terms::is_task) {
        true if actor_id.is_empty() => Letter::encoded_task(actor_type, payload),
        true => Letter::encoded_task(actor_type, payload).id(actor_id),
        false => Letter::encoded((actor_type, actor_id), method_name, payload, encoding),
    };
    let letter = letter.in_scope(scope).max_payload(max_payload);
    let letter =
        terms.iter().filter_map(Terms::predecessor).fold(letter, |letter, job| letter.successor_of(&job));
    terms.iter().try_fold(letter, |letter, terms| Ok(letter.options(&terms.options()?)))
}

/// Converts the letters of a list. Most differ from the one before them only in their arguments, and are copies of that.
#[derive(Default)]
pub(crate) struct Letters<'py>(Option<(Bound<'py, PyTuple>, Letter)>);

impl<'py> Letters<'py> {
    /// Same as [`letter`] without a context.
    pub(crate) fn next(&mut self, fields: Bound<'py, PyTuple>) -> PyResult<Letter> {
        const PAYLOAD: usize = 3;
        let is_alike = |last: &Bound<'py, PyTuple>| {
            let mut pairs = last.iter_borrowed().zip(fields.iter_borrowed()).enumerate();
            last.len() == fields.len()
                && pairs.all(|(position, (old, new))| position == PAYLOAD || old.is(&*new))
        };
        if let Some((_, last)) = self.0.as_ref().filter(|(last, _)| is_alike(last)) {
            let payload = args::payload("payload", &fields.get_item(PAYLOAD)?)?;
            return Ok(last.clone().arguments(buffer::unshared(payload)));
        }
        let new = letter(fields.extract()?, None)?;
        Ok(self.0.insert((fields, new)).1.clone())
    }
}

/// Creates a call with the given key, or else with one that Quark makes.
pub(crate) fn keyed_call(caller: &Caller, envelope: Envelope, key: Option<String>) -> Call {
    let call = caller
        .call((envelope.actor_type, envelope.actor_id), envelope.method_name, envelope.payload)
        .encoding(envelope.encoding)
        .metadata(envelope.metadata)
        .correlation_id(envelope.correlation_id)
        .traceparent(envelope.traceparent)
        .tracestate(envelope.tracestate);
    match key {
        Some(key) => call.idempotency_key(key),
        None => call.retry(),
    }
}
