//! Rules about how often and when the methods of messages, jobs, reminders and calls with a key run.

use std::mem::discriminant;
use std::time::Duration;

use quark_actors::storage::queues::Queue;

use crate::event::{Cause, Effect, Event, OfferKind, SiloId};
use crate::ledger::{Author, Departure, LetterId};
use crate::model::{Model, Offer, Verdict};
use crate::plan::millis;
use crate::runs::{Ending, MethodRun, Upset, Work};

/// The share of a policy's pause that jitter leaves.
pub(super) const SHORTEST_SHARE: f64 = 0.8;
/// The way to the store and back, by which a silo may also be wrong about the store's time.
pub(super) const ROUND_TRIP: Duration = millis(50);
/// So often may one message be repeated while a new one waits and no new one runs.
const RETRIES_AHEAD: usize = 3;

/// The beginning of a run on a silo that lives.
#[derive(Clone, Copy)]
pub(super) struct Start<'a> {
    pub(super) model: &'a Model,
    pub(super) work: Work,
    pub(super) actor: usize,
    pub(super) silo: SiloId,
}

impl<'a> Start<'a> {
    pub(super) fn of(model: &'a Model, event: &Event) -> Option<Self> {
        let &Event::RunBegan { work, actor, silo, .. } = event else { return None };
        (!model.silo(silo).is_gone).then_some(Self { model, work, actor, silo })
    }

    pub(super) fn previous(self) -> Option<&'a MethodRun> {
        self.model.runs().of(self.work).next_back()
    }

    fn letter(self) -> Option<LetterId> {
        match self.work {
            Work::Message(letter) | Work::Job(letter) => Some(letter),
            Work::Thread(_) | Work::Keyed(_) | Work::Reminder { .. } => None,
        }
    }

    /// Returns true for a job that must run up to a step with an undo however it is to end, or that is replayed to clean up.
    fn must_settle(self) -> bool {
        let (Work::Job(job), journals) = (self.work, self.model.journals()) else { return false };
        let has_steps = || journals.all_steps().any(|(of, step)| of == job && step.reached.is_some());
        journals.is_unsettled(job) || self.model.ledger().letters[&job].cancelled.is_some() && has_steps()
    }

    fn is_job(self) -> bool {
        matches!(self.work, Work::Job(_) | Work::Thread(_))
    }

    pub(super) fn has_seen(self, since: Duration, is_it: impl Fn(Upset) -> bool) -> bool {
        self.model.runs().upsets_since(since).any(is_it)
    }

    /// Returns true if this silo may have got the actor without a hand-over from `other`. docs/reference/guarantees.md: actors "run in one place
    /// at a time" if "silos join, leave or restart as planned, and see each other. Another silo runs the type".
    pub(super) fn may_be_rival_of(self, other: SiloId, since: Duration) -> bool {
        let is_third_crash = |upset| matches!(upset, Upset::Crash(silo) if silo != other);
        self.model.is_split()
            || self.silo != other && (self.model.silo(other).was_last || self.has_seen(since, is_third_crash))
    }

    /// docs/actors/messages.md: "After a crash a method may run again".
    pub(super) fn follows_crash_or_split(self, earlier: &MethodRun) -> bool {
        self.model.silo(earlier.silo).has_crashed || self.may_be_rival_of(earlier.silo, earlier.began)
    }

    /// docs/actors/messages.md: "Several that wait may be stored together, and all run again if that fails." docs/actors/state.md: "If a save fails, so
    /// do all turns that have built on it … Quark repeats messages and calls with a key."
    pub(super) fn follows_trouble(self, other: SiloId, since: Duration) -> bool {
        self.has_seen(since, |upset| match upset {
            Upset::TroubledRead(silo) => silo == self.silo || silo == other,
            Upset::TroubledWrite(actor) | Upset::Conflict(actor) => actor == self.actor,
            Upset::ClockJump => true,
            Upset::Deletion(actor) => actor == self.actor && self.model.may_refuse_deletion(actor, since),
            Upset::Crash(_) | Upset::NewView => false,
        })
    }

    fn follows_fault(self, earlier: &MethodRun) -> bool {
        self.follows_crash_or_split(earlier)
            || self.follows_trouble(earlier.silo, earlier.began)
            // docs/reference/guarantees.md has the condition that "the store keeps what it has confirmed".
            || self.model.actor(self.actor).is_weakened
    }

    fn may_have_moved(self, earlier: &MethodRun) -> bool {
        self.silo != earlier.silo
            || self.model.has_leaving_silo()
            || self.has_seen(earlier.began, |upset| upset == Upset::NewView)
    }

    /// dev/ENGINE.md: "While the last silos of a type stop, calls find no silo, so a failure at that time does not count".
    pub(super) fn may_follow_last_stop(self, earlier: &MethodRun) -> bool {
        let silo = self.model.silo(earlier.silo);
        silo.is_leaving && self.silo != earlier.silo && silo.has_been_among_the_last
    }

    /// dev/ENGINE.md: "A cancellation, `delete()`, a suspension, a move and a stop interrupt the code of a job". But "a move or a stop lets a `def` job
    /// that has begun no step run to its end".
    fn may_follow_cancellation(self, earlier: &MethodRun) -> bool {
        let is_deletion = |upset| upset == Upset::Deletion(self.actor);
        matches!(self.work, Work::Job(_))
            && (self.may_have_moved(earlier) || self.has_seen(earlier.began, is_deletion))
    }
}

pub(super) fn once_without_an_excuse(model: &Model, event: &Event) -> Option<String> {
    let start = Start::of(model, event)?;
    let previous = start.previous()?;
    let is_excused = match previous.ending {
        Some(Ending::Failed | Ending::Interrupted | Ending::RetryLater(_)) => true,
        // A run that has only waited for 10 s is suspended.
        Some(Ending::Cancelled) if model.journals().was_suspended(previous.id) => true,
        Some(Ending::Cancelled) => start.may_follow_cancellation(previous) || start.follows_fault(previous),
        // Other rules are about these.
        _ if start.is_job() => true,
        _ => start.follows_fault(previous),
    };
    (!is_excused).then(|| format!("it follows {previous:?}"))
}

pub(super) fn an_ended_job_stays_ended(model: &Model, event: &Event) -> Option<String> {
    let start = Start::of(model, event).filter(|start| start.is_job())?;
    let ended =
        start.previous().filter(|run| matches!(run.ending, Some(Ending::Returned | Ending::Refused)))?;
    if ended.ending == Some(Ending::Refused) && start.must_settle() {
        return None;
    }
    // Only its own silo knows of an end that the store has not taken.
    let is_unknown_here = start.follows_trouble(ended.silo, ended.began) && start.may_have_moved(ended);
    (!start.follows_crash_or_split(ended) && !is_unknown_here).then(|| format!("it follows {ended:?}"))
}

pub(super) fn one_job_at_a_time(model: &Model, event: &Event) -> Option<String> {
    let start = Start::of(model, event).filter(|start| start.is_job())?;
    let mut jobs = model
        .runs()
        .all()
        .filter(|run| run.actor == start.actor && discriminant(&run.work) == discriminant(&start.work));
    let other = jobs.find(|run| run.ending.is_none() && !start.follows_crash_or_split(run))?;
    Some(format!("it runs beside {other:?}"))
}

/// Returns how the letter of a run has left its queue, or how its actor has dismissed it.
fn departure(start: Start<'_>) -> Option<&Departure> {
    let letter = &start.model.ledger().letters[&start.letter()?];
    letter.dismissed.as_ref().filter(|_| !start.must_settle()).or(letter.departure.as_ref())
}

pub(super) fn not_after_its_queue(model: &Model, event: &Event) -> Option<String> {
    let start = Start::of(model, event)?;
    if !model.ledger().letters[&start.letter()?].was_queued() {
        return Some("it is not stored".into());
    }
    let left = departure(start)?;
    // A job that is dropped may begin until its silo has the store's answer.
    let may_be_unheard = start.is_job() && start.silo == left.silo && model.time() <= left.time + ROUND_TRIP;
    let is_excused = left.is_late
        || may_be_unheard
        || start.may_be_rival_of(left.silo, left.time)
        || start.follows_trouble(left.silo, left.time);
    (!is_excused).then(|| format!("{left:?}"))
}

pub(super) fn no_job_after_its_cancellation(model: &Model, event: &Event) -> Option<String> {
    let start = Start::of(model, event).filter(|start| start.is_job() && !start.must_settle())?;
    let cancelled = model.ledger().letters[&start.letter()?].cancelled.as_ref();
    let left = cancelled.or(departure(start)).filter(|left| !start.may_be_rival_of(left.silo, left.time))?;
    let drops_jobs = |offer: &Offer| {
        let mut changes = model.turn(offer.turn).changes.iter().filter(|change| **change < offer.id);
        offer.kind == OfferKind::Deletion || changes.any(|id| model.change(*id).effect == Effect::CancelsJobs)
    };
    let answered = model.offers_of_actor(start.actor).find(|offer| {
        offer.verdict == Verdict::Confirmed
            && (offer.id..offer.told).contains(&left.moment)
            && drops_jobs(offer)
    })?;
    Some(format!("offer {} has dropped it at {}", answered.id, left.moment))
}

pub(super) fn jobs_wait_for_earlier_letters(model: &Model, event: &Event) -> Option<String> {
    let Start { work: Work::Job(job), actor, .. } = Start::of(model, event)? else { return None };
    let sender = |letter| match model.ledger().letters[&letter].author {
        Author::Turn(turn) => Some(model.turn(turn).actor),
        Author::Outside | Author::InsteadOf(_) | Author::Ending(_) | Author::Parent(_) => None,
    };
    // A job that was dropped is the matter of other rules.
    let own = sender(job).filter(|_| model.ledger().letters[&job].departure.is_none())?;
    let mut waiting = model.ledger().waiting();
    let earlier =
        waiting.find(|it| it.actor == actor && it.letter < job && sender(it.letter) == Some(own))?;
    Some(format!("{earlier:?} was sent before"))
}

pub(super) fn pauses_are_kept(model: &Model, event: &Event) -> Option<String> {
    let start = Start::of(model, event)?;
    let previous = start.previous()?;
    let pause = match previous.ending? {
        Ending::RetryLater(pause) => pause,
        ending if ending == Ending::Failed && start.letter().is_some() || previous.has_failed_save => {
            model.first_pause().mul_f64(SHORTEST_SHARE)
        }
        _ => return None,
    };
    let is_troubled = start.follows_trouble(previous.silo, previous.began);
    // A pause that is not stored is known only to the silo that has begun it.
    let may_be_forgotten = match start.work {
        Work::Reminder { .. } => start.may_have_moved(previous) || start.follows_fault(previous),
        _ => {
            is_troubled && (start.may_have_moved(previous) || previous.is_ahead && !previous.has_failed_save)
        }
    };
    let is_excused = may_be_forgotten
        || previous.ending == Some(Ending::Failed) && start.may_follow_last_stop(previous)
        || start.follows_crash_or_split(previous)
        || start.may_follow_cancellation(previous)
        || model.runs().has_unsure_clocks();
    (model.time() + ROUND_TRIP < previous.ended + pause && !is_excused)
        .then(|| format!("less than {pause:?} after {previous:?}"))
}

pub(super) fn no_attempt_beyond_the_last(model: &Model, event: &Event) -> Option<String> {
    let start = Start::of(model, event).filter(|start| start.letter().is_some() && !start.must_settle())?;
    let counts = |run: &&MethodRun| {
        run.ending == Some(Ending::Failed)
            // "A job's count starts over when it completes a step or is suspended."
            && !start.letter().is_some_and(|letter| model.journals().has_progressed_since(letter, run.id))
            && !start.follows_fault(run)
            && !start.may_follow_cancellation(run)
            && !start.may_follow_last_stop(run)
    };
    let failures = model.runs().of(start.work).filter(counts).count();
    (failures >= model.attempts()?).then(|| format!("it has failed {failures} times"))
}

pub(super) fn retries_let_new_messages_pass(model: &Model, event: &Event) -> Option<String> {
    let start = Start::of(model, event).filter(|start| matches!(start.work, Work::Message(_)))?;
    let (ledger, runs) = (model.ledger(), model.runs());
    start.previous()?;
    let is_new = |run: &MethodRun| runs.of(run.work).next().is_some_and(|first| first.id == run.id);
    let mut messages =
        runs.all().filter(|run| run.actor == start.actor && matches!(run.work, Work::Message(_)));
    let last_new = messages.rfind(|run| is_new(run))?.id;
    let first_retry = runs.of(start.work).rev().take_while(|run| run.id > last_new).nth(RETRIES_AHEAD - 1)?;
    let starved = ledger.waiting().find(|queued| {
        let letter = &ledger.letters[&queued.letter];
        queued.actor == start.actor
            && queued.queue != Queue::JOBS
            && queued.is_untried
            && !letter.is_job
            && letter.turns.is_empty()
            && letter.first_since.is_some_and(|since| since < first_retry.id)
    })?;
    (!start.follows_fault(first_retry))
        .then(|| format!("{starved:?} has waited since before {first_retry:?}"))
}

pub(super) fn nothing_old_starts_a_deleted_actor(model: &Model, event: &Event) -> Option<String> {
    let &Event::Began { actor: id, silo, cause: Cause::Activation, .. } = event else { return None };
    // The tasks of a silo that was dropped go on, unlike those of a killed process.
    if model.silo(silo).is_gone {
        return None;
    }
    let actor = model.actor(id);
    (actor.is_closing && !actor.is_weakened && actor.stored.state.is_none()).then(|| "it starts again".into())
}
