//! Lets a test wait until its messages and jobs have come to rest.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use quark_core::{Caller, Error, ErrorKind, Result};
use tokio::time::{Instant, sleep};

use crate::base::clock::Clock;
use crate::base::rehearsal::Rehearsal;
use crate::rules::jobs::StoredJob;
use crate::rules::runs::{QueuedMessage, StoredWork};
use crate::storage::jobs::{JobClass, JobQuery, JobStore, ReadyQuery};
use crate::storage::queues::{Queue, QueueStore, QueueSummary};
use crate::storage::{ActorKey, PARTITIONS, Store, no_queues};

/// The stores of tests are small.
const ALL: usize = i32::MAX as usize;

/// What keeps a store from being at rest.
enum Unsettled {
    Queue(QueueSummary),
    Job(StoredJob),
}

/// For tests: waits until no message or job is due or running. Those that have failed, and jobs that wait, wait for the clock.
///
/// # Errors
/// `HANDLER_FAILED` if one was set aside, has failed without a handle, a parent, an `on_error` or a hook to tell, or has [taken another way](Clock::restarting_jobs); `NO_SILO` if no silo runs the type of one; `TIMEOUT`; those of the store.
pub async fn settle(caller: &Caller, store: &dyn Store, clock: &Clock, timeout: Duration) -> Result<()> {
    let Some((commits, reminders)) = store.commits().zip(store.reminders()) else { return Err(no_queues()) };
    let ((queues, jobs), began) =
        (commits.queues().zip(commits.jobs()).ok_or_else(no_queues)?, Instant::now());
    let mut quiet_looks = 0;
    // A message may pass from a partition that is read later to one that was read before.
    while quiet_looks < 2 {
        let is_at_rest = rest(clock, timeout.saturating_sub(began.elapsed())).await?;
        let now = reminders.now().await? + clock.ahead();
        let all = queues.list_queues((0..PARTITIONS).collect(), None, ALL).await?;
        let due = match all.iter().find(|listed| listed.queue != Queue::ASIDE && listed.due <= now) {
            Some(listed) => Some(Unsettled::Queue(listed.clone())),
            None => due_job(caller, jobs, now, is_at_rest).await?.map(Unsettled::Job),
        };
        let (unsettled, kind, problem) = match due {
            None => {
                check_no_job_has_failed(jobs, now).await?;
                let Some(aside) = all.into_iter().find(|listed| listed.queue == Queue::ASIDE) else {
                    quiet_looks += 1;
                    continue;
                };
                (Unsettled::Queue(aside), ErrorKind::HandlerFailed, "was set aside")
            }
            Some(due) if !caller.view().has_actors(&due.actor().actor_type) => {
                let problem = if due.is_task() {
                    "waits, because no worker has it"
                } else {
                    "waits, because no silo runs its type"
                };
                (due, ErrorKind::NoSilo, problem)
            }
            Some(due) if began.elapsed() >= timeout => (due, ErrorKind::Timeout, "has not ended in time"),
            Some(_) => {
                quiet_looks = 0;
                sleep(Duration::from_millis(2).max(began.elapsed() / 10)).await;
                continue;
            }
        };
        let (ActorKey { actor_type, actor_id }, is_task) = (unsettled.actor().clone(), unsettled.is_task());
        match unsettled.first(queues).await? {
            Some(first) => {
                let last = Some(&first.history().problem)
                    .filter(|last| !last.is_empty())
                    .map(|last| format!(": {last}"));
                let (method, last) = (first.method(), last.unwrap_or_default());
                let what = if is_task {
                    format!("the task {actor_type}")
                } else {
                    format!("the message {method} to {actor_type}/{actor_id}")
                };
                return Err(Error::new(kind, format!("{what} {problem}{last}")));
            }
            None if kind == ErrorKind::Timeout => {
                return Err(Error::new(kind, format!("the work of {actor_type}/{actor_id} {problem}")));
            }
            None => sleep(Duration::from_millis(2)).await,
        }
    }
    Ok(())
}

impl Unsettled {
    fn actor(&self) -> &ActorKey {
        match self {
            Self::Queue(listed) => &listed.actor,
            Self::Job(job) => job.actor(),
        }
    }

    fn is_task(&self) -> bool {
        matches!(self, Self::Job(job) if job.row().start.is_task)
    }

    async fn first(self, store: &dyn QueueStore) -> Result<Option<StoredWork>> {
        match self {
            Self::Job(job) => Ok(Some(StoredWork::Job(job))),
            Self::Queue(QueueSummary { queue, .. }) if !queue.has_messages() => Ok(None),
            Self::Queue(QueueSummary { actor, queue, .. }) => {
                let first = store.read_queue(actor.clone(), queue.clone(), None, 1).await?.pop();
                Ok(first.map(|(_, first)| QueuedMessage::new(actor, queue, first).into()))
            }
        }
    }
}

/// Waits until a test clock is free. Returns false for another clock, and after the time.
async fn rest(clock: &Clock, time: Duration) -> Result<bool> {
    let deviation = async {
        loop {
            match clock.rehearsal().map(Rehearsal::take_deviation) {
                Some(Some(deviation)) => return deviation,
                Some(None) => sleep(Duration::from_millis(10)).await,
                None => std::future::pending().await,
            }
        }
    };
    tokio::select! {
        biased;
        deviation = deviation => Err(Error::new(ErrorKind::HandlerFailed, deviation)),
        rested = tokio::time::timeout(time, clock.advance(Duration::ZERO)) => Ok(rested.is_ok() && clock.is_test_clock()),
    }
}

async fn due_job(
    caller: &Caller,
    store: &dyn JobStore,
    now: SystemTime,
    is_at_rest: bool,
) -> Result<Option<StoredJob>> {
    let all: Vec<_> = (0..PARTITIONS).collect();
    let names: BTreeSet<_> =
        store.count_jobs(false).await?.into_iter().map(|count| count.actor_type).collect();
    let query = JobQuery::Ready(ReadyQuery::of(names, now, all.clone()));
    let mut due = store.find_jobs(query, None, 1).await?;
    due.retain(|task| task.due() <= Some(now));
    due.extend(
        store.find_jobs(JobQuery::Due { partitions: all, until: now, ended_until: None }, None, ALL).await?,
    );
    for job in due.into_iter().map(StoredJob::listed).filter(|job| !job.status().has_ended()) {
        // A job with steps that a living silo holds, while the clock is free, only waits.
        let is_held =
            job.history().claim.as_ref().is_some_and(|holder| caller.view().silo(&holder.silo).is_some());
        let may_wait = is_at_rest && is_held;
        if !may_wait
            || !job.history().has_steps && store.read_entries(job.id().clone(), 0, 1).await?.is_empty()
        {
            return Ok(Some(job));
        }
    }
    Ok(None)
}

/// # Errors
/// `HANDLER_FAILED` for a job that is held, or has failed and has nobody to tell.
async fn check_no_job_has_failed(store: &dyn JobStore, now: SystemTime) -> Result<()> {
    let problems =
        store.find_jobs(JobQuery::Newest { class: JobClass::Problem, actor_type: None }, None, ALL).await?;
    let known = problems.into_iter().map(StoredJob::listed).filter(|job| job.is_known(now));
    if let Some(job) = known.clone().find(StoredJob::is_held) {
        return Err(format!("the job {} is held: {}", job.id(), job.history().problem).into());
    }
    let Some(job) = known
        .map(|job| job.record())
        .find(|job| !job.is_told && (!job.has_timed_out() || !job.doubts.is_empty()))
    else {
        return Ok(());
    };
    let doubts =
        job.doubts.first().map(|step| format!("; nobody knows whether its step {step:?} has taken effect"));
    let error = job.outcome().err().map(|error| error.message().to_owned());
    Err(Error::new(ErrorKind::HandlerFailed, error.unwrap_or_default() + &doubts.unwrap_or_default()))
}
