//! Ends the turn of a Rust actor: reports its changed state, or rolls it back.

use bytes::Bytes;
use quark_core::{Error, Result};

use super::actor_trait::Actor;
use super::method_errors::{MethodError, caller_error};
use super::turn::Turn;
use super::{Live, RustAssignment, decode};
use crate::host::Failure;

pub(super) fn end_turn<A: Actor>(
    assignment: RustAssignment,
    live: &Live<A>,
    turn: Turn<A::State>,
    ended: Result<Bytes, MethodError>,
    answer: impl FnOnce(Result<Bytes>) + Send + 'static,
) -> Option<RustAssignment> {
    let encoded = turn.encoded_state();
    let mut value = None;
    let (error, is_failure, encoded) = match (ended, encoded) {
        (Ok(reply), encoded) if turn.is_refused => {
            let error = Error::from("the turn returned `Err`");
            // A reminder is repeated after an error.
            value = turn.reminder.is_none().then(|| (error.clone(), reply));
            (error, false, encoded.ok())
        }
        (Ok(reply), Ok(encoded)) => {
            let changed = turn.saves.changed(encoded);
            live.keep(turn.state, changed.clone().unwrap_or(turn.saves.before));
            return assignment.done(
                |stored| answer(stored.map(|()| reply)),
                changed,
                turn.door.into_changes(),
            );
        }
        (Ok(_), Err(error)) => (error, true, None),
        (Err(error), encoded) => {
            let is_failure = error.is_failure(&turn.door);
            let own = turn.saves.error.clone().or_else(|| turn.door.read_error());
            (caller_error(error, own.as_ref(), assignment.operation()), is_failure, encoded.ok())
        }
    };
    let before = turn.saves.before;
    let changed = encoded.as_ref() != Some(&before);
    let restored = if is_failure || changed { decode(Some(before.clone())) } else { Ok(turn.state) };
    let failure = match restored {
        Ok(state) => {
            live.keep(state, before);
            Failure { error, changed: is_failure && changed || turn.saves.is_unsure, is_refusal: !is_failure }
        }
        Err(unreadable) => Failure::new(unreadable, true),
    };
    // A timeout replaces the refusal.
    let outcome = |error: Error| value.filter(|(own, _)| *own == error).map(|(_, reply)| reply).ok_or(error);
    assignment.failed_after_saves(|error| answer(outcome(error)), failure)
}
