//! The programs that the tasks of `quark run` have started.

use pyo3::prelude::*;
use quark_core::host;

/// Spares the processes that run below this one before its worker starts.
#[pyfunction]
pub(crate) fn spare_present_descendants() {
    host::spare_present_descendants();
}

/// Kills all other processes below this one. It keeps the GIL, so that no task takes that for a failure of its program.
#[pyfunction]
pub(crate) fn kill_descendants() {
    host::kill_descendants();
}
