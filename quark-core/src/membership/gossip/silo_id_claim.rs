//! Claims the silo id from earlier incarnations, unless one of them is alive, and announces the local silo.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::time::Instant;

use super::GossipMembership;
use super::chitchat_node::GossipNode;
use super::first_contact::{CONTACT_INTERVAL, FIRST_CONTACT_TIMEOUT};
use super::own_address::GOSSIP_LABEL;
use super::peer_reports::GossipPeer;
use super::seed_addresses::GossipSeeds;
use super::size_limits::check_names_size;
use super::udp_socket::BoundTransport;
use crate::silo_info::probe_result::{Probe, Prober};
use crate::silo_info::{SiloInfo, SiloStatus};
use crate::types::error::{Error, ErrorKind, Result};

/// Time within which an earlier incarnation whose endpoint answers must send a heartbeat to count as alive.
const LIVENESS_TIMEOUT: Duration = Duration::from_secs(2);

impl GossipMembership {
    /// Takes over the silo id from earlier incarnations and announces the local silo.
    pub(super) async fn join(
        &self,
        mut node: Arc<GossipNode>,
        mut info: SiloInfo,
        address: SocketAddr,
        socket: &Arc<BoundTransport>,
        seeds: &GossipSeeds,
        prober: &dyn Prober,
    ) -> Result<(Arc<GossipNode>, SiloInfo)> {
        let predecessors_in =
            |peers: Vec<GossipPeer>| peers.into_iter().filter(|peer| peer.id == info.silo_id);
        let predecessors: Vec<_> = predecessors_in(node.peers().await).collect();
        for predecessor in &predecessors {
            self.check_predecessor(&node, predecessor, &info, seeds, prober).await?;
        }
        let last_incarnation = |predecessor: &GossipPeer| {
            predecessor.silo.as_ref().map_or(0, |silo| silo.incarnation).max(predecessor.generation)
        };
        if let Some(highest) = predecessors.iter().map(last_incarnation).max()
            && highest >= node.generation()
        {
            // The local clock is behind the predecessor's, but the new incarnation must have the higher number.
            node.shut_down().await;
            node = self.start_node(&info.silo_id, highest.saturating_add(1), address, socket).await?;
            self.contact_seeds(&node, seeds, Instant::now() + FIRST_CONTACT_TIMEOUT).await;
        }
        let (names, bytes) = node.name_sizes().await;
        check_names_size(names, bytes).map_err(|problem| self.unavailable(&problem))?;
        info.incarnation = node.generation();
        info.labels.insert(GOSSIP_LABEL.to_owned(), address.to_string());
        node.publish_silo(&info).await;
        node.gossip_with_all().await;
        Ok((node, info))
    }

    /// Returns `ID_IN_USE` if an earlier incarnation answers at another endpoint and still sends heartbeats.
    async fn check_predecessor(
        &self,
        node: &GossipNode,
        predecessor: &GossipPeer,
        info: &SiloInfo,
        seeds: &GossipSeeds,
        prober: &dyn Prober,
    ) -> Result<()> {
        let Some(silo) = predecessor.silo.as_ref().filter(|silo| silo.status != SiloStatus::Dead) else {
            return Ok(());
        };
        if silo.endpoint == info.endpoint
            || prober.probe(&info.silo_id, silo, self.config.probe_timeout).await != Probe::Answered
        {
            return Ok(());
        }
        // Another process may use the endpoint by now, so only a new heartbeat proves that the predecessor is alive.
        let deadline = Instant::now() + LIVENESS_TIMEOUT;
        let mut ticks = tokio::time::interval(CONTACT_INTERVAL);
        while Instant::now() < deadline {
            let peers = node.peers().await;
            let now = peers
                .iter()
                .find(|peer| peer.id == predecessor.id && peer.generation == predecessor.generation);
            if now.is_some_and(|now| now.heartbeat > predecessor.heartbeat) {
                let in_use = format!("silo {:?} lives at {}", info.silo_id, silo.endpoint);
                return Err(Error::new(ErrorKind::IdInUse, in_use));
            }
            seeds.addresses().into_iter().for_each(|seed| node.gossip_with(seed));
            ticks.tick().await;
        }
        Ok(())
    }
}

/// The Unix time in milliseconds. Used as the incarnation, because it grows with each start unless the clock is set
/// back.
pub(super) fn unix_millis() -> u64 {
    let since = SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}
