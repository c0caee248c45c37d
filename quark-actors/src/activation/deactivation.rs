//! Deactivates an actor: stores its final state, drops its object, and deals with the requests that are still queued.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::mailbox::give_back;
use super::{Activation, MailboxEntry};
use crate::host::{Host, Job, Then};
use crate::lifecycle::EndReason;
use crate::load_and_save::RecordChange;
use crate::turn_changes::TurnChanges;

impl<H: Host> Activation<H> {
    /// Completes a deactivation. `encoded` is the final state, if it changed.
    pub(crate) fn ended(
        self: &Arc<Self>,
        generation: u32,
        encoded: Option<Bytes>,
        changes: TurnChanges,
    ) -> Option<Job<H>> {
        let mut state = self.current(generation)?;
        // Waits for a running save, so that the next activation reads its result. If the save fails, the state is written
        // again below.
        if let Some(saving) = state.stored.take_saving() {
            let (end, _) = state.stored.begin_save();
            let this = self.clone();
            drop(state);
            self.actor_type.spawn(async move {
                let _ = saving.await;
                drop(end);
                if let Some(job) = this.ended(generation, encoded, changes) {
                    job.run();
                }
            });
            return None;
        }
        let ops = state.take_reminder_ops(changes.reminders, true);
        let change = match changes.then {
            Some(Then::Delete) => Some(RecordChange::Delete),
            _ => self.change(&state, encoded, ops).or_else(|| state.stored.final_write()),
        };
        let change = change.filter(|_| !state.lifecycle.is_deleted());
        drop(state);
        let this = self.clone();
        self.commit(generation, change, move |committed| {
            if let Err(error) = committed {
                tracing::warn!(target: quark_core::HANDLER, actor_type = %this.actor_type.name, actor_id = %this.id(), %error, "an actor's last state is not stored");
            }
            this.drop_object(generation)
        })
    }

    /// Drops the object. The state stays in the store or, without one, in memory.
    fn drop_object(self: &Arc<Self>, generation: u32) -> Option<Job<H>> {
        let mut state = self.current(generation)?;
        let leaves = state.lifecycle.ended();
        state.cancel = None;
        // Dropped without the lock, because it may run user code.
        let object = state.object.take();
        let work_guard = std::mem::take(&mut state.work_guard);
        if self.actor_type.options.store.is_some() {
            state.stored.forget();
        }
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
