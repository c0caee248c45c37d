//! An actor's part in a handover: waiting for the right to start, leaving, and adopting the state from another silo.

use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard};

use quark_core::host;

use super::mailbox::give_back;
use super::{Activation, ActivationState, MailboxEntry};
use crate::host::{Host, StoredState};
use crate::lifecycle::{EndReason, Phase};

impl<H: Host> Activation<H> {
    /// Registers an actor that has requests but not the right to start.
    pub(super) fn block_if_held_back(self: &Arc<Self>, mut state: MutexGuard<'_, ActivationState<H>>) {
        let is_held_back = state.lifecycle.phase() == Phase::Absent && state.lifecycle.waiting() > 0;
        if is_held_back && !std::mem::replace(&mut state.is_blocked, true) {
            self.actor_type.handover.block(self.clone());
        }
        drop(state);
        if is_held_back {
            self.forward_if_conceded();
        }
    }

    /// Resumes an actor that was waiting for the right to start.
    pub(crate) fn unblock(self: &Arc<Self>) {
        self.lock().is_blocked = false;
        self.run_next();
    }

    /// Gives the waiting requests back to their callers, because the actor belongs elsewhere.
    pub(crate) fn give_back_waiting(self: &Arc<Self>) {
        let mut state = self.lock();
        state.is_blocked = false;
        if state.lifecycle.phase() != Phase::Absent {
            return;
        }
        let returned = state.lifecycle.take_waiting();
        state.release_bytes(&returned);
        drop(state);
        give_back(returned);
        self.actor_type.remove_if_unused(self);
    }

    /// Forwards the waiting requests to the silo that won a write conflict, if any. Requests that cannot be forwarded keep
    /// waiting.
    fn forward_if_conceded(&self) {
        let winner = self.actor_type.concessions.winner(self.id());
        let Some((winner, caller)) = winner.zip(self.actor_type.caller.get()) else { return };
        let mut state = self.lock();
        let forwarded = state.lifecycle.remove_any(
            |waiting| matches!(waiting, MailboxEntry::Request(request) if host::can_forward(request)),
        );
        state.release_bytes(&forwarded);
        drop(state);
        for waiting in forwarded {
            if let MailboxEntry::Request(request) = waiting {
                host::forward(caller, request, &winner);
            }
        }
    }

    /// Deactivates the actor after its turn, because its owner changed or its silo is leaving. Queued requests are returned
    /// at once. Returns true if there is something to hand over.
    pub(crate) fn leave(self: &Arc<Self>, reason: EndReason) -> bool {
        let mut state = self.lock();
        let returned = state.lifecycle.remove(|waiting| matches!(waiting, MailboxEntry::Request(_)));
        state.release_bytes(&returned);
        let is_absent = state.lifecycle.phase() == Phase::Absent;
        let has_something = !is_absent || !state.writer.is_empty();
        if state.writer.leave() && is_absent {
            self.actor_type.live_count.fetch_add(1, Ordering::AcqRel);
            self.close(state);
        } else {
            drop(state);
        }
        give_back(returned);
        if !is_absent {
            self.end(reason);
            self.watch(&mut self.lock());
        }
        has_something
    }

    /// Returns what the next owner gets. The outer `Option` is `None` while the actor has an object, or something to write.
    pub(crate) fn state_if_ended(&self) -> Option<Option<StoredState>> {
        let state = self.lock();
        state.writer.luggage().filter(|_| state.lifecycle.phase() == Phase::Absent)
    }

    /// Adopts the state from another silo. Does nothing if the actor is live. Overwrites a local state only if `replaces` is
    /// true.
    pub(crate) fn adopt(&self, stored: Option<StoredState>, replaces: bool) {
        let mut state = self.lock();
        if state.lifecycle.phase() == Phase::Absent && (replaces || state.writer.is_empty()) {
            state.writer.adopt(&self.context(), stored);
        }
    }
}
