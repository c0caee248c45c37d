//! Counts the jobs of the whole cluster that have not ended, and names those that need an operator. One silo does that for all.

mod problems;
mod ready_tasks;
pub(crate) mod waiting;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use quark_core::metrics::{Backlog, JobCause, JobTrouble, MetricSet};
use quark_core::{Caller, Result, Text, View};
use tokio::time::Instant;

use self::problems::Problems;
use self::ready_tasks::ReadyTasks;
use self::waiting::Waiting;
use super::controls::{self, Orders};
use super::jobs::pauses;
use super::messages::intake::{MESSAGES, partition_id};
use super::reminders::{cron_jobs, declared_crons};
use crate::persist::StoreLink;
use crate::rules::jobs::JobId;
use crate::storage::ActorKey;
use crate::storage::jobs::{JobClass, JobCount, JobQuery, Stage};

/// Tells that silo that a job has become a problem, or is none any more.
pub(super) const CHANGED: &str = "quark.changed";
/// It is the one with this partition.
pub(super) const PARTITION: u16 = 0;
/// The most jobs of a cron that are looked at.
const MAX_CRONS: usize = 20;
/// A count is followed by a pause that is this many times as long, within these bounds.
const PAUSE_FACTOR: u32 = 5;
const MIN_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// If the call is lost, the next look of the scanner makes up for it.
pub(crate) fn announce(caller: &Caller) {
    caller.call((MESSAGES, partition_id(PARTITION)), CHANGED, Bytes::new()).with(drop);
}

#[derive(Default)]
pub(crate) struct JobCensus {
    findings: Mutex<Findings>,
    ready_tasks: Mutex<ReadyTasks>,
    /// Locked during a count.
    last: tokio::sync::Mutex<LastCount>,
    /// A count waits for that.
    is_asked_for: AtomicBool,
}

#[derive(Default)]
struct LastCount {
    /// The time from which the next may begin.
    next: Option<Instant>,
    /// By type.
    problems: BTreeMap<Text, Problems>,
}

#[derive(Default)]
struct Findings {
    backlogs: BTreeMap<String, Backlog>,
    troubles: Vec<JobTrouble>,
}

impl Findings {
    fn is_paused(&self, name: &str) -> bool {
        self.troubles.iter().any(|it| matches!(it.cause, JobCause::PausedType) && it.actor_type == name)
    }

    fn add_types_without_silos(&mut self, view: &View) {
        let waiting = self
            .backlogs
            .iter()
            .filter(|(name, it)| it.waiting_jobs > 0 && view.ring_of_actors(name).is_empty());
        let troubles = waiting.map(|(name, it)| trouble_of_type(name, it.waiting_jobs, JobCause::NoWorker));
        self.troubles.extend(troubles);
    }
}

impl JobCensus {
    fn findings(&self) -> MutexGuard<'_, Findings> {
        self.findings.lock().expect("no panic while locked")
    }

    fn ready_tasks(&self) -> MutexGuard<'_, ReadyTasks> {
        self.ready_tasks.lock().expect("no panic while locked")
    }

    pub(super) fn collect(&self, metrics: &mut MetricSet) {
        self.ready_tasks().collect(metrics);
    }

    fn forget(&self) {
        (*self.findings(), *self.ready_tasks()) = Default::default();
    }

    pub(super) fn backlogs(&self) -> BTreeMap<String, Backlog> {
        self.findings().backlogs.clone()
    }

    pub(super) fn troubles(&self) -> Vec<JobTrouble> {
        self.findings().troubles.clone()
    }

    /// Counts, after the pause of the last count. It returns at once if another caller waits for that. If it fails, what is known stays.
    pub(super) async fn refresh(&self, caller: &Caller, link: &StoreLink) -> Result<()> {
        let is_in_charge = || caller.owns(MESSAGES, &partition_id(PARTITION)).unwrap_or(false);
        if !is_in_charge() {
            self.forget();
            return Ok(());
        }
        if self.is_asked_for.swap(true, Ordering::AcqRel) {
            return Ok(());
        }
        let mut last = self.last.lock().await;
        tokio::time::sleep_until(last.next.unwrap_or_else(Instant::now)).await;
        self.is_asked_for.store(false, Ordering::Release);
        let began = Instant::now();
        let mut findings = count(link, &mut last.problems).await?;
        let has_jobs = findings.backlogs.values().any(|backlog| backlog.waiting_jobs > 0);
        let waiting = if has_jobs {
            Waiting::count(link, |name| findings.is_paused(name)).await?
        } else {
            Waiting::default()
        };
        findings.add_types_without_silos(&caller.view());
        last.next = Some(Instant::now() + (PAUSE_FACTOR * began.elapsed()).clamp(MIN_PAUSE, MAX_PAUSE));
        self.ready_tasks().update(waiting, &caller.view());
        findings.troubles.extend(self.ready_tasks().without_workers(&caller.view()));
        *self.findings() = findings;
        if !is_in_charge() {
            self.forget();
        }
        Ok(())
    }
}

async fn count(link: &StoreLink, known: &mut BTreeMap<Text, Problems>) -> Result<Findings> {
    let (mut findings, mut counts) = (Findings::default(), BTreeMap::new());
    for JobCount { actor_type, class, count } in link.count_jobs(false).await? {
        match class {
            JobClass::Status(status) if status.has_ended() => {}
            JobClass::Status(_) => {
                let jobs = Backlog { waiting: count, waiting_jobs: count, ..Backlog::default() };
                findings.backlogs.entry(actor_type.into()).or_default().add(&jobs);
            }
            JobClass::Problem => _ = counts.insert(actor_type, count),
        }
    }
    *known = problems::read(link, std::mem::take(known), counts).await?;
    for (actor_type, problems) in &*known {
        let (count, troubles) = problems.troubles(link.now().await?.shown);
        findings.backlogs.entry(actor_type.to_string()).or_default().failed_jobs = count;
        findings.troubles.extend(troubles);
    }
    let with_jobs = findings.backlogs.iter().filter(|(_, it)| it.waiting_jobs > 0);
    // All at once, so that they share a statement.
    let skipping =
        try_join_all(with_jobs.map(|(name, _)| skipping_crons(link, name)).collect::<Vec<_>>()).await?;
    findings.troubles.extend(skipping.into_iter().flatten());
    for actor_type in controls::read::<Orders>(link).await?.paused.into_keys() {
        let count = findings.backlogs.get(&actor_type).map_or(0, |backlog| backlog.waiting_jobs);
        findings.troubles.push(trouble_of_type(&actor_type, count, JobCause::PausedType));
    }
    findings
        .troubles
        .extend(pauses::all(link).await?.iter().map(|job| trouble(job.id(), 1, JobCause::Paused)));
    Ok(findings)
}

pub(crate) fn trouble(job: &JobId, count: u64, cause: JobCause) -> JobTrouble {
    let (actor_type, actor_id) = (job.actor().actor_type.to_string(), job.actor().actor_id.to_string());
    JobTrouble { actor_type, count, job: job.to_string(), actor_id, cause }
}

/// Returns a trouble that names no job.
pub(crate) fn trouble_of_type(actor_type: &str, count: u64, cause: JobCause) -> JobTrouble {
    JobTrouble { actor_type: actor_type.to_owned(), count, cause, ..JobTrouble::default() }
}

/// Names the jobs of a type for which later times of its declared crons wait.
async fn skipping_crons(link: &StoreLink, actor_type: &str) -> Result<Vec<JobTrouble>> {
    let actor = ActorKey::new(actor_type, declared_crons::ACTOR_ID);
    let rows = link.find_jobs(JobQuery::OfActor(actor.clone(), Stage::Ordered), None, MAX_CRONS).await?;
    let mut troubles = Vec::new();
    for method in rows.iter().map(|row| row.start.method.to_string()).collect::<BTreeSet<_>>() {
        if let Some((job, times @ 1..)) =
            cron_jobs::open_job(link, &actor, &declared_crons::name_of(&method)).await?
        {
            troubles.push(trouble(&job, 1, JobCause::Skipped { method, times }));
        }
    }
    Ok(troubles)
}
