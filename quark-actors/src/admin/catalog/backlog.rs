//! The [waiting work](Waiting) of a store, with the fairness keys that have most of it.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::SystemTime;

use futures_util::future::{try_join, try_join_all};
use prost::Message as _;
use quark_core::Result;
use serde::Serialize;

use crate::engine::controls::{self, Orders};
use crate::engine::job_census::waiting::{AtLimit, Waiting, seconds_since};
use crate::persist::{Pages, StoreLink};
use crate::rules::jobs::{JobId, PlaceEvent};
use crate::storage::jobs::{JobQuery, JobRow, KeyCount, Stage};
use crate::storage::queues::Queue;

/// The most pairs of a fairness key and a task that are named.
const MAX_KEYS: usize = 100;
/// No index has the keys of the jobs that wait at limits, so their rows are read: this many at most, and so many at a time.
const MAX_AT_LIMITS: usize = 1_000;
const READS_AT_ONCE: usize = 250;

/// The jobs that wait for a worker or at a limit.
#[derive(Serialize)]
pub struct Backlog {
    #[serde(flatten)]
    waiting: Waiting,
    /// Those with the most jobs first.
    keys: Vec<OfKey>,
    /// More jobs wait at limits than were read for their keys.
    is_partial: bool,
}

/// The waiting jobs of one fairness key and task.
#[derive(Default, Serialize)]
struct OfKey {
    key: String,
    task: String,
    ready: u64,
    at_limits: u64,
    /// The seconds for which the oldest has waited, if that is known.
    waited: Option<f64>,
}

#[derive(Default)]
struct Keys(BTreeMap<(String, String), OfKey>);

impl Keys {
    fn entry(&mut self, key: &str, task: &str, waited: Option<f64>) -> &mut OfKey {
        let new = || OfKey { key: key.to_owned(), task: task.to_owned(), ..OfKey::default() };
        let own = self.0.entry((key.to_owned(), task.to_owned())).or_insert_with(new);
        own.waited = own.waited.into_iter().chain(waited).reduce(f64::max);
        own
    }

    fn highest(self) -> Vec<OfKey> {
        let mut all = Vec::from_iter(self.0.into_values());
        all.sort_by_key(|one| Reverse(one.ready + one.at_limits));
        all.truncate(MAX_KEYS);
        all
    }
}

impl Backlog {
    pub(super) async fn read(link: &StoreLink) -> Result<Self> {
        let (now, paused) = (link.now().await?.shown, controls::read::<Orders>(link).await?.paused);
        let is_paused = |task: &str| paused.contains_key(task);
        let (waiting, counts) =
            try_join(Waiting::count(link, is_paused), link.count_keys(now, MAX_KEYS)).await?;
        let mut keys = Keys::default();
        for KeyCount { name, fairness_key, count, since } in counts {
            if !is_paused(&name) {
                keys.entry(&fairness_key, &name, since.map(|since| seconds_since(since, now))).ready += count;
            }
        }
        for some in first_waiters(link, &waiting.limits).await?.chunks(READS_AT_ONCE) {
            let rows =
                try_join_all(some.iter().map(|(job, _)| row_of(link, job)).collect::<Vec<_>>()).await?;
            for (row, (job, asked)) in rows.into_iter().zip(some) {
                if let Some(key) = row.map(|row| row.start.fairness_key).filter(|key| !key.is_empty()) {
                    keys.entry(&key, &job.actor().actor_type, Some(seconds_since(*asked, now))).at_limits +=
                        1;
                }
            }
        }
        let is_partial = waiting.limits.iter().map(|line| line.count).sum::<u64>() > MAX_AT_LIMITS as u64;
        Ok(Self { waiting, keys: keys.highest(), is_partial })
    }
}

/// Returns the jobs at the fronts of these lines, each with the time of its request.
pub(super) async fn first_waiters(link: &StoreLink, lines: &[AtLimit]) -> Result<Vec<(JobId, SystemTime)>> {
    let (mut jobs, mut room) = (BTreeMap::new(), MAX_AT_LIMITS);
    for line in lines {
        let mut pages = Pages::of(link, &line.actor, Queue::ASKING);
        while room > 0
            && let Some(page) = pages.next(room).await?
        {
            room = room.saturating_sub(page.len());
            for request in page {
                if let Some(job) = PlaceEvent::decode(request.body).ok().and_then(|it| it.job.parse().ok()) {
                    jobs.entry(job).or_insert(request.sent);
                }
            }
        }
    }
    Ok(Vec::from_iter(jobs))
}

/// Reads a job that has begun, and so is the first of its order, without its arguments.
async fn row_of(link: &StoreLink, job: &JobId) -> Result<Option<JobRow>> {
    let first = link.find_jobs(JobQuery::OfActor(job.actor().clone(), Stage::Ordered), None, 1).await?;
    Ok(first.into_iter().find(|row| row.id == *job))
}
