//! Timers: turns that a live actor takes at regular intervals.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use quark_core::{Error, MAX_TIMEOUT, Result, Text};

use crate::activation::{Activation, ActivationState, MailboxEntry};
use crate::actor_type::Type;
use crate::host::Host;
use crate::lifecycle::Phase;

/// The settings of a timer. A [`Duration`] converts to a timer with that interval.
#[derive(Clone, Copy, Debug)]
pub struct Timer {
    pub(crate) every: Duration,
    pub(crate) keeps_alive: bool,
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

    /// Rejects an interval of zero, and limits the interval to [`MAX_TIMEOUT`].
    pub(crate) fn checked(mut self) -> Result<Self> {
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

/// The timers of a live actor.
#[derive(Default)]
pub(crate) struct Timers(Vec<Running>);

struct Running {
    method: Text,
    timer: Timer,
    due: Duration,
    /// A tick is in the mailbox. Further ticks are skipped meanwhile.
    waits: bool,
}

impl Timers {
    pub(crate) fn keeps_alive(&self) -> bool {
        self.0.iter().any(|running| running.timer.keeps_alive)
    }

    fn find(&mut self, method: &str) -> Option<&mut Running> {
        self.0.iter_mut().find(|running| running.method == method)
    }

    /// Marks a queued tick as started. Returns false if its timer was cancelled or reset since.
    pub(crate) fn begin(&mut self, method: &str) -> bool {
        self.find(method).is_some_and(|running| std::mem::take(&mut running.waits))
    }
}

/// The next tick of each timer of a type.
pub(crate) struct TickQueue<H: Host>(Mutex<BinaryHeap<Tick<H>>>);

struct Tick<H: Host> {
    due: Duration,
    activation: Weak<Activation<H>>,
    method: Text,
}

impl<H: Host> Default for TickQueue<H> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<H: Host> TickQueue<H> {
    fn lock(&self) -> MutexGuard<'_, BinaryHeap<Tick<H>>> {
        self.0.lock().expect("no panic while locked")
    }

    fn take_due(&self, now: Duration) -> Option<Tick<H>> {
        let mut ticks = self.lock();
        let is_due = ticks.peek().is_some_and(|tick| tick.due <= now);
        if is_due { ticks.pop() } else { None }
    }
}

/// The earliest tick is the greatest, because a `BinaryHeap` returns that first.
impl<H: Host> Ord for Tick<H> {
    fn cmp(&self, other: &Self) -> Ordering {
        other.due.cmp(&self.due)
    }
}

impl<H: Host> PartialOrd for Tick<H> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<H: Host> PartialEq for Tick<H> {
    fn eq(&self, other: &Self) -> bool {
        self.due == other.due
    }
}

impl<H: Host> Eq for Tick<H> {}

impl<H: Host> Type<H> {
    /// Adds the ticks that are due to the mailboxes of their actors. Returns the time of the next one.
    pub(crate) fn begin_ticks(&self, now: Duration) -> Option<Duration> {
        while let Some(tick) = self.ticks.take_due(now) {
            if let Some(activation) = tick.activation.upgrade() {
                activation.tick(&tick.method, tick.due, now);
            }
        }
        self.ticks.lock().peek().map(|tick| tick.due)
    }
}

impl<H: Host> Activation<H> {
    /// Sets or, with `None`, cancels timers.
    pub(crate) fn change_timers(
        self: &Arc<Self>,
        state: &mut ActivationState<H>,
        changes: Vec<(Text, Option<Timer>)>,
    ) {
        for (method, timer) in changes {
            let timers = state.timers.get_or_insert_default();
            timers.0.retain(|running| running.method != method);
            if let Some(timer) = timer {
                let due = self.actor_type().now() + timer.every;
                timers.0.push(Running { method: method.clone(), timer, due, waits: false });
                self.queue_tick(method, due);
            }
        }
        state.timers.take_if(|timers| timers.0.is_empty());
    }

    fn queue_tick(self: &Arc<Self>, method: Text, due: Duration) {
        self.actor_type().ticks.lock().push(Tick { due, activation: Arc::downgrade(self), method });
        self.actor_type().wake_at(due);
    }

    /// Adds a tick to the mailbox unless one is already there, and schedules the next tick.
    fn tick(self: &Arc<Self>, method: &Text, due: Duration, now: Duration) {
        let mut state = self.lock();
        let is_alive = matches!(state.lifecycle.phase(), Phase::Idle | Phase::Turn);
        let timer = state.timers.as_mut().and_then(|timers| timers.find(method));
        // Ignores the tick if its timer was cancelled or reset, or the actor has ended.
        let Some(running) = timer.filter(|running| running.due == due && is_alive) else { return };
        running.due = next_time(due, running.timer.every, now);
        let (next, waits) = (running.due, std::mem::replace(&mut running.waits, true));
        if !waits {
            state.lifecycle.push(MailboxEntry::Tick(method.clone(), self.actor_type().alarm.work()));
        }
        drop(state);
        self.queue_tick(method.clone(), next);
        self.run_next();
    }
}

/// Returns the first time after `now` that is a whole number of intervals after `due`.
fn next_time(due: Duration, every: Duration, now: Duration) -> Duration {
    let passed = now.saturating_sub(due).as_nanos() / every.as_nanos().max(1);
    let passed = u32::try_from(passed + 1).unwrap_or(u32::MAX);
    due + every.checked_mul(passed).unwrap_or(MAX_TIMEOUT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missed_times_are_left_out() {
        let at = Duration::from_millis;
        for (now, next) in [(100, 110), (109, 110), (110, 120), (1_234, 1_240)] {
            assert_eq!(next_time(at(100), at(10), at(now)), at(next));
        }
    }
}
