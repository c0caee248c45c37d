//! Conversion of errors to Python exceptions. Their classes are in `quark/_runtime/errors.py`, one per code.

use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyBytes, PyDict, PyString};
use quark_core::host::{Reason, RetryAdvice};
use quark_core::{Error, ErrorKind};

use crate::base::interpreter_state::call_python;

/// `quark._actors.refusals.error_from_core`.
static ERROR_FROM_CORE: PyOnceLock<Py<PyAny>> = PyOnceLock::new();

/// Converts an error to an exception that can be raised.
pub(crate) fn raise(py: Python<'_>, error: &Error) -> PyErr {
    exception(py, error).map_or_else(|problem| problem, PyErr::from_value)
}

/// Converts an error to an exception object.
pub(crate) fn exception<'py>(py: Python<'py>, error: &Error) -> PyResult<Bound<'py, PyAny>> {
    let make = ERROR_FROM_CORE.get_or_try_init(py, || {
        py.import("quark._actors.refusals")?.getattr("error_from_core").map(Bound::unbind)
    })?;
    let (delivered, retryable) = (error.delivered().as_str(), error.is_retryable());
    let data = (!error.data().is_empty()).then(|| PyBytes::new(py, error.data()));
    let arguments =
        (error.kind().number(), error.message(), delivered, retryable, error.view_version(), data);
    let exception = call_python(make.bind(py), arguments)?;
    if let Some(code) = error.handler_code() {
        let receive = py.import("quark._runtime.errors")?.getattr("receive_handler_code")?;
        call_python(&receive, (&exception, code as i32, PyBytes::new(py, error.data())))?;
    }
    if error.is_explicit_refusal() {
        exception.getattr("__dict__")?.set_item("_quark_is_refusal", true)?;
    }
    if error.kind() == ErrorKind::InvalidArgument && error.retry_advice() == Some(RetryAdvice::Never) {
        exception.getattr("__dict__")?.set_item("_quark_is_final", true)?;
    }
    if error.reason() == Some(Reason::WaitInSlot) {
        exception.getattr("__dict__")?.set_item("_quark_reason", Reason::WaitInSlot as i32)?;
    }
    Ok(exception)
}

/// Converts the core's `Result` to a `PyResult`.
pub(crate) trait OrRaise<T> {
    fn or_raise(self, py: Python<'_>) -> PyResult<T>;
}

impl<T> OrRaise<T> for quark_core::Result<T> {
    fn or_raise(self, py: Python<'_>) -> PyResult<T> {
        self.map_err(|error| raise(py, &error))
    }
}

/// Returns true if a string may contain a password or a private key.
#[pyfunction]
pub(crate) fn holds_secret(text: &Bound<'_, PyString>) -> bool {
    quark_core::host::holds_secret(&text.to_string_lossy())
}

/// Returns all error codes with their name, description, default delivery state and whether they are retryable.
#[pyfunction]
pub(crate) fn error_kinds(py: Python<'_>) -> PyResult<Bound<'_, PyDict>> {
    let kinds = PyDict::new(py);
    for kind in ErrorKind::ALL {
        let usual = Error::new(*kind, "");
        let row = (kind.code(), kind.description().trim(), usual.delivered().as_str(), usual.is_retryable());
        kinds.set_item(kind.number(), row)?;
    }
    Ok(kinds)
}
