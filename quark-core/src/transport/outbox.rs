//! The bounded queue of requests to one silo.
//!
//! An outbox outlives its links. A request that no link has taken was never sent; it keeps its position and
//! goes out on the next link.
//!
//! Large requests have a queue of their own and are sent in parts, so that small ones can pass them. Requests
//! to one actor still keep their order: a request that follows a large one to the same actor joins the large
//! queue, and the last piece of a large request is sent only after the small ones queued before it.

mod cancellation;
mod large_requests;

use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::sync::Notify;
use tokio::time::Instant;

pub(super) use self::cancellation::cancelled_error;
use super::call_result::Completion;
use super::call_table::{Route, Ticket, ceil_millis};
use super::dispatch::Dispatch;
use super::link::Link;
use super::numbered_queue::NumberedQueue;
use super::one_way_handoff::OneWayHandoff;
use super::outbox_capacity::{Cost, Quota, actor_hash};
use super::permanent_errors::is_permanent;
use super::reconnect_order::EpochCounter;
use crate::requests::credit::Credit;
use crate::types::envelope::Envelope;
use crate::types::error::{Error, ErrorKind, Result};
use crate::types::names::SiloId;

/// A request waiting to be sent.
pub(crate) struct QueuedRequest {
    pub(crate) envelope: Box<Envelope>,
    /// After this instant a request without credit is dropped instead of sent.
    pub(crate) deadline: Instant,
    /// The pending call; `None` for one-way requests.
    pub(crate) ticket: Option<Ticket>,
    /// Set for a one-way request whose sender waits until a link takes it.
    pub(crate) handoff: Option<OneWayHandoff>,
    pub(crate) credit: Option<Credit>,
    /// The request's share of the outbox's quota.
    pub(crate) cost: Cost,
    /// For a large request: the last piece is sent only when the small queue has advanced to this number.
    pub(crate) after_small: u64,
}

/// Selects one of the two queues and its quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SizeClass {
    Small,
    Large,
}

/// A request's position in an outbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OutboxPosition {
    pub(crate) size: SizeClass,
    pub(crate) number: u64,
}

impl OutboxPosition {
    /// The position of a returned request while it waits to be resent.
    pub(crate) const RETURNED: Self = Self { size: SizeClass::Small, number: u64::MAX };
}

/// The positions of the requests taken by one link. Both ranges are contiguous, because a link takes from the
/// front.
#[derive(Clone, Debug, Default)]
pub(crate) struct SentRanges {
    small: Range<u64>,
    large: Range<u64>,
}

impl SentRanges {
    pub(crate) fn contains(&self, position: OutboxPosition) -> bool {
        match position.size {
            SizeClass::Small => self.small.contains(&position.number),
            SizeClass::Large => self.large.contains(&position.number),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.small.is_empty() && self.large.is_empty()
    }

    /// Extends the ranges with the positions that the link took next.
    pub(crate) fn extend(&mut self, more: Self) {
        for (all, more) in [(&mut self.small, more.small), (&mut self.large, more.large)] {
            match (all.is_empty(), more.is_empty()) {
                (_, true) => {}
                (true, false) => *all = more,
                (false, false) => all.end = more.end,
            }
        }
    }
}

/// The progress of one link with the large request at the front: its number and the payload bytes sent.
#[derive(Clone, Copy, Default)]
pub(crate) struct PartProgress {
    number: u64,
    sent: usize,
}

/// The result of [`Outbox::take_large`].
pub(crate) enum Piece {
    Nothing,
    /// A part of this many payload bytes.
    Part(usize),
    /// The request itself, with the rest of its payload.
    Request(SentRanges),
    /// A request that is too large for the peer.
    Refused(QueuedRequest, Error),
}

/// The state of a request when its caller gave up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CancelOutcome {
    /// No link had taken it and none will: it was never delivered.
    Unsent,
    /// A link had taken it. The peer is told to cancel it, if possible.
    Sent,
}

pub(crate) struct Outbox {
    peer: SiloId,
    state: Mutex<OutboxState>,
    small: Quota,
    large: Quota,
    capacity: u32,
    /// True if any actor has a large request; readable without the lock.
    has_large: Arc<AtomicBool>,
    /// The last connection error, while there is no link.
    link_error: Mutex<Option<Error>>,
    /// Notified when a link is attached and when `link_error` changes.
    link_changed: Notify,
    epochs: Arc<EpochCounter>,
}

/// The locked state of an [`Outbox`].
#[derive(Default)]
pub(crate) struct OutboxState {
    small: NumberedQueue,
    large: NumberedQueue,
    /// The number of large requests for each actor hash, including those waiting for capacity.
    actors: HashMap<u64, usize>,
    has_large: Arc<AtomicBool>,
    /// The link that takes requests now.
    link: Option<Arc<Link>>,
}

impl Outbox {
    pub(crate) fn new(peer: SiloId, capacity: u32, epochs: Arc<EpochCounter>) -> Arc<Self> {
        let has_large = Arc::<AtomicBool>::default();
        Arc::new(Self {
            peer,
            link_error: Mutex::default(),
            link_changed: Notify::new(),
            state: Mutex::new(OutboxState { has_large: has_large.clone(), ..OutboxState::default() }),
            small: Quota::new(capacity),
            large: Quota::new(capacity),
            has_large: has_large.clone(),
            capacity,
            epochs,
        })
    }

    pub(crate) fn peer(&self) -> &SiloId {
        &self.peer
    }

    /// Records why there is no link; `None` once there is one.
    pub(crate) fn set_link_error(&self, link_error: Option<Error>) {
        *self.link_error.lock().expect("no panic while locked") = link_error;
        self.link_changed.notify_waiters();
    }

    /// Starts a new epoch on `link`, then lets the link take requests.
    pub(crate) fn attach(&self, link: &Arc<Link>) {
        let mut state = self.lock();
        link.begin_epoch(self.epochs.next());
        state.link = Some(link.clone());
        link.request_wake();
        drop(state);
        self.link_changed.notify_waiters();
    }

    /// Stops `link` from taking requests. No effect if another link is attached.
    pub(crate) fn detach(&self, link: &Arc<Link>) {
        let mut state = self.lock();
        if state.is_attached_to(link) {
            state.link = None;
        }
    }

    /// Waits until a link is attached.
    ///
    /// # Errors
    /// The connection error if it is permanent.
    pub(crate) async fn until_linked(&self) -> Result<()> {
        loop {
            let link_changed = self.link_changed.notified();
            let mut link_changed = std::pin::pin!(link_changed);
            link_changed.as_mut().enable();
            if self.has_link() {
                return Ok(());
            }
            if let Some(error) = self.link_error().filter(is_permanent) {
                return Err(error);
            }
            link_changed.await;
        }
    }

    /// Waits until there is no link, and the last attempt to dial has failed for a reason that may pass.
    pub(crate) async fn until_dial_fails(&self) {
        loop {
            let link_changed = self.link_changed.notified();
            if self.link_error().is_some_and(|error| !is_permanent(&error)) && !self.has_link() {
                return;
            }
            link_changed.await;
        }
    }

    /// The last connection error, while there is no link.
    pub(crate) fn link_error(&self) -> Option<Error> {
        self.link_error.lock().expect("no panic while locked").clone()
    }

    /// The error for a request that no link has taken by its deadline.
    pub(crate) fn no_link_error(&self) -> Error {
        let reason = match self.link_error() {
            Some(of_vacancy) if of_vacancy.kind() == ErrorKind::NoSilo => return of_vacancy,
            error => error.map(|error| format!(": {}", error.message())).unwrap_or_default(),
        };
        Error::new(
            ErrorKind::Unreachable,
            format!("no link to silo {} before the deadline{reason}", self.peer),
        )
    }

    pub(crate) fn capacity(&self) -> u32 {
        self.capacity
    }

    pub(crate) fn quota(&self, size: SizeClass) -> &Quota {
        match size {
            SizeClass::Small => &self.small,
            SizeClass::Large => &self.large,
        }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, OutboxState> {
        self.state.lock().expect("no panic while an outbox is locked")
    }

    /// Appends a request to `state`, which must be this outbox's. For a call, `add` first adds it to the
    /// pending table; if that fails, nothing is queued and its error is returned.
    pub(crate) fn put<E>(
        self: &Arc<Self>,
        state: &mut OutboxState,
        dispatch: Dispatch,
        cost: Cost,
        add: impl FnOnce(&mut Envelope, Instant, Route, Completion) -> Result<Ticket, E>,
    ) -> Result<Option<Ticket>, E> {
        let Dispatch { mut envelope, deadline, completion, handoff, credit } = dispatch;
        let ticket = match completion {
            None => None,
            Some(completion) => {
                let route = Route { outbox: self.clone(), position: state.next_position(cost.size) };
                Some(add(&mut envelope, deadline, route, completion)?)
            }
        };
        state.push(QueuedRequest { envelope, deadline, ticket, handoff, credit, cost, after_small: 0 });
        Ok(ticket)
    }

    /// Takes small requests for `link`, until `into` has `count` messages or `bytes` of payload were taken.
    pub(crate) fn take_small(
        &self,
        link: &Arc<Link>,
        count: usize,
        bytes: usize,
        into: &mut VecDeque<Box<Envelope>>,
    ) -> SentRanges {
        let mut state = self.lock();
        let first = state.small.first_number();
        if !state.is_attached_to(link) || state.small.is_empty() {
            return SentRanges::default();
        }
        let now = Instant::now();
        let (mut freed_units, mut taken_bytes) = (0, 0);
        while into.len() < count && taken_bytes < bytes {
            let Some(request) = state.small.pop() else { break };
            freed_units += request.cost.units;
            taken_bytes += request.envelope.payload_len() + 64;
            into.extend(request.into_outgoing(link, now));
        }
        let small = first..state.small.first_number();
        drop(state);
        self.small.release(freed_units);
        SentRanges { small, ..SentRanges::default() }
    }

    /// Removes all requests. Requests to one actor stay in order.
    pub(crate) fn drain(&self) -> Vec<QueuedRequest> {
        let mut state = self.lock();
        let large: Vec<_> = state.large.drain().collect();
        large.iter().for_each(|request| state.remove_large(actor_hash(&request.envelope)));
        let requests: Vec<_> = state.small.drain().chain(large).collect();
        drop(state);
        requests.iter().for_each(|request| self.release(request.cost));
        requests
    }

    pub(crate) fn release(&self, cost: Cost) {
        self.quota(cost.size).release(cost.units);
    }

    pub(crate) fn has_link(&self) -> bool {
        self.lock().link.is_some()
    }

    /// Returns `true` if an accepted one-way request of the program waits to be sent.
    pub(crate) fn has_one_way(&self) -> bool {
        let mut state = self.lock();
        let OutboxState { small, large, .. } = &mut *state;
        let mut requests = small.iter_mut().chain(large.iter_mut());
        requests.any(|request| request.credit.is_some() && request.is_accepted_one_way())
    }

    pub(crate) fn is_empty(&self) -> bool {
        let state = self.lock();
        state.small.is_empty() && state.large.is_empty()
    }
}

impl QueuedRequest {
    /// Returns `true` for a one-way request whose sender takes it as sent.
    pub(crate) fn is_accepted_one_way(&self) -> bool {
        self.ticket.is_none() && !self.handoff.as_ref().is_some_and(OneWayHandoff::is_given_up)
    }

    /// Returns `true` if the request is not to be sent any more. A call is then ended by the pending table.
    fn has_expired(&self, now: Instant) -> bool {
        self.deadline <= now && self.credit.is_none()
    }

    /// The envelope to send. `None` if it has expired or its one-way sender has given up. The outbox must still be locked, so that a
    /// stop finds a one-way request either there or at the link.
    fn into_outgoing(self, link: &Link, now: Instant) -> Option<Box<Envelope>> {
        if self.has_expired(now) || !self.handoff.is_none_or(OneWayHandoff::take) {
            return None;
        }
        if Credit::is_needed_by(&self.envelope) {
            link.keep_credit(self.credit);
        }
        let mut envelope = self.envelope;
        // Rounded up, so that the caller's own deadline expires first.
        envelope.timeout_ms = ceil_millis(self.deadline.saturating_duration_since(now));
        Some(envelope)
    }
}

impl OutboxState {
    /// The position of the next request of this size class to be pushed.
    pub(crate) fn next_position(&self, size: SizeClass) -> OutboxPosition {
        let queue = if size == SizeClass::Small { &self.small } else { &self.large };
        OutboxPosition { size, number: queue.next_number() }
    }

    /// Appends a request and wakes the link. Its quota must have been acquired before.
    pub(crate) fn push(&mut self, mut request: QueuedRequest) {
        match request.cost.size {
            SizeClass::Small => self.small.push(request),
            SizeClass::Large => {
                self.add_large(actor_hash(&request.envelope));
                request.after_small = self.small.next_number();
                self.large.push(request);
            }
        }
        if let Some(link) = &self.link {
            link.request_wake();
        }
    }

    pub(crate) fn link(&self) -> Option<&Arc<Link>> {
        self.link.as_ref()
    }

    pub(crate) fn is_attached_to(&self, link: &Arc<Link>) -> bool {
        self.link.as_ref().is_some_and(|attached| Arc::ptr_eq(attached, link))
    }
}
