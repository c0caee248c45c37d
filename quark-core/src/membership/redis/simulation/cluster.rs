//! A simulated cluster: silos and a client with a common store, and a network whose connections can be cut.
//!
//! Each silo runs the complete provider in a process that can be suspended. Only the store and the network are
//! simulated.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::process::Process;
use super::store::{SimulatedBackend, SimulatedStore};
use crate::membership::shared_rows::RowMembership;
use crate::membership::{MembershipConfig, Provider as _, Role, ViewPublisher};
use crate::silo_info::SiloInfo;
use crate::silo_info::probe_result::{Probe, Prober};
use crate::types::endpoint::Endpoint;
use crate::types::error::{Error, Result};
use crate::types::names::SiloId;

/// The connections between silos, and the silos that listen.
#[derive(Clone, Default)]
pub(super) struct SimulatedNetwork(Arc<Mutex<SimulatedNetworkState>>);

#[derive(Default)]
struct SimulatedNetworkState {
    listening: BTreeMap<Endpoint, ListeningSilo>,
    cuts: BTreeSet<(SiloId, SiloId)>,
    refused: BTreeSet<SiloId>,
    /// The store through which all probes go, and whether its table for that is locked.
    relay: Option<(SimulatedStore, bool)>,
}

#[derive(Clone)]
struct ListeningSilo {
    id: SiloId,
    process: Arc<Process>,
    /// Provides the incarnation that the silo reports to probes.
    views: ViewPublisher,
}

impl SimulatedNetwork {
    fn lock(&self) -> MutexGuard<'_, SimulatedNetworkState> {
        self.0.lock().expect("no panic while locked")
    }

    /// Blocks traffic from one silo to the other, or allows it again.
    pub(super) fn cut(&self, from: &SiloId, to: &SiloId, cut: bool) {
        let link = (from.clone(), to.clone());
        let mut state = self.lock();
        if cut {
            state.cuts.insert(link);
        } else {
            state.cuts.remove(&link);
        }
    }

    /// Refuses all connections from this silo.
    pub(super) fn refuse(&self, from: &SiloId) {
        self.lock().refused.insert(from.clone());
    }

    /// Adds a silo outside of the simulation that answers probes at this endpoint.
    pub(super) fn answer(&self, id: &SiloId, endpoint: &Endpoint) {
        let host = ListeningSilo { id: id.clone(), process: Arc::default(), views: ViewPublisher::default() };
        self.lock().listening.insert(endpoint.clone(), host);
    }

    pub(super) fn go_through(&self, store: &SimulatedStore, is_locked: bool) {
        self.lock().relay = Some((store.clone(), is_locked));
    }

    pub(super) fn heal(&self) {
        self.lock().cuts.clear();
    }

    /// Returns true if the silos can communicate in both directions.
    pub(super) fn connects(&self, one: &SiloId, other: &SiloId) -> bool {
        let state = self.lock();
        !state.cuts.contains(&(one.clone(), other.clone()))
            && !state.cuts.contains(&(other.clone(), one.clone()))
    }
}

impl Prober for SimulatedNetwork {
    fn probe(&self, from: &SiloId, silo: &SiloInfo, limit: Duration) -> BoxFuture<'static, Probe> {
        const LATENCY: Duration = Duration::from_millis(1);
        let (network, from, silo) = (self.clone(), from.clone(), silo.clone());
        async move {
            tokio::time::sleep(LATENCY).await;
            let host = network.lock().listening.get(&silo.endpoint).cloned();
            let id_there = host.as_ref().map_or(&silo.silo_id, |host| &host.id);
            let answer = match &host {
                _ if network.lock().refused.contains(&from) => Probe::Refused,
                _ if !network.connects(&from, id_there) => Probe::Silent,
                Some(host) if host.process.is_stopped() => Probe::Silent,
                Some(host) => Probe::answered_by(&silo, &host.id, host.views.incarnation()),
                None => Probe::Refused,
            };
            let relay = network.lock().relay.clone();
            let answer = match relay {
                Some((store, is_locked))
                    if is_locked || store.is_unavailable() || answer != Probe::Answered =>
                {
                    Probe::NoEcho
                }
                _ => answer,
            };
            tokio::time::sleep(if matches!(answer, Probe::Silent | Probe::NoEcho) { limit } else { LATENCY })
                .await;
            answer
        }
        .boxed()
    }
}

/// A running silo or client.
pub(super) struct SimulatedSilo {
    pub(super) id: SiloId,
    pub(super) endpoint: Endpoint,
    pub(super) process: Arc<Process>,
    pub(super) views: ViewPublisher,
    provider: Arc<RowMembership<SimulatedBackend>>,
    network: SimulatedNetwork,
}

impl SimulatedSilo {
    /// Starts a silo, or a client if the id is a client's.
    pub(super) async fn start(
        store: &SimulatedStore,
        network: &SimulatedNetwork,
        id: &SiloId,
        endpoint: &Endpoint,
        skew: time::Duration,
    ) -> Result<Self> {
        let role = if id.is_client() {
            Role::Observer(id.clone())
        } else {
            Role::Member(SiloInfo::new(id.clone(), endpoint.clone()))
        };
        Self::start_as(role, store, network, endpoint, skew).await
    }

    /// Starts a silo with the `SiloInfo` in `role`, or a client.
    pub(super) async fn start_as(
        role: Role,
        store: &SimulatedStore,
        network: &SimulatedNetwork,
        endpoint: &Endpoint,
        skew: time::Duration,
    ) -> Result<Self> {
        let id = &role.id().clone();
        let process = Arc::new(Process::default());
        let backend = store.backend_for(id, &process, skew);
        let provider = Arc::new(RowMembership::at(backend, MembershipConfig::default()));
        let views = ViewPublisher::default();
        let host = ListeningSilo { id: id.clone(), process: process.clone(), views: views.clone() };
        let previous = network.lock().listening.insert(endpoint.clone(), host.clone());
        let silo = Self {
            id: id.clone(),
            endpoint: endpoint.clone(),
            process,
            views: views.clone(),
            provider: provider.clone(),
            network: network.clone(),
        };
        assert!(previous.is_none(), "each endpoint is used by one silo");
        let incarnation = provider.start(role, views.clone(), Arc::new(network.clone())).await?;
        views.set_incarnation(incarnation);
        Ok(silo)
    }

    /// Leaves the cluster gracefully.
    pub(super) async fn leave(self) -> Result<()> {
        self.provider.stop().await
    }

    pub(super) fn incarnation(&self) -> u64 {
        self.views.incarnation()
    }

    pub(super) fn serves(&self) -> bool {
        self.views.lease().is_valid()
    }

    /// The members of the silo's view with their incarnations.
    pub(super) fn visible_silos(&self) -> Vec<(SiloId, u64)> {
        self.views.current().silos().map(|silo| (silo.silo_id.clone(), silo.incarnation)).collect()
    }

    /// Reports a broken link to another silo.
    pub(super) fn suspect(&self, id: &SiloId) {
        if let Some(silo) = self.views.current().silo(id.as_str()) {
            self.provider.suspect(silo);
        }
    }
}

impl Drop for SimulatedSilo {
    fn drop(&mut self) {
        self.network.lock().listening.remove(&self.endpoint);
    }
}

/// The moment since which each of these conditions has held for a silo. Used by the checks of a run.
#[derive(Clone, Copy)]
pub(super) struct UndisturbedSince {
    /// The process was not suspended.
    pub(super) running_since: Instant,
    /// The store was reachable.
    pub(super) store_reachable_since: Instant,
    /// At most one other silo could not reach this one; none, if there were fewer than three silos.
    pub(super) reachable_since: Instant,
    /// No other process had the same id.
    pub(super) sole_process_since: Instant,
}

impl UndisturbedSince {
    pub(super) fn new() -> Self {
        let now = Instant::now();
        Self { running_since: now, store_reachable_since: now, reachable_since: now, sole_process_since: now }
    }
}

/// An error as text for the trace.
pub(super) fn describe(error: &Error) -> String {
    format!("{}: {}", error.kind(), error.message())
}
