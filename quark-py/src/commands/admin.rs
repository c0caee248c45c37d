//! The classes behind `quark.admin`. All their methods block.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pyo3::prelude::*;
use pyo3::types::PyBytes;
use quark_actors::Clock;
use quark_actors::catalog::{self, Filter, Selected};
use quark_actors::jobs::JobId;
use quark_actors::storage::ActorKey;
use quark_core::{Result, shaped};

use crate::actors::jobs::{job_row, open_for_program};
use crate::base::errors::OrRaise as _;
use crate::commands::check::Check;
use crate::commands::state_command::Store;
use crate::silos::silo_or_client::SiloOrClient;

/// The job, its retries, its cause, whether it has sent undos, its number, the encoding, and the arguments.
type SelectedRow<'py> = (Py<PyAny>, u32, String, bool, u64, String, Bound<'py, PyBytes>);

/// The types with the times of their pauses in Unix milliseconds, and the jobs.
type Paused = (BTreeMap<String, i64>, Vec<Py<PyAny>>);

#[derive(FromPyObject)]
struct Conditions {
    actor_type: String,
    id_prefix: String,
    is_whole_id: bool,
    method: String,
    queue: String,
    task_queues: BTreeMap<String, String>,
    fairness_key: String,
    statuses: Vec<String>,
    only_problems: bool,
    times: (i64, i64),
    error: String,
    cause: String,
    needs_arguments: bool,
    must_be_complete: bool,
}

fn json(value: &impl serde::Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

/// See [`catalog::exception_first`].
#[pyfunction]
pub(crate) fn exception_first(message: &str) -> String {
    catalog::exception_first(message)
}

#[pyclass(frozen)]
pub(crate) struct Admin(catalog::Admin);

impl Admin {
    fn run<T: Send + 'static, F: Future<Output = Result<T>> + Send + 'static>(
        &self,
        py: Python<'_>,
        work: impl FnOnce(catalog::Admin) -> F,
    ) -> PyResult<T> {
        Store::run(py, work(self.0.clone()))
    }
}

#[pymethods]
impl Admin {
    #[new]
    #[pyo3(signature = (url, cluster))]
    fn new(py: Python<'_>, url: &str, cluster: Option<&str>) -> PyResult<Self> {
        let (store, clock) = open_for_program(py, url, cluster)?;
        Ok(Self(catalog::Admin::of(&store, clock)))
    }

    fn types(&self, py: Python<'_>) -> PyResult<BTreeSet<String>> {
        self.run(py, |admin| async move { admin.types().await })
    }

    fn check(&self, py: Python<'_>, types: BTreeSet<String>) -> PyResult<Check> {
        self.run(py, |admin| async move { admin.check(types).await }).map(Check::new)
    }

    fn select(&self, py: Python<'_>, conditions: Conditions) -> PyResult<Selection> {
        let filter = Filter {
            statuses: conditions
                .statuses
                .iter()
                .map(|name| name.parse())
                .collect::<Result<_>>()
                .or_raise(py)?,
            times: conditions.times.0..conditions.times.1,
            actor_type: conditions.actor_type,
            id_prefix: conditions.id_prefix,
            is_whole_id: conditions.is_whole_id,
            method: conditions.method,
            queue: conditions.queue,
            task_queues: conditions.task_queues,
            fairness_key: conditions.fairness_key,
            only_problems: conditions.only_problems,
            error: conditions.error,
            cause: conditions.cause,
            needs_arguments: conditions.needs_arguments,
            must_be_complete: conditions.must_be_complete,
        };
        Ok(Selection(Arc::new(self.0.select(filter).into())))
    }

    /// Returns JSON.
    fn backlog(&self, py: Python<'_>) -> PyResult<String> {
        self.run(py, |admin| async move { Ok(json(&admin.backlog().await?)) })
    }

    /// Asks through the store of a silo, which has its credentials. One that does not run cannot tell, so it may have work.
    #[staticmethod]
    fn has_work(
        py: Python<'_>,
        silo: &SiloOrClient,
        types: BTreeMap<String, Option<String>>,
        queues: Vec<String>,
    ) -> PyResult<bool> {
        let Some((_, store)) = silo.with_store(py) else { return Ok(true) };
        let admin = Self(catalog::Admin::of(&store, Clock::default()));
        admin.run(py, |admin| async move { admin.has_work(&catalog::Share { types, queues }).await })
    }

    /// Returns JSON.
    fn claims(&self, py: Python<'_>, suspects: Vec<String>) -> PyResult<String> {
        let jobs = suspects.into_iter().map(|id| id.parse()).collect::<Result<Vec<JobId>>>().or_raise(py)?;
        self.run(py, |admin| async move { Ok(json(&admin.claims(&jobs).await?)) })
    }

    fn task_queues(&self, py: Python<'_>) -> PyResult<BTreeMap<String, String>> {
        self.run(py, |admin| async move { admin.task_queues().await })
    }

    /// Returns the encoding and the arguments of each job; they are empty for one that is gone.
    fn arguments<'py>(
        &self,
        py: Python<'py>,
        jobs: Vec<String>,
    ) -> PyResult<Vec<(String, Bound<'py, PyBytes>)>> {
        let jobs = jobs.into_iter().map(|id| id.parse()).collect::<Result<Vec<JobId>>>().or_raise(py)?;
        let found = self.run(py, |admin| async move { admin.arguments(&jobs).await })?.into_iter();
        Ok(found
            .map(Option::unwrap_or_default)
            .map(|(encoding, data)| {
                let data = PyBytes::new(py, shaped::data_in(&encoding, &data));
                (encoding, data)
            })
            .collect())
    }

    /// Counts by name the signals that the jobs get if they are run again.
    fn signals(&self, py: Python<'_>, jobs: Vec<String>) -> PyResult<BTreeMap<String, usize>> {
        let jobs = jobs.into_iter().map(|id| id.parse()).collect::<Result<Vec<JobId>>>().or_raise(py)?;
        self.run(py, |admin| async move { admin.signals(&jobs).await })
    }

    /// Returns for each job why it was skipped, or None.
    #[pyo3(signature = (action, jobs, *, force, without_signals))]
    fn apply(
        &self,
        py: Python<'_>,
        action: &str,
        jobs: Vec<(String, Option<u32>)>,
        force: bool,
        without_signals: bool,
    ) -> PyResult<Vec<Option<String>>> {
        let options = catalog::ActionOptions { is_forced: force, without_signals };
        let jobs = jobs.into_iter().map(|(id, retries)| Ok((id.parse()?, retries)));
        let (action, jobs) = (action.parse().or_raise(py)?, jobs.collect::<Result<Vec<_>>>().or_raise(py)?);
        self.run(py, |admin| async move { admin.apply(action, &jobs, options).await })
    }

    fn announce(&self, py: Python<'_>) -> PyResult<()> {
        self.run(py, |admin| async move { admin.announce().await })
    }

    fn set_type_paused(&self, py: Python<'_>, actor_type: String, is_paused: bool) -> PyResult<bool> {
        self.run(py, |admin| async move { admin.set_type_paused(&actor_type, is_paused).await })
    }

    fn set_job_paused(&self, py: Python<'_>, job: String, is_paused: bool) -> PyResult<bool> {
        self.run(py, |admin| async move { admin.set_job_paused(&job.parse()?, is_paused).await })
    }

    fn paused(&self, py: Python<'_>) -> PyResult<Paused> {
        let (types, jobs) = self.run(py, |admin| async move { admin.paused().await })?;
        Ok((types, jobs.into_iter().map(|job| job_row(py, job)).collect::<PyResult<_>>()?))
    }

    fn end_wait(&self, py: Python<'_>, job: String, step: Option<String>) -> PyResult<String> {
        self.run(py, |admin| async move { admin.end_wait(&job.parse()?, step.as_deref()).await })
    }

    /// Returns JSON.
    fn schedules(&self, py: Python<'_>, actor_type: Option<String>, most: usize) -> PyResult<String> {
        self.run(
            py,
            |admin| async move { Ok(json(&admin.schedules(actor_type.map(Into::into), most).await?)) },
        )
    }

    fn run_now(&self, py: Python<'_>, actor_type: &str, actor_id: &str, name: String) -> PyResult<()> {
        let actor = ActorKey::new(actor_type, actor_id);
        self.run(py, |admin| async move { admin.run_now(&actor, &name).await })
    }

    fn set_schedule_paused(
        &self,
        py: Python<'_>,
        actor_type: &str,
        actor_id: &str,
        name: String,
        is_paused: bool,
    ) -> PyResult<bool> {
        let actor = ActorKey::new(actor_type, actor_id);
        self.run(py, |admin| async move { admin.set_schedule_paused(&actor, &name, is_paused).await })
    }

    /// Returns JSON.
    fn limits(&self, py: Python<'_>, most: usize) -> PyResult<String> {
        self.run(py, |admin| async move { Ok(json(&admin.limits(most).await?)) })
    }

    /// Returns JSON.
    fn forget_actor(
        &self,
        py: Python<'_>,
        actor_type: &str,
        actor_id: &str,
        only_looks: bool,
    ) -> PyResult<String> {
        let actor = ActorKey::new(actor_type, actor_id);
        self.run(py, |admin| async move { Ok(json(&admin.forget_actor(&actor, only_looks).await?)) })
    }

    /// Returns JSON.
    fn forget_job(&self, py: Python<'_>, job: String, only_looks: bool) -> PyResult<String> {
        self.run(py, |admin| async move { Ok(json(&admin.forget_job(&job.parse()?, only_looks).await?)) })
    }

    fn finish_erasure(&self, py: Python<'_>, jobs: Vec<String>) -> PyResult<Vec<String>> {
        let jobs = jobs.into_iter().map(|id| id.parse()).collect::<Result<Vec<JobId>>>().or_raise(py)?;
        let left = self.run(py, |admin| async move { admin.finish_erasure(jobs).await })?;
        Ok(left.iter().map(ToString::to_string).collect())
    }

    fn secrets(&self, py: Python<'_>) -> PyResult<BTreeMap<String, BTreeSet<String>>> {
        self.run(py, |admin| async move { admin.secrets().await })
    }
}

#[pyclass(frozen)]
pub(crate) struct Selection(Arc<tokio::sync::Mutex<catalog::Selection>>);

#[pymethods]
impl Selection {
    /// Returns what fits among the next rows; None at the end.
    fn next<'py>(&self, py: Python<'py>) -> PyResult<Option<Vec<SelectedRow<'py>>>> {
        let selection = self.0.clone();
        let page = Store::run(py, async move { selection.lock().await.next().await })?;
        let row =
            |Selected { job, retries, cause, has_sent_undos, number, arguments: (encoding, arguments) }| {
                let arguments = PyBytes::new(py, shaped::data_in(&encoding, &arguments));
                Ok((job_row(py, job)?, retries, cause, has_sent_undos, number, encoding, arguments))
            };
        page.map(|page| page.into_iter().map(row).collect()).transpose()
    }
}
