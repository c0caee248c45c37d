//! Resolves the addresses of the seeds regularly, because DNS entries often appear after the silos have started.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::net::lookup_host;
use tokio::time::Instant;

use crate::types::endpoint::Endpoint;

/// Time between two lookups during the initial period, and as long as no other silo is known.
const INITIAL_INTERVAL: Duration = Duration::from_secs(1);
/// Length of the initial period.
const INITIAL_PERIOD: Duration = Duration::from_secs(60);
/// Time between two lookups after the initial period.
const REGULAR_INTERVAL: Duration = Duration::from_secs(60);

/// The seeds of a silo or client.
pub(super) struct GossipSeeds {
    names: Vec<Endpoint>,
    state: Mutex<SeedState>,
}

#[derive(Default)]
struct SeedState {
    /// The addresses of each name, or the error of the last lookup.
    resolved: HashMap<Endpoint, Result<Vec<SocketAddr>, String>>,
    /// Addresses of the local silo, which may be one of the seeds.
    local: Vec<SocketAddr>,
    /// Number of other silos that are live.
    live_peers: usize,
}

impl GossipSeeds {
    pub(super) fn new(names: Vec<Endpoint>) -> Self {
        Self { names, state: Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, SeedState> {
        self.state.lock().expect("no panic while locked")
    }

    /// Resolves all names. If a lookup fails, the previous addresses remain valid.
    pub(super) async fn resolve(&self) {
        for name in &self.names {
            let resolved = lookup_host((name.host(), name.port())).await;
            let resolved = resolved.map(Iterator::collect).map_err(|error| error.to_string());
            let mut state = self.state();
            if resolved.is_ok() || !matches!(state.resolved.get(name), Some(Ok(_))) {
                state.resolved.insert(name.clone(), resolved);
            }
        }
    }

    /// Resolves the names regularly. Returns at once if all are IP addresses.
    pub(super) async fn resolve_periodically(self: Arc<Self>) {
        if self.names.iter().all(|name| name.host().parse::<IpAddr>().is_ok()) {
            return;
        }
        let started_at = Instant::now();
        loop {
            let is_initial = self.live_peers() == 0 || started_at.elapsed() < INITIAL_PERIOD;
            tokio::time::sleep(if is_initial { INITIAL_INTERVAL } else { REGULAR_INTERVAL }).await;
            self.resolve().await;
        }
    }

    pub(super) fn set_local(&self, local: Vec<SocketAddr>) {
        self.state().local = local;
    }

    pub(super) fn set_live_peers(&self, live_peers: usize) {
        self.state().live_peers = live_peers;
    }

    pub(super) fn live_peers(&self) -> usize {
        self.state().live_peers
    }

    /// All known addresses except the local ones.
    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        let state = self.state();
        let resolved = state.resolved.values().flatten().flatten();
        resolved.filter(|address| !state.local.contains(address)).copied().collect()
    }

    /// Returns false if all seeds resolve to addresses of the local silo.
    pub(super) fn may_have_peers(&self) -> bool {
        let has_addresses = |name: &Endpoint| matches!(self.state().resolved.get(name), Some(Ok(_)));
        !self.addresses().is_empty() || !self.names.iter().all(has_addresses)
    }

    /// The names that could not be resolved, each with its error.
    pub(super) fn unresolved(&self) -> Vec<String> {
        let state = self.state();
        let why = |name: &Endpoint| Some(format!("{name}: {}", state.resolved.get(name)?.as_ref().err()?));
        self.names.iter().filter_map(why).collect()
    }
}
