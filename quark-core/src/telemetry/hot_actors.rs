//! The busiest actors of a silo. They are tracked only while an observer polls for them.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;

use crate::types::envelope::Text;

/// The type and id of an actor.
pub(crate) type ActorName = (Text, Text);

/// The length of a window. Reports cover the last complete one and the current one.
const WINDOW: Duration = Duration::from_secs(5);
/// Tracking stops this long after the last poll.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// The maximum number of actors that are counted in one window.
const MAX_ACTORS: usize = 10_000;

#[derive(Default)]
pub(crate) struct HotActors {
    is_counting: AtomicBool,
    windows: Mutex<Option<Windows>>,
}

struct Windows {
    /// The time of the last poll.
    last_poll: Instant,
    began: Instant,
    running: HashMap<ActorName, ActorLoad>,
    /// The previous window, with its duration.
    before: (Arc<HashMap<ActorName, ActorLoad>>, Duration),
}

/// The load of one actor.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct ActorLoad {
    pub(crate) requests: u64,
    /// The total running time of its requests.
    pub(crate) busy: Duration,
}

impl Windows {
    /// Begins a new window when the running one is over.
    fn advance(&mut self, now: Instant) {
        let lasted = now.saturating_duration_since(self.began);
        if lasted >= WINDOW {
            self.before = (Arc::new(std::mem::take(&mut self.running)), lasted);
            self.began = now;
        }
    }
}

impl HotActors {
    pub(crate) fn is_counting(&self) -> bool {
        self.is_counting.load(Ordering::Relaxed)
    }

    /// Counts a request that has ended.
    pub(crate) fn record(&self, actor: ActorName, busy: Duration, now: Instant) {
        let mut windows = self.windows.lock().expect("no panic while locked");
        let Some(current) = &mut *windows else { return };
        if now.saturating_duration_since(current.last_poll) > IDLE_TIMEOUT {
            *windows = None;
            self.is_counting.store(false, Ordering::Relaxed);
            return;
        }
        current.advance(now);
        let is_full = current.running.len() >= MAX_ACTORS;
        if is_full && !current.running.contains_key(&actor) {
            return;
        }
        let counted = current.running.entry(actor).or_default();
        counted.requests += 1;
        // Counts only the running time that falls within the two windows.
        counted.busy += busy.min(now.saturating_duration_since(current.began) + current.before.1);
    }

    /// Returns up to `most` actors by request count and as many by busy time, each with its request rate and
    /// utilization. Starts tracking if it is off.
    pub(crate) fn busiest(&self, most: usize, now: Instant) -> Vec<(ActorName, f64, f64)> {
        let mut windows = self.windows.lock().expect("no panic while locked");
        self.is_counting.store(true, Ordering::Relaxed);
        let current = windows.get_or_insert_with(|| Windows {
            last_poll: now,
            began: now,
            running: HashMap::new(),
            before: (Arc::default(), Duration::ZERO),
        });
        current.last_poll = now;
        current.advance(now);
        let (mut all, (before, lasted)) = (current.running.clone(), current.before.clone());
        let covered = (now.saturating_duration_since(current.began) + lasted).as_secs_f64().max(0.001);
        drop(windows);
        for (actor, of_before) in &*before {
            let counted = all.entry(actor.clone()).or_default();
            counted.requests += of_before.requests;
            counted.busy += of_before.busy;
        }
        let mut sorted: Vec<_> = all.into_iter().collect();
        sorted.sort_by(|(one, of_one), (other, of_other)| {
            (of_other.requests, one).cmp(&(of_one.requests, other))
        });
        let mut longest = sorted.split_off(sorted.len().min(most));
        longest.sort_by_key(|(_, used)| std::cmp::Reverse(used.busy));
        // Adds the remaining actors with the most busy time.
        sorted.extend(longest.into_iter().take(most).filter(|(_, used)| !used.busy.is_zero()));
        let per_second = |(actor, used): (ActorName, ActorLoad)| {
            (actor, used.requests as f64 / covered, used.busy.as_secs_f64() / covered)
        };
        sorted.into_iter().map(per_second).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cart(id: &str) -> ActorName {
        ("Cart".into(), id.into())
    }

    #[test]
    fn actors_are_counted_while_an_observer_polls() {
        let (hot, began) = (HotActors::default(), Instant::now());
        let at = |seconds| began + Duration::from_secs(seconds);
        hot.record(cart("ann"), Duration::ZERO, began);
        assert!(!hot.is_counting() && hot.busiest(5, began).is_empty() && hot.is_counting());
        for _ in 0..10 {
            hot.record(cart("ann"), Duration::from_millis(1), at(1));
        }
        hot.record(cart("bob"), Duration::from_secs(1), at(1));
        hot.record(cart("eve"), Duration::ZERO, at(1));
        let expected = [(cart("ann"), 5.0, 0.005), (cart("bob"), 0.5, 0.5)];
        assert_eq!(hot.busiest(1, at(2)), expected);
        // A report includes the previous window, so that it is not empty at the start of a new one.
        assert_eq!(hot.busiest(1, at(5))[0], (cart("ann"), 2.0, 0.002));
        assert!(hot.busiest(1, at(12)).is_empty());
        hot.record(cart("ann"), Duration::ZERO, at(40));
        assert!(!hot.is_counting());
    }
}
