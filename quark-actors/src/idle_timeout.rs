//! Deactivates actors that had no call within their type's idle timeout.
//!
//! An actor is queued once, when it starts. Later calls only change `last_used`. When its entry is due, the actor is
//! deactivated if it is idle, and is queued again if not.

use std::sync::Arc;
use std::time::Duration;

use crate::activation::Activation;
use crate::actor_type::Type;
use crate::host::Host;
use crate::lifecycle::Phase;

/// The shortest time between two checks of a busy actor. Without it, an idle timeout of zero would loop for ever.
const MIN_RECHECK: Duration = Duration::from_millis(1);

impl<H: Host> Type<H> {
    /// Schedules an idle check of an actor.
    pub(crate) fn schedule_idle_check(&self, activation: &Arc<Activation<H>>, due: Duration) {
        if self.idle.push(activation, due) {
            self.wake_at(due);
        }
    }

    /// Deactivates idle actors. Returns the time of the next check.
    pub(crate) fn end_idle_actors(self: &Arc<Self>, now: Duration) -> Option<Duration> {
        while let Some(activation) = self.idle.take_due(now) {
            if let Some(activation) = activation.upgrade() {
                self.end_if_idle(&activation, now);
            }
        }
        self.idle.next()
    }

    fn end_if_idle(self: &Arc<Self>, activation: &Arc<Activation<H>>, now: Duration) {
        let mut state = activation.lock();
        let due = state.last_used + self.options.idle;
        let is_over = state.lifecycle.phase() == Phase::Absent && !state.lifecycle.failed_recently(now);
        let is_kept_alive = state.timers.as_ref().is_some_and(|timers| timers.keeps_alive());
        if is_over || (due <= now && !is_kept_alive && state.lifecycle.end_if_idle()) {
            state.in_idle_queue = false;
            if !is_over {
                state.work_guard = self.alarm.work();
            }
            drop(state);
            self.remove_if_unused(activation);
            return activation.run_next();
        }
        drop(state);
        self.idle.push(activation, due.max(now + (self.options.idle / 16).max(MIN_RECHECK)));
    }
}
