//! Rules about what a reply promises.

use quark_actors::ErrorKind;

use crate::event::{Cause, Event, OfferKind};
use crate::model::{Model, Offer, Verdict};

pub(super) fn answered_is_stored(model: &Model, event: &Event) -> Option<String> {
    let (offer, Verdict::Confirmed) = model.verdict(event).filter(|_| model.has_store())? else {
        return None;
    };
    let turn = model.turn(offer.turn);
    let actor = model.actor(turn.actor);
    if offer.kind == OfferKind::Deletion {
        let is_checkable = !actor.is_weakened && (model.has_marks() || !model.is_split());
        let kept = actor.stored.state.as_ref().filter(|_| actor.created < offer.turn && is_checkable)?;
        return Some(format!("{kept:?} is not deleted"));
    }
    if offer.is_deferred || is_read(model, offer) {
        return None;
    }
    let has_all = turn.changes.iter().all(|change| actor.ever_stored.contains(change));
    // A reminder alone needs some record, but not the state that its turn saw.
    let has_state = offer.state == turn.began_with || actor.was_stored(offer);
    (!has_all || !has_state).then(|| format!("offer {}, but the store has {:?}", offer.id, actor.stored))
}

/// Reads, refusals and a method's own errors tell of the state, too.
pub(super) fn answers_rest_on_the_store(model: &Model, event: &Event) -> Option<String> {
    let turn = match event {
        Event::Replied { result: Err(error), .. }
            if error.kind() != ErrorKind::HandlerFailed || error.message().contains(" took ") =>
        {
            return None;
        }
        Event::Replied { call, .. } => model.turn(model.call(*call).turn?),
        Event::Answered { result: Ok(turn), .. } => model.turn(*turn),
        _ => return None,
    };
    model
        .is_ahead_of_store(turn.actor, &turn.began_with)
        .then(|| format!("it has seen {:?}", turn.began_with))
}

pub(super) fn deferred_is_stored(model: &Model, event: &Event) -> Option<String> {
    if *event != Event::Finished || !model.has_store() {
        return None;
    }
    let mut actors = model.actors().iter().enumerate().filter(|(_, actor)| !actor.is_weakened);
    actors.find_map(|(id, actor)| {
        let mut deferred =
            model.offers_of_actor(id).filter(|it| it.is_deferred && it.verdict == Verdict::Confirmed);
        let lost = deferred.find(|offer| !actor.was_stored(offer) && !may_be_lost(model, offer))?;
        Some(format!("offer {} is lost: {:?}", lost.id, lost.state))
    })
}

/// Returns true if later turns and the store may lack the state of a confirmed offer.
pub(super) fn may_be_lost(model: &Model, offer: &Offer) -> bool {
    let turn = model.turn(offer.turn);
    let actor = model.actor(turn.actor);
    let is_deleted = model.deletions(turn.actor).any(|deletion| deletion.id >= offer.id);
    // docs/reference/guarantees.md: "The one that saves later loses its changes since its last save".
    let has_rival =
        model.is_split() && actor.writers.iter().any(|writer| turn.is_loan || *writer != turn.silo);
    let is_hook = matches!(turn.cause, Cause::Deactivation(_));
    // docs/actors/state.md: "A crash loses the changes since the last save", and "If the store is away, they are stored later, unless the
    // actor leaves its silo."
    let could_not_store = model.keepers(turn).any(|(_, silo)| {
        silo.has_crashed || (silo.troubled > turn.object && (silo.may_have_lost_actors || is_hook))
    });
    let is_unsaved = offer.is_deferred && !actor.was_stored(offer);
    let has_dead_rival = offer.is_deferred && actor.has_dead_rival;
    is_deleted || is_read(model, offer) || has_dead_rival || (is_unsaved && (has_rival || could_not_store))
}

fn is_read(model: &Model, offer: &Offer) -> bool {
    let turn = model.turn(offer.turn);
    turn.changes.is_empty() && offer.state == turn.began_with
}

pub(super) fn tokens_stay(model: &Model, event: &Event) -> Option<String> {
    let Event::Shown { actor, state, .. } = event else { return None };
    let token = Some(state.token).filter(|token| *token != 0)?;
    let mut others = model.actors().iter().enumerate().filter(|(other, _)| other != actor);
    if let Some((other, _)) = others.find(|(_, other)| other.tokens.contains(&token)) {
        return Some(format!("actor {other} has shown it, too"));
    }
    let is_stored = model.actor(*actor).stored_states().any(|stored| stored.token == token);
    (model.has_store() && !is_stored).then(|| "it is not stored".into())
}
