//! Sets of ring positions as sorted ranges: the keys that a silo owns, gains or loses.

use std::collections::BTreeMap;
use std::fmt;
use std::iter::FusedIterator;
use std::sync::Arc;

use super::shares_and_moves::fraction_of_circle;
use super::{HashRing, hash_actor};
use crate::types::names::SiloId;

/// The positions from `first` to `last`, both inclusive. A range across the end of the circle is split into two ranges.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HashRange {
    /// The first position in the range.
    pub first: u32,
    /// The last position in the range.
    pub last: u32,
}

/// A set of positions, stored as ranges that are sorted and neither overlap nor touch, so equal sets compare equal.
/// Cheap to clone.
///
/// ```
/// # let mut ring = quark_core::HashRing::new();
/// # ring.add("silo-1", 150).unwrap();
/// let ranges = ring.ranges("silo-1");
/// assert!(ranges.contains(quark_core::hash("Counter:42")) && ranges.contains_actor("Counter", "42"));
/// ```
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct HashRanges(Option<Arc<[HashRange]>>);

impl HashRanges {
    /// Creates an empty set.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates the set of all positions.
    #[must_use]
    pub fn all() -> Self {
        Self::from_sorted(vec![HashRange { first: 0, last: u32::MAX }])
    }

    /// `ranges` must be sorted and must neither overlap nor touch.
    fn from_sorted(ranges: Vec<HashRange>) -> Self {
        Self((!ranges.is_empty()).then(|| ranges.into()))
    }

    /// Returns the ranges, in order.
    #[must_use]
    pub fn as_slice(&self) -> &[HashRange] {
        self.0.as_deref().unwrap_or_default()
    }

    /// Iterates over the ranges, in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = HashRange> + DoubleEndedIterator + FusedIterator {
        self.as_slice().iter().copied()
    }

    /// Returns the number of ranges.
    #[must_use]
    pub fn len(&self) -> usize {
        self.as_slice().len()
    }

    /// Returns true if the set is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Returns true if the set contains a position; see [`hash`](super::hash).
    #[must_use]
    pub fn contains(&self, position: u32) -> bool {
        let ranges = self.as_slice();
        let place = ranges.partition_point(|range| range.last < position);
        ranges.get(place).is_some_and(|range| range.first <= position)
    }

    /// Returns true if the set contains an actor's position.
    #[must_use]
    pub fn contains_actor(&self, actor_type: &str, actor_id: &str) -> bool {
        self.contains(hash_actor(actor_type, actor_id))
    }

    /// Returns the fraction of the circle that the set covers, 0 to 1; exact.
    #[must_use]
    pub fn share(&self) -> f64 {
        fraction_of_circle(self.iter().map(|range| u64::from(range.last - range.first) + 1).sum())
    }

    /// Returns the positions in either set.
    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        if other.is_empty() {
            return self.clone();
        }
        if self.is_empty() {
            return other.clone();
        }
        self.iter().chain(other.iter()).collect()
    }

    /// Returns the positions in both sets.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        self.difference(&self.difference(other))
    }

    /// Returns the positions in this set but not in `other`.
    #[must_use]
    pub fn difference(&self, other: &Self) -> Self {
        if self.is_empty() || other.is_empty() {
            return self.clone();
        }
        let mut left = Vec::new();
        let mut holes = other.iter().peekable();
        for mut range in self.iter() {
            // Holes that end before this range also end before all later ones.
            while holes.next_if(|hole| hole.last < range.first).is_some() {}
            let mut rest = Some(range);
            while let Some(hole) = holes.peek().filter(|hole| hole.first <= range.last) {
                if range.first < hole.first {
                    left.push(HashRange { first: range.first, last: hole.first - 1 });
                }
                if hole.last >= range.last {
                    rest = None;
                    break;
                }
                range.first = hole.last + 1;
                rest = Some(range);
                holes.next();
            }
            left.extend(rest);
        }
        Self::from_sorted(left)
    }
}

/// Accepts ranges in any order, overlapping or not. A range with `first` after `last` wraps around the end of the
/// circle.
impl FromIterator<HashRange> for HashRanges {
    fn from_iter<I: IntoIterator<Item = HashRange>>(ranges: I) -> Self {
        let mut sorted = Vec::new();
        for HashRange { first, last } in ranges {
            if first <= last {
                sorted.push(HashRange { first, last });
            } else {
                sorted.extend([HashRange { first: 0, last }, HashRange { first, last: u32::MAX }]);
            }
        }
        sorted.sort_unstable();
        let mut merged: Vec<HashRange> = Vec::with_capacity(sorted.len());
        for range in sorted {
            match merged.last_mut() {
                Some(before) if range.first <= before.last.saturating_add(1) => {
                    before.last = before.last.max(range.last);
                }
                _ => merged.push(range),
            }
        }
        Self::from_sorted(merged)
    }
}

impl<'a> IntoIterator for &'a HashRanges {
    type Item = HashRange;
    type IntoIter = std::iter::Copied<std::slice::Iter<'a, HashRange>>;

    fn into_iter(self) -> Self::IntoIter {
        self.as_slice().iter().copied()
    }
}

impl fmt::Debug for HashRanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter().map(|range| (range.first, range.last))).finish()
    }
}

impl HashRing {
    /// Splits a set of positions by owner, in the order of [`silos`](Self::silos). Empty if the ring is.
    #[must_use]
    pub fn split(&self, positions: &HashRanges) -> Vec<(SiloId, HashRanges)> {
        let mut owned: BTreeMap<usize, Vec<HashRange>> = BTreeMap::new();
        for HashRange { mut first, last } in positions {
            // Past the last point, positions belong to the first point.
            let after_all = self.0.points.first().map(|point| (u32::MAX, point.silo));
            let points = self.0.points.iter().skip(self.0.points.partition_point(|point| point.hash < first));
            for (hash, silo) in points.map(|point| (point.hash, point.silo)).chain(after_all) {
                // Of several points at one position, the first owns it.
                if hash < first {
                    continue;
                }
                let end = hash.min(last);
                owned.entry(silo as usize).or_default().push(HashRange { first, last: end });
                if end == last {
                    break;
                }
                first = end + 1;
            }
        }
        let silo = |place: usize| self.0.silos[place].0.clone();
        owned.into_iter().map(|(place, ranges)| (silo(place), ranges.into_iter().collect())).collect()
    }

    /// Returns the positions that a silo owns; none if it is not on the ring. The cost depends only on the silo's own
    /// points, or on all points if any silo drains.
    #[must_use]
    pub fn ranges(&self, silo_id: &str) -> HashRanges {
        let Ok(place) = self.0.place_of(silo_id) else { return HashRanges::new() };
        let points = match self.0.drain_inputs {
            None => self.points_of(place),
            Some(_) => self.0.points.iter().filter(|point| point.silo as usize == place).copied().collect(),
        };
        // If a silo with a smaller id has a point at the same position, this silo owns nothing there.
        let own = points.iter().filter(|point| self.place_at(point.hash) == Some(place));
        own.map(|point| match self.0.hash_before(point.hash) {
            Some(before) => HashRange { first: before.wrapping_add(1), last: point.hash },
            None => HashRange { first: 0, last: u32::MAX },
        })
        .collect()
    }
}
