//! The side effects that a turn requests: timers, reminders and deactivation. They apply only if the turn succeeds.

use quark_core::{Result, Text};

use crate::host::Then;
use crate::reminders::{ReminderOp, Schedule};
use crate::timers::Timer;

/// Changes to apply after a successful turn, activation or deactivation.
#[derive(Default)]
pub struct TurnChanges {
    pub(crate) then: Option<Then>,
    /// The timers to set or, with `None`, to cancel, by method.
    pub(crate) timers: Vec<(Text, Option<Timer>)>,
    pub(crate) reminders: Vec<ReminderOp>,
}

impl TurnChanges {
    /// Requests deactivation or deletion. An earlier deletion takes precedence.
    pub fn end(&mut self, then: Then) {
        if self.then != Some(Then::Delete) {
            self.then = Some(then);
        }
    }

    /// Calls a method at regular intervals while the actor lives. Replaces the method's existing timer.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the interval is zero.
    pub fn set_timer(&mut self, method: impl Into<Text>, timer: impl Into<Timer>) -> Result<()> {
        let timer = Timer::checked(timer.into())?;
        self.timers.push((method.into(), Some(timer)));
        Ok(())
    }

    /// Cancels the timer of a method, if there is one.
    pub fn cancel_timer(&mut self, method: impl Into<Text>) {
        self.timers.push((method.into(), None));
    }

    /// Schedules a call of a method. Replaces the reminder with the same name. See [`Job::check_reminders`].
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the interval is shorter than 1 s, or the arguments or the name cannot be used.
    ///
    /// [`Job::check_reminders`]: crate::host::Job::check_reminders
    pub fn remind(&mut self, method: impl Into<Text>, schedule: impl Into<Schedule>) -> Result<()> {
        self.reminders.push(ReminderOp::set(method.into(), schedule.into())?);
        Ok(())
    }

    /// Returns true if reminders were changed and not stored yet.
    #[must_use]
    pub fn has_reminders(&self) -> bool {
        !self.reminders.is_empty()
    }

    /// Cancels the reminder with this name, if there is one.
    pub fn cancel_reminder(&mut self, name: impl Into<Text>) {
        self.reminders.push(ReminderOp::Cancel(name.into()));
    }
}
