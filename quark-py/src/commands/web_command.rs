//! `quark._quark.Catalog`: the jobs and messages of a store, for the command `quark web`.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict};
use quark_actors::catalog::{self, Actors, JobSearch, Totals};
use quark_actors::jobs::{JobId, StepInfo};
use quark_actors::storage::ActorKey;
use quark_actors::storage::queues::{Queue, QueueSummary};

use crate::actors::jobs::job_row;
use crate::base::errors::OrRaise as _;
use crate::commands::messages_command::{Row, row};
use crate::commands::state_command::Store;
use crate::silos::caller::Caller;

/// A type, the beginning of an id, and whether that is the whole id.
type ActorsRow = (String, String, bool);
/// The time of the first message in Unix milliseconds, the type and id of the receiver, and the name.
type QueueKey = (i64, String, String, String);
/// A time in Unix milliseconds, and the id of the job's message.
type JobKey = (i64, String);
type Counts = BTreeMap<&'static str, u64>;
type FoundJobs = (Vec<Py<PyAny>>, Counts, bool, Option<JobKey>);

fn to_actors((actor_type, id, is_whole): ActorsRow) -> Actors {
    Actors { actor_type, id, is_whole }
}

fn counts(totals: &Totals) -> Counts {
    totals.named().collect()
}

fn millis(time: SystemTime) -> i64 {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis().try_into().unwrap_or(i64::MAX)
}

fn step_fields(py: Python<'_>, step: StepInfo) -> PyResult<Bound<'_, PyDict>> {
    let fields = PyDict::new(py);
    fields.set_item("name", step.name)?;
    fields.set_item("status", step.status)?;
    fields.set_item("began", step.began)?;
    fields.set_item("ended", step.ended)?;
    fields.set_item("due", step.due)?;
    fields.set_item("attempts", step.attempts)?;
    fields.set_item("first_failure", step.first_failure)?;
    fields.set_item("error", step.error)?;
    fields.set_item("child", step.child)?;
    fields.set_item("is_wait", step.is_wait)?;
    fields.set_item("has_timed_out", step.has_timed_out)?;
    fields.set_item("limit", step.limit)?;
    let undo = step.undo.map(|(to, method)| (to.actor_type.to_string(), to.actor_id.to_string(), method));
    fields.set_item("undo", undo)?;
    fields.set_item("result", (step.encoding, PyBytes::new(py, &step.result.unwrap_or_default())))?;
    Ok(fields)
}

/// All methods block.
#[pyclass(frozen)]
pub(crate) struct Catalog(catalog::Catalog);

#[pymethods]
impl Catalog {
    #[classattr]
    const PARTITIONS: u16 = quark_actors::storage::PARTITIONS;

    #[new]
    fn new(store: &Store) -> Self {
        Self(catalog::Catalog::of(&store.inner()))
    }

    /// Reads these partitions anew, and returns the number of their queues.
    fn read(&self, py: Python<'_>, start: u16, end: u16) -> PyResult<usize> {
        let catalog = self.0.clone();
        Store::run(py, async move { catalog.read(start..end).await })
    }

    fn refresh(&self, py: Python<'_>, actor_type: &str, actor_id: &str) -> PyResult<()> {
        let (catalog, actor) = (self.0.clone(), ActorKey::new(actor_type, actor_id));
        Store::run(py, async move { catalog.refresh(&actor).await })
    }

    fn totals(&self, py: Python<'_>) -> PyResult<BTreeMap<String, Counts>> {
        let catalog = self.0.clone();
        let totals = Store::run(py, async move { catalog.totals().await })?;
        Ok(totals.into_iter().map(|(actor_type, totals)| (actor_type, counts(&totals))).collect())
    }

    /// Returns JSON.
    fn chart(&self, py: Python<'_>, seconds: u64) -> PyResult<String> {
        let catalog = self.0.clone();
        let chart = Store::run(py, async move { catalog.chart(Duration::from_secs(seconds)).await })?;
        Ok(serde_json::to_string(&chart).unwrap_or_default())
    }

    /// Returns the rows of jobs, the counts, whether those are too low, and the `before` of the next page. `status` may also be empty, or `problem`.
    fn jobs(
        &self,
        py: Python<'_>,
        actors: ActorsRow,
        status: &str,
        times: (i64, i64),
        before: Option<JobKey>,
        most: usize,
    ) -> PyResult<FoundJobs> {
        let only_problems = status == "problem";
        let search = JobSearch {
            actors: to_actors(actors),
            times: times.0..times.1,
            status: (!status.is_empty() && !only_problems)
                .then(|| status.parse())
                .transpose()
                .or_raise(py)?,
            only_problems,
            before: before.map(|(time, id)| id.parse().map(|id| (time, id))).transpose().or_raise(py)?,
        };
        let catalog = self.0.clone();
        let found = Store::run(py, async move { catalog.find_jobs(&search, most).await })?;
        let next = found.next.map(|(time, id)| (time, id.to_string()));
        let jobs = found.jobs.into_iter().map(|job| job_row(py, job)).collect::<PyResult<_>>()?;
        Ok((jobs, counts(&found.totals), found.is_partial, next))
    }

    /// Returns the row of the job, and further fields. Values are pairs of an encoding and bytes.
    fn story<'py>(&self, py: Python<'py>, id: &str) -> PyResult<(Py<PyAny>, Bound<'py, PyDict>)> {
        let (catalog, id) = (self.0.clone(), id.parse::<JobId>().or_raise(py)?);
        let (story, fields) = (Store::run(py, async move { catalog.story(id).await })?, PyDict::new(py));
        let steps = story.steps.into_iter().map(|step| step_fields(py, step));
        fields.set_item("steps", steps.collect::<PyResult<Vec<_>>>()?)?;
        fields.set_item("arguments", (&story.encoding, PyBytes::new(py, &story.arguments)))?;
        fields.set_item("result", (&story.encoding, PyBytes::new(py, &story.result)))?;
        fields.set_item("unsettled_steps", story.unsettled_steps)?;
        fields.set_item("traceback", story.traceback)?;
        fields.set_item("earlier_failures", story.earlier_failures)?;
        fields.set_item("obstacle", story.obstacle)?;
        fields.set_item("is_too_old", story.is_too_old)?;
        fields.set_item("is_problem", story.is_problem)?;
        fields.set_item("is_undo", story.is_undo)?;
        fields.set_item("priority", story.priority)?;
        fields.set_item("delayed_until", story.delayed_until.map(|time| millis(time) as f64 / 1e3))?;
        Ok((job_row(py, story.job)?, fields))
    }

    /// Returns the queues that have waited longest, with their lengths.
    fn queues(
        &self,
        py: Python<'_>,
        actors: ActorsRow,
        is_aside: Option<bool>,
        after: Option<QueueKey>,
        most: usize,
    ) -> Vec<(QueueKey, u64)> {
        let after = after.map(|(sent, of, id, queue)| (sent, ActorKey::new(of, id), Queue::named(queue)));
        let found = py.detach(|| self.0.find_queues(&to_actors(actors), is_aside, after.as_ref(), most));
        let row = |QueueSummary { actor, queue, length, sent, .. }| {
            ((millis(sent), actor.actor_type.into(), actor.actor_id.into(), queue.name().to_owned()), length)
        };
        found.into_iter().map(row).collect()
    }

    /// Returns messages of a queue, with their positions and their due times in Unix milliseconds.
    fn messages<'py>(
        &self,
        py: Python<'py>,
        queue: (String, String, String),
        after: Option<u64>,
        most: usize,
    ) -> PyResult<Vec<(u64, i64, Row<'py>)>> {
        let (catalog, actor, queue) =
            (self.0.clone(), ActorKey::new(queue.0, queue.1), Queue::named(queue.2));
        let found = Store::run(py, async move { catalog.read_messages(actor, queue, after, most).await })?;
        Ok(found
            .iter()
            .map(|(position, message)| (*position, millis(message.due()), row(py, message)))
            .collect())
    }

    fn dismiss(&self, py: Python<'_>, id: &str) -> PyResult<()> {
        let (catalog, id) = (self.0.clone(), id.parse::<JobId>().or_raise(py)?);
        Store::run(py, async move { catalog.dismiss(&id).await })
    }

    /// Tells the silo of a job that it was changed.
    fn announce(&self, py: Python<'_>, caller: &Caller, id: &str) -> PyResult<()> {
        let (catalog, caller, id) = (self.0.clone(), caller.started(py)?, id.parse::<JobId>().or_raise(py)?);
        Store::run(py, async move {
            catalog::Catalog::wake(&caller, &id).await;
            catalog.outdate_counts().await;
            Ok(())
        })
    }
}

/// Has the HTTP servers of this process show their status and their page only to requests with this token.
#[pyfunction]
pub(crate) fn require_http_token(token: String) {
    quark_core::require_http_token(token);
}
