//! The side effects that a turn requests: timers, reminders, messages, collections and deactivation. They apply only if the turn succeeds.

use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use quark_core::{Error, MAX_TIMEOUT, Result, Text};

use crate::persist::rows::{Rows, RowsMark};
use crate::values::collection_rows::{Edits, Index};
use crate::values::letter::OutgoingMessage;
use crate::values::reminder::{ReminderOp, Schedule};

/// The settings of a timer. A [`Duration`] converts to a timer with that interval.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timer {
    every: Duration,
    keeps_alive: bool,
}

impl Timer {
    /// Creates a timer with this interval.
    #[must_use]
    pub fn every(interval: Duration) -> Self {
        Self { every: interval, keeps_alive: false }
    }

    /// Keeps the actor from becoming idle.
    #[must_use]
    pub fn keep_alive(mut self) -> Self {
        self.keeps_alive = true;
        self
    }

    pub(crate) fn interval(self) -> Duration {
        self.every
    }

    pub(crate) fn keeps_alive(self) -> bool {
        self.keeps_alive
    }

    /// Rejects an interval of zero, and limits the interval to [`MAX_TIMEOUT`].
    fn checked(mut self) -> Result<Self> {
        if self.every.is_zero() {
            return Err(Error::invalid("every", self.every, "must be longer than zero"));
        }
        self.every = self.every.min(MAX_TIMEOUT);
        Ok(self)
    }
}

impl From<Duration> for Timer {
    fn from(interval: Duration) -> Self {
        Self::every(interval)
    }
}

/// A deactivation to perform after a successful turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Then {
    /// Deactivate the actor; its next request activates it again.
    Deactivate,
    /// Deactivate the actor and delete its state.
    Delete,
}

/// Changes to apply after a successful turn, activation or deactivation.
#[derive(Default)]
pub struct TurnChanges {
    then: Option<Then>,
    /// The timers to set or, with `None`, to cancel, by method.
    timers: Vec<(Text, Option<Timer>)>,
    reminders: Vec<ReminderOp>,
    rows: Rows,
    /// Shared with the turn's handles of collections.
    edits: OnceLock<Arc<Mutex<Edits>>>,
    /// This is the last turn of its job.
    ends_job: bool,
    /// Its deletion also removes what is remembered of the actor.
    forgets: bool,
    /// A part of the changes was taken for a save.
    has_saved: bool,
    step: Option<Box<StepResult>>,
}

/// How far the changes of a turn had come. Not a stable interface.
#[doc(hidden)]
#[derive(Clone, Copy)]
pub struct Savepoint {
    then: Option<Then>,
    timers: usize,
    reminders: usize,
    rows: RowsMark,
    edits: u64,
}

/// The path of the step that a turn is, its result, and its undo.
pub(crate) type StepResult = (String, Bytes, Option<OutgoingMessage>);

/// The parts of [`TurnChanges`].
type Parts = (Option<Then>, Vec<(Text, Option<Timer>)>, Vec<ReminderOp>, Rows);

impl TurnChanges {
    /// Takes the changes that are stored, and leaves those that wait for the end of the turn.
    pub(crate) fn take_stored(&mut self) -> Self {
        self.has_saved = true;
        self.take_edits();
        let (reminders, rows) = (std::mem::take(&mut self.reminders), std::mem::take(&mut self.rows));
        Self { reminders, rows, ..Self::default() }
    }

    /// Returns the turn's changes of collections. They begin with `index`.
    pub(crate) fn edits(&self, index: impl FnOnce() -> Index) -> Arc<Mutex<Edits>> {
        self.edits.get_or_init(|| Arc::new(Mutex::new(Edits::new(index())))).clone()
    }

    /// Returns these changes if the turn has used a collection.
    pub(crate) fn used_edits(&self) -> Option<MutexGuard<'_, Edits>> {
        self.edits.get().map(|edits| edits.lock().expect("no panic while locked"))
    }

    fn take_edits(&mut self) {
        let taken = self.used_edits().and_then(|mut edits| edits.take());
        taken.into_iter().for_each(|items| self.rows.add_items(items));
    }

    /// Returns the function to call when all that was [taken](Self::take_stored) is stored.
    pub(crate) fn confirmation(&self) -> impl FnOnce() + use<> {
        let taken = self.edits.get().cloned().zip(self.used_edits().map(|edits| edits.index().version()));
        move || {
            if let Some((edits, version)) = taken {
                edits.lock().expect("no panic while locked").confirm(version);
            }
        }
    }

    /// Returns the error of the turn's last read of a collection that the store has failed. A turn that fails with it should pass it
    /// on unchanged, so that a call with a key is repeated.
    #[must_use]
    pub fn read_error(&self) -> Option<Error> {
        self.used_edits()?.read_error().cloned()
    }

    pub(crate) fn savepoint(&self) -> Savepoint {
        let (timers, reminders) = (self.timers.len(), self.reminders.len());
        Savepoint { then: self.then, timers, reminders, rows: self.rows.mark(), edits: self.edit_count() }
    }

    /// Takes back all since a savepoint but the changes of collections. Returns true if there are any of those.
    pub(crate) fn roll_back(&mut self, to: Savepoint) -> bool {
        self.then = to.then;
        self.timers.truncate(to.timers);
        self.reminders.truncate(to.reminders);
        self.rows.cut_back(to.rows);
        self.edit_count() != to.edits
    }

    fn edit_count(&self) -> u64 {
        self.used_edits().filter(|edits| edits.has_changes()).map_or(0, |edits| edits.index().version())
    }

    pub(crate) fn then(&self) -> Option<Then> {
        self.then
    }

    pub(crate) fn take_timers(&mut self) -> Vec<(Text, Option<Timer>)> {
        std::mem::take(&mut self.timers)
    }

    pub(crate) fn rows(&mut self) -> &mut Rows {
        &mut self.rows
    }

    pub(crate) fn forget(&mut self) {
        self.forgets = true;
    }

    pub(crate) fn forgets(&self) -> bool {
        self.forgets
    }

    pub(crate) fn end_job(&mut self) {
        self.ends_job = true;
    }

    pub(crate) fn set_step(&mut self, step: StepResult) {
        self.step = Some(Box::new(step));
    }

    pub(crate) fn is_step(&self) -> bool {
        self.step.is_some()
    }

    pub(crate) fn take_step(&mut self) -> Option<StepResult> {
        self.step.take().map(|step| *step)
    }

    pub(crate) fn has_saved(&self) -> bool {
        self.has_saved
    }

    pub(crate) fn ends_job(&self) -> bool {
        self.ends_job
    }

    pub(crate) fn into_parts(mut self) -> Parts {
        self.take_edits();
        if self.forgets {
            self.rows.forget();
        }
        (self.then, self.timers, self.reminders, self.rows)
    }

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

    /// Schedules a call of a method. Replaces the reminder with the same name. See [`HostAssignment::check_reminders`].
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the interval is shorter than 1 s, or the arguments or the name cannot be used.
    ///
    /// [`HostAssignment::check_reminders`]: crate::host::HostAssignment::check_reminders
    pub fn remind(&mut self, method: impl Into<Text>, schedule: impl Into<Schedule>) -> Result<()> {
        self.reminders.push(ReminderOp::set(method.into(), schedule.into())?);
        Ok(())
    }

    /// Returns true if reminders, messages or collections were changed and not stored yet.
    #[must_use]
    pub fn has_reminders(&self) -> bool {
        !self.reminders.is_empty()
            || !self.rows.is_empty()
            || self.used_edits().is_some_and(|edits| edits.has_changes())
    }

    /// Cancels the reminder with this name, if there is one.
    pub fn cancel_reminder(&mut self, name: impl Into<Text>) {
        self.reminders.push(ReminderOp::Cancel(name.into()));
    }
}
