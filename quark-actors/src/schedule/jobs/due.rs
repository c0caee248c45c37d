//! The scanner's look at jobs: wakes the actors whose jobs are due soon, and forgets the jobs whose time is over.

use std::collections::BTreeMap;
use std::time::SystemTime;

use futures_util::future::{join_all, try_join_all};
use quark_core::{Caller, Result};

use super::{lines, reads};
use crate::operation::job::{Change, StoredJob};
use crate::persist::{JobPages, StoreLink};
use crate::schedule::controls::KnownOrders;
use crate::schedule::wakeup::Wakeup;
use crate::storage::jobs::{JobClass, JobQuery, JobRow, JobStatus, Stage};

/// The number of jobs that are read, and woken, at a time.
const PAGE: usize = 1_000;

/// `until` is the latest time that counts as soon. Returns the partitions that have jobs to [forget].
pub(crate) async fn look(
    caller: &Caller,
    link: &StoreLink,
    partitions: Vec<u16>,
    now: SystemTime,
    until: SystemTime,
) -> Result<Vec<u16>> {
    let (orders, mut with_expired) = (KnownOrders::of(caller), Vec::new());
    let mut pages = JobPages::of(link, JobQuery::Due { partitions, until });
    while let Some(mut page) = pages.next(PAGE).await? {
        with_expired
            .extend(page.iter().filter(|row| has_expired(row, now)).map(|row| row.id.actor().partition()));
        with_expired.dedup();
        page.retain(|row| {
            row.state.stage() != Stage::Ended
                && (row.verdict.is_some() || orders.is_paused(&row.id.actor().actor_type) != Some(true))
        });
        wake(caller, &page).await;
    }
    Ok(with_expired)
}

fn has_expired(row: &JobRow, now: SystemTime) -> bool {
    row.state.stage() == Stage::Ended && row.due() <= Some(now)
}

/// Forgets the jobs whose time is over, unless the silo stops. That may take long, so no look waits for it.
pub(crate) async fn forget(
    caller: &Caller,
    link: &StoreLink,
    partitions: Vec<u16>,
    now: SystemTime,
) -> Result<()> {
    let mut pages = JobPages::of(link, JobQuery::Due { partitions, until: now });
    while caller.is_running()
        && let Some(page) = pages.next(PAGE).await?
    {
        let expired = page.into_iter().filter(|row| has_expired(row, now)).map(|row| expire(link, row));
        try_join_all(expired.collect::<Vec<_>>()).await?;
    }
    Ok(())
}

async fn expire(link: &StoreLink, row: JobRow) -> Result<()> {
    let job = StoredJob::listed(row);
    let other = match job.kept_for() {
        Some(id) => reads::load(link, &id).await?,
        None => None,
    };
    lines::apply(link, &job, Change::Expire(other.as_ref().map(StoredJob::row)), &|_, _| ()).await.map(drop)
}

/// Ends the pauses that have begun after `time`, which the store's clock has not reached again since it was set back. Unless
/// `looks_at_all`, it looks only at the jobs that were also started after that time.
pub(crate) async fn end_stale_pauses(
    caller: &Caller,
    link: &StoreLink,
    time: SystemTime,
    looks_at_all: bool,
) -> Result<()> {
    let query = JobQuery::Newest { class: JobClass::Status(JobStatus::Waiting), actor_type: None };
    let (mut pages, mut size) = (JobPages::of(link, query), if looks_at_all { PAGE } else { 1 });
    while let Some(page) = pages.next(size).await?.filter(|page| looks_at_all || page[0].since() > time) {
        for job in page.into_iter().map(StoredJob::listed) {
            if let Some(rows) = job.unpaused_after(time)
                && link.commit_rows(job.actor().clone(), rows).await?
            {
                wake(caller, std::slice::from_ref(job.row())).await;
            }
        }
        size = PAGE;
    }
    Ok(())
}

async fn wake(caller: &Caller, jobs: &[JobRow]) {
    let wakeup = |row: &JobRow| match row.verdict > Some(row.state.news_read) {
        true => Wakeup::Verdicts,
        // Only a task with a holder is due here, and its owner must see that it still runs.
        false if row.start.is_task => Wakeup::Jobs,
        false => Wakeup::of_due(&row.start, row.state.is_delayed),
    };
    let receivers: BTreeMap<_, _> =
        jobs.iter().map(|row| ((row.id.actor(), wakeup(row).encode()), wakeup(row))).collect();
    let calls = receivers
        .into_iter()
        .filter_map(|((actor, _), wakeup)| Some(wakeup.call(caller, actor.clone())?.into_future()));
    join_all(calls.collect::<Vec<_>>()).await;
}
