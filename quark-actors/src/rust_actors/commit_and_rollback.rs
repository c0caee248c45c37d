//! Decides whether the state of a Rust actor is stored, left alone or rolled back after a turn.

use bytes::Bytes;
use quark_core::Result;

use super::actor_trait::Actor;
use super::method_errors::{MethodError, caller_error};
use super::turn::Turn;
use super::{Live, RustJob, Shared, data, decode};
use crate::host::Failure;

/// Baselines other than the stored bytes, for detecting and rolling back a turn's changes. Boxed, because most actors have
/// none.
#[derive(Default)]
pub(super) struct Unstored {
    /// The stored bytes that were read, and the same state as this program encodes it, if that differs.
    pub(super) loaded: Option<Box<(Bytes, Bytes)>>,
    /// The state after activation, until a turn succeeds.
    pub(super) started: Option<Box<Bytes>>,
}

impl Unstored {
    /// Returns the `stored` state as this program encodes it, if that differs.
    pub(super) fn as_loaded(&self, stored: &Bytes) -> Option<&Bytes> {
        self.loaded.as_deref().filter(|(read, _)| read == stored).map(|(_, encoded)| encoded)
    }
}

/// Ends a turn: stores the changed state, or rolls it back.
pub(super) fn end_turn<A: Actor>(
    shared: &Shared<A>,
    job: RustJob<A>,
    live: &Live<A>,
    turn: Turn<A::State>,
    ended: Result<Bytes, MethodError>,
    answer: impl FnOnce(Result<Bytes>) + Send + 'static,
) -> Option<RustJob<A>> {
    let stored = data(&job).unwrap_or_else(|| shared.default_state.clone());
    let not_stored = turn.saves.last.as_ref().and_then(|saved| saved.as_ref().err());
    let mut unstored = live.unstored.lock().expect("no panic while locked");
    if let Some(Ok(())) = turn.saves.last {
        *unstored = Unstored::default();
    }
    let encoded = turn.unknown_fields.encode(&turn.state);
    let (error, is_failure, encoded) = match (ended, encoded) {
        (Ok(reply), Ok(encoded)) => {
            unstored.started = None;
            let is_new = encoded != stored && Some(&encoded) != unstored.as_loaded(&stored);
            drop(unstored);
            live.keep(turn.state);
            let changed = is_new.then_some(encoded);
            return job.done(|stored| answer(stored.map(|()| reply)), changed, turn.changes);
        }
        (Ok(_), Err(error)) => (error, true, None),
        (Err(error), encoded) => {
            let is_failure = matches!(error, MethodError::Failed(_));
            (caller_error(error, not_stored), is_failure, encoded.ok())
        }
    };
    let before = unstored.started.as_deref().or(unstored.as_loaded(&stored)).unwrap_or(&stored).clone();
    drop(unstored);
    let changed = encoded.as_ref() != Some(&before);
    if !is_failure && !changed {
        live.keep(turn.state);
        return job.failed(|error| answer(Err(error)), Failure::refusal(error));
    }
    let failure = match decode(Some(before)) {
        Ok(state) => {
            live.keep(state);
            if is_failure { Failure::new(error, changed) } else { Failure::refusal(error) }
        }
        Err(unreadable) => Failure::new(unreadable, true),
    };
    job.failed(|error| answer(Err(error)), failure)
}
