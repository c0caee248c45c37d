//! Rules about what must happen. They hold while silos only join and stop in order, and the store works.

use std::time::Duration;

use quark_actors::{ErrorKind, OnFailure};

use crate::event::Event;
use crate::model::{Call, Model};

/// More than the short timeouts of calls, and less than the long one.
const SHORT: Duration = Duration::from_secs(1);

/// Returns a call that was turned away, although its actor could run and its caller still waited.
fn turned_away<'a>(model: &'a Model, event: &Event) -> Option<&'a Call> {
    let Event::Replied { call, result: Err(error) } = event else { return None };
    let call = model.call(*call);
    let is_own_matter = matches!(
        error.kind(),
        ErrorKind::Cancelled | ErrorKind::Timeout | ErrorKind::Reentrant | ErrorKind::Overloaded
    );
    // docs/actors/actors.md: "After a failed start, calls fail with `ACTIVATION_FAILED`".
    let could_run = model.is_undisturbed() && !model.has_failed_to_start(call.actor);
    // A call whose time is too short for a new link, or to be sent again after a move, is told that cause. docs/reference/errors.md: "there
    // was no connection to the owner before the deadline", and "until the deadline, no silo took the call as the owner".
    let is_late = !call.is_for_turn
        && model.time() < call.made + SHORT
        && matches!(error.kind(), ErrorKind::Unreachable | ErrorKind::NotOwner);
    (could_run && !call.has_run && !is_own_matter && !is_late).then_some(call)
}

pub(super) fn turns_follow_the_actor(model: &Model, event: &Event) -> Option<String> {
    let call = turned_away(model, event).filter(|call| call.is_for_turn)?;
    let may_be_deleted = model.deletions(call.actor).next().is_some();
    (model.on_failure() == OnFailure::Resume && !may_be_deleted).then(|| "it got no turn".into())
}

pub(super) fn failures_stay_with_their_caller(model: &Model, event: &Event) -> Option<String> {
    turned_away(model, event).filter(|call| !call.is_for_turn)?;
    // docs/actors/actors.md: with `restart`, "calls first fail with `ACTIVATION_FAILED`"; with `stop`, "the waiting calls fail".
    (model.on_failure() == OnFailure::Resume).then(|| "it has not run".into())
}

pub(super) fn timers_survive(model: &Model, event: &Event) -> Option<String> {
    let Event::Calm = event else { return None };
    model.awaited_timers().next().map(|actor| format!("the timer of actor {actor} ticks no more"))
}
