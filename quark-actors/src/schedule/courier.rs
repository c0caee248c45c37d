//! Carries out what the [`Run`] of a message or a job asks for: stores its claim, puts it into the mailbox, and stores its ending.

use std::sync::Arc;
use std::time::SystemTime;

use quark_core::host::{self, Activity, ActorWork};
use quark_core::{Caller, Envelope, Error, ErrorKind, Request, Result};
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::time::sleep;

use super::active_rounds::ActiveRounds;
use super::attendant::Attendant;
use super::failed_jobs;
use super::holders::{self, Fate};
use super::journal_store::{JournalStore, STORE_PAUSES};
use super::new_job::NewJob;
use super::reminder_jobs;
use super::suspects::{LATE, Suspects};
use super::waiters::Waiters;
use super::wakeup::Receivers;
use crate::clock::Alarm;
use crate::directory::Mailboxes;
use crate::haste;
use crate::operation::job::cancel_key;
use crate::operation::journal::{JOB, Journal};
use crate::operation::{
    Delivery, Ending, Event, History, OperationKind, QueuedMessage, Reading, Run, State, run_context,
};
use crate::persist::StoreLink;
use crate::rows::Rows;
use crate::storage::ActorKey;
use crate::storage::commit::Condition;
use crate::type_context::{TypeContext, silo_ended};

/// Works for one actor, during one round.
pub(super) struct Courier<'a> {
    pub(super) context: &'a Arc<TypeContext>,
    pub(super) caller: &'a Caller,
    pub(super) link: &'a StoreLink,
    pub(super) mailboxes: &'a dyn Mailboxes,
    pub(super) active: &'a ActiveRounds,
    pub(super) waiters: &'a Waiters,
    pub(super) alarm: &'a Arc<Alarm>,
    pub(super) actor: ActorKey,
    pub(super) reading: Reading,
}

/// How work has come to its round.
pub(super) enum Arrival {
    InTime,
    /// It may have been running in a crash.
    Late,
    /// It is a job that this silo has just stored, and has not read.
    JustStored,
    /// It is a job that is to be stored with its claim.
    New(NewJob),
}

impl Arrival {
    /// `woken` is the time at which this silo heard of the message's queue.
    pub(super) fn of(message: &QueuedMessage, woken: Option<SystemTime>) -> Self {
        let is_late = woken.is_some_and(|woken| message.sent().max(message.due()) + LATE <= woken);
        if is_late { Self::Late } else { Self::InTime }
    }

    pub(super) fn is_late(&self) -> bool {
        matches!(self, Self::Late)
    }

    /// Returns true if its claim shows that a job is the only one of its actor, and has no events.
    pub(super) fn is_fresh(&self) -> bool {
        matches!(self, Self::JustStored | Self::New(_))
    }
}

/// A run that has begun, with its right to do so if it is a suspect.
pub(super) struct Begun {
    delivery: Arc<Delivery>,
    permit: Option<OwnedSemaphorePermit>,
}

impl Begun {
    /// Waits until the turn of a message has ended. Returns true if the next one may follow before that is stored.
    pub(super) async fn has_succeeded(&self) -> bool {
        self.delivery.until(|run| !matches!(run.state(), State::Queued | State::Running)).await;
        self.delivery.read(|run| {
            matches!(run.state(), State::Committing { has_succeeded: true } | State::Over(Ending::Done))
        })
    }

    /// Waits until the run is decided, and stores nothing.
    pub(super) async fn end(&self) {
        self.delivery.until(|run| run.ending().is_some()).await;
    }
}

impl Courier<'_> {
    /// Returns true while this silo serves the actor.
    pub(super) fn is_here(&self) -> bool {
        self.context.is_serving()
            && self.caller.owns(&self.actor.actor_type, &self.actor.actor_id).unwrap_or(false)
    }

    /// Begins the run of the first message of a queue. Returns `None` while another silo holds it, and for a new job that
    /// has not got its claim.
    pub(super) async fn begin(
        &self,
        mut message: QueuedMessage,
        arrival: &Arrival,
        journal: Option<Arc<Journal>>,
    ) -> Result<Option<Begun>> {
        let (kind, id) = (message.kind(), &self.actor.actor_id);
        let (is_job, is_late) = (kind == OperationKind::Job, arrival.is_late());
        let fate = match &message.history().claim {
            Some(holder) => {
                Box::pin(holders::fate(self.caller, holder, &self.actor, is_job, self.link.has_strangers()))
                    .await
            }
            None => Fate::HasLetGo,
        };
        if fate == Fate::Holds {
            return Ok(None);
        }
        let (mut run, cx) = (Run::new(kind, message.history().clone()), run_context(self.context, false));
        let found =
            Event::Found { holder: holders::own(self.caller), has_crashed: fate == Fate::Died, is_late };
        run.on(found, &cx);
        let mut permit = None;
        if *run.state() == State::Claiming {
            permit = host::silo_data::<Suspects>(self.caller).admit(run.history().crashes, is_job).await?;
            let (mut rows, claimed) = message.claimed(run.history());
            let mut is_claimed = match arrival {
                _ if self.reading.is_outdated() => false,
                Arrival::New(job) if Box::pin(job.store(self.link, &claimed)).await? => true,
                Arrival::New(_) => return Ok(None),
                Arrival::JustStored => {
                    // This spares it the look into its inbox.
                    let is_wanted = Condition::KeyIsFree { name: cancel_key(message.id()), now: cx.now };
                    rows.append(Rows::new(vec![is_wanted], Vec::new()));
                    self.commit(rows).await?
                }
                Arrival::InTime | Arrival::Late => self.commit(rows).await?,
            };
            if is_claimed && is_job && message.history().claim.is_some() && !message.history().has_journal {
                is_claimed = !Box::pin(self.restore_journal(&claimed)).await?;
            }
            run.on(if is_claimed { Event::Recorded } else { Event::Superseded }, &cx);
            message = claimed;
        }
        let delivery = Delivery::new(self.context.clone(), message, run, self.reading.clone(), journal);
        if let Some(store) = JournalStore::of(&delivery) {
            self.active.set_job(id, delivery.clone());
            self.active.after_cancellation(id).await;
            let may_have_events = !arrival.is_fresh() || self.active.has_events(id);
            if !matches!(delivery.read(|run| run.state().clone()), State::Over(_))
                && let Err(error) = Box::pin(store.prepare(may_have_events)).await
            {
                delivery.report(Event::Rejected(error));
            }
            if store.journal().is_wound_down() {
                delivery.revoke();
            }
        }
        if delivery.read(|run| *run.state() == State::Queued) {
            match self.request_for(&delivery) {
                Ok(Some(request)) => self.mailboxes.deliver(request, delivery.clone()),
                Ok(None) => delivery.cancel(),
                Err(error) => delivery.report(Event::Rejected(error)),
            }
        }
        Ok(Some(Begun { delivery, permit }))
    }

    /// The last holder may have opened a journal after the job was read, and the new claim has overwritten the mark of that. Returns
    /// true if so, and the job must be read again.
    async fn restore_journal(&self, job: &QueuedMessage) -> Result<bool> {
        let has_journal = self.link.first_message(self.actor.clone(), job.journal().queue()).await?.is_some();
        if has_journal {
            self.commit(job.claimed(&History { has_journal, keys_until: None, ..job.history().clone() }).0)
                .await?;
        }
        Ok(has_journal)
    }

    /// Returns the request that the host gets; `None` if the silo takes none now.
    ///
    /// # Errors
    /// The reason why the type cannot take the message.
    fn request_for(&self, delivery: &Arc<Delivery>) -> Result<Option<Request>> {
        let unreadable =
            || Error::from("the stored message cannot be read").with_retry_advice(host::RetryAdvice::Never);
        let body = delivery.message().body().ok_or_else(unreadable)?;
        if delivery.is_job() && !self.context.operations().is_job(&body.method) {
            let problem = "was enqueued as a job, but this program has no job of that name";
            return Err(Error::invalid("method", &body.method, problem));
        }
        self.context.queue_for(body)?;
        let mut envelope = Envelope::default();
        (envelope.actor_type, envelope.actor_id) =
            (self.actor.actor_type.clone(), self.actor.actor_id.clone());
        (envelope.method_name, envelope.payload) = (body.method.as_str().into(), body.arguments.clone());
        (envelope.encoding, envelope.correlation_id) =
            (body.encoding.as_str().into(), body.correlation_id.as_str().into());
        (envelope.traceparent, envelope.tracestate) =
            (body.traceparent.as_str().into(), body.tracestate.as_str().into());
        let delivery = delivery.clone();
        match host::local_request(self.caller, envelope, move |error| delivery.report(Event::Rejected(error)))
        {
            Ok(request) => Ok(Some(request)),
            Err(error) if error.is_retryable() || !self.caller.is_running() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Waits until the method of a job has ended, or is given up.
    pub(super) async fn attend_job(&self, begun: &mut Begun, make_room: &(dyn Fn() + Sync)) {
        if let Some(store) = &JournalStore::of(&begun.delivery) {
            store.journal().start_stopwatch(JOB, String::new());
            Attendant { store, link: self.link, make_room }.attend(begun.permit.take()).await;
            let is_done = begun.delivery.read(|run| run.ending() == Some(&Ending::Done));
            store.journal().stop_stopwatch(JOB, begun.delivery.message().method(), is_done);
        }
    }

    /// Waits for the ending of a run, and stores it unless its turn has.
    ///
    /// # Errors
    /// Those of the store, if the ending is left to the next owner.
    pub(super) async fn finish(&self, begun: Begun) -> Result<Ending> {
        begun.end().await;
        let Begun { delivery, .. } = begun;
        if let Some(journal) = delivery.journal() {
            journal.all_decided().await;
            delivery.defer_if_unsettled();
        }
        let (state, failure) = delivery.read(|run| (run.state().clone(), run.failure().cloned()));
        let (message, attempt) = (delivery.message(), delivery.operation().attempt);
        let activity = if delivery.is_job() { Activity::Job } else { Activity::Message };
        let ActorKey { actor_type, actor_id } = &self.actor;
        let job = &if delivery.is_job() { message.job_id().to_string() } else { String::new() };
        let work = ActorWork { job, ..ActorWork::new(activity, actor_type, actor_id, message.method()) };
        if let State::Recording(ending) = &state {
            if let Some(error) = &failure {
                host::report_failure(self.caller, &work, error, Some(attempt), delivery.read(Run::pause));
            }
            let is_stored = Box::pin(self.record(&delivery, ending)).await?;
            delivery.report(if is_stored { Event::Recorded } else { Event::Superseded });
        }
        let ending = delivery.read(|run| run.ending().cloned()).unwrap_or(Ending::Superseded);
        if delivery.report_ending(&ending) {
            failed_jobs::announce(self.caller, &message.job_id());
        }
        // It leaves no record, whose commit would answer those who wait for it.
        if delivery.is_job() && !delivery.is_remembered() {
            self.waiters.ended(actor_id.clone(), message.id(), None);
        }
        // The success of another message with the same method does not end the report of this one's failures.
        if matches!(ending, Ending::Done | Ending::GivenUp(_)) && (attempt > 1 || failure.is_some()) {
            host::report_recovery(self.caller, &work);
        }
        Ok(ending)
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
        let mut pause = STORE_PAUSES.0;
        loop {
            let commit = async {
                match JournalStore::of(delivery) {
                    Some(store) if !store.send_first_undos().await? => Ok(false),
                    _ if delivery.due_call().is_some() && is_failure(delivery, &ending) => {
                        let (job, rows) = (delivery.message(), delivery.rows_for(&ending));
                        reminder_jobs::end_with_catch_up(self.context, job, rows, |rows| self.commit(rows))
                            .await
                    }
                    _ => self.commit(delivery.rows_for(&ending)).await,
                }
            };
            let error = match commit.await {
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

    /// Commits rows by themselves, and wakes the receivers of their messages. Returns false if their message has changed meanwhile.
    pub(super) async fn commit(&self, rows: Rows) -> Result<bool> {
        if !self.caller.is_running() {
            return Err(silo_ended());
        }
        let (receivers, record) = (Receivers::of(&rows), rows.appended(|queue| queue.ended_job().is_some()));
        let result = Box::pin(self.context.link()?.commit_rows(self.actor.clone(), rows)).await;
        if let (Ok(true), Some(record)) = (&result, record) {
            self.waiters.ended(self.actor.actor_id.clone(), record.id, Some(record.body));
        }
        if result != Ok(false) {
            receivers.wake(self.caller, None, || self.alarm.work());
        }
        result
    }
}

/// Returns true if a job ends without success, and was not cancelled.
fn is_failure(job: &Delivery, ending: &Ending) -> bool {
    let Ending::GivenUp(error) = ending else { return false };
    let verdict = job.journal().and_then(|journal| journal.verdict());
    verdict.as_ref().unwrap_or(error).kind() != ErrorKind::Cancelled
}
