//! Passes log messages to Python's `logging`.

use std::sync::Arc;

use pyo3::prelude::*;
use pyo3::types::PyDict;
use quark_core::host::{self, LogReceiver, LogRecord, LogValue};

use crate::base::errors::OrRaise as _;
use crate::base::interpreter_state::call_python;
use crate::base::thread_exit;

/// Passes log messages to `emit(level, target, message, fields)`, on a separate thread; None removes the
/// function. [`set_log_level`] selects the messages.
#[pyfunction]
pub(crate) fn set_log(py: Python<'_>, emit: Option<Py<PyAny>>) -> PyResult<()> {
    let receiver = emit.map(|emit| {
        Arc::new(move |record: &LogRecord| {
            // Does nothing while the interpreter is being finalized.
            let _ = thread_exit::attach(|py| {
                let emitted = fields(py, record).and_then(|fields| {
                    call_python(emit.bind(py), (record.level, record.target, &record.message, fields))
                });
                if let Err(error) = emitted {
                    error.write_unraisable(py, None);
                }
            });
        }) as LogReceiver
    });
    py.detach(|| host::set_log_receiver(1, receiver)).or_raise(py)
}

/// Sets the maximum level of log messages: 1 (error) to 5 (trace), or 0 for none. Never blocks.
#[pyfunction]
pub(crate) fn set_log_level(py: Python<'_>, level: i32) {
    py.detach(|| host::set_log_level(level));
}

fn fields<'py>(py: Python<'py>, record: &LogRecord) -> PyResult<Bound<'py, PyDict>> {
    let fields = PyDict::new(py);
    for (name, value) in &record.fields {
        match value {
            LogValue::Text(text) => fields.set_item(name, text)?,
            LogValue::Number(number) => fields.set_item(name, number)?,
            LogValue::Flag(flag) => fields.set_item(name, flag)?,
        }
    }
    Ok(fields)
}
