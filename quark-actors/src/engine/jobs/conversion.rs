//! Turns the jobs that releases up to 0.2.0 have [kept in queues](OldQueues) into rows. It is kept for ever.
//!
//! 1. **No earlier silo runs beside it.** A silo that finds one in the membership changes nothing, and does not start. Otherwise it
//!    [fences](crate::storage::jobs::JobStore::fence) the store, looks again, converts all jobs, and only then joins.
//! 2. **The commit that completes a row removes the job's old rows, and requires them.** So a conversion may be killed anywhere, and
//!    several silos may do it at once.
//! 3. **What an earlier silo writes late is converted when the scanner comes across it.**

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use quark_core::{Error, ErrorKind, Lookout, Result, SiloInfo};
use tokio::time::Instant;

use super::reads;
use crate::persist::rows::Rows;
use crate::persist::{Pages, StoreLink};
use crate::rules::jobs::{JobId, Move, OldQueues, PortableJob};
use crate::storage::jobs::Conversion;
use crate::storage::{ActorKey, PARTITIONS};

/// The number of queues, and of their rows, that are read at a time.
const PAGE: usize = 1_000;
/// The number of actors that are converted at once.
const AT_ONCE: usize = 256;
/// The time between two reports of the progress.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// # Errors
/// `INCOMPATIBLE` while a silo of an earlier release uses the store; those of the store.
pub(crate) async fn before_joining(link: StoreLink, lookout: Lookout) -> Result<()> {
    let store = link.job_store()?;
    if store.conversion().await? == Conversion::Done {
        return Ok(());
    }
    check_is_alone(&lookout).await?;
    store.fence().await?;
    check_is_alone(&lookout).await?;
    let (began, mut reported, mut jobs) = (Instant::now(), Instant::now(), 0);
    // The conversion of one actor may send something to another in the old way.
    loop {
        let (mut after, mut is_done) = (None, true);
        loop {
            let page = link.list_queues((0..PARTITIONS).collect(), after, PAGE).await?;
            let old = page.iter().filter(|listed| OldQueues::has(&listed.actor, &listed.queue));
            let actors: BTreeSet<_> = old.map(|listed| listed.actor.clone()).collect();
            is_done &= actors.is_empty();
            jobs += convert_all(&link, actors).await?;
            let Some(last) = page.get(PAGE - 1) else { break };
            after = Some((last.actor.clone(), last.queue.clone()));
            if reported.elapsed() >= REPORT_INTERVAL {
                let percent = 100 * u32::from(last.actor.partition()) / u32::from(PARTITIONS);
                tracing::warn!(target: quark_core::HANDLER, jobs, percent, "the jobs of an earlier release are being converted; the silo starts after that");
                reported = Instant::now();
            }
        }
        if is_done {
            break;
        }
    }
    store.end_conversion().await?;
    tracing::info!(target: quark_core::HANDLER, jobs, took = ?began.elapsed(), "the store has the new format, and its jobs are converted");
    Ok(())
}

/// # Errors
/// `INCOMPATIBLE` unless all jobs are rows.
pub(crate) async fn check_is_done(link: &StoreLink) -> Result<()> {
    let problem = match link.job_store()?.conversion().await? {
        Conversion::Done => return Ok(()),
        Conversion::NotBegun => {
            "stop the silos of that release, and start one of this release, which converts them"
        }
        Conversion::Begun => "their conversion has begun, and a silo of this release finishes it",
    };
    Err(Error::new(
        ErrorKind::Incompatible,
        format!("storage: the jobs have the format of Quark 0.2.0 or earlier; {problem}"),
    ))
}

async fn check_is_alone(lookout: &Lookout) -> Result<()> {
    let is_earlier = |silo: &SiloInfo| {
        silo.version.as_ref().is_none_or(|own| own.starts_with("0.1.") || own.starts_with("0.2."))
    };
    let silos = lookout.living_silos_of_store(is_earlier).await?;
    if silos.is_empty() {
        return Ok(());
    }
    let names = silos.iter().map(|silo| silo.silo_id.as_str()).collect::<Vec<_>>().join(", ");
    let message = format!(
        "silos of an earlier release of Quark use the store ({names}), and this release must convert its jobs, so the two cannot \
         run side by side; stop all silos of the store, make a backup, and then start this release"
    );
    Err(Error::new(ErrorKind::Incompatible, message))
}

/// Returns the number of jobs that have got a row.
pub(crate) async fn convert_all(link: &StoreLink, actors: BTreeSet<ActorKey>) -> Result<usize> {
    let converted: Vec<_> = actors.into_iter().map(|actor| convert(link, actor)).collect();
    stream::iter(converted).buffer_unordered(AT_ONCE).try_fold(0, async |all, more| Ok(all + more)).await
}

async fn convert(link: &StoreLink, actor: ActorKey) -> Result<usize> {
    let (mut old, mut count) = (OldQueues::new(actor.clone()), 0);
    let mut queues: Vec<_> =
        link.queues_of(&actor, usize::MAX).await?.into_iter().map(|listed| listed.queue).collect();
    queues.retain(|queue| OldQueues::has(&actor, queue));
    for queue in queues {
        let mut pages = Pages::of(link, &actor, queue.clone());
        while let Some(page) = pages.next(PAGE).await? {
            page.into_iter().for_each(|row| old.add(queue.clone(), row));
        }
    }
    for Move { job, removal, sends } in old.into_moves() {
        let mut last = removal.clone();
        last.extend(sends);
        let is_stored = match job {
            Some((id, job)) => restore(link, &id, &job, last).await?,
            None => link.commit_rows(actor.clone(), last).await?,
        };
        count += usize::from(is_stored);
        if !is_stored {
            // The job has a row already, unless the old rows have changed.
            link.commit_rows(actor.clone(), removal).await?;
        }
    }
    Ok(count)
}

/// Gives a job a row, and stores `last` with the commit that completes it. Returns false if the job has a row, or a condition of `last`
/// does not hold.
pub(crate) async fn restore(link: &StoreLink, id: &JobId, job: &PortableJob, last: Rows) -> Result<bool> {
    let (mut commits, actor) = (job.commits(id), id.actor());
    let required = || Rows::new(last.conditions().to_vec(), Vec::new());
    commits.iter_mut().rev().skip(1).for_each(|rows| rows.append(required()));
    let is_whole = commits.len() == 1;
    commits.last_mut().expect("one at least").append(last);
    for (place, rows) in commits.into_iter().enumerate() {
        if !link.commit_rows(actor.clone(), rows).await? {
            // An earlier attempt may have begun the row.
            if place > 0 || is_whole || !reads::load(link, id).await?.is_some_and(|row| row.is_incomplete()) {
                return Ok(false);
            }
        }
    }
    Ok(true)
}
