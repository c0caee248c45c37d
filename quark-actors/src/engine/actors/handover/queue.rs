//! Deactivated actors waiting to be handed over, grouped by their new owner.

use std::collections::{BTreeMap, VecDeque};

use quark_core::{HashRing, SiloId};

use super::RingKey;

#[derive(Default)]
pub(super) struct HandoverQueue {
    /// Actors whose new owner has not been looked up yet.
    new: Vec<RingKey>,
    by_owner: BTreeMap<SiloId, VecDeque<RingKey>>,
    /// Actors that no other silo owns. They wait for the ring to change.
    without_owner: Vec<RingKey>,
}

impl HandoverQueue {
    /// Queues actors. Duplicates are allowed.
    pub(super) fn add(&mut self, ended: impl IntoIterator<Item = RingKey>) {
        self.new.extend(ended);
    }

    /// Discards the grouping after a ring change.
    pub(super) fn reassign(&mut self) {
        self.new.append(&mut self.without_owner);
        self.new.extend(std::mem::take(&mut self.by_owner).into_values().flatten());
    }

    /// Groups the new actors by owner, and returns all owners with queued actors.
    pub(super) fn receivers(&mut self, ring: &HashRing, local: &SiloId) -> Vec<SiloId> {
        for ring_key in std::mem::take(&mut self.new) {
            match ring.owner_at(ring_key.0).filter(|owner| *owner != local) {
                Some(owner) => self.by_owner.entry(owner.clone()).or_default().push_back(ring_key),
                None => self.without_owner.push(ring_key),
            }
        }
        self.by_owner.keys().cloned().collect()
    }

    /// Takes the next actor for a receiver.
    pub(super) fn next(&mut self, to: &SiloId) -> Option<RingKey> {
        let next = self.by_owner.get_mut(to)?.pop_front();
        if next.is_none() {
            self.by_owner.remove(to);
        }
        next
    }
}
