//! Runs `on_activate` and `on_deactivate` of a Rust actor: their timeout, their failures, and their changes.

use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Mutex;

use bytes::Bytes;
use quark_core::Result;
use quark_core::shaped::data;

use super::actor_trait::Actor;
use super::method_errors::{MethodError, panicked, until_cancelled};
use super::turn::Turn;
use super::{Live, RustAssignment, Shared};
use crate::base::codec::adopt_state;
use crate::base::codec::outline::unordered;
use crate::host::{Failure, TurnChanges};
use crate::rules::actors::EndReason;

pub(super) async fn activate<A: Actor>(
    shared: &Shared<A>,
    mut assignment: RustAssignment,
) -> Option<RustAssignment> {
    let actor = match std::panic::catch_unwind(AssertUnwindSafe(|| (shared.new)(assignment.actor_id()))) {
        Ok(actor) => actor,
        Err(panic) => return assignment.failed(drop, Failure::new(panicked(&*panic).into_inner(), true)),
    };
    let (state, before) = match load(shared, &assignment, &actor) {
        Ok(loaded) => loaded,
        Err(error) => return assignment.failed(drop, Failure::new(error, true)),
    };
    let is_fresh = has_fresh_default(shared, &assignment, &actor, &before);
    let (mut turn, scope) = (shared.turn(&assignment, state, before)?, assignment.take_scope()?);
    turn.saves.is_unsure = is_fresh;
    let start = async { actor.on_activate(&mut turn).await.map_err(MethodError::Refused) };
    let ended = until_cancelled(&mut assignment, pin!(scope.wrap(start))).await;
    let changed = match ended.map_err(MethodError::into_inner).and_then(|()| changed_state(&turn)) {
        Ok(changed) => changed,
        Err(error) => return assignment.failed(drop, Failure::new(error, true)),
    };
    let state = Mutex::new(Some((turn.state, changed.clone().unwrap_or(turn.saves.before))));
    let live = Live { actor, state };
    assignment.started_with(Box::new(live), changed, turn.door.into_changes())
}

pub(super) async fn deactivate<A: Actor>(
    shared: &Shared<A>,
    mut assignment: RustAssignment,
    live: &Live<A>,
    reason: EndReason,
) -> Option<RustAssignment> {
    let mut turn = live.begin_turn(shared, &assignment)?;
    if reason == EndReason::Failed {
        // The object may have the changes of a turn that could not be stored.
        match load(shared, &assignment, &live.actor) {
            Ok(loaded) => (turn.state, turn.saves.before) = loaded,
            Err(_) => return assignment.ended(None, TurnChanges::default()),
        }
    }
    let scope = assignment.take_scope()?;
    let end = async {
        live.actor.on_deactivate(&mut turn, reason).await;
        Ok(())
    };
    let ended = until_cancelled(&mut assignment, pin!(scope.wrap(end))).await;
    match ended.map_err(MethodError::into_inner).and_then(|()| changed_state(&turn)) {
        Ok(changed) => assignment.ended(changed, turn.door.into_changes()),
        Err(error) => {
            tracing::warn!(target: quark_core::HANDLER, actor_type = A::NAME, actor_id = %assignment.actor_id(), %error, "on_deactivate failed, and its changes are not stored");
            assignment.ended(None, TurnChanges::default())
        }
    }
}

fn changed_state<S>(turn: &Turn<S>) -> Result<Option<Bytes>> {
    Ok(turn.saves.changed(turn.encoded_state()?))
}

/// Reads the stored state. Also returns it as this program encodes it, with its unknown members.
pub(super) fn load<A: Actor>(
    shared: &Shared<A>,
    assignment: &RustAssignment,
    actor: &A,
) -> Result<(A::State, Bytes)> {
    let state = shared.read(actor, assignment.state())?;
    let stored = assignment.state().filter(|stored| stored.schema == shared.schema).map(|stored| stored.data);
    let encoded = adopt_state(&state, stored.as_deref().unwrap_or_default())?;
    // Equal bytes share their memory.
    let known = stored.unwrap_or_else(|| shared.default_state.clone());
    Ok((state, if known == encoded { known } else { encoded }))
}

/// Returns true if another activation would read a different state, because a default is a token or a time.
fn has_fresh_default<A: Actor>(
    shared: &Shared<A>,
    assignment: &RustAssignment,
    actor: &A,
    encoded: &Bytes,
) -> bool {
    let again = match assignment.state() {
        None => Ok(shared.default_state.clone()),
        // No field was added.
        Some(stored) if stored.schema == shared.schema && data(&stored.data).len() == data(encoded).len() => {
            return false;
        }
        Some(_) => load(shared, assignment, actor).map(|(_, again)| again),
    };
    let unordered = |encoded: &[u8]| unordered(&String::from_utf8_lossy(data(encoded)));
    again.is_ok_and(|again| again != *encoded && unordered(&again) != unordered(encoded))
}
