//! Counts the jobs of the whole cluster that have not ended, and names those that need an operator. One silo does that for all.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use quark_core::metrics::{Backlog, JobCause, JobTrouble};
use quark_core::{Caller, Result, Text};
use tokio::time::Instant;

use super::intake::{MESSAGES, partition_id};
use crate::operation::job::{JobStatus, StoredJob};
use crate::persist::StoreLink;
use crate::storage::jobs::{JobClass, JobCount, JobQuery};

/// Tells that silo that a job has become a problem, or is none any more.
pub(super) const CHANGED: &str = "quark.changed";
/// It is the one with this partition.
pub(super) const PARTITION: u16 = 0;
/// The most problems of a type that are read.
const MAX_KNOWN: usize = 20;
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
pub(super) struct JobCensus {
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
        let findings = count(link).await?;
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
    Ok(findings)
}

/// Returns the number of a type's problems that are still known, and names the newest of each kind.
async fn problems(link: &StoreLink, actor_type: &Text, count: u64) -> Result<(u64, Vec<JobTrouble>)> {
    let query = JobQuery::Newest { class: JobClass::Problem, actor_type: Some(actor_type.clone()) };
    let (newest, now) = (link.find_jobs(query, None, MAX_KNOWN).await?, link.now().await?.shown);
    let known: Vec<_> = newest.into_iter().map(StoredJob::listed).filter(|job| job.is_known(now)).collect();
    let older = if known.len() == MAX_KNOWN { count.saturating_sub(MAX_KNOWN as u64) } else { 0 };
    let trouble = |job: &StoredJob, count, cause| JobTrouble {
        actor_type: actor_type.to_string(),
        count,
        job: job.id().to_string(),
        actor_id: job.actor().actor_id.to_string(),
        cause,
    };
    let doubtful: Vec<_> = known.iter().filter(|job| !job.record().doubts.is_empty()).collect();
    let in_doubt = doubtful.len() as u64 + if doubtful.len() == MAX_KNOWN { older } else { 0 };
    let doubt =
        doubtful.first().map(|job| trouble(job, in_doubt, JobCause::Doubt { steps: job.record().doubts }));
    let failed: Vec<_> = known.iter().filter(|job| job.status() == JobStatus::Failed).collect();
    let failure = failed.first().map(|job| {
        let error = job.row().state.error.chars().take(MAX_TEXT).collect();
        trouble(job, failed.len() as u64 + older, JobCause::Failed { error })
    });
    Ok((known.len() as u64 + older, doubt.into_iter().chain(failure).collect()))
}
