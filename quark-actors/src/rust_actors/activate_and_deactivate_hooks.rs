//! Runs `on_activate` and `on_deactivate` of a Rust actor: their timeout, their failures, and which of their changes are stored.

use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Mutex;

use super::actor_trait::Actor;
use super::commit_and_rollback::Unstored;
use super::method_errors::{MethodError, panicked, with_timeout};
use super::unknown_fields::UnknownFields;
use super::{Live, RustJob, Shared, data};
use crate::host::{Failure, TurnChanges};
use crate::lifecycle::EndReason;

pub(super) async fn activate<A: Actor>(shared: &Shared<A>, mut job: RustJob<A>) -> Option<RustJob<A>> {
    let actor = match std::panic::catch_unwind(AssertUnwindSafe(|| (shared.new)(job.actor_id()))) {
        Ok(actor) => actor,
        Err(panic) => return job.failed(drop, Failure::new(panicked(&*panic).into_inner(), true)),
    };
    let state = match shared.read(&actor, job.state()) {
        Ok(state) => state,
        Err(error) => return job.failed(drop, Failure::new(error, true)),
    };
    let stored = job.state().filter(|stored| stored.schema == shared.schema).map(|stored| stored.data);
    let unknown = stored.as_ref().map(|stored| UnknownFields::of(stored, &state)).unwrap_or_default();
    let loaded = stored.and_then(|stored| Some((stored, unknown.encode(&state).ok()?)));
    let loaded = loaded.filter(|(stored, own)| stored != own).map(Box::new);
    let (mut turn, scope) = (shared.turn(&job, state, unknown)?, job.take_scope()?);
    let start = async { actor.on_activate(&mut turn).await.map_err(MethodError::Refused) };
    let ended = with_timeout(shared.start_timeout, pin!(scope.wrap(start))).await;
    if let Err(error) = ended {
        return job.failed(drop, Failure::new(error.into_inner(), true));
    }
    let started = turn.unknown_fields.encode(&turn.state).ok().map(Box::new);
    let live = Live {
        actor,
        state: Mutex::new(Some(turn.state)),
        unknown_fields: turn.unknown_fields,
        unstored: Mutex::new(Unstored { loaded, started }),
    };
    job.started(live, turn.changes)
}

pub(super) async fn deactivate<A: Actor>(
    shared: &Shared<A>,
    mut job: RustJob<A>,
    live: &Live<A>,
    reason: EndReason,
) -> Option<RustJob<A>> {
    let mut turn = live.begin_turn(shared, &job)?;
    if reason == EndReason::Failed {
        // The object may have the changes of a turn that could not be stored.
        match shared.read(&live.actor, job.state()) {
            Ok(stored) => turn.state = stored,
            Err(_) => return job.ended(None, TurnChanges::default()),
        }
    }
    let scope = job.take_scope()?;
    let end = async {
        live.actor.on_deactivate(&mut turn, reason).await;
        Ok(())
    };
    if with_timeout(shared.start_timeout, pin!(scope.wrap(end))).await.is_err() {
        return job.ended(None, TurnChanges::default());
    }
    let state = turn.unknown_fields.encode(&turn.state).ok();
    let stored = data(&job).unwrap_or_else(|| shared.default_state.clone());
    let unstored = std::mem::take(&mut *live.unstored.lock().expect("no panic while locked"));
    let changed = state.filter(|state| *state != stored && unstored.as_loaded(&stored) != Some(state));
    job.ended(changed, turn.changes)
}
