//! The classes behind the starts of transactions, `quark.start_many` and the schedules of tasks. They check all when they are made. Without a bridge, their methods block.

use std::sync::Arc;

use pyo3::IntoPyObjectExt as _;
use pyo3::prelude::*;
use pyo3::types::PyTuple;
use quark_actors::jobs::{self, JobId};
use quark_actors::storage;
use quark_core::host::RequestScope;

use crate::actors::inherited_context::{self, CallOrigin};
use crate::actors::jobs::{Jobs, ask};
use crate::base::args;
use crate::base::errors::OrRaise as _;
use crate::bridge::asyncio_bridge::Bridge;
use crate::values::operations::{self, LetterFields, Letters};
use crate::values::times::{self, Given};

/// The starts of one call.
#[pyclass(frozen, module = "quark")]
pub(crate) struct Starts(Arc<jobs::Starts>);

/// A letter, its key, and whether its sender gets a handle.
type StartFields<'py> = (Bound<'py, PyTuple>, Option<Bound<'py, PyAny>>, bool);

fn single(
    (message, key, has_handle): StartFields<'_>,
    py: Python<'_>,
    context: Option<RequestScope>,
) -> PyResult<jobs::Starts> {
    jobs::Starts::renew_ids();
    jobs::Starts::single(operations::letter(message.extract()?, context)?, key_of(key)?, has_handle)
        .or_raise(py)
}

fn key_of(key: Option<Bound<'_, PyAny>>) -> PyResult<Option<String>> {
    key.map(|key| args::text("idempotency_key", &key)).transpose()
}

fn texts(py: Python<'_>, ids: Vec<JobId>) -> PyResult<Py<PyAny>> {
    Vec::from_iter(ids.into_iter().map(|id| id.to_string())).into_py_any(py)
}

/// Checks a start, and returns the id that a transaction on another database gives out for it without a look at the store.
#[pyfunction]
pub(crate) fn id_before_commit(py: Python<'_>, start: StartFields<'_>) -> PyResult<String> {
    Ok(single(start, py, None)?.ids().map(ToString::to_string).collect())
}

/// Checks and joins what a transaction on another database has committed: each start with the id from before the commit.
pub(crate) fn committed(py: Python<'_>, starts: Committed<'_>) -> PyResult<jobs::Starts> {
    let mut all = jobs::Starts::default();
    for ((message, key, has_handle), id) in starts {
        let (letter, id) = (operations::letter(message.extract()?, None)?, id.parse::<JobId>().or_raise(py)?);
        all.add_committed(letter, key_of(key)?, &id, has_handle).or_raise(py)?;
    }
    Ok(all)
}

/// See [`committed`].
pub(crate) type Committed<'py> = Vec<(StartFields<'py>, String)>;

#[pymethods]
impl Starts {
    /// Takes each start with the id that its job has had in an attempt that has failed. Without `is_list`, there is one, which may be a
    /// message.
    #[new]
    #[pyo3(signature = (starts, current, is_list))]
    #[expect(clippy::needless_pass_by_value, reason = "PyO3 passes it by value")]
    fn new<'py>(
        py: Python<'py>,
        mut starts: Vec<(StartFields<'py>, Option<String>)>,
        current: Option<CallOrigin<'py>>,
        is_list: bool,
    ) -> PyResult<Self> {
        let mut context = inherited_context::inherited(current.as_ref());
        if let Some((start, _)) = starts.pop_if(|_| !is_list) {
            return Ok(Self(Arc::new(single(start, py, context)?)));
        }
        jobs::Starts::renew_ids();
        let (mut all, mut letters) = (jobs::Starts::default(), Letters::default());
        for ((message, key, _), id) in starts {
            let id = id.map(|id| id.parse::<JobId>()).transpose().or_raise(py)?;
            let letter = match context.take() {
                None => letters.next(message)?,
                context => operations::letter(message.extract()?, context)?,
            };
            all.add(letter, key_of(key)?, id.as_ref()).or_raise(py)?;
        }
        Ok(Self(Arc::new(all)))
    }

    /// Returns the ids that the jobs get, unless their starts have keys.
    fn ids(&self) -> Vec<String> {
        self.0.ids().map(JobId::to_string).collect()
    }

    /// Returns the starts, the trace and the position of the first start for each call of `quark.start_prepared`.
    fn statements(&self) -> Vec<(String, [String; 3], Option<usize>)> {
        self.0
            .statements()
            .map(|(first, new)| (storage::postgres_starts(&new.starts), new.trace, first))
            .collect()
    }

    /// Returns the ids that a transaction on another database gives out. Blocks.
    fn look_up<'py>(&self, py: Python<'py>, jobs: &Jobs) -> PyResult<Bound<'py, PyAny>> {
        let (starts, jobs) = (self.0.clone(), jobs.0.clone());
        ask(py, None, async move { jobs.look_up(&starts).await }, texts)
    }

    /// Returns the ids of the jobs.
    #[pyo3(signature = (bridge, jobs, current))]
    #[expect(clippy::needless_pass_by_value, reason = "PyO3 passes it by value")]
    fn store<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        jobs: &Jobs,
        current: Option<CallOrigin<'py>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let (starts, jobs) = (self.0.clone(), jobs.0.clone());
        let stored =
            inherited_context::inheriting(current.as_ref(), async move { jobs.start_many(&starts).await });
        ask(py, bridge, stored, texts)
    }
}

/// A start of a task with the times at which it repeats, or the removal of such a schedule.
#[pyclass(frozen, module = "quark")]
pub(crate) struct TaskSchedule(jobs::TaskSchedule);

#[pymethods]
impl TaskSchedule {
    #[new]
    #[pyo3(signature = (message, cron, zone, every))]
    fn new<'py>(
        py: Python<'py>,
        message: LetterFields<'py>,
        cron: Given<'py>,
        zone: Given<'py>,
        every: Given<'py>,
    ) -> PyResult<Self> {
        let (letter, times) = (operations::letter(message, None)?, times::repeating(cron, zone, every)?);
        jobs::TaskSchedule::new(letter, times).map(Self).or_raise(py)
    }

    #[staticmethod]
    fn removal(py: Python<'_>, task: &str, id: &str) -> PyResult<Self> {
        jobs::TaskSchedule::removal(task, id).map(Self).or_raise(py)
    }

    /// Returns it for the table `quark.schedule_change`.
    fn encoded(&self) -> Vec<u8> {
        self.0.encoded()
    }

    /// With `is_handed_in`, a transaction that has committed has left it in the intake.
    #[pyo3(signature = (bridge, jobs, is_handed_in))]
    fn store<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        jobs: &Jobs,
        is_handed_in: bool,
    ) -> PyResult<Bound<'py, PyAny>> {
        let (schedule, jobs) = (self.0.clone(), jobs.0.clone());
        let stored = async move {
            match is_handed_in {
                // Silos make up for what fails here.
                true => jobs.take_in_schedule(&schedule).await.or(Ok(())),
                false => jobs.schedule(&schedule).await,
            }
        };
        ask(py, bridge, stored, |py, ()| Ok(py.None()))
    }
}
