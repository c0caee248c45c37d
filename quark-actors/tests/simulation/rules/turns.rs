//! Rules about when methods run, and which state they see.

use quark_actors::{Delivered, EndReason};

use super::replies::may_be_lost;
use crate::event::{Cause, Event, ObjectId, OfferKind, SiloId};
use crate::model::{Model, Verdict};
use crate::state::State;

/// The start of a method or hook on a silo that still runs.
struct Start<'a> {
    actor: usize,
    silo: SiloId,
    object: ObjectId,
    /// `None` for an interleaved method.
    cause: Option<Cause>,
    is_loan: bool,
    state: &'a State,
}

fn start<'a>(model: &Model, event: &'a Event) -> Option<Start<'a>> {
    let start = match *event {
        Event::Began { actor, silo, object, cause, ref state } => {
            Start { actor, silo, object, cause: Some(cause), is_loan: model.is_loan(object, cause), state }
        }
        Event::Looked { actor, object, ref state, .. } => {
            Start { actor, silo: model.turn(object).silo, object, cause: None, is_loan: false, state }
        }
        _ => return None,
    };
    // After a deletion, the last hook sees what the deleting turn has left.
    let is_deleted = start.cause == Some(Cause::Deactivation(EndReason::Deleted));
    (!model.silo(start.silo).is_gone && !is_deleted).then_some(start)
}

pub(super) fn one_at_a_time(model: &Model, event: &Event) -> Option<String> {
    let Event::Began { object, cause, .. } = event else { return None };
    let latest = (*cause != Cause::Activation).then(|| model.turn(*object).latest)?;
    (!model.turn(latest).has_ended).then(|| format!("turn {latest} still runs"))
}

pub(super) fn at_most_once(model: &Model, event: &Event) -> Option<String> {
    match event {
        Event::Began { cause: Cause::Call(call), .. } | Event::Looked { call, .. } => {
            let call = model.call(*call);
            (call.has_run || call.is_undelivered).then(|| "it has run, or was reported as undelivered".into())
        }
        Event::Replied { call, result: Err(error) } if error.delivered() == Delivered::No => {
            model.call(*call).has_run.then(|| "it has run".into())
        }
        _ => None,
    }
}

pub(super) fn every_call_ends(model: &Model, event: &Event) -> Option<String> {
    let Event::Calm = event else { return None };
    model.open_calls().next().map(|call| format!("call {call} has no result"))
}

pub(super) fn nothing_of_failed_turns(model: &Model, event: &Event) -> Option<String> {
    let Start { actor, object, cause, state, .. } = start(model, event)?;
    let is_stored_first = model.has_store() && !model.defers();
    // Its commit may even have failed since this turn was begun. Then this one fails, too.
    let is_overlapped = |change: usize| {
        let id = model.change(change).turn;
        let (earlier, mut offers) = (model.turn(id), model.offers_of_turn(id));
        cause.is_some_and(|cause| model.may_overlap(cause))
            && model.may_overlap(earlier.cause)
            && earlier.object == object
            && offers.any(|offer| offer.kind == OfferKind::Success)
    };
    let is_good = |change: &usize| {
        model.actor(actor).ever_stored.contains(change)
            || (!is_stored_first && model.offers_of_change(*change).next().is_some())
            || is_overlapped(*change)
    };
    state.entries.iter().find(|change| !is_good(change)).map(|change| format!("change {change}"))
}

pub(super) fn no_lost_update(model: &Model, event: &Event) -> Option<String> {
    let Start { actor, object, cause, state, is_loan, .. } = start(model, event)?;
    // With `save_every`, the copy of an interleaved method may be behind.
    if model.actor(actor).is_weakened || (cause.is_none() && model.defers()) {
        return None;
    }
    let sees_other_objects = model.has_store() && !model.is_split();
    let mut missing = model.offers_of_actor(actor).filter(|offer| {
        let turn = model.turn(offer.turn);
        let is_own = turn.object == object && !turn.is_loan && !is_loan;
        let is_promised = match model.has_store() {
            true => offer.verdict == Verdict::Confirmed && (is_own || sees_other_objects),
            // The changes of the last hook do not count if a loan has outdated its object.
            false if matches!(turn.cause, Cause::Deactivation(_)) => false,
            false => is_own && offer.kind == OfferKind::Success && offer.verdict != Verdict::Denied,
        };
        // docs/reference/guarantees.md: a commit can "reach the store after its successor has started". That start fails, and its last hook has what
        // it has read. The start itself was checked against what was stored by then.
        let has_overtaken_start = matches!(cause, Some(Cause::Deactivation(EndReason::Failed)))
            && !model.turn(object).has_answered
            && offer.is_deferred
            && !is_own;
        is_promised && !state.extends(&offer.state) && !may_be_lost(model, offer) && !has_overtaken_start
    });
    missing.next().map(|offer| format!("it lacks offer {}: {:?}", offer.id, offer.state))
}

pub(super) fn activation_is_stored(model: &Model, event: &Event) -> Option<String> {
    let Start { actor, object, cause, state, is_loan, .. } = start(model, event)?;
    if is_loan || matches!(cause, Some(Cause::Activation | Cause::Deactivation(_))) {
        return None;
    }
    let is_stored = |change| !model.has_store() || model.actor(actor).ever_stored.contains(change);
    let mut changes = model.turn(object).changes.iter();
    let missing = changes.find(|change| !is_stored(*change) || !state.entries.contains(change))?;
    Some(format!("change {missing} is not stored, or not seen"))
}

pub(super) fn agree_with_the_store(model: &Model, event: &Event) -> Option<String> {
    let Start { actor, state, .. } = start(model, event)?;
    let actor = model.actor(actor);
    if !model.has_settled() || actor.is_weakened {
        return None;
    }
    let agrees = match &actor.stored.state {
        Some(stored) => state.extends(stored),
        None => !actor.stored_states().any(|old| old.shares_generation_with(state)),
    };
    (!agrees).then(|| format!("the store has {:?}", actor.stored.state))
}
