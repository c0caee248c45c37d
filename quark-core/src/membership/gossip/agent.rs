//! The background task of the gossip provider. It passes the gossip state to the failure detector, carries out the
//! detector's actions and publishes views.
//!
//! Silos publish their suspicions and evictions themselves, because there is no Redis. Without a quorum no
//! silo is treated as missing, because the local one may be isolated.

mod health_and_restarts;
mod rejoin;
mod votes_and_evictions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, MissedTickBehavior};

use super::chitchat_node::GossipNode;
use super::peer_reports::{PeerReports, SiloInstance};
use super::seed_addresses::GossipSeeds;
use crate::membership::failure_detector::{FailureDetector, SiloRow};
use crate::membership::probing::{GOSSIP_ROUNDS_PER_PROBE_ROUND, Monitor, MonitorEvent, PROBE_INTERVAL};
use crate::membership::{MembershipConfig, ViewPublisher};
use crate::silo_info::SiloInfo;
use crate::silo_info::probe_result::Prober;
use crate::types::backoff::Backoff;
use crate::types::names::SiloId;

/// Capacity of the agent's command channel. Suspicions are dropped if it is full, because heartbeats are monitored
/// anyway.
pub(super) const COMMAND_CAPACITY: usize = 256;

/// A request from the provider's handle.
pub(super) enum GossipAgentCommand {
    /// Publishes new details of the local silo. The sender is notified afterwards, so that it can send further updates
    /// in order.
    UpdateLocal(SiloInfo, oneshot::Sender<()>),
    Suspect(SiloId, u64),
}

pub(super) struct GossipAgent {
    node: Arc<GossipNode>,
    seeds: Arc<GossipSeeds>,
    /// `None` for a client.
    local: Option<SiloInfo>,
    monitor: Monitor,
    interval: Duration,
    views: ViewPublisher,
    reports: PeerReports,
    /// Incarnations that the local silo cannot reach.
    suspects: BTreeMap<SiloInstance, Arc<SiloInfo>>,
    /// Incarnations that the local silo has evicted, or has removed for the eviction by a peer, with the time of the eviction.
    evicted: BTreeMap<SiloInstance, Duration>,
    /// Incarnations that peers suspected at the previous update.
    peer_suspicions: BTreeSet<SiloInstance>,
    no_quorum_since: Option<SystemTime>,
    /// Start of the search for a seed. `None` after the first contact.
    no_contact_since: Option<SystemTime>,
    /// Time of the first of several consecutive failures of chitchat.
    failed_since: Option<SystemTime>,
    restart_delays: Backoff,
    restart_at: Instant,
    /// When a quorum began to answer again. Set only while the lease is expired.
    quorum_since: Option<Instant>,
}

impl GossipAgent {
    pub(super) fn new(
        node: Arc<GossipNode>,
        seeds: Arc<GossipSeeds>,
        local: Option<SiloInfo>,
        config: &MembershipConfig,
        views: ViewPublisher,
        local_id: SiloId,
        prober: Arc<dyn Prober>,
    ) -> Self {
        // Half the grace period is enough, because heartbeats arrive several times a second, not every 10 s
        // as with Redis.
        let detector = FailureDetector::new(local.clone(), config.missing_row_grace / 2);
        let interval = config.gossip_interval;
        Self {
            node,
            seeds,
            local,
            monitor: Monitor::new(
                local_id,
                detector,
                prober,
                config.probe_timeout,
                PROBE_INTERVAL.min(interval * GOSSIP_ROUNDS_PER_PROBE_ROUND),
            )
            .count_refusals_as_contact(),
            interval,
            views,
            reports: PeerReports::default(),
            suspects: BTreeMap::new(),
            evicted: BTreeMap::new(),
            peer_suspicions: BTreeSet::new(),
            no_quorum_since: None,
            no_contact_since: None,
            failed_since: None,
            restart_delays: Backoff::for_stores(),
            restart_at: Instant::now(),
            quorum_since: None,
        }
    }

    /// Sets the start of the search for a seed, if none has answered yet.
    pub(super) fn set_no_contact_since(&mut self, since: Option<SystemTime>) {
        self.no_contact_since = since;
    }

    /// Publishes the first view.
    pub(super) async fn begin(&mut self) {
        self.update().await;
        if self.local.is_some() {
            self.views.lease().grant();
        }
    }

    /// Runs until the handle is dropped.
    pub(super) async fn run(mut self, mut commands: mpsc::Receiver<GossipAgentCommand>) {
        let mut ticks = tokio::time::interval(self.interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let lease = self.views.lease().clone();
        loop {
            let mut notify = None;
            tokio::select! {
                command = commands.recv() => match command {
                    Some(GossipAgentCommand::UpdateLocal(mut local, done)) => {
                        // The handle does not know about new incarnations after an eviction.
                        local.incarnation = self.local.as_ref().map_or(0, |known| known.incarnation);
                        self.publish_local(local).await;
                        notify = Some(done);
                    }
                    Some(GossipAgentCommand::Suspect(id, incarnation)) => self.monitor.detector.suspect(&id, incarnation),
                    None => return,
                },
                event = self.monitor.next_event() => match event {
                    MonitorEvent::ProbeFinished(probe) => {
                        self.monitor.handle_probe(probe);
                        // No full update: a missing row would request the next probe at once, without end.
                        self.apply_decisions().await;
                        continue;
                    }
                    MonitorEvent::RoundDue => self.monitor.start_probe_round(self.no_quorum_since.is_none()),
                },
                () = lease.expired() => self.recover_lease().await,
                _ = ticks.tick() => self.node.contact_silent(&self.seeds),
            }
            self.update().await;
            if let Some(notify) = notify {
                let _ = notify.send(());
            }
        }
    }

    async fn publish_local(&mut self, local: SiloInfo) {
        self.node.publish_silo(&local).await;
        self.node.gossip_with_all().await;
        self.monitor.detector.set_local(local.clone());
        self.local = Some(local);
    }

    /// Reads the gossip state, carries out the resulting actions, and publishes changes.
    async fn update(&mut self) {
        self.restart_if_failed().await;
        let now = self.monitor.now();
        let peers = self.node.peers().await;
        if peers.iter().any(|peer| !peer.id.is_client()) {
            self.no_contact_since = None;
        }
        self.seeds.set_live_peers(peers.iter().filter(|peer| peer.live && peer.silo.is_some()).count());
        self.reports = PeerReports::of(&peers);
        self.adopt_evictions().await;
        self.mark_evicted_incarnations(now);
        let has_quorum = self.monitor.has_quorum(|id| self.reports.is_live(id));
        let mut rows = self.reports.rows(self.local.as_ref(), has_quorum);
        if has_quorum {
            // Chitchat removes silent silos after a while, possibly while there was no quorum to treat them as missing.
            let forgotten = self.monitor.detector.silos().filter(|silo| !rows.contains_key(&silo.silo_id));
            let forgotten: Vec<_> = forgotten.map(|silo| silo.silo_id.clone()).collect();
            rows.extend(forgotten.into_iter().map(|id| {
                let counter = self.reports.counter(&id);
                (id, SiloRow::Missing { counter })
            }));
        }
        for (id, row) in rows {
            self.monitor.detector.observe_row(now, &id, row);
        }
        self.check_peer_suspicions();
        self.apply_decisions().await;
        self.update_health(has_quorum);
    }

    /// Carries out the actions of the failure detector, and publishes its view if that has changed.
    async fn apply_decisions(&mut self) {
        self.count_votes();
        self.perform_actions().await;
        if self.monitor.detector.take_changed() {
            self.views.publish(self.monitor.detector.silos().cloned());
        }
    }
}
