//! Rules about each write that the store applies.

use std::collections::BTreeSet;

use crate::event::{Event, OfferId, OfferKind, SiloId};
use crate::model::{Model, Verdict};
use crate::shelves::Shelves;
use crate::state::State;

pub(super) fn extend_each_other(model: &Model, event: &Event) -> Option<String> {
    let Event::Written(write) = event else { return None };
    let (before, after) = (model.actor(write.actor).stored.state.as_ref()?, write.after.state.as_ref()?);
    // In a store of one's own, "one safeguard of Quark's own stores is missing" (docs/actors/state.md): a first write that was given up can
    // still arrive, and its silo then replaces it. docs/reference/guarantees.md has the condition that "the store keeps what it has confirmed".
    let is_kept =
        (model.has_marks() || model.is_guarded(write)) && !model.actor(write.actor).has_revived_write;
    (is_kept && !after.extends(before)).then(|| format!("it replaces {before:?}"))
}

pub(super) fn nothing_twice(model: &Model, event: &Event) -> Option<String> {
    let Event::Written(write) = event else { return None };
    let mut seen = BTreeSet::new();
    let is_foreign = |change| model.turn(model.change(change).turn).actor != write.actor;
    let wrong = write.after.entries().iter().find(|change| !seen.insert(**change) || is_foreign(**change))?;
    Some(format!("change {wrong} is there twice, or belongs to another actor"))
}

/// The write may come before the program hears of the failure, or after it.
pub(super) fn nothing_that_failed(model: &Model, event: &Event) -> Option<String> {
    if let Event::Written(write) = event {
        let actor = model.actor(write.actor);
        if let (Some(before), None) = (&actor.stored.state, &write.after.state) {
            // A silo may also remove a first write that it had given up, and that no tombstone has kept out.
            let is_stray = !model.has_marks() && actor.is_weakened;
            return (!is_stray && !is_deletion_wanted(model, write.actor, write.silo, before, None))
                .then(|| "no turn has deleted this state".into());
        }
        let mut new = write.after.changes().filter(|change| !actor.ever_stored.contains(change));
        let failed = new.find(|change| model.offers_of_change(*change).next().is_none())?;
        return Some(format!("change {failed}"));
    }
    let (offer, Verdict::Denied) = model.verdict(event)? else { return None };
    let turn = model.turn(offer.turn);
    let actor = model.actor(turn.actor);
    if offer.kind == OfferKind::Deletion {
        let is_wanted =
            |(silo, state): &(_, _)| is_deletion_wanted(model, turn.actor, *silo, state, Some(offer.id));
        return (!actor.deleted.iter().all(is_wanted)).then(|| "the deletion is stored".into());
    }
    let mut stored = turn.changes.iter().filter(|change| actor.ever_stored.contains(change));
    let failed = stored.find(|change| model.offers_of_change(**change).all(|other| other.id == offer.id))?;
    Some(format!("change {failed} is stored"))
}

fn is_deletion_wanted(
    model: &Model,
    actor: usize,
    silo: SiloId,
    state: &State,
    denied: Option<OfferId>,
) -> bool {
    let mut offers = model.deletions(actor).filter(|offer| Some(offer.id) != denied);
    // The turn need not have seen a save that it gave up, or a write that no tombstone kept out.
    let has_seen = |seen: &State| seen.extends(state) || model.actor(actor).is_weakened;
    offers.any(|offer| {
        model.keepers(model.turn(offer.turn)).any(|(id, _)| id == silo) && has_seen(&offer.state)
    })
}

pub(super) fn no_return(model: &Model, event: &Event) -> Option<String> {
    let Event::Written(write) = event else { return None };
    let after = write.after.state.as_ref().filter(|_| model.is_guarded(write))?;
    let answered = model.deletions(write.actor).filter(|offer| offer.verdict == Verdict::Confirmed);
    let stored = model.actor(write.actor).deleted.iter().map(|(_, state)| state);
    let deleted =
        stored.chain(answered.map(|offer| &offer.state)).find(|old| old.shares_generation_with(after))?;
    Some(format!("{deleted:?} was deleted"))
}

pub(super) fn no_write_without_a_change(model: &Model, event: &Event) -> Option<String> {
    let Event::Written(write) = event else { return None };
    let (before, after) = (&model.actor(write.actor).stored, &write.after);
    let state =
        after.state.as_ref().filter(|_| before.reminders == after.reminders && model.is_guarded(write))?;
    let is_needless = match &before.state {
        Some(old) => old == state && before.schema != after.schema,
        // The suspension of a job that watches the state writes a tag, which needs a record.
        None if write.mail.iter().any(|job| job.actor == write.actor && job.is_watching) => false,
        None => state.converted(1, after.schema) == State { token: 0, entries: Vec::new(), level: 0 },
    };
    is_needless.then(|| format!("it replaces {before:?}"))
}

pub(super) fn late_writes_are_fenced(model: &Model, event: &Event) -> Option<String> {
    let Event::Written(write) = event else { return None };
    let actor = model.actor(write.actor);
    if actor.stored.state == write.after.state
        || !model.is_guarded(write)
        || model.is_of_earlier_cluster(write)
    {
        return None;
    }
    let overtaken = actor.objects.iter().filter(|object| **object > write.sent).find(|object| {
        let object = model.turn(**object);
        let knows_of_it = match (&write.after.state, &actor.stored.state) {
            (Some(after), _) => object.began_with.extends(after),
            (None, before) => {
                !before.as_ref().is_some_and(|it| it.shares_generation_with(&object.began_with))
            }
        };
        !knows_of_it && (object.silo == write.silo || (object.has_answered && !model.is_split()))
    })?;
    Some(format!("object {overtaken} began without it"))
}

pub(super) fn collections_follow_the_state(model: &Model, event: &Event) -> Option<String> {
    let Event::Written(write) = event else { return None };
    let expected = Shelves::after(model, write.after.entries());
    (write.shelves != expected).then(|| format!("the state has made {expected:?}"))
}
