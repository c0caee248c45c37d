//! One remote silo: its outbox, its address, and the state of its links.

mod dialling;
mod duplicate_links;
mod expected_hello;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::sync::Notify;

use super::carrier::Address;
use super::link::Link;
use super::outbox::Outbox;
use super::reconnect_order::EpochCounter;
use crate::silo_info::SiloInfo;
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
        state.address = Some(Address { endpoint: info.endpoint.clone(), transports: info.transports });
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
}
