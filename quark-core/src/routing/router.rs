//! The router: sends the program's requests to the local inbox or to the link of the actor's owner.
//!
//! The current view and the placement policy of the actor's type determine the destination. The router sets deadlines;
//! the pending table enforces them. `forwarding` handles received requests.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use super::ownership::OwnershipWatches;
use super::peer_lookup::Routes;
use super::placement::{Placements, check_not_in_policy};
use crate::membership::{Membership, View};
use crate::metrics::Stopwatch;
use crate::requests::handler::BoxFuture;
use crate::requests::inbox::Inbox;
use crate::transport::{Completion, Dispatch, Engine, Peer, PendingCall, Recipient, Ticket};
use crate::types::envelope::Envelope;
use crate::types::envelope_pool::PooledEnvelope;
use crate::types::error::{Error, ErrorKind, Result};
use crate::types::health::Health;
use crate::types::names::{INTERNAL_PREFIX, SiloId};

/// The router of one silo or client.
pub(crate) struct Router {
    pub(super) this: Weak<Self>,
    pub(super) engine: Arc<Engine>,
    pub(super) membership: Arc<Membership>,
    pub(super) routes: ArcSwap<Routes>,
    /// The version of the view currently used for routing.
    pub(super) followed: watch::Sender<u64>,
    pub(super) placements: Placements,
    pub(super) inbox: Inbox,
    pub(super) leaving: AtomicBool,
    /// The actor types that this silo declares; `None` if it serves all.
    pub(super) declared_types: Option<Box<[String]>>,
    /// The types that this silo runs as actors.
    pub(super) actors: Box<[String]>,
    pub(super) watches: OwnershipWatches,
}

/// The destination of a call.
pub(super) enum Destination<'a> {
    Local,
    Remote(&'a Arc<Peer>),
}

/// The state of a call after the first attempt to send it.
enum CallStart<'a> {
    Sent(Option<Ticket>),
    /// The outbox is full. Boxed, because this future is several times as large as the rest of a call.
    WaitsForCapacity(BoxFuture<'a, Result<Option<Ticket>>>),
}

impl Router {
    pub(crate) fn new(
        engine: Arc<Engine>,
        membership: Arc<Membership>,
        placements: Placements,
        inbox: Inbox,
        declared_types: Option<Vec<String>>,
        actors: Vec<String>,
    ) -> Arc<Self> {
        let routes = ArcSwap::from_pointee(Routes::new(membership.view(), engine.local()));
        Arc::new_cyclic(|this| Self {
            this: this.clone(),
            engine,
            membership,
            routes,
            followed: watch::Sender::default(),
            placements,
            inbox,
            leaving: AtomicBool::new(false),
            declared_types: declared_types.map(Vec::into_boxed_slice),
            actors: actors.into(),
            watches: OwnershipWatches::default(),
        })
    }

    pub(crate) fn engine(&self) -> &Arc<Engine> {
        &self.engine
    }

    pub(crate) fn membership(&self) -> &Arc<Membership> {
        &self.membership
    }

    pub(crate) fn inbox(&self) -> &Inbox {
        &self.inbox
    }

    pub(crate) fn view(&self) -> Arc<View> {
        self.routes.load().view.clone()
    }

    /// Marks the silo as leaving: its watches report all ranges as lost, and it handles forwarded requests even for
    /// actors that it does not own.
    pub(crate) fn set_leaving(&self) {
        self.leaving.store(true, Ordering::Release);
        self.update_ownership();
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.leaving.load(Ordering::Acquire)
    }

    /// Ends everything immediately, without notifying other silos.
    pub(crate) fn abort(&self) {
        self.engine.abort();
        self.membership.abort();
        self.inbox.close();
        self.update_ownership();
    }

    /// # Errors
    /// `ISOLATED` while this silo is cut off or evicted, or cannot rule that out.
    fn check_may_own(&self) -> Result<()> {
        if self.membership.may_serve() { Ok(()) } else { Err(self.isolated()) }
    }

    pub(super) fn isolated(&self) -> Error {
        let message =
            format!("silo {} may be cut off from the cluster and serves no actors now", self.engine.local());
        Error::new(ErrorKind::Isolated, message)
    }

    pub(super) fn destination<'a>(
        &self,
        routes: &'a Routes,
        envelope: &mut Envelope,
    ) -> Result<Destination<'a>> {
        if let Some(target) = envelope.target.clone() {
            return self.chosen_by_caller(routes, envelope, &target);
        }
        let (actor_type, actor_id) = (&envelope.actor_type, &envelope.actor_id);
        let chosen = self.placements.place(actor_type, actor_id, &routes.view, self.engine.local());
        let chosen = chosen.map_err(|error| self.explain_waiting(error))?;
        envelope.view_version = routes.view.version();
        envelope.anywhere = !self.placements.is_by_ring(actor_type);
        if *chosen == *self.engine.local() {
            if !envelope.anywhere {
                self.check_may_own()?;
            }
            return Ok(Destination::Local);
        }
        match routes.peer(&self.engine, chosen.as_str()) {
            Some(peer) => Ok(Destination::Remote(peer)),
            None => Err(Error::new(
                ErrorKind::NoSilo,
                format!("silo {chosen} owns {actor_type}/{actor_id} and is not in the view"),
            )),
        }
    }

    /// Returns the destination of a call. A failure is recorded in the metrics.
    pub(super) fn choose<'a>(&self, routes: &'a Routes, envelope: &mut Envelope) -> Result<Destination<'a>> {
        let chosen = self.destination(routes, envelope);
        chosen.inspect_err(|error| {
            let called = &self.engine.metrics().called;
            called.refused(&envelope.actor_type, &envelope.method_name, error.kind());
        })
    }

    /// Measures a call to another silo, unless it is internal to Quark.
    #[inline]
    pub(super) fn measure(&self, completion: &mut Completion, envelope: &Envelope, now: Instant) {
        if !envelope.method_name.starts_with(INTERNAL_PREFIX) {
            let called = &self.engine.metrics().called;
            completion.measure(Stopwatch::begin(called, &envelope.actor_type, &envelope.method_name, now));
        }
    }

    /// Extends the message of `NO_SILO` if this silo still waits for `min_silos`.
    fn explain_waiting(&self, error: Error) -> Error {
        match self.membership.health() {
            Health::Degraded { part, reason, .. }
                if part == "min_silos" && error.kind() == ErrorKind::NoSilo =>
            {
                Error::new(ErrorKind::NoSilo, format!("{} yet: {reason}", error.message()))
            }
            _ => error,
        }
    }

    /// The destination of a request whose caller has chosen the silo, which may be leaving.
    fn chosen_by_caller<'a>(
        &self,
        routes: &'a Routes,
        envelope: &mut Envelope,
        target: &SiloId,
    ) -> Result<Destination<'a>> {
        envelope.view_version = routes.view.version();
        envelope.anywhere = true;
        if target == self.engine.local() {
            return Ok(Destination::Local);
        }
        let peer = routes.peer(&self.engine, target.as_str()).map(Destination::Remote);
        peer.ok_or_else(|| Error::new(ErrorKind::NoSilo, format!("silo {target} is not in the view")))
    }

    /// Validates and completes a caller's envelope and returns its deadline.
    pub(super) fn prepare(
        &self,
        envelope: PooledEnvelope,
        timeout: Option<Duration>,
        now: Instant,
    ) -> Result<(PooledEnvelope, Instant)> {
        self.engine.check_running()?;
        check_not_in_policy()?;
        self.engine.prepare(envelope, timeout.unwrap_or(self.engine.config().default_timeout), now)
    }

    /// Sends a request and waits for the response.
    pub(crate) async fn call(
        &self,
        envelope: PooledEnvelope,
        timeout: Option<Duration>,
    ) -> Result<PooledEnvelope> {
        let (sender, receiver) = oneshot::channel();
        let ticket = match self.begin_call(envelope, timeout, Recipient::Future(sender))? {
            CallStart::Sent(ticket) => ticket,
            CallStart::WaitsForCapacity(sending) => sending.await?,
        };
        match ticket {
            Some(ticket) => PendingCall::new(self.engine.calls(), ticket, receiver).await,
            None => receiver.await.unwrap_or_else(|_| Err(crate::types::error::not_running())),
        }
    }

    fn begin_call(
        &self,
        envelope: PooledEnvelope,
        timeout: Option<Duration>,
        recipient: Recipient,
    ) -> Result<CallStart<'_>> {
        let now = Instant::now();
        let (mut envelope, deadline) = self.prepare(envelope, timeout, now)?;
        let mut completion = Completion::from(recipient);
        completion.begin_span(self.engine.metrics(), &mut envelope);
        let routes = self.routes.load();
        let peer = match self.choose(&routes, &mut envelope) {
            Err(error) => {
                completion.refuse(&error);
                return Err(error);
            }
            Ok(Destination::Local) => {
                let dispatch = Dispatch::new(envelope, deadline, Some(completion));
                return self.deliver_locally(dispatch, now).map(CallStart::Sent);
            }
            Ok(Destination::Remote(peer)) => peer,
        };
        self.measure(&mut completion, &envelope, now);
        match self.engine.try_send(peer, Dispatch::new(envelope, deadline, Some(completion))) {
            Ok(ticket) => Ok(CallStart::Sent(ticket)),
            Err(dispatch) => {
                let peer = peer.clone();
                Ok(CallStart::WaitsForCapacity(Box::pin(async move {
                    self.engine.reserve_and_send(&peer, dispatch).await.map_err(Dispatch::refuse)
                })))
            }
        }
    }

    /// Delivers a request to this silo itself, through the same inbox but without network and protobuf.
    pub(super) fn deliver_locally(&self, dispatch: Dispatch, now: Instant) -> Result<Option<Ticket>> {
        let one_way = dispatch.completion.is_none();
        let (ticket, request) = self.engine.local_request(dispatch)?;
        let admitted = self.inbox.admit(request, now);
        if let Err((request, error)) = &admitted {
            self.engine.count_refused(request, error);
        }
        match admitted {
            Ok(()) => Ok(ticket),
            Err((request, error)) if one_way => {
                drop(request);
                Err(error)
            }
            // The caller gets the error through the completion.
            Err((request, error)) => {
                request.refuse(error);
                Ok(ticket)
            }
        }
    }
}
