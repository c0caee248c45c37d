//! Completes an activation. On success the actor goes live; on failure its requests are refused and it backs off.

use std::sync::Arc;

use bytes::Bytes;
use quark_core::{Error, ErrorKind, Result};

use super::Activation;
use crate::host::{Host, Job};
use crate::lifecycle::EndReason;
use crate::persist::{Change, Task};
use crate::turn_changes::TurnChanges;

impl<H: Host> Activation<H> {
    /// Stores what the activation has changed, then lets the object take calls.
    pub(crate) fn started(
        self: &Arc<Self>,
        generation: u32,
        object: H::Object,
        encoded: Option<Bytes>,
        mut changes: TurnChanges,
    ) -> Option<Job<H>> {
        let mut state = self.current(generation)?;
        state.cancel = None;
        let change = Change { state: encoded.into(), reminders: std::mem::take(&mut changes.reminders) };
        let this = self.clone();
        self.write(state, Task::Save(change), move |saved| this.go_live(generation, object, changes, saved))
    }

    fn go_live(
        self: &Arc<Self>,
        generation: u32,
        object: H::Object,
        changes: TurnChanges,
        saved: Result<bool>,
    ) -> Option<Job<H>> {
        let mut state = self.current(generation)?;
        self.change_timers(&mut state, changes.timers);
        state.after_first_turn = changes.then;
        state.object = Some(Arc::new(object));
        state.lifecycle.started();
        state.last_used = self.actor_type.now();
        state.activated_at = self.actor_type.elapsed();
        let took = state.activated_at.saturating_sub(state.turn_began);
        self.actor_type.metrics.started(took, saved.as_ref().err().map(Error::kind));
        if saved.is_err() {
            // The object has begun its life, so it gets its deactivation.
            state.lifecycle.end(EndReason::Failed);
        }
        // After a conflict, the requests wait for the next object, or go to the silo that has won.
        let error = saved.err().filter(|error| error.kind() != ErrorKind::Conflict);
        let refused = if error.is_some() { state.lifecycle.take_waiting() } else { Vec::new() };
        state.release_bytes(&refused);
        let is_new = !std::mem::replace(&mut state.in_idle_queue, true);
        let idle_at = state.last_used + self.actor_type.options.idle;
        drop(state);
        if is_new {
            self.actor_type.schedule_idle_check(self, idle_at);
        }
        if let Some(error) = error {
            self.refuse(refused, &self.report_failed_start(&error));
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
        let is_new = !std::mem::replace(&mut state.in_idle_queue, true);
        self.close(state);
        if is_new {
            // The idle check removes the actor once the failure has expired.
            self.actor_type.schedule_idle_check(self, self.actor_type.now() + self.actor_type.options.idle);
        }
        self.refuse(waiting, &self.report_failed_start(error));
        None
    }

    /// Logs the reason. Returns the error for the requests that have waited.
    fn report_failed_start(&self, error: &Error) -> Error {
        tracing::warn!(target: quark_core::HANDLER, actor_type = %self.actor_type.name, actor_id = %self.id(), %error, "an actor did not start");
        let message = format!("{}/{} could not start: {}", self.actor_type.name, self.id(), error.message());
        Error::new(ErrorKind::ActivationFailed, message)
    }
}
