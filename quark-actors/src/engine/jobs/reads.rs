//! Reads jobs and their entries.

use std::collections::HashSet;
use std::time::SystemTime;

use futures_util::future::try_join_all;
use quark_core::Result;

use crate::persist::{JobPages, StoreLink};
use crate::rules::jobs::{JobId, StoredJob};
use crate::rules::workflows::{Entries, Entry, EntryKind};
use crate::storage::ActorKey;
use crate::storage::commit::{Commit, RecordChange, RowChange};
use crate::storage::jobs::{EntryKey, JobChange, JobQuery, JobRow, Stage};

/// The number of entries or jobs that are read at a time.
const PAGE: usize = 1_000;
/// The same for the first page of a search that usually ends soon.
const FIRST_PAGE: usize = 8;
/// An id may lead to the first start of its key, and that to the job which its `if_exists` has met.
const MAX_ALIASES: usize = 2;

/// Returns a job that has a row, also if it is no longer [known](StoredJob::is_known).
pub(crate) async fn load(link: &StoreLink, id: &JobId) -> Result<Option<StoredJob>> {
    Ok(link.load_job(id.actor().clone(), Some(id.message())).await?.map(StoredJob::of))
}

/// Returns a job that is known, or the one that runs in its place.
pub(crate) async fn load_known(link: &StoreLink, id: &JobId) -> Result<Option<StoredJob>> {
    let (mut job, now) = (load(link, id).await?, link.now().await?.shown);
    for _ in 0..MAX_ALIASES {
        let Some(other) = job.as_ref().and_then(StoredJob::replaced_by) else { break };
        job = load(link, &other).await?;
    }
    Ok(job.filter(|job| job.is_known(now)))
}

/// Returns the job whose turn it is.
pub(crate) async fn first(link: &StoreLink, actor: &ActorKey) -> Result<Option<StoredJob>> {
    Ok(link.load_job(actor.clone(), None).await?.map(StoredJob::of))
}

pub(crate) async fn rows_of(link: &StoreLink, actor: &ActorKey, stage: Stage) -> Result<Vec<JobRow>> {
    JobPages::of(link, JobQuery::OfActor(actor.clone(), stage)).all().await
}

/// Returns the jobs of an actor that have not ended: the delayed ones, and then its order.
pub(crate) async fn open_rows(link: &StoreLink, actor: &ActorKey) -> Result<Vec<JobRow>> {
    rows_at(link, actor, &Stage::OPEN).await
}

/// Returns its jobs at these stages.
pub(crate) async fn rows_at(link: &StoreLink, actor: &ActorKey, stages: &[Stage]) -> Result<Vec<JobRow>> {
    by_stages(stages, |stage| rows_of(link, actor, stage)).await
}

/// Joins what is read at each of these stages. A job that passes from one to the next meanwhile is there once.
pub(crate) async fn by_stages<F: Future<Output = Result<Vec<JobRow>>>>(
    stages: &[Stage],
    read: impl Fn(Stage) -> F,
) -> Result<Vec<JobRow>> {
    let mut all = Vec::<JobRow>::new();
    for stage in stages {
        let later = read(*stage).await?;
        if !all.is_empty() {
            let passed: HashSet<_> = later.iter().map(|row| row.id.message()).collect();
            all.retain(|row| !passed.contains(&row.id.message()));
        }
        all.extend(later);
    }
    Ok(all)
}

/// Returns the rows of a query up to the page with one that is `enough`. The first page is small.
pub(crate) async fn rows_until(
    link: &StoreLink,
    query: JobQuery,
    mut enough: impl FnMut(&JobRow) -> bool,
) -> Result<Vec<JobRow>> {
    let (mut pages, mut rows) = (JobPages::of(link, query), Vec::new());
    while let Some(page) = pages.next((3 * rows.len()).clamp(FIRST_PAGE, PAGE)).await? {
        let is_enough = page.iter().any(&mut enough);
        rows.extend(page);
        if is_enough {
            break;
        }
    }
    Ok(rows)
}

/// Returns the change that has a job look again which waits for another state of this actor.
pub(crate) async fn end_of_watch(link: &StoreLink, actor: &ActorKey) -> Result<Option<RowChange>> {
    let first = link.find_jobs(JobQuery::OfActor(actor.clone(), Stage::Ordered), None, 1).await?.pop();
    Ok(first.filter(|job| !job.state.watched.is_empty()).map(|job| RowChange::job(&job.id, JobChange::Wake)))
}

/// Adds the [end of a watch](end_of_watch) to the commits with which a tool changes states.
pub(crate) async fn wake_watchers(link: &StoreLink, commits: &mut [Commit]) -> Result<()> {
    // A job that watches a state has left a tag. If it does so after this look, the commit is refused.
    let has_tag = |commit: &Commit| matches!(commit.record, Some(RecordChange { expects: Some(_), .. }));
    if commits.iter().any(has_tag) && link.has_queues() {
        let wake = async |commit: &mut Commit| {
            end_of_watch(link, &commit.actor).await.map(|wake| commit.rows.extend(wake))
        };
        try_join_all(commits.iter_mut().filter(|commit| has_tag(commit)).map(wake).collect::<Vec<_>>())
            .await?;
    }
    Ok(())
}

/// Passes on the entries after a position, each with its time. Returns the position of the last.
pub(crate) async fn each_entry(
    link: &StoreLink,
    job: &JobId,
    mut after: u64,
    mut take: impl FnMut(u64, SystemTime, Entry),
) -> Result<u64> {
    loop {
        let page = link.read_entries(job.clone(), after, PAGE).await?;
        let Some((last, _)) = page.last() else { return Ok(after) };
        after = *last;
        for (position, stored) in page {
            take(position, stored.sent, Entry::of_stored(stored)?);
        }
    }
}

pub(crate) async fn entries(link: &StoreLink, job: &JobId) -> Result<Entries> {
    let mut entries = Entries::default();
    each_entry(link, job, 0, |_, _, entry| entries.add(entry)).await?;
    Ok(entries)
}

/// Returns true if a job has begun a step. Its row may not say so while it has a claim.
pub(crate) async fn has_steps(link: &StoreLink, job: &StoredJob) -> Result<bool> {
    if job.history().has_steps || job.history().claim.is_none() {
        return Ok(job.history().has_steps);
    }
    // Few entries are signals, or those of the job itself.
    let mut after = 0;
    loop {
        let page = link.read_entries(job.id().clone(), after, 4).await?;
        let has_step =
            page.iter().any(|(_, entry)| !entry.key.name.is_empty() && entry.key.kind != EntryKey::SIGNAL);
        match page.get(3) {
            Some((last, _)) if !has_step => after = *last,
            _ => return Ok(has_step),
        }
    }
}

/// Returns true if a job has a signal that its last run has not seen.
pub(crate) async fn has_new_signal(link: &StoreLink, job: &StoredJob) -> Result<bool> {
    let mut has_signal = false;
    let look = |_, _, entry: Entry| has_signal |= entry.kind() == EntryKind::Signal;
    each_entry(link, job.id(), job.read_up_to().unwrap_or(0), look).await?;
    Ok(has_signal)
}
