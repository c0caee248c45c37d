//! The share of all keys that each silo owns, and the shares that change owner between two rings.

use std::collections::BTreeMap;

use super::HashRing;
use crate::types::names::SiloId;

/// Number of positions on the circle.
const CIRCLE: i64 = 1 << 32;

impl HashRing {
    /// Returns the fraction of all keys owned by each silo, in the order of [`silos`](Self::silos). The sum is exactly
    /// 1.
    #[must_use]
    pub fn shares(&self) -> Vec<f64> {
        let mut owned = vec![0; self.len()];
        // If several points share a position, only the first owns anything.
        for (arc, point) in arcs(self.0.points.iter().map(|point| point.hash)).zip(&self.0.points) {
            owned[point.silo as usize] += arc;
        }
        owned.into_iter().map(fraction_of_circle).collect()
    }

    /// Returns the fraction of all keys that changes owner between this ring and `after`, by old and new owner. Keys of
    /// an empty ring have no owner.
    #[must_use]
    pub fn moves(&self, after: &Self) -> BTreeMap<(Option<SiloId>, Option<SiloId>), f64> {
        let mut positions: Vec<u32> =
            [self, after].iter().flat_map(|ring| &ring.0.points).map(|p| p.hash).collect();
        positions.sort_unstable();
        positions.dedup();
        let mut moved = BTreeMap::new();
        // No point of either ring lies inside such an arc, so an arc has a single owner on each ring.
        for (arc, position) in arcs(positions.iter().copied()).zip(&positions) {
            let (from, to) = (self.owner_at(*position), after.owner_at(*position));
            if from != to {
                *moved.entry((from.cloned(), to.cloned())).or_default() += arc;
            }
        }
        moved.into_iter().map(|(pair, arcs)| (pair, fraction_of_circle(arcs))).collect()
    }
}

/// Returns the number of positions from the previous point, exclusive, to each point, around the circle. `points` must
/// be sorted.
fn arcs(points: impl DoubleEndedIterator<Item = u32> + Clone) -> impl Iterator<Item = u64> {
    let mut before = points.clone().next_back().map_or(0, |last| i64::from(last) - CIRCLE);
    points.map(move |point| {
        let point = i64::from(point);
        (point - std::mem::replace(&mut before, point)).unsigned_abs()
    })
}

/// Returns the fraction of the circle that a number of positions covers. The result is exact, because dividing a 33-bit
/// number by a power of two loses no digits.
pub(super) fn fraction_of_circle(positions: u64) -> f64 {
    positions as f64 / CIRCLE as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_match_a_sample_of_positions() {
        let mut ring = HashRing::new();
        assert!(ring.shares().is_empty());
        ring.add("alone", 1).unwrap();
        assert_eq!(ring.shares(), [1.0]);
        ring.add("b", 150).unwrap();
        ring.add("c", 300).unwrap();
        let shares = ring.shares();
        assert_eq!(shares.iter().sum::<f64>(), 1.0);
        let positions = 1_000_000_u32;
        let mut seen = vec![0; ring.len()];
        for position in 0..positions {
            let owner = ring.owner_at(position * 4294).unwrap();
            seen[ring.silos().position(|silo| silo == owner).unwrap()] += 1;
        }
        for (share, seen) in shares.iter().zip(seen) {
            let sampled = f64::from(seen) / f64::from(positions);
            assert!((share - sampled).abs() < 1e-3, "{share} {sampled}");
        }
    }

    #[test]
    fn only_the_keys_of_a_new_silo_move() {
        let mut before = HashRing::new();
        let mut after = HashRing::new();
        after.add("a", 150).unwrap();
        let a = Some(SiloId::new("a").unwrap());
        assert_eq!(before.moves(&after), BTreeMap::from([((None, a.clone()), 1.0)]));
        assert!(before.moves(&before).is_empty() && after.moves(&after).is_empty());
        before.add("a", 150).unwrap();
        before.add("b", 150).unwrap();
        after = before.clone();
        after.add("new", 150).unwrap();
        let moves = before.moves(&after);
        assert_eq!(moves.len(), 2);
        assert!(moves.keys().all(|(_, to)| to.as_ref().is_some_and(|to| to.as_str() == "new")));
        assert_eq!(moves.values().sum::<f64>(), after.shares()[2]);
        assert_eq!(moves[&(a, Some(SiloId::new("new").unwrap()))], before.shares()[0] - after.shares()[0]);
    }
}
