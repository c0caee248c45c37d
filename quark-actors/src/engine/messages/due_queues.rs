//! The scanner's look at queues: wakes the actors whose messages are due soon, and goes on with the [`Census`]. It also has the
//! [jobs](due_jobs) looked at.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use futures_util::future::join_all;
use quark_core::metrics::Backlog;
use quark_core::{Caller, Result};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::census::{Census, DueCount};
use crate::base::clock::{Clock, WorkGuard};
use crate::engine::job_census::{self, JobCensus};
use crate::engine::jobs::{due, erasures};
use crate::engine::wakeup::Wakeup;
use crate::persist::StoreLink;
use crate::rules::runs::QueuedMessage;
use crate::storage::queues::{Queue, QueueSummary};
use crate::storage::{ActorKey, Store};

/// The pause between two looks.
pub(crate) const INTERVAL: Duration = Duration::from_secs(10);
/// The number of queues that are read, and woken, at a time.
const PAGE: usize = 1_000;
/// The store's clock counts as set back if it has lost more than this: the shards of a store may differ a little.
pub(crate) const CLOCK_TOLERANCE: Duration = Duration::from_secs(5);
/// For this long after that, silos may still go by their last reading of the clock.
const CLOCK_MEMORY: Duration = Duration::from_secs(90);

/// Returns how far ahead a dispatcher keeps the times of its retries. A test clock must know all, to stop at each.
pub(crate) fn horizon(clock: &Clock) -> Duration {
    if clock.is_test_clock() { Clock::MAX_ADVANCE } else { INTERVAL + Duration::from_secs(2) }
}

pub(crate) struct DueQueues {
    link: StoreLink,
    clock: Clock,
    census: Census,
    job_census: JobCensus,
    /// The limits whose line was looked at during the view with this version, and the actors with the number of their messages that were
    /// set aside.
    lines: Mutex<(u64, BTreeSet<(ActorKey, u64)>)>,
    /// The time from which a count that begins finds no pause of before a set-back of the clock.
    trusted_from: Mutex<Option<Instant>>,
    /// By lane.
    forgetting: Mutex<BTreeMap<u64, JoinHandle<()>>>,
    has_failed: AtomicBool,
}

impl DueQueues {
    pub(crate) fn new(link: StoreLink, clock: &Clock) -> Self {
        let (census, job_census, lines, trusted_from, forgetting, has_failed) = Default::default();
        Self { link, clock: clock.clone(), census, job_census, lines, trusted_from, forgetting, has_failed }
    }

    pub(crate) fn census(&self) -> &Census {
        &self.census
    }

    pub(crate) fn job_census(&self) -> &JobCensus {
        &self.job_census
    }

    /// Returns the messages and jobs that this silo has counted, by actor type.
    pub(crate) fn backlogs(&self) -> BTreeMap<String, Backlog> {
        let mut all = self.census.backlogs();
        for (actor_type, jobs) in self.job_census.backlogs() {
            all.entry(actor_type).or_default().add(&jobs);
        }
        all
    }

    /// Has the pauses of all queues checked, because the store's clock was set back.
    pub(crate) fn distrust_pauses(&self) {
        *self.trusted_from.lock().expect("no panic while locked") = Some(Instant::now() + CLOCK_MEMORY);
    }

    /// Returns false if a lane could not be read.
    pub(crate) async fn look(
        self: Arc<Self>,
        caller: Caller,
        store: Arc<dyn Store>,
        lanes: BTreeMap<u64, Vec<u16>>,
        work: WorkGuard,
    ) -> bool {
        self.census.keep_lanes(|lane| lanes.contains_key(&lane));
        let work = &Arc::new(work);
        let looks = lanes
            .into_iter()
            .map(|(lane, partitions)| self.look_at(&caller, &*store, lane, partitions, work));
        // It waits for the pause after the last count, which the next look must not.
        let (this, counter) = (self.clone(), caller.clone());
        tokio::spawn(async move { this.job_census.refresh(&counter, &this.link).await });
        let looked = join_all(looks).await;
        let looked: Result<()> = looked.into_iter().collect();
        if let (false, Err(error)) = (self.has_failed.swap(looked.is_err(), Ordering::Relaxed), &looked) {
            tracing::warn!(target: quark_core::HANDLER, %error, "messages cannot be read");
        }
        looked.is_ok()
    }

    async fn look_at(
        &self,
        caller: &Caller,
        store: &dyn Store,
        lane: u64,
        partitions: Vec<u16>,
        work: &Arc<WorkGuard>,
    ) -> Result<()> {
        self.link.maintain(partitions.clone()).await;
        let Some(clock) = store.reminders() else { return Ok(()) };
        let now = clock.now().await? + self.clock.ahead();
        let (until, mut after, mut pages, mut due) =
            (now + horizon(&self.clock), None, 0, DueCount::default());
        loop {
            let mut page = self.link.due_queues(partitions.clone(), until, after, PAGE).await?;
            wake(caller, &page).await;
            page.iter().for_each(|listed| due.add(listed, now));
            for listed in page.iter().filter(|listed| listed.queue == Queue::ERASURES) {
                let wake = |to, wakeup: Wakeup| wakeup.send(caller, to, WorkGuard::default());
                erasures::carry_out(&self.link, &listed.actor, &wake).await?;
            }
            (pages, after) = (pages + 1, page.pop().filter(|_| page.len() + 1 == PAGE));
            if after.is_none() {
                break;
            }
        }
        self.census.set_due(lane, due);
        let with_expired = due::look(caller, &self.link, partitions.clone(), now, until).await?;
        self.forget(caller, lane, with_expired, now, work.clone());
        if partitions.contains(&job_census::PARTITION) {
            due::end_stale_pauses(caller, &self.link, now + CLOCK_TOLERANCE, self.distrusts(Instant::now()))
                .await?;
        }
        // The count gets as many reads as the work that is due, and one more. So its cost does not grow with the work that waits.
        for _ in 0..=pages {
            let (after, began) = self.census.place(lane);
            let (page, is_distrusted) =
                (self.link.list_queues(partitions.clone(), after, PAGE).await?, self.distrusts(began));
            let is_suspect = |queue: &&QueueSummary| {
                queue.due >= now + CLOCK_TOLERANCE
                    && queue.queue.has_messages()
                    && (is_distrusted || queue.sent > now + CLOCK_TOLERANCE)
            };
            join_all(page.iter().filter(is_suspect).map(|queue| self.end_stale_pause(caller, queue, now)))
                .await;
            self.census.add(lane, &page, page.len() < PAGE, now);
            self.look_at_lines(caller, &page).await;
            if page.len() < PAGE {
                break;
            }
        }
        Ok(())
    }

    /// Has expired jobs forgotten in the background, unless that is under way in this lane. What fails is left to the next look.
    fn forget(
        &self,
        caller: &Caller,
        lane: u64,
        partitions: Vec<u16>,
        now: SystemTime,
        work: Arc<WorkGuard>,
    ) {
        let mut running = self.forgetting.lock().expect("no panic while locked");
        running.retain(|_, task| !task.is_finished());
        if !partitions.is_empty() && !running.contains_key(&lane) {
            let (caller, link) = (caller.clone(), self.link.clone());
            let forget = async move { drop((due::forget(&caller, &link, partitions, now).await, work)) };
            running.insert(lane, tokio::spawn(forget));
        }
    }

    fn distrusts(&self, time: Instant) -> bool {
        self.trusted_from.lock().expect("no panic while locked").is_some_and(|trusted| time < trusted)
    }

    /// A new view may have brought another program, in which the steps that wait for a limit have other numbers, or no limit, and
    /// which takes the messages that are held.
    async fn look_at_lines(&self, caller: &Caller, queues: &[QueueSummary]) {
        let calls: Vec<_> = {
            let (mut lines, version) =
                (self.lines.lock().expect("no panic while locked"), caller.view().version());
            if lines.0 != version {
                *lines = (version, BTreeSet::new());
            }
            let call = |listed: &QueueSummary| {
                let (wakeup, count) = match &listed.queue {
                    queue if *queue == Queue::ASKING => (Wakeup::Line, 0),
                    queue if *queue == Queue::ASIDE => (Wakeup::Aside, listed.length),
                    _ => return None,
                };
                let is_new = lines.1.insert((listed.actor.clone(), count));
                Some(is_new.then_some(wakeup)?.call(caller, listed.actor.clone())?.into_future())
            };
            queues.iter().filter_map(call).collect()
        };
        join_all(calls).await;
    }

    /// Makes a queue due whose pause has begun at a time that the store's clock has not reached again.
    async fn end_stale_pause(&self, caller: &Caller, queue: &QueueSummary, now: SystemTime) -> Result<()> {
        let QueueSummary { actor, queue: name, .. } = queue;
        let first = self.link.first_message(actor.clone(), name.clone()).await?;
        let first = first.map(|first| QueuedMessage::new(actor.clone(), name.clone(), first));
        if let Some(rows) = first.and_then(|first| first.unpaused_after(now + CLOCK_TOLERANCE))
            && self.link.commit_rows(actor.clone(), rows).await?
        {
            wake(caller, std::slice::from_ref(queue)).await;
        }
        Ok(())
    }
}

/// Wakes the receivers of queues.
async fn wake(caller: &Caller, queues: &[QueueSummary]) {
    let is_wanted = |listed: &&QueueSummary| listed.queue != Queue::ERASURES;
    let mut receivers: Vec<_> =
        queues.iter().filter(is_wanted).map(|listed| (&listed.actor, Wakeup::of(&listed.queue))).collect();
    receivers.sort_by_key(|(actor, _)| *actor);
    receivers.dedup();
    let calls = receivers
        .into_iter()
        .filter_map(|(actor, wakeup)| Some(wakeup?.call(caller, actor.clone())?.into_future()));
    join_all(calls.collect::<Vec<_>>()).await;
}
