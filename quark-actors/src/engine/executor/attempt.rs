//! One attempt at a job: stores its claim, hands it to the host, and waits for its end.

use std::sync::Arc;

use quark_core::{Error, Result, host};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::sleep;

use super::journal_store::JournalStore;
use super::precheck::{self, Checked};
use super::running_jobs::Place;
use super::supervisor::Supervisor;
use super::{Executor, Producer, ending};
use crate::base::clock::WorkGuard;
use crate::engine::jobs::new_job::NewJob;
use crate::engine::jobs::reads;
use crate::engine::reminders::cron_jobs;
use crate::engine::runs::holders::{self, Fate};
use crate::engine::runs::rounds::Next;
use crate::engine::runs::scope::{RETRY_DELAY, RunScope};
use crate::engine::runs::suspects::{Permit, Suspects};
use crate::engine::wakeup::Wakeup;
use crate::rules::jobs::StoredJob;
use crate::rules::runs::code::StopReason;
use crate::rules::runs::{Ending, Event, JobRun, OperationKind, Purpose, Run, State, run_context};
use crate::rules::workflows::{JOB, Journal};
use crate::values::task_slots::TaskSlots;

pub(super) struct Attempt<'a> {
    executor: &'a Executor,
    scope: &'a RunScope<'a>,
    place: &'a Place,
    producer: Producer<'a>,
}

impl<'a> Attempt<'a> {
    pub(super) fn new(
        executor: &'a Executor,
        scope: &'a RunScope<'a>,
        place: &'a Place,
        producer: Producer<'a>,
    ) -> Self {
        Self { executor, scope, place, producer }
    }

    /// Returns when the owner of the job's actor must look again. `new` is there if the job is to be stored with its claim, which then
    /// shows that it is the only one of its actor, and has no news.
    pub(super) async fn run(
        &self,
        job: StoredJob,
        new: Option<&NewJob>,
        mut slot: Option<OwnedSemaphorePermit>,
        work: &mut WorkGuard,
    ) -> Result<Next> {
        let (Self { executor, scope, .. }, actor) = (self, &self.scope.actor);
        match if new.is_some() {
            Checked::Runs
        } else {
            precheck::check(executor, scope, self.producer, &job).await?
        } {
            Checked::Runs => {}
            Checked::Instead(next) => return Ok(next),
            Checked::Suspect => return Ok(Box::pin(self.outwait_suspect(slot)).await),
        }
        if matches!(self.producer, Producer::Owner(_)) {
            Box::pin(self.outwait_last_owner(&job, work)).await;
            slot = Box::pin(executor.slots.take()).await;
        }
        let journal = Journal::new(executor.slots.clone(), slot, job.history().has_steps);
        // After those waits, because the job may have been cancelled, and only its claim shows that.
        let _witness =
            new.map(|_| executor.waiters.add_witness((actor.actor_id.clone(), job.id().message())));
        let ending = match self.place.engage() {
            true => self.claim_and_run(job, new, &journal, work).await,
            false => Ok(Some(Ending::Superseded)),
        };
        if journal.is_used() && (journal.is_paused() || scope.is_type_paused()) {
            // Its owner gives up the slots that it has left.
            scope.wake(actor.clone(), Wakeup::Jobs);
        }
        journal.release();
        Ok(match ending? {
            // Its holder sends a wake-up when it lets go, or its sender when it is stored. The scanner repeats that.
            None => Next::Nothing,
            Some(_) if matches!(self.producer, Producer::Worker) => Next::Nothing,
            // All jobs behind one that was alone have come with wake-ups.
            Some(Ending::Done | Ending::GivenUp(_)) if new.is_some() => Next::Nothing,
            Some(Ending::Released) if scope.context.options().clock.rehearsal().is_none() => scope.retry(),
            Some(_) => Next::Again,
        })
    }

    /// Returns `None` while another silo holds the job, and for a new job that has not got its claim.
    async fn claim_and_run(
        &self,
        mut job: StoredJob,
        new: Option<&NewJob>,
        journal: &Arc<Journal>,
        work: &mut WorkGuard,
    ) -> Result<Option<Ending>> {
        let scope @ RunScope { context, link, mailboxes, alarm, .. } = self.scope;
        let mut may_have_entries = job.row().state.was_claimed || job.row().news > 0;
        let fate = scope.fate_of_holder(job.history(), true).await;
        match fate {
            Fate::Holds => return Ok(None),
            Fate::Died => self.executor.crashes.add(&job),
            Fate::HasLetGo => {}
        }
        if job.history().claim.is_some()
            && !job.history().has_steps
            && Box::pin(reads::has_steps(link, &job)).await?
        {
            job = job.with_steps();
        }
        if job.is_waiting_follower() {
            may_have_entries |= Box::pin(cron_jobs::cancel_if_unscheduled(link, &job)).await?;
        }
        let Some((job, permit)) = self.claim(job, fate == Fate::Died, new, journal).await? else {
            return Ok(None);
        };
        let store = JournalStore::of(&job);
        self.begin(&store, may_have_entries).await;

        *work = WorkGuard::default();
        journal.start_stopwatch(JOB, String::new(), None);
        Supervisor { store: &store, link, mailboxes: *mailboxes, make_room: &|| self.make_room() }
            .attend(permit)
            .await;
        let is_done = job.read(|run| run.ending() == Some(&Ending::Done));
        journal.stop_stopwatch(JOB, job.stored_job().method(), is_done);
        if context.job_policy().runs_anywhere() {
            journal.give_up_place();
            self.make_room();
        }
        *work = alarm.work();
        ending::finish(scope, &self.executor.waiters, &store).await.map(Some)
    }

    /// Returns the run, which is over if the store has refused the claim, and the permit of a suspect.
    async fn claim(
        &self,
        job: StoredJob,
        has_crashed: bool,
        new: Option<&NewJob>,
        journal: &Arc<Journal>,
    ) -> Result<Option<(Arc<JobRun>, Option<Permit>)>> {
        let (scope @ RunScope { context, caller, link, .. }, reading) = (self.scope, self.place.reading());
        let (of_type, retry) = (context.operations().attempt_policy, job.given_retry());
        let policy = job.body().terms.as_ref().and_then(|terms| terms.attempt_policy(of_type).ok());
        let mut run = Box::new(
            Run::new(OperationKind::Job, job.history().clone()).with_policy(policy.unwrap_or(of_type)),
        );
        let cx = run_context(context, false).with_retry(retry.as_ref());
        run.on(Event::Found { holder: holders::own(caller), has_crashed, is_late: false }, &cx);
        let mut permit = None;
        if run.history().crashes > 0 {
            let suspects = host::silo_data::<Suspects>(caller);
            let admitted = Box::pin(suspects.admit(run.history().crashes, true)).await;
            permit = admitted.inspect_err(|_| self.executor.note_waiting_suspect())?.map(Permit::from);
        }
        let slots = context.task_slots().filter(|_| Permit::needs_all_slots(run.history()));
        run.set_company(slots.is_some());
        let (mut rows, mut job) = job.claimed(run.history());
        let mut is_claimed = match new {
            _ if reading.is_outdated() => false,
            Some(new) if Box::pin(new.store(link, &job)).await? => true,
            Some(_) => return Ok(None),
            None => scope.commit(rows).await?,
        };
        // Under its claim, so that only one worker empties its slots for it.
        if let Some((permit, slots)) = permit.as_mut().zip(slots).filter(|_| is_claimed)
            && Box::pin(permit.take_other_slots(slots)).await
        {
            run.set_company(false);
            (rows, job) = job.claimed(run.history());
            is_claimed = Box::pin(scope.commit(rows)).await?;
        }
        run.on(if is_claimed { Event::Recorded } else { Event::Superseded }, &cx);
        Ok(Some((JobRun::new((*context).clone(), job, *run, reading.clone(), journal.clone()), permit)))
    }

    /// Hands a run to the host, unless it is decided already.
    async fn begin(&self, store: &JournalStore, may_have_entries: bool) {
        let (scope, job, journal) = (self.scope, store.job(), store.journal());
        self.place.set_job(job.clone());
        self.executor.running.after_cancellation(&scope.actor.actor_id).await;
        if job.read(|run| !matches!(run.state(), State::Over(_)))
            && let Err(error) = store.prepare(may_have_entries || self.place.has_news()).await
        {
            job.report(Event::Rejected(error));
        }
        if job.can_replay_for_clean_up() {
            journal.replay_for_clean_up();
        } else if journal.is_wound_down() {
            job.revoke();
        } else if journal.is_paused()
            || scope.context.task_slots().is_some_and(TaskSlots::is_closed)
            || scope.is_type_paused()
        {
            job.cancel(StopReason::Left);
        }
        if job.read(|run| *run.state() != State::Queued) {
            return;
        }
        let (body, rejected) = (job.stored_job().body(), job.clone());
        let request = match body.method.is_empty() || scope.context.operations().is_job(&body.method) {
            true => scope.request_for(body, move |error| rejected.report(Event::Rejected(error))),
            false => {
                let problem = "was enqueued as a job, but this program has no job of that name";
                Err(Error::invalid("method", &body.method, problem))
            }
        };
        match request {
            Ok(Some(request)) => scope.mailboxes.deliver(request, Purpose::Job(job.clone())),
            Ok(None) => job.cancel(StopReason::Left),
            Err(error) => job.report(Event::Rejected(error)),
        }
    }

    /// Lets the producer begin another job while this one goes on.
    fn make_room(&self) {
        if let Producer::Owner(owner) = self.producer {
            (owner.make_room)();
        }
        self.executor.wake_worker(&self.scope.actor.actor_id);
    }

    /// That may take long, so other tasks get the slot.
    async fn outwait_suspect(&self, slot: Option<OwnedSemaphorePermit>) -> Next {
        drop(slot);
        self.make_room();
        if Suspects::outwait(self.scope.caller).await {
            return Next::Nothing;
        }
        self.executor.note_waiting_suspect();
        self.scope.retry()
    }

    /// A last turn ends a job with its claim, so only the actor's last owner knows whether its method still runs there.
    async fn outwait_last_owner(&self, job: &StoredJob, work: &mut WorkGuard) {
        let scope @ RunScope { caller, mailboxes, actor, alarm, .. } = self.scope;
        let has_no_claim = job.history().claim.is_none();
        let Some(silo) = has_no_claim.then(|| mailboxes.take_last_owner(&actor.actor_id)).flatten() else {
            return;
        };
        while scope.is_here() && holders::runs_job(caller, silo.clone(), actor).await {
            *work = WorkGuard::default();
            sleep(RETRY_DELAY).await;
            *work = alarm.work();
        }
    }
}
