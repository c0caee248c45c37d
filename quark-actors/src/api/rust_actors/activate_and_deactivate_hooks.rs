//! Runs `on_activate` and `on_deactivate` of a Rust actor: their timeout, their failures, and their changes.

use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Mutex;

use bytes::Bytes;
use quark_core::Result;
use serde_json::Value;

use super::actor_trait::Actor;
use super::method_errors::{MethodError, panicked, until_cancelled};
use super::turn::Turn;
use super::unknown_fields::UnknownFields;
use super::{Live, RustAssignment, Shared};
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
    let (state, unknown, before) = match load(shared, &assignment, &actor) {
        Ok(loaded) => loaded,
        Err(error) => return assignment.failed(drop, Failure::new(error, true)),
    };
    let is_fresh = has_fresh_default(shared, &assignment, &actor, &unknown, &before);
    let (mut turn, scope) = (shared.turn(&assignment, state, unknown, before)?, assignment.take_scope()?);
    turn.saves.is_unsure = is_fresh;
    let start = async { actor.on_activate(&mut turn).await.map_err(MethodError::Refused) };
    let ended = until_cancelled(&mut assignment, pin!(scope.wrap(start))).await;
    let changed = match ended.map_err(MethodError::into_inner).and_then(|()| changed_state(&turn)) {
        Ok(changed) => changed,
        Err(error) => return assignment.failed(drop, Failure::new(error, true)),
    };
    let state = Mutex::new(Some((turn.state, changed.clone().unwrap_or(turn.saves.before))));
    let live = Live { actor, state, unknown_fields: turn.unknown_fields };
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
            Ok(loaded) => (turn.state, turn.unknown_fields, turn.saves.before) = loaded,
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

fn changed_state<S: Default + serde::Serialize + serde::de::DeserializeOwned>(
    turn: &Turn<S>,
) -> Result<Option<Bytes>> {
    Ok(turn.saves.changed(turn.unknown_fields.encode(&turn.state)?))
}

/// Reads the stored state. Returns it with its unknown fields, and as this program encodes it.
pub(super) fn load<A: Actor>(
    shared: &Shared<A>,
    assignment: &RustAssignment,
    actor: &A,
) -> Result<(A::State, UnknownFields, Bytes)> {
    let state = shared.read(actor, assignment.state())?;
    let stored = assignment.state().filter(|stored| stored.schema == shared.schema).map(|stored| stored.data);
    let unknown = stored.as_ref().map(|stored| UnknownFields::of(stored, &state)).unwrap_or_default();
    let encoded = unknown.encode(&state)?;
    // Equal bytes share their memory.
    let known = stored.unwrap_or_else(|| shared.default_state.clone());
    Ok((state, unknown, if known == encoded { known } else { encoded }))
}

/// Returns true if another activation would read a different state, because a default is a token or a time.
fn has_fresh_default<A: Actor>(
    shared: &Shared<A>,
    assignment: &RustAssignment,
    actor: &A,
    unknown: &UnknownFields,
    encoded: &Bytes,
) -> bool {
    let again = match assignment.state() {
        None => Ok(shared.default_state.clone()),
        // No field was added.
        Some(stored) if stored.schema == shared.schema && stored.data.len() == encoded.len() => return false,
        stored => shared.read(actor, stored).and_then(|state| unknown.encode(&state)),
    };
    let unordered = |encoded: &[u8]| crate::base::codec::read(encoded).ok().map(unordered);
    again.is_ok_and(|again| again != *encoded && unordered(&again) != unordered(encoded))
}

/// Sorts all lists, because those of hash sets have a random order.
fn unordered(value: Value) -> Value {
    match value {
        Value::Array(items) => {
            let mut items: Vec<_> = items.into_iter().map(unordered).collect();
            items.sort_by_cached_key(Value::to_string);
            Value::Array(items)
        }
        Value::Object(fields) => fields.into_iter().map(|(name, value)| (name, unordered(value))).collect(),
        other => other,
    }
}
