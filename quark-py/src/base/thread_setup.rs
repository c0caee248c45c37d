//! Prepares worker threads for Python code: thread state, GIL, trace functions and stack size.

use std::time::Duration;

use pyo3::intern;
use pyo3::prelude::*;
use quark_core::host::{self, WorkerHooks};

use crate::base::interpreter_state::{self, call_python};
use crate::base::thread_exit;

/// Returns hooks that give each thread a permanent Python thread state: creating one per request is slow, and with
/// CPython before 3.12 may deadlock a child forked meanwhile. The GIL is taken once per batch.
pub(crate) fn python_hooks() -> WorkerHooks {
    WorkerHooks {
        thread: |work| {
            let _ = thread_exit::attach(|py| {
                if let Err(error) = begin_thread(py) {
                    error.write_unraisable(py, None);
                }
                py.detach(work);
            });
        },
        batch: |work| {
            let _ = Python::try_attach(|_| work());
        },
        longest_batch: Duration::from_micros(200),
    }
}

/// Installs trace and profile functions, as `threading` does in its threads.
fn begin_thread(py: Python<'_>) -> PyResult<()> {
    if interpreter_state::is_exiting() {
        return Ok(());
    }
    let begin = py.import(intern!(py, "quark._host.handlers"))?.getattr(intern!(py, "begin_thread"))?;
    call_python(&begin, ()).map(drop)
}

/// Gives worker threads the stack size that new threads of the program get.
pub(crate) fn apply_stack_size(py: Python<'_>) -> PyResult<()> {
    let stack_size = py.import(intern!(py, "threading"))?.getattr(intern!(py, "stack_size"))?;
    // Reading the size also resets it, so set it again.
    let size: usize = stack_size.call0()?.extract()?;
    stack_size.call1((size,))?;
    host::set_stack_size(size);
    Ok(())
}
