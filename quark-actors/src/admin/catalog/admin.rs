//! What an operator finds and changes in a store, with or without running silos.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use quark_core::{Result, Text, host};
use serde::Serialize;

use super::actions::{Action, ActionOptions, Batch};
use super::backlog::Backlog;
use super::check::Check;
use super::due_work::Share;
use super::schedules::{self, Schedule};
use super::selection::{Filter, Selection};
use crate::api::jobs::{JobId, JobInfo};
use crate::base::clock::Clock;
use crate::engine::controls::{self, Orders, Secrets};
use crate::engine::jobs::forgetting::{self, Erasure};
use crate::engine::jobs::{pauses, reads};
use crate::engine::limits::usage::LimitUsage;
use crate::engine::tasks::task_queues::TaskQueues;
use crate::persist::StoreLink;
use crate::rules::jobs::StoredJob;
use crate::storage::jobs::{JobClass, JobQuery, JobStatus};
use crate::storage::{ActorKey, Store, to_millis};

/// The time that a silo's read of the orders may take.
const READING: Duration = Duration::from_millis(250);
/// The number of jobs whose arguments are read at a time.
const ARGUMENTS_AT_ONCE: usize = 64;
/// The most running jobs whose claims are read.
const MAX_CLAIMS: usize = 2_000;
/// The most further jobs whose crashes are read.
const MAX_SUSPECTS: usize = 256;

/// A job that the store has as running, or that was running in a crash.
#[derive(Serialize)]
pub struct Claim {
    job: String,
    /// The silo that runs it.
    holder: Option<String>,
    /// The silos that have crashed while they ran it before.
    crashed: Vec<String>,
    /// The number of those crashes. A silo that is started again may keep its id.
    crashes: u32,
}

/// The jobs, schedules and limits of a store.
#[derive(Clone)]
pub struct Admin {
    store: Arc<dyn Store>,
    link: StoreLink,
}

impl Admin {
    /// Uses a store, with the clock of a test or the default one.
    #[must_use]
    pub fn of(store: &Arc<dyn Store>, clock: Clock) -> Self {
        Self { store: store.clone(), link: StoreLink::for_tool(store).on_clock(clock) }
    }

    /// Returns the types and tasks that have jobs.
    pub async fn types(&self) -> Result<BTreeSet<String>> {
        Ok(self.link.count_jobs(true).await?.into_iter().map(|count| count.actor_type.into()).collect())
    }

    /// Begins to check the unfinished and failed jobs against a program that has these types and tasks.
    pub async fn check(&self, types: BTreeSet<String>) -> Result<Check> {
        Ok(Check::new(self.store.clone(), self.link.clone(), types))
    }

    /// Counts the jobs that wait for a worker or at a limit.
    pub async fn backlog(&self) -> Result<Backlog> {
        Backlog::read(&self.link).await
    }

    /// Returns true if a message for a worker is due, or one of its jobs is ready, waits at a limit, or runs anywhere.
    pub async fn has_work(&self, share: &Share) -> Result<bool> {
        share.has_work(&self.link).await
    }

    /// Returns the newest running jobs. Those of a silo that has crashed stay so until another silo takes them.
    ///
    /// Also returns the `suspects` of a crash that have not succeeded since, because they may have to wait for their turn.
    pub async fn claims(&self, suspects: &[JobId]) -> Result<Vec<Claim>> {
        let query = JobQuery::Newest { class: JobClass::Status(JobStatus::Running), actor_type: None };
        let running = self.link.find_jobs(query, None, MAX_CLAIMS).await?;
        let mut jobs = Vec::from_iter(running.into_iter().map(StoredJob::listed));
        let others = suspects.iter().filter(|id| jobs.iter().all(|job| job.row().id != **id));
        for some in Vec::from_iter(others.take(MAX_SUSPECTS)).chunks(ARGUMENTS_AT_ONCE) {
            let found =
                try_join_all(some.iter().map(|id| reads::load(&self.link, id)).collect::<Vec<_>>()).await?;
            jobs.extend(found.into_iter().flatten().filter(|job| job.row().state.status != JobStatus::Done));
        }
        Ok(Vec::from_iter(jobs.iter().map(|job| Claim {
            job: job.id().to_string(),
            holder:
                (job.row().state.status == JobStatus::Running).then(|| job.row().state.holder.to_string()),
            crashed: job.history().crashed_silos().map(str::to_owned).collect(),
            crashes: job.history().crashes,
        })))
    }

    /// Returns the queues of the tasks, as workers have last stored them. Only a file of SQLite has those in the default one.
    pub async fn task_queues(&self) -> Result<BTreeMap<String, String>> {
        Ok(controls::read::<TaskQueues>(&self.link).await?.into_map())
    }

    /// Returns the encoding and the arguments of each job; `None` for one that is gone.
    pub async fn arguments(&self, jobs: &[JobId]) -> Result<Vec<Option<(String, Bytes)>>> {
        let mut all = Vec::new();
        for some in jobs.chunks(ARGUMENTS_AT_ONCE) {
            let found =
                try_join_all(some.iter().map(|id| reads::load(&self.link, id)).collect::<Vec<_>>()).await?;
            let bodies = found.iter().map(|job| Some(job.as_ref()?.body()));
            all.extend(bodies.map(|body| body.map(|body| (body.encoding.clone(), body.arguments.clone()))));
        }
        Ok(all)
    }

    /// Counts by name the signals of these jobs that [`Action::RunAgain`] sends again.
    pub async fn signals(&self, jobs: &[JobId]) -> Result<BTreeMap<String, usize>> {
        let mut counts = BTreeMap::new();
        for some in jobs.chunks(ARGUMENTS_AT_ONCE) {
            let each = some.iter().map(|id| reads::entries(&self.link, id));
            for entries in try_join_all(each.collect::<Vec<_>>()).await? {
                entries
                    .signals()
                    .all()
                    .for_each(|signal| *counts.entry(signal.name().to_owned()).or_default() += 1);
            }
        }
        Ok(counts)
    }

    /// Finds jobs.
    #[must_use]
    pub fn select(&self, filter: Filter) -> Selection {
        Selection::new(self.link.clone(), filter)
    }

    /// Applies an action to jobs, each with its [retries](super::Selected::retries). Returns for each why it was skipped, if it was.
    /// Silos notice the changes within 10 s, or after an [announcement](Self::announce).
    pub async fn apply(
        &self,
        action: Action,
        jobs: &[(JobId, Option<u32>)],
        options: ActionOptions,
    ) -> Result<Vec<Option<String>>> {
        Batch::new(&self.link, action, options).apply(jobs).await
    }

    /// Has the silos with jobs look for changes within a second.
    pub async fn announce(&self) -> Result<()> {
        controls::announce(&self.link).await
    }

    /// Pauses or resumes a type or a task. Returns when the silos that reach the store know it; with false if it changes nothing.
    pub async fn set_type_paused(&self, actor_type: &str, is_paused: bool) -> Result<bool> {
        host::check_call(actor_type, "any", "")?;
        let now = to_millis(self.link.now().await?.shown);
        let change = |orders: &mut Orders| match is_paused {
            true if orders.paused.contains_key(actor_type) => false,
            true => orders.paused.insert(actor_type.to_owned(), now).is_none(),
            false => orders.paused.remove(actor_type).is_some(),
        };
        let is_changed = controls::amend(&self.link, change).await?;
        tokio::time::sleep(controls::INTERVAL + READING).await;
        Ok(is_changed)
    }

    /// The same for one job. A step that runs goes on to its end.
    pub async fn set_job_paused(&self, job: &JobId, is_paused: bool) -> Result<bool> {
        let is_changed = pauses::set(&self.link, job, is_paused).await?;
        self.announce().await?;
        tokio::time::sleep(controls::INTERVAL + READING).await;
        Ok(is_changed)
    }

    /// Returns the paused types with the times of their pauses in Unix milliseconds, and the paused jobs.
    pub async fn paused(&self) -> Result<(BTreeMap<String, i64>, Vec<JobInfo>)> {
        let jobs = pauses::all(&self.link).await?;
        let infos = jobs.iter().map(|job| JobInfo::of(&job.record())).collect();
        Ok((controls::read::<Orders>(&self.link).await?.paused, infos))
    }

    /// Ends the time for which a job waits. Returns the name of the wait.
    pub async fn end_wait(&self, job: &JobId, step: Option<&str>) -> Result<String> {
        let name = pauses::end_wait(&self.link, job, step).await?;
        self.announce().await.map(|()| name)
    }

    /// Returns up to `most` reminders that repeat.
    pub async fn schedules(&self, actor_type: Option<Text>, most: usize) -> Result<Vec<Schedule>> {
        schedules::all(&*self.store, &self.link, actor_type, most).await
    }

    /// Makes one of those due now.
    pub async fn run_now(&self, actor: &ActorKey, name: &str) -> Result<()> {
        schedules::run_now(&self.link, actor, name).await?;
        self.announce().await
    }

    /// Pauses or resumes one of those. The times of a pause are left out. Returns false if it changes nothing.
    pub async fn set_schedule_paused(&self, actor: &ActorKey, name: &str, is_paused: bool) -> Result<bool> {
        if !schedules::set_paused(&self.link, actor, name, is_paused).await? {
            return Ok(false);
        }
        // Whoever writes the reminder keeps the pause that it has read just before. A write that was on its way has arrived by then.
        tokio::time::sleep(controls::INTERVAL).await;
        schedules::set_paused(&self.link, actor, name, is_paused).await?;
        self.announce().await.map(|()| true)
    }

    /// Returns up to `most` keys of limits that are in use.
    pub async fn limits(&self, most: usize) -> Result<Vec<LimitUsage>> {
        schedules::limits(&*self.store, &self.link, most).await
    }

    /// Erases an actor, unless it `only_looks`. Its jobs are left to [`finish_erasure`](Self::finish_erasure).
    pub async fn forget_actor(&self, actor: &ActorKey, only_looks: bool) -> Result<Erasure> {
        host::check_call(&actor.actor_type, &actor.actor_id, "")?;
        forgetting::actor(&self.link, actor, only_looks).await
    }

    /// The same for a job.
    pub async fn forget_job(&self, job: &JobId, only_looks: bool) -> Result<Erasure> {
        forgetting::job(&self.link, job, only_looks).await
    }

    /// Erases the jobs of an erasure. Returns those that are left for now, because they run.
    pub async fn finish_erasure(&self, jobs: Vec<JobId>) -> Result<Vec<JobId>> {
        forgetting::finish(&self.link, jobs).await
    }

    /// Returns for each type the places of its secrets, as its hosts have named them.
    pub async fn secrets(&self) -> Result<BTreeMap<String, BTreeSet<String>>> {
        Ok(controls::read::<Secrets>(&self.link).await?.0)
    }
}
