//! [`Engine`], the core of the transport: owns peers and links and sends requests.
//!
//! Incoming messages are handled in `receiving` and `accepted_streams`. The engine knows nothing of membership or
//! ownership; that is the router's job.

mod calls_to_self;
mod closed_links;
mod known_peers;
mod outgoing_request_checks;
mod resending;
mod returned_request_delay;
mod sending;
mod shutdown;

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, RwLock, Weak};
use std::task::{Context, Waker};

use tokio::sync::watch;
use tokio::task::JoinSet;

pub(crate) use self::closed_links::connection_lost;
pub(crate) use self::sending::{Dispatch, MAX_SEND_BATCH};
use super::carrier::{Carrier, Hello};
use super::link::{Link, PeerKind};
use super::outbox::QueuedRequest;
use super::peer::Peer;
use super::pending_calls::PendingCalls;
use super::reconnect_order::{EpochCounter, SenderEpochs};
use super::request_receiver::RequestReceiver;
use super::sender_check::Origins;
use crate::process::fork::RunningGuard;
use crate::requests::handler_limits::PermitCounter;
use crate::requests::request::Request;
use crate::silo_info::PROTOCOL_VERSION;
use crate::telemetry::{Counters, LogThrottle, SiloMetrics};
use crate::transport::TransportConfig;
use crate::types::endpoint::Endpoint;
use crate::types::error::{Error, ErrorKind, Result, not_running};
use crate::types::names::SiloId;

pub(crate) struct Engine {
    this: Weak<Engine>,
    local: SiloId,
    incarnation: AtomicU64,
    config: TransportConfig,
    carrier: Arc<dyn Carrier>,
    calls: Arc<PendingCalls>,
    peers: RwLock<HashMap<SiloId, Arc<Peer>>>,
    links: Mutex<Vec<Arc<Link>>>,
    receiver: OnceLock<Weak<dyn RequestReceiver>>,
    endpoint: OnceLock<Endpoint>,
    runtime: OnceLock<tokio::runtime::Handle>,
    tasks: Mutex<JoinSet<()>>,
    running: Mutex<Option<RunningGuard>>,
    counters: Counters,
    metrics: Arc<SiloMetrics>,
    unsent_log: LogThrottle,
    /// Requests that other silos have returned, until they are sent again.
    returned: Mutex<Vec<QueuedRequest>>,
    /// Counts the tasks that wait for capacity to send a request.
    capacity_waiters: PermitCounter,
    /// Provides a new epoch whenever our requests move to another link.
    epochs: Arc<EpochCounter>,
    /// The latest epochs of the peers that send to us.
    sender_epochs: SenderEpochs,
    leaving: AtomicBool,
    serving: watch::Sender<bool>,
    stopped: AtomicBool,
}

impl Engine {
    pub(crate) fn new(local: SiloId, config: TransportConfig, carrier: Arc<dyn Carrier>) -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            this: this.clone(),
            incarnation: AtomicU64::new(0),
            calls: PendingCalls::new(this.clone(), local.clone(), config.max_pending, config.max_payload),
            local,
            config,
            carrier,
            peers: RwLock::default(),
            links: Mutex::default(),
            receiver: OnceLock::new(),
            endpoint: OnceLock::new(),
            runtime: OnceLock::new(),
            tasks: Mutex::default(),
            running: Mutex::default(),
            counters: Counters::default(),
            metrics: Arc::default(),
            unsent_log: LogThrottle::default(),
            returned: Mutex::default(),
            capacity_waiters: Arc::default(),
            epochs: EpochCounter::new(),
            sender_epochs: SenderEpochs::default(),
            leaving: AtomicBool::new(false),
            serving: watch::Sender::new(true),
            stopped: AtomicBool::new(false),
        })
    }

    /// Starts watching deadlines and, if `listen` is given, accepting streams. Must be called within a tokio runtime.
    pub(crate) async fn start(
        &self,
        receiver: Weak<dyn RequestReceiver>,
        listen: Option<Endpoint>,
    ) -> Result<()> {
        if self.receiver.set(receiver).is_err() {
            return Err(Error::new(ErrorKind::NotRunning, "the transport was started before"));
        }
        *self.running.lock().expect("no panic while locked") = Some(RunningGuard::new());
        let _ = self.runtime.set(tokio::runtime::Handle::current());
        self.spawn(self.calls.clone().watch_deadlines());
        if let Some(listen) = listen {
            let this = self.this.upgrade().expect("the caller holds the engine");
            let bound = self.carrier.listen(listen, this).await?;
            let _ = self.endpoint.set(bound);
        }
        Ok(())
    }

    pub(crate) fn this(&self) -> Option<Arc<Self>> {
        self.this.upgrade()
    }

    /// Creates a link: to a peer that we dial, or, with `accepted`, from a peer that dialled us.
    pub(crate) fn new_link(&self, peer: SiloId, accepted: Option<(PeerKind, Origins)>) -> Arc<Link> {
        Link::new(self.this.clone(), &self.config, peer, accepted)
    }

    pub(crate) fn sender_epochs(&self) -> &SenderEpochs {
        &self.sender_epochs
    }

    pub(crate) fn receiver(&self) -> Option<&Weak<dyn RequestReceiver>> {
        self.receiver.get()
    }

    /// Publishes the status for the gRPC health service. A leaving silo never serves.
    pub(crate) fn set_serving(&self, serving: bool) {
        let serving = serving && !self.is_leaving();
        self.serving.send_if_modified(|current| std::mem::replace(current, serving) != serving);
    }

    pub(crate) fn watch_serving(&self) -> watch::Receiver<bool> {
        self.serving.subscribe()
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.leaving.load(Ordering::Acquire)
    }

    pub(crate) fn config(&self) -> &TransportConfig {
        &self.config
    }

    pub(crate) fn local(&self) -> &SiloId {
        &self.local
    }

    pub(crate) fn carrier(&self) -> &Arc<dyn Carrier> {
        &self.carrier
    }

    pub(crate) fn calls(&self) -> &Arc<PendingCalls> {
        &self.calls
    }

    pub(crate) fn counters(&self) -> &Counters {
        &self.counters
    }

    pub(crate) fn metrics(&self) -> &Arc<SiloMetrics> {
        &self.metrics
    }

    /// The listening endpoint; `None` for a client.
    pub(crate) fn endpoint(&self) -> Option<&Endpoint> {
        self.endpoint.get()
    }

    pub(crate) fn set_incarnation(&self, incarnation: u64) {
        self.incarnation.store(incarnation, Ordering::Relaxed);
    }

    pub(crate) fn is_running(&self) -> bool {
        self.receiver.get().is_some() && !self.stopped.load(Ordering::Acquire)
    }

    /// # Errors
    /// `NOT_RUNNING` before the start and after the stop.
    pub(crate) fn check_running(&self) -> Result<()> {
        if self.is_running() { Ok(()) } else { Err(not_running()) }
    }

    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let Some(runtime) = self.runtime.get() else { return };
        let mut tasks = self.tasks.lock().expect("no panic while locked");
        if self.stopped.load(Ordering::Acquire) {
            return;
        }
        while tasks.try_join_next().is_some() {}
        tasks.spawn_on(task, runtime);
    }

    /// Polls a task once on the calling thread and spawns it if it is still pending.
    pub(crate) fn spawn_eagerly(&self, task: impl Future<Output = ()> + Send + 'static) {
        let Some(runtime) = self.runtime.get() else { return };
        let mut task = Box::pin(task);
        let is_pending = {
            let _inside = runtime.enter();
            task.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending()
        };
        if is_pending {
            self.spawn(task);
        }
    }

    fn with_receiver(&self, work: impl FnOnce(&dyn RequestReceiver)) {
        if let Some(receiver) = self.receiver.get().and_then(Weak::upgrade) {
            work(&*receiver);
        }
    }

    pub(crate) fn forward_returned(&self, request: Request) {
        self.with_receiver(|receiver| receiver.forward_returned(request));
    }

    pub(crate) fn link_lost(&self, peer: &SiloId) {
        self.with_receiver(|receiver| receiver.link_lost(peer));
    }

    pub(crate) fn peer_leaves(&self, peer: &SiloId) {
        self.with_receiver(|receiver| receiver.peer_leaves(peer));
    }

    pub(crate) fn add_link(&self, link: &Arc<Link>) {
        self.links.lock().expect("no panic while locked").push(link.clone());
    }

    /// The number of links to all silos and clients.
    pub(crate) fn link_count(&self) -> usize {
        self.links.lock().expect("no panic while locked").len()
    }

    /// The number of links to `peer`, whichever side dialled them.
    pub(crate) fn links_of(&self, peer: &SiloId) -> usize {
        let links = self.links.lock().expect("no panic while locked");
        links.iter().filter(|link| link.peer() == peer).count()
    }

    pub(crate) fn hello(&self) -> Hello {
        Hello {
            protocol: PROTOCOL_VERSION,
            cluster: self.config.cluster.clone(),
            silo_id: self.local.clone(),
            incarnation: self.incarnation.load(Ordering::Relaxed),
            takes_returns: self
                .receiver()
                .and_then(Weak::upgrade)
                .is_some_and(|receiver| receiver.can_resend()),
        }
    }
}
