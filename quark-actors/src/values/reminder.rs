//! Reminder schedules as actors specify them, their conversion to the stored form, and the next due time.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quark_core::{Error, Result, Text};
use serde::Serialize;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use crate::base::cron::Cron;
use crate::storage::{Reminder, ReminderChange, whole_millis};
use crate::values::typed_calls::encode_stored_arguments;

/// The minimum interval of a repeating reminder. Timers allow shorter intervals.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// Longer delays and intervals are clamped to this, so that dates do not overflow.
const MAX_DELAY: Duration = Duration::from_secs(100 * 366 * 24 * 3600);
/// The beginning of the year 10000, in Unix time.
const END_OF_DATES: Duration = Duration::from_secs(253_402_300_800);
/// The stored interval of a reminder that follows a cron text. It marks the reminder as one that repeats.
const CRON_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// The missed times of a cron text are counted one by one, up to this number.
const MAX_MISSED: usize = 10_000;

/// The timing, arguments and name of a reminder. A [`Duration`] converts to a single call after that delay, and a [`SystemTime`] to
/// one at that time.
#[derive(Clone, Debug)]
pub struct Schedule {
    first: Result<First>,
    every: Option<Duration>,
    arguments: Result<Bytes>,
    name: Option<Text>,
}

/// When a reminder is due first.
#[derive(Clone, Debug)]
enum First {
    After(Duration),
    At(SystemTime),
    Cron(Cron),
}

impl Schedule {
    fn new(first: Result<First>) -> Self {
        Self { first, every: None, arguments: Ok(Bytes::new()), name: None }
    }

    /// Calls the method once, after this delay.
    #[must_use]
    pub fn after(delay: Duration) -> Self {
        Self::new(Ok(First::After(delay.min(MAX_DELAY))))
    }

    /// Calls the method once, when the store's clock shows this time; at once if that is past.
    #[must_use]
    pub fn at(time: SystemTime) -> Self {
        let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        if since >= END_OF_DATES {
            return Self::new(Err(Error::invalid("at", since, "must be a Unix time before the year 10000")));
        }
        // Stores keep whole milliseconds, and a reminder never comes early.
        let rounded = whole_millis(SystemTime::UNIX_EPOCH + since + Duration::from_nanos(999_999));
        Self::new(Ok(First::At(rounded)))
    }

    /// Calls the method at the times of a cron text in a time zone: `Schedule::cron("0 3 * * *", "Europe/Berlin")`.
    ///
    /// The fields are minute, hour, day, month and weekday; seconds may stand before them. A time that a change of the clocks skips
    /// or repeats comes once. A text that names every hour goes on in each hour that passes.
    #[must_use]
    pub fn cron(text: &str, zone: &str) -> Self {
        Self::new(Cron::new(text, zone).map(First::Cron))
    }

    /// Calls the method at this interval, which is also the time until the first call.
    #[must_use]
    pub fn every(interval: Duration) -> Self {
        Self::after(interval).and_every(interval)
    }

    /// Repeats the call at this interval. Not for a cron text.
    #[must_use]
    pub fn and_every(mut self, interval: Duration) -> Self {
        self.every = Some(interval);
        self
    }

    /// Sets the positional arguments of the method, a tuple.
    #[must_use]
    pub fn arguments(mut self, arguments: impl Serialize) -> Self {
        self.arguments = encode_stored_arguments(&[], &arguments);
        self
    }

    /// Sets the arguments in the encoding of the actor's type.
    #[must_use]
    pub fn encoded_arguments(mut self, arguments: impl Into<Bytes>) -> Self {
        self.arguments = Ok(arguments.into());
        self
    }

    /// Sets the reminder's name, so that an actor can have several reminders for one method. The default is the name of the
    /// method.
    #[must_use]
    pub fn name(mut self, name: impl Into<Text>) -> Self {
        self.name = Some(name.into());
        self
    }
}

impl From<Duration> for Schedule {
    fn from(delay: Duration) -> Self {
        Self::after(delay)
    }
}

impl From<SystemTime> for Schedule {
    fn from(time: SystemTime) -> Self {
        Self::at(time)
    }
}

impl From<Cron> for Schedule {
    fn from(cron: Cron) -> Self {
        Self::new(Ok(First::Cron(cron)))
    }
}

/// The reminder for which a method is called.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueCall {
    /// The reminder's name.
    pub reminder: Text,
    /// The time at which it was due, according to the store's clock.
    pub due: SystemTime,
    /// The number of later occurrences that were missed.
    pub missed: u64,
}

impl DueCall {
    /// Returns it with the times of a later call among the missed ones.
    pub(crate) fn followed_by(self, later: &Self) -> Self {
        Self { missed: self.missed.saturating_add(later.missed).saturating_add(1), ..self }
    }
}

/// A reminder change that an actor requested, to be stored with its turn.
#[derive(Clone)]
pub(crate) enum ReminderOp {
    Set(NewReminder),
    /// Sets the next occurrence of a reminder that repeats.
    Repeat(Reminder),
    Cancel(Text),
}

#[derive(Clone)]
pub(crate) struct NewReminder {
    name: Text,
    /// As it is stored.
    method: Text,
    arguments: Bytes,
    first: First,
    every: Option<Duration>,
    requested_at: Instant,
    setter: Setter,
}

/// The code that has set a reminder.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Setter {
    OwnCall,
    Activation,
    Other,
}

impl NewReminder {
    /// `now` is the time at the moment `asked`.
    fn due(&self, now: SystemTime, asked: Instant) -> SystemTime {
        match &self.first {
            First::After(delay) => now + delay.saturating_sub(asked - self.requested_at),
            First::At(time) => *time,
            First::Cron(cron) => cron.next(now).unwrap_or(now + MAX_DELAY),
        }
    }
}

/// Returns the first passed time of a stored reminder that another cron expression has too.
fn first_common_time(old: &Reminder, new: &Cron, now: SystemTime) -> Option<SystemTime> {
    let from = |cron: &Cron, time: SystemTime| cron.next(time.checked_sub(Duration::from_millis(1))?);
    let (old_cron, mut time) = (Cron::split(&old.method).ok()?.0?, old.due);
    for _ in 0..MAX_MISSED {
        let of_new = from(new, time).filter(|time| *time <= now)?;
        time = from(&old_cron, of_new)?;
        if time == of_new {
            return Some(time);
        }
    }
    None
}

/// A reminder that a turn on another silo has set.
pub(crate) struct RemoteReminder {
    /// As it is stored.
    pub(crate) method: Text,
    pub(crate) arguments: Bytes,
    /// The delay of a reminder that has neither a time nor a cron expression.
    pub(crate) after: Duration,
    pub(crate) at: Option<SystemTime>,
    pub(crate) every: Option<Duration>,
}

impl RemoteReminder {
    /// Returns its method and its schedule.
    pub(crate) fn into_parts(self) -> Result<(Text, Schedule)> {
        let (cron, method) = Cron::split(&self.method)?;
        let once = self.at.map_or(Schedule::after(self.after), Schedule::at);
        let schedule = cron.map_or(Schedule { every: self.every, ..once }, Schedule::from);
        Ok((method.into(), schedule.encoded_arguments(self.arguments)))
    }
}

impl ReminderOp {
    /// # Errors
    /// `INVALID_ARGUMENT` if the interval is too short, or the times, the arguments or the name cannot be used.
    pub(crate) fn set(method: Text, schedule: Schedule) -> Result<Self> {
        let Schedule { first, every, arguments, name } = schedule;
        if let Some(every) = every.filter(|every| *every < MIN_INTERVAL) {
            return Err(Error::invalid(
                "every",
                every,
                "must be at least 1 s; timers have shorter intervals",
            ));
        }
        let name = name.unwrap_or_else(|| method.clone());
        if name.is_empty() || name.len() > 1_024 || name.chars().any(char::is_control) {
            let problem = "must have 1 to 1,024 bytes and no control characters";
            return Err(Error::invalid("name", name.as_str(), problem));
        }
        let (first, arguments, requested_at) = (first?, arguments?, Instant::now());
        let (method, every) = match (&first, every) {
            (First::Cron(cron), None) => (cron.before(&method), Some(CRON_INTERVAL)),
            (First::Cron(_), Some(every)) => {
                return Err(Error::invalid("every", every, "cannot be combined with a cron text"));
            }
            _ => (method, every.map(|every| every.min(MAX_DELAY))),
        };
        Ok(Self::Set(NewReminder {
            name,
            method,
            arguments,
            first,
            every,
            requested_at,
            setter: Setter::Other,
        }))
    }

    pub(crate) fn name(&self) -> &Text {
        match self {
            Self::Set(requested) => &requested.name,
            Self::Repeat(reminder) => &reminder.name,
            Self::Cancel(name) => name,
        }
    }

    /// Says that the actor has asked for it as it starts.
    pub(crate) fn note_activation(&mut self) {
        if let Self::Set(new) = self {
            new.setter = Setter::Activation;
        }
    }

    /// Returns the cron expression that it sets.
    pub(crate) fn cron(&self) -> Option<&Cron> {
        if let Self::Set(NewReminder { first: First::Cron(cron), .. }) = self { Some(cron) } else { None }
    }

    /// Returns the size of the arguments that it stores.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Set(requested) => requested.arguments.len(),
            Self::Repeat(reminder) => reminder.arguments.len(),
            Self::Cancel(_) => 0,
        }
    }

    /// Returns the reminder that a turn sets, for the actor's silo; `None` if it cancels one.
    pub(crate) fn into_remote(self) -> Option<RemoteReminder> {
        let Self::Set(new) = self else { return None };
        let (after, at) = match new.first {
            First::After(delay) => (delay.saturating_sub(new.requested_at.elapsed()), None),
            First::At(time) => (Duration::ZERO, Some(time)),
            First::Cron(_) => (Duration::ZERO, None),
        };
        Some(RemoteReminder { method: new.method, arguments: new.arguments, after, at, every: new.every })
    }

    /// Returns true if [`into_change`](Self::into_change) needs the reminder that this replaces.
    pub(crate) fn needs_stored(&self) -> bool {
        matches!(self, Self::Set(NewReminder { every: Some(_), .. }) | Self::Repeat(_))
    }

    /// `now` is the store's time at the moment `asked`, or later.
    pub(crate) fn into_change(
        self,
        now: SystemTime,
        asked: Instant,
        encoding: &Text,
        stored: Option<Reminder>,
    ) -> ReminderChange {
        // Only an operator ends a pause, which may have begun while the reminder's method ran.
        let pause = stored.as_ref().filter(|old| old.is_paused());
        let problem = pause.map(|old| old.problem.clone()).unwrap_or_default();
        let new = match self {
            Self::Repeat(reminder) => return ReminderChange::Set(Reminder { problem, ..reminder }),
            Self::Cancel(name) => return ReminderChange::Cancel(name),
            Self::Set(new) => new,
        };
        // Without a time that is kept, an actor that sets a reminder as it starts would put off each of its calls.
        let waiting = stored.filter(|old| old.problem.is_empty() && new.setter != Setter::OwnCall);
        let kept = waiting.and_then(|old| match &new.first {
            First::After(_) if new.setter == Setter::Activation && old.method == new.method => {
                (old.every.is_some() && old.due < new.due(now, asked)).then_some((old.due, old.crashes))
            }
            _ if old.due > now => None,
            First::Cron(_) if old.method == new.method => Some((old.due, old.crashes)),
            First::Cron(cron) => Some((first_common_time(&old, cron, now)?, 0)),
            First::After(_) | First::At(_) => None,
        });
        let (due, crashes) = kept.unwrap_or_else(|| (whole_millis(new.due(now, asked)), 0));
        let NewReminder { name, method, arguments, every, .. } = new;
        let encoding = encoding.clone();
        ReminderChange::Set(Reminder { name, due, every, method, encoding, arguments, crashes, problem })
    }
}

/// The reminder that triggered a turn. It remains due unless the turn is stored.
pub(crate) struct RunningReminder {
    reminder: Reminder,
    method: Text,
    /// The next due time; `None` if the reminder ends with this call.
    next: Option<SystemTime>,
    /// The turn itself sets or cancels this reminder, so the end of its call changes nothing.
    is_replaced: bool,
    has_crashed: bool,
    /// Keeps other suspects of crashes from running.
    _permit: Option<OwnedSemaphorePermit>,
}

impl RunningReminder {
    pub(crate) fn new(
        reminder: Reminder,
        method: Text,
        next: Option<SystemTime>,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Self {
        Self { reminder, method, next, is_replaced: false, has_crashed: false, _permit: permit }
    }

    /// Returns the method to call, its arguments and their encoding.
    pub(crate) fn call(&self) -> (Text, Bytes, Text) {
        (self.method.clone(), self.reminder.arguments.clone(), self.reminder.encoding.clone())
    }

    /// Returns the reminder without the crash that was counted in advance, if one was: its turn has ended in a living silo.
    pub(crate) fn acquitted(self) -> Option<Reminder> {
        (self.reminder.crashes > 0 && !self.has_crashed).then_some(Reminder { crashes: 0, ..self.reminder })
    }

    pub(crate) fn count_crash(&mut self) {
        self.has_crashed = true;
    }

    /// Takes note of changes that the turn saves.
    pub(crate) fn see(&mut self, ops: &mut [ReminderOp]) {
        for op in ops.iter_mut().filter(|op| *op.name() == self.reminder.name) {
            self.is_replaced = true;
            if let ReminderOp::Set(new) = op {
                new.setter = Setter::OwnCall;
            }
        }
    }

    /// Adds the change that reschedules or deletes the reminder to the last ones of its turn.
    pub(crate) fn finish(&mut self, ops: &mut Vec<ReminderOp>) {
        self.see(ops);
        if !self.is_replaced {
            ops.push(match self.next {
                Some(due) => ReminderOp::Repeat(Reminder { due, crashes: 0, ..self.reminder.clone() }),
                None => ReminderOp::Cancel(self.reminder.name.clone()),
            });
        }
    }
}

/// Returns the number of missed occurrences and the next due time, which is `None` for a one-shot reminder.
pub(crate) fn next_occurrence(
    due: SystemTime,
    every: Option<Duration>,
    now: SystemTime,
) -> (u64, Option<SystemTime>) {
    let Some(every) = every.filter(|every| !every.is_zero()) else { return (0, None) };
    let late = now.duration_since(due).unwrap_or_default();
    let missed = late.as_millis() / every.as_millis().max(1);
    let passed = u32::try_from(missed + 1).ok().and_then(|count| every.checked_mul(count));
    // After more than 2^32 missed intervals, the next time is no longer aligned with the schedule.
    (missed.try_into().unwrap_or(u64::MAX), Some(passed.map_or(now + every, |passed| due + passed)))
}

/// The same for a reminder that follows a cron text.
pub(crate) fn next_cron_time(due: SystemTime, cron: &Cron, now: SystemTime) -> (u64, Option<SystemTime>) {
    let later = std::iter::successors(cron.next(due), |time| cron.next(*time));
    (later.take(MAX_MISSED).take_while(|time| *time <= now).count() as u64, cron.next(now.max(due)))
}

/// Returns the time at which a paused reminder is due if it is resumed now.
pub(crate) fn due_after_pause(reminder: &Reminder, now: SystemTime) -> SystemTime {
    let next = match Cron::split(&reminder.method) {
        _ if reminder.due > now => None,
        Ok((Some(cron), _)) => cron.next(now),
        _ => next_occurrence(reminder.due, reminder.every, now).1,
    };
    next.unwrap_or(reminder.due)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missed_times_are_counted_and_the_next_one_is_on_the_grid() {
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let every = Some(Duration::from_secs(10));
        for (now, missed, following) in [(100, 0, 110), (109, 0, 110), (110, 1, 120), (1_234, 113, 1_240)] {
            assert_eq!(next_occurrence(at(100), every, at(now)), (missed, Some(at(following))), "at {now}");
        }
        assert_eq!(next_occurrence(at(100), None, at(1_234)), (0, None));
    }
}
