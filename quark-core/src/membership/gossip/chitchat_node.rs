//! The interface to chitchat: starts and stops it, reads the state of peers, and publishes the state of the local silo.
//!
//! Membership decisions are made elsewhere.

mod silent_peers;

use std::collections::{HashMap, HashSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use chitchat::{
    Chitchat, ChitchatConfig, ChitchatHandle, ChitchatId, NodeState, ProtocolVersion, Serializable as _,
    Version, spawn_chitchat,
};
use futures_util::FutureExt as _;

use self::silent_peers::failure_detector_config;
use super::peer_reports::{GossipPeer, SiloInstance};
use super::size_limits::MAX_INSTANCES_PER_KEY;
use super::udp_socket::BoundTransport;
use crate::membership::MembershipConfig;
use crate::silo_info::{SiloInfo, SiloStatus};
use crate::telemetry::MEMBERSHIP;
use crate::types::names::SiloId;

/// The key with a silo's details as JSON.
const SILO_KEY: &str = "silo";
/// The keys with the suspected and the evicted incarnations as JSON, `[[id, incarnation], …]`.
const SUSPECTS_KEY: &str = "suspects";
const EVICTED_KEY: &str = "out";
/// The key that marks a client.
const OBSERVER_KEY: &str = "observer";
/// Maximum number of peers that are contacted directly after a change. Gossip reaches the others.
const MAX_DIRECT_CONTACTS: usize = 64;
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// The local participant in gossip.
pub(super) struct GossipNode {
    id: ChitchatId,
    transport: Arc<BoundTransport>,
    config: MembershipConfig,
    chitchat: Mutex<Arc<ChitchatHandle>>,
    parsed: Mutex<ParsedSilos>,
    /// Gossip addresses of silos that fell silent without leaving, and when they did so.
    silent: Mutex<HashMap<SocketAddr, Instant>>,
}

/// The parsed details of each node, with the version number of the value that they were parsed from.
type ParsedSilos = HashMap<ChitchatId, (Version, Option<Arc<SiloInfo>>)>;

impl GossipNode {
    /// Starts gossip for an incarnation of a silo.
    pub(super) async fn of_silo(
        id: &SiloId,
        generation: u64,
        address: SocketAddr,
        transport: Arc<BoundTransport>,
        config: MembershipConfig,
    ) -> Result<Self, String> {
        Self::spawn(ChitchatId::new(id.as_str(), generation, address), transport, config).await
    }

    /// Starts gossip for a client. All clients use the same name and so occupy a single entry in the datagrams of
    /// silos. The advertised address is a dummy: silos learn a client's real address from its requests.
    pub(super) async fn of_client(
        transport: Arc<BoundTransport>,
        config: MembershipConfig,
    ) -> Result<Self, String> {
        let unreachable_address = (Ipv4Addr::UNSPECIFIED, 0).into();
        Self::spawn(ChitchatId::new("client:", 0, unreachable_address), transport, config).await
    }

    async fn spawn(
        id: ChitchatId,
        transport: Arc<BoundTransport>,
        config: MembershipConfig,
    ) -> Result<Self, String> {
        // Each node begins as a client. Other silos ignore it until it publishes the details of a silo.
        let initial_values = vec![(OBSERVER_KEY.to_owned(), String::new())];
        let chitchat = Mutex::new(Arc::new(start_chitchat(&id, &transport, &config, initial_values).await?));
        let (parsed, silent) = (Mutex::default(), Mutex::default());
        Ok(Self { id, transport, config, chitchat, parsed, silent })
    }

    /// Restarts chitchat after a failure. It continues with the same id, heartbeat and versions, so peers do not
    /// notice.
    pub(super) async fn restart(&self) -> Result<(), String> {
        let previous = self.chitchat();
        let chitchat = start_chitchat(&self.id, &self.transport, &self.config, Vec::new()).await?;
        let (heartbeat, version, values, peers) = previous
            .with_chitchat(|previous| {
                let peers = previous.live_nodes().map(|id| id.gossip_advertise_addr);
                let peers: Vec<_> = peers.take(MAX_DIRECT_CONTACTS).collect();
                let local = previous.self_node_state();
                let values = local.key_values().map(|(key, value)| (key.to_owned(), value.to_owned()));
                (local.heartbeat(), local.max_version(), values.collect::<Vec<_>>(), peers)
            })
            .await;
        chitchat
            .with_chitchat(|chitchat| {
                let local = chitchat.self_node_state();
                local.set_max_version(version.max(local.max_version()));
                local.try_set_heartbeat(heartbeat);
                values.iter().for_each(|(key, value)| local.set(key, value));
            })
            .await;
        *self.chitchat.lock().expect("no panic while locked") = Arc::new(chitchat);
        peers.into_iter().for_each(|address| self.gossip_with(address));
        Ok(())
    }

    fn chitchat(&self) -> Arc<ChitchatHandle> {
        self.chitchat.lock().expect("no panic while locked").clone()
    }

    pub(super) fn id(&self) -> &str {
        &self.id.node_id
    }

    pub(super) fn generation(&self) -> u64 {
        self.id.generation_id
    }

    /// Publishes the details of the local silo.
    pub(super) async fn publish_silo(&self, info: &SiloInfo) {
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
    pub(super) async fn publish_failures<'a>(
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

    /// Starts an exchange with the node at `address`.
    pub(super) fn gossip_with(&self, address: SocketAddr) {
        if address != self.id.gossip_advertise_addr {
            // Fails only if chitchat has ended.
            let _ = self.chitchat().gossip(address);
        }
    }

    /// Starts an exchange with peers instead of waiting for the next round, beginning with live ones. Peers that do not
    /// count as live are included: one may be a new silo whose heartbeat is not known yet, which would otherwise miss
    /// the leave of a silo that stops shortly afterwards.
    pub(super) async fn gossip_with_all(&self) {
        let addresses: Vec<_> = self
            .chitchat()
            .with_chitchat(|chitchat| {
                let live: HashSet<_> = chitchat.live_nodes().collect();
                let silent = chitchat.node_states().keys().filter(|id| !live.contains(id));
                let peers =
                    live.iter().copied().chain(silent).filter(|id| *id != chitchat.self_chitchat_id());
                peers.map(|id| id.gossip_advertise_addr).collect()
            })
            .await;
        // Clients are known only by their recent requests.
        let clients = self.transport.callers().addresses();
        let clients = clients.iter().filter(|caller| !addresses.contains(caller));
        addresses
            .iter()
            .chain(clients)
            .take(MAX_DIRECT_CONTACTS)
            .for_each(|address| self.gossip_with(*address));
    }

    /// The number of node names in each datagram and their total size in bytes.
    pub(super) async fn name_sizes(&self) -> (usize, usize) {
        // Each name is followed by a heartbeat and two versions.
        let size = |id: &ChitchatId| id.serialized_len() + 24;
        let names = |chitchat: &mut Chitchat| {
            (chitchat.node_states().len(), chitchat.node_states().keys().map(size).sum())
        };
        self.chitchat().with_chitchat(names).await
    }

    /// The state of all peers.
    pub(super) async fn peers(&self) -> Vec<GossipPeer> {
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

    /// Returns true if chitchat has ended, by [`shut_down`](Self::shut_down) or by a failure.
    pub(super) fn has_ended(&self) -> bool {
        self.chitchat().termination_watcher().now_or_never().is_some()
    }

    /// Stops chitchat and waits until its sockets are closed.
    pub(super) async fn shut_down(&self) {
        let chitchat = self.chitchat();
        if chitchat.initiate_shutdown().is_ok() {
            let _ = tokio::time::timeout(SHUTDOWN_TIMEOUT, chitchat.termination_watcher()).await;
        }
    }
}

impl Drop for GossipNode {
    fn drop(&mut self) {
        self.chitchat().abort();
    }
}

async fn start_chitchat(
    id: &ChitchatId,
    transport: &BoundTransport,
    config: &MembershipConfig,
    initial_values: Vec<(String, String)>,
) -> Result<ChitchatHandle, String> {
    let config = ChitchatConfig {
        chitchat_id: id.clone(),
        cluster_id: config.cluster.clone(),
        gossip_interval: config.gossip_interval,
        listen_addr: transport.address(),
        // `seed_addresses` resolves the seeds, because chitchat does so only once a minute.
        seed_nodes: Vec::new(),
        failure_detector_config: failure_detector_config(config.gossip_interval),
        marked_for_deletion_grace_period: Duration::from_secs(3_600),
        catchup_callback: None,
        extra_liveness_predicate: None,
        protocol_version: ProtocolVersion::V0,
    };
    spawn_chitchat(config, initial_values, transport).await.map_err(|error| format!("{error:#}"))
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
pub(super) fn parse_instances(json: Option<&str>) -> Vec<SiloInstance> {
    let instances: Vec<(String, u64)> =
        json.and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default();
    instances.into_iter().filter_map(|(id, incarnation)| Some((SiloId::new(id).ok()?, incarnation))).collect()
}

pub(super) fn parse_silo(id: &ChitchatId, json: &str) -> Option<Arc<SiloInfo>> {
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
