//! Converts and checks the values of `quark.Retry` and `quark.RetryLater`.

use std::time::Duration;

use pyo3::prelude::*;
use quark_actors::messages::{Retry, RetryLater};
use quark_core::Error;
use quark_core::host::RetryAdvice;

use crate::base::args;
use crate::base::errors::OrRaise as _;

/// Converts a `quark.Retry`. Its `never` stays in Python, which has the exceptions.
pub(crate) fn convert(given: &Bound<'_, PyAny>) -> PyResult<Retry> {
    let (attempts, limit) = (given.getattr("attempts")?, given.getattr("give_up_after")?);
    let (first, longest) = given.getattr("pauses")?.extract()?;
    let mut policy = Retry::new().pauses(pause(&first)?, pause(&longest)?);
    if !attempts.is_none() {
        policy = policy.attempts(args::number("attempts", &attempts)?);
    }
    if args::timeout("give_up_after", &limit)?.is_some() {
        // A timeout would be capped.
        policy = policy.give_up_after(args::time_span("give_up_after", &limit)?);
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

/// Raises an error for a `quark.Retry` whose numbers are invalid.
#[pyfunction]
pub(crate) fn check_retry_policy(policy: &Bound<'_, PyAny>) -> PyResult<()> {
    convert(policy).map(drop)
}

/// Returns the `after` of a `quark.RetryLater` in seconds.
#[pyfunction]
pub(crate) fn retry_pause(after: &Bound<'_, PyAny>) -> PyResult<f64> {
    Ok(args::delay("after", after)?.as_secs_f64())
}
