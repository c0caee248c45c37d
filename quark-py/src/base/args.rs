//! Conversion of Python arguments. A wrong type raises `TypeError`, an invalid value `InvalidArgumentError`;
//! both name the argument and the value.

use std::ffi::c_char;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use pyo3::exceptions::{PyStopIteration, PyTypeError};
use pyo3::ffi;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyDelta, PyDict, PyInt, PyString};
use quark_core::{Error, ErrorKind};

use crate::base::buffer;
use crate::base::errors::raise;
use crate::base::interpreter_state::call_python;

/// Creates a `TypeError`.
pub(crate) fn wrong_type(name: &str, value: &Bound<'_, PyAny>, wanted: &str) -> PyErr {
    let shown = value.repr().map_or_else(|_| "?".to_owned(), |repr| repr.to_string_lossy().into_owned());
    type_error(name, &shown, value, wanted)
}

/// Returns the items of an iterable one at a time, because a generator may use an object again. It runs the program's code, so it must
/// go through [`call_python`].
pub(crate) fn items<'py>(
    name: &str,
    value: &Bound<'py, PyAny>,
    wanted: &str,
) -> PyResult<impl Iterator<Item = PyResult<Bound<'py, PyAny>>> + use<'py>> {
    let iterator = value.try_iter().map_err(|_| wrong_type(name, value, wanted))?;
    let next = iterator.getattr(intern!(value.py(), "__next__"))?;
    Ok(std::iter::from_fn(move || match call_python(&next, ()) {
        Err(end) if end.is_instance_of::<PyStopIteration>(next.py()) => None,
        item => Some(item),
    }))
}

/// Like [`wrong_type`], but hides the value, which may be a key or password.
pub(crate) fn wrong_type_of_secret(name: &str, value: &Bound<'_, PyAny>, wanted: &str) -> PyErr {
    type_error(name, "…", value, wanted)
}

fn type_error(name: &str, shown: &str, value: &Bound<'_, PyAny>, wanted: &str) -> PyErr {
    let kind = value.get_type().name().map_or_else(|_| "?".to_owned(), |name| name.to_string());
    let error = Error::invalid(name, format_args!("{shown}"), &format!("must be {wanted}, not {kind}"));
    PyTypeError::new_err(error.message().to_owned())
}

/// Converts a string.
pub(crate) fn text(name: &str, value: &Bound<'_, PyAny>) -> PyResult<String> {
    borrowed_text(name, value).map(str::to_owned)
}

/// Borrows the UTF-8 of a string, which Python caches in the object.
pub(crate) fn borrowed_text<'a>(name: &str, value: &'a Bound<'_, PyAny>) -> PyResult<&'a str> {
    let text = value.cast::<PyString>().map_err(|_| wrong_type(name, value, "str"))?;
    let mut length = 0;
    // SAFETY: the object is a string, and `length` can be written.
    let start = unsafe { PyUnicode_AsUTF8AndSize(text.as_ptr(), &raw mut length) };
    if start.is_null() {
        // Fails for lone surrogates, which have no UTF-8.
        drop(PyErr::take(value.py()));
        let shown = text.to_string_lossy().into_owned();
        return Err(raise(value.py(), &Error::invalid(name, shown, "is not valid Unicode")));
    }
    // SAFETY: `start` points to `length` bytes of UTF-8, which live as long as the string, and thus as the
    // reference.
    Ok(unsafe {
        std::str::from_utf8_unchecked(std::slice::from_raw_parts(start.cast(), length.unsigned_abs()))
    })
}

unsafe extern "C" {
    // CPython has exported this function since 3.3. PyO3 declares it only for 3.10 and later, where it belongs
    // to the stable ABI.
    fn PyUnicode_AsUTF8AndSize(string: *mut ffi::PyObject, length: *mut isize) -> *const c_char;
}

/// Converts a string or None.
pub(crate) fn text_or_none(name: &str, value: &Bound<'_, PyAny>) -> PyResult<Option<String>> {
    if value.is_none() { Ok(None) } else { text(name, value).map(Some) }
}

/// Converts a timeout in seconds, which must be positive and finite, or None.
pub(crate) fn timeout(name: &str, value: &Bound<'_, PyAny>) -> PyResult<Option<Duration>> {
    if value.is_none() {
        return Ok(None);
    }
    let seconds = seconds(name, value, "a number of seconds or None")?;
    quark_core::timeout_from_seconds(name, seconds).map(Some).map_err(|error| raise(value.py(), &error))
}

/// Converts a duration in seconds, which may be 0.
pub(crate) fn duration(name: &str, value: &Bound<'_, PyAny>) -> PyResult<Duration> {
    let seconds = seconds(name, value, "a number of seconds")?;
    if seconds == 0.0 {
        return Ok(Duration::ZERO);
    }
    let problem = "must be 0 or a positive, finite number of seconds";
    quark_core::timeout_from_seconds(name, seconds)
        .map_err(|_| raise(value.py(), &Error::invalid(name, seconds, problem)))
}

/// Like [`duration`], but not capped at the maximum timeout.
pub(crate) fn time_span(name: &str, value: &Bound<'_, PyAny>) -> PyResult<Duration> {
    let seconds = seconds(name, value, "a number of seconds")?;
    let problem = "must be 0 or a positive, finite number of seconds";
    Duration::try_from_secs_f64(seconds)
        .map_err(|_| raise(value.py(), &Error::invalid(name, seconds, problem)))
}

/// Like [`time_span`], but a time that has passed counts as zero. A number near the Unix time of today is refused,
/// also in milliseconds.
pub(crate) fn delay(name: &str, value: &Bound<'_, PyAny>) -> PyResult<Duration> {
    const NEAR: f64 = 5.0 * 365.0 * 86_400.0;
    let seconds = seconds(name, value, "a number of seconds")?;
    let today = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64();
    let is_near = |time: f64| (time - today).abs() < NEAR;
    if (is_near(seconds) || is_near(seconds / 1_000.0)) && value.extract::<f64>().is_ok() {
        let problem = "looks like a Unix time, but counts as seconds from now; subtract time.time(), or give a timedelta";
        return Err(raise(value.py(), &Error::invalid(name, seconds, problem)));
    }
    if seconds < 0.0 && seconds.is_finite() { Ok(Duration::ZERO) } else { time_span(name, value) }
}

/// Accepts anything that converts to a float or int, such as NumPy numbers, and a `timedelta`.
fn seconds(name: &str, value: &Bound<'_, PyAny>, wanted: &str) -> PyResult<f64> {
    if value.is_instance_of::<PyBool>() {
        return Err(wrong_type(name, value, wanted));
    }
    match value.extract() {
        Ok(seconds) => Ok(seconds),
        // An int outside the range of floats.
        Err(_) if value.is_instance_of::<PyInt>() => Ok(f64::INFINITY),
        Err(_) if value.is_instance_of::<PyDelta>() => value.call_method0("total_seconds")?.extract(),
        Err(_) => Err(wrong_type(name, value, wanted)),
    }
}

/// Converts an int or an object with `__index__`. A number that does not fit into `T` is an invalid value.
pub(crate) fn number<T>(name: &str, value: &Bound<'_, PyAny>) -> PyResult<T>
where
    T: for<'a, 'py> FromPyObject<'a, 'py>,
{
    let is_bool = value.is_instance_of::<PyBool>();
    let index = if is_bool { None } else { value.call_method0(intern!(value.py(), "__index__")).ok() };
    let Some(index) = index else { return Err(wrong_type(name, value, "int")) };
    index.extract::<T>().map_err(|_| {
        let shown = value.str().map_or_else(|_| "?".to_owned(), |shown| shown.to_string());
        let problem =
            Error::new(ErrorKind::InvalidArgument, format!("{name}={shown}: is negative or too large"));
        raise(value.py(), &problem)
    })
}

/// Converts a bool.
pub(crate) fn flag(name: &str, value: &Bound<'_, PyAny>) -> PyResult<bool> {
    match value.cast::<PyBool>() {
        Ok(flag) => Ok(flag.is_true()),
        Err(_) => Err(wrong_type(name, value, "bool")),
    }
}

/// Converts a dict of strings.
pub(crate) fn pairs(name: &str, value: &Bound<'_, PyAny>) -> PyResult<Vec<(String, String)>> {
    let dict = value.cast::<PyDict>().map_err(|_| wrong_type(name, value, "a dict of str to str"))?;
    dict.iter().map(|(key, value)| Ok((text(name, &key)?, text(name, &value)?))).collect()
}

/// Converts a payload. Large read-only buffers are shared, others are copied once.
pub(crate) fn payload(name: &str, value: &Bound<'_, PyAny>) -> PyResult<Bytes> {
    buffer::bytes_of(value).map_err(|problem| {
        // Python's own TypeError for objects without a buffer does not name the argument.
        if problem.is_instance_of::<PyTypeError>(value.py()) {
            wrong_type(name, value, "bytes-like")
        } else {
            problem
        }
    })
}
