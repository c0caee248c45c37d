//! The next owners: the silos that would own a position if its owner left.

use super::point_index::PointsFrom;
use super::{HashRing, hash};
use crate::types::names::SiloId;

impl HashRing {
    /// Returns the next owners of a key such as `"Counter:42"`: the silo that takes over if the owner leaves, then that
    /// silo's successor, and so on. At most `count`, fewer if there are fewer silos. Draining silos come last, except
    /// those that keep this key.
    #[must_use]
    pub fn next_owners(&self, key: &str, count: usize) -> Vec<&SiloId> {
        self.next_owners_at(hash(key), count)
    }

    /// Returns the next owners of a position; see [`hash`].
    #[must_use]
    pub fn next_owners_at(&self, position: u32, count: usize) -> Vec<&SiloId> {
        // The first is the current owner.
        self.owner_order_at(position).skip(1).take(count).collect()
    }

    /// Iterates over all silos in the order in which they would own a position, starting with its owner.
    pub(crate) fn owner_order_at(&self, position: u32) -> OwnerOrder<'_> {
        let undrained = self.undrained();
        let kept = self.kept_ranges();
        let may_own = |(silo, _): &(SiloId, u32)| {
            kept.and_then(|kept| kept.get(silo)).is_none_or(|kept| kept.contains(position))
        };
        OwnerOrder {
            silos: &undrained.silos,
            points: undrained.points_from(position),
            unseen: undrained.silos.iter().map(|silo| Some(may_own(silo))).collect(),
            unseen_count: undrained.silos.len(),
            deferred: Vec::new(),
            deferred_returned: 0,
        }
    }
}

/// Iterator returned by [`HashRing::owner_order_at`].
pub(crate) struct OwnerOrder<'a> {
    silos: &'a [(SiloId, u32)],
    points: PointsFrom<'a>,
    /// For each silo: `None` if the silo was seen already, `Some(false)` if it is to be deferred, otherwise
    /// `Some(true)`.
    unseen: Vec<Option<bool>>,
    unseen_count: usize,
    /// Draining silos that do not keep the position; they come last.
    deferred: Vec<usize>,
    deferred_returned: usize,
}

impl<'a> Iterator for OwnerOrder<'a> {
    type Item = &'a SiloId;

    fn next(&mut self) -> Option<&'a SiloId> {
        while self.unseen_count > 0
            && let Some(point) = self.points.next()
        {
            let place = point.silo as usize;
            let Some(may_own) = self.unseen[place].take() else { continue };
            self.unseen_count -= 1;
            if may_own {
                return Some(&self.silos[place].0);
            }
            self.deferred.push(place);
        }
        self.deferred_returned += 1;
        self.deferred.get(self.deferred_returned - 1).map(|place| &self.silos[*place].0)
    }
}
