//! The interface to chitchat: starts, restarts and stops it, and starts exchanges with peers.
//!
//! Membership decisions are made elsewhere.

pub(super) mod published_values;
mod silent_peers;

use std::collections::{HashMap, HashSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use chitchat::{
    Chitchat, ChitchatConfig, ChitchatHandle, ChitchatId, ProtocolVersion, Serializable as _, spawn_chitchat,
};
use futures_util::FutureExt as _;

use self::published_values::{OBSERVER_KEY, ParsedSilos};
use self::silent_peers::failure_detector_config;
use super::udp_socket::BoundTransport;
use crate::membership::MembershipConfig;
use crate::types::names::SiloId;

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
