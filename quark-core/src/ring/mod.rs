//! The consistent hash ring: maps keys to the silos that own them. No I/O; snapshots are immutable.
//!
//! `hash(s)` is the first four bytes of the MD5 of the UTF-8 of `s` as a little-endian number: the *position* of `s`. A
//! silo with V virtual nodes has points at `hash("{SiloId}:{i}")` for i in 0..V. A key belongs to the silo with the
//! first point at or after the key's position, wrapping around. If two silos share a point, the bytewise smaller id
//! owns it, regardless of join order.
//!
//! A lookup costs the MD5 of the key plus O(1): positions are uniform, so an index on their top bits leads to within a
//! step or two of the point. A change merges the new silo's points into a new snapshot without affecting readers of the
//! old one, and each view's ring is derived from that of the previous view.
//!
//! In identifiers, `place` means a silo's index in [`HashRing::silos`].

mod draining_silos;
mod hash;
mod next_owners;
mod point_index;
mod position_cache;
mod ranges;
mod shares_and_moves;
mod virtual_nodes;

use std::fmt;
use std::sync::Arc;

pub use hash::{hash, hash_actor};
use point_index::{RingPoint, RingSnapshot};
pub use ranges::{HashRange, HashRanges};
use virtual_nodes::points_of;
pub(crate) use virtual_nodes::{MAX_VIRTUAL_NODES, check_virtual_nodes};

use crate::types::error::Result;
use crate::types::names::{MAX_SILO_ID_BYTES, SiloId, check_name};

/// A consistent hash ring, which can be used on its own. Clones are cheap snapshots: later changes to one do not affect
/// the other.
///
/// ```
/// let mut ring = quark_core::HashRing::new();
/// ring.add("silo-1", 150).unwrap();
/// assert_eq!(ring.owner("Counter:42"), Some("silo-1"));
/// ```
#[derive(Clone, Default)]
pub struct HashRing(Arc<RingSnapshot>);

impl HashRing {
    /// Creates an empty ring.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a ring of silos with their numbers of virtual nodes. Order does not matter; later duplicates are
    /// ignored.
    #[must_use]
    pub fn of(silos: impl IntoIterator<Item = (SiloId, u32)>) -> Self {
        Self::new().with_exactly(silos)
    }

    /// Derives a ring of exactly these silos, none of them draining. Hashes only the points of silos that are new, and
    /// shares all memory if nothing differs. Later duplicates are ignored.
    #[must_use]
    pub(crate) fn with_exactly(&self, silos: impl IntoIterator<Item = (SiloId, u32)>) -> Self {
        let mut silos: Vec<_> = silos.into_iter().collect();
        silos.sort_by(|(one, _), (other, _)| one.cmp(other));
        silos.dedup_by(|(later, _), (first, _)| later == first);
        if silos == self.0.silos && self.kept_ranges().is_none() {
            return self.clone();
        }
        Self(Arc::new(self.undrained().with_silos(silos, points_of)))
    }

    /// Adds a silo with `virtual_nodes` points. Returns false, without changing anything, if it is already on the ring.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` naming `silo_id` or `virtual_nodes` (1 to 100,000).
    pub fn add(&mut self, silo_id: &str, virtual_nodes: u32) -> Result<bool> {
        check_name("silo_id", silo_id, MAX_SILO_ID_BYTES)?;
        check_virtual_nodes(virtual_nodes)?;
        let Err(place) = self.0.place_of(silo_id) else { return Ok(false) };
        let ring = with_added(self.undrained(), place, SiloId::new(silo_id)?, virtual_nodes);
        self.set_undrained(ring);
        Ok(true)
    }

    /// Changes a silo's number of points and returns whether the silo is on the ring. A draining silo keeps draining
    /// and gains nothing.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` naming `virtual_nodes` (1 to 100,000).
    pub fn set_virtual_nodes(&mut self, silo_id: &str, virtual_nodes: u32) -> Result<bool> {
        check_virtual_nodes(virtual_nodes)?;
        let Ok(place) = self.0.place_of(silo_id) else { return Ok(false) };
        let without = self.undrained().without(place, &self.points_of(place));
        let id = self.0.silos[place].0.clone();
        self.set_undrained(with_added(&without, place, id, virtual_nodes));
        Ok(true)
    }

    /// Removes a silo and returns whether it was on the ring.
    pub fn remove(&mut self, silo_id: &str) -> bool {
        let Ok(place) = self.0.place_of(silo_id) else { return false };
        self.set_undrained(self.undrained().without(place, &self.points_of(place)));
        true
    }

    /// Returns the owner of a key such as `"Counter:42"`, or `None` if the ring is empty.
    #[must_use]
    pub fn owner(&self, key: &str) -> Option<&str> {
        self.owner_at(hash(key)).map(SiloId::as_str)
    }

    /// Returns the owners of many keys, in order.
    #[must_use]
    pub fn owners<K: AsRef<str>>(&self, keys: &[K]) -> Vec<Option<&str>> {
        let mut owners = Vec::with_capacity(keys.len());
        let id = |place: usize| self.0.silos[place].0.as_str();
        self.each_owner(keys, |place| owners.push(place.map(id)));
        owners
    }

    /// Passes the owners of many keys to `take`, in order, each as its index in [`silos`](Self::silos).
    pub fn each_owner<K: AsRef<str>>(
        &self,
        keys: impl IntoIterator<Item = K>,
        mut take: impl FnMut(Option<usize>),
    ) {
        for key in keys {
            take(self.place_at(hash(key.as_ref())));
        }
    }

    /// Returns the owner of an actor.
    #[must_use]
    pub fn owner_of_actor(&self, actor_type: &str, actor_id: &str) -> Option<&SiloId> {
        self.owner_at(hash_actor(actor_type, actor_id))
    }

    /// Returns the owner of a position; see [`hash`].
    #[must_use]
    pub fn owner_at(&self, position: u32) -> Option<&SiloId> {
        self.place_at(position).map(|place| &self.0.silos[place].0)
    }

    /// Returns the owner of a position as its index in [`silos`](Self::silos).
    #[must_use]
    pub fn place_at(&self, position: u32) -> Option<usize> {
        self.0.place_at(position)
    }

    /// Returns the silos, sorted bytewise by id.
    pub fn silos(&self) -> impl ExactSizeIterator<Item = &SiloId> {
        self.0.silos.iter().map(|(id, _)| id)
    }

    /// Returns the points of the silo at index `place`, sorted, as if no silo drained.
    fn points_of(&self, place: usize) -> Vec<RingPoint> {
        let (id, virtual_nodes) = &self.0.silos[place];
        points_of(id, *virtual_nodes, u32::try_from(place).expect("fewer silos than points"))
    }

    /// Returns a silo's number of virtual nodes, or `None` if it is not on the ring.
    #[must_use]
    pub fn virtual_nodes(&self, silo_id: &str) -> Option<u32> {
        Some(self.0.silos[self.0.place_of(silo_id).ok()?].1)
    }

    /// Returns true if the silo is on the ring.
    #[must_use]
    pub fn contains(&self, silo_id: &str) -> bool {
        self.virtual_nodes(silo_id).is_some()
    }

    /// Returns true if both share the same memory.
    #[cfg(test)]
    pub(crate) fn shares_points_with(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Returns the number of silos.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.silos.len()
    }

    /// Returns true if there are no silos.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.silos.is_empty()
    }
}

impl PartialEq for HashRing {
    fn eq(&self, other: &Self) -> bool {
        // Silos and kept ranges determine the points.
        Arc::ptr_eq(&self.0, &other.0)
            || self.0.silos == other.0.silos && self.kept_ranges() == other.kept_ranges()
    }
}

impl Eq for HashRing {}

impl fmt::Debug for HashRing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.0.silos.iter().map(|(id, v)| (id, v))).finish()
    }
}

/// Returns the ring with one more silo, inserted at index `place`.
fn with_added(ring: &RingSnapshot, place: usize, id: SiloId, virtual_nodes: u32) -> RingSnapshot {
    let place_u32 = u32::try_from(place).expect("fewer silos than points");
    let points = points_of(&id, virtual_nodes, place_u32);
    ring.with(place, (id, virtual_nodes), &points)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn add_and_remove_report_whether_they_changed_the_ring() {
        let mut ring = HashRing::new();
        assert!(ring.owner("x").is_none());
        assert!(ring.add("a", 150).unwrap());
        assert!(!ring.add("a", 10).unwrap());
        assert_eq!(ring.virtual_nodes("a"), Some(150));
        assert!(ring.set_virtual_nodes("a", 10).unwrap() && !ring.set_virtual_nodes("b", 10).unwrap());
        assert_eq!((ring.virtual_nodes("a"), ring.len()), (Some(10), 1));
        assert!(ring.remove("a") && !ring.remove("a"));
        assert!(ring.is_empty() && ring.owner("x").is_none());
    }

    #[test]
    fn a_snapshot_does_not_see_later_changes() {
        let mut ring = HashRing::new();
        ring.add("a", 150).unwrap();
        let before = ring.clone();
        ring.remove("a");
        assert_eq!(before.owner("k"), Some("a"));
    }

    #[test]
    fn invalid_arguments_are_named() {
        let mut ring = HashRing::new();
        assert!(ring.add("", 150).unwrap_err().message().starts_with("silo_id=\"\""));
        assert!(ring.add("a", 0).unwrap_err().message().starts_with("virtual_nodes=0"));
        assert!(ring.add("a", 100_001).is_err() && ring.is_empty());
        let refused = ring.set_virtual_nodes("a", 0).unwrap_err();
        assert!(refused.message().starts_with("virtual_nodes=0"));
    }
}
