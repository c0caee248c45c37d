//! Deactivates an actor: stores its final state, drops its object, and deals with the requests that are still queued.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::{Activation, Waiting, give_back};
use crate::host::{Host, Job};
use crate::lifecycle::EndReason;

impl<H: Host> Activation<H> {
    /// Completes a deactivation. `encoded` is the final state, if it changed.
    pub(crate) fn ended(self: &Arc<Self>, generation: u32, encoded: Option<Bytes>) -> Option<Job<H>> {
        let mut state = self.current(generation)?;
        let orders = state.orders(Vec::new(), true);
        let change = self.change(&state, encoded, orders).or_else(|| state.stored.rest());
        let change = change.filter(|_| !state.life.is_deleted());
        drop(state);
        let this = self.clone();
        self.keep(generation, change, move |kept| {
            if let Err(error) = kept {
                tracing::warn!(target: quark_core::HANDLER, actor_type = %this.actor_type.name, actor_id = %this.id(), %error, "an actor's last state is not stored");
            }
            this.gone(generation)
        })
    }

    /// Drops the object. The state stays in the store or, without one, in memory.
    fn gone(self: &Arc<Self>, generation: u32) -> Option<Job<H>> {
        let mut state = self.current(generation)?;
        let leaves = state.life.ended();
        state.cancel = None;
        // Dropped without the lock, because it may run user code.
        let object = state.object.take();
        let due_work = std::mem::take(&mut state.due_work);
        if self.actor_type.options.store.is_some() {
            state.stored.forget();
        }
        let no_more_turns = state.life.remove(|waiting| !matches!(waiting, Waiting::Request(_)));
        state.timers = None;
        let returned = if leaves { state.life.take_waiting() } else { Vec::new() };
        let is_paused = state.life.is_paused(self.actor_type.now());
        let refused = if is_paused { state.life.take_waiting() } else { Vec::new() };
        state.forget_bytes(&returned);
        state.forget_bytes(&refused);
        drop(state);
        drop(object);
        self.actor_type.living.fetch_sub(1, Ordering::AcqRel);
        self.refuse(no_more_turns, &self.gone_error());
        self.refuse(refused, &self.pause_error());
        give_back(returned);
        self.actor_type.moves.actor_ended(&self.place);
        let next = self.advance();
        if next.is_none() {
            self.actor_type.forget_if_over(self);
        }
        drop(due_work);
        next
    }

    /// Deactivates the actor after its turn.
    pub(crate) fn end(self: &Arc<Self>, reason: EndReason) {
        self.lock().life.end(reason);
        self.run_next();
    }
}
