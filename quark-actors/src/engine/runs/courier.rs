//! Carries out what the [`Run`] of a message or a job asks for: stores its claim, puts it into the mailbox, and stores its ending.

use std::sync::Arc;
use std::time::SystemTime;

use quark_core::host::{self, Activity, ActorWork};
use quark_core::{Caller, Envelope, Error, Request, Result};
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::active_rounds::ActiveRounds;
use super::attendant::Attendant;
use super::hold_news::HoldNews;
use super::holders::{self, Fate};
use super::journal_store::{JournalStore, STORE_PAUSES};
use super::strangers::Strangers;
use super::successors;
use super::suspects::{LATE, Permit, Suspects};
use super::task_log::TaskLog;
use super::waiters::Waiters;
use crate::base::clock::Alarm;
use crate::base::haste;
use crate::engine::actors::directory::Mailboxes;
use crate::engine::controls::KnownOrders;
use crate::engine::job_census;
use crate::engine::jobs::new_job::NewJob;
use crate::engine::jobs::{lines, reads, signals};
use crate::engine::reminders::cron_jobs;
use crate::engine::wakeup::{Receivers, Wakeup};
use crate::persist::StoreLink;
use crate::persist::rows::Rows;
use crate::persist::type_context::{TypeContext, silo_ended};
use crate::rules::jobs::{JobId, JobRecord, StoredJob, verdicts};
use crate::rules::runs::code::StopReason;
use crate::rules::runs::{
    Delivery, Ending, Event, History, QueuedMessage, Reading, Run, State, StoredWork, run_context,
};
use crate::rules::workflows::{Entries, JOB, Journal};
use crate::storage::ActorKey;
use crate::storage::queues::MessageId;
use crate::values::task_slots::TaskSlots;

/// Works for one actor, during one round.
pub(crate) struct Courier<'a> {
    pub(crate) context: &'a Arc<TypeContext>,
    pub(crate) caller: &'a Caller,
    pub(crate) link: &'a StoreLink,
    pub(crate) mailboxes: &'a dyn Mailboxes,
    pub(crate) active: &'a ActiveRounds,
    pub(crate) waiters: &'a Waiters,
    pub(crate) alarm: &'a Arc<Alarm>,
    pub(crate) actor: ActorKey,
    pub(crate) reading: Reading,
    /// False for what any worker does for a task.
    pub(crate) needs_ownership: bool,
}

/// How work has come to its round.
pub(crate) enum Arrival {
    InTime,
    /// It may have been running in a crash.
    Late,
    /// It is a job that is to be stored with its claim.
    New(NewJob),
}

impl Arrival {
    /// `woken` is the time at which this silo heard of the message's queue.
    pub(crate) fn of(message: &QueuedMessage, woken: Option<SystemTime>) -> Self {
        let is_late = woken.is_some_and(|woken| message.sent().max(message.due()) + LATE <= woken);
        if is_late { Self::Late } else { Self::InTime }
    }

    pub(crate) fn is_late(&self) -> bool {
        matches!(self, Self::Late)
    }

    /// Returns true if its claim shows that a job is the only one of its actor, and has no news.
    pub(crate) fn is_fresh(&self) -> bool {
        matches!(self, Self::New(_))
    }
}

/// A run that has begun, with its right to do so if it is a suspect.
pub(crate) struct Begun {
    delivery: Arc<Delivery>,
    permit: Option<Permit>,
}

impl Begun {
    /// Waits until the turn of a message has ended. Returns true if the next one may follow before that is stored.
    pub(crate) async fn has_succeeded(&self) -> bool {
        self.delivery.until(|run| !matches!(run.state(), State::Queued | State::Running)).await;
        self.delivery.read(|run| {
            matches!(run.state(), State::Committing { has_succeeded: true } | State::Over(Ending::Done))
        })
    }

    /// Waits until the run is decided, and stores nothing.
    pub(crate) async fn end(&self) {
        self.delivery.until(|run| run.ending().is_some()).await;
    }
}

impl Courier<'_> {
    /// Returns true while this silo serves the actor.
    pub(crate) fn is_here(&self) -> bool {
        let owns = || self.caller.owns(&self.actor.actor_type, &self.actor.actor_id).unwrap_or(false);
        self.context.is_serving() && (!self.needs_ownership || owns())
    }

    /// Begins the run of the first message of a queue, or of the first job. Returns `None` while another silo holds it, and for a new
    /// job that has not got its claim.
    pub(crate) async fn begin(
        &self,
        mut work: StoredWork,
        arrival: &Arrival,
        journal: Option<Arc<Journal>>,
    ) -> Result<Option<Begun>> {
        let (kind, id) = (work.kind(), &self.actor.actor_id);
        let (is_job, is_late) = (work.job().is_some(), arrival.is_late());
        let mut may_have_entries =
            work.job().is_some_and(|job| job.row().state.was_claimed || job.row().news > 0);
        let fate = self.fate_of_holder(work.history(), is_job).await;
        if fate == Fate::Holds {
            return Ok(None);
        }
        work.job().filter(|_| fate == Fate::Died).inspect(|job| self.active.crashes().add(job));
        if let Some(job) = work.job().filter(|job| !job.history().has_steps)
            && Box::pin(reads::has_steps(self.link, job)).await?
        {
            work = job.clone().with_steps().into();
        }
        if let Some(follower) = work.job().filter(|job| job.is_waiting_follower()) {
            may_have_entries |= Box::pin(cron_jobs::cancel_if_unscheduled(self.link, follower)).await?;
        }
        let (of_type, retry) = (self.context.operations().attempt_policy, work.retry());
        let policy = work
            .body()
            .terms
            .as_ref()
            .and_then(|terms| terms.attempt_policy(of_type).ok())
            .unwrap_or(of_type);
        let mut run = Run::new(kind, work.history().clone()).with_policy(policy);
        let cx = run_context(self.context, false).with_retry(retry.as_ref());
        let found =
            Event::Found { holder: holders::own(self.caller), has_crashed: fate == Fate::Died, is_late };
        run.on(found, &cx);
        let mut permit = None;
        if *run.state() == State::Claiming {
            permit = host::silo_data::<Suspects>(self.caller)
                .admit(run.history().crashes, is_job)
                .await
                .inspect_err(|_| self.active.note_waiting_suspect())?
                .map(Permit::from);
            let slots =
                self.context.task_slots().filter(|_| is_job && Permit::needs_all_slots(run.history()));
            run.set_company(slots.is_some());
            let (rows, claimed) = work.claimed(run.history());
            let mut is_claimed = match (arrival, claimed.job()) {
                _ if self.reading.is_outdated() => false,
                (Arrival::New(new), Some(job)) if Box::pin(new.store(self.link, job)).await? => true,
                (Arrival::New(_), _) => return Ok(None),
                (Arrival::InTime | Arrival::Late, _) => self.commit(rows).await?,
            };
            work = claimed;
            // Under its claim, so that only one worker empties its slots for it.
            if let Some((permit, slots)) = permit.as_mut().zip(slots).filter(|_| is_claimed)
                && Box::pin(permit.take_other_slots(slots)).await
            {
                run.set_company(false);
                let (rows, claimed) = work.claimed(run.history());
                (is_claimed, work) = (self.commit(rows).await?, claimed);
            }
            run.on(if is_claimed { Event::Recorded } else { Event::Superseded }, &cx);
        }
        let delivery = Delivery::new(self.context.clone(), work, run, self.reading.clone(), journal);
        if let Some(store) = JournalStore::of(&delivery) {
            self.active.set_job(id, delivery.clone());
            self.active.after_cancellation(id).await;
            let may_have_entries = may_have_entries || self.active.has_news(id);
            if !matches!(delivery.read(|run| run.state().clone()), State::Over(_))
                && let Err(error) = Box::pin(store.prepare(may_have_entries)).await
            {
                delivery.report(Event::Rejected(error));
            }
            if delivery.can_replay_for_clean_up() {
                store.journal().replay_for_clean_up();
            } else if store.journal().is_wound_down() {
                delivery.revoke();
            } else if store.journal().is_paused()
                || self.context.task_slots().is_some_and(TaskSlots::is_closed)
                || KnownOrders::of(self.caller).is_paused(self.context.name()) == Some(true)
            {
                delivery.cancel(StopReason::Left);
            }
        }
        if delivery.read(|run| *run.state() == State::Queued) {
            match self.request_for(&delivery) {
                Ok(Some(request)) => self.mailboxes.deliver(request, delivery.clone()),
                Ok(None) => delivery.cancel(StopReason::Left),
                Err(error) => delivery.report(Event::Rejected(error)),
            }
        }
        Ok(Some(Begun { delivery, permit }))
    }

    async fn fate_of_holder(&self, history: &History, is_job: bool) -> Fate {
        let Some(holder) = &history.claim else { return Fate::HasLetGo };
        Box::pin(holders::fate(self.caller, holder, &self.actor, is_job, self.link.has_strangers())).await
    }

    /// Lets the workers have a task again if its holder runs it no more. One that does looks for news.
    pub(crate) async fn release_task(&self, mut task: StoredJob) -> Result<()> {
        let fate = self.fate_of_holder(task.history(), true).await;
        if task.history().claim.is_none() || fate == Fate::Holds {
            return Ok(());
        }
        if fate == Fate::Died {
            self.active.crashes().add(&task);
        }
        if reads::has_steps(self.link, &task).await? {
            task = task.with_steps();
        }
        self.commit(task.released(fate == Fate::Died)).await.map(drop)
    }

    pub(crate) fn wake(&self, to: ActorKey, wakeup: Wakeup) {
        wakeup.send(self.caller, to, self.alarm.work());
    }

    /// Returns the request that the host gets; `None` if the silo takes none now.
    ///
    /// # Errors
    /// The reason why the type cannot take the message.
    fn request_for(&self, delivery: &Arc<Delivery>) -> Result<Option<Request>> {
        let unreadable =
            || Error::from("the stored message cannot be read").with_retry_advice(host::RetryAdvice::Never);
        let body =
            Some(delivery.work().body()).filter(|body| !body.method.is_empty()).ok_or_else(unreadable)?;
        if delivery.is_job() && !self.context.operations().is_job(&body.method) {
            let problem = "was enqueued as a job, but this program has no job of that name";
            return Err(Error::invalid("method", &body.method, problem));
        }
        self.context.check_message(body)?;
        let mut envelope = Envelope::default();
        (envelope.actor_type, envelope.actor_id) =
            (self.actor.actor_type.clone(), self.actor.actor_id.clone());
        (envelope.method_name, envelope.payload) = (body.method.as_str().into(), body.arguments.clone());
        (envelope.encoding, envelope.correlation_id) =
            (body.encoding.as_str().into(), body.correlation_id.as_str().into());
        (envelope.traceparent, envelope.tracestate) =
            (body.traceparent.as_str().into(), body.tracestate.as_str().into());
        if body.is_after_failure() {
            host::mark_after_failure(&mut envelope);
        }
        let delivery = delivery.clone();
        match host::local_request(self.caller, envelope, move |error| delivery.clone().reject(error)) {
            Ok(request) => Ok(Some(request)),
            Err(error) if error.is_retryable() || !self.caller.is_running() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Waits until the method of a job has ended, or is given up.
    pub(crate) async fn attend_job(&self, begun: &mut Begun, make_room: &(dyn Fn() + Sync)) {
        if let Some(store) = &JournalStore::of(&begun.delivery) {
            store.journal().start_stopwatch(JOB, String::new(), None);
            Attendant { store, link: self.link, mailboxes: self.mailboxes, make_room }
                .attend(begun.permit.take())
                .await;
            let is_done = begun.delivery.read(|run| run.ending() == Some(&Ending::Done));
            store.journal().stop_stopwatch(JOB, begun.delivery.work().method(), is_done);
            if self.context.job_policy().runs_anywhere() {
                // The claim of the next task can share a commit with this one's ending.
                store.journal().give_up_place();
                make_room();
            }
        }
    }

    /// Waits for the ending of a run, and stores it unless its turn has.
    ///
    /// # Errors
    /// Those of the store, if the ending is left to the next owner.
    pub(crate) async fn finish(&self, begun: Begun) -> Result<Ending> {
        begun.end().await;
        let Begun { delivery, .. } = begun;
        if let Some(journal) = delivery.journal() {
            journal.all_decided().await;
            delivery.defer_if_unsettled();
        }
        let (state, failure) = delivery.read(|run| (run.state().clone(), run.failure().cloned()));
        let (message, attempt) = (delivery.work(), delivery.operation().attempt);
        let activity = if delivery.is_job() { Activity::Job } else { Activity::Message };
        let ActorKey { actor_type, actor_id } = &self.actor;
        let has_had_trouble = attempt > 1 || failure.is_some();
        let job =
            &message.job().filter(|_| has_had_trouble).map(|job| job.id().to_string()).unwrap_or_default();
        let work = ActorWork { job, ..ActorWork::new(activity, actor_type, actor_id, message.method()) };
        let task_log = TaskLog::of(&delivery);
        if let State::Recording(ending) | State::Over(ending) = &state {
            // Before the commit, which a stop may cut off.
            task_log.as_ref().inspect(|log| log.ended(ending));
        }
        if let State::Recording(ending) = &state {
            if let Some(error) = &failure {
                let is_logged = task_log.is_some() || delivery.traceback_of(error).is_some();
                let report = if is_logged { host::count_failure } else { host::report_failure };
                report(self.caller, &work, error, Some(attempt), delivery.read(Run::pause));
            }
            let is_stored = Box::pin(self.record(&delivery, ending)).await?;
            delivery.report(if is_stored { Event::Recorded } else { Event::Superseded });
            // A run may end before its attendant has looked at its claim.
            if let Some(claimed) = message.job().filter(|_| !is_stored) {
                Box::pin(self.report_refused_ending(&delivery, claimed)).await;
            }
        }
        let ending = delivery.read(|run| run.ending().cloned()).unwrap_or(Ending::Superseded);
        if let (Some(log), Ending::GivenUp(error)) = (&task_log, &ending) {
            log.given_up(error);
        }
        if delivery.report_ending(&ending) {
            job_census::announce(self.caller);
        }
        if delivery.is_job() && ending == Ending::Held {
            HoldNews::of(self.caller).announce(actor_type);
        }
        // Its last turn has ended it. That may have left no row.
        if delivery.is_job() && matches!(state, State::Over(Ending::Done)) {
            self.waiters.ended(actor_id.clone(), message.id(), delivery.record(&ending));
        }
        // The success of another message with the same method does not end the report of this one's failures.
        if matches!(ending, Ending::Done | Ending::GivenUp(_)) && has_had_trouble {
            host::report_recovery(self.caller, &work);
        }
        Ok(ending)
    }

    /// Says what has become of a job whose ending the store has refused.
    async fn report_refused_ending(&self, delivery: &Delivery, claimed: &StoredJob) {
        // Of other jobs, the store forgets also those that have ended.
        let is_kept = (claimed.body().is_tracked || delivery.read(|run| run.history().has_steps))
            && !self.context.operations().keep_jobs.is_zero();
        match reads::load(self.link, claimed.id()).await {
            Ok(Some(now)) => {
                TaskLog::of(delivery).filter(|_| delivery.has_lost_claim()).inspect(TaskLog::taken_over);
                Strangers::check(self.caller, claimed, &now).await;
            }
            Ok(None) if is_kept => {
                let (name, id) = (self.context.name(), claimed.id());
                tracing::error!(target: quark_core::HANDLER, job_id = %id,
                    "{name} is lost, and no worker will go on with it ({id}): the store no longer has this job, as after a failover or a restore");
            }
            Ok(None) | Err(_) => {}
        }
    }

    /// Sends an ending until the store decides about it. The next owner waits for that of a job, but calls wait for that of a message.
    async fn record(&self, delivery: &Arc<Delivery>, ending: &Ending) -> Result<bool> {
        if let Some(seen) = delivery.watched() {
            let (sender, stored) = oneshot::channel();
            let answer = Box::new(|stored| drop(sender.send(stored)));
            self.mailboxes.watch(&self.actor.actor_id, seen, delivery.rows_for(ending), answer);
            if stored.await == Ok(Ok(true)) {
                return Ok(true);
            }
            delivery.report(Event::WatchRefused);
        }
        let ending = delivery.read(|run| run.ending().cloned()).unwrap_or_else(|| ending.clone());
        let ends_job = delivery.is_job() && matches!(ending, Ending::Done | Ending::GivenUp(_));
        let store = async |mut rows: Rows| match ends_job {
            true => {
                if delivery.due_call().is_some() && is_cancelled(delivery) {
                    let own = delivery.stored_job();
                    rows.append(Box::pin(cron_jobs::cancellation_of_follower(self.link, own)).await?);
                }
                let job = delivery.work().id();
                let is_awaited = self.waiters.has(&(self.actor.actor_id.clone(), job));
                self.commit_ending(rows, job, is_awaited.then(|| delivery.record(&ending)).flatten()).await
            }
            false => self.commit(rows).await,
        };
        let mut pause = STORE_PAUSES.0;
        let mut lacks_signals = ends_job && ends_after_signals(delivery, &ending);
        let wake = &|to, wakeup| self.wake(to, wakeup);
        loop {
            let commit = async {
                if lacks_signals {
                    Box::pin(signals::take_in(self.link, Some(&self.actor), wake)).await?;
                    lacks_signals = false;
                }
                if ends_job && delivery.stored_job().may_meet_arrivals() {
                    Box::pin(lines::take_in_for(self.context, &self.actor, wake)).await?;
                }
                match JournalStore::of(delivery) {
                    Some(store)
                        if delivery.first_undos().is_some()
                            && !Box::pin(store.send_first_undos()).await? =>
                    {
                        Ok(false)
                    }
                    _ if ends_job && successors::are_cancelled(delivery) => {
                        Box::pin(successors::end_and_cancel(delivery, &ending, store)).await
                    }
                    _ if ending == Ending::Done && successors::may_get_signals(delivery) => {
                        Box::pin(successors::end_and_pass_on(delivery, store, wake)).await
                    }
                    _ => store(delivery.rows_for(&ending)).await,
                }
            };
            let news = || {
                delivery.journal().map(|journal| (journal.news_seen(), journal.entries(Entries::dismissal)))
            };
            let known = news();
            let mut result = commit.await;
            if let (Ok(false), true, Some(store)) = (&result, ends_job, JournalStore::of(delivery)) {
                match Box::pin(store.take_news()).await {
                    Ok(true) if news() != known => continue,
                    read => result = read.map(|_| false),
                }
            }
            let error = match result {
                Ok(is_stored) => return Ok(is_stored),
                Err(error) => error,
            };
            if self.context.is_cut_off() || !(delivery.is_job() || self.is_here()) {
                return Err(error);
            }
            sleep(haste::pause(pause)).await;
            pause = STORE_PAUSES.1.min(2 * pause);
        }
    }

    /// Commits rows by themselves, and wakes those whom they concern. Returns false if their message or job has changed meanwhile.
    pub(crate) async fn commit(&self, rows: Rows) -> Result<bool> {
        self.commit_and(rows, |_| ()).await
    }

    /// The same for the end of a job. Those who wait for it get its record without a read.
    pub(crate) async fn commit_ending(
        &self,
        rows: Rows,
        job: MessageId,
        record: Option<JobRecord>,
    ) -> Result<bool> {
        let ActorKey { actor_type, actor_id } = &self.actor;
        let if_stored = |receivers: &mut Receivers| {
            self.waiters.ended(actor_id.clone(), job, record);
            // Its owner need not call itself.
            if self.caller.owns(actor_type, actor_id) == Ok(true) {
                receivers.remove(&self.actor, &Wakeup::Ended(job));
                host::report_job_end(self.caller, actor_id, JobId::new(self.actor.clone(), job));
            }
        };
        self.commit_and(rows, if_stored).await
    }

    async fn commit_and(&self, rows: Rows, if_stored: impl FnOnce(&mut Receivers)) -> Result<bool> {
        if !self.caller.is_running() {
            return Err(silo_ended());
        }
        let mut receivers = Receivers::of(&rows);
        let result = Box::pin(self.context.link()?.commit_rows(self.actor.clone(), rows)).await;
        if result == Ok(true) {
            if_stored(&mut receivers);
        }
        if result != Ok(false) {
            receivers.wake(self.caller, None, || self.alarm.work());
        }
        result
    }
}

/// Returns true if a job must get the signals of committed transactions before it ends. Its retry would lack them, and those of a
/// workflow with an id would go to the next one. Other jobs are spared the read.
fn ends_after_signals(job: &Delivery, ending: &Ending) -> bool {
    let has_entries = || job.journal().is_some_and(|journal| journal.entries(Entries::len) > 0);
    *ending != Ending::Done || job.stored_job().may_meet_arrivals() && has_entries()
}

/// Returns true if somebody has cancelled a job, which neither its timeout nor its expiry does.
fn is_cancelled(job: &Delivery) -> bool {
    job.journal().and_then(|journal| journal.verdict()).is_some_and(|verdict| verdicts::ends_loop(&verdict))
}
