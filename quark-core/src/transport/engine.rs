//! [`Engine`], the core of the transport: owns peers and links and sends requests.
//!
//! Incoming messages are handled in `receiving` and `accepted_streams`. The engine knows nothing of membership or
//! ownership; that is the router's job.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, RwLock, Weak};
use std::task::{Context, Waker};
use std::time::Duration;

use smallvec::SmallVec;
use tokio::sync::{SemaphorePermit, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::call_result::Completion;
use super::call_table::{Route, Ticket};
use super::carrier::{Carrier, Hello};
use super::dispatch::Dispatch;
use super::link::{Link, PeerKind};
use super::one_way_handoff::OneWayHandoff;
use super::outbox::{Outbox, OutboxState, QueuedRequest, SentRanges, SizeClass};
use super::outbox_capacity::{Cost, QuotaWaiter};
use super::peer::Peer;
use super::pending_calls::PendingCalls;
use super::permanent_errors::is_permanent;
use super::reconnect_order::{EpochCounter, SenderEpochs};
use super::request_receiver::RequestReceiver;
use super::send_windows::{Front, SendWindows, TYPE_WINDOW};
use super::sender_check::Origins;
use crate::process::fork::RunningGuard;
use crate::requests::credit::Credit;
use crate::requests::handler_limits::{Permit, PermitCounter};
use crate::requests::request::Request;
use crate::silo_info::{PROTOCOL_VERSION, SiloInfo};
use crate::telemetry::{Counters, LINK, SILO, SiloMetrics};
use crate::transport::TransportConfig;
use crate::types::endpoint::Endpoint;
use crate::types::envelope::Envelope;
use crate::types::error::{Error, ErrorKind, Result, not_running};
use crate::types::names::SiloId;

/// How long returned requests are collected before they are resent together.
const RESEND_PAUSE: Duration = Duration::from_millis(50);

/// The least time that a stop waits for its one-way requests to arrive, even if it has no drain or has used that up.
const SHORTEST_CONFIRMATION: Duration = Duration::from_millis(500);

/// The maximum number of calls sent as one batch; small enough to keep their temporary data on the stack.
pub(crate) const MAX_SEND_BATCH: usize = 64;

/// The costs of one batch.
pub(crate) type Costs = SmallVec<Cost, MAX_SEND_BATCH>;

/// Reserved capacity for one request: in the outbox and, for a call, in the pending table.
pub(crate) struct Reservation<'a> {
    outbox_permit: SemaphorePermit<'a>,
    call_permit: Option<SemaphorePermit<'a>>,
    /// Held until the request is queued, so that later requests cannot overtake it.
    _front_permit: SemaphorePermit<'a>,
    waiter: QuotaWaiter<'a>,
}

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
    /// Requests that other silos have returned, until they are sent again.
    returned: Mutex<Vec<QueuedRequest>>,
    /// Counts the tasks that wait for capacity to send a request.
    capacity_waiters: PermitCounter,
    send_windows: Arc<SendWindows>,
    /// The units of the one-way requests that all links have received, and that have not ended.
    backlog: PermitCounter,
    /// The number of accepted one-way requests that this process has dropped, or whose links have closed without a confirmation.
    undelivered: AtomicUsize,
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
        let metrics = Arc::<SiloMetrics>::default();
        Arc::new_cyclic(|this| Self {
            this: this.clone(),
            incarnation: AtomicU64::new(0),
            calls: PendingCalls::new(
                this.clone(),
                metrics.clone(),
                local.clone(),
                config.max_pending,
                config.max_payload,
            ),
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
            metrics,
            returned: Mutex::default(),
            capacity_waiters: Arc::default(),
            send_windows: Arc::default(),
            backlog: Arc::default(),
            undelivered: AtomicUsize::new(0),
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
        Link::new(self.this.clone(), self.metrics.clone(), &self.config, peer, accepted)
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
        self.spawn_boxed(Box::pin(task));
    }

    fn spawn_boxed(&self, task: Pin<Box<dyn Future<Output = ()> + Send>>) {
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
            self.spawn_boxed(task);
        }
    }

    fn with_receiver(&self, work: impl FnOnce(&dyn RequestReceiver)) {
        if let Some(receiver) = self.receiver.get().and_then(Weak::upgrade) {
            work(&*receiver);
        }
    }

    pub(crate) fn forward_returned(&self, request: Request) {
        match self.receiver.get().and_then(Weak::upgrade) {
            Some(receiver) => receiver.forward_returned(request),
            None => self.refuse(request, not_running()),
        }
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

    /// # Errors
    /// `INCOMPATIBLE` if the peer belongs to another cluster or its protocol is too old.
    pub(crate) fn check_cluster(&self, hello: &Hello) -> Result<()> {
        if hello.cluster != self.config().cluster {
            let message = format!(
                "silo {} belongs to cluster {:?}, silo {} to cluster {:?}",
                hello.silo_id,
                hello.cluster,
                self.local(),
                self.config().cluster
            );
            return Err(Error::new(ErrorKind::Incompatible, message));
        }
        if hello.protocol == 0 {
            let message = format!("silo {} speaks protocol {}, too old", hello.silo_id, hello.protocol);
            return Err(Error::new(ErrorKind::Incompatible, message));
        }
        Ok(())
    }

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

    /// Creates a peer that never gets a link. Requests wait in its outbox until it is retired, or end with `error` at their deadlines.
    pub(crate) fn vacancy(&self, error: Error) -> Arc<Peer> {
        let peer = Peer::new(self.local.clone(), self.config.outbox_capacity, self.epochs.clone());
        peer.outbox.set_link_error(Some(error));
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
    fn remove_unused_peer(&self, peer: &Arc<Peer>) {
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

    /// Resends its queued requests elsewhere, and all that come later.
    pub(crate) fn retire_peer(&self, peer: &Peer) {
        peer.retire();
        let requests = peer.outbox.drain();
        self.with_receiver(|receiver| receiver.resend(requests));
    }

    #[cfg(test)]
    pub(crate) fn known_peers(&self) -> usize {
        self.peers.read().expect("no panic while locked").len()
    }

    pub(crate) fn close_link(&self, link: &Arc<Link>, error: Option<Error>) {
        self.links.lock().expect("no panic while locked").retain(|other| !Arc::ptr_eq(other, link));
        if let Some(error) = &error {
            self.metrics.link_broke(error.kind());
            tracing::debug!(target: LINK, silo = %link.peer(), %error, "link broke");
        }
        let sent = link.close();
        self.undelivered.fetch_add(link.close_credits(), Ordering::Relaxed);
        if let Some((outbox, sent)) = sent {
            let error = match error {
                // The peer refused the link before reading any request.
                Some(error) if link.kind().is_none() && is_permanent(&error) => error,
                _ => connection_lost(link.peer()),
            };
            self.fail_sent(&outbox, &sent, &error);
        }
        if let Some(peer) = self.peer(link.peer().as_str()) {
            peer.link_closed(link);
            self.remove_unused_peer(&peer);
        }
    }

    /// Fails calls whose requests were sent on a link that is now closed.
    pub(crate) fn fail_sent(&self, outbox: &Arc<Outbox>, sent: &SentRanges, error: &Error) {
        let lost = self.calls.fail_sent(outbox, sent, error);
        if lost > 0 {
            tracing::info!(target: LINK, silo = %outbox.peer(), calls = lost, %error, "calls lost with their link");
        }
    }

    /// Records a failed attempt to reach a peer. If retrying is useless, the requests queued for the peer fail now.
    pub(super) fn dial_failed(&self, peer: &Arc<Peer>, error: Error) {
        if is_permanent(&error) {
            for request in peer.outbox.drain() {
                self.refuse_queued(request, error.clone());
            }
        }
        peer.outbox.set_link_error(Some(error));
        self.link_lost(&peer.id);
    }

    /// Sends if there is capacity now; otherwise returns the dispatch.
    pub(crate) fn try_send(&self, peer: &Arc<Peer>, dispatch: Dispatch) -> Result<Option<Ticket>, Dispatch> {
        let cost = peer.outbox.cost_of(&dispatch.envelope);
        let Some(outbox_permit) = peer.outbox.try_reserve(cost) else { return Err(dispatch) };
        if dispatch.completion.is_some() {
            let Ok(call_permit) = self.calls.permits().try_acquire() else { return Err(dispatch) };
            call_permit.forget();
        }
        outbox_permit.forget();
        Ok(self.enqueue(peer, dispatch, cost))
    }

    /// Reserves capacity for all of these calls, or for none. Returns their costs for
    /// [`send_all`](Self::send_all).
    pub(crate) fn try_reserve_all<'a>(
        &self,
        peer: &Peer,
        calls: impl Iterator<Item = &'a Dispatch>,
    ) -> Option<Costs> {
        let costs: Costs = calls.map(|call| peer.outbox.cost_of(&call.envelope)).collect();
        let outbox_permit = peer.outbox.try_reserve(Cost::sum(&costs)?)?;
        self.calls.permits().try_acquire_many(u32::try_from(costs.len()).ok()?).ok()?.forget();
        outbox_permit.forget();
        Some(costs)
    }

    /// Sends calls in order, using the capacity reserved by [`try_reserve_all`](Self::try_reserve_all).
    pub(crate) fn send_all(&self, peer: &Arc<Peer>, calls: impl Iterator<Item = Dispatch>, costs: Costs) {
        let mut tickets = SmallVec::<Ticket, MAX_SEND_BATCH>::new();
        let mut refused = Vec::new();
        let mut outbox = peer.outbox.lock();
        self.calls.with_table(|table| {
            for (call, cost) in calls.zip(costs) {
                match peer.outbox.put(&mut outbox, call, cost, |envelope, deadline, route, completion| {
                    table.add(envelope, deadline, Some(route), completion)
                }) {
                    Ok(ticket) => tickets.extend(ticket),
                    Err((error, completion)) => refused.push((cost, error, completion)),
                }
            }
        });
        self.after_push(peer, outbox, &tickets);
        refused
            .into_iter()
            .for_each(|(cost, error, completion)| self.refuse_call(peer, cost, error, completion));
    }

    /// Sends, waiting for capacity until the deadline.
    ///
    /// # Errors
    /// `OVERLOADED` or `UNREACHABLE`, with the dispatch, if there was no capacity by then.
    pub(crate) async fn send(
        &self,
        peer: &Arc<Peer>,
        dispatch: Dispatch,
    ) -> Result<Option<Ticket>, (Dispatch, Error)> {
        match self.try_send(peer, dispatch) {
            Ok(ticket) => Ok(ticket),
            // Boxed, to keep the future small in the common case.
            Err(dispatch) => Box::pin(self.reserve_and_send(peer, dispatch)).await,
        }
    }

    /// The slow path of [`send`](Self::send): waits for capacity first.
    ///
    /// # Errors
    /// As [`send`](Self::send).
    pub(crate) async fn reserve_and_send(
        &self,
        peer: &Arc<Peer>,
        dispatch: Dispatch,
    ) -> Result<Option<Ticket>, (Dispatch, Error)> {
        match self.reserve(peer, &dispatch).await {
            Ok(reservation) => Ok(self.send_reserved(peer, dispatch, reservation)),
            Err(error) => Err((dispatch, error)),
        }
    }

    /// Waits for capacity until the dispatch's deadline. The request counts as waiting as soon as this is called, but
    /// joins the queue of waiters only when the future is first polled.
    ///
    /// # Errors
    /// `OVERLOADED` or `UNREACHABLE` if there was no capacity by then.
    pub(crate) fn reserve<'a>(
        &'a self,
        peer: &'a Peer,
        dispatch: &Dispatch,
    ) -> impl Future<Output = Result<Reservation<'a>>> + use<'a> {
        let waiter = peer.outbox.register_waiter(&dispatch.envelope);
        let (waits, deadline) = (dispatch.completion.is_some(), dispatch.deadline);
        async move {
            let reservation = async {
                let front_permit = waiter.until_at_front().await;
                let call_permit = match waits {
                    true => Some(self.calls.permits().acquire().await.expect("never closed")),
                    false => None,
                };
                let outbox_permit = waiter.reserve().await;
                (front_permit, outbox_permit, call_permit)
            };
            match tokio::time::timeout_at(deadline, reservation).await {
                Ok((front_permit, outbox_permit, call_permit)) => {
                    Ok(Reservation { outbox_permit, call_permit, _front_permit: front_permit, waiter })
                }
                Err(_) => Err(no_capacity_error(peer)),
            }
        }
    }

    /// Sends a request using its reservation.
    pub(crate) fn send_reserved(
        &self,
        peer: &Arc<Peer>,
        dispatch: Dispatch,
        reservation: Reservation<'_>,
    ) -> Option<Ticket> {
        let Reservation { outbox_permit, call_permit, _front_permit, waiter } = reservation;
        outbox_permit.forget();
        if let Some(call_permit) = call_permit {
            call_permit.forget();
        }
        self.enqueue(peer, dispatch, waiter.cost)
    }

    /// Waits for a link to the peer.
    ///
    /// # Errors
    /// `UNREACHABLE` if there is none by the deadline; the peer's own error if it refused the link for good.
    pub(crate) async fn until_linked(&self, peer: &Arc<Peer>, deadline: Instant) -> Result<()> {
        if peer.outbox.has_link() {
            return Ok(());
        }
        peer.want_link();
        match tokio::time::timeout_at(deadline, peer.outbox.until_linked()).await {
            Ok(result) => result,
            Err(_) => Err(peer.outbox.no_link_error()),
        }
    }

    /// The error for a one-way request that found no link.
    pub(crate) fn not_sent(&self, peer: &Peer) -> Error {
        match peer.outbox.link_error().filter(is_permanent) {
            _ if !self.is_running() => not_running(),
            Some(error) => error,
            None => peer.outbox.no_link_error(),
        }
    }

    /// Queues a request whose capacity is reserved. Its call is added to the pending table first, while the outbox is
    /// locked, so no link can take the request before its call is registered.
    fn enqueue(&self, peer: &Arc<Peer>, dispatch: Dispatch, cost: Cost) -> Option<Ticket> {
        let mut outbox = peer.outbox.lock();
        let put = peer.outbox.put(&mut outbox, dispatch, cost, |envelope, deadline, route, completion| {
            self.calls.with_table(|table| table.add(envelope, deadline, Some(route), completion))
        });
        match put {
            Ok(ticket) => {
                self.after_push(peer, outbox, ticket.as_slice());
                ticket
            }
            Err((error, completion)) => {
                drop(outbox);
                self.refuse_call(peer, cost, error, completion);
                None
            }
        }
    }

    /// Fails a call that could not be added to the pending table and releases its capacity.
    fn refuse_call(&self, peer: &Peer, cost: Cost, error: Error, completion: Completion) {
        self.calls.permits().add_permits(1);
        peer.outbox.release(cost);
        completion.complete(Err(error));
    }

    /// Requests a link if there is none, and handles requests queued during a stop or for a removed peer.
    fn after_push(&self, peer: &Arc<Peer>, outbox: MutexGuard<'_, OutboxState>, tickets: &[Ticket]) {
        let has_link = outbox.link().is_some();
        drop(outbox);
        if !has_link {
            self.request_link(peer);
        }
        // After a stop or the removal of the peer, nothing else empties this outbox.
        if self.stopped.load(Ordering::Acquire) {
            tickets.iter().for_each(|ticket| self.calls.fail_after_stop(*ticket));
        } else if peer.is_retired() {
            let requests = peer.outbox.drain();
            self.with_receiver(|receiver| receiver.resend(requests));
        }
    }

    /// A permit to wait for capacity in a separate task; limited to `max_pending`.
    pub(crate) fn waiter_permit(&self) -> Option<Permit> {
        Permit::take(&self.capacity_waiters, 1, self.config.max_pending)
    }

    /// Waits until a one-way request to `silo` has credit, if it needs any.
    ///
    /// # Errors
    /// `OVERLOADED` if there is none by the deadline, or too many requests wait; `NOT_RUNNING`.
    pub(crate) async fn take_credit(
        &self,
        silo: &SiloId,
        request: &Envelope,
        deadline: Instant,
    ) -> Result<(Option<Credit>, Option<Front>)> {
        if !Credit::is_needed_by(request) {
            return Ok((None, None));
        }
        // It must not yield while there is room, or a later call would overtake the request.
        let mut taking = std::pin::pin!(tokio::task::unconstrained(self.send_windows.take(silo, request)));
        let mut taken = futures_util::future::poll_immediate(&mut taking).await;
        if taken.is_none()
            && let Some(_waiter) = self.waiter_permit()
        {
            taken = tokio::time::timeout_at(deadline, taking).await.ok();
            self.check_running()?;
        }
        let no_room = || {
            let (actor_type, actor_id) = (&request.actor_type, &request.actor_id);
            let message = format!(
                "silo {silo} has no room for a one-way request to {actor_type}/{actor_id} until it has handled earlier ones"
            );
            Error::new(ErrorKind::Overloaded, message)
        };
        Ok(Some(taken.ok_or_else(no_room)?).unzip())
    }

    /// Counts a received one-way request. The limit lies far above the windows of the peers. It guards against peers that ignore
    /// theirs, and against the sum of what many senders have left behind.
    pub(crate) fn backlog_permit(&self, units: u32) -> Option<Permit> {
        let take = |windows| Permit::take(&self.backlog, units as usize, windows * TYPE_WINDOW as usize);
        take(16).or_else(|| take(16 + 4 * self.link_count()))
    }

    fn request_link(&self, peer: &Arc<Peer>) {
        if !peer.has_address_or_link() && peer.outbox.link_error().is_none() {
            peer.outbox.set_link_error(Some(Error::new(ErrorKind::Unreachable, "its endpoint is not known")));
        }
        peer.notify();
    }

    /// Creates a request from this silo to itself. Its call is in the pending table like any other, so
    /// deadlines and limits apply.
    ///
    /// # Errors
    /// `OVERLOADED` if the pending table is full; `INVALID_ARGUMENT` if the message id is in use by another
    /// pending call.
    pub(crate) fn local_request(&self, dispatch: Dispatch) -> Result<(Option<Ticket>, Request)> {
        let Dispatch { mut envelope, deadline, completion, credit, .. } = dispatch;
        let Some(completion) = completion else {
            return Ok((None, self.calls.request_to_self(envelope, deadline, None).with_credit(credit)));
        };
        let Ok(permit) = self.calls.permits().try_acquire() else {
            let error = Error::new(ErrorKind::Overloaded, "too many calls wait for their ending");
            completion.complete(Err(error.clone()));
            return Err(error);
        };
        permit.forget();
        match self.calls.with_table(|table| table.add(&mut envelope, deadline, None, completion)) {
            Ok(ticket) => Ok((Some(ticket), self.calls.request_to_self(envelope, deadline, Some(ticket)))),
            Err((error, completion)) => {
                self.calls.permits().add_permits(1);
                completion.complete(Err(error.clone()));
                Err(error)
            }
        }
    }

    /// Turns a queued request for another silo into a request to this silo. Returns `None` if its sender has
    /// given up.
    pub(crate) fn local_request_from(&self, request: QueuedRequest) -> Option<Request> {
        if !request.handoff.is_none_or(OneWayHandoff::take) {
            return None;
        }
        if request.ticket.is_some_and(|ticket| !self.calls.reroute(ticket, None)) {
            return None;
        }
        Some(
            self.calls
                .request_to_self(request.envelope, request.deadline, request.ticket)
                .with_credit(request.credit),
        )
    }

    /// Moves an unsent request to another silo's outbox. Its call keeps its ticket, and requests moved one
    /// after another keep their order.
    pub(crate) fn resend(&self, peer: &Arc<Peer>, mut request: QueuedRequest) {
        let Cost { size, units } = peer.outbox.cost_of(&request.envelope);
        // The request was admitted to the old outbox, so the new one accepts it even when full. The request then
        // takes only the units that are free.
        let units = peer.outbox.quota(size).take_available(units);
        request.cost = Cost { size, units };
        let mut outbox = peer.outbox.lock();
        let position = outbox.next_position(size);
        if let Some(ticket) = request.ticket {
            let route = Route { outbox: peer.outbox.clone(), position };
            if !self.calls.reroute(ticket, Some(route)) {
                drop(outbox);
                peer.outbox.release(request.cost);
                return;
            }
        }
        let ticket = request.ticket;
        outbox.push(request);
        self.after_push(peer, outbox, ticket.as_slice());
    }

    /// Fails a request that cannot be sent to its silo.
    pub(crate) fn refuse_queued(&self, request: QueuedRequest, error: Error) {
        match request.ticket {
            Some(ticket) => drop(self.calls.fail(ticket, error)),
            None if request.is_accepted_one_way() => self.refuse_one_way(&request.envelope, &error),
            None => {}
        }
    }

    /// Reports an accepted one-way request that cannot be passed on.
    pub(crate) fn refuse_one_way(&self, request: &Envelope, error: &Error) {
        self.counters.one_way_refused.fetch_add(1, Ordering::Relaxed);
        self.undelivered.fetch_add(Credit::is_needed_by(request).into(), Ordering::Relaxed);
        self.metrics.unawaited.report(&request.actor_type, &request.actor_id, &request.method_name, error);
    }

    /// Resends a returned request after a pause that lets the view update. Such requests keep their order. If the
    /// deadline is near, the caller gets `refusal`.
    pub(crate) fn resend_returned(&self, ticket: Ticket, envelope: Box<Envelope>, refusal: Error) {
        let Some(deadline) = self.calls.take_back(ticket) else { return };
        if deadline < Instant::now() + 2 * RESEND_PAUSE {
            self.calls.fail(ticket, refusal);
            return;
        }
        let cost = Cost { size: SizeClass::Small, units: 0 };
        let request = QueuedRequest {
            envelope,
            deadline,
            ticket: Some(ticket),
            handoff: None,
            credit: None,
            cost,
            after_small: 0,
        };
        let mut returned = self.returned.lock().expect("no panic while locked");
        returned.push(request);
        if returned.len() == 1
            && let Some(engine) = self.this()
        {
            drop(returned);
            self.spawn(async move {
                tokio::time::sleep(RESEND_PAUSE).await;
                let returned = std::mem::take(&mut *engine.returned.lock().expect("no panic while locked"));
                engine.with_receiver(|receiver| receiver.resend(returned));
            });
        }
    }

    /// Counts a request that reaches no handler.
    pub(crate) fn count_refused(&self, request: &Request, error: &Error) {
        let (envelope, metrics) = (request.envelope(), self.metrics());
        metrics.request_turned_away(&envelope.actor_type, &envelope.method_name, error);
    }

    /// Refuses a request before it reaches a handler.
    pub(crate) fn refuse(&self, request: Request, error: Error) {
        self.count_refused(&request, &error);
        if request.is_one_way() {
            self.counters().one_way_refused.fetch_add(1, Ordering::Relaxed);
        }
        request.refuse(error);
    }

    /// Asks peers to send no new requests, then waits until received requests are answered and pending calls have
    /// ended, but not beyond `deadline`.
    pub(crate) async fn drain(&self, deadline: Instant) {
        self.leaving.store(true, Ordering::Release);
        self.set_serving(false);
        let mut poll = tokio::time::interval(Duration::from_millis(5));
        while Instant::now() < deadline {
            let links = self.open_links();
            // Repeated on each iteration, because requests forwarded to new owners may open new links.
            links.iter().for_each(Link::request_quiesce);
            let is_drained = links.iter().all(|link| link.is_peer_quiesced() && link.is_idle());
            if is_drained && self.calls.has_only_long_polls() {
                return;
            }
            poll.tick().await;
        }
    }

    /// Waits until the peers have received all one-way requests, and no others are held. For a stop, which would otherwise close the
    /// links under them.
    pub(crate) async fn deliver_one_way(&self, deadline: Instant, holds_none: impl Fn() -> bool) {
        let deadline = deadline.max(Instant::now() + SHORTEST_CONFIRMATION);
        while !(holds_none() && self.confirm_one_way()) && Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    /// Returns the function that a stop calls at its end, with the number of one-way requests that still waited for their handlers.
    /// It returns `TIMEOUT` if there were any, or if others were lost since this call.
    pub(crate) fn watch_losses(&self) -> impl FnOnce(usize) -> Result<()> {
        let before = self.undelivered.load(Ordering::Relaxed);
        move |waiting| match self.undelivered.load(Ordering::Relaxed) - before + waiting {
            0 => Ok(()),
            count => {
                let requests = if count == 1 { "request" } else { "requests" };
                let message =
                    format!("the stop has ended, and {count} one-way {requests} may not have been delivered");
                // Also logged, because a destructor or a handler cannot return the error.
                tracing::warn!(target: SILO, silo = %self.local, "{message}");
                Err(Error::new(ErrorKind::Timeout, message))
            }
        }
    }

    /// Returns `true` once the peers have received all one-way requests, and asks them to confirm that.
    fn confirm_one_way(&self) -> bool {
        let links = self.open_links();
        // A peer with an older view must not pass the requests back.
        links.iter().for_each(Link::request_quiesce);
        let peers: Vec<_> = self.peers.read().expect("no panic while locked").values().cloned().collect();
        if peers.iter().any(|peer| peer.outbox.has_one_way()) {
            return false;
        }
        // Listed again, because a new link may have emptied an outbox meanwhile. Each link has to ask.
        self.open_links().iter().filter(|link| !link.confirm_receipt()).count() == 0
    }

    fn open_links(&self) -> Vec<Arc<Link>> {
        self.links.lock().expect("no panic while locked").clone()
    }

    /// Closes everything. Pending calls fail with `CONNECTION_LOST` if their request was sent, otherwise with
    /// `NOT_RUNNING`.
    pub(crate) async fn stop(&self) {
        if self.stopped.swap(true, Ordering::AcqRel) {
            return;
        }
        for link in self.open_links() {
            link.finish();
        }
        // Gives the last answers time to be written, for at most 500 ms, since a peer may not read them.
        let flushed = async {
            while self.open_links().iter().any(|link| !link.is_idle()) {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            self.carrier.close().await;
        };
        let _ = tokio::time::timeout(Duration::from_millis(500), flushed).await;
        self.abort();
    }

    /// Closes everything without waiting.
    pub(crate) fn abort(&self) {
        self.stopped.store(true, Ordering::Release);
        let tasks = std::mem::take(&mut *self.tasks.lock().expect("no panic while locked"));
        drop(tasks);
        self.carrier.abort();
        for link in self.open_links() {
            self.close_link(&link, None);
        }
        let peers = std::mem::take(&mut *self.peers.write().expect("no panic while locked"));
        // Sorted, so that simulated runs are reproducible.
        let mut peers: Vec<_> = peers.into_values().collect();
        peers.sort_by(|a, b| a.id.cmp(&b.id));
        for peer in peers {
            peer.retire();
            for request in peer.outbox.drain().iter().filter(|request| request.is_accepted_one_way()) {
                self.refuse_one_way(&request.envelope, &not_running());
            }
        }
        self.calls.fail_all();
        drop(self.running.lock().expect("no panic while locked").take());
    }
}

pub(crate) fn connection_lost(peer: &SiloId) -> Error {
    Error::new(ErrorKind::ConnectionLost, format!("the link to silo {peer} broke after the request was sent"))
}

/// The error for a call that was not queued before its deadline.
fn no_capacity_error(peer: &Peer) -> Error {
    if peer.outbox.has_link() {
        Error::new(
            ErrorKind::Overloaded,
            format!("the queue to silo {} was full until the deadline", peer.id),
        )
    } else {
        peer.outbox.no_link_error()
    }
}
