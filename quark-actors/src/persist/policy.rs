//! The settings by which the writers of one actor type decide.

use std::time::Duration;

use bytes::Bytes;
use quark_core::{Delivered, Error, ErrorKind, Result, Text};

use super::StoredState;
use super::tags::Signature;

/// The pause before a failed write is tried again, for types without `save_every`.
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// What a handover message needs beside an actor's id and state.
const HANDOVER_OVERHEAD_BYTES: usize = 256;

pub(crate) struct Policy {
    pub(crate) actor_type: Text,
    pub(crate) encoding: Text,
    pub(crate) schema: u32,
    pub(crate) default_state: Bytes,
    /// The limit of a state that is answered before a store has taken it.
    pub(crate) max_state: usize,
    pub(crate) has_store: bool,
    pub(crate) has_reminders: bool,
    pub(crate) save_every: Option<Duration>,
    pub(crate) signature: Signature,
}

impl Policy {
    /// Returns a state with the type's schema.
    pub(crate) fn state(&self, data: Bytes) -> StoredState {
        StoredState { data, schema: self.schema }
    }

    /// Returns how long a write that nobody waits for is put off.
    pub(super) fn delay(&self) -> Duration {
        self.save_every.unwrap_or(RETRY_DELAY)
    }
}

/// A policy, applied to one actor.
pub(crate) struct Context<'a> {
    pub(crate) policy: &'a Policy,
    pub(crate) actor_id: &'a str,
    pub(crate) max_payload: usize,
}

impl Context<'_> {
    pub(crate) fn name(&self) -> String {
        format!("{}/{}", self.policy.actor_type, self.actor_id)
    }

    /// Checks a state that is kept in memory. Without a store, it must also fit into a handover message.
    ///
    /// # Errors
    /// `PAYLOAD_TOO_LARGE`.
    pub(super) fn check_size(&self, state: &Bytes) -> Result<()> {
        let movable = self.max_payload.saturating_sub(HANDOVER_OVERHEAD_BYTES + self.actor_id.len());
        let limit = self.policy.max_state.min(if self.policy.has_store { usize::MAX } else { movable });
        if state.len() <= limit {
            return Ok(());
        }
        let message = format!("the state of {} has {} bytes, the limit is {limit}", self.name(), state.len());
        Err(Error::new(ErrorKind::PayloadTooLarge, message).with_delivered(Delivered::Yes))
    }
}
