//! The turn of an actor written in Rust, as its methods see it.

use std::ops::{Deref, DerefMut};

use bytes::Bytes;
use quark_core::{Caller, Delivered, Error, Result, Text};
use serde::Serialize;

use super::method_errors::is_err;
use crate::host::{Command, Door, DueCall, Then};
use crate::persist::turn_changes::Timer;
use crate::rules::runs::{Operation, OperationKind};
use crate::values::reminder::Schedule;

/// The turn of an actor. It gives access to the state, which is stored when the method returns `Ok` and rolled back when it
/// fails.
pub struct Turn<S> {
    pub(crate) state: S,
    pub(crate) id: Text,
    pub(crate) caller: Caller,
    pub(crate) door: Door,
    pub(crate) saves: Saves,
    /// Encodes the state, with the unknown members of the last one.
    pub(crate) encode: fn(&S, &[u8]) -> Result<Bytes>,
    /// Returns true for a method that timers and reminders can call.
    pub(crate) is_turn: fn(&str) -> bool,
    pub(crate) reminder: Option<DueCall>,
    pub(crate) operation: Option<Box<Operation>>,
    /// The turn has returned an `Err` as its value. Its caller gets that, but nothing is stored.
    pub(crate) is_refused: bool,
}

/// What a turn knows about its stored state.
pub(crate) struct Saves {
    /// The encoded state at the turn's start or last save.
    pub(crate) before: Bytes,
    /// The store may have another state than `before`.
    pub(crate) is_unsure: bool,
    /// The error of the last save.
    pub(crate) error: Option<Error>,
}

impl Saves {
    /// Returns an encoded state, unless it is known to be unchanged.
    pub(crate) fn changed(&self, encoded: Bytes) -> Option<Bytes> {
        (self.is_unsure || encoded != self.before).then_some(encoded)
    }
}

impl<S> Turn<S> {
    pub(super) fn encoded_state(&self) -> Result<Bytes> {
        (self.encode)(&self.state, &self.saves.before)
    }

    /// Returns the actor's id.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the silo, for calls to other actors.
    #[must_use]
    pub fn silo(&self) -> &Caller {
        &self.caller
    }

    /// Stores the state now. If the turn fails later, the state rolls back to this point.
    ///
    /// # Errors
    /// `CONFLICT` if another silo has stored a newer state, `STORAGE_UNAVAILABLE` if the store does not answer. The actor is
    /// then deactivated after the turn. `INVALID_ARGUMENT` in a message, a call with a key and the last turn of a job.
    pub async fn save(&mut self) -> Result<()>
    where
        S: Serialize,
    {
        let state = self.encoded_state()?;
        let changed = self.saves.changed(state.clone());
        // Stays set if this future is dropped.
        let was_unsure = std::mem::replace(&mut self.saves.is_unsure, true);
        let saved = self.door.ask(Command::Save(changed)).await.map(drop);
        match &saved {
            Ok(()) => (self.saves.before, self.saves.is_unsure) = (state, false),
            Err(error) => self.saves.is_unsure = was_unsure || error.delivered() == Delivered::Unknown,
        }
        self.saves.error = saved.clone().err();
        saved
    }

    /// Calls a method without arguments at regular intervals, as turns, from the end of this turn until the actor ends. The
    /// method's name may begin with `_`. Replaces the method's existing timer.
    ///
    /// Ticks are skipped while one is queued. Without [`keep_alive`](Timer::keep_alive), they do not prevent idle
    /// deactivation.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for an unknown or interleaved method, and for an interval of zero.
    pub fn set_timer(&mut self, method: &str, timer: impl Into<Timer>) -> Result<()> {
        self.check_turn(method)?;
        self.door.ask(Command::SetTimer(method, timer.into())).now().map(drop)
    }

    /// Cancels the timer of a method, if there is one.
    pub fn cancel_timer(&mut self, method: &str) {
        self.door.tell(Command::CancelTimer(method));
    }

    /// Calls a method later, as a turn, even if the actor or its silo has ended by then: `turn.remind("close", delay)?`, or with
    /// a [`Schedule`] for dates, repetitions and arguments. The method's name may begin with `_`. Replaces the reminder with the same
    /// name. The method may be a job; a reminder that repeats starts none while its last one has not ended.
    ///
    /// The reminder is stored with this turn, or not at all. A failed call is retried until it succeeds or the reminder is
    /// set aside.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` without a store, for an unknown or interleaved method, for an interval shorter than 1 s, and for a cron
    /// text or a zone that does not exist.
    pub fn remind(&mut self, method: &str, schedule: impl Into<Schedule>) -> Result<()> {
        if !self.door.is_job(method) {
            self.check_turn(method)?;
        }
        self.door.ask(Command::Remind(method, schedule.into())).now().map(drop)
    }

    /// Cancels the reminder with this name, if there is one.
    pub fn cancel_reminder(&mut self, name: &str) {
        self.door.tell(Command::CancelReminder(name));
    }

    /// Returns the reminder that triggered this turn, if any.
    #[must_use]
    pub fn reminder(&self) -> Option<&DueCall> {
        self.reminder.as_ref()
    }

    /// Notes the value that the turn returns.
    #[doc(hidden)]
    pub fn __returned<T>(&mut self, value: &T) {
        self.is_refused = is_err(value);
    }

    /// Returns true in a message.
    #[doc(hidden)]
    #[must_use]
    pub fn __has_no_caller(&self) -> bool {
        self.operation.as_ref().is_some_and(|operation| operation.kind == OperationKind::Message)
    }

    /// Returns true in a message and a reminder.
    #[doc(hidden)]
    #[must_use]
    pub fn __drops_result(&self) -> bool {
        self.operation.as_deref().is_some_and(Operation::drops_result)
    }

    fn check_turn(&self, method: &str) -> Result<()> {
        let problem = "the actor has no such method that takes turns";
        if (self.is_turn)(method) { Ok(()) } else { Err(Error::invalid("method", method, problem)) }
    }

    /// Deactivates the actor after this turn. Its next request activates it again.
    pub fn deactivate(&mut self) {
        self.door.tell(Command::End(Then::Deactivate));
    }

    /// Deactivates the actor after this turn and deletes its state.
    pub fn delete(&mut self) {
        self.door.tell(Command::End(Then::Delete));
    }
}

impl<S> Deref for Turn<S> {
    type Target = S;
    fn deref(&self) -> &S {
        &self.state
    }
}

impl<S> DerefMut for Turn<S> {
    fn deref_mut(&mut self) -> &mut S {
        &mut self.state
    }
}
