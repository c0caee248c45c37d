//! Completes a turn: stores the state, replies, and continues or deactivates the actor.

use std::sync::Arc;

use bytes::Bytes;
use quark_core::{Error, ErrorKind, Result};

use super::Activation;
use crate::host::{Host, Job, Then};
use crate::lifecycle::{EndReason, TurnEnd};
use crate::persist::{Change, NewState, Task};
use crate::turn_changes::TurnChanges;

impl<H: Host> Activation<H> {
    /// Completes a successful turn. `answer` runs when the save has succeeded or failed.
    pub(crate) fn turn_done(
        self: &Arc<Self>,
        generation: u32,
        answer: impl FnOnce(Result<()>) + Send + 'static,
        encoded: Option<Bytes>,
        mut changes: TurnChanges,
    ) -> Option<Job<H>> {
        let Some(mut state) = self.current(generation) else {
            answer(Err(self.abandoned_error()));
            return None;
        };
        if let Some(then) = state.after_first_turn.take() {
            changes.end(then);
        }
        let TurnChanges { then, timers, mut reminders } = changes;
        if let Some(called) = state.reminder.take() {
            called.finish(&mut reminders);
        }
        let new = if then == Some(Then::Delete) { NewState::Deleted } else { encoded.into() };
        let this = self.clone();
        self.write(state, Task::EndTurn(Change { state: new, reminders }), move |committed| {
            if let Err(error) = committed {
                answer(Err(error.clone()));
                // The object has changes that were not stored.
                return this.turn_over(generation, TurnEnd::Failed { changed: true }, Some(&error));
            }
            // Before the answer, so that the caller finds the timers running.
            if let Some(mut state) = this.current(generation) {
                this.change_timers(&mut state, timers);
                match then {
                    Some(Then::Deactivate) => state.lifecycle.end(EndReason::Idle),
                    Some(Then::Delete) => state.lifecycle.end(EndReason::Deleted),
                    None => {}
                }
            }
            answer(Ok(()));
            this.turn_over(generation, TurnEnd::Done, None)
        })
    }

    pub(crate) fn turn_failed(
        self: &Arc<Self>,
        generation: u32,
        answer: impl FnOnce(Error),
        error: Error,
        how: TurnEnd,
    ) -> Option<Job<H>> {
        if self.current(generation).is_none() {
            answer(self.abandoned_error());
            return None;
        }
        answer(error.clone());
        if matches!(how, TurnEnd::Failed { .. }) {
            self.actor_type().notify_supervisor(self.id(), &error);
        }
        self.turn_over(generation, how, Some(&error))
    }

    fn turn_over(self: &Arc<Self>, generation: u32, how: TurnEnd, error: Option<&Error>) -> Option<Job<H>> {
        let now = self.actor_type().now();
        let mut state = self.current(generation)?;
        state.cancel = None;
        state.reminder = None;
        // Timer ticks do not reset the idle timeout.
        if !std::mem::take(&mut state.is_tick) {
            state.last_used = now;
        }
        let _due_work = std::mem::take(&mut state.work_guard);
        let refused = state.lifecycle.turn_ended(how, self.actor_type().options.on_failure, now);
        state.release_bytes(&refused);
        drop(state);
        if let (false, Some(error)) = (refused.is_empty(), error) {
            let message =
                format!("{}/{} failed before: {}", self.actor_type().name, self.id(), error.message());
            self.refuse(refused, &Error::new(ErrorKind::ActivationFailed, message));
        }
        self.advance()
    }

    /// Ends a turn for which there is nothing to do.
    pub(crate) fn skip_turn(&self) {
        let (how, now) = (TurnEnd::Refused { changed: false }, self.actor_type().now());
        let mut state = self.lock();
        state.lifecycle.turn_ended(how, self.actor_type().options.on_failure, now);
        state.is_tick = false;
        let work_guard = std::mem::take(&mut state.work_guard);
        drop(state);
        drop(work_guard);
    }
}
