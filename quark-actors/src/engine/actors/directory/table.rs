//! The actors of a type, by id.

use std::borrow::Borrow;
use std::collections::HashSet;
use std::hash::{BuildHasher as _, Hash, Hasher, RandomState};
use std::sync::{Arc, Mutex, MutexGuard};

use crate::engine::actors::handover::RingKey;

/// The number of separately locked shards. High, because calls block while a shard is resized.
const SHARDS: usize = 64;

pub(super) trait Named {
    fn ring_key(&self) -> &RingKey;
}

pub(super) struct Table<A> {
    hasher: RandomState,
    shards: [Mutex<HashSet<ById<A>>>; SHARDS],
}

/// An actor that is looked up by its id. A map would keep a copy of the id, and be four times as large.
struct ById<A>(Arc<A>);

impl<A: Named> Borrow<str> for ById<A> {
    fn borrow(&self) -> &str {
        &self.0.ring_key().1
    }
}

impl<A: Named> Hash for ById<A> {
    fn hash<S: Hasher>(&self, state: &mut S) {
        str::hash(&self.0.ring_key().1, state);
    }
}

impl<A: Named> PartialEq for ById<A> {
    fn eq(&self, other: &Self) -> bool {
        self.0.ring_key() == other.0.ring_key()
    }
}

impl<A: Named> Eq for ById<A> {}

impl<A: Named> Table<A> {
    pub(super) fn new() -> Self {
        Self { hasher: RandomState::new(), shards: std::array::from_fn(|_| Mutex::default()) }
    }

    fn shard(&self, id: &str) -> MutexGuard<'_, HashSet<ById<A>>> {
        self.shards[self.hasher.hash_one(id) as usize % SHARDS].lock().expect("no panic while locked")
    }

    /// Returns the actors that match, in the order of the ring, so that a simulation can be repeated.
    pub(super) fn all(&self, is_wanted: impl Fn(&A) -> bool) -> Vec<Arc<A>> {
        let mut all = Vec::new();
        for shard in &self.shards {
            let shard = shard.lock().expect("no panic while locked");
            all.extend(shard.iter().map(|one| &one.0).filter(|one| is_wanted(one)).cloned());
        }
        all.sort_unstable_by(|one, other| one.ring_key().cmp(other.ring_key()));
        all
    }

    pub(super) fn find(&self, id: &str) -> Option<Arc<A>> {
        self.shard(id).get(id).map(|known| known.0.clone())
    }

    /// Runs `work` with an actor, which is added if necessary and cannot be removed meanwhile.
    pub(super) fn with<R>(
        &self,
        id: &str,
        new: impl FnOnce() -> Arc<A>,
        work: impl FnOnce(&Arc<A>) -> R,
    ) -> (Arc<A>, R) {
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
    pub(super) fn remove_if(&self, slot: &Arc<A>, condition: impl FnOnce() -> bool) {
        let mut shard = self.shard(&slot.ring_key().1);
        if shard.get(&*slot.ring_key().1).is_some_and(|known| Arc::ptr_eq(&known.0, slot)) && condition() {
            shard.remove(&*slot.ring_key().1);
        }
    }

    pub(super) fn take_all(&self) -> Vec<Arc<A>> {
        let take =
            |shard: &Mutex<HashSet<_>>| std::mem::take(&mut *shard.lock().expect("no panic while locked"));
        self.shards.iter().flat_map(take).map(|ById(slot)| slot).collect()
    }
}
