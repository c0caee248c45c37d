//! The command `quark certs`.

use pyo3::exceptions::{PyOSError, PyValueError};
use pyo3::prelude::*;
use quark_certs::command::{Failure, run};

/// Runs the command with these arguments and returns its output. `ValueError` for invalid arguments, `OSError`
/// if it fails.
#[pyfunction]
pub(crate) fn certs(py: Python<'_>, words: Vec<String>) -> PyResult<String> {
    py.detach(|| run(&words)).map_err(|failure| match failure {
        Failure::Usage(problem) => PyValueError::new_err(problem),
        Failure::Failed(problem) => PyOSError::new_err(problem),
    })
}
