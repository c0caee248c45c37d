//! The engine's table of peers: adds remote silos on first use, and removes those that have left or are unused.

use std::sync::Arc;

use super::Engine;
use crate::silo_info::SiloInfo;
use crate::transport::peer::Peer;
use crate::types::names::SiloId;

impl Engine {
    /// The peer with this id, if it is known.
    pub(crate) fn peer(&self, id: &str) -> Option<Arc<Peer>> {
        self.peers.read().expect("no panic while locked").get(id).cloned()
    }

    /// The peer for the given silo, created on first use.
    pub(crate) fn peer_of(&self, info: &SiloInfo) -> Arc<Peer> {
        let peer = self.peer(info.silo_id.as_str()).unwrap_or_else(|| self.get_or_create_peer(&info.silo_id));
        if !peer.has_endpoint() {
            peer.update(info);
        }
        peer
    }

    pub(crate) fn get_or_create_peer(&self, id: &SiloId) -> Arc<Peer> {
        let mut peers = self.peers.write().expect("no panic while locked");
        if let Some(peer) = peers.get(id) {
            return peer.clone();
        }
        let peer = Peer::new(id.clone(), self.config.outbox_capacity, self.epochs.clone());
        peers.insert(id.clone(), peer.clone());
        drop(peers);
        if let Some(engine) = self.this.upgrade() {
            self.spawn(peer.clone().keep_linked(engine));
        }
        peer
    }

    /// Updates the endpoint of a known silo.
    pub(crate) fn update_peer(&self, info: &SiloInfo) {
        if let Some(peer) = self.peer(info.silo_id.as_str()) {
            peer.update(info);
        }
    }

    /// Sends the requests that are queued for a leaving silo to other silos, where possible.
    pub(crate) fn reroute_outbox(&self, id: &str) {
        if let Some(peer) = self.peer(id) {
            let requests = peer.outbox.drain();
            self.with_receiver(|receiver| receiver.resend(requests));
        }
    }

    /// Removes a silo and resends its queued requests elsewhere. Requests already sent may still be answered.
    pub(crate) fn remove_peer(&self, id: &str) {
        let removed = self.peers.write().expect("no panic while locked").remove(id);
        if let Some(peer) = removed {
            self.retire_peer(&peer);
        }
    }

    /// Removes a peer without a known endpoint once its last link is closed. Otherwise a process announcing a
    /// new silo id on each connection would grow the map without limit.
    pub(super) fn remove_unused_peer(&self, peer: &Arc<Peer>) {
        let mut peers = self.peers.write().expect("no panic while locked");
        // Links are counted while `peers` is locked. An accepted link is in the list before its peer is looked up, so
        // it is either counted here or gets a new peer.
        let is_known = peers.get(&peer.id).is_some_and(|known| Arc::ptr_eq(known, peer));
        if !is_known || peer.has_endpoint() || self.links_of(&peer.id) > 0 {
            return;
        }
        peers.remove(&peer.id);
        drop(peers);
        self.retire_peer(peer);
    }

    fn retire_peer(&self, peer: &Peer) {
        peer.retire();
        let requests = peer.outbox.drain();
        self.with_receiver(|receiver| receiver.resend(requests));
    }

    #[cfg(test)]
    pub(crate) fn known_peers(&self) -> usize {
        self.peers.read().expect("no panic while locked").len()
    }
}
