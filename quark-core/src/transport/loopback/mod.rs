//! An in-process network for tests and simulations. Envelopes are passed without encoding; the paths between
//! hosts can be delayed, cut or reset.
//!
//! With a paused clock and a single-threaded runtime, runs with the same seed are identical.

mod delays_and_cuts;
mod wire;

use std::collections::HashMap;
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;

use self::delays_and_cuts::Paths;
use self::wire::Wire;
use super::carrier::{Accept, Address, Carrier, Hello, Incoming};
use super::link::Outgoing;
use crate::silo_info::SiloInfo;
use crate::silo_info::probe_result::{Probe, Prober};
use crate::tls::Proof;
use crate::transport::TransportConfig;
use crate::types::endpoint::Endpoint;
use crate::types::error::{Error, ErrorKind, Result};
use crate::types::names::SiloId;

/// An in-process network for tests and simulations.
///
/// Clones share one network; separate networks cannot reach each other. Hosts are named by the ids of their
/// silos and clients.
#[derive(Clone, Default)]
pub struct LoopbackNetwork(Arc<NetworkState>);

#[derive(Default)]
struct NetworkState {
    listening: Mutex<HashMap<Endpoint, ListeningHost>>,
    next_port: AtomicU16,
    paths: Paths,
    wires: Mutex<Vec<Weak<Wire>>>,
}

#[derive(Clone)]
struct ListeningHost {
    accept: Weak<dyn Accept>,
    cut_timeout: Duration,
}

impl LoopbackNetwork {
    /// Creates a network without delays.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a network without delays whose random choices (delays within their bounds) follow from `seed`.
    #[must_use]
    pub fn with_seed(seed: u64) -> Self {
        let network = Self::default();
        network.0.paths.seed(seed);
        network
    }

    /// Delays every message by a random duration between `least` and `most`, in all directions. Messages on one link
    /// stay in order.
    pub fn delay(&self, least: Duration, most: Duration) {
        self.0.paths.delay(least, most);
    }

    /// Delays messages from one host to the other. Replaces the general delay.
    pub fn delay_way(&self, from: &str, to: &str, least: Duration, most: Duration) {
        self.0.paths.delay_way(from, to, least, most);
    }

    /// Cuts the path from one host to the other. Messages on it arrive after [`heal`](Self::heal), unless the
    /// links have been closed by then because a probe went unanswered.
    pub fn cut(&self, from: &str, to: &str) {
        self.0.paths.cut(from, to);
    }

    /// Restores a path that was cut.
    pub fn heal(&self, from: &str, to: &str) {
        self.0.paths.heal(from, to);
    }

    /// Restores all paths.
    pub fn heal_all(&self) {
        self.0.paths.heal_all();
    }

    /// Breaks the links between two hosts. Messages on their way are lost.
    pub fn reset(&self, one: &str, other: &str) {
        for (from, to) in [(one, other), (other, one)] {
            self.0.wires(from, to).iter().for_each(|wire| wire.reset());
        }
    }

    /// Breaks the links between two hosts at `host`'s end. `other` notices only after it has received all messages
    /// that `host` sent before.
    pub fn give_up(&self, host: &str, other: &str) {
        self.0.wires(other, host).iter().for_each(|wire| wire.reset());
    }

    /// Delays everything on the current links from one host to the other by `by`, as after packet loss. New
    /// links are not affected.
    pub fn stall(&self, from: &str, to: &str, by: Duration) {
        self.0.wires(from, to).iter().for_each(|wire| wire.stall(by));
    }

    /// The number of links between two hosts.
    #[must_use]
    pub fn links(&self, one: &str, other: &str) -> usize {
        let open = |from, to| self.0.wires(from, to).iter().filter(|wire| wire.is_open()).count();
        open(one, other).max(open(other, one))
    }

    pub(crate) fn carrier(&self, config: &TransportConfig) -> LoopbackCarrier {
        let cut_timeout = config.probe_interval + config.probe_timeout;
        LoopbackCarrier { network: self.0.clone(), cut_timeout, endpoint: Mutex::default() }
    }
}

impl NetworkState {
    fn add_wire(&self, wire: &Arc<Wire>) {
        let mut wires = self.wires.lock().expect("no panic while locked");
        wires.retain(|wire| wire.strong_count() > 0);
        wires.push(Arc::downgrade(wire));
    }

    fn wires(&self, from: &str, to: &str) -> Vec<Arc<Wire>> {
        let wires = self.wires.lock().expect("no panic while locked");
        wires.iter().filter_map(Weak::upgrade).filter(|wire| wire.connects(from, to)).collect()
    }

    fn listener_at(&self, at: &Endpoint) -> Option<(Arc<dyn Accept>, Duration)> {
        let listening = self.listening.lock().expect("no panic while locked");
        listening.get(at).and_then(|host| Some((host.accept.upgrade()?, host.cut_timeout)))
    }
}

/// One host of a [`LoopbackNetwork`].
pub(crate) struct LoopbackCarrier {
    network: Arc<NetworkState>,
    /// How long a path may be cut before its links are closed.
    cut_timeout: Duration,
    endpoint: Mutex<Option<Endpoint>>,
}

impl Carrier for LoopbackCarrier {
    fn dial(&self, to: Address, hello: Hello, outgoing: Outgoing) -> BoxFuture<'static, Result<Incoming>> {
        let (network, cut_timeout, to) = (self.network.clone(), self.cut_timeout, to.endpoint);
        async move {
            let refused = || Error::new(ErrorKind::Unreachable, format!("nobody listens at {to}"));
            let (accept, _) = network.listener_at(&to).ok_or_else(refused)?;
            let (ours, theirs) = (hello.silo_id.clone(), accept.hello().silo_id);
            drop(accept);
            network.paths.travel(&ours, &theirs).await;
            network.paths.travel(&theirs, &ours).await;
            // Looked up again, since the host may have been replaced meanwhile.
            let (accept, their_cut_timeout) = network.listener_at(&to).ok_or_else(refused)?;
            let announced = accept.hello();
            let accepted = accept.accept(Some(hello), &Proof::Plaintext)?;
            let there = Wire::new(&network, ours.clone(), announced.silo_id.clone(), their_cut_timeout);
            let back = Wire::new(&network, announced.silo_id.clone(), ours, cut_timeout);
            there.pair_with(&back);
            back.announce(announced);
            let answers = accepted.run(there.reader());
            tokio::spawn(there.clone().transmit(outgoing));
            tokio::spawn(back.clone().transmit(answers));
            Ok(back.dialled_reader())
        }
        .boxed()
    }

    fn listen(&self, at: Endpoint, accept: Arc<dyn Accept>) -> BoxFuture<'_, Result<Endpoint>> {
        async move {
            let port = match at.port() {
                0 => 1 + self.network.next_port.fetch_add(1, Ordering::Relaxed),
                port => port,
            };
            let at = at.with_port(port);
            let mut listening = self.network.listening.lock().expect("no panic while locked");
            if listening.get(&at).is_some_and(|other| other.accept.strong_count() > 0) {
                return Err(Error::new(
                    ErrorKind::AddressInUse,
                    format!("listen={at}: the address is taken"),
                ));
            }
            let host = ListeningHost { accept: Arc::downgrade(&accept), cut_timeout: self.cut_timeout };
            listening.insert(at.clone(), host);
            *self.endpoint.lock().expect("no panic while locked") = Some(at.clone());
            Ok(at)
        }
        .boxed()
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        async move { self.abort() }.boxed()
    }

    fn abort(&self) {
        if let Some(at) = self.endpoint.lock().expect("no panic while locked").take() {
            self.network.listening.lock().expect("no panic while locked").remove(&at);
        }
    }
}

impl Prober for LoopbackCarrier {
    fn probe(&self, from: &SiloId, silo: &SiloInfo, limit: Duration) -> BoxFuture<'static, Probe> {
        let (network, from, silo) = (self.network.clone(), from.clone(), silo.clone());
        let probe = async move {
            network.paths.travel(&from, &silo.silo_id).await;
            let there = network.listener_at(&silo.endpoint).map(|(accept, _)| accept.hello());
            network.paths.travel(&silo.silo_id, &from).await;
            match there {
                Some(hello) => Probe::answered_by(&silo, &hello.silo_id, hello.incarnation),
                None => Probe::Refused,
            }
        };
        async move { tokio::time::timeout(limit, probe).await.unwrap_or(Probe::Silent) }.boxed()
    }
}

impl Drop for LoopbackCarrier {
    fn drop(&mut self) {
        self.abort();
    }
}
