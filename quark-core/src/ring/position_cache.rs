//! Caches the ring positions of recently used actors. Programs call the same actors repeatedly, and MD5 is a large part
//! of the cost of a call.

use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

/// Number of entries, 16 bytes each. Actors that map to the same entry evict each other.
const ENTRIES: usize = 8 * 1024;

/// A lock-free, direct-mapped cache.
struct PositionCache {
    id_hasher: RandomState,
    type_hasher: foldhash::quality::RandomState,
    entries: Box<[CacheEntry]>,
}

/// A position, and the actor's key XORed with it. If concurrent writers mix up an entry, it matches no key.
#[derive(Default)]
struct CacheEntry {
    key_xor_position: AtomicU64,
    position: AtomicU64,
}

/// Set in each stored position, to tell position 0 from an empty entry.
const PRESENT: u64 = 1 << 32;

impl PositionCache {
    fn new() -> Self {
        Self {
            id_hasher: RandomState::new(),
            type_hasher: foldhash::quality::RandomState::default(),
            entries: (0..ENTRIES).map(|_| CacheEntry::default()).collect(),
        }
    }

    /// Returns a 64-bit hash with random secrets, so that collisions are negligible. Ids may come from end users, who
    /// cannot construct collisions of SipHash. Types come from programs, and get a faster hash.
    fn key(&self, actor_type: &str, actor_id: &str) -> u64 {
        let mut hasher = self.id_hasher.build_hasher();
        hasher.write(actor_id.as_bytes());
        hasher.finish() ^ self.type_hasher.hash_one(actor_type)
    }

    fn get(&self, actor_type: &str, actor_id: &str, compute: impl FnOnce() -> u32) -> u32 {
        let key = self.key(actor_type, actor_id);
        let entry = &self.entries[key as usize % ENTRIES];
        let position = entry.position.load(Ordering::Relaxed);
        if position & PRESENT != 0 && entry.key_xor_position.load(Ordering::Relaxed) ^ position == key {
            return position as u32;
        }
        let computed = compute();
        let position = u64::from(computed) | PRESENT;
        entry.position.store(position, Ordering::Relaxed);
        entry.key_xor_position.store(key ^ position, Ordering::Relaxed);
        computed
    }
}

/// Returns the position of an actor, calling `compute` if it is not cached.
pub(super) fn position(actor_type: &str, actor_id: &str, compute: impl FnOnce() -> u32) -> u32 {
    static CACHE: LazyLock<PositionCache> = LazyLock::new(PositionCache::new);
    CACHE.get(actor_type, actor_id, compute)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_is_cached_until_it_is_evicted() {
        let cache = PositionCache::new();
        assert_eq!(cache.get("T", "1", || 7), 7);
        assert_eq!(cache.get("T", "1", || unreachable!("it is cached")), 7);
        // Different actors whose concatenated names are equal.
        assert_eq!(cache.get("T1", "", || 8), 8);
        assert_eq!(cache.get("", "T1", || 9), 9);
        for id in 0..20 * ENTRIES as u32 {
            cache.get("T", &id.to_string(), || id);
        }
        assert_eq!(cache.get("T1", "", || 10), 10, "it was evicted");
    }

    #[test]
    fn concurrent_writes_to_the_same_entries_never_give_wrong_positions() {
        let cache = PositionCache::new();
        let work = || {
            for round in 0..200_000u32 {
                let id = fastrand::u32(..4 * ENTRIES as u32);
                assert_eq!(cache.get("T", &id.to_string(), || id), id, "in round {round}");
            }
        };
        std::thread::scope(|threads| (0..4).for_each(|_| drop(threads.spawn(work))));
    }
}
