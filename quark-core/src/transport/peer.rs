//! One remote silo: its outbox, its address, and the link to it, which is dialled whenever one is needed.
//!
//! If two silos dial each other at the same time, the link dialled by the silo with the smaller id is kept.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use futures_util::StreamExt as _;
use tokio::sync::Notify;

use super::carrier::{Address, Hello, Inbound, Incoming};
use super::control_messages;
use super::engine::Engine;
use super::link::{Link, Outgoing, PeerKind};
use super::outbox::Outbox;
use super::receiving::read_link;
use super::reconnect_order::EpochCounter;
use crate::silo_info::SiloInfo;
use crate::telemetry::LINK;
use crate::types::backoff::Backoff;
use crate::types::endpoint::Endpoint;
use crate::types::error::{Error, ErrorKind, Result};
use crate::types::names::SiloId;

/// A remote silo. Lock order: peer, outbox, link.
pub(crate) struct Peer {
    pub(crate) id: SiloId,
    pub(crate) outbox: Arc<Outbox>,
    /// False while the silo is known only by streams that it opened.
    has_endpoint: AtomicBool,
    /// True once no new links may be made.
    retired: AtomicBool,
    state: Mutex<PeerState>,
    changed: Notify,
}

#[derive(Default)]
struct PeerState {
    address: Option<Address>,
    /// The silo's membership entry has a protocol version, so dialling waits for its hello.
    has_protocol_version: bool,
    /// The silo sent a hello on an earlier link.
    has_sent_hello: bool,
    /// A link is wanted even if the outbox is empty.
    wanted: bool,
    is_dialling: bool,
    /// A link dialled by the peer while we were dialling too. Used if our attempt or our link fails.
    fallback: Option<Arc<Link>>,
    /// Requests are moving from our link to the peer's: (ours, theirs).
    migration: Option<(Arc<Link>, Arc<Link>)>,
}

impl PeerState {
    /// Returns `true` if the peer is known to be a Quark silo, which sends a hello. Plain gRPC servers send none.
    fn expects_hello(&self) -> bool {
        self.has_protocol_version || self.has_sent_hello
    }
}

impl Peer {
    pub(crate) fn new(id: SiloId, outbox_capacity: u32, epochs: Arc<EpochCounter>) -> Arc<Self> {
        let outbox = Outbox::new(id.clone(), outbox_capacity, epochs);
        Arc::new(Self {
            id,
            outbox,
            has_endpoint: AtomicBool::new(false),
            retired: AtomicBool::new(false),
            state: Mutex::default(),
            changed: Notify::new(),
        })
    }

    fn lock(&self) -> MutexGuard<'_, PeerState> {
        self.state.lock().expect("no panic while a peer is locked")
    }

    /// Sets the silo's address.
    pub(crate) fn update(&self, info: &SiloInfo) {
        let mut state = self.lock();
        state.address = Some(Address::of(info));
        state.has_protocol_version = info.protocol_version.is_some();
        drop(state);
        self.has_endpoint.store(true, Ordering::Release);
        self.changed.notify_one();
    }

    pub(crate) fn has_endpoint(&self) -> bool {
        self.has_endpoint.load(Ordering::Acquire)
    }

    /// Requests a link even if the outbox is empty.
    pub(crate) fn want_link(&self) {
        self.lock().wanted = true;
        self.changed.notify_one();
    }

    /// Wakes the task in [`keep_linked`](Self::keep_linked) after a change, such as a new request.
    pub(crate) fn notify(&self) {
        self.changed.notify_one();
    }

    /// Stops dialling this peer. An existing link stays open until the peer closes it.
    pub(crate) fn retire(&self) {
        self.retired.store(true, Ordering::Release);
        self.changed.notify_one();
    }

    pub(crate) fn is_retired(&self) -> bool {
        self.retired.load(Ordering::Acquire)
    }

    /// Returns `true` if requests to this silo have any chance of being sent.
    pub(crate) fn has_address_or_link(&self) -> bool {
        self.lock().address.is_some() || self.outbox.has_link()
    }

    /// The address to dial and whether to wait for a hello; `None` if no new link is needed.
    fn dial_target(&self) -> Option<(Address, bool)> {
        let state = self.lock();
        let wanted = state.wanted || !self.outbox.is_empty();
        if !wanted || state.migration.is_some() || self.outbox.has_link() {
            return None;
        }
        let expects_hello = state.expects_hello();
        state.address.clone().map(|address| (address, expects_hello))
    }

    /// Opens a link whenever one is needed. Returns once the peer is retired.
    pub(crate) async fn keep_linked(self: Arc<Self>, engine: Arc<Engine>) {
        let mut backoff = Backoff::for_links();
        loop {
            let Some((address, expects_hello)) = self.dial_target() else {
                if self.is_retired() {
                    return;
                }
                self.changed.notified().await;
                continue;
            };
            if self.is_retired() {
                return;
            }
            self.lock().is_dialling = true;
            let attempt = tokio::select! {
                biased;
                attempt = self.dial(&engine, address.clone(), expects_hello) => attempt,
                () = self.until_linked() => Ok(None),
            };
            let endpoint = &address.endpoint;
            let fallback = {
                let mut state = self.lock();
                state.is_dialling = false;
                if self.outbox.has_link() { None } else { state.fallback.take() }
            };
            match attempt {
                Ok(Some((link, incoming))) => {
                    backoff.reset();
                    self.outbox.set_link_error(None);
                    tracing::debug!(target: LINK, silo = %self.id, %endpoint, "linked");
                    self.lock().wanted = false;
                    read_link(engine.clone(), link, incoming).await;
                    engine.link_lost(&self.id);
                }
                Ok(None) => {}
                Err(error) => {
                    tracing::debug!(target: LINK, silo = %self.id, %endpoint, %error, attempt = backoff.attempts(), "no link");
                    if let Some(fallback) = fallback {
                        fallback.attach(&self.outbox);
                        continue;
                    }
                    engine.dial_failed(&self, error);
                    let wait = tokio::time::sleep(backoff.next_wait());
                    tokio::select! {
                        biased;
                        () = wait => {}
                        () = self.until_linked_or_moved(&address) => {}
                    }
                }
            }
        }
    }

    /// Waits until a link dialled by the peer is in use.
    async fn until_linked(&self) {
        while !self.outbox.has_link() && !self.is_retired() {
            self.changed.notified().await;
        }
    }

    /// Waits until a link dialled by the peer is in use or the address has changed.
    async fn until_linked_or_moved(&self, address: &Address) {
        while !self.outbox.has_link() && !self.is_retired() && self.lock().address.as_ref() == Some(address) {
            self.changed.notified().await;
        }
    }

    /// Opens a stream and attaches it to the outbox. Returns `None` if another link was attached first.
    async fn dial(
        &self,
        engine: &Arc<Engine>,
        address: Address,
        expects_hello: bool,
    ) -> Result<Option<(Arc<Link>, Incoming)>> {
        let attempt = DialAttempt(Some(engine.new_link(self.id.clone(), None)));
        let link = attempt.link();
        let timeout = engine.config().connect_timeout;
        let endpoint = address.endpoint.clone();
        let is_relayed = address.relay.is_some();
        let dialled = engine.carrier().dial(address, engine.hello(), Outgoing::new(link.clone()));
        let mut incoming = tokio::time::timeout(timeout, dialled).await.unwrap_or_else(|_| {
            Err(Error::new(ErrorKind::Unreachable, format!("{endpoint} did not answer within {timeout:?}")))
        })?;
        if expects_hello {
            self.wait_for_hello(engine, link, &mut incoming, &endpoint, is_relayed).await?;
        }
        let state = self.lock();
        if self.outbox.has_link() {
            return Ok(None);
        }
        link.attach(&self.outbox);
        drop(state);
        if !expects_hello {
            assume_plain_after_timeout(engine, link);
        }
        Ok(Some((attempt.succeeded(), incoming)))
    }

    /// Waits for the hello, for at most `connect_timeout`, and checks it.
    async fn wait_for_hello(
        &self,
        engine: &Engine,
        link: &Arc<Link>,
        incoming: &mut Incoming,
        endpoint: &Endpoint,
        is_relayed: bool,
    ) -> Result<()> {
        let timeout = engine.config().connect_timeout;
        // No request is sent before the peer's hello. The process at this address might be another silo, or a
        // suspended one that would later read this link alongside a newer one.
        match tokio::time::timeout(timeout, incoming.next()).await {
            Ok(Some(Ok(Inbound::Hello(hello)))) => check_hello(engine, link, hello.as_ref())?,
            Ok(Some(Ok(Inbound::Envelope(_)))) => {
                return Err(Error::new(
                    ErrorKind::Protocol,
                    format!("{endpoint} sent a message before its headers"),
                ));
            }
            Ok(Some(Err(error))) => return Err(error),
            Ok(None) => {
                return Err(Error::new(ErrorKind::Unreachable, format!("{endpoint} closed the stream")));
            }
            Err(_) if is_relayed => {
                let message = format!("it did not answer through the database within {timeout:?}");
                return Err(Error::new(ErrorKind::Unreachable, message));
            }
            Err(_) => {
                // A plain peer, which sends no hello, may have replaced the silo.
                self.lock().has_sent_hello = false;
                let message = format!("{endpoint} accepted, and did not announce itself within {timeout:?}");
                return Err(Error::new(ErrorKind::Unreachable, message));
            }
        }
        Ok(())
    }

    /// Decides what to do with a link that the peer dialled. The link dialled by the silo with the smaller id is kept;
    /// the other one is replaced without losing or reordering requests.
    pub(crate) fn adopt(self: &Arc<Self>, accepted: &Arc<Link>, we_are_smaller: bool) {
        let mut state = self.lock();
        let current = self.outbox.lock().link().cloned();
        match current {
            Some(current) if current.is_dialled() && !we_are_smaller => {
                // The fence confirms that everything sent on our link was delivered before anything is sent
                // on theirs.
                current.detach();
                current.send_control(control_messages::message(control_messages::FENCE, String::new()));
                state.migration = Some((current, accepted.clone()));
            }
            Some(current) if current.is_dialled() => state.fallback = Some(accepted.clone()),
            None if state.is_dialling && we_are_smaller => state.fallback = Some(accepted.clone()),
            // The peer has reconnected, so its older link is dead or about to close.
            Some(current) => {
                current.detach();
                accepted.attach(&self.outbox);
            }
            None => accepted.attach(&self.outbox),
        }
        drop(state);
        self.changed.notify_one();
    }

    /// Switches to the peer's link, now that the peer has delivered everything sent on `link`.
    pub(crate) fn fence_passed(&self, link: &Arc<Link>) {
        let mut state = self.lock();
        if let Some((ours, theirs)) = state.migration.take_if(|(ours, _)| Arc::ptr_eq(ours, link)) {
            theirs.attach(&self.outbox);
            drop(state);
            ours.finish();
        }
    }

    /// Switches to another link of this peer, if there is one.
    pub(crate) fn link_closed(&self, link: &Arc<Link>) {
        let mut state = self.lock();
        state.fallback.take_if(|fallback| Arc::ptr_eq(fallback, link));
        if let Some((ours, theirs)) =
            state.migration.take_if(|(a, b)| Arc::ptr_eq(a, link) || Arc::ptr_eq(b, link))
        {
            let remaining = if Arc::ptr_eq(&ours, link) { theirs } else { ours };
            remaining.attach(&self.outbox);
        } else if !self.outbox.has_link()
            && let Some(fallback) = state.fallback.take()
        {
            fallback.attach(&self.outbox);
        }
        drop(state);
        self.changed.notify_one();
    }
}

/// Treats a dialled peer as plain if it sends no hello within `connect_timeout`.
fn assume_plain_after_timeout(engine: &Engine, link: &Arc<Link>) {
    let timeout = engine.config().connect_timeout;
    let link = Arc::downgrade(link);
    engine.spawn(async move {
        tokio::time::sleep(timeout).await;
        if let Some(link) = link.upgrade() {
            link.set_seems_plain();
        }
    });
}

/// Verifies the identity of a dialled peer. Without a hello the peer is plain.
pub(crate) fn check_hello(engine: &Engine, link: &Arc<Link>, hello: Option<&Hello>) -> Result<()> {
    let Some(hello) = hello else {
        link.set_kind(PeerKind::Plain);
        return Ok(());
    };
    engine.check_cluster(hello)?;
    if hello.silo_id != *link.peer() {
        let message = format!("the silo at that endpoint is {}, not {}", hello.silo_id, link.peer());
        return Err(Error::new(ErrorKind::Unreachable, message));
    }
    link.set_takes_returns(hello.takes_returns);
    link.set_kind(PeerKind::Announced);
    if let Some(peer) = engine.peer(link.peer().as_str()) {
        peer.lock().has_sent_hello = true;
    }
    Ok(())
}

/// A link being dialled. Unless the attempt succeeded, the link is closed on drop: when the wrong silo answers, on a
/// timeout, or when another link was attached first. Otherwise its stream would stay open.
struct DialAttempt(Option<Arc<Link>>);

impl DialAttempt {
    fn link(&self) -> &Arc<Link> {
        self.0.as_ref().expect("the link is present until the attempt succeeds")
    }

    fn succeeded(mut self) -> Arc<Link> {
        self.0.take().expect("the link is present until the attempt succeeds")
    }
}

impl Drop for DialAttempt {
    fn drop(&mut self) {
        if let Some(link) = self.0.take() {
            link.close();
        }
    }
}
