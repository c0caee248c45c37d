//! A thread for Quark's own Python code, which must not wait for the program's threads or its event loop.

use std::sync::Arc;

use pyo3::prelude::*;
use quark_core::host::Workers;

use crate::base::interpreter_state;
use crate::base::thread_setup::python_hooks;

type Work = Box<dyn FnOnce(Python<'_>) + Send>;

/// The thread starts with its first work, and ends with the last clone.
#[pyclass(frozen)]
#[derive(Clone)]
pub(crate) struct HelperThread(Arc<Workers<Work>>);

#[pymethods]
impl HelperThread {
    #[new]
    pub(crate) fn new() -> Self {
        let run = |work: Work| match interpreter_state::is_exiting() {
            true => std::mem::forget(work),
            false => Python::try_attach(work).unwrap_or(()),
        };
        Self(Arc::new(Workers::with_hooks("quark-helper", 1, python_hooks(), run)))
    }
}

impl HelperThread {
    /// Queues work, from any thread. Never blocks.
    pub(crate) fn run(&self, work: impl FnOnce(Python<'_>) + Send + 'static) {
        self.0.push(Box::new(work));
    }
}
