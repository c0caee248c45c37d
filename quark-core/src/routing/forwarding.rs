//! Passes received requests on to another silo.
//!
//! A call is forwarded once, because its caller can send it again. Nobody sends a one-way request again, so
//! [`OneWayForwards`] keeps it until an outbox or a handler has taken it, or reports its loss.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};
use std::time::Duration;

use tokio::time::Instant;

use crate::requests::credit::Credit;
use crate::requests::request::Request;
use crate::requests::responder::Responder;
use crate::transport::{Dispatch, Engine, Peer, Recipient};
use crate::types::envelope::Envelope;
use crate::types::error::{Error, ErrorKind, Result, not_running};
use crate::types::names::SiloId;

/// The time between attempts to pass on the one-way requests that are held.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// From this many hops on, the silos may disagree about the owner, and each further hop waits for newer views.
const QUICK_HOPS: u32 = 2;
/// Ends the way of a request that every silo gives back, after about five seconds.
const MAX_HOPS: u32 = 100;

/// Splits a request into the envelope for the next silo and the right to respond.
fn next_hop(request: Request, view_version: u64) -> (Box<Envelope>, Option<Responder>) {
    let caller = request.caller().clone();
    let (mut envelope, responder) = request.into_parts();
    // Otherwise this silo would appear as the caller.
    if envelope.origin.is_empty() {
        envelope.origin = caller.as_str().into();
    }
    envelope.hop_count = envelope.hop_count.saturating_add(1);
    envelope.view_version = view_version;
    // The forwarded request gets a new message id from this silo; `responder` keeps the caller's.
    envelope.message_id.clear();
    (envelope, responder)
}

fn queue_is_full(peer: &Peer) -> Error {
    Error::new(ErrorKind::Overloaded, format!("the queue to silo {} is full", peer.id))
}

/// Forwards a request whose caller waits, once and without retries.
pub(super) fn forward_call(engine: &Engine, mut request: Request, owner: &Arc<Peer>, view_version: u64) {
    if let Some(admission) = request.take_admission() {
        admission.undo();
    }
    let deadline = request.deadline();
    let (envelope, responder) = next_hop(request, view_version);
    let (ticket, abandoned) = (Arc::new(OnceLock::new()), Arc::new(AtomicBool::new(false)));
    let completion = responder.map(|responder| {
        let (ticket, abandoned) = (ticket.clone(), abandoned.clone());
        let calls = engine.calls().clone();
        responder.on_abandoned(Box::new(move || {
            abandoned.store(true, Ordering::SeqCst);
            if let Some(ticket) = ticket.get() {
                calls.cancel(*ticket);
            }
        }));
        Recipient::Response(Box::new(move |response| responder.pass_back(response))).into()
    });
    match engine.try_send(owner, Dispatch::new(envelope, deadline, completion)) {
        Ok(None) => {}
        Ok(Some(sent)) => {
            let _ = ticket.set(sent);
            // The caller may have given up before the ticket was set.
            if abandoned.load(Ordering::SeqCst) {
                engine.calls().cancel(sent);
            }
        }
        Err(dispatch) => dispatch.fail(queue_is_full(owner)),
    }
}

/// What [`OneWayForwards`] needs from the router.
pub(super) trait Owners: Send + Sync {
    /// Returns the silo that should run a request: `chosen` while it is in the view, otherwise the actor's owner. `None`
    /// stands for this silo.
    ///
    /// # Errors
    /// The reason why no silo can run it.
    fn next_owner(&self, request: &Envelope, chosen: Option<&SiloId>) -> Result<Option<Arc<Peer>>>;
    /// Passes a request to this silo's handler.
    fn admit(&self, request: Request);
}

/// Forwards one-way requests in order. Holds them while the owner's outbox is full or the owner is in doubt.
pub(super) struct OneWayForwards {
    engine: Arc<Engine>,
    owners: Weak<dyn Owners>,
    held: Mutex<Held>,
}

#[derive(Default)]
struct Held {
    forwards: Vec<Forward>,
    /// True while the task for retries runs. All requests are held meanwhile, so that none overtakes another.
    is_retrying: bool,
}

struct Forward {
    envelope: Box<Envelope>,
    deadline: Instant,
    chosen: Option<SiloId>,
    /// Limits the held requests. Without it, the request is only a hint, and is not held.
    credit: Option<Credit>,
}

impl OneWayForwards {
    pub(super) fn new(engine: Arc<Engine>, owners: Weak<dyn Owners>) -> Arc<Self> {
        Arc::new(Self { engine, owners, held: Mutex::default() })
    }

    fn lock(&self) -> MutexGuard<'_, Held> {
        self.held.lock().expect("no panic while locked")
    }

    /// Returns true if no request is held.
    pub(super) fn is_empty(&self) -> bool {
        !self.lock().is_retrying
    }

    /// Forwards a request to `chosen`, or to its actor's owner.
    pub(super) fn forward(self: &Arc<Self>, mut request: Request, chosen: Option<SiloId>, view_version: u64) {
        let hops = request.envelope().hop_count;
        if hops >= MAX_HOPS {
            let message = format!("no silo kept the request, which was passed on {hops} times");
            return self.engine.refuse(request, Error::new(ErrorKind::NotOwner, message));
        }
        let (deadline, credit) = (request.deadline(), request.take_credit());
        request.withdraw();
        let forward = Forward { envelope: next_hop(request, view_version).0, deadline, chosen, credit };
        let may_go = hops < QUICK_HOPS && self.is_empty();
        let left = if may_go { self.attempt(forward, false, &mut Vec::new()) } else { Some(forward) };
        if let Some(forward) = left.filter(|forward| forward.credit.is_some()) {
            self.hold(forward);
        }
    }

    /// Returns the request if it has to wait. `full` lists the peers for which earlier requests wait.
    fn attempt(&self, forward: Forward, has_paused: bool, full: &mut Vec<Arc<Peer>>) -> Option<Forward> {
        let Some(owners) = self.owners.upgrade().filter(|_| self.engine.is_running()) else {
            self.engine.refuse_one_way(&forward.envelope, &not_running());
            return None;
        };
        match owners.next_owner(&forward.envelope, forward.chosen.as_ref()) {
            Ok(Some(peer)) if full.iter().any(|full| Arc::ptr_eq(full, &peer)) => return Some(forward),
            Ok(Some(peer)) => {
                let dispatch = Dispatch::one_way(forward.envelope, forward.deadline, forward.credit);
                if let Err(Dispatch { envelope, credit, .. }) = self.engine.try_send(&peer, dispatch) {
                    full.push(peer);
                    return Some(Forward { envelope, credit, ..forward });
                }
            }
            // The handler has just given the request back: it knows more than the view, or the view has changed again.
            Ok(None) if !has_paused => return Some(forward),
            Ok(None) => {
                let request = self.engine.calls().request_to_self(forward.envelope, forward.deadline, None);
                owners.admit(request.with_credit(forward.credit));
            }
            Err(error) => self.engine.refuse_one_way(&forward.envelope, &error),
        }
        None
    }

    fn hold(self: &Arc<Self>, forward: Forward) {
        let mut held = self.lock();
        held.forwards.push(forward);
        let was_retrying = std::mem::replace(&mut held.is_retrying, true);
        drop(held);
        if !self.engine.is_running() {
            self.close();
        } else if !was_retrying {
            let this = self.clone();
            self.engine.spawn(async move {
                tokio::time::sleep(RETRY_PAUSE).await;
                while this.retry() {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            });
        }
    }

    /// Tries each held request once. Returns true if some are still held.
    fn retry(&self) -> bool {
        let forwards = std::mem::take(&mut self.lock().forwards);
        // Without the lock, because a handler may give a request back at once.
        let mut full = Vec::new();
        let mut left: Vec<_> =
            forwards.into_iter().filter_map(|one| self.attempt(one, true, &mut full)).collect();
        let mut held = self.lock();
        left.append(&mut held.forwards);
        let is_retrying = !left.is_empty();
        *held = Held { forwards: left, is_retrying };
        drop(held);
        if !self.engine.is_running() {
            self.close();
        }
        is_retrying
    }

    /// Reports the held requests as lost, after the engine has stopped.
    pub(super) fn close(&self) {
        let held = std::mem::take(&mut *self.lock());
        held.forwards
            .iter()
            .for_each(|forward| self.engine.refuse_one_way(&forward.envelope, &not_running()));
    }
}
