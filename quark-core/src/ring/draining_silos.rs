//! Ownership while silos drain: a draining silo keeps the ranges it announced and gets no others.
//!
//! A position belongs to the next silo on the ring that does not drain or that keeps the position. If there is no such
//! silo, it belongs to the next silo even though that silo drains. The points of the ring already follow this rule, so
//! a lookup costs the same as on any other ring.

use std::collections::BTreeMap;

use super::point_index::{RingPoint, RingSnapshot};
use super::{HashRanges, HashRing};
use crate::types::names::SiloId;

/// The inputs from which a ring with draining silos was computed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DrainInputs {
    /// The ring as if no silo drained.
    pub(super) undrained: RingSnapshot,
    /// The ranges kept by each draining silo.
    pub(super) kept: BTreeMap<SiloId, HashRanges>,
}

impl HashRing {
    /// Returns this ring with exactly the given silos draining. Each keeps its given ranges and owns other positions
    /// only if no other silo can own them. Ids that are not on the ring are ignored.
    #[must_use]
    pub fn draining(mut self, kept: impl IntoIterator<Item = (SiloId, HashRanges)>) -> Self {
        let undrained = self.undrained().clone();
        self.rebuild(undrained, kept.into_iter().collect());
        self
    }

    /// Returns the draining silos, sorted by id, with the ranges they keep.
    pub fn kept(&self) -> impl Iterator<Item = (&SiloId, &HashRanges)> {
        self.kept_ranges().into_iter().flatten()
    }

    /// Replaces the underlying ring. Silos that drain keep draining.
    pub(super) fn set_undrained(&mut self, undrained: RingSnapshot) {
        self.rebuild(undrained, self.kept_ranges().cloned().unwrap_or_default());
    }

    fn rebuild(&mut self, undrained: RingSnapshot, mut kept: BTreeMap<SiloId, HashRanges>) {
        kept.retain(|silo, _| undrained.place_of(silo.as_str()).is_ok());
        if kept.is_empty() {
            self.0 = undrained.into();
            return;
        }
        let mut drained = RingSnapshot::new(undrained.silos.clone(), resolve(&undrained, &kept));
        drained.drain_inputs = Some(Box::new(DrainInputs { undrained, kept }));
        self.0 = drained.into();
    }

    /// Returns the ring as if no silo drained.
    pub(super) fn undrained(&self) -> &RingSnapshot {
        self.0.drain_inputs.as_ref().map_or(&*self.0, |inputs| &inputs.undrained)
    }

    /// Returns the ranges kept by each draining silo; `None` if no silo drains.
    pub(super) fn kept_ranges(&self) -> Option<&BTreeMap<SiloId, HashRanges>> {
        self.0.drain_inputs.as_ref().map(|inputs| &inputs.kept)
    }
}

struct DrainingSilo {
    silo: u32,
    /// Indices of its points among all points.
    points: Vec<usize>,
}

/// Computes the points of the ring with the drains applied. Each point owns the positions after the previous point, up
/// to and including its own.
fn resolve(undrained: &RingSnapshot, kept: &BTreeMap<SiloId, HashRanges>) -> Vec<RingPoint> {
    let points = &undrained.points;
    let mut draining_at: Vec<Option<usize>> = vec![None; undrained.silos.len()];
    let mut draining_silos = Vec::with_capacity(kept.len());
    let mut ranges = Vec::new();
    for (silo, kept) in kept {
        let Ok(place) = undrained.place_of(silo.as_str()) else { continue };
        draining_at[place] = Some(draining_silos.len());
        ranges.extend(kept.iter().map(|range| (range.first, range.last, draining_silos.len())));
        draining_silos.push(DrainingSilo {
            silo: u32::try_from(place).expect("fewer silos than points"),
            points: Vec::new(),
        });
    }
    for (at, point) in points.iter().enumerate() {
        if let Some(draining_silo) = draining_at[point.silo as usize] {
            draining_silos[draining_silo].points.push(at);
        }
    }
    // A silo without points keeps nothing.
    ranges.retain(|(_, _, draining_silo)| !draining_silos[*draining_silo].points.is_empty());
    ranges.sort_unstable();
    let accepting = next_accepting(points, |silo| draining_at[silo as usize].is_none());

    // The owner can change only after these positions: the one before a kept range, the last one in it, and each point.
    let ends = ranges.iter().flat_map(|(first, last, _)| [first.wrapping_sub(1), *last]);
    let mut ends: Vec<u32> = ends.chain(points.iter().map(|point| point.hash)).collect();
    ends.sort_unstable();
    ends.dedup();

    let (mut at, mut begun) = (0, ranges.iter().peekable());
    let mut active: Vec<(u32, usize)> = Vec::new();
    let mut resolved = Vec::with_capacity(ends.len());
    for end in ends {
        while points.get(at).is_some_and(|point| point.hash < end) {
            at += 1;
        }
        while let Some((_, last, draining_silo)) = begun.next_if(|(first, _, _)| *first <= end) {
            active.push((*last, *draining_silo));
        }
        active.retain(|(last, _)| *last >= end);
        // The candidate whose point comes first wins. Points are compared by index; after the last point, the indices
        // continue with the first point of the ring.
        let keeping = active.iter().map(|(_, draining_silo)| {
            let own = &draining_silos[*draining_silo].points;
            let next = own.get(own.partition_point(|own| *own < at));
            (next.copied().unwrap_or(own[0] + points.len()), draining_silos[*draining_silo].silo)
        });
        let accepting = accepting.as_ref().map(|accepting| {
            let next = accepting[at % points.len()] + if at == points.len() { points.len() } else { 0 };
            (next, points[next % points.len()].silo)
        });
        let silo = keeping.chain(accepting).min().map_or(points[at % points.len()].silo, |(_, silo)| silo);
        resolved.push(RingPoint { hash: end, silo });
    }
    resolved
}

/// Finds, for each point, the first point of a silo that does not drain, beginning with the point itself. Past the last
/// point, the indices continue with the first point of the ring. `None` if all silos drain.
fn next_accepting(points: &[RingPoint], is_accepting: impl Fn(u32) -> bool) -> Option<Vec<usize>> {
    let first = points.iter().position(|point| is_accepting(point.silo))?;
    let mut next = first + points.len();
    let mut found: Vec<usize> = (0..points.len())
        .rev()
        .map(|at| {
            if is_accepting(points[at].silo) {
                next = at;
            }
            next
        })
        .collect();
    found.reverse();
    Some(found)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::ring::HashRange;

    /// The ownership rule, implemented literally.
    fn owner_by_the_rule(ring: &HashRing, kept: &BTreeMap<SiloId, HashRanges>, position: u32) -> Option<u32> {
        let points = &ring.undrained().points;
        let begin = points.partition_point(|point| point.hash < position);
        let along = || points[begin..].iter().chain(&points[..begin]);
        let may_own = |point: &&RingPoint| {
            let silo = &ring.undrained().silos[point.silo as usize].0;
            kept.get(silo).is_none_or(|kept| kept.contains(position))
        };
        along().find(may_own).or(along().next()).map(|point| point.silo)
    }

    fn positions(ring: &HashRing, kept: &BTreeMap<SiloId, HashRanges>, more: &[u32]) -> Vec<u32> {
        let near = |position: u32| [position.wrapping_sub(1), position, position.wrapping_add(1)];
        let points = ring.undrained().points.iter().map(|point| point.hash);
        let ends = kept.values().flat_map(|kept| kept.iter().flat_map(|range| [range.first, range.last]));
        points.chain(ends).flat_map(near).chain(more.iter().copied()).chain([0, u32::MAX]).collect()
    }

    fn kept() -> impl Strategy<Value = HashRanges> {
        prop::collection::vec((any::<u32>(), 0u32..1 << 30), 0..6).prop_map(|ranges| {
            ranges
                .into_iter()
                .map(|(first, size)| HashRange { first, last: first.saturating_add(size) })
                .collect()
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(128))]

        #[test]
        fn a_ring_with_draining_silos_follows_the_ownership_rule(
            silos in prop::collection::btree_map(0u8..9, (1u32..12, prop::option::of(kept())), 1..9),
            more in prop::collection::vec(any::<u32>(), 50),
        ) {
            let id = |silo: &u8| format!("silo-{silo}").parse::<SiloId>().unwrap();
            let undrained = HashRing::of(silos.iter().map(|(silo, (nodes, _))| (id(silo), *nodes)));
            let kept: BTreeMap<_, _> =
                silos.iter().filter_map(|(silo, (_, kept))| Some((id(silo), kept.clone()?))).collect();
            let ring = undrained.clone().draining(kept.clone());
            for position in positions(&ring, &kept, &more) {
                let owner = ring.place_at(position).unwrap();
                prop_assert_eq!(Some(owner as u32), owner_by_the_rule(&ring, &kept, position), "{}", position);

                let order: Vec<_> = ring.owner_order_at(position).collect();
                prop_assert_eq!(order.len(), ring.len());
                prop_assert_eq!(&order[1..], ring.next_owners_at(position, 9));
                let mut without = ring.clone();
                for id in order {
                    prop_assert_eq!(without.owner_at(position), Some(id), "{}", position);
                    without.remove(id.as_str());
                }
                prop_assert_eq!(without.owner_at(position), None);
            }
            let shares = ring.shares();
            prop_assert_eq!(shares.iter().sum::<f64>(), 1.0);
            for (silo, share) in ring.silos().zip(shares) {
                let owned = ring.ranges(silo.as_str());
                prop_assert_eq!(owned.share(), share);
                for position in positions(&ring, &kept, &more) {
                    prop_assert_eq!(owned.contains(position), ring.owner_at(position) == Some(silo), "{} {}", silo, position);
                }
            }
            // The result does not depend on the order of changes.
            let mut late = HashRing::new().draining(kept.clone());
            prop_assert!(late.is_empty());
            late = HashRing::of([]).draining([]);
            for (silo, (nodes, _)) in silos.iter().rev() {
                late.add(id(silo).as_str(), *nodes).unwrap();
            }
            late.add("one more", 7).unwrap();
            late = late.draining(kept);
            late.remove("one more");
            for (silo, (nodes, _)) in &silos {
                prop_assert!(late.set_virtual_nodes(id(silo).as_str(), nodes + 3).unwrap());
                prop_assert!(late.set_virtual_nodes(id(silo).as_str(), *nodes).unwrap());
            }
            prop_assert_eq!(&late, &ring);
            prop_assert_eq!(&late.0, &ring.0);
        }
    }

    #[test]
    fn a_draining_silo_without_points_keeps_nothing() {
        let [a, b] = ["a", "b"].map(|id| id.parse::<SiloId>().unwrap());
        let ring = HashRing::of([(a.clone(), 0), (b, 150)]).draining([(a, HashRanges::all())]);
        assert!(ring.ranges("a").is_empty());
    }

    #[test]
    fn draining_a_silo_that_keeps_everything_moves_nothing() {
        for ids in [&["a"][..], &["a", "b", "c"]] {
            let undrained = HashRing::of(ids.iter().map(|id| (id.parse().unwrap(), 150)));
            for id in ids {
                let id: SiloId = id.parse().unwrap();
                let drained = undrained.clone().draining([(id.clone(), undrained.ranges(id.as_str()))]);
                assert!(undrained.moves(&drained).is_empty());
                assert_ne!(undrained, drained);
            }
        }
    }
}
