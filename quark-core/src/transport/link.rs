//! One stream to one peer, opened by either side.
//!
//! Answers and control messages belong to the link and are dropped with it. Requests are taken from the peer's outbox
//! while the outbox is attached to the link. The link does no I/O: a carrier polls [`Outgoing`] and passes received
//! messages to the reader in `receiving`.

mod answer_queues;
mod credits;
mod outgoing;
mod outgoing_size_limit;
mod unread_answer_limits;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};
use std::task::{Context, Poll};

use futures_util::task::AtomicWaker;
use tokio::time::Instant;

use self::credits::SentCredits;
pub(crate) use self::outgoing::Outgoing;
use super::abandoned_requests::{Abandoned, OnAbandoned};
use super::control_messages;
use super::engine::Engine;
use super::outbox::{Outbox, SentRanges};
use super::part_window::PartWindow;
use super::reconnect_order::LinkEpoch;
use super::sender_check::Origins;
use super::write_signal::WriteSignal;
use crate::requests::request::Request;
use crate::requests::responder::ReplySink;
use crate::telemetry::SiloMetrics;
use crate::transport::TransportConfig;
use crate::types::envelope::Envelope;
use crate::types::error::{Delivered, Error};
use crate::types::names::SiloId;
use crate::wakeups::{self, Wake};

/// The two kinds of peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PeerKind {
    /// A silo or client of Quark: it sent a [`Hello`](super::carrier::Hello). Each message states its kind.
    Announced,
    /// An ordinary gRPC client or server. It sends only requests if it opened the stream, and only responses if
    /// we did.
    Plain,
}

pub(crate) struct Link {
    engine: Weak<Engine>,
    metrics: Arc<SiloMetrics>,
    peer: SiloId,
    dialled: bool,
    kind: OnceLock<PeerKind>,
    /// We opened the stream, and the peer has sent no hello for so long that it is treated as plain.
    seems_plain: AtomicBool,
    /// The peer resends requests that are returned to it.
    takes_returns: AtomicBool,
    /// The peer has no certificate, although TLS is used.
    anonymous: AtomicBool,
    origins: Origins,
    max_payload: usize,
    /// The maximum size of the waiting answers, in bytes; above this, requests are refused.
    answer_capacity: usize,
    /// `answer_capacity` is exceeded.
    overloaded: AtomicBool,
    state: Mutex<LinkState>,
    write_signal: WriteSignal,
    reader_waker: AtomicWaker,
    /// Counts of requests received and answered. `received` is written only by the reader, `answered` only under the
    /// state's lock, so that neither needs an atomic increment.
    received: AtomicU64,
    answered: AtomicU64,
    abandoned: Abandoned,
    sent_credits: Mutex<SentCredits>,
    /// The units of the received one-way requests that have not ended.
    owed_units: AtomicU64,
}

impl Wake for Link {
    fn wake(&self) {
        self.write_signal.notify();
    }
}

#[derive(Default)]
struct LinkState {
    answers: VecDeque<Box<Envelope>>,
    /// Answers sent in parts, so that small ones can pass them.
    large_answers: VecDeque<Box<Envelope>>,
    /// The number of payload bytes of the first large answer that have been sent.
    large_answer_sent: usize,
    /// Parts that the peer has not acknowledged.
    part_window: PartWindow,
    /// The peer has closed its half of the stream and can no longer acknowledge parts.
    peer_half_closed: bool,
    /// We have closed our half of the stream.
    local_half_closed: bool,
    /// Approximate memory of all waiting answers.
    answer_bytes: usize,
    outbox: Option<Arc<Outbox>>,
    /// The current epoch, until it is sent. It is sent only after the peer's hello.
    unannounced_epoch: Option<LinkEpoch>,
    /// The outbox whose requests were sent on this link, and their positions.
    sent: Option<(Arc<Outbox>, SentRanges)>,
    /// No new requests are sent; the stream ends once everything received is answered.
    finishing: bool,
    /// The peer has been asked to send no more requests.
    quiesce_requested: bool,
    /// The peer has confirmed that it sends no more requests.
    peer_quiesced: bool,
    /// The stream has ended; answers are dropped.
    closed: bool,
}

impl Link {
    pub(crate) fn new(
        engine: Weak<Engine>,
        metrics: Arc<SiloMetrics>,
        config: &TransportConfig,
        peer: SiloId,
        accepted: Option<(PeerKind, Origins)>,
    ) -> Arc<Self> {
        let dialled = accepted.is_none();
        let (kind, origins) = match accepted {
            Some((kind, origins)) => (OnceLock::from(kind), origins),
            // With TLS, the carrier has verified the peer's identity.
            None if config.tls.is_some() => (OnceLock::new(), Origins::Silo(peer.clone())),
            None => (OnceLock::new(), Origins::Any),
        };
        Arc::new(Self {
            engine,
            metrics,
            peer,
            dialled,
            kind,
            seems_plain: AtomicBool::new(false),
            takes_returns: AtomicBool::new(false),
            anonymous: AtomicBool::new(false),
            origins,
            max_payload: config.max_payload,
            answer_capacity: config.answer_capacity,
            overloaded: AtomicBool::new(false),
            state: Mutex::default(),
            write_signal: WriteSignal::default(),
            reader_waker: AtomicWaker::new(),
            received: AtomicU64::new(0),
            answered: AtomicU64::new(0),
            abandoned: Abandoned::default(),
            sent_credits: Mutex::default(),
            owed_units: AtomicU64::new(0),
        })
    }

    pub(crate) fn peer(&self) -> &SiloId {
        &self.peer
    }

    pub(crate) fn is_dialled(&self) -> bool {
        self.dialled
    }

    /// The origins that requests on this link may name.
    pub(crate) fn origins(&self) -> &Origins {
        &self.origins
    }

    /// `None` until the peer has sent a hello or is known to send none.
    pub(crate) fn kind(&self) -> Option<PeerKind> {
        self.kind.get().copied()
    }

    pub(crate) fn is_announced(&self) -> bool {
        self.kind() == Some(PeerKind::Announced)
    }

    pub(crate) fn set_kind(self: &Arc<Self>, kind: PeerKind) {
        let _ = self.kind.set(kind);
        self.announce_epoch();
        self.free_credits_if_plain();
        // A large request may be waiting to know the peer's kind.
        self.request_wake();
    }

    pub(crate) fn set_anonymous(&self, anonymous: bool) {
        self.anonymous.store(anonymous, Ordering::Release);
    }

    pub(crate) fn set_takes_returns(&self, takes_returns: bool) {
        self.takes_returns.store(takes_returns, Ordering::Release);
    }

    /// Treats the peer as plain until it sends a hello. The kind stays undecided, because a server may send no
    /// headers before its first answer.
    pub(crate) fn set_seems_plain(self: &Arc<Self>) {
        self.seems_plain.store(true, Ordering::Release);
        self.free_credits_if_plain();
        self.request_wake();
    }

    fn lock(&self) -> MutexGuard<'_, LinkState> {
        self.state.lock().expect("no panic while a link is locked")
    }

    /// Wakes the writer, at the end of the current batch if there is one.
    pub(crate) fn request_wake(self: &Arc<Self>) {
        if self.write_signal.request() {
            wakeups::wake(self.clone());
        }
    }

    /// Sends the requests of this outbox on this link from now on.
    pub(crate) fn attach(self: &Arc<Self>, outbox: &Arc<Outbox>) {
        self.lock().outbox = Some(outbox.clone());
        outbox.attach(self);
    }

    /// Starts a new epoch: the outbox's requests are now sent on this link.
    pub(crate) fn begin_epoch(self: &Arc<Self>, epoch: LinkEpoch) {
        self.lock().unannounced_epoch = Some(epoch);
        self.announce_epoch();
    }

    /// Tells an announced peer the current epoch, so that it refuses requests from older links.
    fn announce_epoch(self: &Arc<Self>) {
        if self.is_announced() {
            let epoch = self.lock().unannounced_epoch.take();
            if let Some(epoch) = epoch {
                self.send_control(control_messages::message(control_messages::EPOCH, epoch.to_string()));
            }
        }
    }

    /// Stops sending requests on this link. Those already sent may still be answered.
    pub(crate) fn detach(self: &Arc<Self>) {
        let outbox = self.lock().outbox.take();
        if let Some(outbox) = outbox {
            outbox.detach(self);
        }
    }

    /// Sends a control message. The peer must have sent a hello.
    pub(crate) fn send_control(self: &Arc<Self>, message: Box<Envelope>) {
        let mut state = self.lock();
        if !state.closed && !state.local_half_closed {
            state.push_answer(message, false);
            self.update_overload(&state);
            drop(state);
            self.request_wake();
        }
    }

    /// Records that the peer has closed its half of the stream, and finishes the link.
    pub(crate) fn peer_finished(self: &Arc<Self>) {
        self.lock().peer_half_closed = true;
        self.finish();
    }

    /// Closes our half of the stream once everything received is answered.
    pub(crate) fn finish(self: &Arc<Self>) {
        self.detach();
        self.lock().finishing = true;
        self.request_wake();
    }

    /// Marks the stream as ended. Returns the outbox and the positions of the requests sent here.
    pub(crate) fn close(self: &Arc<Self>) -> Option<(Arc<Outbox>, SentRanges)> {
        self.detach();
        let mut state = self.lock();
        state.closed = true;
        state.answers.clear();
        state.large_answers.clear();
        state.answer_bytes = 0;
        let sent = state.sent.take();
        drop(state);
        self.request_wake();
        self.abandoned.abandon_all();
        sent
    }

    /// Counts a received request that will be answered on this link. Only the link's reader may call this.
    pub(crate) fn request_received(&self) {
        increment_unshared(&self.received);
    }

    /// Returns `true` if any received request is unanswered.
    fn owes_answer(&self) -> bool {
        let answered = self.answered.load(Ordering::Acquire);
        self.received.load(Ordering::Acquire) != answered
    }

    /// Records that the caller of a received request gave up.
    pub(crate) fn abandon(&self, message_id: &str) {
        // If all requests have been answered, there is nothing to abandon.
        if self.owes_answer() {
            self.abandoned.abandon(message_id);
        }
    }

    /// The maximum size of the next part, in bytes; `None` if the peer does not support parts.
    fn max_part_bytes(&self) -> Option<usize> {
        self.is_announced().then(|| self.lock().max_part_bytes())
    }

    /// Records that the peer has acknowledged a part.
    pub(crate) fn part_seen(self: &Arc<Self>) {
        let mut state = self.lock();
        state.part_window.part_seen(Instant::now());
        drop(state);
        self.request_wake();
    }

    /// Returns `true` if all received requests are answered and no answers wait to be written.
    pub(crate) fn is_idle(&self) -> bool {
        !self.owes_answer() && !self.lock().has_answers()
    }

    /// Records the peer's confirmation that it sends no more requests.
    pub(crate) fn set_peer_quiesced(&self) {
        self.lock().peer_quiesced = true;
    }

    /// Asks the peer, once, to send no more requests. No effect on a plain peer.
    pub(crate) fn request_quiesce(self: &Arc<Self>) {
        if self.is_announced() && !std::mem::replace(&mut self.lock().quiesce_requested, true) {
            self.send_control(control_messages::message(control_messages::LEAVING, ""));
        }
    }

    /// Returns `true` if the peer sends no more requests. Always true for a plain peer, which cannot be
    /// asked.
    pub(crate) fn is_peer_quiesced(&self) -> bool {
        !self.is_announced() || self.lock().peer_quiesced
    }

    /// Ready once nothing more can be written on an accepted link: all answers are sent, or the connection is
    /// lost.
    pub(crate) fn poll_written(&self, cx: &Context<'_>) -> Poll<()> {
        self.reader_waker.register(cx.waker());
        if self.lock().closed { Poll::Ready(()) } else { Poll::Pending }
    }
}

/// Increments a counter that has no concurrent writer; about ten times cheaper than an atomic increment.
fn increment_unshared(number: &AtomicU64) {
    number.store(number.load(Ordering::Relaxed) + 1, Ordering::Release);
}

impl ReplySink for Link {
    fn silo(&self) -> &SiloId {
        &self.peer
    }

    fn metrics(&self) -> &Arc<SiloMetrics> {
        &self.metrics
    }

    fn answer(self: Arc<Self>, _token: u64, mut response: Box<Envelope>) {
        self.abandoned.answered(&response.message_id);
        let mut state = self.lock();
        increment_unshared(&self.answered);
        if state.closed {
            drop(state);
            if let Some(engine) = self.engine.upgrade() {
                engine.counters().answers_without_link.fetch_add(1, Ordering::Relaxed);
            }
            return;
        }
        self.shed_reply(&state, &mut response);
        let is_announced = self.is_announced();
        if !is_announced && let Some(Err(error)) = self.check_message_size(&response) {
            response.respond(Err(error.with_delivered(Delivered::Yes)));
        }
        state.push_answer(response, is_announced);
        self.update_overload(&state);
        drop(state);
        self.request_wake();
    }

    fn takes_returns(&self) -> bool {
        self.takes_returns.load(Ordering::Acquire)
    }

    fn is_anonymous(&self) -> bool {
        self.anonymous.load(Ordering::Acquire)
    }

    fn give_back(self: Arc<Self>, request: Request, error: Error) {
        if self.takes_returns() && !request.is_one_way() {
            let (token, envelope) = request.into_returned(&error);
            return self.answer(token, envelope);
        }
        match self.engine.upgrade() {
            Some(engine) => engine.forward_returned(request),
            None => request.refuse(error),
        }
    }

    fn max_payload(&self) -> usize {
        self.max_payload
    }

    fn repeats_names(&self) -> bool {
        // An announced peer identifies the call by its message id.
        !self.is_announced()
    }

    fn is_abandoned(&self, _token: u64, message_id: &str) -> bool {
        self.abandoned.contains(message_id)
    }

    fn on_abandoned(&self, _token: u64, message_id: &str, then: OnAbandoned) {
        self.abandoned.watch(message_id, then);
    }

    fn unwatch(&self, message_id: &str) {
        self.abandoned.answered(message_id);
    }
}
