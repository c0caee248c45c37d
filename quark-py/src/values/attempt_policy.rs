//! Converts the options `attempt_timeout`, `grace` and `if_interrupted` of a task.

use pyo3::prelude::*;
use quark_actors::host::AttemptPolicy;

use crate::base::args;
use crate::base::errors::OrRaise as _;

/// Reads an object that has the options as attributes.
pub(crate) fn convert(given: &Bound<'_, PyAny>) -> PyResult<AttemptPolicy> {
    let (py, mut policy) = (given.py(), AttemptPolicy::default());
    if let Some(timeout) = args::timeout("attempt_timeout", &given.getattr("attempt_timeout")?)? {
        policy.set_timeout(timeout).or_raise(py)?;
    }
    policy.set_timeout_final(given.getattr("is_timeout_final")?.extract()?);
    if let Some(grace) = Some(given.getattr("grace")?).filter(|grace| !grace.is_none()) {
        policy.set_grace(args::duration("grace", &grace)?).or_raise(py)?;
    }
    let choice = args::text("if_interrupted", &given.getattr("if_interrupted")?)?;
    policy.set_if_interrupted(choice.parse().or_raise(py)?);
    Ok(policy)
}

/// Checks the options, and returns the grace in seconds.
#[pyfunction]
pub(crate) fn check_attempt_policy(given: &Bound<'_, PyAny>) -> PyResult<Option<f64>> {
    Ok(convert(given)?.grace().map(|grace| grace.as_secs_f64()))
}
