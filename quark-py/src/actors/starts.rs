//! The classes behind the schedules of tasks. They check all when they are made. Without a bridge, their methods block.

use pyo3::prelude::*;
use quark_actors::jobs;

use crate::actors::jobs::{Jobs, ask};
use crate::base::errors::OrRaise as _;
use crate::bridge::asyncio_bridge::Bridge;
use crate::values::operations::{self, LetterFields};
use crate::values::times::{self, Given};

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
