//! Finds jobs and messages among millions, and changes them, for the tools of operators. Not a stable interface.
//!
//! The store has indexes for jobs. Its queues have no order of time, so a [`Catalog`] holds a line for each in memory, and its owner has
//! it read the partitions again and again.

mod actions;
mod admin;
mod backlog;
mod check;
mod due_work;
mod job_search;
mod least;
mod schedules;
mod selection;
mod story;
mod throughput;
mod totals;
mod undos;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quark_core::{Caller, Error, Result};
use tokio::time::Instant;

pub use self::actions::{Action, ActionOptions};
pub use self::admin::{Admin, Claim};
pub use self::backlog::Backlog;
pub use self::check::{Check, CheckBatch, CheckedJob, StoredCall};
pub use self::due_work::Share;
pub use self::job_search::{FoundJobs, JobSearch};
use self::least::Least;
pub use self::schedules::Schedule;
pub use self::selection::{Filter, Selected, Selection};
pub use self::story::Story;
pub use self::throughput::Chart;
use self::throughput::Throughput;
pub use self::totals::Totals;
use crate::api::jobs::JobId;
use crate::api::messages::ListedMessage;
use crate::engine::job_census;
pub use crate::engine::jobs::forgetting::Erasure;
use crate::engine::jobs::lines::{self, Applied};
use crate::engine::jobs::reads;
pub use crate::engine::limits::usage::LimitUsage;
use crate::engine::wakeup::Wakeup;
use crate::persist::StoreLink;
use crate::rules::jobs::Change;
use crate::rules::runs::QueuedMessage;
use crate::storage::jobs::{JobClass, JobCount};
use crate::storage::queues::{Queue, QueueSummary};
use crate::storage::{ActorKey, PARTITIONS, Store, to_millis};
pub use crate::values::step_failed::exception_first;

/// A partition with more queues takes too long to be read for one actor.
const LARGE: usize = 10_000;
/// The number of queues that are read at a time.
const PAGE: usize = 1_000;
/// The counts of jobs are used for this many times as long as they have taken, and at least for [`FRESH`].
const REUSE: u32 = 5;
/// The same for those of the jobs that have ended, of which a store may keep many more.
const REUSE_OF_ENDED: u32 = 100;
/// However fast the store counts those, it need not count more than this many a second. So a large store bears no more than a small one.
const ENDED_PER_SECOND: u64 = 4_000;
const FRESH: Duration = Duration::from_secs(1);

/// The jobs of a store, and its queues as they were when each partition was last read.
#[derive(Clone)]
pub struct Catalog {
    link: StoreLink,
    /// The queues with messages, by partition.
    partitions: Arc<Mutex<Vec<Arc<Vec<QueueSummary>>>>>,
    counts: Arc<tokio::sync::Mutex<Option<Counts>>>,
    throughput: Arc<tokio::sync::Mutex<Throughput>>,
}

struct Counts {
    jobs: Vec<JobCount>,
    until: Instant,
    ended_until: Instant,
}

/// The actors that a search is about.
#[derive(Clone, Debug)]
pub struct Actors {
    /// Empty for all types.
    pub actor_type: String,
    /// The beginning of their ids.
    pub id: String,
    /// That is the whole id.
    pub is_whole: bool,
}

impl Actors {
    fn have_type(&self, actor_type: &str) -> bool {
        self.actor_type.is_empty() || actor_type == self.actor_type
    }

    fn have(&self, actor: &ActorKey) -> bool {
        self.have_type(&actor.actor_type)
            && if self.is_whole { actor.actor_id == self.id } else { actor.actor_id.starts_with(&self.id) }
    }
}

/// The place of a queue in their order: the time of its first message in Unix milliseconds, its receiver, and its name.
pub type QueueKey = (i64, ActorKey, Queue);

impl Catalog {
    /// Uses a store. It has no queues until it has [read](Self::read) partitions.
    #[must_use]
    pub fn of(store: &Arc<dyn Store>) -> Self {
        let partitions = Arc::new(Mutex::new(vec![Arc::default(); PARTITIONS.into()]));
        Self {
            link: StoreLink::for_tool(store),
            partitions,
            counts: Arc::default(),
            throughput: Arc::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Arc<Vec<QueueSummary>>>> {
        self.partitions.lock().expect("no panic while locked")
    }

    /// Reads the queues of these partitions anew, and returns their number.
    pub async fn read(&self, numbers: Range<u16>) -> Result<usize> {
        let (numbers, mut all) = (numbers.start..numbers.end.min(PARTITIONS), Vec::<QueueSummary>::new());
        loop {
            let after = all.last().map(|last| (last.actor.clone(), last.queue.clone()));
            let page = self.link.list_queues(numbers.clone().collect(), after, PAGE).await?;
            let is_last = page.len() < PAGE;
            all.extend(page);
            if is_last {
                break;
            }
        }
        let (count, mut read) = (all.len(), BTreeMap::<_, Vec<_>>::new());
        for listed in all.into_iter().filter(|listed| listed.queue.has_messages()) {
            read.entry(listed.actor.partition()).or_default().push(listed);
        }
        let mut partitions = self.lock();
        numbers.for_each(|number| {
            partitions[usize::from(number)] = Arc::new(read.remove(&number).unwrap_or_default());
        });
        Ok(count)
    }

    /// Reads the partition of an actor anew, unless it is large.
    pub async fn refresh(&self, actor: &ActorKey) -> Result<()> {
        let number = actor.partition();
        let queues = self.lock()[usize::from(number)].len();
        if queues < LARGE {
            self.read(number..number + 1).await?;
        }
        Ok(())
    }

    /// Counts by actor type.
    pub async fn totals(&self) -> Result<BTreeMap<String, Totals>> {
        let (jobs, mut all) = (self.job_counts().await?, BTreeMap::<_, Totals>::new());
        for count in jobs {
            all.entry(count.actor_type.to_string()).or_default().add_jobs(count.class, count.count);
        }
        let partitions = self.lock().clone();
        for listed in partitions.iter().flat_map(|partition| partition.iter()) {
            all.entry(listed.actor.actor_type.to_string()).or_default().add_queue(listed);
        }
        Ok(all)
    }

    /// Returns the jobs that were done or have failed in each minute of this span before now, at most a day.
    pub async fn chart(&self, span: Duration) -> Result<Chart> {
        self.throughput.lock().await.chart(&self.link, span).await
    }

    /// Returns the newest jobs that fit.
    pub async fn find_jobs(&self, search: &JobSearch, most: usize) -> Result<FoundJobs> {
        search.run(&self.link, &self.job_counts().await?, most).await
    }

    /// It fails for a store whose jobs are not converted, so that the page shows no empty list.
    async fn job_counts(&self) -> Result<Vec<JobCount>> {
        let (mut counts, began) = (self.counts.lock().await, Instant::now());
        if let Some(counts) = counts.as_ref().filter(|counts| began < counts.until) {
            return Ok(counts.jobs.clone());
        }
        let last = counts.as_ref().filter(|counts| began < counts.ended_until);
        let mut jobs = self.link.count_jobs(last.is_none()).await?;
        let reused = |factor| Instant::now() + FRESH.max(factor * began.elapsed());
        let has_ended = |count: &JobCount| matches!(count.class, JobClass::Status(it) if it.has_ended());
        let ended_until = if let Some(last) = last {
            jobs.retain(|count| !has_ended(count));
            jobs.extend(last.jobs.iter().filter(|count| has_ended(count)).cloned());
            last.ended_until
        } else {
            let ended: u64 = jobs.iter().filter(|count| has_ended(count)).map(|it| it.count).sum();
            reused(REUSE_OF_ENDED).max(began + Duration::from_secs(ended / ENDED_PER_SECOND))
        };
        *counts = Some(Counts { jobs: jobs.clone(), until: reused(REUSE), ended_until });
        Ok(jobs)
    }

    /// Has the jobs counted anew when somebody asks next.
    pub async fn outdate_counts(&self) {
        if let Some(counts) = &mut *self.counts.lock().await {
            (counts.until, counts.ended_until) = (Instant::now(), Instant::now());
        }
    }

    /// Returns the queues of messages that have waited longest. `is_aside` selects those that were set aside, or the others.
    #[must_use]
    pub fn find_queues(
        &self,
        actors: &Actors,
        is_aside: Option<bool>,
        after: Option<&QueueKey>,
        most: usize,
    ) -> Vec<QueueSummary> {
        let (partitions, after) =
            (self.lock().clone(), after.map(|(sent, actor, queue)| (*sent, actor, queue)));
        let mut oldest = Least::new(most);
        for listed in partitions.iter().flat_map(|partition| partition.iter()) {
            let key = (to_millis(listed.sent), &listed.actor, &listed.queue);
            if actors.have(&listed.actor)
                && is_aside.is_none_or(|is_aside| is_aside == (listed.queue == Queue::ASIDE))
                && after.is_none_or(|after| key > after)
            {
                oldest.offer(key, listed);
            }
        }
        oldest.sorted().into_iter().cloned().collect()
    }

    /// Reads messages of a queue, each with a position from which `after` goes on.
    pub async fn read_messages(
        &self,
        actor: ActorKey,
        queue: Queue,
        after: Option<u64>,
        most: usize,
    ) -> Result<Vec<(u64, ListedMessage)>> {
        if !queue.has_messages() {
            return Ok(Vec::new());
        }
        let page = self.link.read_queue(actor.clone(), queue.clone(), after, most).await?;
        let listed =
            |message| ListedMessage::new(QueuedMessage::new(actor.clone(), queue.clone(), message).into());
        Ok(page.into_iter().map(|(position, message)| (position, listed(message))).collect())
    }

    /// Reads all that is known of a job.
    pub async fn story(&self, id: JobId) -> Result<Story> {
        Story::read(&self.link, id).await
    }

    /// Ends the alarm about a job that has failed or left an undo in doubt.
    pub async fn dismiss(&self, id: &JobId) -> Result<()> {
        if let Some(job) = reads::load_known(&self.link, id).await?
            && lines::apply(&self.link, &job, Change::Dismiss, &|_, _| ()).await? == Applied::Stored
        {
            return Ok(());
        }
        Err(Error::invalid(
            "id",
            id.to_string(),
            "has neither failed nor left a step with an unknown outcome, or is dismissed already",
        ))
    }

    /// Has the silos notice the change of a job now. Otherwise they do within 10 s.
    pub async fn wake(caller: &Caller, job: &JobId) {
        job_census::announce(caller);
        if let Some(call) = Wakeup::Verdicts.call(caller, job.actor().clone()) {
            let _ = call.await;
        }
    }
}
