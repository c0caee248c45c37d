//! What a handle or an operator ends itself, because no worker may be there to: a task that has not begun, and the loop of a job.

use quark_core::Result;

use super::completer::Completer;
use super::waiters::Waiters;
use super::{expiries, lines, reads, retention, signals};
use crate::engine::wakeup::Wake;
use crate::persist::StoreLink;
use crate::persist::rows::Rows;
use crate::persist::type_context::TypeContext;
use crate::rules::jobs::{JobEnd, JobId, StoredJob};

/// Returns a job as its handle is to see it. No worker may be there to end a task that has expired.
pub(crate) async fn unless_expired(
    link: &StoreLink,
    mut job: StoredJob,
    wake: Wake<'_>,
) -> Result<StoredJob> {
    while job.may_expire() {
        if StoredJob::ends_at_once(job.row()) {
            Box::pin(end_cancelled(link, job.id(), wake)).await?;
            return Ok(reads::load_known(link, job.id()).await?.unwrap_or(job));
        }
        if !Box::pin(expiries::expire(link, &job, wake)).await? {
            break;
        }
        let Some(changed) = reads::load_known(link, job.id()).await? else { break };
        job = changed;
    }
    Ok(job)
}

/// Cancels the other open jobs of the loop of a job that a caller has cancelled, or that has ended before. Returns true if there were any.
pub(crate) async fn end_loop(link: &StoreLink, job: &StoredJob, wake: Wake<'_>) -> Result<bool> {
    // The stages are read one by one, and the loop may pass on in between. So only a second look shows that it has no open job.
    let mut looks = if job.may_leave_loop_open() { 2 } else { 0 };
    while looks > 0 {
        lines::take_in(link, job.actor(), wake).await?;
        let open = reads::open_rows(link, job.actor()).await?.into_iter().map(StoredJob::listed);
        let others: Vec<_> = open.filter(|other| other.ends_with_loop_of(job)).collect();
        let mut rows = Rows::default();
        for other in &others {
            rows.append(other.rows(vec![other.cancelled("was cancelled with its loop")]));
        }
        if others.is_empty() {
            looks -= 1;
        } else if lines::commit(link, job.actor(), rows, None, wake).await? {
            for other in &others {
                end_cancelled(link, other.id(), wake).await?;
            }
            return Ok(true);
        }
    }
    Ok(false)
}

/// Ends a task that was cancelled before its first run, since no worker may be there to. Any other job is left to its silo.
pub(crate) async fn end_cancelled(link: &StoreLink, id: &JobId, wake: Wake<'_>) -> Result<()> {
    let needs_no_run = |job: &StoredJob| job.policy().runs_anywhere() && StoredJob::ends_at_once(job.row());
    let Some(job) = reads::load(link, id).await?.filter(needs_no_run) else { return Ok(()) };
    let context = retention::stand_in(link, &id.actor().actor_type).await?;
    end_with_verdict(&context, &job, wake, None).await
}

/// Ends a job with its verdict, if it has one, and without a run.
pub(crate) async fn end_with_verdict(
    context: &TypeContext,
    job: &StoredJob,
    wake: Wake<'_>,
    waiters: Option<&Waiters>,
) -> Result<()> {
    let link = context.link()?;
    // A job is kept by the store's clock, which a new silo may not have read yet.
    link.now().await?;
    Box::pin(signals::take_in(link, Some(job.actor()), wake)).await?;
    let entries = &reads::entries(link, job.id()).await?;
    let Some(verdict) = entries.verdict() else { return Ok(()) };
    let (history, outcome, dismissal) = (job.history(), &Err(verdict), entries.dismissal());
    let end = JobEnd { context, job, history, entries, outcome, dismissal, news: None, has_successor: false };
    Completer::new(context, wake, waiters).end(end).await.map(drop)
}
