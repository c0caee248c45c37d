//! The classes behind `quark.start_many` and the schedules of tasks. They check all when they are made. Without a bridge, their methods block.

use std::sync::Arc;

use pyo3::IntoPyObjectExt as _;
use pyo3::prelude::*;
use quark_actors::jobs::{self, JobId};
use quark_actors::storage;
use quark_core::host;

use crate::actors::inherited_context::{self, CallOrigin};
use crate::actors::jobs::{Jobs, ask};
use crate::base::errors::OrRaise as _;
use crate::bridge::asyncio_bridge::Bridge;
use crate::values::operations::{self, LetterFields};
use crate::values::times::{self, Given};

/// Many starts of tasks.
#[pyclass(frozen, module = "quark")]
pub(crate) struct Starts(Arc<jobs::Starts>);

#[pymethods]
impl Starts {
    /// Takes each letter with its key, and with the id that its job has had in an attempt that has failed.
    #[new]
    #[pyo3(signature = (starts, current))]
    #[expect(clippy::needless_pass_by_value, reason = "PyO3 passes it by value")]
    fn new<'py>(
        py: Python<'py>,
        starts: Vec<(LetterFields<'py>, Option<String>, Option<String>)>,
        current: Option<CallOrigin<'py>>,
    ) -> PyResult<Self> {
        let (mut all, mut context) =
            (jobs::Starts::default(), inherited_context::inherited(current.as_ref()));
        for (message, key, id) in starts {
            let id = id.map(|id| id.parse::<JobId>()).transpose().or_raise(py)?;
            all.add(operations::letter(message, context.take())?, key, id.as_ref()).or_raise(py)?;
        }
        Ok(Self(Arc::new(all)))
    }

    /// Returns the ids that the jobs get, unless their starts have keys.
    fn ids(&self) -> Vec<String> {
        self.0.ids().map(JobId::to_string).collect()
    }

    /// Returns the tasks and the trace for each call of `quark.start_tasks_12`.
    fn statements(&self) -> Vec<(String, [String; 3])> {
        self.0.statements().map(|new| (storage::postgres_tasks(&new.tasks), new.trace)).collect()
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
        let stored = inherited_context::run_in(inherited_context::inherited(current.as_ref()), || {
            host::inheriting(Box::pin(async move { jobs.start_many(&starts).await }))
        });
        ask(py, bridge, stored, |py, ids| Vec::from_iter(ids.iter().map(JobId::to_string)).into_py_any(py))
    }
}

/// A start of a task with the times at which it repeats.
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

    #[pyo3(signature = (bridge, jobs))]
    fn store<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        jobs: &Jobs,
    ) -> PyResult<Bound<'py, PyAny>> {
        let (schedule, jobs) = (self.0.clone(), jobs.0.clone());
        ask(py, bridge, async move { jobs.schedule(&schedule).await }, |py, ()| Ok(py.None()))
    }
}
