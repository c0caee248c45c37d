//! The classes behind `quark.JobHandle`, and behind the command `quark jobs`. Without a bridge, their methods block.

use std::sync::Arc;

use bytes::Bytes;
use pyo3::IntoPyObjectExt as _;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyTuple};
use quark_actors::Clock;
use quark_actors::host::SimulatedNetwork;
use quark_actors::jobs::{self, JobId, JobInfo, Signal, StepInfo};
use quark_actors::storage::{self, StorageUrl, StoreOptions};
use quark_core::{Result, host};

use crate::actors::inherited_context::{self, CallOrigin};
use crate::actors::starts;
use crate::base::errors::OrRaise as _;
use crate::base::{args, interpreter_state};
use crate::bridge::async_or_blocking::{ReturnValue, run};
use crate::bridge::asyncio_bridge::Bridge;
use crate::values::operations::{self, LetterFields};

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

pub(crate) fn job_row(py: Python<'_>, job: JobInfo) -> PyResult<Py<PyAny>> {
    let JobInfo { id, method, status, sent, began, ended, attempts, error, parent, doubts, .. } = job;
    let further = (
        job.waits_for,
        job.retry_at,
        job.is_paused,
        job.run_again_as,
        job.run_again_of,
        job.has_timed_out,
        PyTuple::new(py, job.unread_signals)?,
    );
    let doubts = PyTuple::new(py, doubts)?;
    let outside_of_tuple = (job.progress, job.queue, job.fairness_key, job.context, job.attempt);
    (
        id,
        method,
        status.as_str(),
        sent,
        began,
        ended,
        attempts,
        error,
        parent,
        doubts,
        further,
        outside_of_tuple,
    )
        .into_py_any(py)
}

fn result_row(py: Python<'_>, (encoding, result): (String, Bytes)) -> PyResult<Py<PyAny>> {
    (encoding, PyBytes::new(py, &result)).into_py_any(py)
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

/// The name, the value in JSON, and the key.
pub(crate) type SignalFields<'py> = (Bound<'py, PyAny>, Vec<u8>, Option<Bound<'py, PyAny>>);

pub(crate) fn signal_of((name, value, key): SignalFields<'_>) -> PyResult<Signal> {
    let signal = Signal::encoded(args::text("name", &name)?, value);
    let key = key.map(|key| args::text("idempotency_key", &key)).transpose()?;
    Ok(key.into_iter().fold(signal, Signal::idempotency_key))
}

#[pyfunction]
pub(crate) fn check_signal(py: Python<'_>, signal: SignalFields<'_>) -> PyResult<()> {
    signal_of(signal)?.check().or_raise(py)
}

/// See [`storage::postgres_hint`].
#[pyfunction]
pub(crate) fn postgres_hint(cluster: &str, task: Option<&str>) -> (String, String) {
    storage::postgres_hint(cluster, task)
}

/// Returns the type and the id of its actor.
#[pyfunction]
pub(crate) fn actor_of_job(id: &Bound<'_, PyAny>) -> PyResult<(String, String)> {
    let id: JobId = args::text("id", id)?.parse().or_raise(id.py())?;
    Ok((id.actor().actor_type.to_string(), id.actor().actor_id.to_string()))
}

/// Returns the number of stores in SQLite that may have their file open.
#[pyfunction]
pub(crate) fn open_files() -> usize {
    storage::open_files()
}

/// Opens a store for a cluster that was named, or else for the default one.
pub(crate) fn open_in(
    url: &StorageUrl,
    cluster: Option<&str>,
    mut options: StoreOptions,
) -> Result<Arc<dyn storage::Store>> {
    options.is_cluster_named = cluster.is_some();
    storage::open_with(url, cluster.unwrap_or(&quark_core::MembershipConfig::default().cluster), options)
}

/// Opens the store of a URL for a program without a silo. With `memory://`, it has the clock of that test cluster.
/// `cluster` is `None` if nothing has named it.
pub(crate) fn open_for_program(
    py: Python<'_>,
    url: &str,
    cluster: Option<&str>,
) -> PyResult<(Arc<dyn storage::Store>, Clock)> {
    interpreter_state::check_fork().or_raise(py)?;
    let url = url.parse().or_raise(py)?;
    let simulated = if let StorageUrl::Memory(name) = &url { SimulatedNetwork::named(name) } else { None };
    let clock = simulated.map(|simulated| simulated.clock).unwrap_or_default();
    Ok((open_in(&url, cluster, StoreOptions::default()).or_raise(py)?, clock))
}

/// The jobs of a cluster.
#[pyclass(frozen, module = "quark")]
pub(crate) struct Jobs(pub(crate) jobs::Jobs);

#[pymethods]
impl Jobs {
    /// Opens the store of a URL for a program that starts tasks.
    #[staticmethod]
    #[pyo3(signature = (url, cluster))]
    fn in_store(py: Python<'_>, url: &str, cluster: Option<&str>) -> PyResult<Self> {
        let (store, clock) = open_for_program(py, url, cluster)?;
        Ok(Self(jobs::Jobs::in_store_with(&store, clock)))
    }

    /// Has a job stored, and returns its handle.
    #[pyo3(signature = (bridge, message, current, idempotency_key))]
    #[expect(clippy::needless_pass_by_value, reason = "PyO3 passes it by value")]
    fn start<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        message: LetterFields<'py>,
        current: Option<CallOrigin<'py>>,
        idempotency_key: Option<&Bound<'py, PyAny>>,
    ) -> Reply<'py> {
        let context = inherited_context::inherited(current.as_ref());
        let letter = operations::letter(message, context.clone())?;
        let mut starting = inherited_context::run_in(context.clone(), || self.0.start(letter));
        if let Some(key) = idempotency_key {
            starting = starting.idempotency_key(args::text("idempotency_key", key)?);
        }
        let started = inherited_context::run_in(context, || host::inheriting(starting.into_future()));
        ask(py, bridge, started, |py, job| JobHandle(job).into_py_any(py))
    }

    /// Has a message from outside of actors stored.
    #[pyo3(signature = (bridge, message, current, idempotency_key))]
    #[expect(clippy::needless_pass_by_value, reason = "PyO3 passes it by value")]
    fn enqueue<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        message: LetterFields<'py>,
        current: Option<CallOrigin<'py>>,
        idempotency_key: Option<&Bound<'py, PyAny>>,
    ) -> Reply<'py> {
        let context = inherited_context::inherited(current.as_ref());
        let letter = operations::letter(message, context.clone())?;
        let mut enqueuing = inherited_context::run_in(context.clone(), || self.0.enqueue(letter));
        if let Some(key) = idempotency_key {
            enqueuing = enqueuing.idempotency_key(args::text("idempotency_key", key)?);
        }
        let stored = inherited_context::run_in(context, || host::inheriting(enqueuing.into_future()));
        ask(py, bridge, stored, |py, ()| Ok(py.None()))
    }

    /// Has starts, messages and handles use this store while no silo can take them.
    #[pyo3(signature = (store))]
    fn or_in_store(&self, store: Option<&Self>) -> Self {
        Self(store.map_or_else(|| self.0.clone(), |store| self.0.clone().or_in_store(&store.0)))
    }

    /// Stores what a transaction on another database has committed, which has also `cancelled` the jobs with these ids. Blocks.
    fn store_all<'py>(
        &self,
        py: Python<'py>,
        requests: starts::Committed<'py>,
        cancelled: Vec<String>,
    ) -> Reply<'py> {
        let (all, mut starts) = (self.0.clone(), starts::committed(py, requests)?);
        starts.withdraw(&cancelled.into_iter().map(|id| id.parse()).collect::<Result<_, _>>().or_raise(py)?);
        ask(py, None, async move { all.start_many(&starts).await }, |py, _| Ok(py.None()))
    }

    /// Returns whether the task has a job with this id that has not ended.
    #[pyo3(signature = (bridge, task, id, signal, current = None))]
    #[expect(clippy::needless_pass_by_value, reason = "PyO3 passes it by value")]
    fn signal_task<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        task: String,
        id: String,
        signal: SignalFields<'py>,
        current: Option<CallOrigin<'py>>,
    ) -> Reply<'py> {
        let (all, signal) = (self.0.clone(), signal_of(signal)?);
        let sent = inherited_context::inheriting(current.as_ref(), async move {
            all.send_to_task(&task, &id, signal).await
        });
        ask(py, bridge, sent, |py, has_job| has_job.into_py_any(py))
    }

    /// Returns the id of that job, or None.
    #[pyo3(signature = (bridge, task, id))]
    fn oldest<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        task: String,
        id: String,
    ) -> Reply<'py> {
        let all = self.0.clone();
        ask(py, bridge, async move { all.oldest(&task, &id).await }, |py, job| {
            job.map(|job| job.to_string()).into_py_any(py)
        })
    }

    #[pyo3(signature = (bridge, task, id))]
    fn take_in_signals<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        task: String,
        id: String,
    ) -> Reply<'py> {
        let all = self.0.clone();
        ask(py, bridge, async move { all.take_in_signals(&task, &id).await }, |py, ()| Ok(py.None()))
    }

    fn job(&self, id: &Bound<'_, PyAny>) -> PyResult<JobHandle> {
        Ok(JobHandle(self.0.job(args::text("id", id)?.parse().or_raise(id.py())?)))
    }

    #[pyo3(signature = (bridge, actor_type, actor_id, method, current))]
    #[expect(clippy::needless_pass_by_value, reason = "PyO3 passes it by value")]
    fn last<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        actor_type: String,
        actor_id: String,
        method: String,
        current: Option<CallOrigin<'py>>,
    ) -> Reply<'py> {
        let all = self.0.clone();
        let search = async move { all.last((actor_type, actor_id), &method).await };
        ask(py, bridge, inherited_context::inheriting(current.as_ref(), search), |py, last| {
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
        ask(py, bridge, async move { job.shaped_result(timeout).await }, result_row)
    }

    /// The same for code that must not wait.
    #[pyo3(signature = (bridge))]
    fn result_in_slot<'py>(&self, py: Python<'py>, bridge: Option<&Bound<'py, Bridge>>) -> Reply<'py> {
        let job = self.0.clone();
        ask(py, bridge, async move { job.result_in_slot().await }, result_row)
    }

    #[pyo3(signature = (bridge))]
    fn info<'py>(&self, py: Python<'py>, bridge: Option<&Bound<'py, Bridge>>) -> Reply<'py> {
        let job = self.0.clone();
        ask(py, bridge, async move { job.info().await }, job_row)
    }

    /// Returns what `info` does, and the encoding with the arguments or None.
    #[pyo3(signature = (bridge))]
    fn info_with_arguments<'py>(&self, py: Python<'py>, bridge: Option<&Bound<'py, Bridge>>) -> Reply<'py> {
        let job = self.0.clone();
        ask(py, bridge, async move { job.info_with_arguments().await }, |py, (info, arguments)| {
            let arguments = arguments.map(|(encoding, data)| (encoding, PyBytes::new(py, &data)));
            (job_row(py, info)?, arguments).into_py_any(py)
        })
    }

    #[pyo3(signature = (bridge))]
    fn rejection<'py>(&self, py: Python<'py>, bridge: Option<&Bound<'py, Bridge>>) -> Reply<'py> {
        let job = self.0.clone();
        ask(py, bridge, async move { job.rejection().await }, |py, error| error.into_py_any(py))
    }

    #[pyo3(signature = (bridge))]
    fn steps<'py>(&self, py: Python<'py>, bridge: Option<&Bound<'py, Bridge>>) -> Reply<'py> {
        let job = self.0.clone();
        ask(py, bridge, async move { job.steps().await }, |py, steps| rows(py, steps, step_row))
    }

    #[pyo3(signature = (bridge, current = None))]
    #[expect(clippy::needless_pass_by_value, reason = "PyO3 passes it by value")]
    fn cancel<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        current: Option<CallOrigin<'py>>,
    ) -> Reply<'py> {
        let job = self.0.clone();
        let sent = inherited_context::inheriting(current.as_ref(), async move { job.cancel().await });
        ask(py, bridge, sent, |py, ()| Ok(py.None()))
    }

    /// Returns the arguments and the priority.
    #[pyo3(signature = (bridge))]
    fn start_values<'py>(&self, py: Python<'py>, bridge: Option<&Bound<'py, Bridge>>) -> Reply<'py> {
        let job = self.0.clone();
        ask(py, bridge, async move { job.start_values().await }, |py, (arguments, priority)| {
            (PyBytes::new(py, &arguments), priority).into_py_any(py)
        })
    }

    #[pyo3(signature = (bridge, signal, current = None))]
    #[expect(clippy::needless_pass_by_value, reason = "PyO3 passes it by value")]
    fn signal<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        signal: SignalFields<'py>,
        current: Option<CallOrigin<'py>>,
    ) -> Reply<'py> {
        let (job, signal) = (self.0.clone(), signal_of(signal)?);
        let sent = inherited_context::inheriting(current.as_ref(), async move { job.send(signal).await });
        ask(py, bridge, sent, |py, ()| Ok(py.None()))
    }

    #[pyo3(signature = (bridge, force))]
    fn retry<'py>(&self, py: Python<'py>, bridge: Option<&Bound<'py, Bridge>>, force: bool) -> Reply<'py> {
        let job = self.0.clone();
        ask(py, bridge, async move { job.retry(force).await }, |py, ()| Ok(py.None()))
    }
}
