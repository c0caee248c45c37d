//! Decides when a peer counts as silent, and how often and for how long it is still contacted.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use chitchat::FailureDetectorConfig;

use super::GossipNode;
use crate::membership::gossip::seed_addresses::GossipSeeds;

/// Time for which silent silos are contacted, because they may return after a network partition.
const SILENT_RETENTION: Duration = Duration::from_secs(3_600);
/// Maximum number of silent silos that are remembered.
const MAX_SILENT: usize = 1_024;

/// Chitchat's phi is the time since the last heartbeat divided by the mean interval, which is smoothed with five
/// intervals of `initial_interval`. The real interval depends on the size of the cluster. With a window of two samples
/// the smoothing dominates: in clusters of any size a silo counts as silent after 10 to 12 gossip intervals without a
/// heartbeat, which is 2.6 s to 3 s with the default of 250 ms. A suspension of 2 s is tolerated.
pub(super) fn failure_detector_config(gossip_interval: Duration) -> FailureDetectorConfig {
    FailureDetectorConfig {
        phi_threshold: 7.0,
        sampling_window_size: 2,
        max_interval: gossip_interval * 40,
        initial_interval: gossip_interval * 2,
        // An ended incarnation remains in all datagrams for half of this time. The time is short, so that frequent
        // restarts do not fill the datagrams.
        dead_node_grace_period: gossip_interval * 40,
    }
}

impl GossipNode {
    /// Contacts nodes that chitchat itself does not contact. As long as no other silo is live, these are all seeds and
    /// one silent silo. Otherwise at most one seed or silent silo is chosen at random, so that each gets about one
    /// request per round from the whole cluster.
    pub(in crate::membership::gossip) fn contact_silent(&self, seeds: &GossipSeeds) {
        let mut addresses = seeds.addresses();
        let silent: Vec<_> = {
            let mut silent = self.silent.lock().expect("no panic while locked");
            silent.retain(|_, since| since.elapsed() < SILENT_RETENTION);
            silent.keys().copied().collect()
        };
        match seeds.live_peers() {
            0 => addresses.extend(fastrand::choice(silent)),
            peers => {
                addresses.extend(silent);
                let index = fastrand::usize(..peers.max(addresses.len()));
                addresses = addresses.get(index).copied().into_iter().collect();
            }
        }
        addresses.into_iter().for_each(|address| self.gossip_with(address));
    }

    /// Updates the list of silent addresses.
    pub(super) fn track_silent(&self, address: SocketAddr, is_live_or_left: bool) {
        let mut silent = self.silent.lock().expect("no panic while locked");
        if is_live_or_left {
            silent.remove(&address);
        } else if silent.len() < MAX_SILENT {
            silent.entry(address).or_insert_with(Instant::now);
        }
    }
}
