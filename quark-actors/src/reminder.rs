//! Reminder schedules as actors specify them, their conversion to the stored form, and the next due time.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quark_core::{Error, Result, Text};
use serde::Serialize;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use crate::storage::{Reminder, ReminderChange, whole_millis};
use crate::typed_calls::encode_stored_arguments;

/// The minimum interval of a repeating reminder. Timers allow shorter intervals.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// Longer delays and intervals are clamped to this, so that dates do not overflow.
const MAX_DELAY: Duration = Duration::from_secs(100 * 366 * 24 * 3600);

/// The timing, arguments and name of a reminder. A [`Duration`] converts to a single call after that delay.
#[derive(Clone, Debug)]
pub struct Schedule {
    after: Option<Duration>,
    every: Option<Duration>,
    arguments: Result<Bytes>,
    name: Option<Text>,
}

impl Schedule {
    /// Calls the method once, after this delay.
    #[must_use]
    pub fn after(delay: Duration) -> Self {
        Self { after: Some(delay), every: None, arguments: Ok(Bytes::new()), name: None }
    }

    /// Calls the method at this interval, which is also the time until the first call.
    #[must_use]
    pub fn every(interval: Duration) -> Self {
        Self { after: None, ..Self::after(interval) }.and_every(interval)
    }

    /// Repeats the call at this interval.
    #[must_use]
    pub fn and_every(mut self, interval: Duration) -> Self {
        self.every = Some(interval);
        self
    }

    /// Sets the positional arguments of the method, a tuple.
    #[must_use]
    pub fn arguments(mut self, arguments: impl Serialize) -> Self {
        self.arguments = encode_stored_arguments(&arguments);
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
    method: Text,
    arguments: Bytes,
    after: Duration,
    every: Option<Duration>,
    requested_at: Instant,
}

impl ReminderOp {
    /// # Errors
    /// `INVALID_ARGUMENT` if the interval is too short, or the arguments or the name cannot be used.
    pub(crate) fn set(method: Text, schedule: Schedule) -> Result<Self> {
        let Schedule { after, every, arguments, name } = schedule;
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
        let after = after.or(every).unwrap_or_default().min(MAX_DELAY);
        let every = every.map(|every| every.min(MAX_DELAY));
        let requested_at = Instant::now();
        Ok(Self::Set(NewReminder { name, method, arguments: arguments?, after, every, requested_at }))
    }

    pub(crate) fn name(&self) -> &Text {
        match self {
            Self::Set(requested) => &requested.name,
            Self::Repeat(reminder) => &reminder.name,
            Self::Cancel(name) => name,
        }
    }

    /// Returns the size of the arguments that it stores.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Set(requested) => requested.arguments.len(),
            Self::Repeat(reminder) => reminder.arguments.len(),
            Self::Cancel(_) => 0,
        }
    }

    /// Returns method, arguments, remaining delay and interval of a reminder that a turn sets.
    pub(crate) fn into_request(self) -> Option<(Text, Bytes, Duration, Option<Duration>)> {
        let Self::Set(new) = self else { return None };
        Some((new.method, new.arguments, new.after.saturating_sub(new.requested_at.elapsed()), new.every))
    }

    /// `now` is the store's time at the moment `asked`, or later.
    pub(crate) fn into_change(self, now: SystemTime, asked: Instant, encoding: &Text) -> ReminderChange {
        match self {
            Self::Repeat(reminder) => ReminderChange::Set(reminder),
            Self::Cancel(name) => ReminderChange::Cancel(name),
            Self::Set(NewReminder { name, method, arguments, after, every, requested_at }) => {
                let due = whole_millis(now + after.saturating_sub(asked - requested_at));
                let encoding = encoding.clone();
                let (crashes, problem) = (0, Text::default());
                ReminderChange::Set(Reminder {
                    name,
                    due,
                    every,
                    method,
                    encoding,
                    arguments,
                    crashes,
                    problem,
                })
            }
        }
    }
}

/// The reminder that triggered a turn. It remains due unless the turn is stored.
pub(crate) struct RunningReminder {
    reminder: Reminder,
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
        next: Option<SystemTime>,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Self {
        Self { reminder, next, is_replaced: false, has_crashed: false, _permit: permit }
    }

    /// Returns the method to call, its arguments and their encoding.
    pub(crate) fn call(&self) -> (Text, Bytes, Text) {
        (self.reminder.method.clone(), self.reminder.arguments.clone(), self.reminder.encoding.clone())
    }

    /// Returns the reminder without the crash that was counted in advance, if one was: its turn has ended in a living silo.
    pub(crate) fn acquitted(self) -> Option<Reminder> {
        (self.reminder.crashes > 0 && !self.has_crashed).then_some(Reminder { crashes: 0, ..self.reminder })
    }

    pub(crate) fn count_crash(&mut self) {
        self.has_crashed = true;
    }

    /// Takes note of changes that the turn saves.
    pub(crate) fn see(&mut self, ops: &[ReminderOp]) {
        self.is_replaced |= ops.iter().any(|op| *op.name() == self.reminder.name);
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
