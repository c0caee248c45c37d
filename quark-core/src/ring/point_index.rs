//! The immutable data of a ring: points, and an index to find them. A change creates a new snapshot, copying long
//! unchanged runs of points as they are.

use std::iter::Chain;
use std::slice;

use super::draining_silos::DrainInputs;
use crate::types::names::SiloId;

/// A silo's point on the circle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RingPoint {
    pub(super) hash: u32,
    /// The silo's index in [`RingSnapshot::silos`].
    pub(super) silo: u32,
}

/// Iterates over all points, once around the circle.
pub(super) type PointsFrom<'a> = Chain<slice::Iter<'a, RingPoint>, slice::Iter<'a, RingPoint>>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RingSnapshot {
    /// Silos with their numbers of virtual nodes, sorted by id, so that comparing indices compares ids.
    pub(super) silos: Vec<(SiloId, u32)>,
    /// All points, sorted by (hash, silo): at a shared hash the smallest id comes first and wins.
    pub(super) points: Vec<RingPoint>,
    /// For each value of the top bits of a hash (a slot): the index of the first point in that slot or a later one.
    index: Vec<u32>,
    /// Right shift that leaves the top bits of a hash.
    shift: u32,
    /// Set if some of the silos drain.
    pub(super) drain_inputs: Option<Box<DrainInputs>>,
}

impl Default for RingSnapshot {
    fn default() -> Self {
        Self::new(Vec::new(), Vec::new())
    }
}

impl RingSnapshot {
    pub(super) fn new(silos: Vec<(SiloId, u32)>, points: Vec<RingPoint>) -> Self {
        let shift = shift_for(points.len());
        let slots = 1usize << (32 - shift);
        let mut index = Vec::with_capacity(slots);
        for (place, point) in (0u32..).zip(&points) {
            // The point is the first of its slot and of all empty slots before it.
            let slot = (point.hash >> shift) as usize;
            index.resize(index.len().max(slot + 1), place);
        }
        index.resize(slots, u32::try_from(points.len()).expect("fewer than 2^32 points"));
        Self { silos, points, index, shift, drain_inputs: None }
    }

    /// Returns a silo's index, or `Err` with the index at which it would be inserted.
    pub(super) fn place_of(&self, silo: &str) -> Result<usize, usize> {
        self.silos.binary_search_by(|(id, _)| id.as_str().cmp(silo))
    }

    /// Returns a snapshot with one more silo, whose sorted points are `new`.
    pub(super) fn with(&self, place: usize, silo: (SiloId, u32), new: &[RingPoint]) -> Self {
        let place_u32 = u32::try_from(place).expect("fewer silos than points");
        let moved = |p: &RingPoint| RingPoint { silo: p.silo + u32::from(p.silo >= place_u32), ..*p };
        let mut points = Vec::with_capacity(self.points.len() + new.len());
        let mut copied = 0;
        for point in new {
            let to = self.skip_earlier(copied, point.hash, |p| moved(p) < *point);
            points.extend(self.points[copied..to].iter().map(moved));
            points.push(*point);
            copied = to;
        }
        points.extend(self.points[copied..].iter().map(moved));
        let mut silos = self.silos.clone();
        silos.insert(place, silo);
        self.with_adjusted_index(silos, points, new.iter(), |first, count| first + count)
    }

    /// Returns a snapshot without the silo at `place`, whose sorted points are `old`.
    pub(super) fn without(&self, place: usize, old: &[RingPoint]) -> Self {
        let place_u32 = u32::try_from(place).expect("fewer silos than points");
        let moved = |p: &RingPoint| RingPoint { silo: p.silo - u32::from(p.silo > place_u32), ..*p };
        let mut points = Vec::with_capacity(self.points.len() - old.len());
        let mut copied = 0;
        for point in old {
            let to = self.skip_earlier(copied, point.hash, |p| p < point);
            points.extend(self.points[copied..to].iter().map(moved));
            copied = to + 1;
        }
        points.extend(self.points[copied..].iter().map(moved));
        let mut silos = self.silos.clone();
        silos.remove(place);
        self.with_adjusted_index(silos, points, old.iter(), |first, count| first - count)
    }

    /// Returns a snapshot of exactly these silos, sorted by id. Reuses the points of silos that stay and gets those of
    /// new ones from `points_of`.
    pub(super) fn with_silos(
        &self,
        silos: Vec<(SiloId, u32)>,
        points_of: impl Fn(&SiloId, u32, u32) -> Vec<RingPoint>,
    ) -> Self {
        let mut before = (0usize..).zip(&self.silos).peekable();
        // New index of each old silo, if it stays.
        let mut places = vec![None; self.silos.len()];
        let mut new = Vec::new();
        for (place, silo) in (0u32..).zip(&silos) {
            while before.next_if(|(_, (id, _))| *id < silo.0).is_some() {}
            match before.next_if(|(_, known)| **known == *silo) {
                Some((known, _)) => places[known] = Some(place),
                None => new.extend(points_of(&silo.0, silo.1, place)),
            }
        }
        new.sort_unstable();
        // Still sorted, because the silos that stay keep their order.
        let moved = |p: &RingPoint| Some(RingPoint { silo: places[p.silo as usize]?, ..*p });
        let mut kept = self.points.iter().filter_map(moved).peekable();
        let mut points = Vec::with_capacity(self.points.len() + new.len());
        for point in new {
            while let Some(earlier) = kept.next_if(|kept| *kept < point) {
                points.push(earlier);
            }
            points.push(point);
        }
        points.extend(kept);
        Self::new(silos, points)
    }

    /// Creates a snapshot whose points differ from those of `self` by `changed_points`. Derives the index from the old
    /// one by adjusting the number of points before each slot, unless the number of slots changes.
    fn with_adjusted_index<'a>(
        &self,
        silos: Vec<(SiloId, u32)>,
        points: Vec<RingPoint>,
        changed_points: impl Iterator<Item = &'a RingPoint>,
        adjust: impl Fn(u32, u32) -> u32,
    ) -> Self {
        if shift_for(points.len()) != self.shift {
            return Self::new(silos, points);
        }
        let mut index = Vec::with_capacity(self.index.len());
        let mut count = 0;
        for point in changed_points {
            let slot = (point.hash >> self.shift) as usize;
            index.extend(self.index[index.len()..=slot].iter().map(|first| adjust(*first, count)));
            count += 1;
        }
        index.extend(self.index[index.len()..].iter().map(|first| adjust(*first, count)));
        Self { silos, points, index, shift: self.shift, drain_inputs: None }
    }

    /// Returns the index of the first point, starting at `from`, for which `is_earlier` is false. `hash` lets it skip
    /// whole slots.
    fn skip_earlier(&self, from: usize, hash: u32, is_earlier: impl Fn(&RingPoint) -> bool) -> usize {
        let from = from.max(self.first_in_slot(hash));
        from + self.points[from..].iter().take_while(|point| is_earlier(point)).count()
    }

    /// Returns the index of the first point in the slot of `hash` or a later one.
    fn first_in_slot(&self, hash: u32) -> usize {
        self.index.get((hash >> self.shift) as usize).map_or(0, |first| *first as usize)
    }

    /// Returns the index of the silo that owns a position.
    pub(super) fn place_at(&self, position: u32) -> Option<usize> {
        let from = self.first_in_slot(position);
        let point = match self.points[from..].first_chunk() {
            Some(next) => match count_before::<WINDOW>(next, position) {
                WINDOW => self.scan_from(from + WINDOW, position),
                before => &next[before],
            },
            None if self.points.is_empty() => return None,
            None => self.scan_from(from, position),
        };
        Some(point.silo as usize)
    }

    /// Returns the first point at or after a position, starting at index `from`, around the circle.
    #[cold]
    fn scan_from(&self, from: usize, position: u32) -> &RingPoint {
        self.points[from..].iter().find(|point| point.hash >= position).unwrap_or(&self.points[0])
    }

    /// Iterates over all points, starting with the owner of a position.
    pub(super) fn points_from(&self, position: u32) -> PointsFrom<'_> {
        let from = self.skip_earlier(0, position, |p| p.hash < position);
        self.points[from..].iter().chain(&self.points[..from])
    }

    /// Returns the nearest smaller hash that has a point, around the circle, or `None` if there is no other.
    pub(super) fn hash_before(&self, hash: u32) -> Option<u32> {
        let at = self.skip_earlier(0, hash, |p| p.hash < hash);
        let before = at.checked_sub(1).map_or_else(|| self.points.last(), |place| self.points.get(place));
        before.map(|point| point.hash).filter(|before| *before != hash)
    }
}

/// Number of points compared at once; enough for nearly every position.
const WINDOW: usize = 4;

/// Counts the points before a position without branching. A branch would depend on points still being loaded from
/// memory, and half of the predictions would be wrong, stalling everything after the lookup.
fn count_before<const N: usize>(points: &[RingPoint; N], position: u32) -> usize {
    points.iter().map(|point| usize::from(point.hash < position)).sum()
}

/// Returns the shift that gives one slot per one or two points, so that a lookup touches one or two points.
fn shift_for(points: usize) -> u32 {
    32 - points.max(2).ilog2().min(24)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use crate::ring::HashRing;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn a_ring_does_not_depend_on_the_order_of_changes(changes in prop::collection::vec((0u8..12, 1u32..400), 0..40)) {
            let mut ring = HashRing::new();
            for (silo, virtual_nodes) in changes {
                let id = format!("silo-{silo}");
                if !ring.remove(&id) {
                    ring.add(&id, virtual_nodes).unwrap();
                }
                let afresh = HashRing::of(ring.0.silos.iter().cloned());
                prop_assert_eq!(&ring.0, &afresh.0);
            }
        }

        #[test]
        fn a_derived_ring_equals_one_built_from_scratch(
            before in prop::collection::btree_map(0u8..12, 1u32..3, 0..12),
            after in prop::collection::btree_map(0u8..12, 1u32..3, 0..12),
        ) {
            let silos = |chosen: &std::collections::BTreeMap<u8, u32>| {
                let silo = |(silo, weight): (&u8, &u32)| (format!("silo-{silo}").parse().unwrap(), weight * 100);
                chosen.iter().map(silo).collect::<Vec<_>>()
            };
            let made = HashRing::of(silos(&before)).with_exactly(silos(&after));
            prop_assert_eq!(&made.0, &HashRing::of(silos(&after)).0);
        }
    }
}
