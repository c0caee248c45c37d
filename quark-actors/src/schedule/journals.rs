//! What happens to journals while their jobs do not run: commits of their actors end their waits, and an audit makes up
//! for silos that know no steps.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use prost::Message as _;
use quark_core::{Caller, Result, SiloInfo};

use super::wakeup::Wakeup;
use crate::clock::WorkGuard;
use crate::operation::QueuedMessage;
use crate::operation::job::{EventKind, JobEvent, JobRecord};
use crate::operation::journal::{Entries, KEPT, NEVER, WATCHING, due_at, state_digest};
use crate::persist::{Pages, StoreLink};
use crate::rows::Rows;
use crate::storage::ActorKey;
use crate::storage::commit::Condition;
use crate::storage::queues::{MessageId, Queue, QueueSummary};

/// The number of events that are read at a time.
pub(super) const EVENTS: usize = 500;
/// The number of queues that an audit lists at a time, and the number that it looks into at once.
const PAGE: (usize, usize) = (1_000, 8);
/// The pause before an audit, for the last commits of a silo that has left, and after a failed read.
const PAUSE: Duration = Duration::from_secs(2);

/// Returns true for a silo that may change states and drop jobs, and wakes nobody.
pub(super) fn knows_no_steps(silo: &SiloInfo) -> bool {
    silo.version.as_ref().map_or(silo.storage.is_some(), |version| version.starts_with("0.1."))
}

pub(super) async fn first_job(link: &StoreLink, actor: &ActorKey) -> Result<Option<QueuedMessage>> {
    let first = link.first_message(actor.clone(), Queue::JOBS).await?;
    Ok(first.map(|first| QueuedMessage::new(actor.clone(), Queue::JOBS, first)))
}

/// Has a commit that changes the state make the job due that watches it.
pub(super) async fn end_watch(link: &StoreLink, actor: &ActorKey, rows: &mut Rows) -> Result<()> {
    let watching = first_job(link, actor).await?.filter(|job| job.due() == *WATCHING);
    watching.into_iter().for_each(|job| rows.push(due_at(job.id(), SystemTime::UNIX_EPOCH)));
    Ok(())
}

/// Returns the jobs whose retry is still in the inbox.
pub(super) async fn retried_jobs(link: &StoreLink, actor: &ActorKey) -> Result<BTreeSet<MessageId>> {
    let (mut jobs, mut pages) = (BTreeSet::new(), Pages::of(link, actor, Queue::EVENTS));
    while let Some(page) = pages.next(EVENTS).await? {
        let events = page.into_iter().filter_map(|row| JobEvent::decode(row.body).ok());
        jobs.extend(events.filter(|event| event.kind() == EventKind::Retry).filter_map(|event| event.job()));
    }
    Ok(jobs)
}

/// Returns the jobs of an actor in their order, until there are `enough`.
pub(super) async fn all_jobs(
    link: &StoreLink,
    actor: &ActorKey,
    enough: impl Fn(&[QueuedMessage]) -> bool,
) -> Result<Vec<QueuedMessage>> {
    let (mut jobs, mut pages) = (Vec::new(), Pages::of(link, actor, Queue::JOBS));
    while !enough(&jobs)
        && let Some(page) = pages.next(PAGE.0.min(8 + 4 * jobs.len())).await?
    {
        jobs.extend(page.into_iter().map(|job| QueuedMessage::new(actor.clone(), Queue::JOBS, job)));
    }
    Ok(jobs)
}

pub(super) async fn read_entries(link: &StoreLink, actor: &ActorKey, job: MessageId) -> Result<Entries> {
    let (mut entries, mut pages) = (Entries::default(), Pages::of(link, actor, Queue::journal(job)));
    while let Some(page) = pages.next(PAGE.0).await? {
        page.into_iter().try_for_each(|row| entries.read(row.body).map(drop))?;
    }
    Ok(entries)
}

/// Returns the record of a job that has ended, unless its time is over.
pub(crate) async fn read_record(
    link: &StoreLink,
    actor: &ActorKey,
    job: MessageId,
) -> Result<Option<JobRecord>> {
    let (row, now) = (link.first_message(actor.clone(), Queue::record(job)).await?, link.now().await?.shown);
    Ok(row.filter(|row| row.progress.due > now).and_then(|row| JobRecord::decode(row.body).ok()))
}

/// Makes the journals of these partitions due whose state has changed, or whose job is gone, without a wake-up.
pub(super) async fn audit(caller: Caller, link: StoreLink, partitions: Vec<u16>) {
    let mut after = None;
    tokio::time::sleep(PAUSE).await;
    while caller.is_running() {
        let checked = async {
            let page = link.list_queues(partitions.clone(), after.clone(), PAGE.0).await?;
            let checks: Vec<_> = page.iter().map(|queue| check(&caller, &link, queue)).collect();
            stream::iter(checks).buffer_unordered(PAGE.1).try_collect::<()>().await.map(|()| page)
        };
        match checked.await.map(|mut page| page.pop().filter(|_| page.len() + 1 == PAGE.0)) {
            Ok(None) => return,
            Ok(Some(last)) => after = Some((last.actor, last.queue)),
            Err(_) => tokio::time::sleep(PAUSE).await,
        }
    }
}

async fn check(
    caller: &Caller,
    link: &StoreLink,
    QueueSummary { actor, queue, due, .. }: &QueueSummary,
) -> Result<()> {
    // A journal whose wait has an end is looked at then.
    if *due != if queue.job().is_some() { *NEVER } else { *WATCHING } {
        return Ok(());
    }
    let first = first_job(link, actor).await?;
    let job = match (queue.job(), first) {
        (Some(job), first) if first.as_ref().is_none_or(|first| first.id() != job) => job,
        (None, Some(first)) if first.due() == *WATCHING => {
            let stored = link.read(actor.clone()).await?.into_record();
            if stored.map(|record| state_digest(&record.data)) == first.history().watched {
                return Ok(());
            }
            first.id()
        }
        _ => return Ok(()),
    };
    let Some(head) = link.first_message(actor.clone(), Queue::journal(job)).await? else { return Ok(()) };
    let version = head.progress.version;
    let is_unchanged =
        Condition::Message { queue: Queue::journal(job), id: head.id, version, is_first: true };
    let due = due_at(job, SystemTime::UNIX_EPOCH);
    if head.progress.due != *KEPT
        && link.commit_rows(actor.clone(), Rows::new(vec![is_unchanged], vec![due])).await?
    {
        Wakeup::Journal(job).send(caller, actor.clone(), WorkGuard::default());
    }
    Ok(())
}
