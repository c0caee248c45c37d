//! Converts the times of reminders.

use std::time::{Duration, SystemTime};

use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use quark_actors::Schedule;
use quark_actors::host::Cron;

use crate::base::args;
use crate::base::errors::OrRaise as _;

/// `after`, `every`, `at` in Unix microseconds, `cron` and `zone`.
#[derive(FromPyObject)]
pub(crate) struct Times<'py>(Given<'py>, Given<'py>, Option<u64>, Given<'py>, Given<'py>);

pub(crate) type Given<'py> = Option<Bound<'py, PyAny>>;

impl Times<'_> {
    pub(crate) fn schedule(self) -> PyResult<Schedule> {
        let Self(after, every, at, text, zone) = self;
        if text.is_none() && zone.is_some() {
            return Err(PyTypeError::new_err("remind() takes zone= only with cron="));
        }
        let every = every.map(|every| args::time_span("every", &every)).transpose()?;
        let first = match (after, at, text, every) {
            (Some(after), None, None, _) => Schedule::after(args::delay("after", &after)?),
            (None, Some(at), None, _) => Schedule::at(SystemTime::UNIX_EPOCH + Duration::from_micros(at)),
            (None, None, Some(text), _) => cron(&text, zone.as_ref())?.into(),
            (None, None, None, Some(every)) => Schedule::after(every),
            (None, None, None, None) => {
                return Err(PyTypeError::new_err("remind() needs after=, every= or both, or at= or cron="));
            }
            _ => return Err(PyTypeError::new_err("remind() takes only one of after=, at= and cron=")),
        };
        Ok(every.into_iter().fold(first, Schedule::and_every))
    }
}

/// Reads the times of a task's schedule.
pub(crate) fn repeating(text: Given<'_>, zone: Given<'_>, every: Given<'_>) -> PyResult<Schedule> {
    match (text, zone, every) {
        (Some(text), zone, None) => Ok(cron(&text, zone.as_ref())?.into()),
        (None, None, Some(every)) => Ok(Schedule::every(args::time_span("every", &every)?)),
        (None, Some(_), Some(_)) => Err(PyTypeError::new_err("schedule() takes zone= only with cron=")),
        _ => Err(PyTypeError::new_err("schedule() needs either cron= or every=")),
    }
}

/// Reads a cron text. Its zone is UTC unless given.
pub(crate) fn cron(text: &Bound<'_, PyAny>, zone: Option<&Bound<'_, PyAny>>) -> PyResult<Cron> {
    let zone = zone.map_or(Ok("UTC"), |zone| args::borrowed_text("zone", zone))?;
    Cron::new(args::borrowed_text("cron", text)?, zone).or_raise(text.py())
}

/// Raises an error if a cron text or its zone cannot be used.
#[pyfunction]
pub(crate) fn check_cron(text: &Bound<'_, PyAny>, zone: Option<&Bound<'_, PyAny>>) -> PyResult<()> {
    cron(text, zone).map(drop)
}
