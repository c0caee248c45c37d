//! Routes received requests: this silo handles them, forwards them to the actor's owner, or returns them. The caller
//! resends a returned request after the delay in `transport::engine::returned_request_delay`.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use tokio::time::Instant;

use super::peer_lookup::Routes;
use super::router::{Destination, Router};
use crate::membership::View;
use crate::requests::handler_table::HandlerTable;
use crate::requests::request::Request;
use crate::silo_info::SiloStatus;
use crate::transport::{Dispatch, Peer, QueuedRequest, Recipient, RequestReceiver};
use crate::types::error::{Error, ErrorKind};
use crate::types::names::{INTERNAL_PREFIX, SiloId};

impl Router {
    fn admit(&self, request: Request) {
        self.admit_with(&self.inbox.handlers(), request, Instant::now());
    }

    fn admit_with(&self, handlers: &Option<Arc<HandlerTable>>, request: Request, now: Instant) {
        if let Err((request, error)) = self.inbox.admit_with(handlers, request, now) {
            self.engine.refuse(request, error);
        }
    }

    /// Passes a received request to a handler, forwards it, or refuses it, according to the view.
    fn route_received(
        &self,
        routes: &Routes,
        handlers: &Option<Arc<HandlerTable>>,
        may_own: bool,
        now: Instant,
        request: Request,
    ) {
        let (actor_type, actor_id) = (request.actor_type(), request.actor_id());
        if let Err(error) = crate::types::names::check_actor(actor_type, actor_id) {
            return self.engine.refuse(request, error);
        }
        let anywhere = request.envelope().anywhere || !self.placements.is_by_ring(actor_type);
        // For a type that this silo runs as actors, only Quark's own requests may skip the ownership check.
        let is_internal = request.method_name().starts_with(INTERNAL_PREFIX);
        let anywhere = anywhere && (is_internal || !self.actors.iter().any(|run| run == actor_type));
        if anywhere && (is_internal || !routes.is_joining) {
            return self.admit_with(handlers, request, now);
        }
        if !may_own {
            return self.engine.refuse(request, self.isolated());
        }
        let view = &routes.view;
        let owner = view.owner(actor_type, actor_id);
        let ours = owner.map_or(!routes.is_joining, |owner| owner == self.engine.local());
        let is_forwarded = request.envelope().hop_count > 0;
        // If the owner according to this view forwarded the request, it is leaving or has a later view, so the request
        // is accepted.
        let handed_over = is_forwarded && owner == request.forwarder();
        if ours || handed_over || (is_forwarded && self.leaving.load(Ordering::Acquire)) {
            return self.admit_with(handlers, request, now);
        }
        match owner.and_then(|owner| routes.peer(&self.engine, owner.as_str())) {
            Some(owner) if !is_forwarded => self.forward(request, owner),
            _ => {
                let refusal = self.not_owner(&request, view);
                request.give_back_with(refusal);
            }
        }
    }

    fn not_owner(&self, request: &Request, view: &View) -> Error {
        let message = format!(
            "silo {} does not own {}/{} by its view {}",
            self.engine.local(),
            request.actor_type(),
            request.actor_id(),
            view.version()
        );
        Error::new(ErrorKind::NotOwner, message).with_view_version(view.version())
    }

    fn resend_one(&self, mut request: QueuedRequest) {
        match self.destination(&self.routes.load(), &mut request.envelope) {
            Ok(Destination::Remote(peer)) => self.engine.resend(peer, request),
            Ok(Destination::Local) => {
                if let Some(request) = self.engine.local_request_from(request) {
                    self.admit(request);
                }
            }
            Err(error) => self.engine.refuse_queued(request, error),
        }
    }

    /// Forwards a request that has already reached a handler to `silo`, or returns it to its caller if `silo` is not in
    /// the view.
    pub(crate) fn forward_admitted(&self, mut request: Request, silo: &str) {
        let routes = self.routes.load();
        let Some(peer) = routes.peer(&self.engine, silo) else { return request.give_back() };
        if let Some(admission) = request.take_admission() {
            admission.undo();
        }
        self.forward(request, peer);
    }

    /// Forwards a request to the actor's owner, once and without retries.
    fn forward(&self, request: Request, owner: &Arc<Peer>) {
        let (deadline, caller) = (request.deadline(), request.caller().clone());
        let (mut envelope, responder) = request.into_parts();
        // Otherwise this silo would appear as the caller.
        if envelope.origin.is_empty() {
            envelope.origin = caller.as_str().into();
        }
        envelope.hop_count += 1;
        envelope.view_version = self.routes.load().view.version();
        // The forwarded request gets a new message id from this silo; `responder` keeps the caller's.
        envelope.message_id.clear();
        let (ticket, abandoned) = (Arc::new(OnceLock::new()), Arc::new(AtomicBool::new(false)));
        let completion = responder.map(|responder| {
            let (ticket, abandoned) = (ticket.clone(), abandoned.clone());
            let calls = self.engine.calls().clone();
            responder.on_abandoned(Box::new(move || {
                abandoned.store(true, Ordering::SeqCst);
                if let Some(ticket) = ticket.get() {
                    calls.cancel(*ticket);
                }
            }));
            Recipient::Response(Box::new(move |response| responder.pass_back(response))).into()
        });
        match self.engine.try_send(owner, Dispatch::new(envelope, deadline, completion)) {
            Ok(None) => {}
            Ok(Some(sent)) => {
                let _ = ticket.set(sent);
                // The caller may have given up before the ticket was set.
                if abandoned.load(Ordering::SeqCst) {
                    self.engine.calls().cancel(sent);
                }
            }
            Err(dispatch) if dispatch.envelope.one_way => {
                self.engine.counters().one_way_refused.fetch_add(1, Ordering::Relaxed);
            }
            Err(dispatch) => dispatch
                .fail(Error::new(ErrorKind::Overloaded, format!("the queue to silo {} is full", owner.id))),
        }
    }
}

impl RequestReceiver for Router {
    fn receive(&self, requests: &mut Vec<Request>) {
        let (routes, handlers, may_own) =
            (self.routes.load(), self.inbox.handlers(), self.membership.may_serve());
        let now = Instant::now();
        requests.drain(..).for_each(|request| self.route_received(&routes, &handlers, may_own, now, request));
    }

    fn link_lost(&self, peer: &SiloId) {
        if let Some(info) = self.view().silo(peer.as_str()) {
            self.membership.suspect(info);
        }
    }

    /// Requests for `peer` wait for a view that shows it as leaving. `suspect` makes clients fetch that view at once.
    fn peer_leaves(&self, peer: &SiloId) {
        if let Some(info) = self.view().silo(peer.as_str())
            && info.status != SiloStatus::ShuttingDown
        {
            self.membership.suspect(info);
        }
    }

    fn can_resend(&self) -> bool {
        true
    }

    /// Forwards a request whose caller cannot send it again. One-way requests may be forwarded several times.
    fn forward_returned(&self, mut request: Request) {
        if let Some(admission) = request.take_admission() {
            admission.undo();
        }
        const MAX_HOPS: u32 = 8;
        let hops = if request.is_one_way() { MAX_HOPS } else { 1 };
        let routes = self.routes.load();
        let owner = routes.view.owner(request.actor_type(), request.actor_id());
        let owner = owner.filter(|owner| *owner != self.engine.local());
        let owner = owner.and_then(|owner| routes.peer(&self.engine, owner.as_str()));
        match owner {
            Some(owner) if request.envelope().hop_count < hops => self.forward(request, owner),
            _ => {
                let refusal = self.not_owner(&request, &routes.view);
                self.engine.refuse(request, refusal);
            }
        }
    }

    /// Routes unsent requests again, to the current owners of their actors.
    fn resend(&self, requests: Vec<QueuedRequest>) {
        for request in requests {
            match (self.placements.policy(&request.envelope.actor_type), self.this.upgrade()) {
                (Some(policy), Some(router)) => {
                    policy.ask_again(Box::new(move || router.resend_one(request)));
                }
                _ => self.resend_one(request),
            }
        }
    }
}
