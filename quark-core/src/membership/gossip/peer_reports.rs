//! Converts the gossip state of all peers to input for the failure detector. No I/O or clocks.
//!
//! The failure detector expects rows, as in Redis. Here a silo has a row as long as its heartbeats arrive. Each silo
//! publishes the incarnations that it suspects and those that it has evicted. Suspicions count as votes, and evictions
//! play the role of Redis's incarnation counters.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::membership::failure_detector::SiloRow;
use crate::silo_info::{SiloInfo, SiloStatus};
use crate::types::names::SiloId;

/// A silo id and an incarnation.
pub(super) type SiloInstance = (SiloId, u64);

/// The gossip state of one peer.
#[derive(Clone, Debug)]
pub(super) struct GossipPeer {
    pub(super) id: SiloId,
    pub(super) generation: u64,
    pub(super) heartbeat: u64,
    /// The peer's heartbeats are still arriving.
    pub(super) live: bool,
    /// The peer has published data, so more than its name is known.
    pub(super) has_data: bool,
    /// `None` for clients and for silos that are starting.
    pub(super) silo: Option<Arc<SiloInfo>>,
    /// Incarnations that the peer cannot reach.
    pub(super) suspects: Vec<SiloInstance>,
    /// Incarnations that the peer has evicted.
    pub(super) evicted: Vec<SiloInstance>,
}

/// The combined state of all peers.
#[derive(Default)]
pub(super) struct PeerReports {
    /// The latest incarnation of each id. The flag is true if its heartbeats are still arriving.
    silos: BTreeMap<SiloId, (Arc<SiloInfo>, bool)>,
    /// The silos that suspect each incarnation.
    votes: BTreeMap<SiloInstance, BTreeSet<SiloId>>,
    /// Incarnation counters. All lower incarnations of the id have ended.
    counters: BTreeMap<SiloId, u64>,
}

impl PeerReports {
    pub(super) fn of(peers: &[GossipPeer]) -> Self {
        let mut reports = Self::default();
        for peer in peers {
            if let Some(silo) = &peer.silo {
                reports.add_silo(silo, peer.live);
            }
        }
        for peer in peers.iter().filter(|peer| peer.live && peer.silo.is_some()) {
            for instance in &peer.suspects {
                reports.votes.entry(instance.clone()).or_default().insert(peer.id.clone());
            }
            for (id, incarnation) in &peer.evicted {
                reports.mark_ended(id, *incarnation);
            }
        }
        reports
    }

    fn add_silo(&mut self, silo: &Arc<SiloInfo>, live: bool) {
        match self.silos.get(&silo.silo_id) {
            Some((known, _)) if known.incarnation > silo.incarnation => {}
            _ => drop(self.silos.insert(silo.silo_id.clone(), (silo.clone(), live))),
        }
    }

    /// Marks an incarnation as ended. Peers can send any number, including `u64::MAX`.
    pub(super) fn mark_ended(&mut self, id: &SiloId, incarnation: u64) {
        self.raise_counter(id, incarnation.saturating_add(1));
    }

    fn raise_counter(&mut self, id: &SiloId, counter: u64) {
        let counted = self.counters.entry(id.clone()).or_default();
        *counted = counter.max(*counted);
    }

    pub(super) fn counter(&self, id: &SiloId) -> u64 {
        self.counters.get(id).copied().unwrap_or_default()
    }

    /// Returns true if the silo's heartbeats are still arriving.
    pub(super) fn is_live(&self, id: &SiloId) -> bool {
        self.silos.get(id).is_some_and(|(_, live)| *live)
    }

    pub(super) fn suspected(&self) -> impl Iterator<Item = &SiloInstance> {
        self.votes.keys()
    }

    /// The number of peers that suspect this incarnation.
    pub(super) fn votes(&self, instance: &SiloInstance) -> u64 {
        self.votes.get(instance).map_or(0, |voters| voters.len() as u64)
    }

    /// Rows for all known silos. The local silo's id has a row only if another process uses that id. Otherwise the row
    /// is reported as missing, and its counter shows whether the local incarnation has ended.
    ///
    /// Without a quorum, silos whose heartbeat has stopped are left out instead of being reported as missing, because
    /// the local silo may be the isolated one.
    pub(super) fn rows(&self, local: Option<&SiloInfo>, has_quorum: bool) -> BTreeMap<SiloId, SiloRow> {
        let mut rows = BTreeMap::new();
        for (id, (silo, live)) in &self.silos {
            let counter = self.counter(id);
            let row = if counter > silo.incarnation {
                SiloRow::Missing { counter }
            } else if *live || silo.status == SiloStatus::Dead {
                SiloRow::Readable(silo.clone())
            } else if has_quorum {
                SiloRow::Missing { counter }
            } else {
                continue;
            };
            rows.insert(id.clone(), row);
        }
        if let Some(local) = local {
            let counter = self.counter(&local.silo_id);
            match rows.get(&local.silo_id) {
                Some(SiloRow::Readable(other)) if other.status != SiloStatus::Dead => {}
                _ => drop(rows.insert(local.silo_id.clone(), SiloRow::Missing { counter })),
            }
        }
        rows
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn silo(id: &str, incarnation: u64) -> SiloInfo {
        let mut info = SiloInfo::new(id.parse().unwrap(), "127.0.0.1:1".parse().unwrap());
        info.incarnation = incarnation;
        info
    }

    fn peer(id: &str, incarnation: u64) -> GossipPeer {
        GossipPeer {
            id: id.parse().unwrap(),
            generation: incarnation,
            heartbeat: 1,
            live: true,
            has_data: true,
            silo: Some(Arc::new(silo(id, incarnation))),
            suspects: Vec::new(),
            evicted: Vec::new(),
        }
    }

    fn instance(id: &str, incarnation: u64) -> SiloInstance {
        (id.parse().unwrap(), incarnation)
    }

    /// `id/incarnation` for a row, `id-counter` for a missing one.
    fn rows(peers: &[GossipPeer], has_quorum: bool) -> Vec<String> {
        let rows = PeerReports::of(peers).rows(Some(&silo("me", 1)), has_quorum);
        let shown = rows.iter().filter_map(|(id, row)| match row {
            SiloRow::Readable(info) => Some(format!("{id}/{}", info.incarnation)),
            SiloRow::Missing { counter } if *counter > 0 || id.as_str() != "me" => {
                Some(format!("{id}-{counter}"))
            }
            _ => None,
        });
        shown.collect()
    }

    #[test]
    fn live_silos_have_a_row_with_the_latest_incarnation() {
        let client = GossipPeer { silo: None, ..peer("client", 1) };
        let silent = GossipPeer { live: false, ..peer("silent", 1) };
        let all = [peer("b", 9), peer("b", 10), peer("b", 3), client, silent];
        assert_eq!(rows(&all, true), ["b/10", "silent-0"]);
        assert_eq!(rows(&all, false), ["b/10"], "without a quorum no silo is missing");
    }

    #[test]
    fn a_silo_that_left_has_a_row_although_it_is_silent() {
        let mut dead = silo("b", 1);
        dead.status = SiloStatus::Dead;
        let left = GossipPeer { silo: Some(Arc::new(dead)), live: false, ..peer("b", 1) };
        assert_eq!(rows(&[left], false), ["b/1"]);
    }

    #[test]
    fn an_evicted_incarnation_has_ended_and_a_later_one_has_not() {
        let c = GossipPeer { evicted: vec![instance("b", 4), instance("me", 1)], ..peer("c", 1) };
        assert_eq!(rows(&[peer("b", 4), c.clone()], false), ["b-5", "c/1", "me-2"]);
        assert_eq!(rows(&[peer("b", 5), c.clone()], false), ["b/5", "c/1", "me-2"]);
        let silent = GossipPeer { live: false, ..c };
        assert_eq!(rows(&[peer("b", 4), silent], false), ["b/4"], "evictions by silent silos are ignored");
    }

    #[test]
    fn the_largest_incarnation_can_be_evicted() {
        let c = GossipPeer { evicted: vec![instance("b", u64::MAX)], ..peer("c", 1) };
        assert_eq!(rows(&[peer("b", 4), c], false), [format!("b-{}", u64::MAX), "c/1".to_owned()]);
    }

    #[test]
    fn only_votes_of_live_silos_count() {
        let with_suspicion = |id| GossipPeer { suspects: vec![instance("b", 4)], ..peer(id, 1) };
        let silent = GossipPeer { live: false, ..with_suspicion("d") };
        let client = GossipPeer { silo: None, ..with_suspicion("e") };
        let reports = PeerReports::of(&[with_suspicion("c"), silent, client, with_suspicion("f")]);
        assert_eq!((reports.votes(&instance("b", 4)), reports.votes(&instance("b", 5))), (2, 0));
    }

    #[test]
    fn a_later_incarnation_of_the_local_id_has_a_row() {
        assert_eq!(rows(&[peer("me", 7)], true), ["me/7"]);
    }
}
