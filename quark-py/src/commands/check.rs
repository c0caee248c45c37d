//! The native half of `quark.admin.Admin.check_jobs`.

use std::sync::Arc;
use std::time::Duration;

use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyList};
use quark_actors::catalog::{self, CheckBatch};
use tokio::sync::Mutex;

use crate::bridge::async_or_blocking::{ReturnValue, run};
use crate::bridge::asyncio_bridge::Bridge;
use crate::commands::state_command::Store;

struct Pass {
    check: catalog::Check,
    batch: Option<CheckBatch>,
}

#[pyclass(frozen)]
pub(crate) struct Check(Arc<Mutex<Pass>>);

impl Check {
    pub(crate) fn new(check: catalog::Check) -> Self {
        Self(Arc::new(Mutex::new(Pass { check, batch: None })))
    }
}

#[pymethods]
impl Check {
    fn total(&self, py: Python<'_>) -> PyResult<u64> {
        let pass = self.0.clone();
        Store::run(py, async move { pass.lock().await.check.total().await })
    }

    /// Replaces the batch by the next one, in `memory://name`. Returns its size and whether it needs a silo; None at the end.
    fn next(&self, py: Python<'_>, name: String) -> PyResult<Option<(usize, bool)>> {
        let pass = self.0.clone();
        Store::run(py, async move {
            let mut pass = pass.lock().await;
            pass.batch = None;
            pass.batch = pass.check.next(&name).await?;
            Ok(pass.batch.as_ref().map(|batch| (batch.size(), batch.needs_silo())))
        })
    }

    /// Returns the stored calls of the batch, each as its kind, id, type, method, encoding and arguments.
    fn calls<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyList>> {
        let pass = self.0.clone();
        let calls = Store::run(py, async move {
            Ok(pass.lock().await.batch.as_mut().map(CheckBatch::take_calls).unwrap_or_default())
        })?;
        let tuples = calls.into_iter().map(|call| {
            (
                call.kind,
                call.id,
                call.actor_type,
                call.method,
                call.encoding,
                PyBytes::new(py, &call.arguments),
            )
        });
        PyList::new(py, tuples)
    }

    /// Waits for the replays of the batch, and returns a JSON list.
    fn results<'py>(&self, bridge: &Bound<'py, Bridge>, patience: u64) -> PyResult<Bound<'py, PyAny>> {
        let pass = self.0.clone();
        run(bridge.py(), Some(bridge), async move {
            let results = match &pass.lock().await.batch {
                Some(batch) => batch.results(Duration::from_secs(patience)).await,
                None => Vec::new(),
            };
            Ok(ReturnValue::Bytes(serde_json::to_vec(&results).unwrap_or_default().into()))
        })
    }
}
