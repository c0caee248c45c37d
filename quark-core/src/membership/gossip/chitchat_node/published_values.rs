//! The keys and values that silos publish through gossip: writes those of the local silo, and reads and validates those
//! of peers.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use chitchat::{Chitchat, ChitchatId, NodeState, Version};

use super::GossipNode;
use crate::membership::gossip::peer_reports::{GossipPeer, SiloInstance};
use crate::membership::gossip::size_limits::MAX_INSTANCES_PER_KEY;
use crate::silo_info::{SiloInfo, SiloStatus};
use crate::telemetry::MEMBERSHIP;
use crate::types::names::SiloId;

/// The key with a silo's details as JSON.
const SILO_KEY: &str = "silo";
/// The keys with the suspected and the evicted incarnations as JSON, `[[id, incarnation], …]`.
const SUSPECTS_KEY: &str = "suspects";
const EVICTED_KEY: &str = "out";
/// The key that marks a client.
pub(super) const OBSERVER_KEY: &str = "observer";

/// The parsed details of each node, with the version number of the value that they were parsed from.
pub(super) type ParsedSilos = HashMap<ChitchatId, (Version, Option<Arc<SiloInfo>>)>;

impl GossipNode {
    /// Publishes the details of the local silo.
    pub(in crate::membership::gossip) async fn publish_silo(&self, info: &SiloInfo) {
        let json = info.to_json();
        self.chitchat()
            .with_chitchat(|chitchat| {
                let state = chitchat.self_node_state();
                state.set(SILO_KEY, &json);
                state.delete(OBSERVER_KEY);
            })
            .await;
    }

    /// Publishes the incarnations that the local silo cannot reach and those that it has evicted.
    pub(in crate::membership::gossip) async fn publish_failures<'a>(
        &self,
        suspects: impl Iterator<Item = &'a SiloInstance>,
        evicted: impl Iterator<Item = &'a SiloInstance>,
    ) {
        let json =
            |instances: Vec<(&str, u64)>| serde_json::to_string(&instances).expect("texts and numbers");
        let names = |(id, incarnation): &'a SiloInstance| (id.as_str(), *incarnation);
        let suspects = json(suspects.take(MAX_INSTANCES_PER_KEY).map(names).collect());
        let evicted = json(evicted.map(names).collect());
        self.chitchat()
            .with_chitchat(|chitchat| {
                chitchat.self_node_state().set(SUSPECTS_KEY, &suspects);
                chitchat.self_node_state().set(EVICTED_KEY, &evicted);
            })
            .await;
    }

    /// The state of all peers.
    pub(in crate::membership::gossip) async fn peers(&self) -> Vec<GossipPeer> {
        self.chitchat().with_chitchat(|chitchat| self.peer_states(chitchat)).await
    }

    fn peer_states(&self, chitchat: &Chitchat) -> Vec<GossipPeer> {
        let live: HashSet<_> =
            if self.has_ended() { HashSet::new() } else { chitchat.live_nodes().collect() };
        let mut parsed = self.parsed.lock().expect("no panic while locked");
        parsed.retain(|id, _| chitchat.node_states().contains_key(id));
        let peers = chitchat.node_states().iter().filter(|(id, _)| *id != chitchat.self_chitchat_id());
        let peer_states = peers.filter_map(|(id, state)| {
            let (live, silo) = (live.contains(id), parse_cached(&mut parsed, id, state));
            if let Some(silo) = &silo {
                self.track_silent(id.gossip_advertise_addr, live || silo.status == SiloStatus::Dead);
            }
            Some(GossipPeer {
                id: SiloId::new(&id.node_id).ok()?,
                generation: id.generation_id,
                heartbeat: state.heartbeat().into(),
                live,
                has_data: state.max_version() > 0,
                silo,
                suspects: parse_instances(state.get(SUSPECTS_KEY)),
                evicted: parse_instances(state.get(EVICTED_KEY)),
            })
        });
        peer_states.collect()
    }
}

/// Parses the details of a silo. An unreadable value is skipped and logged once.
fn parse_cached(parsed: &mut ParsedSilos, id: &ChitchatId, state: &NodeState) -> Option<Arc<SiloInfo>> {
    let value = state.get_versioned(SILO_KEY)?;
    match parsed.get(id) {
        Some((version, silo)) if *version == value.version => silo.clone(),
        _ => {
            let silo = parse_silo(id, &value.value);
            parsed.insert(id.clone(), (value.version, silo.clone()));
            silo
        }
    }
}

/// Parses a list of incarnations. Returns an empty list if it is unreadable.
pub(in crate::membership::gossip) fn parse_instances(json: Option<&str>) -> Vec<SiloInstance> {
    let instances: Vec<(String, u64)> =
        json.and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default();
    instances.into_iter().filter_map(|(id, incarnation)| Some((SiloId::new(id).ok()?, incarnation))).collect()
}

pub(in crate::membership::gossip) fn parse_silo(id: &ChitchatId, json: &str) -> Option<Arc<SiloInfo>> {
    match SiloInfo::from_json(json) {
        // A silo that rejoins after an eviction has a higher incarnation than its chitchat generation.
        Ok(info) if info.silo_id.as_str() == &*id.node_id && info.incarnation >= id.generation_id => {
            Some(Arc::new(info))
        }
        Ok(info) => {
            tracing::warn!(target: MEMBERSHIP, silo = %id.node_id, claims = %info.silo_id, "gossip ignored: it describes another silo than its sender");
            None
        }
        Err(error) => {
            tracing::warn!(target: MEMBERSHIP, silo = %id.node_id, %error, "gossip ignored: it cannot be parsed");
            None
        }
    }
}
