//! Rules about the stored reminders.

use std::collections::BTreeMap;

use crate::event::{Cause, Effect, Event, OfferKind};
use crate::model::Model;
use crate::state::{ChangeId, Contents, QUIET};

/// Replays the new entries of a write on the reminders before it, and compares the result with those after it.
pub(super) fn follow_the_state(model: &Model, event: &Event) -> Option<String> {
    let Event::Written(write) = event else { return None };
    let (before, after) = (&model.actor(write.actor).stored, &write.after);
    if after.state.is_none() {
        return (!after.reminders.is_empty()).then(|| "reminders without a state".into());
    }
    let new = after.entries().strip_prefix(before.entries()).filter(|_| model.is_guarded(write))?;
    let mut expected = named(before);
    for id in new {
        match &model.change(*id).effect {
            Effect::SetsReminder { name } => drop(expected.insert(name, *id)),
            Effect::CancelsReminder { name } => drop(expected.remove(name.as_str())),
            Effect::Rang { name, .. } if is_replaced_by_its_turn(model, *id, name) => {}
            Effect::Rang { name, set_by, due } => {
                let is_pending = expected.get(name.as_str()) == Some(set_by);
                let Some(called) = before.reminders.get(name).filter(|it| is_pending && it.due == *due)
                else {
                    return Some(format!("change {id} is a call of a reminder that was not due"));
                };
                if !called.repeats {
                    expected.remove(name.as_str());
                } else if after.reminders.get(name).is_some_and(|it| it.set_by == *set_by && it.due <= *due) {
                    return Some(format!("the reminder of change {id} is still due"));
                }
            }
            _ => {}
        }
    }
    (expected != named(after)).then(|| format!("the reminders should be {expected:?}"))
}

/// Returns the change that has set each reminder, for those that leave entries in the state.
fn named(contents: &Contents) -> BTreeMap<&str, ChangeId> {
    let reminders = contents.reminders.iter().filter(|(name, _)| !name.starts_with(QUIET));
    reminders.map(|(name, reminder)| (name.as_str(), reminder.set_by)).collect()
}

fn is_replaced_by_its_turn(model: &Model, rang: ChangeId, reminder: &str) -> bool {
    model.turn(model.change(rang).turn).changes.iter().any(|change| {
        let effect = &model.change(*change).effect;
        matches!(effect, Effect::SetsReminder { name } | Effect::CancelsReminder { name } if name == reminder)
    })
}

pub(super) fn quiet_ones_are_kept(model: &Model, event: &Event) -> Option<String> {
    let Event::Written(write) = event else { return None };
    let actor = model.actor(write.actor);
    let (before, after) = (&actor.stored.reminders, &write.after.reminders);
    if write.after.state.is_none() || !model.is_guarded(write) {
        return None;
    }
    let was_called = |set_by| {
        let mut successes =
            model.offers_of_actor(write.actor).filter(|offer| offer.kind == OfferKind::Success);
        successes.any(|offer| model.turn(offer.turn).cause == Cause::Reminder { set_by })
    };
    let mut quiet = before.iter().chain(after).filter(|(name, _)| name.starts_with(QUIET));
    quiet.find_map(|(name, reminder)| match (before.contains_key(name), after.contains_key(name)) {
        (true, false) if !was_called(reminder.set_by) => Some(format!("{name} is gone without a call")),
        (false, true) if actor.ever_stored.contains(&reminder.set_by) => Some(format!("{name} is back")),
        _ => None,
    })
}

pub(super) fn all_are_called(model: &Model, event: &Event) -> Option<String> {
    let Event::Calm = event else { return None };
    let waiting = model.actors().iter().flat_map(|actor| actor.stored.one_shots()).next()?;
    Some(format!("{waiting:?} still waits"))
}
