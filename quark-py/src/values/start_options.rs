//! Converts the options of a start, by the kinds that the core's table gives them.

use std::time::{Duration, SystemTime};

use pyo3::prelude::*;
use pyo3::types::{PyDateTime, PyDict};
use quark_actors::jobs::{JobId, OptionKind, OptionValue, StartOptions, in_start_of};
use quark_actors::messages::Letter;
use quark_core::Error;

use crate::base::args;
use crate::base::errors::{OrRaise as _, raise};
use crate::base::interpreter_state::call_python;

/// The `Terms` of Python.
#[derive(FromPyObject)]
pub(crate) struct Terms<'py> {
    is_task: bool,
    options: Bound<'py, PyDict>,
    predecessor: Option<String>,
}

impl Terms<'_> {
    pub(crate) fn is_task(&self) -> bool {
        self.is_task
    }

    /// Returns the job that starts its own task and id with them.
    pub(crate) fn predecessor(&self) -> Option<JobId> {
        self.predecessor.as_ref()?.parse().ok()
    }

    pub(crate) fn options(&self) -> PyResult<StartOptions> {
        self.options_of("")
    }

    /// The same with the name of a task, for errors.
    fn options_of(&self, task: &str) -> PyResult<StartOptions> {
        let (mut options, py) = (StartOptions::default(), self.options.py());
        for (name, value) in &self.options {
            let name = args::borrowed_text("option", &name)?;
            let value = match StartOptions::kind_of(name).or_raise(py)? {
                OptionKind::Text => OptionValue::Text(args::text(name, &value)?),
                OptionKind::Integer => OptionValue::Integer(args::number(name, &value)?),
                OptionKind::Duration => OptionValue::After(args::timeout(name, &value)?.unwrap_or_default()),
                OptionKind::Moment if value.is_instance_of::<PyDateTime>() => {
                    OptionValue::At(time(name, &value)?)
                }
                OptionKind::Moment => OptionValue::After(args::delay(name, &value)?),
                OptionKind::Strings => OptionValue::Strings(strings(name, &value)?.into_iter().collect()),
            };
            options.set(name, value).map_err(|error| in_start_of(Some(task), error)).or_raise(py)?;
        }
        Ok(options)
    }
}

/// Converts a `datetime`. One before 1970 is past like any other.
fn time(name: &str, value: &Bound<'_, PyAny>) -> PyResult<SystemTime> {
    if call_python(&value.getattr("utcoffset")?, ())?.is_none() {
        let problem = "needs a time zone, because workers may have different ones";
        return Err(raise(value.py(), &Error::invalid(name, format_args!("{}", value.repr()?), problem)));
    }
    let seconds: f64 = call_python(&value.getattr("timestamp")?, ())?.extract()?;
    Ok(SystemTime::UNIX_EPOCH + Duration::from_micros((seconds * 1e6).round() as u64))
}

/// Converts a dict of strings. An error names the entry.
fn strings(name: &str, value: &Bound<'_, PyAny>) -> PyResult<Vec<(String, String)>> {
    let dict = value.cast::<PyDict>().map_err(|_| args::wrong_type(name, value, "a dict of str to str"))?;
    let entry = |(key, value): (Bound<'_, PyAny>, Bound<'_, PyAny>)| {
        let key = args::text(&format!("a key of {name}"), &key)?;
        args::text(&format!("{name}[{key:?}]"), &value).map(|value| (key, value))
    };
    dict.iter().map(entry).collect()
}

/// Raises an error for terms that no start would take. It names `task` unless that is empty, and with `is_start`, it also refuses what could not run if it is started now.
#[pyfunction]
#[pyo3(signature = (terms, task, *, has_id, is_start))]
#[expect(clippy::needless_pass_by_value, reason = "PyO3 passes it by value")]
pub(crate) fn check_terms(
    py: Python<'_>,
    terms: Terms<'_>,
    task: &str,
    has_id: bool,
    is_start: bool,
) -> PyResult<()> {
    let letter = Letter::encoded_task(task, "").options(&terms.options_of(task)?);
    let letter = if has_id { letter.id("") } else { letter };
    letter.check_terms().or_raise(py)?;
    if is_start { letter.check_moment().or_raise(py) } else { Ok(()) }
}
