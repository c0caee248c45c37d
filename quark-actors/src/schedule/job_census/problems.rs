//! The jobs of one type that need an operator. They may stay for long, and have long errors, so only the new ones are read.

use std::collections::BTreeMap;
use std::time::SystemTime;

use quark_core::metrics::{JobCause, JobTrouble};
use quark_core::{Result, Text};

use super::trouble;
use crate::operation::job::{JobId, StoredJob};
use crate::persist::{JobPages, StoreLink};
use crate::storage::jobs::{JobClass, JobQuery};

/// The most that are read.
const MAX_KNOWN: usize = 1_000;
/// The maximum length of an error, in characters.
const MAX_TEXT: usize = 300;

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
    fn of(job: &StoredJob) -> Self {
        let (record, state) = (job.record(), &job.row().state);
        Self {
            id: job.id().clone(),
            version: state.version,
            has_ended: job.status().has_ended(),
            known_until: job.known_until(),
            failure: record.has_failed().then(|| (job.cause(), state.error.chars().take(MAX_TEXT).collect())),
            hold: job.is_held().then(|| job.history().problem.clone()),
            doubts: record.doubts,
        }
    }
}

impl Problems {
    /// Reads from the newest on, until the known ones account for the rest of `count`. Only a job that has ended stays as it is.
    pub(super) async fn read(self, link: &StoreLink, actor_type: &Text, count: u64) -> Result<Self> {
        let query = JobQuery::Newest { class: JobClass::Problem, actor_type: Some(actor_type.clone()) };
        let (mut pages, mut newest) = (JobPages::of(link, query), Vec::<Problem>::new());
        let new = count.checked_sub(self.count).filter(|_| self.newest.iter().all(|it| it.has_ended));
        if let Some((new, first)) = new.filter(|new| *new < MAX_KNOWN as u64).zip(self.newest.first()) {
            let page = pages.next(new as usize + 1).await?.unwrap_or_default();
            newest.extend(page.into_iter().map(|row| Problem::of(&StoredJob::listed(row))));
            if newest.get(new as usize).is_some_and(|it| (&it.id, it.version) == (&first.id, first.version)) {
                newest.extend(self.newest.into_iter().skip(1));
                newest.truncate(MAX_KNOWN);
                return Ok(Self { newest, count });
            }
        }
        if newest.len() < MAX_KNOWN {
            let page = pages.next(MAX_KNOWN - newest.len()).await?.unwrap_or_default();
            newest.extend(page.into_iter().map(|row| Problem::of(&StoredJob::listed(row))));
        }
        Ok(Self { newest, count })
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
