//! Updates a store of an earlier format, before a silo joins. Each store changes its own layout; this converts the rows of a cluster.
//!
//! 1. **No silo of the earlier format runs beside it.** A silo that finds one changes nothing, and does not start.
//! 2. **The store [shuts out](crate::storage::jobs::JobStore::fence) all other programs first**, and lets them in again only when all rows are converted.
//! 3. **Each step can be repeated.** So an update may be killed anywhere, and the next silo completes it.
//! 4. **One silo converts at a time**, under a lease. The others wait for it.
//! 5. **A damaged row is reported, and stays as it is.** It must not keep all other jobs from running.

mod keys;
mod old_queues;

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::future::try_join_all;
use quark_core::{Error, ErrorKind, Lookout, Result, Text};
use tokio::time::{Instant, sleep};

pub(crate) use self::keys::{
    add_to_rows, first_without_row, has_jobs_as_keys, keys_of_export, note_job_as_key,
};
use super::{lines, order, reads};
use crate::engine::controls::CONTROLS;
use crate::engine::wakeup::Wake;
use crate::persist::rows::Rows;
use crate::persist::{JobPages, Pages, StoreLink};
use crate::rules::jobs::StoredJob;
use crate::rules::jobs::migration::{OldQueues, convert_body, convert_message};
use crate::rules::runs::QueuedMessage;
use crate::storage::commit::{Condition, RowChange};
use crate::storage::jobs::{Conversion, JobQuery, NewBody};
use crate::storage::queues::{QueueSummary, StoredKey};
use crate::storage::{ActorKey, PARTITIONS, whole_millis};

/// The number of rows that are read at a time.
const PAGE: usize = 1_000;
/// The same for jobs, which are in memory together with their arguments.
const JOBS_AT_ONCE: usize = 256;
/// The time between two reports of the progress.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// The name of the key that is the lease, and its duration.
const LEASE: (Text, Duration) = (Text::const_new("quark.\nupdate"), Duration::from_secs(10));
/// The pause of a silo that waits for the lease.
const PAUSE: Duration = Duration::from_millis(200);
/// No silo runs yet.
const NOBODY: Wake<'static> = &|_, _| ();

/// # Errors
/// `INCOMPATIBLE` while a silo of an earlier format uses the store; those of the store.
pub(crate) async fn before_joining(link: StoreLink, lookout: Lookout) -> Result<()> {
    let store = link.job_store()?;
    if store.conversion().await? == Conversion::NotBegun {
        let silos = lookout.living_silos_of_store().await?;
        // Silos of this format join only after the update.
        if !silos.is_empty() && store.conversion().await? == Conversion::NotBegun {
            let names = Vec::from_iter(silos.iter().map(|silo| silo.silo_id.as_str())).join(", ");
            let message = format!(
                "the store has an earlier format, and workers of that format are alive ({names}); stop all processes that run or start \
                 jobs, make a backup, and then start this release, which updates the store"
            );
            return Err(Error::new(ErrorKind::Incompatible, message));
        }
    }
    update(&link).await
}

/// Updates a store unless it has today's format.
async fn update(link: &StoreLink) -> Result<()> {
    let store = link.job_store()?;
    if store.conversion().await? == Conversion::Done {
        return Ok(());
    }
    let mut progress = Progress::new();
    tracing::warn!(target: quark_core::HANDLER, "the store has an earlier format, and is being updated");
    store.fence().await?;
    while store.conversion().await? != Conversion::Done {
        let now = link.now().await?.real;
        let Some(end) = write_lease(link, Condition::KeyIsFree { name: LEASE.0, now }).await? else {
            progress.add("looks at another worker that updates it", 1);
            sleep(PAUSE).await;
            continue;
        };
        tokio::select! {
            converted = convert(link, &mut progress) => converted?,
            Err(error) = keep_lease(link, end) => return Err(error),
        }
        store.end_conversion().await?;
        link.commit_rows(own_actor(), vec![RowChange::Key(StoredKey::removed(LEASE.0))].into()).await?;
    }
    tracing::warn!(target: quark_core::HANDLER, took = ?progress.began.elapsed(), "the store is updated");
    Ok(())
}

/// Returns the actor that has the keys of the migration itself.
fn own_actor() -> ActorKey {
    ActorKey::new(CONTROLS, "migration")
}

/// Returns the new end of the lease; `None` if the condition does not hold.
async fn write_lease(link: &StoreLink, condition: Condition) -> Result<Option<SystemTime>> {
    let until = whole_millis(link.now().await?.real + LEASE.1);
    let lease = RowChange::Key(StoredKey { name: LEASE.0, until, body: Bytes::new() });
    Ok(link.commit_rows(own_actor(), Rows::new(vec![condition], vec![lease])).await?.then_some(until))
}

async fn keep_lease(link: &StoreLink, mut end: SystemTime) -> Result<Infallible> {
    loop {
        sleep(LEASE.1 / 5).await;
        end = write_lease(link, Condition::Before(end)).await?.ok_or_else(|| {
            let message = "the update of the store has stalled, and another worker may have taken it over; start this one again";
            Error::new(ErrorKind::StorageUnavailable, message)
        })?;
    }
}

async fn convert(link: &StoreLink, progress: &mut Progress) -> Result<()> {
    let (now, mut after) = (link.now().await?.shown, None);
    loop {
        let mut page = link.list_keys(after, PAGE).await?;
        keys::convert_page(link, &page, now).await?;
        progress.add("keys", page.len());
        after = page.pop();
        if after.is_none() {
            break;
        }
    }
    if let Some(store) = link.transactions() {
        while !store.admit(None).await?.is_empty() {}
    }
    // The conversion of one actor's jobs may send something to another in the old way.
    while convert_queues(link, now, progress).await? {}
    let mut pages =
        JobPages::of(link, JobQuery::OfActors { actor_type: Text::default(), id_prefix: Text::default() });
    while let Some(page) = pages.next(JOBS_AT_ONCE).await? {
        let jobs = try_join_all(Vec::from_iter(page.iter().map(|row| reads::load(link, &row.id)))).await?;
        convert_jobs(link, jobs.into_iter().flatten().collect(), now).await?;
        progress.add("jobs", page.len());
    }
    Ok(())
}

/// Returns true if some queues have had jobs.
async fn convert_queues(link: &StoreLink, now: SystemTime, progress: &mut Progress) -> Result<bool> {
    let (mut after, mut has_jobs) = (None, false);
    loop {
        let page = link.list_queues((0..PARTITIONS).collect(), after, PAGE).await?;
        let (old, others): (Vec<_>, Vec<_>) =
            page.iter().partition(|listed| OldQueues::has(&listed.actor, &listed.queue));
        let actors = BTreeSet::from_iter(old.into_iter().map(|listed| listed.actor.clone()));
        has_jobs |= !actors.is_empty();
        try_join_all(Vec::from_iter(actors.into_iter().map(|actor| old_queues::convert(link, actor))))
            .await?;
        let others = others.into_iter().filter(|listed| listed.queue.has_messages());
        try_join_all(Vec::from_iter(others.map(|listed| convert_messages(link, listed, now)))).await?;
        progress.add("queues", page.len());
        let Some(last) = page.get(PAGE - 1) else { return Ok(has_jobs) };
        after = Some((last.actor.clone(), last.queue.clone()));
    }
}

async fn convert_messages(link: &StoreLink, listed: &QueueSummary, now: SystemTime) -> Result<()> {
    let QueueSummary { actor, queue, .. } = listed;
    let (mut pages, mut has_tasks) = (Pages::of(link, actor, queue.clone()), false);
    while let Some(page) = pages.next(PAGE).await? {
        let mut bodies = Vec::new();
        for mut message in page {
            if convert_message(actor, &mut message, now) {
                bodies.push(NewBody {
                    actor: actor.clone(),
                    queue: Some(queue.clone()),
                    id: message.id,
                    body: message.body.clone(),
                });
            }
            has_tasks |= QueuedMessage::new(actor.clone(), queue.clone(), message).body().is_task();
        }
        link.job_store()?.replace_bodies(bodies).await?;
    }
    // The turns of Quark 0.3.0 have started tasks by messages.
    while has_tasks
        && queue.is_for_turns()
        && let Some(first) = link.first_message(actor.clone(), queue.clone()).await?
    {
        let first = QueuedMessage::new(actor.clone(), queue.clone(), first);
        has_tasks = first.body().is_task();
        if has_tasks {
            lines::commit(link, actor, order::moved(link, &first, NOBODY).await?, None, NOBODY).await?;
        }
    }
    Ok(())
}

async fn convert_jobs(link: &StoreLink, jobs: Vec<StoredJob>, now: SystemTime) -> Result<()> {
    let (mut held, mut bodies, mut expiries, mut has_job_as_key) =
        (Vec::new(), Vec::new(), Vec::new(), false);
    for job in jobs {
        let (id, mut body) = (job.id(), job.body().clone());
        if body.method.is_empty() {
            tracing::error!(target: quark_core::HANDLER, %id,
                "a job is damaged in the store, and cannot be converted; restore it from a backup, or remove it with `quark messages drop`");
        }
        if let Some(key) = convert_body(id, &mut body, job.progress().next_run(), now) {
            held.push(key);
            let body = body.clone().into_stored();
            bodies.push(NewBody { actor: id.actor().clone(), queue: None, id: id.message(), body });
        }
        has_job_as_key |= body.is_own_key();
        // Quark 0.5.0 had no index of expiries.
        if job.may_expire() {
            expiries.push(link.commit_rows(id.actor().clone(), vec![job.expiry_indexed()].into()));
        }
    }
    if has_job_as_key {
        note_job_as_key(link).await?;
    }
    add_to_rows(link, held, now).await?;
    try_join_all(expiries).await?;
    link.job_store()?.replace_bodies(bodies).await
}

/// Counts the rows of the kind that is being converted, and reports them from time to time.
struct Progress {
    began: Instant,
    reported: Instant,
    kind: &'static str,
    count: usize,
}

impl Progress {
    fn new() -> Self {
        Self { began: Instant::now(), reported: Instant::now(), kind: "", count: 0 }
    }

    fn add(&mut self, kind: &'static str, count: usize) {
        self.count = count + if std::mem::replace(&mut self.kind, kind) == kind { self.count } else { 0 };
        if self.reported.elapsed() >= REPORT_INTERVAL {
            self.reported = Instant::now();
            tracing::warn!(target: quark_core::HANDLER, "the store is being updated: {} {kind} so far", self.count);
        }
    }
}
