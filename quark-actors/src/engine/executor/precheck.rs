//! Finds out whether a job is to run now, and otherwise does what it needs in place of a run.

use std::time::SystemTime;

use quark_core::Result;

use super::{Executor, Producer};
use crate::engine::controls::KnownOrders;
use crate::engine::job_census;
use crate::engine::jobs::completer::Completer;
use crate::engine::jobs::{endings, gatherings, lines, pauses, reads, retries};
use crate::engine::runs::holders::{self, Fate};
use crate::engine::runs::rounds::Next;
use crate::engine::runs::scope::RunScope;
use crate::engine::runs::suspects::Suspects;
use crate::rules::jobs::StoredJob;

/// What a precheck has come to.
pub(super) enum Checked {
    Runs,
    /// The task must wait until another suspect of a crash has ended.
    Suspect,
    Instead(Next),
}

pub(super) async fn check(
    executor: &Executor,
    scope: &RunScope<'_>,
    producer: Producer<'_>,
    job: &StoredJob,
) -> Result<Checked> {
    let RunScope { context, caller, link, actor, alarm, .. } = scope;
    let wake = &|to, wakeup| scope.wake(to, wakeup);
    let commit = |rows| Box::pin(scope.commit(rows));
    if (job.is_paused() || scope.is_type_paused())
        && let Some(rows) = Box::pin(pauses::slots_freed(link, job)).await?
    {
        return commit(rows).await.map(|_| Checked::Instead(Next::Again));
    }
    let now = link.now().await?.shown;
    let is_new_here = job.awaits_try_by(holders::own_start(caller), now);
    let Some(due) = is_new_here.then_some(now).or(job.row().due()) else {
        return Ok(Checked::Instead(Next::Nothing));
    };
    let is_for_workers = job.policy().runs_anywhere() && context.job_policy().runs_anywhere();
    let (has_slot, gives_way) = match producer {
        Producer::Worker => (true, false),
        Producer::Owner(owner) => (false, (owner.gives_way)(job.row().start.priority)),
    };
    let completer = Completer::new(context, wake, Some(executor.waiters()));
    if due > now {
        let next = if is_for_workers { Next::Nothing } else { Next::at(due, now, alarm.now()) };
        return Ok(Checked::Instead(next));
    } else if StoredJob::ends_at_once(job.row()) {
        Box::pin(endings::end_with_verdict(context, job, wake, Some(executor.waiters()))).await?;
    } else if job.may_expire() && Box::pin(completer.end_if_expired(job)).await?.is_some() {
        // The next job of its id may be ready.
    } else if let Some(cause) = job.retried_after() {
        commit(Box::pin(retries::carried_out(link, job, &cause, now)).await?).await?;
        job_census::announce(caller);
    } else if is_for_workers && !has_slot {
        return Box::pin(release(executor, scope, job.clone()))
            .await
            .map(|()| Checked::Instead(Next::Nothing));
    } else if job.stands_still() && !is_new_here && !Box::pin(is_signalled(scope, job, now)).await? {
        commit(job.with_news_passed_over()).await?;
    } else if job.gathering(now).is_some()
        && let Some(rows) = Box::pin(gatherings::counted(link, job, now)).await?
    {
        commit(rows).await?;
    } else if !KnownOrders::of(caller).let_run(context).await
        || is_for_workers && executor.clash().leaves(caller, job)
    {
        // The scanner finds it when its type is resumed, and a worker with the other definition takes it.
        return Ok(Checked::Instead(Next::Nothing));
    } else if is_for_workers && Suspects::hold_up(caller, job.history().crashes) {
        return Ok(Checked::Suspect);
    } else if !gives_way {
        if !job.row().state.was_claimed && job.may_meet_arrivals() {
            // If an arrival replaces it, the claim fails.
            Box::pin(lines::take_in_for(context, actor, wake)).await?;
        }
        return Ok(Checked::Runs);
    }
    Ok(Checked::Instead(Next::Again))
}

/// Returns true if a signal asks for another try of a job that is held.
async fn is_signalled(scope: &RunScope<'_>, job: &StoredJob, now: SystemTime) -> Result<bool> {
    Ok(job.may_be_tried(now) && reads::has_new_signal(scope.link, job).await?)
}

/// Lets the workers have a task again if its holder runs it no more. One that does looks for news.
async fn release(executor: &Executor, scope: &RunScope<'_>, mut task: StoredJob) -> Result<()> {
    let fate = scope.fate_of_holder(task.history(), true).await;
    if task.history().claim.is_none() || fate == Fate::Holds {
        return Ok(());
    }
    if fate == Fate::Died {
        executor.crashes().add(&task);
    }
    if reads::has_steps(scope.link, &task).await? {
        task = task.with_steps();
    }
    scope.commit(task.released(fate == Fate::Died)).await.map(drop)
}
