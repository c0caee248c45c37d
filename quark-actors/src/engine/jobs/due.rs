//! The scanner's look at jobs: wakes the actors whose jobs are due soon, and forgets the jobs whose time is over.

use std::collections::BTreeMap;
use std::time::SystemTime;

use futures_util::future::{join_all, try_join_all};
use quark_core::{Caller, Result};

use super::{lines, reads};
use crate::engine::controls::KnownOrders;
use crate::engine::wakeup::Wakeup;
use crate::persist::{JobPages, StoreLink};
use crate::rules::jobs::{Change, Command, StoredJob};
use crate::storage::jobs::{JobClass, JobQuery, JobRow, JobStatus, Stage};

/// The number of jobs that are read, and woken, at a time.
const PAGE: usize = 1_000;
/// The same for the oldest jobs of one line.
const LINE_PAGE: usize = 32;

/// `until` is the latest time that counts as soon. Returns the partitions that have jobs to [forget].
pub(crate) async fn look(
    caller: &Caller,
    link: &StoreLink,
    partitions: Vec<u16>,
    now: SystemTime,
    until: SystemTime,
) -> Result<Vec<u16>> {
    let (orders, mut with_expired) = (KnownOrders::of(caller), Vec::new());
    let mut pages = JobPages::of(link, JobQuery::Due { partitions, until, ended_until: Some(now) });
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
    let mut pages = JobPages::of(link, JobQuery::Due { partitions, until: now, ended_until: None });
    while caller.is_running()
        && let Some(page) = pages.next(PAGE).await?
    {
        let mut by_line = BTreeMap::<_, Vec<_>>::new();
        for job in page.into_iter().filter(|row| has_expired(row, now)).map(StoredJob::listed) {
            by_line.entry(job.actor().clone()).or_default().push(job);
        }
        try_join_all(by_line.values().map(|jobs| expire_together(link, jobs)).collect::<Vec<_>>()).await?;
    }
    Ok(())
}

/// Takes jobs of one line. If its older problems cannot be told of them, they wait for the next look.
async fn expire_together(link: &StoreLink, jobs: &[StoredJob]) -> Result<()> {
    if tell_older_problems(link, jobs).await? {
        try_join_all(jobs.iter().map(|job| expire(link, job)).collect::<Vec<_>>()).await?;
    }
    Ok(())
}

/// A task that has failed stays longer than the jobs that followed it, and its retry must still spare what those have done.
async fn tell_older_problems(link: &StoreLink, expired: &[StoredJob]) -> Result<bool> {
    let newest = expired.iter().filter(|job| job.may_meet_arrivals()).max_by_key(|job| job.row().number);
    let Some(newest) = newest else { return Ok(true) };
    let mut pages = JobPages::of(link, JobQuery::OfActor(newest.actor().clone(), Stage::Ended));
    while let Some(page) = pages.next(LINE_PAGE).await?.filter(|page| page[0].number < newest.row().number) {
        let stays = |row: &JobRow| expired.iter().all(|job| *job.id() != row.id);
        for row in page.into_iter().filter(|row| row.state.status.may_be_retried() && stays(row)) {
            let (job, command) = (StoredJob::listed(row), Command::Change(Change::Outlive(expired)));
            if let Ok((rows, _)) = lines::plan(link, &job, &command).await?
                && !rows.is_empty()
                && !link.commit_rows(job.actor().clone(), rows).await?
            {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

async fn expire(link: &StoreLink, job: &StoredJob) -> Result<()> {
    let other = match job.kept_for() {
        Some(id) => reads::load(link, &id).await?,
        None => None,
    };
    lines::apply(link, job, Change::Expire(other.as_ref().map(StoredJob::row)), &|_, _| ()).await.map(drop)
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
