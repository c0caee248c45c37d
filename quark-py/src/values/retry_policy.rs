//! Converts and checks the values of `quark.Retry` and `quark.RetryLater`.

use std::time::Duration;

use pyo3::prelude::*;
use pyo3::types::PyDict;
use quark_actors::host::TaskSettings;
use quark_actors::messages::{Retry, RetryLater};
use quark_core::Error;
use quark_core::host::RetryAdvice;

use crate::base::args;
use crate::base::errors::OrRaise as _;

/// Converts a `quark.Retry`, with the policies from which it inherits. Its `never` stays in Python, which has the exceptions.
pub(crate) fn convert(given: &Bound<'_, PyAny>) -> PyResult<Retry> {
    let layers: Vec<Option<Bound<'_, PyDict>>> = given.call_method0("_numbers")?.extract()?;
    layers.iter().try_rfold(Retry::new(), |base, layer| {
        let own = layer.as_ref().map_or_else(|| Ok(TaskSettings::default_retry_policy()), of_numbers)?;
        Ok(own.inheriting(&base))
    })
}

/// Converts the numbers that one policy names.
fn of_numbers(given: &Bound<'_, PyDict>) -> PyResult<Retry> {
    let mut policy = Retry::new();
    if let Some(pauses) = given.get_item("pauses")? {
        let (first, longest) = pauses.extract()?;
        policy = policy.pauses(pause(&first)?, pause(&longest)?);
    }
    if let Some(attempts) = given.get_item("attempts")? {
        policy =
            policy.attempts(if attempts.is_none() { u32::MAX } else { args::number("attempts", &attempts)? });
    }
    if let Some(limit) = given.get_item("give_up_after")? {
        // A timeout would be capped.
        let time = args::timeout("give_up_after", &limit)?.map(|_| args::time_span("give_up_after", &limit));
        policy = policy.give_up_after(time.transpose()?.unwrap_or(Duration::MAX));
    }
    policy.check().or_raise(given.py())?;
    Ok(policy)
}

/// The same for a child, which gets the names of the classes in `never`. The core refuses a function.
pub(crate) fn convert_for_child(given: &Bound<'_, PyAny>) -> PyResult<Retry> {
    Ok(match given.call_method0("_never_names")?.extract()? {
        Some(names) => convert(given)?.never_named(names),
        None => convert(given)?.never(|_| false),
    })
}

/// Converts `never`, `crash`, or the seconds until the next attempt.
pub(crate) fn advice(given: &Bound<'_, PyAny>) -> PyResult<Option<RetryAdvice>> {
    Ok(match given.extract::<String>().as_deref() {
        Ok("never") => Some(RetryAdvice::Never),
        Ok("crash") => Some(RetryAdvice::Crash),
        _ => Error::from(RetryLater::after(args::delay("after", given)?)).retry_advice(),
    })
}

fn pause(given: &Bound<'_, PyAny>) -> PyResult<Duration> {
    args::time_span("pauses", given)
}

/// Raises an error for a `quark.Retry` whose numbers are invalid. Returns its limit of attempts.
#[pyfunction]
pub(crate) fn check_retry_policy(policy: &Bound<'_, PyAny>) -> PyResult<Option<u32>> {
    Ok(convert(policy)?.max_attempts())
}

/// Returns the `after` of a `quark.RetryLater` in seconds.
#[pyfunction]
pub(crate) fn retry_pause(after: &Bound<'_, PyAny>) -> PyResult<f64> {
    Ok(args::delay("after", after)?.as_secs_f64())
}
