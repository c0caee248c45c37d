//! Counts the jobs of the whole cluster that have not ended, and names those that need an operator. One silo does that for all.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use quark_core::metrics::{Backlog, JobCause, JobTrouble};
use quark_core::{Caller, Result, Text, View};
use tokio::time::Instant;

use super::controls::{self, Orders};
use super::jobs::pauses;
use super::messages::intake::{MESSAGES, partition_id};
use super::reminders::{cron_jobs, declared_crons};
use crate::operation::job::{JobId, StoredJob};
use crate::persist::StoreLink;
use crate::storage::ActorKey;
use crate::storage::jobs::{JobClass, JobCount, JobQuery, Stage};

/// Tells that silo that a job has become a problem, or is none any more.
pub(super) const CHANGED: &str = "quark.changed";
/// It is the one with this partition.
pub(super) const PARTITION: u16 = 0;
/// The most problems of a type that are read.
const MAX_KNOWN: usize = 1_000;
/// The most jobs of a cron that are looked at.
const MAX_CRONS: usize = 20;
/// The maximum length of an error, in characters.
const MAX_TEXT: usize = 300;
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
    /// Locked during a count. It has the time from which the next may begin.
    counting: tokio::sync::Mutex<Option<Instant>>,
    /// A count waits for that.
    is_asked_for: AtomicBool,
}

#[derive(Default)]
struct Findings {
    backlogs: BTreeMap<String, Backlog>,
    troubles: Vec<JobTrouble>,
}

impl Findings {
    fn add_types_without_silos(&mut self, view: &View) {
        let waiting =
            self.backlogs.iter().filter(|(name, it)| it.waiting_jobs > 0 && view.ring(name).is_empty());
        self.troubles.extend(waiting.map(|(name, backlog)| JobTrouble {
            actor_type: name.clone(),
            count: backlog.waiting_jobs,
            cause: JobCause::NoWorker,
            ..JobTrouble::default()
        }));
    }
}

impl JobCensus {
    fn findings(&self) -> MutexGuard<'_, Findings> {
        self.findings.lock().expect("no panic while locked")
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
            *self.findings() = Findings::default();
            return Ok(());
        }
        if self.is_asked_for.swap(true, Ordering::AcqRel) {
            return Ok(());
        }
        let mut next = self.counting.lock().await;
        tokio::time::sleep_until(next.unwrap_or_else(Instant::now)).await;
        self.is_asked_for.store(false, Ordering::Release);
        let began = Instant::now();
        let mut findings = count(link).await?;
        findings.add_types_without_silos(&caller.view());
        *next = Some(Instant::now() + (PAUSE_FACTOR * began.elapsed()).clamp(MIN_PAUSE, MAX_PAUSE));
        *self.findings() = if is_in_charge() { findings } else { Findings::default() };
        Ok(())
    }
}

async fn count(link: &StoreLink) -> Result<Findings> {
    let mut findings = Findings::default();
    for JobCount { actor_type, class, count } in link.count_jobs(false).await? {
        match class {
            JobClass::Status(status) if status.has_ended() => {}
            JobClass::Status(_) => {
                let jobs = Backlog { waiting: count, waiting_jobs: count, ..Backlog::default() };
                findings.backlogs.entry(actor_type.into()).or_default().add(&jobs);
            }
            JobClass::Problem => {
                let (count, troubles) = problems(link, &actor_type, count).await?;
                findings.backlogs.entry(actor_type.into()).or_default().failed_jobs = count;
                findings.troubles.extend(troubles);
            }
        }
    }
    for actor_type in findings.backlogs.iter().filter(|(_, it)| it.waiting_jobs > 0).map(|(name, _)| name) {
        findings.troubles.extend(skipping_crons(link, actor_type).await?);
    }
    for actor_type in controls::read::<Orders>(link).await?.paused.into_keys() {
        let count = findings.backlogs.get(&actor_type).map_or(0, |backlog| backlog.waiting_jobs);
        findings.troubles.push(JobTrouble {
            actor_type,
            count,
            cause: JobCause::PausedType,
            ..JobTrouble::default()
        });
    }
    findings
        .troubles
        .extend(pauses::all(link).await?.iter().map(|job| trouble(job.id(), 1, JobCause::Paused)));
    Ok(findings)
}

fn trouble(job: &JobId, count: u64, cause: JobCause) -> JobTrouble {
    let (actor_type, actor_id) = (job.actor().actor_type.to_string(), job.actor().actor_id.to_string());
    JobTrouble { actor_type, count, job: job.to_string(), actor_id, cause }
}

/// Names the jobs of a type for which its declared crons leave out times.
async fn skipping_crons(link: &StoreLink, actor_type: &str) -> Result<Vec<JobTrouble>> {
    let query = JobQuery::OfActor(ActorKey::new(actor_type, declared_crons::ACTOR_ID), Stage::Ordered);
    let mut troubles = Vec::new();
    for row in link.find_jobs(query, None, MAX_CRONS).await? {
        let (method, times) = (row.start.method.to_string(), cron_jobs::skipped_times(link, &row.id).await?);
        troubles.extend((times > 0).then(|| trouble(&row.id, 1, JobCause::Skipped { method, times })));
    }
    Ok(troubles)
}

/// Returns the number of a type's problems that are still known, and names one of each kind: of failures, the newest with the commonest cause.
async fn problems(link: &StoreLink, actor_type: &Text, count: u64) -> Result<(u64, Vec<JobTrouble>)> {
    let query = JobQuery::Newest { class: JobClass::Problem, actor_type: Some(actor_type.clone()) };
    let (newest, now) = (link.find_jobs(query, None, MAX_KNOWN).await?, link.now().await?.shown);
    let known: Vec<_> = newest.into_iter().map(StoredJob::listed).filter(|job| job.is_known(now)).collect();
    let older = if known.len() == MAX_KNOWN { count.saturating_sub(MAX_KNOWN as u64) } else { 0 };
    let doubtful: Vec<_> = known.iter().filter(|job| !job.record().doubts.is_empty()).collect();
    let in_doubt = doubtful.len() as u64 + if doubtful.len() == MAX_KNOWN { older } else { 0 };
    let doubt = doubtful
        .first()
        .map(|job| trouble(job.id(), in_doubt, JobCause::Doubt { steps: job.record().doubts }));
    let failed: Vec<_> = known.iter().filter(|job| job.record().has_failed()).collect();
    let (causes, mut counts) =
        (failed.iter().map(|job| job.cause()).collect::<Vec<_>>(), BTreeMap::<_, u64>::new());
    causes.iter().for_each(|cause| *counts.entry(cause).or_default() += 1);
    let commonest = failed.iter().zip(&causes).rev().max_by_key(|(_, cause)| counts[cause]);
    let failure = commonest.map(|(job, _)| {
        let error = job.row().state.error.chars().take(MAX_TEXT).collect();
        trouble(job.id(), failed.len() as u64 + older, JobCause::Failed { error, causes: counts.len() })
    });
    let held: Vec<_> = known.iter().filter(|job| job.is_held()).collect();
    let hold = held.first().map(|job| {
        let count = held.len() as u64 + if held.len() == MAX_KNOWN { older } else { 0 };
        trouble(job.id(), count, JobCause::Held { error: job.history().problem.clone() })
    });
    Ok((known.len() as u64 + older, doubt.into_iter().chain(failure).chain(hold).collect()))
}
