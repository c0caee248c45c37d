//! What a verdict does to the jobs of an actor that do not run. Each commit names a version, so it is safe beside anything else.

use futures_util::future::try_join_all;
use quark_core::Result;

use super::courier::Courier;
use crate::operation::job::verdicts::children_cancelled;
use crate::operation::job::{JobEnd, JobRecord, StoredJob};
use crate::rows::Rows;
use crate::schedule::jobs::reads;
use crate::storage::jobs::JobRow;
use crate::type_context::TypeContext;

/// The number of jobs that are dealt with at once.
const AT_ONCE: usize = 64;

/// Ends the jobs that have never run, and cancels the children of the others, which may have to wait long for their run. Returns
/// true if the actor has a job with a verdict.
pub(crate) async fn carry_out(courier: &Courier<'_>) -> Result<bool> {
    let Courier { link, actor, active, .. } = courier;
    let running = active.job(&actor.actor_id).map(|job| job.work().id());
    let mut rows = reads::open_rows(link, actor).await?;
    rows.retain(|row| row.verdict > Some(row.state.news_read) && Some(row.id.message()) != running);
    let one = async |row: &JobRow| match reads::load(link, &row.id).await? {
        Some(job) if StoredJob::ends_at_once(job.row()) => end(courier, &job).await,
        Some(job) if job.row().verdict.is_some() && !job.status().has_ended() => pass_on(courier, &job).await,
        _ => Ok(()),
    };
    for some in rows.chunks(AT_ONCE) {
        try_join_all(some.iter().map(one).collect::<Vec<_>>()).await?;
    }
    Ok(!rows.is_empty())
}

/// Ends a job that [needs no run](StoredJob::ends_at_once) for that.
pub(crate) async fn end(courier: &Courier<'_>, job: &StoredJob) -> Result<()> {
    match ending(courier.context, job).await? {
        Some((rows, record)) => courier.commit_ending(rows, job.id().message(), record).await.map(drop),
        None => Ok(()),
    }
}

/// Returns the rows of that end, and what those get who wait for it; `None` if the job has no verdict.
pub(crate) async fn ending(
    context: &TypeContext,
    job: &StoredJob,
) -> Result<Option<(Rows, Option<JobRecord>)>> {
    let link = context.link()?;
    // A job is kept by the store's clock, which a new silo may not have read yet.
    link.now().await?;
    let entries = &reads::entries(link, job.id()).await?;
    Ok(entries.verdict().map(|verdict| {
        let (history, outcome) = (job.history(), &Err(verdict));
        let end = JobEnd { context, job, history, entries, outcome, dismissal: entries.dismissal() };
        (end.rows(""), end.record())
    }))
}

async fn pass_on(courier: &Courier<'_>, job: &StoredJob) -> Result<()> {
    let changes =
        children_cancelled(&reads::entries(courier.link, job.id()).await?, "was cancelled with its parent");
    if !changes.is_empty() {
        courier.commit(job.rows(changes)).await?;
    }
    Ok(())
}
