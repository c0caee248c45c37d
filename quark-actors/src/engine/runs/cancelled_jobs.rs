//! What a verdict does to the jobs of an actor that do not run. Each commit names a version, so it is safe beside anything else.

use futures_util::future::try_join_all;
use quark_core::Result;

use super::courier::Courier;
use crate::engine::jobs::{endings, reads};
use crate::rules::jobs::verdicts::children_cancelled;
use crate::rules::jobs::{JobRecord, StoredJob};
use crate::storage::jobs::JobRow;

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
    if let Some((rows, record)) =
        endings::ending(courier.context, job, &|to, wakeup| courier.wake(to, wakeup)).await?
        && courier.commit_ending(rows, job.id().message(), record.clone()).await?
    {
        record.inspect(JobRecord::warn_of_unread_signals);
    }
    Ok(())
}

async fn pass_on(courier: &Courier<'_>, job: &StoredJob) -> Result<()> {
    let changes =
        children_cancelled(&reads::entries(courier.link, job.id()).await?, "was cancelled with its parent");
    if !changes.is_empty() {
        courier.commit(job.rows(changes)).await?;
    }
    Ok(())
}
