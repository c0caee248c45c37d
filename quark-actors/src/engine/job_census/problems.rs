//! The jobs that need an operator. They may stay for long, and have long errors, so only the new ones are read.

use std::collections::BTreeMap;
use std::time::SystemTime;

use quark_core::host::cut;
use quark_core::metrics::{JobCause, JobTrouble};
use quark_core::{Result, Text};

use super::trouble;
use crate::persist::{JobPages, StoreLink};
use crate::rules::jobs::{JobId, StoredJob};
use crate::storage::jobs::{JobClass, JobQuery, JobRow};
use crate::values::step_failed::exception_first;

/// The most that are read.
const MAX_KNOWN: usize = 1_000;
/// The maximum length of an error, in characters.
const MAX_TEXT: usize = 300;

/// Those of one type.
#[derive(Default)]
pub(super) struct Problems {
    /// The newest first.
    newest: Vec<Problem>,
    /// The number of all in the store.
    count: u64,
}

/// What the census needs of a job.
struct Problem {
    id: JobId,
    version: u64,
    has_ended: bool,
    /// See [`StoredJob::known_until`].
    known_until: SystemTime,
    doubts: Vec<String>,
    /// Its cause, and its error.
    failure: Option<(String, String)>,
    /// Why it is held.
    hold: Option<String>,
}

impl Problem {
    fn of(row: JobRow) -> Self {
        let job = StoredJob::listed(row);
        let (record, state) = (job.record(), &job.row().state);
        Self {
            id: job.id().clone(),
            version: state.version,
            has_ended: job.status().has_ended(),
            known_until: job.known_until(),
            failure: record
                .has_failed()
                .then(|| (job.cause(), cut(&exception_first(&state.error), MAX_TEXT))),
            hold: job.is_held().then(|| job.history().problem.clone()),
            doubts: record.doubts,
        }
    }
}

/// Brings what is known up to date with the store's counts. One query finds the new jobs of all types. A type needs one of its own only if
/// these do not explain its count, or if one of its jobs has not ended, and so may have changed.
pub(super) async fn read(
    link: &StoreLink,
    mut known: BTreeMap<Text, Problems>,
    counts: BTreeMap<Text, u64>,
) -> Result<BTreeMap<Text, Problems>> {
    let (mut all, mut by_type) = (BTreeMap::new(), BTreeMap::<_, Vec<_>>::new());
    if counts.is_empty() {
        return Ok(all);
    }
    let growth = counts.values().sum::<u64>().saturating_sub(known.values().map(|it| it.count).sum());
    let new = read_new(link, &known, growth as usize).await?;
    if new.len() == MAX_KNOWN {
        // There may be further ones, of any type.
        known.clear();
    }
    for job in new {
        by_type.entry(job.id.actor().actor_type.clone()).or_default().push(job);
    }
    for (name, count) in counts {
        let (old, mut newest) =
            (known.remove(&name).unwrap_or_default(), by_type.remove(&name).unwrap_or_default());
        if old.count + newest.len() as u64 == count && old.newest.iter().all(|job| job.has_ended) {
            newest.extend(old.newest);
            newest.truncate(MAX_KNOWN);
        } else if newest.len() < MAX_KNOWN {
            let query = JobQuery::Newest { class: JobClass::Problem, actor_type: Some(name.clone()) };
            newest = link.find_jobs(query, None, MAX_KNOWN).await?.into_iter().map(Problem::of).collect();
        }
        // The list is more recent than the count.
        let count = if newest.len() < MAX_KNOWN { newest.len() as u64 } else { count };
        all.insert(name, Problems { newest, count });
    }
    Ok(all)
}

/// Reads from the newest job on, up to the first that is known.
async fn read_new(
    link: &StoreLink,
    known: &BTreeMap<Text, Problems>,
    expected: usize,
) -> Result<Vec<Problem>> {
    let query = JobQuery::Newest { class: JobClass::Problem, actor_type: None };
    let (mut pages, mut new) = (JobPages::of(link, query), Vec::new());
    while new.len() < MAX_KNOWN
        && let Some(page) = pages.next((expected.max(new.len()) + 1).min(MAX_KNOWN - new.len())).await?
    {
        for row in page {
            if known.get(&row.id.actor().actor_type).is_some_and(|problems| problems.have(&row)) {
                return Ok(new);
            }
            new.push(Problem::of(row));
        }
    }
    Ok(new)
}

impl Problems {
    fn have(&self, row: &JobRow) -> bool {
        self.newest.iter().any(|job| job.version == row.state.version && job.id == row.id)
    }

    /// Returns the number of those that are still known, and names one of each kind: of failures, the newest with the commonest cause.
    pub(super) fn troubles(&self, now: SystemTime) -> (u64, Vec<JobTrouble>) {
        let known: Vec<_> = self.newest.iter().filter(|job| now < job.known_until).collect();
        let older = if known.len() == MAX_KNOWN { self.count.saturating_sub(MAX_KNOWN as u64) } else { 0 };
        let with_older = |count: usize| count as u64 + if count == MAX_KNOWN { older } else { 0 };
        let doubtful: Vec<_> = known.iter().filter(|job| !job.doubts.is_empty()).collect();
        let doubt = doubtful.first().map(|job| {
            trouble(&job.id, with_older(doubtful.len()), JobCause::Doubt { steps: job.doubts.clone() })
        });
        let failed: Vec<_> = known.iter().filter_map(|job| Some((&job.id, job.failure.as_ref()?))).collect();
        let mut counts = BTreeMap::<_, u64>::new();
        failed.iter().for_each(|(_, (cause, _))| *counts.entry(cause).or_default() += 1);
        let failure =
            failed.iter().rev().max_by_key(|(_, (cause, _))| counts[cause]).map(|(id, (_, error))| {
                let cause = JobCause::Failed { error: error.clone(), causes: counts.len() };
                trouble(id, failed.len() as u64 + older, cause)
            });
        let held: Vec<_> = known.iter().filter_map(|job| Some((&job.id, job.hold.as_ref()?))).collect();
        let hold = held.first().map(|(id, error)| {
            trouble(id, with_older(held.len()), JobCause::Held { error: (*error).clone() })
        });
        (known.len() as u64 + older, doubt.into_iter().chain(failure).chain(hold).collect())
    }
}
