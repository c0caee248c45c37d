//! The actors of a type, by id.

use std::borrow::Borrow;
use std::collections::HashSet;
use std::hash::{BuildHasher as _, Hash, Hasher, RandomState};
use std::sync::{Arc, Mutex, MutexGuard};

use super::job::Host;
use super::slot::Slot;

/// The number of separately locked shards. High, because calls block while a shard is resized.
const SHARDS: usize = 64;

pub(super) struct Table<H: Host> {
    hasher: RandomState,
    shards: [Mutex<HashSet<ById<H>>>; SHARDS],
}

/// An actor that is looked up by its id. A map would keep a copy of the id, and be four times as large.
struct ById<H: Host>(Arc<Slot<H>>);

impl<H: Host> Borrow<str> for ById<H> {
    fn borrow(&self) -> &str {
        self.0.id()
    }
}

impl<H: Host> Hash for ById<H> {
    fn hash<S: Hasher>(&self, state: &mut S) {
        str::hash(self.0.id(), state);
    }
}

impl<H: Host> PartialEq for ById<H> {
    fn eq(&self, other: &Self) -> bool {
        self.0.id() == other.0.id()
    }
}

impl<H: Host> Eq for ById<H> {}

impl<H: Host> Table<H> {
    pub(super) fn new() -> Self {
        Self { hasher: RandomState::new(), shards: std::array::from_fn(|_| Mutex::default()) }
    }

    fn shard(&self, id: &str) -> MutexGuard<'_, HashSet<ById<H>>> {
        self.shards[self.hasher.hash_one(id) as usize % SHARDS].lock().expect("no panic while locked")
    }

    /// Returns the actors that match, in the order of the ring, so that a simulation can be repeated.
    pub(super) fn all(&self, is_wanted: impl Fn(&Slot<H>) -> bool) -> Vec<Arc<Slot<H>>> {
        let mut all = Vec::new();
        for shard in &self.shards {
            let shard = shard.lock().expect("no panic while locked");
            all.extend(shard.iter().map(|one| &one.0).filter(|one| is_wanted(one)).cloned());
        }
        all.sort_unstable_by(|one, other| one.ring_key().cmp(other.ring_key()));
        all
    }

    pub(super) fn find(&self, id: &str) -> Option<Arc<Slot<H>>> {
        self.shard(id).get(id).map(|known| known.0.clone())
    }

    /// Runs `work` with an actor, which is added if necessary and cannot be removed meanwhile.
    pub(super) fn with<R>(
        &self,
        id: &str,
        new: impl FnOnce() -> Arc<Slot<H>>,
        work: impl FnOnce(&Arc<Slot<H>>) -> R,
    ) -> (Arc<Slot<H>>, R) {
        let mut shard = self.shard(id);
        let slot = shard.get(id).map(|known| known.0.clone()).unwrap_or_else(|| {
            let new = new();
            shard.insert(ById(new.clone()));
            new
        });
        let result = work(&slot);
        (slot, result)
    }

    /// Removes an actor if a condition holds, which is checked while no request can reach it.
    pub(super) fn remove_if(&self, slot: &Arc<Slot<H>>, condition: impl FnOnce() -> bool) {
        let mut shard = self.shard(slot.id());
        if shard.get(&**slot.id()).is_some_and(|known| Arc::ptr_eq(&known.0, slot)) && condition() {
            shard.remove(&**slot.id());
        }
    }

    pub(super) fn take_all(&self) -> Vec<Arc<Slot<H>>> {
        let take =
            |shard: &Mutex<HashSet<_>>| std::mem::take(&mut *shard.lock().expect("no panic while locked"));
        self.shards.iter().flat_map(take).map(|ById(slot)| slot).collect()
    }
}
