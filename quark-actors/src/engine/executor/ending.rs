//! Stores how the run of a job has ended, and tells those who watch it.

use quark_core::Result;
use quark_core::host::{self, Activity, ActorWork};
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::journal_store::JournalStore;
use super::successors;
use super::task_log::TaskLog;
use crate::base::haste;
use crate::engine::job_census;
use crate::engine::jobs::completer::Completer;
use crate::engine::jobs::waiters::Waiters;
use crate::engine::jobs::{lines, reads, signals};
use crate::engine::reminders::cron_jobs;
use crate::engine::runs::hold_news::HoldNews;
use crate::engine::runs::scope::{RunScope, STORE_PAUSES};
use crate::engine::runs::strangers::Strangers;
use crate::persist::StoredState;
use crate::persist::rows::Rows;
use crate::rules::jobs::verdicts;
use crate::rules::runs::{Ending, Event, JobRun, Run, State};
use crate::rules::workflows::Entries;
use crate::storage::ActorKey;

/// Waits for the ending of a run, and stores it unless its last turn has.
///
/// # Errors
/// Those of the store, if the silo ends first.
pub(super) async fn finish(scope: &RunScope<'_>, waiters: &Waiters, store: &JournalStore) -> Result<Ending> {
    let (job, RunScope { caller, actor: ActorKey { actor_type, actor_id }, .. }) = (store.job(), scope);
    job.until(|run| run.ending().is_some()).await;
    job.journal().all_decided().await;
    job.defer_if_unsettled();
    let (state, failure) = job.read(|run| (run.state().clone(), run.failure().cloned()));
    let (row, attempt, task_log) = (job.stored_job(), job.operation().attempt, TaskLog::of(job));
    let has_had_trouble = attempt > 1 || failure.is_some();
    let id = &if has_had_trouble { row.id().to_string() } else { String::new() };
    let work = ActorWork { job: id, ..ActorWork::new(Activity::Job, actor_type, actor_id, row.method()) };
    if let State::Recording(ending) | State::Over(ending) = &state {
        // Before the commit, which a stop may cut off.
        task_log.as_ref().inspect(|log| log.ended(ending));
    }
    if let State::Recording(ending) = &state {
        if let Some(error) = &failure {
            let is_logged = task_log.is_some() || job.traceback_of(error).is_some();
            let report = if is_logged { host::count_failure } else { host::report_failure };
            report(caller, &work, error, Some(attempt), job.read(Run::pause));
        }
        let is_stored = Recording { scope, waiters, store }.until_decided(ending).await?;
        job.report(if is_stored { Event::Recorded } else { Event::Superseded });
        // A run may end before its supervisor has looked at its claim.
        if !is_stored {
            Box::pin(report_refusal(scope, job)).await;
        }
    }
    let ending = job.read(|run| run.ending().cloned()).unwrap_or(Ending::Superseded);
    if let (Some(log), Ending::GivenUp(error)) = (&task_log, &ending) {
        log.given_up(error);
    }
    if job.report_ending(&ending) {
        job_census::announce(caller);
    }
    if ending == Ending::Held {
        HoldNews::of(caller).announce(actor_type);
    }
    // Its last turn has ended it. That may have left no row.
    if matches!(state, State::Over(Ending::Done)) {
        waiters.ended(actor_id.clone(), row.id().message(), job.record(&ending));
    }
    if matches!(ending, Ending::Done | Ending::GivenUp(_)) && has_had_trouble {
        host::report_recovery(caller, &work);
    }
    Ok(ending)
}

/// Says what has become of a job whose ending the store has refused.
async fn report_refusal(scope: &RunScope<'_>, job: &JobRun) {
    let claimed = job.stored_job();
    // Of other jobs, the store forgets also those that have ended.
    let is_kept = (claimed.body().is_tracked || job.read(|run| run.history().has_steps))
        && !scope.context.operations().keep_jobs.is_zero();
    match reads::load(scope.link, claimed.id()).await {
        Ok(Some(now)) => {
            TaskLog::of(job).filter(|_| job.code().has_lost_claim()).inspect(TaskLog::taken_over);
            Strangers::check(scope.caller, claimed, &now).await;
        }
        Ok(None) if is_kept => {
            let (name, id) = (scope.context.name(), claimed.id());
            tracing::error!(target: quark_core::HANDLER, job_id = %id,
                "{name} is lost, and no worker will go on with it ({id}): the store no longer has this job, as after a failover or a restore");
        }
        Ok(None) | Err(_) => {}
    }
}

/// An ending on its way to the store.
struct Recording<'a> {
    scope: &'a RunScope<'a>,
    waiters: &'a Waiters,
    store: &'a JournalStore,
}

impl Recording<'_> {
    /// Sends it until the store decides about it. The next owner of an actor waits for that.
    async fn until_decided(&self, ending: &Ending) -> Result<bool> {
        let (job, journal) = (self.store.job(), self.store.journal());
        if let Some(seen) = job.watched() {
            if Box::pin(self.watch(seen, ending)).await {
                return Ok(true);
            }
            job.report(Event::WatchRefused);
        }
        let ending = &job.read(|run| run.ending().cloned()).unwrap_or_else(|| ending.clone());
        let (ends_job, mut pause) = (matches!(ending, Ending::Done | Ending::GivenUp(_)), STORE_PAUSES.0);
        // A job gets the signals of committed transactions before it ends. Its retry would lack them, and those of a workflow with an
        // id would go to the next one. Other jobs are spared the read.
        let mut lacks_signals = ends_job
            && (*ending != Ending::Done
                || job.stored_job().may_meet_arrivals() && journal.entries(Entries::len) > 0);
        loop {
            let news = || (journal.news_seen(), journal.entries(Entries::dismissal));
            let known = news();
            let mut result = match ends_job {
                true => self.end_job(ending, &mut lacks_signals).await,
                false => Box::pin(self.scope.commit(job.rows_for(ending))).await,
            };
            if ends_job && result == Ok(false) {
                match Box::pin(self.store.take_news()).await {
                    Ok(true) if news() != known => continue,
                    read => result = read.map(|_| false),
                }
            }
            if result.is_ok() || self.scope.context.is_cut_off() {
                return result;
            }
            Box::pin(sleep(haste::pause(pause))).await;
            pause = STORE_PAUSES.1.min(2 * pause);
        }
    }

    /// Has the actor store the suspension of a job that waits for another state. Returns false if it may have another already.
    async fn watch(&self, seen: Option<StoredState>, ending: &Ending) -> bool {
        let (sender, stored) = oneshot::channel();
        let answer = Box::new(|stored| drop(sender.send(stored)));
        self.scope.mailboxes.watch(
            &self.scope.actor.actor_id,
            seen,
            self.store.job().rows_for(ending),
            answer,
        );
        stored.await == Ok(Ok(true))
    }

    async fn end_job(&self, ending: &Ending, lacks_signals: &mut bool) -> Result<bool> {
        let (job, RunScope { context, link, actor, .. }) = (self.store.job(), self.scope);
        let (wake, commit) = (&|to, wakeup| self.scope.wake(to, wakeup), |rows| self.commit(ending, rows));
        if *lacks_signals {
            Box::pin(signals::take_in(link, Some(actor), wake)).await?;
            *lacks_signals = false;
        }
        if job.stored_job().may_meet_arrivals() {
            Box::pin(lines::take_in_for(context, actor, wake)).await?;
        }
        if job.first_undos().is_some() && !Box::pin(self.store.send_first_undos()).await? {
            Ok(false)
        } else if successors::are_cancelled(job) {
            Box::pin(successors::end_and_cancel(job, ending, commit)).await
        } else if *ending == Ending::Done && successors::may_get_signals(job) {
            Box::pin(successors::end_and_pass_on(job, commit, wake)).await
        } else {
            commit(job.rows_for(ending)).await
        }
    }

    async fn commit(&self, ending: &Ending, mut rows: Rows) -> Result<bool> {
        let (job, scope) = (self.store.job(), self.scope);
        // Neither its timeout nor its expiry cancels the next job of its schedule.
        if job.due_call().is_some()
            && job.journal().verdict().is_some_and(|verdict| verdicts::ends_loop(&verdict))
        {
            rows.append(Box::pin(cron_jobs::cancellation_of_follower(scope.link, job.stored_job())).await?);
        }
        let id = job.stored_job().id();
        let is_awaited = self.waiters.has(&(scope.actor.actor_id.clone(), id.message()));
        let record = is_awaited.then(|| job.record(ending)).flatten().map(Box::new);
        let wake = &|to, wakeup| scope.wake(to, wakeup);
        Completer::new(scope.context, wake, Some(self.waiters)).commit(id, rows, record).await
    }
}
