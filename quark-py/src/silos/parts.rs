//! Answers in parts: the native half of `quark.Silo.call_stream`.

use std::sync::Arc;

use pyo3::prelude::*;
use pyo3::types::PyBytes;
use quark_core::{Error, ErrorKind, PartStream};
use tokio::sync::{Mutex, Notify};

use crate::base::{args, interpreter_state};
use crate::bridge::async_or_blocking::{ReturnValue, run};
use crate::bridge::asyncio_bridge::Bridge;

/// The parts of a streamed reply. Dropping this cancels the stream.
#[pyclass(frozen, module = "quark")]
pub(crate) struct Parts(Arc<Mutex<PartStream>>, Arc<Notify>);

impl Parts {
    pub(crate) fn new(stream: PartStream) -> Self {
        Self(Arc::new(Mutex::new(stream)), Arc::default())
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
    #[pyo3(signature = (bridge, timeout = None))]
    fn next<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        timeout: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let timeout = timeout.map(|timeout| args::duration("timeout", timeout)).transpose()?;
        let (stream, interrupted) = (self.0.clone(), self.1.clone());
        run(py, bridge, async move {
            let late = async { tokio::time::sleep(timeout.unwrap_or_default()).await };
            let parts = tokio::select! {
                biased;
                parts = async { stream.lock().await.next_many().await } => parts?,
                () = interrupted.notified() => return Err(Error::new(ErrorKind::Cancelled, "the wait for a part was cancelled")),
                () = late, if timeout.is_some() => return Err(Error::new(ErrorKind::Timeout, "no further part came in time")),
            };
            Ok(ReturnValue::Many(parts.into_iter().map(Ok).collect()))
        })
    }

    /// Ends the running or the next wait with `CANCELLED`, from any thread.
    fn interrupt(&self) {
        self.1.notify_one();
    }

    /// Returns the reply that followed the last part; None before the end.
    fn reply<'py>(&self, py: Python<'py>) -> Option<Bound<'py, PyBytes>> {
        let stream = self.0.try_lock().ok()?;
        stream.reply().map(|reply| PyBytes::new(py, reply))
    }
}
