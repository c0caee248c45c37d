//! Decides which of the active silos are on the hash ring of each actor type, and which types share a ring.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use super::placement_candidates::Candidates;
use crate::ring::{HashRanges, HashRing};
use crate::silo_info::SiloInfo;
use crate::silo_info::drain_announcement::Drain;
use crate::types::names::SiloId;

#[derive(Debug, Default)]
pub(super) struct Rings {
    /// For all types that no silo declares.
    pub(super) general: ServingSilos,
    pub(super) declared: foldhash::HashMap<String, ServingSilos>,
    /// Always empty: the actors' ring of a type that no silo runs.
    pub(super) none: HashRing,
}

/// The silos that serve an actor type.
#[derive(Clone, Debug, Default)]
pub(super) struct ServingSilos {
    pub(super) ring: HashRing,
    pub(super) candidates: Arc<Candidates>,
}

impl ServingSilos {
    /// Derives the ring of `silos` from the current ring. `actor_type` is `None` for all undeclared types.
    fn next<'a>(&self, actor_type: Option<&str>, silos: impl Iterator<Item = &'a SiloInfo> + Clone) -> Self {
        let weights = silos.clone().map(|info| (info.silo_id.clone(), info.virtual_nodes));
        let mut ring = self.ring.with_exactly(weights);
        if silos.clone().any(SiloInfo::is_draining) {
            let drains = silos.clone().filter_map(|info| Some((&info.silo_id, info.drain.as_ref()?)));
            ring = ring.draining(drains.map(|(id, drain)| (id.clone(), drain.kept(actor_type).clone())));
        }
        let by_id: HashMap<_, _> = silos.map(|info| (&info.silo_id, info)).collect();
        let candidates = Candidates::from_ring(&ring, |id| by_id.get(id).copied());
        Self { ring, candidates: Arc::new(candidates) }
    }
}

impl Rings {
    pub(super) fn next<'a>(&self, silos: impl Iterator<Item = &'a SiloInfo> + Clone) -> Self {
        let general = self.general.next(None, silos.clone().filter(|info| info.actor_types.is_none()));
        // A type also needs its own ring if only draining silos still keep ranges of it.
        let kept = silos.clone().filter_map(|info| info.drain.as_ref()).flat_map(Drain::types);
        let types = silos.clone().filter_map(|info| info.actor_types.as_ref()).flatten().chain(kept);
        let types: BTreeSet<&String> = types.chain(silos.clone().flat_map(|info| &info.actors)).collect();
        // Types served by the same silos share a ring, if draining silos keep the same ranges of them.
        let mut shared: HashMap<Vec<(&SiloId, Option<&HashRanges>)>, ServingSilos> = HashMap::new();
        let declared = types
            .into_iter()
            .map(|actor_type| {
                // If any silo runs this type as actors, silos that only have a handler for it are left off its ring.
                let is_run = |info: &SiloInfo| info.actors.contains(actor_type);
                let has_actors = silos.clone().any(is_run);
                let serves = move |info: &&'a SiloInfo| match has_actors {
                    true => info.actors.contains(actor_type),
                    false => info.serves(actor_type),
                };
                let serving = silos.clone().filter(serves);
                let kept = |info: &'a SiloInfo| info.drain.as_ref().map(|drain| drain.kept(Some(actor_type)));
                let ids = serving.clone().map(|info| (&info.silo_id, kept(info))).collect();
                let next = || self.of_type(actor_type).next(Some(actor_type), serving);
                (actor_type.clone(), shared.entry(ids).or_insert_with(next).clone())
            })
            .collect();
        Self { general, declared, none: self.none.clone() }
    }

    pub(super) fn of_type(&self, actor_type: &str) -> &ServingSilos {
        self.declared.get(actor_type).unwrap_or(&self.general)
    }
}
