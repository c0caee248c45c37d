//! Timers: turns that a live actor takes at regular intervals.

use std::collections::BTreeMap;
use std::collections::btree_map::OccupiedEntry;
use std::sync::atomic::{AtomicU64, Ordering};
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
    next: TickKey,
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

/// The next tick of each timer of a type. Not a heap, because a timer that each call resets must not leave entries behind.
pub(crate) struct TickQueue<H: Host>(Mutex<BTreeMap<TickKey, Tick<H>>>);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct TickKey {
    due: Duration,
    /// Orders the ticks that are due at the same time.
    number: u64,
}

struct Tick<H: Host> {
    activation: Weak<Activation<H>>,
    method: Text,
}

impl<H: Host> Default for TickQueue<H> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<H: Host> TickQueue<H> {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<TickKey, Tick<H>>> {
        self.0.lock().expect("no panic while locked")
    }

    fn insert(&self, due: Duration, tick: Tick<H>) -> TickKey {
        static NEXT_NUMBER: AtomicU64 = AtomicU64::new(0);
        let key = TickKey { due, number: NEXT_NUMBER.fetch_add(1, Ordering::Relaxed) };
        self.lock().insert(key, tick);
        key
    }

    fn take_due(&self, now: Duration) -> Option<(TickKey, Tick<H>)> {
        self.lock().first_entry().filter(|first| first.key().due <= now).map(OccupiedEntry::remove_entry)
    }
}

impl<H: Host> Type<H> {
    /// Adds the ticks that are due to the mailboxes of their actors. Returns the time of the next one.
    pub(crate) fn begin_ticks(&self, now: Duration) -> Option<Duration> {
        while let Some((key, tick)) = self.ticks.take_due(now) {
            if let Some(activation) = tick.activation.upgrade() {
                activation.tick(&tick.method, key, now);
            }
        }
        self.ticks.lock().first_key_value().map(|(key, _)| key.due)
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
            for replaced in timers.0.extract_if(.., |running| running.method == method) {
                self.actor_type().ticks.lock().remove(&replaced.next);
            }
            if let Some(timer) = timer {
                let next = self.queue_tick(method.clone(), self.actor_type().now() + timer.every);
                timers.0.push(Running { method, timer, next, waits: false });
            }
        }
        state.timers.take_if(|timers| timers.0.is_empty());
    }

    /// Cancels all timers of the actor.
    pub(crate) fn cancel_timers(&self, state: &mut ActivationState<H>) {
        for running in state.timers.take().into_iter().flat_map(|timers| timers.0) {
            self.actor_type().ticks.lock().remove(&running.next);
        }
    }

    fn queue_tick(self: &Arc<Self>, method: Text, due: Duration) -> TickKey {
        let key = self.actor_type().ticks.insert(due, Tick { activation: Arc::downgrade(self), method });
        self.actor_type().wake_at(due);
        key
    }

    /// Adds a tick to the mailbox unless one is already there, and schedules the next tick.
    fn tick(self: &Arc<Self>, method: &Text, key: TickKey, now: Duration) {
        let mut state = self.lock();
        let is_alive = matches!(state.lifecycle.phase(), Phase::Idle | Phase::Turn);
        let timer = state.timers.as_mut().and_then(|timers| timers.find(method));
        // Ignores the tick if its timer was cancelled or reset, or the actor has ended.
        let Some(running) = timer.filter(|running| running.next == key && is_alive) else { return };
        running.next = self.queue_tick(method.clone(), next_time(key.due, running.timer.every, now));
        if !std::mem::replace(&mut running.waits, true) {
            state.lifecycle.push(MailboxEntry::Tick(method.clone(), self.actor_type().alarm.work()));
        }
        drop(state);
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
    use crate::ActorType;
    use crate::host::{Job, Options};

    struct NoHost;

    impl Host for NoHost {
        type Object = ();
        type Ticket = ();

        fn run(&self, _job: Job<Self>) {}

        fn refuse(&self, (): (), _error: Error) {}
    }

    #[test]
    fn reset_and_cancelled_timers_leave_nothing_in_the_queue() {
        let actor_type = ActorType::new("T", Options::default(), NoHost);
        let activation = Activation::new(actor_type.0.clone(), "1".into());
        let mut state = activation.lock();
        let hourly = |method: &str| (method.into(), Some(Timer::every(Duration::from_secs(3600))));
        for _ in 0..100 {
            activation
                .change_timers(&mut state, vec![hourly("a"), hourly("b"), hourly("c"), ("c".into(), None)]);
        }
        assert_eq!(actor_type.0.ticks.lock().len(), 2);
        activation.cancel_timers(&mut state);
        assert!(actor_type.0.ticks.lock().is_empty());
    }

    #[test]
    fn missed_times_are_left_out() {
        let at = Duration::from_millis;
        for (now, next) in [(100, 110), (109, 110), (110, 120), (1_234, 1_240)] {
            assert_eq!(next_time(at(100), at(10), at(now)), at(next));
        }
    }
}
