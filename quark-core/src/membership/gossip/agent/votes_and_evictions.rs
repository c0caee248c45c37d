//! Publishes the local silo's votes (the incarnations that it cannot reach) and evictions, and counts the votes of
//! peers.

use std::collections::BTreeSet;
use std::time::Duration;

use super::GossipAgent;
use crate::membership::failure_detector::Action;
use crate::membership::gossip::peer_reports::SiloInstance;
use crate::membership::gossip::size_limits::MAX_INSTANCES_PER_KEY;
use crate::silo_info::SiloInfo;

/// Time for which an eviction is published.
const EVICTION_RETENTION: Duration = Duration::from_secs(600);

impl GossipAgent {
    /// Checks silos that peers have begun to suspect.
    pub(super) fn check_peer_suspicions(&mut self) {
        let peer_suspicions: BTreeSet<SiloInstance> = self.reports.suspected().cloned().collect();
        for (id, incarnation) in peer_suspicions.difference(&self.peer_suspicions) {
            self.monitor.detector.suspect(id, *incarnation);
        }
        self.peer_suspicions = peer_suspicions;
    }

    pub(super) fn count_votes(&mut self) {
        let now = self.monitor.now();
        for (instance, silo) in &self.suspects {
            self.monitor.detector.observe_votes(now, silo, 1 + self.reports.votes(instance));
        }
    }

    /// Marks the incarnations that the local silo evicted recently as ended.
    pub(super) fn mark_evicted_incarnations(&mut self, now: Duration) {
        self.evicted.retain(|_, at| now < *at + EVICTION_RETENTION);
        for (id, incarnation) in self.evicted.keys() {
            self.reports.mark_ended(id, *incarnation);
        }
    }

    /// Repeats the peers' evictions of members, so that an evicted silo learns of its own even if those peers leave first.
    pub(super) async fn adopt_evictions(&mut self) {
        let detector = &self.monitor.detector;
        let others = detector.silos().filter(|silo| detector.can_vote() && !detector.is_local(&silo.silo_id));
        let ended = others.filter(|silo| self.reports.counter(&silo.silo_id) > silo.incarnation);
        let ended: Vec<_> = ended.map(|silo| instance(silo)).collect();
        if !ended.is_empty() {
            ended.into_iter().for_each(|instance| _ = self.add_eviction(instance));
            self.node.publish_failures(self.suspects.keys(), self.evicted.keys()).await;
        }
    }

    /// Returns true if it is new.
    fn add_eviction(&mut self, instance: SiloInstance) -> bool {
        let is_new = self.evicted.insert(instance, self.monitor.now()).is_none();
        if self.evicted.len() > MAX_INSTANCES_PER_KEY {
            let oldest = self.evicted.iter().min_by_key(|(_, at)| **at).map(|(instance, _)| instance.clone());
            oldest.map(|instance| self.evicted.remove(&instance));
        }
        is_new
    }

    pub(super) async fn perform_actions(&mut self) {
        let (suspects, mut has_news) = (self.suspects.len(), false);
        for action in self.monitor.take_actions() {
            match action {
                // Probes have been started already, and every update reads all rows.
                Action::Probe(_) | Action::ReadRow(_) => {}
                Action::Vote(silo) => {
                    has_news |= self.suspects.insert(instance(&silo), silo).is_none();
                }
                Action::WithdrawVote(silo) => drop(self.suspects.remove(&instance(&silo))),
                Action::Evict(silo) => {
                    self.monitor.log_eviction(&silo, &self.views);
                    has_news |= self.add_eviction(instance(&silo));
                }
                // `update_health` revokes the lease, and `recover_lease` performs the rejoin.
                Action::Rejoin => self.monitor.schedule_rejoin(self.local.as_ref()),
            }
        }
        let detector = &self.monitor.detector;
        self.suspects.retain(|(id, incarnation), _| detector.has_incarnation(id, *incarnation));
        if has_news || self.suspects.len() != suspects {
            self.node.publish_failures(self.suspects.keys(), self.evicted.keys()).await;
            self.node.gossip_with_all().await;
        }
    }
}

fn instance(silo: &SiloInfo) -> SiloInstance {
    (silo.silo_id.clone(), silo.incarnation)
}
