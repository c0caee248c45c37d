//! Deactivates an actor: stores its final state, drops its object, and deals with the requests that are still queued.

use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard};

use bytes::Bytes;

use super::mailbox::give_back;
use super::{Activation, ActivationState, MailboxEntry};
use crate::host::{Host, Job, Then};
use crate::lifecycle::EndReason;
use crate::persist::{Change, NewState, Task};
use crate::turn_changes::TurnChanges;

impl<H: Host> Activation<H> {
    /// Completes a deactivation. `encoded` is the final state, if it changed.
    pub(crate) fn ended(
        self: &Arc<Self>,
        generation: u32,
        encoded: Option<Bytes>,
        changes: TurnChanges,
    ) -> Option<Job<H>> {
        let state = self.current(generation)?;
        let new = if changes.then == Some(Then::Delete) { NewState::Deleted } else { encoded.into() };
        let change = Change { state: new, reminders: changes.reminders };
        let (this, has_changes) = (self.clone(), !change.is_empty());
        self.write(state, Task::Close(change), move |closed| {
            if let (Err(error), true) = (closed, has_changes) {
                tracing::warn!(target: quark_core::HANDLER, actor_type = %this.actor_type.name, actor_id = %this.id(), %error, "an actor's last state is not stored");
            }
            this.drop_object(generation)
        })
    }

    /// Closes the record of an actor that has no object any more, but still counts as live.
    pub(crate) fn close(self: &Arc<Self>, state: MutexGuard<'_, ActivationState<H>>) {
        let this = self.clone();
        let next = self.write(state, Task::Close(Change::default()), move |_| {
            this.actor_type.live_count.fetch_sub(1, Ordering::AcqRel);
            this.actor_type.handover.actor_ended(&this.ring_key);
            this.advance()
        });
        next.into_iter().for_each(Job::run);
    }

    /// Drops the object. The state stays in the store or, without one, in memory.
    fn drop_object(self: &Arc<Self>, generation: u32) -> Option<Job<H>> {
        let mut state = self.current(generation)?;
        let leaves = state.lifecycle.ended();
        state.cancel = None;
        // Dropped without the lock, because it may run user code.
        let object = state.object.take();
        let work_guard = std::mem::take(&mut state.work_guard);
        let no_more_turns = state.lifecycle.remove(|waiting| !matches!(waiting, MailboxEntry::Request(_)));
        self.cancel_timers(&mut state);
        let returned = if leaves { state.lifecycle.take_waiting() } else { Vec::new() };
        let is_paused = state.lifecycle.is_paused(self.actor_type.now());
        let refused = if is_paused { state.lifecycle.take_waiting() } else { Vec::new() };
        state.release_bytes(&returned);
        state.release_bytes(&refused);
        drop(state);
        drop(object);
        self.actor_type.live_count.fetch_sub(1, Ordering::AcqRel);
        self.refuse(no_more_turns, &self.gone_error());
        self.refuse(refused, &self.pause_error());
        give_back(returned);
        self.actor_type.handover.actor_ended(&self.ring_key);
        let next = self.advance();
        if next.is_none() {
            self.actor_type.remove_if_unused(self);
        }
        drop(work_guard);
        next
    }

    /// Deactivates the actor after its turn.
    pub(crate) fn end(self: &Arc<Self>, reason: EndReason) {
        self.lock().lifecycle.end(reason);
        self.run_next();
    }
}
