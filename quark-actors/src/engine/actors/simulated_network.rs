//! Simulated networks in this process, for application tests. A silo selects its network by the name in `memory://name`.

use std::collections::HashMap;
use std::sync::{LazyLock, Mutex, MutexGuard};
use std::time::Duration;

use quark_core::{LoopbackNetwork, MembershipUrl, SiloConfig};

use crate::base::clock::Clock;

static NETWORKS: LazyLock<Mutex<HashMap<String, SimulatedNetwork>>> = LazyLock::new(Mutex::default);

fn networks() -> MutexGuard<'static, HashMap<String, SimulatedNetwork>> {
    NETWORKS.lock().expect("no panic while locked")
}

/// An in-process network whose links can be cut and delayed, with the clock that its silos' actors use.
#[derive(Clone)]
pub struct SimulatedNetwork {
    /// The network.
    pub network: LoopbackNetwork,
    /// The clock of the actors.
    pub clock: Clock,
    /// How long silos wait before giving up on an unresponsive peer.
    patience: Duration,
}

impl SimulatedNetwork {
    /// Creates a network for all silos and clients that start later with the membership `memory://name`.
    #[must_use]
    pub fn create(name: &str, patience: Duration) -> Self {
        Self::with_clock(name, patience, Clock::for_tests())
    }

    /// Same as [`create`](Self::create), with this clock.
    #[must_use]
    pub fn with_clock(name: &str, patience: Duration, clock: Clock) -> Self {
        let this = Self { network: LoopbackNetwork::new(), clock, patience };
        networks().insert(name.to_owned(), this.clone());
        this
    }

    /// Removes the network with this name. Silos that start later use a real one.
    pub fn remove(name: &str) {
        networks().remove(name);
    }

    /// Returns the network with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        networks().get(name).cloned()
    }

    /// Returns the network of a silo or client, if it is simulated, and adapts the probe timing in `config` to the network's
    /// `patience`.
    #[must_use]
    pub fn of(config: &mut SiloConfig) -> Option<Self> {
        let Some(MembershipUrl::Memory { name, .. }) = &config.membership else { return None };
        let this = Self::named(name)?;
        config.transport.probe_interval = this.patience / 2;
        config.transport.probe_timeout = this.patience / 2;
        Some(this)
    }
}
