//! The silos that run tasks, as the page, `quark status` and `Admin.workers()` all get them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::caller::Caller;
use crate::host;
use crate::metrics::{RunningTask, WorkerLoad};
use crate::silo_info::SiloInfo;
use crate::silo_info::task_definitions::TaskDefinitions;

/// The label by which a worker says that its tasks run in processes of their own.
const POOL: &str = "quark.pool";
/// The most running jobs that a worker names. Those that have run longest come first.
const MAX_JOBS: usize = 100;

/// The part of a silo's report about its tasks.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct WorkerReport {
    load: WorkerLoad,
    /// The number of all its running jobs, by queue.
    running: BTreeMap<String, usize>,
    /// Only if its row lacks them, because gossip has little room.
    tasks: Option<TaskDefinitions>,
}

impl WorkerReport {
    /// Returns `None` for a silo without tasks.
    pub(super) fn of(caller: &Caller) -> Option<Self> {
        let handlers = caller.0.inbox().handlers();
        let named = handlers.iter().flat_map(|handlers| handlers.named());
        let mut load =
            named.filter_map(|(_, entry)| entry.handler.worker_load()).reduce(|mut all, mut one| {
                all.jobs.append(&mut one.jobs);
                all.crashes.append(&mut one.crashes);
                all
            })?;
        let (tasks, mut running) = (host::own_tasks(caller), BTreeMap::new());
        for job in &mut load.jobs {
            if job.queue.is_empty() {
                job.queue = tasks.get(&job.task).map(|task| task.queue().to_owned()).unwrap_or_default();
            }
            *running.entry(job.queue.clone()).or_default() += 1;
        }
        load.jobs.sort_by(|one, other| other.seconds.total_cmp(&one.seconds));
        load.jobs.truncate(MAX_JOBS);
        let is_in_row = caller.view().silo(caller.id().as_str()).is_some_and(|own| !own.tasks.is_empty());
        Some(Self { load, running, tasks: (!is_in_row).then_some(tasks) })
    }
}

/// The workers of a cluster.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Workers {
    workers: Vec<WorkerSummary>,
    /// The queue of each task that a worker has.
    task_queues: BTreeMap<String, String>,
    /// By the id of a worker that has crashed lately, the jobs that were running in it.
    crashes: BTreeMap<String, BTreeSet<String>>,
}

#[derive(Clone, Debug, Serialize)]
struct WorkerSummary {
    /// That of its silo, whose summary has its version and its health.
    id: String,
    /// Those that it was told to take, or else those of its tasks.
    queues: BTreeSet<String>,
    /// It was told none, so it also takes any queue that a start names.
    takes_all: bool,
    /// These four are `None` for a worker that does not answer.
    pool: Option<String>,
    slots: Option<usize>,
    busy: Option<usize>,
    running: Option<BTreeMap<String, usize>>,
    jobs: Vec<RunningTask>,
}

impl Workers {
    /// Adds a silo, if it has tasks.
    pub(super) fn add(&mut self, info: &SiloInfo, report: Option<WorkerReport>) {
        let tasks = report.as_ref().and_then(|report| report.tasks.as_ref()).unwrap_or(&info.tasks);
        if tasks.is_empty() && report.is_none() {
            return;
        }
        self.task_queues.extend(tasks.iter().map(|(name, task)| (name.to_owned(), task.queue().to_owned())));
        let takes_all = tasks.queues().is_empty();
        let queues = match takes_all {
            true => tasks.iter().map(|(_, task)| task.queue().to_owned()).collect(),
            false => tasks.queues().clone(),
        };
        let pool = || info.labels.get(POOL).map_or("thread", String::as_str).to_owned();
        let (load, running) = report.map(|report| (report.load, report.running)).unzip();
        for (worker, job) in load.iter().flat_map(|load| load.crashes.clone()) {
            self.crashes.entry(worker).or_default().insert(job);
        }
        self.workers.push(WorkerSummary {
            id: info.silo_id.to_string(),
            queues,
            takes_all,
            pool: load.is_some().then(pool),
            slots: load.as_ref().map(|load| load.slots),
            busy: load.as_ref().map(|load| load.busy),
            running,
            jobs: load.map(|load| load.jobs).unwrap_or_default(),
        });
    }
}
