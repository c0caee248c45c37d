//! Candidates for placement policies that ignore the ring. Computed once for each view, so that choosing a silo only
//! takes an array lookup.

use std::collections::{HashMap, HashSet};

use crate::ring::HashRing;
use crate::silo_info::SiloInfo;
use crate::types::names::SiloId;

/// The silos that serve an actor type, except draining silos. If all are draining, all are candidates.
#[derive(Clone, Debug, Default)]
pub(crate) struct Candidates {
    /// Sorted by id.
    all: Vec<SiloId>,
    by_zone: HashMap<String, Vec<SiloId>>,
    zones: usize,
}

impl Candidates {
    /// `info` looks up the details of a silo on the ring.
    pub(super) fn from_ring<'a>(ring: &HashRing, info: impl Fn(&SiloId) -> Option<&'a SiloInfo>) -> Self {
        let zone = |silo| info(silo).and_then(|info| info.zone.as_deref());
        let zones = ring.silos().map(zone).collect::<HashSet<_>>().len();
        let mut all: Vec<_> =
            ring.silos().filter(|silo| !info(silo).is_some_and(SiloInfo::is_draining)).cloned().collect();
        if all.is_empty() {
            all.extend(ring.silos().cloned());
        }
        let mut by_zone = HashMap::<String, Vec<SiloId>>::new();
        for silo in &all {
            if let Some(zone) = zone(silo) {
                by_zone.entry(zone.to_owned()).or_default().push(silo.clone());
            }
        }
        Self { all, by_zone, zones }
    }

    /// Number of zones on the ring. Silos without a zone together count as one zone.
    pub(crate) fn zone_count(&self) -> usize {
        self.zones
    }

    pub(crate) fn all(&self) -> &[SiloId] {
        &self.all
    }

    /// The candidates in a zone, or all candidates if the zone has none.
    pub(crate) fn near(&self, zone: Option<&str>) -> &[SiloId] {
        zone.and_then(|zone| self.by_zone.get(zone)).unwrap_or(&self.all)
    }

    pub(crate) fn contains(&self, silo: &SiloId) -> bool {
        self.all.binary_search(silo).is_ok()
    }
}
