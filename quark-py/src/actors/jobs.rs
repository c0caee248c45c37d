//! The classes behind `quark.JobHandle`, and behind the command `quark jobs`. Without a bridge, their methods block.

use std::sync::Arc;

use pyo3::IntoPyObjectExt as _;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyTuple};
use quark_actors::jobs::{self, JobInfo, StepInfo};
use quark_core::Result;

use crate::base::args;
use crate::base::errors::OrRaise as _;
use crate::bridge::async_or_blocking::{ReturnValue, run};
use crate::bridge::asyncio_bridge::Bridge;

type Reply<'py> = PyResult<Bound<'py, PyAny>>;

/// Runs a question, and converts its answer.
pub(crate) fn ask<'py, T: Send + 'static>(
    py: Python<'py>,
    bridge: Option<&Bound<'py, Bridge>>,
    question: impl Future<Output = Result<T>> + Send + 'static,
    convert: fn(Python<'_>, T) -> PyResult<Py<PyAny>>,
) -> Reply<'py> {
    run(py, bridge, async move {
        question.await.map(|answer| ReturnValue::Other(Box::new(move |py| convert(py, answer))))
    })
}

fn job_row(py: Python<'_>, job: JobInfo) -> PyResult<Py<PyAny>> {
    let JobInfo { id, method, status, sent, began, ended, attempts, error, parent, doubts, .. } = job;
    (id, method, status.as_str(), sent, began, ended, attempts, error, parent, PyTuple::new(py, doubts)?)
        .into_py_any(py)
}

fn step_row(py: Python<'_>, step: StepInfo) -> PyResult<Py<PyAny>> {
    let StepInfo { name, status, began, ended, due, attempts, error, child, result, encoding, .. } = step;
    let result = result.map(|result| PyBytes::new(py, &result));
    (name, status, began, ended, due, attempts, error, child, result, encoding).into_py_any(py)
}

fn rows<T>(
    py: Python<'_>,
    all: Vec<T>,
    row: fn(Python<'_>, T) -> PyResult<Py<PyAny>>,
) -> PyResult<Py<PyAny>> {
    all.into_iter().map(|one| row(py, one)).collect::<PyResult<Vec<_>>>()?.into_py_any(py)
}

/// The jobs of a cluster.
#[pyclass(frozen, module = "quark")]
pub(crate) struct Jobs(pub(crate) jobs::Jobs);

#[pymethods]
impl Jobs {
    fn job(&self, id: &Bound<'_, PyAny>) -> PyResult<JobHandle> {
        Ok(JobHandle(self.0.job(args::text("id", id)?.parse().or_raise(id.py())?)))
    }

    #[pyo3(signature = (bridge, actor_type, actor_id, method))]
    fn last<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        actor_type: String,
        actor_id: String,
        method: String,
    ) -> Reply<'py> {
        let all = self.0.clone();
        ask(py, bridge, async move { all.last((actor_type, actor_id), &method).await }, |py, last| {
            last.map(JobHandle).into_py_any(py)
        })
    }

    #[pyo3(signature = (actor_type, status))]
    fn list(
        &self,
        py: Python<'_>,
        actor_type: String,
        status: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<JobPages> {
        let status = status.map(|status| args::text("status", status)?.parse().or_raise(py)).transpose()?;
        Ok(JobPages(Arc::new(self.0.list(actor_type, status).into())))
    }
}

/// Reads jobs in pages.
#[pyclass(frozen, module = "quark")]
pub(crate) struct JobPages(Arc<tokio::sync::Mutex<jobs::JobListing>>);

#[pymethods]
impl JobPages {
    /// An empty list marks the end.
    #[pyo3(signature = (bridge))]
    fn next<'py>(&self, py: Python<'py>, bridge: Option<&Bound<'py, Bridge>>) -> Reply<'py> {
        let listing = self.0.clone();
        ask(py, bridge, async move { listing.lock().await.next().await }, |py, page| rows(py, page, job_row))
    }
}

/// Refers to a job.
#[pyclass(frozen, module = "quark")]
pub(crate) struct JobHandle(pub(crate) jobs::JobHandle);

#[pymethods]
impl JobHandle {
    #[getter]
    fn id(&self) -> String {
        self.0.id().to_string()
    }

    /// Returns the encoding and the result.
    #[pyo3(signature = (bridge, timeout))]
    fn result<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        timeout: &Bound<'py, PyAny>,
    ) -> Reply<'py> {
        let (job, timeout) = (self.0.clone(), args::timeout("timeout", timeout)?);
        ask(py, bridge, async move { job.encoded_result(timeout).await }, |py, (encoding, result)| {
            (encoding, PyBytes::new(py, &result)).into_py_any(py)
        })
    }

    #[pyo3(signature = (bridge))]
    fn info<'py>(&self, py: Python<'py>, bridge: Option<&Bound<'py, Bridge>>) -> Reply<'py> {
        let job = self.0.clone();
        ask(py, bridge, async move { job.info().await }, job_row)
    }

    #[pyo3(signature = (bridge))]
    fn steps<'py>(&self, py: Python<'py>, bridge: Option<&Bound<'py, Bridge>>) -> Reply<'py> {
        let job = self.0.clone();
        ask(py, bridge, async move { job.steps().await }, |py, steps| rows(py, steps, step_row))
    }

    #[pyo3(signature = (bridge))]
    fn cancel<'py>(&self, py: Python<'py>, bridge: Option<&Bound<'py, Bridge>>) -> Reply<'py> {
        let job = self.0.clone();
        ask(py, bridge, async move { job.cancel().await }, |py, ()| Ok(py.None()))
    }

    #[pyo3(signature = (bridge, force))]
    fn retry<'py>(&self, py: Python<'py>, bridge: Option<&Bound<'py, Bridge>>, force: bool) -> Reply<'py> {
        let job = self.0.clone();
        ask(py, bridge, async move { job.retry(force).await }, |py, ()| Ok(py.None()))
    }
}
