//! The paths between hosts: their delays and cuts.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::sync::futures::Notified;
use tokio::time::Instant;

use crate::types::names::SiloId;

/// All paths of a network.
pub(super) struct Paths {
    state: Mutex<PathsState>,
    changed: Notify,
}

struct PathsState {
    random: fastrand::Rng,
    delay: (Duration, Duration),
    /// Delays of individual paths, by sender and receiver.
    delays: HashMap<(String, String), (Duration, Duration)>,
    /// The time of each cut, by sender and receiver.
    cuts: HashMap<(String, String), Instant>,
}

impl Default for Paths {
    fn default() -> Self {
        let state = PathsState {
            random: fastrand::Rng::new(),
            delay: Default::default(),
            delays: HashMap::new(),
            cuts: HashMap::new(),
        };
        Self { state: Mutex::new(state), changed: Notify::new() }
    }
}

impl Paths {
    fn lock(&self) -> MutexGuard<'_, PathsState> {
        self.state.lock().expect("no panic while locked")
    }

    pub(super) fn seed(&self, seed: u64) {
        self.lock().random = fastrand::Rng::with_seed(seed);
    }

    pub(super) fn delay(&self, min: Duration, max: Duration) {
        self.lock().delay = (min, max.max(min));
    }

    pub(super) fn delay_way(&self, from: &str, to: &str, min: Duration, max: Duration) {
        self.lock().delays.insert((from.to_owned(), to.to_owned()), (min, max.max(min)));
    }

    pub(super) fn cut(&self, from: &str, to: &str) {
        self.lock().cuts.entry((from.to_owned(), to.to_owned())).or_insert_with(Instant::now);
        self.changed.notify_waiters();
    }

    pub(super) fn heal(&self, from: &str, to: &str) {
        self.lock().cuts.remove(&(from.to_owned(), to.to_owned()));
        self.changed.notify_waiters();
    }

    pub(super) fn heal_all(&self) {
        self.lock().cuts.clear();
        self.changed.notify_waiters();
    }

    /// The time at which the path was cut; `None` if it is open.
    pub(super) fn cut_since(&self, from: &SiloId, to: &SiloId) -> Option<Instant> {
        let state = self.lock();
        if state.cuts.is_empty() {
            return None;
        }
        state.cuts.get(&(from.to_string(), to.to_string())).copied()
    }

    /// Resolves when any path is cut or restored.
    pub(super) fn changed(&self) -> Notified<'_> {
        self.changed.notified()
    }

    /// The arrival time of a message sent now.
    pub(super) fn arrival(&self, from: &SiloId, to: &SiloId) -> Instant {
        let mut state = self.lock();
        let path_delay = match state.delays.is_empty() {
            true => None,
            false => state.delays.get(&(from.to_string(), to.to_string())),
        };
        let (min, max) = path_delay.copied().unwrap_or(state.delay);
        let spread = u64::try_from((max - min).as_micros()).unwrap_or(u64::MAX);
        Instant::now() + min + Duration::from_micros(state.random.u64(0..=spread))
    }

    /// Waits as long as a message takes from one host to the other. If the path is cut, also waits until it is
    /// restored.
    pub(super) async fn travel(&self, from: &SiloId, to: &SiloId) {
        tokio::time::sleep_until(self.arrival(from, to)).await;
        loop {
            let changed = self.changed();
            let mut changed = std::pin::pin!(changed);
            changed.as_mut().enable();
            if self.cut_since(from, to).is_none() {
                return;
            }
            changed.await;
        }
    }
}
