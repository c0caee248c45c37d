//! The reference model: what the events so far say about silos, turns and the store. It judges nothing; the rules do.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quark_actors::{Delivered, EndReason, Error, OnFailure};

use crate::event::{
    CallId, Cause, Effect, Event, Moment, ObjectId, OfferId, OfferKind, SiloId, TurnId, Write,
};
use crate::journals::Journals;
use crate::ledger::{Ledger, LetterId};
use crate::plan::{Feature, Numbers, Plan, Storage};
use crate::runs::{Ending, Runs, Upset, Work};
use crate::shelves::Shelves;
use crate::state::{ChangeId, Contents, State};

pub(crate) struct Model {
    storage: Storage,
    defers: bool,
    overlaps: bool,
    on_failure: OnFailure,
    attempts: Option<u32>,
    first_pause: Duration,
    max_jobs: usize,
    suspension: Duration,
    limit: Numbers,
    has_job_timeouts: bool,
    has_deploys: bool,
    /// An actor can become idle in the pause after its failures, when no hook reports that. docs/actors/reminders.md: "Timers do not keep an
    /// actor from being idle".
    has_idle_ends: bool,
    silos: BTreeMap<SiloId, Silo>,
    actors: Vec<Actor>,
    calls: BTreeMap<CallId, Call>,
    turns: BTreeMap<TurnId, Turn>,
    changes: BTreeMap<ChangeId, Change>,
    offers: BTreeMap<OfferId, Offer>,
    ledger: Ledger,
    runs: Runs,
    journals: Journals,
    /// The simulated time of the present event.
    time: Duration,
    is_split: bool,
    has_unnoticed_split: bool,
    /// The last moment at which no silo was left.
    emptied: Moment,
    /// A fault has occurred, or for a moment no silo has served.
    is_disturbed: bool,
    is_calm: bool,
}

#[derive(Default)]
pub(crate) struct Silo {
    pub(crate) name: &'static str,
    pub(crate) is_leaving: bool,
    /// No other silo served when it began to leave.
    pub(crate) was_last: bool,
    /// While it stopped, all others were stopping or gone at some time.
    pub(crate) has_been_among_the_last: bool,
    pub(crate) is_gone: bool,
    /// It ended without the time to store everything.
    pub(crate) has_crashed: bool,
    /// When the store last failed or delayed one of its operations.
    pub(crate) troubled: Moment,
    /// It has left or seen another silo join, so actors may have moved away.
    pub(crate) may_have_lost_actors: bool,
}

#[derive(Default)]
pub(crate) struct Actor {
    pub(crate) stored: Contents,
    /// The last write that gave it a record.
    pub(crate) created: Moment,
    /// Each state that the store has deleted, with the silo that asked for it.
    pub(crate) deleted: Vec<(SiloId, State)>,
    /// The states that the store has deleted or lost, and when.
    former: Vec<(Moment, State)>,
    /// The collections after each write, with its moment and the number of deletions until then.
    pub(crate) shelves: Vec<(Moment, usize, Shelves)>,
    pub(crate) ever_stored: BTreeSet<ChangeId>,
    pub(crate) writers: BTreeSet<SiloId>,
    pub(crate) objects: Vec<ObjectId>,
    pub(crate) offers: Vec<OfferId>,
    /// The tokens that replies have shown.
    pub(crate) tokens: BTreeSet<u64>,
    /// Only the weaker promises hold: the store was set back, or took a write that only a tombstone could have kept out.
    /// docs/reference/guarantees.md has the condition "a store that keeps what it has confirmed".
    pub(crate) is_weakened: bool,
    /// A write that its silo had settled as not stored has landed in a store that was set back.
    pub(crate) has_revived_write: bool,
    /// A commit [of an earlier cluster](Model::is_of_earlier_cluster) has landed after its next object began.
    pub(crate) has_dead_rival: bool,
    /// It gets only the call that deletes it.
    pub(crate) is_closing: bool,
    was_set_back: bool,
    /// A successful turn has set the timer, and only failures have ended the actor since.
    has_timer: bool,
}

impl Actor {
    /// Returns the last stored state of each life.
    pub(crate) fn stored_states(&self) -> impl Iterator<Item = &State> {
        self.stored.state.iter().chain(self.former.iter().map(|(_, state)| state))
    }

    /// Returns true if the store has had the state of an offer, or a later one. An earlier life may only look like that.
    pub(crate) fn was_stored(&self, offer: &Offer) -> bool {
        let former = self.former.iter().filter(|(until, _)| *until > offer.turn).map(|(_, state)| state);
        self.stored.state.iter().chain(former).any(|stored| stored.extends(&offer.state))
    }
}

#[derive(Default)]
pub(crate) struct Call {
    pub(crate) actor: usize,
    /// An interleaved method asks for a turn.
    pub(crate) is_for_turn: bool,
    /// `None` for the client.
    from: Option<SiloId>,
    pub(crate) made: Duration,
    pub(crate) has_run: bool,
    pub(crate) turn: Option<TurnId>,
    pub(crate) is_undelivered: bool,
    has_ended: bool,
}

pub(crate) struct Turn {
    pub(crate) actor: usize,
    pub(crate) silo: SiloId,
    pub(crate) object: ObjectId,
    pub(crate) cause: Cause,
    /// The object has ended, so the actor's present owner, on any silo, lends the state and stores the result.
    pub(crate) is_loan: bool,
    pub(crate) began_with: State,
    pub(crate) changes: Vec<ChangeId>,
    pub(crate) offers: Vec<OfferId>,
    /// The turn that the object of this `on_activate` began last.
    pub(crate) latest: TurnId,
    /// The object of this `on_activate` has answered a call.
    pub(crate) has_answered: bool,
    /// The object of this `on_activate` has begun its `on_deactivate`.
    is_deactivated: bool,
    sets_timer: bool,
    pub(crate) has_ended: bool,
}

pub(crate) struct Change {
    pub(crate) turn: TurnId,
    pub(crate) effect: Effect,
}

/// A state that a turn wants stored. It has all changes that the turn made before.
pub(crate) struct Offer {
    pub(crate) id: OfferId,
    pub(crate) turn: TurnId,
    pub(crate) state: State,
    pub(crate) kind: OfferKind,
    /// It need not be stored before its confirmation.
    pub(crate) is_deferred: bool,
    pub(crate) verdict: Verdict,
    /// When the program got the verdict; 0 before that.
    pub(crate) told: Moment,
}

/// What the program was told about an offer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Unknown,
    Confirmed,
    Denied,
}

impl Verdict {
    fn of(result: &Result<(), Error>) -> Self {
        match result {
            Ok(()) => Self::Confirmed,
            Err(error) if error.delivered() == Delivered::Unknown => Self::Unknown,
            Err(_) => Self::Denied,
        }
    }
}

impl Model {
    pub(crate) fn new(plan: &Plan) -> Self {
        Self {
            storage: plan.storage,
            defers: plan.save_every.is_some(),
            overlaps: plan.has(Feature::OverlapSaves),
            on_failure: plan.on_failure,
            attempts: plan.attempts,
            first_pause: plan.first_pause(),
            max_jobs: plan.max_jobs,
            suspension: plan.suspension(),
            limit: plan.limit,
            has_job_timeouts: plan.has(Feature::JobTimeout),
            has_deploys: plan.has(Feature::Deploy),
            has_idle_ends: plan.has(Feature::IdleEnd),
            silos: BTreeMap::new(),
            actors: (0..plan.actors).map(|_| Actor::default()).collect(),
            calls: BTreeMap::new(),
            turns: BTreeMap::new(),
            changes: BTreeMap::new(),
            offers: BTreeMap::new(),
            ledger: Ledger::default(),
            runs: Runs::default(),
            journals: Journals::default(),
            time: Duration::ZERO,
            is_split: false,
            has_unnoticed_split: false,
            emptied: 0,
            is_disturbed: false,
            is_calm: false,
        }
    }

    pub(crate) fn has_store(&self) -> bool {
        self.storage != Storage::None
    }

    pub(crate) fn has_marks(&self) -> bool {
        matches!(self.storage, Storage::Commits { .. })
    }

    /// Returns true if the type has `save_every`.
    pub(crate) fn defers(&self) -> bool {
        self.defers
    }

    /// Returns true if a turn may begin before the commit of an earlier one, and the next before its own.
    pub(crate) fn may_overlap(&self, cause: Cause) -> bool {
        match cause {
            Cause::Message(_) => true,
            Cause::Keyed => self.overlaps,
            Cause::Call(call) => self.overlaps && !self.call(call).is_for_turn,
            _ => false,
        }
    }

    /// Returns true if a state has changes that must be stored before their replies, and are not.
    pub(crate) fn is_ahead_of_store(&self, actor: usize, state: &State) -> bool {
        let is_unstored = |change| !self.actors[actor].ever_stored.contains(change);
        self.has_store() && !self.defers && state.entries.iter().any(is_unstored)
    }

    /// Returns the number of turns whose changes are stored for the first time with these contents.
    pub(crate) fn new_turns(&self, actor: usize, contents: &Contents) -> usize {
        let new = contents.entries().iter().filter(|change| !self.actors[actor].ever_stored.contains(change));
        new.map(|change| self.change(*change).turn).collect::<BTreeSet<_>>().len()
    }

    pub(crate) fn on_failure(&self) -> OnFailure {
        self.on_failure
    }

    /// Returns true if silos have only joined and stopped in order, and the store has always worked.
    pub(crate) fn is_undisturbed(&self) -> bool {
        !self.is_disturbed
    }

    /// Returns true if an `on_activate` of the actor has ended without success.
    pub(crate) fn has_failed_to_start(&self, actor: usize) -> bool {
        let has_succeeded = |id| self.offers_of_turn(id).any(|offer| offer.kind == OfferKind::Success);
        self.actors[actor].objects.iter().any(|id| self.turn(*id).has_ended && !has_succeeded(*id))
    }

    /// Returns the actors whose timer must tick again. docs/actors/reminders.md: "After a failure, an actor with timers starts again by itself,
    /// except with `on_failure="stop"`."
    pub(crate) fn awaited_timers(&self) -> impl Iterator<Item = usize> {
        let is_promised = self.is_undisturbed() && self.on_failure != OnFailure::Stop && !self.has_idle_ends;
        (0..self.actors.len()).filter(move |actor| is_promised && self.actors[*actor].has_timer)
    }

    /// Returns true if two silos may have run one actor.
    pub(crate) fn is_split(&self) -> bool {
        self.is_split
    }

    /// Returns true if the faults are over, and the silos have had the chance to learn of all that happened.
    pub(crate) fn has_settled(&self) -> bool {
        self.is_calm && !self.has_unnoticed_split
    }

    pub(crate) fn silo(&self, id: SiloId) -> &Silo {
        &self.silos[&id]
    }

    /// Returns the silos that may have the task of storing a turn.
    pub(crate) fn keepers(&self, turn: &Turn) -> impl Iterator<Item = (SiloId, &Silo)> {
        // A hasty stop ends objects without `on_deactivate`, which is all that the model sees of their end.
        let is_asked = matches!(turn.cause, Cause::Call(call) if self.call(call).is_for_turn);
        let may_be_loan = turn.is_loan || is_asked && self.is_split && self.silo(turn.silo).is_leaving;
        self.silos.iter().map(|(id, silo)| (*id, silo)).filter(move |(id, _)| may_be_loan || *id == turn.silo)
    }

    /// Returns true if a turn that begins now is that of an interleaved method whose object has ended.
    pub(crate) fn is_loan(&self, object: ObjectId, cause: Cause) -> bool {
        matches!(cause, Cause::Call(_)) && self.turn(object).is_deactivated
    }

    /// docs/reference/guarantees.md: "a silo that starts after the last one was killed does not know of it, although a commit of that one may still
    /// reach the store".
    pub(crate) fn is_of_earlier_cluster(&self, write: &Write) -> bool {
        write.sent < self.emptied && self.silo(write.silo).has_crashed
    }

    pub(crate) fn has_strangers(&self) -> bool {
        self.has_unnoticed_split
    }

    pub(crate) fn crashed_silos(&self) -> usize {
        self.silos.values().filter(|silo| silo.has_crashed).count()
    }

    pub(crate) fn has_leaving_silo(&self) -> bool {
        self.silos.values().any(|silo| silo.is_leaving && !silo.is_gone)
    }

    /// Returns the number of failures after which a message or a job is given up.
    pub(crate) fn attempts(&self) -> Option<usize> {
        self.attempts.map(|attempts| attempts as usize)
    }

    pub(crate) fn first_pause(&self) -> Duration {
        self.first_pause
    }

    /// See [`Plan::suspension`].
    pub(crate) fn suspension(&self) -> Duration {
        self.suspension
    }

    pub(crate) fn max_jobs(&self) -> usize {
        self.max_jobs
    }

    /// Returns true for a job that was cancelled or has refused, so that it runs only up to its steps with an undo.
    pub(crate) fn has_verdict(&self, job: LetterId) -> bool {
        self.ledger.letters[&job].cancelled.is_some()
            || self.runs.count(Work::Job(job), &[Ending::Refused]) > 0
    }

    /// The commit of `delete()` fails while a job has undos. Returns true if one has had some at this time, or later.
    pub(crate) fn may_refuse_deletion(&self, actor: usize, since: Duration) -> bool {
        self.journals.all_steps().any(|(job, step)| {
            let job = &self.ledger.letters[&job];
            job.to == actor
                && step.reached.is_some()
                && step.plan.undo.is_some()
                && job.departure.is_none_or(|left| left.time >= since)
        })
    }

    pub(crate) fn limit(&self) -> Numbers {
        self.limit
    }

    pub(crate) fn has_job_timeouts(&self) -> bool {
        self.has_job_timeouts
    }

    /// Returns true if silos differ in the steps of a job.
    pub(crate) fn has_deploys(&self) -> bool {
        self.has_deploys
    }

    pub(crate) fn journals(&self) -> &Journals {
        &self.journals
    }

    pub(crate) fn time(&self) -> Duration {
        self.time
    }

    pub(crate) fn set_time(&mut self, time: Duration) {
        self.time = time;
    }

    pub(crate) fn runs(&self) -> &Runs {
        &self.runs
    }

    /// Returns true if the stored claim of a job is that of this silo.
    pub(crate) fn holds(&self, job: LetterId, silo: SiloId) -> bool {
        let claim = self.ledger.waiting().find(|it| it.letter == job).and_then(|job| job.claim.as_ref());
        claim.is_some_and(|claim| claim.silo == self.silo(silo).name)
    }

    pub(crate) fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    pub(crate) fn actors(&self) -> &[Actor] {
        &self.actors
    }

    pub(crate) fn actor(&self, id: usize) -> &Actor {
        &self.actors[id]
    }

    pub(crate) fn call(&self, id: CallId) -> &Call {
        &self.calls[&id]
    }

    /// Returns the calls for whose results somebody still waits.
    pub(crate) fn open_calls(&self) -> impl Iterator<Item = CallId> {
        let is_open = |call: &Call| !call.has_ended && call.from.is_none_or(|silo| !self.silo(silo).is_gone);
        self.calls.iter().filter(move |(_, call)| is_open(call)).map(|(id, _)| *id)
    }

    pub(crate) fn turn(&self, id: TurnId) -> &Turn {
        &self.turns[&id]
    }

    pub(crate) fn change(&self, id: ChangeId) -> &Change {
        &self.changes[&id]
    }

    pub(crate) fn offers_of_actor(&self, actor: usize) -> impl DoubleEndedIterator<Item = &Offer> {
        self.actors[actor].offers.iter().map(|id| &self.offers[id])
    }

    pub(crate) fn offers_of_turn(&self, turn: TurnId) -> impl DoubleEndedIterator<Item = &Offer> {
        self.turns[&turn].offers.iter().map(|id| &self.offers[id])
    }

    /// Returns the offers to store a change that were not denied.
    pub(crate) fn offers_of_change(&self, change: ChangeId) -> impl Iterator<Item = &Offer> {
        let offers = self.offers_of_turn(self.changes[&change].turn);
        offers.filter(move |it| {
            it.id > change && it.kind != OfferKind::Deletion && it.verdict != Verdict::Denied
        })
    }

    /// Returns the offers to delete an actor that were not denied.
    pub(crate) fn deletions(&self, actor: usize) -> impl Iterator<Item = &Offer> {
        self.offers_of_actor(actor)
            .filter(|it| it.kind == OfferKind::Deletion && it.verdict != Verdict::Denied)
    }

    /// Returns the offer about which the event tells the program, and what it tells.
    pub(crate) fn verdict(&self, event: &Event) -> Option<(&Offer, Verdict)> {
        match event {
            Event::Saved { offer, result } => Some((&self.offers[offer], Verdict::of(result))),
            Event::Replied { call, result } => {
                let last = self.offers_of_turn(self.calls[call].turn?).next_back()?;
                (last.kind != OfferKind::Save).then(|| (last, Verdict::of(result)))
            }
            Event::Answered { result: Ok(turn), .. } if !self.ledger.refusals.contains(turn) => {
                Some((self.offers_of_turn(*turn).next_back()?, Verdict::Confirmed))
            }
            _ => None,
        }
    }

    /// Returns true if the full promises hold for the actor, also after this write.
    pub(crate) fn is_guarded(&self, write: &Write) -> bool {
        let actor = &self.actors[write.actor];
        let creates = actor.stored.state.is_none() && write.after.state.is_some();
        let needs_mark = creates && (write.is_late || self.is_split);
        !actor.is_weakened && (self.has_marks() || !needs_mark)
    }

    pub(crate) fn apply(&mut self, now: Moment, event: &Event) {
        if let Some((id, verdict)) = self.verdict(event).map(|(offer, verdict)| (offer.id, verdict)) {
            let offer = known(&mut self.offers, id);
            (offer.verdict, offer.told) = (verdict, now);
        }
        let mut journals = std::mem::take(&mut self.journals);
        journals.apply(self, now, event);
        self.journals = journals;
        self.ledger.apply(now, self.time, event);
        self.runs.apply(now, self.time, event, |silo| !self.silos[&silo].is_gone);
        self.is_disturbed |= matches!(
            event,
            Event::Gone { is_clean: false, .. }
                | Event::Split { .. }
                | Event::Troubled { .. }
                | Event::SetBack { .. }
        );
        match event {
            Event::Joined { name, .. } => {
                self.silos.values_mut().for_each(|silo| silo.may_have_lost_actors = true);
                self.silos.insert(now, Silo { name, ..Silo::default() });
            }
            Event::Leaves { silo } => {
                let is_last = self.silos.iter().all(|(id, it)| id == silo || it.is_leaving || it.is_gone);
                let silo = known(&mut self.silos, *silo);
                (silo.is_leaving, silo.was_last) = (true, is_last);
                silo.may_have_lost_actors |= !self.is_calm;
                self.is_disturbed |= self.silos.values().all(|silo| silo.is_leaving);
                self.note_last_silos();
            }
            Event::Gone { silo, is_clean } => {
                let silo = known(&mut self.silos, *silo);
                (silo.is_gone, silo.has_crashed) = (true, !is_clean);
                if self.silos.values().all(|silo| silo.is_gone) {
                    self.emptied = now;
                }
                self.note_last_silos();
            }
            Event::Split { is_unnoticed } => {
                self.is_split = true;
                self.has_unnoticed_split |= is_unnoticed;
            }
            Event::Troubled { silo, .. } => known(&mut self.silos, *silo).troubled = now,
            // Without a fault, a conflict is Quark's own doing, and excuses nothing.
            Event::TurnedDown { actor } if self.is_disturbed || self.runs.has_unsure_clocks() => {
                self.runs.upset(Upset::Conflict(*actor), self.time);
            }
            Event::Closing { actor } => self.actors[*actor].is_closing = true,
            Event::SetBack { actor, to } => {
                let actor = &mut self.actors[*actor];
                let lost = std::mem::replace(&mut actor.stored, to.clone()).state;
                actor.former.extend(lost.map(|state| (now, state)));
                (actor.is_weakened, actor.was_set_back) = (true, true);
            }
            Event::Calm => self.is_calm = true,
            &Event::Called { actor, from, is_for_turn } => {
                self.calls.insert(now, Call { actor, is_for_turn, from, made: self.time, ..Call::default() });
            }
            Event::Replied { call, result } => {
                let call = known(&mut self.calls, *call);
                call.has_ended = true;
                call.is_undelivered = result.as_ref().is_err_and(|error| error.delivered() == Delivered::No);
            }
            Event::Shown { actor, object, state } => {
                self.actors[*actor].tokens.insert(state.token);
                known(&mut self.turns, *object).has_answered = true;
            }
            &Event::Began { actor, silo, object, cause, ref state } => {
                let turn = Turn {
                    actor,
                    silo,
                    object,
                    cause,
                    is_loan: self.is_loan(object, cause),
                    began_with: state.clone(),
                    changes: Vec::new(),
                    offers: Vec::new(),
                    latest: now,
                    has_answered: false,
                    is_deactivated: false,
                    sets_timer: false,
                    has_ended: false,
                };
                self.begin(now, turn);
            }
            Event::Looked { call, .. } => known(&mut self.calls, *call).has_run = true,
            Event::Changed { turn, effect } => {
                known(&mut self.turns, *turn).changes.push(now);
                self.changes.insert(now, Change { turn: *turn, effect: effect.clone() });
            }
            Event::Timed { turn, is_set } => {
                let turn = known(&mut self.turns, *turn);
                turn.sets_timer = *is_set;
                self.actors[turn.actor].has_timer &= is_set;
            }
            Event::Offered { turn, state, kind } => self.offer(now, *turn, state.clone(), *kind),
            Event::Ended { turn } => known(&mut self.turns, *turn).has_ended = true,
            Event::Written(write) => self.write(now, write),
            _ => {}
        }
    }

    fn begin(&mut self, id: TurnId, turn: Turn) {
        match turn.cause {
            Cause::Activation => {
                let actor = &mut self.actors[turn.actor];
                // A move ends the timers, also if the object has failed just before.
                actor.has_timer &= actor.objects.last().is_none_or(|last| self.turns[last].silo == turn.silo);
                actor.objects.push(id);
            }
            Cause::Call(call) => {
                let call = known(&mut self.calls, call);
                (call.has_run, call.turn) = (true, Some(id));
            }
            Cause::Deactivation(reason) => {
                known(&mut self.turns, turn.object).is_deactivated = true;
                self.actors[turn.actor].has_timer &= reason == EndReason::Failed;
            }
            _ => {}
        }
        let object = turn.object;
        self.turns.insert(id, turn);
        known(&mut self.turns, object).latest = id;
    }

    fn offer(&mut self, id: OfferId, turn_id: TurnId, state: State, kind: OfferKind) {
        let turn = known(&mut self.turns, turn_id);
        let mut new_changes = turn.changes.iter().filter(|change| Some(*change) > turn.offers.last());
        let may_be_state_only = |effect: &Effect| {
            use Effect::{Clears, Entry, Removes, Signals, Trims};
            matches!(effect, Entry | Signals { .. } | Trims { .. } | Removes { .. } | Clears)
        };
        let has_rows = new_changes.any(|change| !may_be_state_only(&self.changes[change].effect));
        let mut is_deferred = self.defers && kind == OfferKind::Success && !has_rows;
        let mut verdict = Verdict::Unknown;
        // Nobody is told about the last hook, but the program counts on it.
        if matches!(turn.cause, Cause::Deactivation(reason) if reason != EndReason::Failed)
            && kind == OfferKind::Success
            && state != turn.began_with
            && !self.silos[&turn.silo].is_gone
        {
            (is_deferred, verdict) = (true, Verdict::Confirmed);
        }
        let is_last_hook = matches!(turn.cause, Cause::Deactivation(_));
        let has_timer = &mut self.actors[turn.actor].has_timer;
        *has_timer |= turn.sets_timer && kind == OfferKind::Success && !is_last_hook;
        *has_timer &= kind != OfferKind::Deletion;
        if kind == OfferKind::Deletion {
            self.runs.upset(Upset::Deletion(turn.actor), self.time);
        }
        turn.offers.push(id);
        self.actors[turn.actor].offers.push(id);
        self.offers.insert(id, Offer { id, turn: turn_id, state, kind, is_deferred, verdict, told: 0 });
    }

    fn note_last_silos(&mut self) {
        if self.silos.values().all(|silo| silo.is_leaving || silo.is_gone) {
            self.silos.values_mut().for_each(|silo| silo.has_been_among_the_last |= !silo.is_gone);
        }
    }

    fn write(&mut self, now: Moment, write: &Write) {
        let (is_guarded, is_of_earlier_cluster) = (self.is_guarded(write), self.is_of_earlier_cluster(write));
        let actor = &mut self.actors[write.actor];
        actor.has_dead_rival |=
            is_of_earlier_cluster && actor.objects.iter().any(|object| *object > self.emptied);
        actor.is_weakened = !is_guarded;
        actor.has_revived_write |= write.is_late && actor.was_set_back;
        actor.writers.insert(write.silo);
        actor.ever_stored.extend(write.after.changes());
        match (std::mem::replace(&mut actor.stored, write.after.clone()).state, &write.after.state) {
            (Some(before), None) => {
                actor.former.push((now, before.clone()));
                actor.deleted.push((write.silo, before));
            }
            (None, Some(_)) => actor.created = now,
            _ => {}
        }
        actor.shelves.push((now, actor.deleted.len(), write.shelves.clone()));
    }
}

fn known<T>(things: &mut BTreeMap<Moment, T>, id: Moment) -> &mut T {
    things.get_mut(&id).expect("an earlier event has begun it")
}
