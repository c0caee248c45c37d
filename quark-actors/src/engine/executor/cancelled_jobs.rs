//! What a verdict does to the jobs of an actor that do not run. Each commit names a version, so it is safe beside anything else.

use futures_util::future::try_join_all;
use quark_core::Result;

use super::Executor;
use crate::engine::jobs::endings::end_with_verdict;
use crate::engine::jobs::reads;
use crate::engine::runs::scope::RunScope;
use crate::rules::jobs::StoredJob;
use crate::rules::jobs::verdicts::{WITH_PARENT, children_cancelled};
use crate::storage::jobs::JobRow;

/// The number of jobs that are dealt with at once.
const AT_ONCE: usize = 64;

/// Ends the jobs that have never run, and cancels the children of the others, which may have to wait long for their run. Returns
/// true if the actor has a job with a verdict.
pub(crate) async fn carry_out(executor: &Executor, scope: &RunScope<'_>) -> Result<bool> {
    let (RunScope { context, link, actor, .. }, wake) = (scope, &|to, wakeup| scope.wake(to, wakeup));
    let waiters = Some(executor.waiters());
    let running = executor.running().job(&actor.actor_id).map(|job| job.stored_job().id().message());
    let mut rows = reads::open_rows(link, actor).await?;
    rows.retain(|row| row.verdict > Some(row.state.news_read) && Some(row.id.message()) != running);
    let one = async |row: &JobRow| match reads::load(link, &row.id).await? {
        Some(job) if StoredJob::ends_at_once(job.row()) => {
            end_with_verdict(context, &job, wake, waiters).await
        }
        Some(job) if job.row().verdict.is_some() && !job.status().has_ended() => pass_on(scope, &job).await,
        _ => Ok(()),
    };
    for some in rows.chunks(AT_ONCE) {
        try_join_all(some.iter().map(one).collect::<Vec<_>>()).await?;
    }
    Ok(!rows.is_empty())
}

async fn pass_on(scope: &RunScope<'_>, job: &StoredJob) -> Result<()> {
    let changes = children_cancelled(&reads::entries(scope.link, job.id()).await?, WITH_PARENT);
    if !changes.is_empty() {
        scope.commit(job.rows(changes)).await?;
    }
    Ok(())
}
