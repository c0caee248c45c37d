//! The one place that locks an [`Actor`], and carries out its actions.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use quark_core::host::{self, Activity, CallKey, Turn, one_line};
use quark_core::{Delivered, Error, ErrorKind, Request, Text, hash_actor};

use super::deadlines::Deadline;
use super::job::{Host, Job};
use super::visit::{Asked, Purpose};
use super::watchdog::Watch;
use super::{Directory, errand, loans};
use crate::actor::{Action, Actions, Actor, Context, Duty, Entry, RareAction, Report, Right, Step};
use crate::clock::WorkGuard;
use crate::delivery::messages::Receivers;
use crate::delivery::{self, REMIND};
use crate::handover::RingKey;
use crate::operation::{Operation, OperationKind};
use crate::persist::{self, Draft};
use crate::storage::ActorKey;
use crate::storage::commit::Outcome;

pub(super) type Object<H> = Arc<<H as Host>::Object>;
pub(super) type ActorOf<H> = Actor<Object<H>, Asked<H>>;
pub(super) type Cx<'a, H> = Context<'a, Object<H>, Asked<H>>;

/// An actor in its directory.
pub(crate) struct Slot<H: Host> {
    directory: Arc<Directory<H>>,
    ring_key: RingKey,
    /// The number of the last step that a host has begun to run.
    begun: AtomicU64,
    guarded: Mutex<Guarded<H>>,
}

struct Guarded<H: Host> {
    actor: ActorOf<H>,
    /// The actor's entry among the directory's deadlines.
    deadline: Option<Deadline>,
    watch: Watch,
    /// Makes a test clock wait for the work that it has caused.
    work: Option<WorkGuard>,
}

/// What is left to do after an event. Its owner must [`finish`](Self::finish) it, with no lock held.
#[must_use]
pub(super) struct Aftermath<H: Host> {
    actions: Actions<Object<H>, Asked<H>>,
    is_gone: bool,
    done_work: Option<WorkGuard>,
}

impl<H: Host> Slot<H> {
    pub(super) fn new(directory: Arc<Directory<H>>, id: Text) -> Arc<Self> {
        let guarded = Guarded { actor: Actor::default(), deadline: None, watch: Watch::Off, work: None };
        let ring_key = (hash_actor(directory.name(), &id), id);
        Arc::new(Self { directory, ring_key, begun: AtomicU64::new(0), guarded: Mutex::new(guarded) })
    }

    pub(super) fn id(&self) -> &Text {
        &self.ring_key.1
    }

    pub(super) fn ring_key(&self) -> &RingKey {
        &self.ring_key
    }

    pub(super) fn key(&self) -> ActorKey {
        ActorKey::new(self.directory.name().clone(), self.id().clone())
    }

    pub(super) fn directory(&self) -> &Arc<Directory<H>> {
        &self.directory
    }

    /// Returns a step as an entry of a call chain.
    pub(super) fn turn(&self, number: u64) -> Turn {
        Turn { actor_type: self.directory.name().clone(), actor_id: self.id().clone(), number }
    }

    /// Records the step that a host has begun to run.
    pub(super) fn set_begun(&self, number: u64) {
        self.begun.store(number, Ordering::Relaxed);
    }

    pub(super) fn begun(&self) -> u64 {
        self.begun.load(Ordering::Relaxed)
    }

    // ---- Events --------------------------------------------------------------------------------------------------

    pub(super) fn read<R>(&self, query: impl FnOnce(&ActorOf<H>) -> R) -> R {
        query(&self.guarded.lock().expect("no panic while an actor is locked").actor)
    }

    /// Gives the actor an event, and hands all jobs that follow to the host.
    pub(super) fn tell<R>(self: &Arc<Self>, event: impl FnOnce(&mut ActorOf<H>, &mut Cx<'_, H>) -> R) -> R {
        let (result, aftermath) = self.apply(event);
        aftermath.finish(self).into_iter().for_each(Job::run);
        result
    }

    /// Gives the actor an event.
    pub(super) fn apply<R>(
        self: &Arc<Self>,
        event: impl FnOnce(&mut ActorOf<H>, &mut Cx<'_, H>) -> R,
    ) -> (R, Aftermath<H>) {
        self.apply_guarded(|guarded, cx| event(&mut guarded.actor, cx))
    }

    /// Wakes the actor for an entry that was taken from the directory's deadlines.
    pub(super) fn wake(self: &Arc<Self>, deadline: Deadline) {
        let ((), aftermath) = self.apply_guarded(|guarded, cx| {
            guarded.deadline.take_if(|own| *own == deadline);
            guarded.actor.wake(cx);
        });
        aftermath.finish(self).into_iter().for_each(Job::run);
    }

    /// Gives the actor an event of the watchdog, which has taken it from the list `from`. The event returns the list on which the
    /// actor belongs now. It does not happen if the actor has changed lists meanwhile.
    pub(super) fn watch(
        self: &Arc<Self>,
        from: Watch,
        event: impl FnOnce(&mut ActorOf<H>, &mut Cx<'_, H>) -> Watch,
    ) {
        let ((), aftermath) = self.apply_guarded(|guarded, cx| {
            if guarded.watch == from {
                guarded.watch = event(&mut guarded.actor, cx);
                self.directory.watchdog.add(guarded.watch, self);
            }
        });
        aftermath.finish(self).into_iter().for_each(Job::run);
    }

    fn apply_guarded<R>(
        self: &Arc<Self>,
        event: impl FnOnce(&mut Guarded<H>, &mut Cx<'_, H>) -> R,
    ) -> (R, Aftermath<H>) {
        let directory = &*self.directory;
        let (now, elapsed) = directory.times();
        let record = persist::Context {
            policy: &directory.policy,
            actor_id: self.id(),
            max_payload: directory.max_payload(),
        };
        let right = || -> Right { directory.right(&self.ring_key) };
        let (options, actions) = (&directory.options, Actions::new());
        let mut cx = Context {
            options,
            record,
            now,
            elapsed,
            right: &right,
            answers_early: !H::CANCELS_TURNS,
            overlaps: directory.overlaps,
            actions,
        };
        let mut guarded = self.guarded.lock().expect("no panic while an actor is locked");
        let was_live = guarded.actor.is_live();
        let result = event(&mut guarded, &mut cx);
        let Guarded { actor, deadline, watch, work } = &mut *guarded;
        actor.advance(&mut cx);
        let is_live = actor.is_live();
        if is_live != was_live {
            directory.count_live(is_live);
        }
        // A deadline that comes too early does no harm, so calls that put off the idle timeout leave it alone.
        match actor.next_wake(now) {
            Some(due) if deadline.is_some_and(|deadline| deadline.due() <= due) => {}
            None if is_live => {}
            due => directory.deadlines.replace(deadline, due, self),
        }
        let is_listed = directory.is_dropped()
            || *watch == Watch::Often
            || *watch == Watch::Seldom && !actor.is_awaited() && !cx.has_step();
        if actor.is_in_step() && !is_listed {
            *watch = Watch::Often;
            directory.watchdog.add(Watch::Often, self);
        }
        let done_work = work.take_if(|_| !actor.is_woken());
        if actor.is_woken() && work.is_none() {
            *work = Some(directory.deadlines.work());
        }
        drop(guarded);
        (result, Aftermath { actions: cx.actions, is_gone: !is_live, done_work })
    }

    /// Takes all entries of the mailbox, because the silo is gone.
    pub(super) fn shut_down(self: &Arc<Self>) {
        let waiting =
            self.guarded.lock().expect("no panic while an actor is locked").actor.withdraw(|_| true);
        self.refuse(waiting, &silo_ended());
    }

    // ---- Actions -------------------------------------------------------------------------------------------------

    /// Begins a step. Returns its job, unless something else comes first.
    fn begin(
        self: &Arc<Self>,
        mut step: Step<Object<H>, Asked<H>>,
        rest: &mut Vec<Aftermath<H>>,
    ) -> Option<Job<H>> {
        let number = step.number;
        let purpose = match &mut step.duty {
            Duty::Turn(request) | Duty::Interleaved(request) => self.take_up(request),
            _ => Some(Purpose::Plain),
        };
        let Some(purpose) = purpose else {
            let is_turn = matches!(step.duty, Duty::Turn(_));
            let skip = |actor: &mut ActorOf<H>, cx: &mut Cx<'_, H>| match is_turn {
                true => actor.skip(cx, number),
                false => actor.interleaved_ended(cx, number),
            };
            rest.push(self.apply(skip).1);
            return None;
        };
        if !H::TAKES_LOANS && matches!(step.duty, Duty::Granted { is_loan: true, .. }) {
            let Duty::Granted { ticket, .. } = step.duty else { return None };
            self.refuse(vec![Entry::Ticket(ticket)], &loans::gone_error(self));
            rest.push(self.apply(|actor, cx| actor.skip(cx, number)).1);
            return None;
        }
        let keyed = if let (Purpose::Keyed(keyed), Duty::Turn(_)) = (&purpose, &step.duty) {
            Some(keyed.clone())
        } else {
            None
        };
        let kind = match (&step.duty, &purpose) {
            (Duty::Turn(_), Purpose::Keyed(_)) => Some(OperationKind::KeyedCall),
            (Duty::Turn(_), Purpose::Errand(_)) => Some(OperationKind::Message),
            (Duty::Granted { ticket, .. }, _) => ticket.method.visit().errand().map(|_| OperationKind::Job),
            _ => None,
        };
        if let Some(kind) = kind {
            rest.push(self.apply(|actor, _| actor.set_operation(number, kind)).1);
        }
        let job = Job::new(self.clone(), step, purpose);
        if let Some((key, operation)) = keyed.map(Arc::unwrap_or_clone) {
            return job.with_key(key, operation);
        }
        match job.request().map(Request::method_name) {
            Some(REMIND) => self.directory.spawn(job.call_reminder()),
            Some(loans::LEND) => self.directory.spawn(loans::lend(job)),
            _ => return Some(job),
        }
        None
    }

    /// Starts a request, and takes its key or errand from behind its encoding. Returns `None` if its caller has given up.
    fn take_up(&self, request: &mut Request) -> Option<Purpose> {
        if !host::start_in_place(request, tokio::time::Instant::now().into_std()) {
            return None;
        }
        let whole = &request.envelope().encoding;
        let (encoding, purpose) = if let Some((encoding, key)) = CallKey::split(whole) {
            let operation = Operation::keyed_call(&self.key(), request.method_name(), key.text());
            (encoding, Purpose::Keyed(Arc::new((key, operation))))
        } else if let Some((encoding, number)) = errand::split(whole) {
            (encoding, Purpose::Errand(self.directory.post.errands().begin(number)?))
        } else {
            return Some(Purpose::Plain);
        };
        let (method, arguments, encoding) =
            (request.method_name().into(), request.payload().clone(), encoding.into());
        host::redirect(request, method, arguments, encoding);
        Some(purpose)
    }

    fn perform(self: &Arc<Self>, action: RareAction<Object<H>, Asked<H>>) {
        let directory = &self.directory;
        match action {
            RareAction::Read => {
                directory.key_reader.forget(self.id());
                directory.spawn(self.clone().read_record());
            }
            RareAction::Commit(draft) => directory.spawn(self.clone().commit(draft)),
            RareAction::Refuse(entries, error) => self.refuse(entries, &error),
            RareAction::GiveBack(entries) => entries.into_iter().for_each(|entry| match entry {
                Entry::Request(request) if errand::is_errand(&request) => request.refuse(errand::elsewhere()),
                Entry::Request(request) => request.give_back(),
                Entry::Ticket(ticket) => loans::borrow(*ticket),
                Entry::Tick(_) => {}
            }),
            RareAction::AwaitRight => self.await_right(),
            RareAction::Cancel(cancel) => cancel(),
            RareAction::AnswerEarly(answer, error) => answer.fail(error),
            RareAction::Drop(object) => {
                directory.key_reader.forget(self.id());
                drop(object);
            }
            RareAction::Concede(winner) => directory.concede(self.id().clone(), winner),
            RareAction::Orphaned(origin) => directory.visits.orphaned(origin),
            RareAction::Stuck(change) => directory.host.add_stuck(change),
            RareAction::Failed(error) => directory.notify_supervisor(self.id(), &error),
            RareAction::Report(report) => self.report(report),
        }
    }

    pub(super) fn refuse(&self, entries: Vec<Entry<Asked<H>>>, error: &Error) {
        for entry in entries {
            match entry {
                Entry::Request(request) => request.refuse(error.clone()),
                Entry::Ticket(ticket) => ticket.method.refuse(error.clone()),
                Entry::Tick(_) => {}
            }
        }
    }

    /// Lists the actor as waiting for its right. If it has lost a conflict, its requests go to the silo that has won.
    fn await_right(self: &Arc<Self>) {
        let winner = self.directory.winner_of(self.id());
        let can_forward = |entry: &Entry<Asked<H>>| {
            winner.is_some() && matches!(entry, Entry::Request(request) if host::can_forward(request))
        };
        let mut guarded = self.guarded.lock().expect("no panic while an actor is locked");
        let (is_new, forwarded) =
            (guarded.actor.begins_to_await_right(), guarded.actor.withdraw(can_forward));
        drop(guarded);
        if is_new {
            self.directory.handover.await_right(self.ring_key.clone());
        }
        for entry in forwarded {
            if let (Entry::Request(request), Some(winner), Some(caller)) =
                (entry, &winner, self.directory.caller())
            {
                host::forward(caller, request, winner);
            }
        }
    }

    async fn read_record(self: Arc<Self>) {
        let found = match self.directory.link() {
            Some(link) => link.read(self.key()).await,
            None => Err(silo_ended()),
        };
        self.tell(|actor, cx| actor.read_ended(cx, found));
    }

    async fn commit(self: Arc<Self>, draft: Draft) {
        let Some(caller) = self.directory.caller() else { return };
        let (receivers, deletes) = (Receivers::of(draft.rows()), draft.deletes());
        let cancels_job = deletes || draft.rows().cancels_jobs();
        let (items, settles) = (draft.rows().items().cloned(), draft.settles());
        let decision = match self.directory.link() {
            Some(link) => link.commit(self.key(), caller.id().as_str().into(), draft).await,
            None => Err(silo_ended()),
        };
        if let Some(first_due) = decision.as_ref().ok().and_then(|decision| decision.first_due) {
            delivery::notify(caller, &self.directory.options.clock, self.key().partition(), first_due);
        }
        let at_front = decision.as_ref().ok().filter(|decision| decision.outcome == Outcome::StoredAtFront);
        let (at_front, post) = (at_front.map(|decision| decision.sent), &self.directory.post);
        let outcome = decision.map(|decision| decision.outcome);
        let is_stored = outcome.as_ref().is_ok_and(Outcome::is_stored);
        let may_be_stored =
            is_stored || outcome.as_ref().is_err_and(|error| error.delivered() != Delivered::No);
        match items {
            _ if is_stored && deletes => self.directory.feeds.end(self.id()),
            Some(items) if is_stored => self.directory.feeds.push(self.id(), &items),
            _ if settles || !is_stored => self.directory.feeds.outdate(self.id()),
            _ => {}
        }
        let cancelled = if cancels_job && may_be_stored { post.job_of(self.id()) } else { None };
        // A test clock must not see a gap between the answer and the messages.
        let _work = post.alarm().work();
        if deletes && may_be_stored {
            // Its messages to itself are gone, and must not start it again.
            post.outdate(self.id());
            self.tell(|actor, cx| {
                let read = actor
                    .withdraw(|entry| matches!(entry, Entry::Request(request) if errand::is_errand(request)));
                cx.give_back(read);
            });
        }
        self.tell(|actor, cx| actor.commit_ended(cx, outcome));
        cancelled.filter(|job| !job.is_over()).inspect(|job| job.cancel());
        if may_be_stored {
            receivers.wake(caller, at_front, || post.alarm().work());
        }
    }

    fn report(&self, report: Report) {
        let (actor_type, actor_id, metrics) = (self.directory.name(), self.id(), &self.directory.metrics);
        match report {
            Report::Started(took, error) => {
                metrics.started(took, error.as_ref().map(Error::kind));
                self.directory.report_work(Activity::Start, actor_id, "", error.as_ref());
                if let Some(error) = error {
                    self.directory.last_errors.add(actor_id, Text::default(), &error);
                    let is_outage = error.kind() == ErrorKind::StorageUnavailable;
                    if let Some(others) = if is_outage { self.directory.outage_log.allow() } else { Some(0) }
                    {
                        let suppressed = (others > 0).then_some(others);
                        tracing::warn!(target: quark_core::HANDLER, %actor_type, %actor_id, error = %one_line(&error), suppressed, "an actor did not start");
                    }
                }
            }
            Report::Ended(reason) => metrics.ended(reason),
            Report::TurnFailed(method, error) => self.directory.last_errors.add(actor_id, method, &error),
            Report::TimedOut(error) => {
                tracing::warn!(target: quark_core::HANDLER, %actor_type, %actor_id, error = %one_line(&error), "a turn takes too long and is ended");
            }
            Report::LastChangeNotStored(error) => {
                tracing::warn!(target: quark_core::HANDLER, %actor_type, %actor_id, error = %one_line(&error), "an actor's last state is not stored");
            }
            Report::ChangesLost(error) => {
                tracing::error!(target: quark_core::HANDLER, %actor_type, %actor_id, error = %one_line(&error), "the last changes of an actor are lost");
            }
            Report::SetBack => self.directory.store_health.report_rollback(),
        }
    }
}

impl<H: Host> Aftermath<H> {
    /// Carries out the actions. Interleaved jobs go to the host; the job of the next step is returned, so that a host can run
    /// it without changing threads.
    pub(super) fn finish(mut self, slot: &Arc<Slot<H>>) -> Option<Job<H>> {
        // A loop, because a mailbox may hold a thousand requests whose callers have given up.
        let (mut next, mut rest) = (None, Vec::new());
        loop {
            for action in self.actions.drain(..) {
                match action {
                    Action::Run(step) => match slot.begin(step, &mut rest) {
                        Some(job) if job.is_interleaved() => job.run(),
                        job => next = job.or(next),
                    },
                    Action::Answer(answer, result) => answer(result),
                    Action::Rare(action) => slot.perform(*action),
                }
            }
            if self.is_gone {
                slot.directory.actor_gone(slot);
            }
            drop(self.done_work);
            match rest.pop() {
                Some(more) => self = more,
                None => return next,
            }
        }
    }
}

/// A silo that was dropped is like a killed one: its remaining turns store nothing.
pub(super) fn silo_ended() -> Error {
    Error::new(ErrorKind::NotRunning, "the silo has ended").with_delivered(Delivered::No)
}
