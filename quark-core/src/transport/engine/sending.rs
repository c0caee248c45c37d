//! Sends requests: reserves capacity, queues them in the peer's outbox and adds their calls to the pending table.

use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard};

use smallvec::SmallVec;
use tokio::sync::SemaphorePermit;
use tokio::time::Instant;

use super::Engine;
use crate::requests::handler_limits::Permit;
use crate::transport::call_result::Completion;
use crate::transport::call_table::Ticket;
use crate::transport::one_way_handoff::OneWayHandoff;
use crate::transport::outbox::OutboxState;
use crate::transport::outbox_capacity::{Cost, QuotaWaiter};
use crate::transport::peer::Peer;
use crate::transport::permanent_errors::is_permanent;
use crate::types::envelope_pool::PooledEnvelope;
use crate::types::error::{Error, ErrorKind, Result, not_running};

/// The maximum number of calls sent as one batch; small enough to keep their temporary data on the stack.
pub(crate) const MAX_SEND_BATCH: usize = 64;

/// A request to send. One-way requests have no completion.
pub(crate) struct Dispatch {
    pub(crate) envelope: PooledEnvelope,
    pub(crate) deadline: Instant,
    pub(crate) completion: Option<Completion>,
    /// Set for a one-way request whose sender waits until a link takes it.
    pub(crate) handoff: Option<OneWayHandoff>,
}

impl Dispatch {
    /// Creates a call, or a one-way request whose sender does not wait.
    pub(crate) fn new(envelope: PooledEnvelope, deadline: Instant, completion: Option<Completion>) -> Self {
        Self { envelope, deadline, completion, handoff: None }
    }

    /// Records a failed send in the call's span and metrics, and returns the error for the waiting caller.
    pub(crate) fn refuse((dispatch, error): (Self, Error)) -> Error {
        if let Some(completion) = dispatch.completion {
            completion.refuse(&error);
        }
        error
    }

    /// Ends the call with an error; it was never sent.
    pub(crate) fn fail(self, error: Error) {
        if let Some(completion) = self.completion {
            completion.complete(Err(error));
        }
    }
}

/// The costs of one batch.
pub(crate) type Costs = SmallVec<[Cost; MAX_SEND_BATCH]>;

/// Reserved capacity for one request: in the outbox and, for a call, in the pending table.
pub(crate) struct Reservation<'a> {
    outbox_permit: SemaphorePermit<'a>,
    call_permit: Option<SemaphorePermit<'a>>,
    /// Held until the request is queued, so that later requests cannot overtake it.
    _front_permit: SemaphorePermit<'a>,
    waiter: QuotaWaiter<'a>,
}

impl Engine {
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
        let mut tickets = SmallVec::<[Ticket; MAX_SEND_BATCH]>::new();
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
            Err(_) => Err(no_link_error(peer)),
        }
    }

    /// The error for a one-way request that found no link.
    pub(crate) fn not_sent(&self, peer: &Peer) -> Error {
        match peer.outbox.link_error().filter(is_permanent) {
            _ if !self.is_running() => not_running(),
            Some(error) => error,
            None => no_link_error(peer),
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
    pub(super) fn after_push(
        &self,
        peer: &Arc<Peer>,
        outbox: MutexGuard<'_, OutboxState>,
        tickets: &[Ticket],
    ) {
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

    fn request_link(&self, peer: &Arc<Peer>) {
        if !peer.has_address_or_link() {
            peer.outbox.set_link_error(Some(Error::new(ErrorKind::Unreachable, "its endpoint is not known")));
        }
        peer.notify();
    }
}

/// The error for a call that was not queued before its deadline.
fn no_capacity_error(peer: &Peer) -> Error {
    if peer.outbox.has_link() {
        Error::new(
            ErrorKind::Overloaded,
            format!("the queue to silo {} was full until the deadline", peer.id),
        )
    } else {
        no_link_error(peer)
    }
}

fn no_link_error(peer: &Peer) -> Error {
    let reason = peer.outbox.link_error().map(|error| format!(": {}", error.message())).unwrap_or_default();
    Error::new(ErrorKind::Unreachable, format!("no link to silo {} before the deadline{reason}", peer.id))
}
