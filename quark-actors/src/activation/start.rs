//! Completes an activation. On success the actor goes live; on failure its requests are refused and it backs off.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use quark_core::{Error, ErrorKind};

use super::Activation;
use crate::host::{Host, Job};
use crate::reminders::PendingReminders;
use crate::turn_changes::TurnChanges;

impl<H: Host> Activation<H> {
    pub(crate) fn started(
        self: &Arc<Self>,
        generation: u32,
        object: H::Object,
        changes: TurnChanges,
    ) -> Option<Job<H>> {
        let mut state = self.current(generation)?;
        self.change_timers(&mut state, changes.timers);
        state.reminders = PendingReminders::of_start(changes.reminders);
        state.after_first_turn = changes.then;
        state.object = Some(Arc::new(object));
        state.lifecycle.started();
        state.cancel = None;
        state.last_used = self.actor_type.now();
        state.activated_at = self.actor_type.elapsed();
        let took = state.activated_at.saturating_sub(state.turn_began);
        self.actor_type.metrics.started(took, None);
        let is_new = !std::mem::replace(&mut state.in_idle_queue, true);
        let idle_at = state.last_used + self.actor_type.options.idle;
        drop(state);
        if is_new {
            self.actor_type.schedule_idle_check(self, idle_at);
        }
        self.advance()
    }

    pub(crate) fn start_failed(self: &Arc<Self>, generation: u32, error: &Error) -> Option<Job<H>> {
        let mut state = self.current(generation)?;
        let took = self.actor_type.elapsed().saturating_sub(state.turn_began);
        self.actor_type.metrics.started(took, Some(error.kind()));
        let is_store_unavailable = error.kind() == ErrorKind::StorageUnavailable;
        let waiting = state.lifecycle.start_failed(self.actor_type.now(), is_store_unavailable);
        (state.waiting_bytes, state.cancel) = (0, None);
        if self.actor_type.options.store.is_some() {
            // Reload next time: the stored state may have been repaired.
            state.stored.forget();
        }
        let is_new = !std::mem::replace(&mut state.in_idle_queue, true);
        drop(state);
        if is_new {
            // The idle check removes the actor once the failure has expired.
            self.actor_type.schedule_idle_check(self, self.actor_type.now() + self.actor_type.options.idle);
        }
        self.actor_type.live_count.fetch_sub(1, Ordering::AcqRel);
        self.actor_type.handover.actor_ended(&self.ring_key);
        let message = format!("{}/{} could not start: {}", self.actor_type.name, self.id(), error.message());
        tracing::warn!(target: quark_core::HANDLER, actor_type = %self.actor_type.name, actor_id = %self.id(), %error, "an actor did not start");
        self.refuse(waiting, &Error::new(ErrorKind::ActivationFailed, message));
        None
    }
}
