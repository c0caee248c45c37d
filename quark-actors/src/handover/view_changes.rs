//! Follows the view: hands over the positions that other silos own, and handles silos that join, leave, restart or are evicted.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quark_core::{HashRanges, HashRing, SiloId, SiloStatus, View};

use super::{ProcessedView, locked};
use crate::actor_type::Type;
use crate::handover_rules::{Rights, RingKey};
use crate::host::Host;
use crate::lifecycle::EndReason;

/// The interval between checks for absent silos.
const ABSENCE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl<H: Host> Type<H> {
    /// Periodically stops waiting for actors held by silos that are absent from the view.
    pub(super) fn release_absent(&self, seen: &mut ProcessedView) {
        let now = self.elapsed();
        if now < seen.next_release {
            return;
        }
        seen.next_release = now + ABSENCE_CHECK_INTERVAL;
        let is_in_view = |silo: &SiloId, incarnation| {
            let info = seen.view.silo(silo.as_str());
            info.is_some_and(|info| incarnation == 0 || info.incarnation <= incarnation)
        };
        self.handover.with(|rights| rights.release_absent(now, is_in_view));
    }

    /// Handles this silo's eviction or shutdown.
    pub(super) fn handle_own_status(&self, seen: &mut ProcessedView, view: &View, local: &SiloId) {
        let Some(info) = view.silo(local.as_str()) else { return };
        let before = seen.incarnation.replace(info.incarnation);
        self.handover.with(|rights| rights.set_incarnation(info.incarnation));
        if before.is_some_and(|before| before != info.incarnation) {
            self.handover.with(|rights| rights.withdraw(&HashRanges::all()));
            let here = self.end_all_within(&HashRanges::all(), EndReason::Moved);
            self.handover.with(|rights| rights.evicted(here.clone()));
            locked(&self.handover.queue).add(here);
        }
        if info.status == SiloStatus::ShuttingDown {
            self.handover.with(Rights::leave);
        }
    }

    /// Handles peers that left, joined or restarted.
    pub(super) fn handle_peer_changes(&self, before: &View, after: &View, local: &SiloId) {
        for old in before.silos().filter(|old| old.silo_id != *local) {
            if after.silo(old.silo_id.as_str()).is_none_or(|new| new.incarnation != old.incarnation) {
                let again = self.handover.with(|rights| rights.gone(&old.silo_id, old.incarnation));
                locked(&self.handover.queue).add(again);
            }
        }
        // A silo's incarnation can decrease if Redis has lost its data.
        let is_new = |new: &&Arc<quark_core::SiloInfo>| {
            before.silo(new.silo_id.as_str()).is_none_or(|old| new.incarnation < old.incarnation)
        };
        for new in after.silos().filter(is_new) {
            self.handover.with(|rights| rights.joined(&new.silo_id));
        }
    }

    /// Hands over the positions that other silos own.
    pub(super) fn hand_over(self: &Arc<Self>, ring: &HashRing, local: &SiloId) {
        let held = self.handover.with(|rights| rights.held().clone());
        let mut parts = ring.split(&held);
        parts.retain(|(owner, _)| owner != local);
        if parts.is_empty() {
            return;
        }
        let lost = parts.iter().fold(HashRanges::new(), |all, (_, part)| all.union(part));
        let leaves = self.handover.with(|rights| {
            rights.withdraw(&lost);
            rights.leaves()
        });
        // After the withdrawal, so that no new activation is missed.
        let here = self.end_all_within(&lost, if leaves { EndReason::Stopped } else { EndReason::Moved });
        let mut here_by_owner: BTreeMap<&SiloId, Vec<RingKey>> = BTreeMap::new();
        for ring_key in here {
            if let Some(owner) = ring.owner_at(ring_key.0) {
                here_by_owner.entry(owner).or_default().push(ring_key);
            }
        }
        for (owner, part) in parts {
            let here = here_by_owner.remove(&owner).unwrap_or_default();
            self.handover.with(|rights| rights.hand_over(&owner, part, here.clone()));
            // Some are already inactive, so no deactivation would queue them.
            locked(&self.handover.queue).add(here);
        }
    }

    /// Deactivates the actors at these positions. Returns those that have something to hand over.
    pub(super) fn end_all_within(&self, ranges: &HashRanges, reason: EndReason) -> Vec<RingKey> {
        let there = self.all(|activation| ranges.contains(activation.ring_key().0));
        there
            .into_iter()
            .filter(|activation| activation.leave(reason))
            .map(|one| one.ring_key().clone())
            .collect()
    }
}
