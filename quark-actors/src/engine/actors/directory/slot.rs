//! The one place that locks an [`Actor`], and carries out its actions.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use quark_core::host::{self, Turn};
use quark_core::{Error, Request, Text};
use tokio::sync::oneshot;

use super::Directory;
use super::deadlines::Deadline;
use super::watch_lists::Watch;
use crate::base::clock::WorkGuard;
use crate::engine::actors::handover::RingKey;
use crate::persist;
use crate::persist::type_context::{Stage, TypeContext, silo_ended};
use crate::rules::actors::{Action, Actions, Actor, Assignment, Context, Duty, Entry, RareAction, Right};
use crate::rules::runs::Purpose;
use crate::storage::ActorKey;

/// Carries out what the actors of a directory ask for.
pub(crate) trait Runner: Sized + Send + Sync + 'static {
    /// A live actor.
    type Object: Send + Sync + 'static;
    /// An interleaved method that waits for a turn.
    type Ticket: Send + 'static;
    /// An assignment that is ready to run.
    type Assignment;

    /// Each turn that waits can be cancelled. Otherwise the actor must be able to answer in its place.
    const CANCELS_TURNS: bool;

    fn begin(
        slot: &Arc<Slot<Self>>,
        assignment: Assignment<Object<Self>, Self::Ticket>,
    ) -> Begun<Self::Assignment>;
    fn run(assignment: Self::Assignment);
    /// Returns `None` unless the type is a task that needs no activation.
    fn object_of_task(&self) -> Option<Object<Self>>;
    /// Runs the job of a task. Its slot is not in the table, and has no actor. One is started only for the turns that the task takes.
    fn run_task(slot: Arc<Slot<Self>>, object: Object<Self>, request: Request, purpose: Purpose);
    fn perform(slot: &Arc<Slot<Self>>, action: RareAction<Object<Self>, Self::Ticket>);

    /// Ends the work beside turns for the actors that match, because they leave. Returns those that still
    /// [run messages](Self::runs_messages).
    fn interrupt(&self, matches: &dyn Fn(&str) -> bool) -> Vec<Text>;
    /// Returns true while the hand-over of an actor must wait for its messages.
    fn runs_messages(&self, id: &Text) -> bool;
    /// Forgets what was read, because another silo may have run the actors.
    fn distrust(&self);
    fn has_stored_work(&self) -> bool;
    fn has_interleaved(&self) -> bool;
    /// Returns false if the host would not get round to a task now.
    fn can_begin_tasks(&self) -> bool;
    /// Returns what keeps that false until it is dropped; `None` unless the host tells when the code of a task begins.
    fn late_claim(&self) -> Option<Box<dyn Send>>;
    /// See [`Mailboxes::ping`](super::Mailboxes::ping).
    fn ping(&self, ping: oneshot::Sender<()>);
    /// Tells the jobs to stop, because the time for the stop is over.
    fn end_drain(&self);
    /// Returns true while a host unwinds a job.
    fn has_last_word(&self) -> bool;
    /// Returns true while a job commits an outcome that is kept.
    fn is_committing(&self) -> bool;
    /// Stops waiting for jobs, because their grace is over too.
    fn cut_off(&self);
}

/// What has become of an assignment.
pub(crate) enum Begun<T> {
    Assignment(T),
    /// It goes on by itself.
    Elsewhere,
    /// It has nothing to run.
    Skipped,
}

pub(crate) type Object<R> = Arc<<R as Runner>::Object>;
pub(crate) type ActorOf<R> = Actor<Object<R>, <R as Runner>::Ticket>;
pub(crate) type Cx<'a, R> = Context<'a, Object<R>, <R as Runner>::Ticket>;

/// An actor in its directory.
pub(crate) struct Slot<R: Runner> {
    directory: Arc<Directory<R>>,
    ring_key: RingKey,
    /// The number of the last assignment that a host has begun to run.
    begun: AtomicU64,
    guarded: Mutex<Guarded<R>>,
}

struct Guarded<R: Runner> {
    actor: ActorOf<R>,
    /// The actor's entry among the directory's deadlines.
    deadline: Option<Deadline>,
    watch: Watch,
    /// Makes a test clock wait for the work that it has caused.
    work: Option<WorkGuard>,
}

/// What is left to do after an event. Its owner must [`finish`](Self::finish) it, with no lock held.
#[must_use]
pub(crate) struct Aftermath<R: Runner> {
    actions: Actions<Object<R>, R::Ticket>,
    is_gone: bool,
    done_work: Option<WorkGuard>,
}

impl<R: Runner> Slot<R> {
    pub(super) fn new(directory: Arc<Directory<R>>, ring_key: RingKey) -> Arc<Self> {
        let guarded = Guarded { actor: Actor::default(), deadline: None, watch: Watch::Off, work: None };
        Arc::new(Self { directory, ring_key, begun: AtomicU64::new(0), guarded: Mutex::new(guarded) })
    }

    pub(crate) fn id(&self) -> &Text {
        &self.ring_key.1
    }

    pub(crate) fn ring_key(&self) -> &RingKey {
        &self.ring_key
    }

    pub(crate) fn key(&self) -> ActorKey {
        self.context().key(self.id())
    }

    pub(crate) fn directory(&self) -> &Arc<Directory<R>> {
        &self.directory
    }

    pub(crate) fn context(&self) -> &Arc<TypeContext> {
        &self.directory.context
    }

    pub(crate) fn runner(&self) -> &R {
        &self.directory.runner
    }

    /// Returns an assignment as an entry of a call chain.
    pub(crate) fn turn(&self, number: u64) -> Turn {
        Turn { actor_type: self.context().name().clone(), actor_id: self.id().clone(), number }
    }

    /// Records the assignment that a host has begun to run.
    pub(crate) fn set_begun(&self, number: u64) {
        self.begun.store(number, Ordering::Relaxed);
    }

    pub(crate) fn begun(&self) -> u64 {
        self.begun.load(Ordering::Relaxed)
    }

    // ---- Events --------------------------------------------------------------------------------------------------

    pub(crate) fn read<T>(&self, query: impl FnOnce(&ActorOf<R>) -> T) -> T {
        query(&self.guarded.lock().expect("no panic while an actor is locked").actor)
    }

    /// Gives the actor an event, and runs all assignments that follow.
    pub(crate) fn tell<T>(self: &Arc<Self>, event: impl FnOnce(&mut ActorOf<R>, &mut Cx<'_, R>) -> T) -> T {
        let (result, aftermath) = self.apply(event);
        aftermath.finish(self).into_iter().for_each(R::run);
        result
    }

    /// Gives the actor an event.
    pub(crate) fn apply<T>(
        self: &Arc<Self>,
        event: impl FnOnce(&mut ActorOf<R>, &mut Cx<'_, R>) -> T,
    ) -> (T, Aftermath<R>) {
        self.apply_guarded(|guarded, cx| event(&mut guarded.actor, cx))
    }

    /// Wakes the actor for an entry that was taken from the directory's deadlines.
    pub(super) fn wake(self: &Arc<Self>, deadline: Deadline) {
        let ((), aftermath) = self.apply_guarded(|guarded, cx| {
            guarded.deadline.take_if(|own| *own == deadline);
            guarded.actor.wake(cx);
        });
        aftermath.finish(self).into_iter().for_each(R::run);
    }

    /// Gives the actor an event of the watchdog, which has taken it from the list `from`. The event returns the list on which the
    /// actor belongs now. It does not happen if the actor has changed lists meanwhile.
    pub(crate) fn watch(
        self: &Arc<Self>,
        from: Watch,
        event: impl FnOnce(&mut ActorOf<R>, &mut Cx<'_, R>) -> Watch,
    ) {
        let ((), aftermath) = self.apply_guarded(|guarded, cx| {
            if guarded.watch == from {
                guarded.watch = event(&mut guarded.actor, cx);
                self.directory.watched.add(guarded.watch, self);
            }
        });
        aftermath.finish(self).into_iter().for_each(R::run);
    }

    fn apply_guarded<T>(
        self: &Arc<Self>,
        event: impl FnOnce(&mut Guarded<R>, &mut Cx<'_, R>) -> T,
    ) -> (T, Aftermath<R>) {
        let (directory, context) = (&*self.directory, &**self.context());
        let (now, elapsed) = context.times();
        let record = persist::Context {
            policy: context.policy(),
            actor_id: self.id(),
            max_payload: context.max_payload(),
        };
        let right = || -> Right { directory.right(&self.ring_key) };
        let (options, actions) = (context.options(), Actions::new());
        let mut cx = Context {
            options,
            record,
            now,
            elapsed,
            right: &right,
            answers_early: !R::CANCELS_TURNS,
            overlap_saves: context.operations().overlap_saves && context.policy().has_store,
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
        let is_listed = context.has_reached(Stage::Dropped)
            || *watch == Watch::Often
            || *watch == Watch::Seldom && !actor.is_awaited() && !cx.has_assignment();
        if actor.is_in_assignment() && !is_listed {
            *watch = Watch::Often;
            directory.watched.add(Watch::Often, self);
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

    pub(crate) fn refuse(self: &Arc<Self>, entries: Vec<Entry<R::Ticket>>, error: &Error) {
        R::perform(self, RareAction::Refuse(entries, error.clone()));
    }

    /// Lists the actor as waiting for its right. If it has lost a conflict, its requests go to the silo that has won. Its messages
    /// are read again when it has the right.
    pub(crate) fn await_right(self: &Arc<Self>) {
        let winner = self.directory.concessions.winner(self.id());
        let can_forward =
            |entry: &Entry<R::Ticket>| winner.is_some() && entry.request().is_some_and(host::can_forward);
        let mut guarded = self.guarded.lock().expect("no panic while an actor is locked");
        let (is_new, stored) =
            (guarded.actor.begins_to_await_right(), guarded.actor.withdraw(Entry::is_stored));
        let forwarded = guarded.actor.withdraw(can_forward);
        drop(guarded);
        if is_new {
            self.directory.handover.await_right(self.ring_key.clone());
        }
        R::perform(self, RareAction::GiveBack(stored));
        for entry in forwarded {
            if let (Entry::Request(request, _), Some(winner), Some(caller)) =
                (entry, &winner, self.context().caller())
            {
                host::forward(caller, request, winner);
            }
        }
    }
}

impl<R: Runner> Aftermath<R> {
    /// Carries out the actions. The next assignment is returned, so that a host can run it without changing threads.
    pub(crate) fn finish(mut self, slot: &Arc<Slot<R>>) -> Option<R::Assignment> {
        // A loop, because a mailbox may hold a thousand requests whose callers have given up.
        let (mut next, mut rest) = (None, Vec::new());
        loop {
            for action in self.actions.drain(..) {
                match action {
                    Action::Run(assignment) => {
                        let (number, is_turn) =
                            (assignment.number, !matches!(assignment.duty, Duty::Interleaved(..)));
                        match R::begin(slot, assignment) {
                            Begun::Assignment(assignment) => next = Some(assignment),
                            Begun::Elsewhere => {}
                            Begun::Skipped if is_turn => {
                                rest.push(slot.apply(|actor, cx| actor.skip(cx, number)).1);
                            }
                            Begun::Skipped => {
                                rest.push(slot.apply(|actor, cx| actor.interleaved_ended(cx, number)).1);
                            }
                        }
                    }
                    Action::Answer(answer, result) => answer(result),
                    Action::Rare(action) => R::perform(slot, *action),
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
