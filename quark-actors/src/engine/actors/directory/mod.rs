//! The actors of one type in one silo: their table, their locks and deadlines, their moves and the stop. A [`Runner`] does the rest.

mod concessions;
mod deadlines;
mod slot;
mod table;
mod watch_lists;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use quark_core::{Caller, HashRanges, Request, SiloId, Text, hash_actor, host};
use tokio::sync::oneshot;
use tokio::time::Instant;

use self::concessions::Concessions;
use self::deadlines::Deadlines;
pub(crate) use self::slot::{ActorOf, Begun, Cx, Object, Runner, Slot};
use self::table::{Named, Table};
pub(crate) use self::watch_lists::Watch;
use self::watch_lists::WatchLists;
use crate::engine::actors::handover::{Handover, Residents, RingKey};
use crate::persist::StoredState;
use crate::persist::rows::Rows;
use crate::persist::type_context::{Stage, TypeContext};
use crate::rules::actors::{Answer, EndReason, Entry, Luggage, Right};
use crate::rules::runs::Purpose;
use crate::rules::runs::code::{LAST_WORD, LONGEST_COMMIT};

/// Grace period after the stop deadline, for cancelled turns to end and their actors to be handed over.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(1);

pub(crate) struct Directory<R: Runner> {
    this: Weak<Self>,
    context: Arc<TypeContext>,
    runner: R,
    table: Table<Slot<R>>,
    /// The number of actors that have an object, or still write for one.
    live_count: AtomicUsize,
    deadlines: Deadlines<Slot<R>>,
    watched: WatchLists<Slot<R>>,
    handover: Arc<Handover>,
    concessions: Concessions,
}

/// A directory, as the dispatcher of stored work sees it.
pub(crate) trait Mailboxes: Send + Sync {
    /// Returns true if this silo may start an actor, because its hand-over has ended.
    fn has_right(&self, id: &Text) -> bool;
    /// Returns false if the host would not get round to a task now.
    fn can_begin_tasks(&self) -> bool;
    /// Returns what keeps that false until it is dropped; `None` unless the host tells when the code of a task begins.
    fn late_claim(&self) -> Option<Box<dyn Send>>;
    /// Has the host's event loop drop `ping`, after the work that it has now. A host without one drops it at once.
    fn ping(&self, ping: oneshot::Sender<()>);
    /// Returns for how long an actor has had its object.
    fn age_of(&self, id: &str) -> Option<Duration>;
    /// Returns the silo that has handed an actor over while interleaved methods or a job of it still ran; only once.
    fn take_last_owner(&self, id: &str) -> Option<SiloId>;
    /// Adds a message or a job to its actor's mailbox, or cancels it. A task needs no actor, and goes directly to the host.
    fn deliver(&self, request: Request, purpose: Purpose);
    /// Has these live actors read their states again.
    fn reload(&self, matches: &dyn Fn(&str) -> bool);
    /// Cancels those that wait there.
    fn withdraw_stored(&self, id: &str);
    /// Goes on with the hand-over of an actor, if that has waited for its messages.
    fn let_go(&self, id: &Text);
    /// Stores the rows of a job that watches the state, if an object still has this one.
    fn watch(&self, id: &Text, seen: Option<StoredState>, rows: Rows, answer: Answer);
}

impl<R: Runner> Directory<R> {
    pub(crate) fn new(context: Arc<TypeContext>, runner: impl FnOnce(Weak<dyn Mailboxes>) -> R) -> Arc<Self> {
        Arc::new_cyclic(|this: &Weak<Self>| Self {
            this: this.clone(),
            runner: runner(this.clone()),
            table: Table::new(),
            live_count: AtomicUsize::new(0),
            deadlines: Deadlines::new(&context.options().clock, context.epoch()),
            watched: WatchLists::new(),
            handover: Handover::new(context.name().clone(), this.clone()),
            concessions: Concessions::default(),
            context,
        })
    }

    pub(crate) fn begin(&self, caller: &Caller) {
        self.context.spawn(wake_actors(self.this.clone()));
        if self.context.policy().has_store {
            let this = self.this.clone();
            self.context.spawn(host::on_each_absence(caller, move || {
                this.upgrade().inspect(|this| this.distrust_objects());
            }));
        }
        // A task has no state, and so nothing to hand over.
        if !self.context.is_task() {
            self.handover.start(caller);
        }
    }

    /// Has the live actors read their states again after an absence of this silo. Another one may have run them meanwhile, and
    /// this one learns of its eviction only if the membership has not forgotten it.
    fn distrust_objects(&self) {
        if self.handover.has_peers() {
            self.context.policy().signature.renew();
            self.runner.distrust();
            self.table.all(|_| true).iter().for_each(|slot| slot.tell(|actor, _| actor.distrust_object()));
        }
    }

    pub(crate) fn context(&self) -> &Arc<TypeContext> {
        &self.context
    }

    pub(crate) fn runner(&self) -> &R {
        &self.runner
    }

    pub(crate) fn handover(&self) -> &Handover {
        &self.handover
    }

    pub(crate) fn watched(&self) -> &WatchLists<Slot<R>> {
        &self.watched
    }

    pub(crate) fn live_count(&self) -> usize {
        self.live_count.load(Ordering::Acquire)
    }

    pub(crate) fn find(&self, id: &str) -> Option<Arc<Slot<R>>> {
        self.table.find(id)
    }

    /// Gives an event to the actor with this id, which is added if necessary. The table is locked meanwhile, so a stop finds every
    /// actor whose event has seen that the type serves.
    pub(crate) fn tell(&self, id: &Text, event: impl FnOnce(&mut ActorOf<R>, &mut Cx<'_, R>)) {
        let new = || Slot::new(self.this.upgrade().expect("it is borrowed"), self.ring_key(id));
        let (slot, ((), aftermath)) = self.table.with(id, new, |slot| slot.apply(event));
        aftermath.finish(&slot).into_iter().for_each(R::run);
    }

    // ---- The stop ------------------------------------------------------------------------------------------------

    /// Ends all actors and hands them over. Turns that still run at the deadline are cut off, but not before `steps` have ended.
    pub(crate) async fn leave(&self, mut deadline: Instant, steps: impl Future<Output = ()>) {
        self.context.reach(Stage::Draining);
        self.runner.interrupt(&|_| true);
        self.handover.leave(deadline).await;
        // With nobody to take them, actors stay for their calls. A fifth of the time is left for their last writes.
        let last_calls = deadline - deadline.saturating_duration_since(Instant::now()) / 5;
        let mut kept = self.table.all(|_| true);
        until(last_calls, || {
            for slot in kept.extract_if(.., |slot| !slot.read(ActorOf::<R>::has_callers)) {
                slot.tell(|actor, cx| actor.leave(cx, EndReason::Stopped));
            }
            kept.is_empty() || self.handover.has_peers()
        })
        .await;
        self.context.reach(Stage::Leaving);
        self.end_all_within(&HashRanges::all(), EndReason::Stopped);
        let before = Instant::now();
        steps.await;
        deadline += before.elapsed();
        let has_left = || self.live_count() == 0 && self.handover.is_done() && !self.runner.has_stored_work();
        // Interleaved methods go on, and the new owners call this silo for their turns.
        let is_done = || has_left() && !self.runner.has_interleaved();
        if let Some(grace) = self.context.operations().attempt_policy.grace()
            && !until(deadline, is_done).await
        {
            self.runner.end_drain();
            // A thread that was given up before has had its grace.
            until(deadline + grace, || !self.runner.has_stored_work()).await;
        }
        if !until(deadline, is_done).await {
            self.context.reach(Stage::CutOff);
            until(Instant::now() + LAST_WORD, || !self.runner.has_last_word()).await;
            until(Instant::now() + LONGEST_COMMIT, || !self.runner.is_committing()).await;
            self.runner.cut_off();
            self.table.all(|_| true).iter().for_each(|slot| slot.tell(ActorOf::<R>::cut_off));
            until(Instant::now() + SHUTDOWN_GRACE, has_left).await;
        }
    }

    /// Breaks the reference cycles between the actors and their directory when the silo is gone.
    pub(crate) fn end(&self) {
        self.context.reach(Stage::Dropped);
        self.table.take_all().iter().for_each(Slot::shut_down);
        self.deadlines.alarm().end();
        self.watched.clear();
    }

    // ---- For its actors ------------------------------------------------------------------------------------------

    fn ring_key(&self, id: &Text) -> RingKey {
        (hash_actor(self.context.name(), id), id.clone())
    }

    fn right(&self, ring_key: &RingKey) -> Right {
        if self.context.has_reached(Stage::Dropped) {
            Right::Missing
        } else if self.context.is_task() {
            Right::Held
        } else if self.concessions.winner(&ring_key.1).is_some() {
            Right::Missing
        } else {
            self.handover.right(ring_key)
        }
    }

    /// Leaves an actor to the silo that has won a conflict.
    pub(crate) fn concede(&self, id: Text, winner: Text) {
        if let Some(expiry) =
            self.context.caller().and_then(|caller| self.concessions.concede(caller, id, winner))
        {
            self.context.spawn(expiry);
        }
    }

    fn count_live(&self, is_live: bool) {
        if is_live {
            self.live_count.fetch_add(1, Ordering::AcqRel);
        } else {
            self.live_count.fetch_sub(1, Ordering::AcqRel);
        }
    }

    /// Hands over or forgets an actor that has no object.
    fn actor_gone(&self, slot: &Arc<Slot<R>>) {
        self.handover.actor_ended(slot.ring_key());
        let (now, _) = self.context.times();
        self.table.remove_if(slot, || slot.read(|actor| actor.is_removable(now)));
    }
}

impl<R: Runner> Named for Slot<R> {
    fn ring_key(&self) -> &RingKey {
        Self::ring_key(self)
    }
}

impl<R: Runner> Mailboxes for Directory<R> {
    fn has_right(&self, id: &Text) -> bool {
        self.right(&self.ring_key(id)) != Right::Missing
    }

    fn can_begin_tasks(&self) -> bool {
        self.runner.can_begin_tasks()
    }

    fn late_claim(&self) -> Option<Box<dyn Send>> {
        self.runner.late_claim()
    }

    fn ping(&self, ping: oneshot::Sender<()>) {
        self.runner.ping(ping);
    }

    fn age_of(&self, id: &str) -> Option<Duration> {
        self.find(id)?.read(|actor| actor.age(self.context.times().1))
    }

    fn reload(&self, matches: &dyn Fn(&str) -> bool) {
        let slots = self.table.all(|_| true);
        slots
            .iter()
            .filter(|slot| matches(slot.id()))
            .for_each(|slot| slot.tell(|actor, _| actor.distrust_object()));
    }

    fn take_last_owner(&self, id: &str) -> Option<SiloId> {
        self.find(id)?.tell(|actor, _| actor.take_last_owner())
    }

    fn deliver(&self, request: Request, purpose: Purpose) {
        let (id, is_job) = (request.envelope().actor_id.clone(), purpose.job().is_some());
        let may_begin = |purpose: &Purpose| self.context.is_serving() && !purpose.is_outdated();
        if is_job
            && may_begin(&purpose)
            && let Some(object) = self.runner.object_of_task()
        {
            let unlisted = Slot::new(self.this.upgrade().expect("it is borrowed"), self.ring_key(&id));
            return R::run_task(unlisted, object, host::queued(request), purpose);
        }
        self.tell(&id, |actor, cx| match may_begin(&purpose) {
            true => actor.accept(cx, host::queued(request), purpose, is_job),
            false => cx.give_back(vec![Entry::Request(request, purpose)]),
        });
    }

    fn withdraw_stored(&self, id: &str) {
        if let Some(slot) = self.find(id) {
            slot.tell(|actor, cx| {
                let stored = actor.withdraw(Entry::is_stored);
                cx.give_back(stored);
            });
        }
    }

    fn let_go(&self, id: &Text) {
        self.handover.actor_ended(&self.ring_key(id));
    }

    fn watch(&self, id: &Text, seen: Option<StoredState>, rows: Rows, answer: Answer) {
        self.tell(id, |actor, cx| actor.watch(cx, seen, rows, answer));
    }
}

impl<R: Runner> Residents for Directory<R> {
    fn end_all_within(&self, ranges: &HashRanges, reason: EndReason) -> Vec<RingKey> {
        self.context.policy().signature.renew();
        let busy = self.runner.interrupt(&|id| ranges.contains(hash_actor(self.context.name(), id)));
        let there = self.table.all(|slot| ranges.contains(slot.ring_key().0));
        let leaving = there.into_iter().filter(|slot| slot.tell(|actor, cx| actor.leave(cx, reason)));
        let mut all: Vec<_> = leaving
            .map(|slot| slot.ring_key().clone())
            .chain(busy.iter().map(|id| self.ring_key(id)))
            .collect();
        all.sort_unstable();
        all.dedup();
        all
    }

    fn luggage(&self, ring_key: &RingKey) -> Option<Luggage> {
        if self.runner.runs_messages(&ring_key.1) {
            return None;
        }
        self.find(&ring_key.1).map_or(Some(Luggage::default()), |slot| slot.read(ActorOf::<R>::luggage))
    }

    fn adopt(&self, ring_key: &RingKey, from: &SiloId, luggage: Luggage, replaces: bool) {
        if luggage != Luggage::default() || self.find(&ring_key.1).is_some() {
            self.tell(&ring_key.1, |actor, cx| actor.adopt(cx, from, luggage, replaces));
        }
    }

    fn forget(&self, ring_key: &RingKey) {
        self.find(&ring_key.1).into_iter().for_each(|slot| slot.tell(|actor, cx| actor.forget(cx)));
    }

    fn resume(&self, ring_key: &RingKey, belongs_elsewhere: &dyn Fn() -> bool) -> bool {
        let has_right = self.right(ring_key) != Right::Missing;
        if !has_right && !belongs_elsewhere() {
            return false;
        }
        if let Some(slot) = self.find(&ring_key.1) {
            slot.tell(|actor, cx| actor.resume(cx, has_right));
        }
        true
    }
}

/// Waits for a condition. Returns false at the deadline.
async fn until(deadline: Instant, mut condition: impl FnMut() -> bool) -> bool {
    while !condition() {
        if Instant::now() >= deadline {
            return false;
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    true
}

/// Wakes the actors at their deadlines, until the type is dropped.
async fn wake_actors<R: Runner>(directory: Weak<Directory<R>>) {
    let Some(alarm) = directory.upgrade().map(|this| this.deadlines.alarm().clone()) else { return };
    while alarm.wait().await {
        let Some(this) = directory.upgrade() else { return };
        let (now, _) = this.context.times();
        while let Some((deadline, slot)) = this.deadlines.take_due(now) {
            slot.upgrade().into_iter().for_each(|slot| slot.wake(deadline));
        }
    }
}
