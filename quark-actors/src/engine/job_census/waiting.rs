//! The one count of the work that could run now, and waits for a worker or at a limit. The metrics, `quark status` and the page all
//! get it from here. Jobs that are delayed, sleep, or pause after a failure do not count.

use std::cmp::Reverse;
use std::time::SystemTime;

use futures_util::future::{try_join, try_join_all};
use quark_core::Result;
use serde::Serialize;

use crate::persist::StoreLink;
use crate::rules::jobs::Places;
use crate::storage::jobs::ReadyCount;
use crate::storage::queues::Queue;
use crate::storage::{ActorKey, to_millis, unescape_name};
use crate::values::limit::{LIMITS, shown};

/// The most keys of limits that are looked at, and the number that are read at a time.
const MAX_LIMITS: usize = 10_000;
const PAGE: usize = 250;
/// The key of a limit has no more queues than this.
const QUEUES_OF_LIMIT: usize = 4;

#[derive(Default, Serialize)]
pub(crate) struct Waiting {
    pub(crate) ready: Vec<ForWorker>,
    /// The longest lines first.
    pub(crate) limits: Vec<AtLimit>,
}

/// Some jobs of one task that only wait for a worker.
#[derive(Serialize)]
pub(crate) struct ForWorker {
    pub(crate) task: String,
    /// The queue that their starts have named; empty for that of their task.
    pub(crate) queue: String,
    pub(crate) count: u64,
    /// The seconds for which the oldest has waited, if that is known.
    pub(crate) waited: Option<f64>,
}

/// The steps and jobs that wait at one key of a limit.
#[derive(Serialize)]
pub(crate) struct AtLimit {
    #[serde(skip)]
    pub(crate) actor: ActorKey,
    /// With its key.
    name: String,
    #[serde(rename = "waiting")]
    pub(crate) count: u64,
    /// The seconds for which the first has waited.
    pub(crate) waited: f64,
}

impl AtLimit {
    /// Returns the name of the limit. Its keys may be many, and may name people.
    pub(crate) fn name_without_key(&self) -> String {
        unescape_name(self.actor.actor_id.split('/').next().unwrap_or_default(), '/')
    }
}

pub(crate) fn seconds_since(since: SystemTime, now: SystemTime) -> f64 {
    now.duration_since(since).unwrap_or_default().as_secs_f64()
}

impl Waiting {
    /// Leaves out the ready jobs of paused tasks, which more workers would not run.
    pub(crate) async fn count(link: &StoreLink, is_paused: impl Fn(&str) -> bool) -> Result<Self> {
        let now = link.now().await?.shown;
        let (ready, limits) = try_join(link.count_ready(now), at_limits(link, now)).await?;
        let for_worker = |ReadyCount { name, queue, count, since }| ForWorker {
            task: name.to_string(),
            queue: queue.to_string(),
            count,
            waited: since.map(|since| seconds_since(since, now)),
        };
        let ready = ready.into_iter().filter(|ready| !is_paused(&ready.name));
        Ok(Self { ready: ready.map(for_worker).collect(), limits })
    }
}

async fn at_limits(link: &StoreLink, now: SystemTime) -> Result<Vec<AtLimit>> {
    let (mut all, mut after) = (Vec::new(), None);
    for _ in 0..MAX_LIMITS / PAGE {
        let page = link.states(LIMITS, after, PAGE).await?;
        after = page.get(PAGE - 1).map(|(last, _)| last.clone());
        let awaited = page.into_iter().filter(|(actor, record)| {
            Places::read(&actor.actor_id, &record.data)
                .map_or(true, |mut it| it.may_be_awaited(to_millis(now)))
        });
        let lines: Vec<_> = awaited.map(|(actor, _)| at_limit(link, actor, now)).collect();
        all.extend(try_join_all(lines).await?.into_iter().flatten());
        if after.is_none() {
            break;
        }
    }
    all.sort_by_key(|line: &AtLimit| Reverse(line.count));
    Ok(all)
}

async fn at_limit(link: &StoreLink, actor: ActorKey, now: SystemTime) -> Result<Option<AtLimit>> {
    let start = Some((actor.clone(), Queue::named("")));
    let queues = link.list_queues(vec![actor.partition()], start, QUEUES_OF_LIMIT).await?;
    let line = queues.into_iter().find(|listed| listed.actor == actor && listed.queue == Queue::ASKING);
    Ok(line.map(|line| AtLimit {
        name: shown(&actor.actor_id).to_owned(),
        count: line.length,
        waited: seconds_since(line.sent, now),
        actor,
    }))
}
