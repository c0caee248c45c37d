//! The first contact with the seeds. If none of them answers, a silo starts alone and continues to contact them, but a
//! client fails to start.

use std::time::{Duration, SystemTime};

use tokio::time::Instant;

use super::GossipMembership;
use super::chitchat_node::GossipNode;
use super::seed_addresses::GossipSeeds;
use crate::telemetry::MEMBERSHIP;
use crate::types::error::{Error, Result};

/// Time that a starting silo waits for its seeds before it starts alone.
pub(super) const FIRST_CONTACT_TIMEOUT: Duration = Duration::from_millis(1_500);
pub(super) const CONTACT_INTERVAL: Duration = Duration::from_millis(50);

impl GossipMembership {
    /// Contacts the seeds of a starting silo. Returns the current time if the silo starts alone because none answers.
    /// Returns `None` after a contact, or if there is no seed other than the local silo.
    ///
    /// # Errors
    /// `address_in_use`, if given and no seed answers: see [`bind_with_fallback`](Self::bind_with_fallback).
    pub(super) async fn contact_seeds_or_start_alone(
        &self,
        node: &GossipNode,
        seeds: &GossipSeeds,
        address_in_use: Option<Error>,
    ) -> Result<Option<SystemTime>> {
        let limit = if address_in_use.is_some() { Duration::MAX } else { FIRST_CONTACT_TIMEOUT };
        let limit = limit.min(self.config.start_timeout);
        if self.contact_seeds(node, seeds, Instant::now() + limit).await || !seeds.may_have_peers() {
            return Ok(None);
        }
        if let Some(address_in_use) = address_in_use {
            return Err(address_in_use);
        }
        let why = self.no_contact_error(seeds, limit);
        tracing::warn!(target: MEMBERSHIP, silo = %node.id(), "starts alone and keeps trying: {}", why.message());
        Ok(Some(SystemTime::now()))
    }

    /// Contacts the seeds of a starting client.
    ///
    /// # Errors
    /// `MEMBERSHIP_UNAVAILABLE` if none answers before the deadline.
    pub(super) async fn contact_seeds_or_fail(
        &self,
        node: &GossipNode,
        seeds: &GossipSeeds,
        deadline: Instant,
    ) -> Result<()> {
        match self.contact_seeds(node, seeds, deadline).await {
            true => Ok(()),
            false => Err(self.no_contact_error(seeds, self.config.start_timeout)),
        }
    }

    /// Contacts the seeds until a silo answers, then for up to four gossip rounds until its peers are known to be live.
    /// Returns true if a silo answered.
    pub(super) async fn contact_seeds(
        &self,
        node: &GossipNode,
        seeds: &GossipSeeds,
        deadline: Instant,
    ) -> bool {
        if !seeds.may_have_peers() {
            return false;
        }
        let mut contacted_at = None;
        let mut ticks = tokio::time::interval(CONTACT_INTERVAL);
        while Instant::now() < deadline {
            ticks.tick().await;
            seeds.addresses().into_iter().for_each(|seed| node.gossip_with(seed));
            // Earlier incarnations of the local id are checked separately in `join`. Clients have no state.
            let peers = node.peers().await;
            let mut others = peers.iter().filter(|peer| !peer.id.is_client()).peekable();
            if others.peek().is_none() {
                continue;
            }
            let contacted_at = *contacted_at.get_or_insert_with(Instant::now);
            let all_known =
                others.filter(|peer| peer.id.as_str() != node.id()).all(|peer| peer.live && peer.has_data);
            if all_known || contacted_at.elapsed() > self.config.gossip_interval * 4 {
                return true;
            }
        }
        contacted_at.is_some()
    }

    /// The error if no seed answers.
    fn no_contact_error(&self, seeds: &GossipSeeds, limit: Duration) -> Error {
        if self.seeds.is_empty() {
            let form =
                "a client needs the gossip address of a silo, as in gossip://127.0.0.1:0?seed=127.0.0.1:7946";
            return self.unavailable(form);
        }
        let unknown = seeds.unresolved();
        if unknown.len() == self.seeds.len() {
            return self.unavailable(&format!("no seed has an address ({})", unknown.join("; ")));
        }
        let cluster = &self.config.cluster;
        self.unavailable(&format!(
            "none of the seeds answered within {limit:?}; is a silo of cluster {cluster:?} there, with that gossip address?"
        ))
    }
}
