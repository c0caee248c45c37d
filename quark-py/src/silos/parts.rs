//! Answers in parts: the native half of `quark.Silo.call_stream`.

use std::sync::Arc;

use pyo3::prelude::*;
use pyo3::types::PyBytes;
use quark_core::PartStream;
use tokio::sync::Mutex;

use crate::base::interpreter_state;
use crate::bridge::async_or_blocking::{ReturnValue, run};
use crate::bridge::asyncio_bridge::Bridge;

/// The parts of a streamed reply. Dropping this cancels the stream.
#[pyclass(frozen, module = "quark")]
pub(crate) struct Parts(Arc<Mutex<PartStream>>);

impl Parts {
    pub(crate) fn new(stream: PartStream) -> Self {
        Self(Arc::new(Mutex::new(stream)))
    }
}

impl Drop for Parts {
    /// Leaks the stream in a forked child, because it belongs to the parent.
    fn drop(&mut self) {
        if interpreter_state::is_forked() {
            std::mem::forget(self.0.clone());
        }
    }
}

#[pymethods]
impl Parts {
    /// Waits for the next parts and returns all that are buffered. An empty list marks the end.
    fn next<'py>(&self, py: Python<'py>, bridge: Option<&Bound<'py, Bridge>>) -> PyResult<Bound<'py, PyAny>> {
        let stream = self.0.clone();
        run(py, bridge, async move {
            let parts = stream.lock().await.next_many().await?;
            Ok(ReturnValue::Many(parts.into_iter().map(Ok).collect()))
        })
    }

    /// Returns the reply that followed the last part; None before the end.
    fn reply<'py>(&self, py: Python<'py>) -> Option<Bound<'py, PyBytes>> {
        let stream = self.0.try_lock().ok()?;
        stream.reply().map(|reply| PyBytes::new(py, reply))
    }
}
