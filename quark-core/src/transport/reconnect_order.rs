//! Keeps requests in order across a reconnect.
//!
//! A sender starts a new epoch, a number that only grows, each time its requests move to another link, and announces it
//! there. The receiver remembers the latest epoch of each sender and refuses requests that arrive on older links. Their
//! calls have already failed, and newer requests may have been delivered since.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::types::names::SiloId;

/// Numbers this process's epochs, across all peers.
pub(crate) struct EpochCounter {
    /// Random; distinguishes processes that use the same silo id one after another.
    instance: u64,
    last: AtomicU64,
}

/// An epoch as announced to the peer: `instance.number`, with `instance` in hexadecimal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LinkEpoch {
    instance: u64,
    pub(crate) number: u64,
}

impl EpochCounter {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self { instance: fastrand::u64(..), last: AtomicU64::new(0) })
    }

    pub(crate) fn next(&self) -> LinkEpoch {
        LinkEpoch { instance: self.instance, number: self.last.fetch_add(1, Ordering::Relaxed) + 1 }
    }
}

impl LinkEpoch {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (instance, number) = text.split_once('.')?;
        Some(Self { instance: u64::from_str_radix(instance, 16).ok()?, number: number.parse().ok()? })
    }
}

impl std::fmt::Display for LinkEpoch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:x}.{}", self.instance, self.number)
    }
}

/// The maximum number of processes remembered per silo id. Only a silo that keeps restarting reaches it.
const MAX_INSTANCES: usize = 8;

/// The latest epochs of all senders with a link to this silo. An id is kept until its last link closes,
/// because an old link may be the last one to announce its epoch.
#[derive(Default)]
pub(crate) struct SenderEpochs(Mutex<HashMap<SiloId, SenderInstances>>);

#[derive(Default)]
struct SenderInstances {
    links: usize,
    /// The instance number and latest epoch of each process, in order of first appearance.
    latest_epochs: Vec<(u64, Arc<LatestEpoch>)>,
}

/// The latest epoch number of one sending process, shared by the readers of its links.
#[derive(Default)]
pub(crate) struct LatestEpoch {
    latest: Mutex<u64>,
}

/// Counts one link from a sender until dropped.
pub(crate) struct LinkPresence<'a> {
    epochs: &'a SenderEpochs,
    id: &'a SiloId,
}

impl SenderEpochs {
    fn lock(&self) -> MutexGuard<'_, HashMap<SiloId, SenderInstances>> {
        self.0.lock().expect("no panic while locked")
    }

    pub(crate) fn register_link<'a>(&'a self, id: &'a SiloId) -> LinkPresence<'a> {
        self.lock().entry(id.clone()).or_default().links += 1;
        LinkPresence { epochs: self, id }
    }

    pub(crate) fn latest_of(&self, id: &SiloId, epoch: LinkEpoch) -> Arc<LatestEpoch> {
        let mut by_id = self.lock();
        let instances = &mut by_id.entry(id.clone()).or_default().latest_epochs;
        if let Some((_, latest)) = instances.iter().find(|(instance, _)| *instance == epoch.instance) {
            return latest.clone();
        }
        if instances.len() >= MAX_INSTANCES {
            instances.remove(0);
        }
        let latest = Arc::new(LatestEpoch::default());
        instances.push((epoch.instance, latest.clone()));
        latest
    }
}

#[cfg(any(test, quark_fuzzing))]
impl SenderEpochs {
    /// The number of processes remembered for an id.
    pub(crate) fn instances(&self, id: &SiloId) -> usize {
        self.lock().get(id).map_or(0, |instances| instances.latest_epochs.len())
    }
}

impl Drop for LinkPresence<'_> {
    fn drop(&mut self) {
        let mut by_id = self.epochs.lock();
        if let Some(instances) = by_id.get_mut(self.id) {
            instances.links -= 1;
            if instances.links == 0 {
                by_id.remove(self.id);
            }
        }
    }
}

impl LatestEpoch {
    /// Raises the latest epoch; a lower one has no effect.
    pub(crate) fn advance_to(&self, epoch: LinkEpoch) {
        let mut latest = self.lock();
        *latest = epoch.number.max(*latest);
    }

    /// Locks the latest epoch. Held while requests are delivered, so that no newer epoch begins meanwhile.
    pub(crate) fn lock(&self) -> MutexGuard<'_, u64> {
        // The number stays valid if a handler panicked while it was locked.
        self.latest.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_epoch_announced_late_is_outdated_even_after_the_newer_link_closed() {
        let (epochs, id) = (SenderEpochs::default(), "a".parse().unwrap());
        let counter = EpochCounter::new();
        let (first, second) = (counter.next(), counter.next());
        let old = epochs.register_link(&id);
        let new = epochs.register_link(&id);
        epochs.latest_of(&id, second).advance_to(second);
        drop(new);
        let latest = epochs.latest_of(&id, LinkEpoch::parse(&first.to_string()).unwrap());
        latest.advance_to(first);
        assert!(*latest.lock() > first.number);
        drop(old);
        assert!(epochs.lock().is_empty());
    }

    #[test]
    fn epochs_of_separate_processes_are_independent_and_limited() {
        let (epochs, id) = (SenderEpochs::default(), "a".parse().unwrap());
        let _presence = epochs.register_link(&id);
        for _ in 0..3 * MAX_INSTANCES {
            let epoch = EpochCounter::new().next();
            epochs.latest_of(&id, epoch).advance_to(epoch);
            assert_eq!(*epochs.latest_of(&id, epoch).lock(), 1);
        }
        assert_eq!(epochs.lock()[&id].latest_epochs.len(), MAX_INSTANCES);
    }
}
