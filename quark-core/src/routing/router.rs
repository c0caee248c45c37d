//! The router: decides where each request goes, by the current view and the placement policy of the actor's type.
//!
//! The program's requests go to the local inbox or to the link of the actor's owner. The router sets their deadlines;
//! the pending table enforces them. Received requests are handled, forwarded to the owner, or returned to their caller.
//! While the silo checks its membership, requests for its own actors are [held](super::held_requests).

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use futures_util::future::{maybe_done, poll_immediate};
use smallvec::SmallVec;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use super::callback_calls::{CallProgress, ResultCallback};
use super::explanation::Explanation;
use super::forwarding::{OneWayForwards, Owners, forward_call};
use super::held_requests::HeldRequests;
use super::keyed_calls::key_for_handler;
use super::ownership::{OwnershipWatch, OwnershipWatches, ServingState, resolve_ring_type};
use super::peer_lookup::Routes;
use super::placement::{Placements, check_not_in_policy};
use super::step_keys::StepKeys;
use super::vacancies::Vacancies;
use crate::membership::{Membership, MembershipEvent, View};
use crate::metrics::Stopwatch;
use crate::requests::fallback;
use crate::requests::handler::BoxFuture;
use crate::requests::handler_table::HandlerTable;
use crate::requests::inbox::Inbox;
use crate::requests::local_request::NoCaller;
use crate::requests::request::Request;
use crate::ring::{HashRing, hash_actor};
use crate::silo_info::SiloStatus;
use crate::transport::{
    Completion, Dispatch, Endings, Engine, Front, MAX_SEND_BATCH, OneWayHandoff, Peer, PendingCall,
    QueuedRequest, Recipient, RequestReceiver, SharedCompletion, Ticket, begin_call_span, prepare_request,
};
use crate::types::argument_checks::MAX_TIMEOUT;
use crate::types::call_key::CallKey;
use crate::types::envelope::Envelope;
use crate::types::error::{Error, ErrorKind, Result};
use crate::types::health::Health;
use crate::types::names::{INTERNAL_PREFIX, SiloId, check_actor};

/// Maximum time that [`Router::change`] waits until routing reflects the change.
const VIEW_UPDATE_LIMIT: Duration = Duration::from_secs(1);
/// The lease and the view both decide when held requests may go on, and the wait is rare, so they are polled.
const HELD_POLL: Duration = Duration::from_millis(5);

/// The router of one silo or client.
pub(crate) struct Router {
    this: Weak<Self>,
    engine: Arc<Engine>,
    membership: Arc<Membership>,
    routes: ArcSwap<Routes>,
    /// The view that routing uses. It follows that of the membership.
    followed: watch::Sender<Arc<View>>,
    placements: Placements,
    inbox: Inbox,
    leaving: AtomicBool,
    /// The actor types that this silo declares; `None` if it serves all.
    declared_types: Option<Box<[String]>>,
    /// The types that this silo runs as actors.
    actors: Box<[String]>,
    watches: OwnershipWatches,
    one_way_forwards: Arc<OneWayForwards>,
    held: HeldRequests,
    step_keys: Arc<StepKeys>,
    /// What the handlers of this silo share, one value of each type.
    host_data: std::sync::Mutex<Vec<Arc<dyn std::any::Any + Send + Sync>>>,
}

/// The destination of a call.
enum Destination<'a> {
    Local,
    Remote(&'a Arc<Peer>),
}

/// Whether this silo may act as the owner of actors.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MayOwn {
    Yes,
    No,
    /// It is checking its membership, or has not yet passed on the requests that have waited for that.
    Later,
}

/// The state of a call after the first attempt to send it.
enum CallStart<'a> {
    Sent(Option<Ticket>),
    /// The outbox is full. Boxed, because this future is several times as large as the rest of a call.
    WaitsForCapacity(BoxFuture<'a, Result<Option<Ticket>>>),
}

/// Returns true if only the fallback handler of this silo could get a request that such a handler must not get.
#[inline]
fn is_barred(view: &View, silo: &SiloId, request: &Envelope) -> bool {
    !fallback::is_plain(request) && view.silo(silo.as_str()).is_some_and(|silo| fallback::bars(silo, request))
}

/// Returns the owner on the ring, if it may get this request.
#[inline]
fn owner_for<'a>(view: &'a View, request: &Envelope) -> Option<&'a SiloId> {
    view.owner(&request.actor_type, &request.actor_id).filter(|owner| !is_barred(view, owner, request))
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
        let view = membership.view();
        let routes = ArcSwap::from_pointee(Routes::new(view.clone(), engine.local(), Vacancies::default()));
        Arc::new_cyclic(|this: &Weak<Self>| Self {
            this: this.clone(),
            host_data: std::sync::Mutex::default(),
            one_way_forwards: OneWayForwards::new(engine.clone(), this.clone()),
            held: HeldRequests::new(inbox.capacity()),
            engine,
            membership,
            routes,
            followed: watch::Sender::new(view),
            placements,
            inbox,
            leaving: AtomicBool::new(false),
            declared_types: declared_types.map(Vec::into_boxed_slice),
            actors: actors.into(),
            step_keys: Arc::default(),
            watches: OwnershipWatches::default(),
        })
    }

    pub(crate) fn host_data<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        let mut all = self.host_data.lock().expect("no panic while locked");
        all.iter().find_map(|data| data.clone().downcast().ok()).unwrap_or_else(|| {
            let new = Arc::<T>::default();
            all.push(new.clone());
            new
        })
    }

    pub(crate) fn step_keys(&self) -> &Arc<StepKeys> {
        &self.step_keys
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
        self.routes.load().vacancies.close(&self.engine);
        self.update_ownership();
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.leaving.load(Ordering::Acquire)
    }

    /// Waits until other silos have received all one-way requests sent or forwarded to them. For a stop.
    pub(crate) async fn deliver_one_way(&self, deadline: Instant) {
        self.engine.deliver_one_way(deadline, || self.one_way_forwards.is_empty()).await;
    }

    /// Ends everything immediately, without notifying other silos.
    pub(crate) fn abort(&self) {
        self.engine.abort();
        self.routes.load().vacancies.close(&self.engine);
        self.one_way_forwards.close();
        self.held.close();
        self.membership.abort();
        self.inbox.close();
        self.update_ownership();
    }

    /// # Errors
    /// `ISOLATED` while this silo is cut off or evicted, or has failed to rule that out.
    fn check_may_own(&self) -> Result<()> {
        if self.membership.is_lease_revoked() { Err(self.isolated()) } else { Ok(()) }
    }

    fn may_own(&self) -> MayOwn {
        match self.may_own_by_lease() {
            MayOwn::Yes if self.held.is_holding() => MayOwn::Later,
            by_lease => by_lease,
        }
    }

    fn may_own_by_lease(&self) -> MayOwn {
        match self.membership.may_serve() {
            true => MayOwn::Yes,
            false if self.membership.is_lease_revoked() => MayOwn::No,
            false => MayOwn::Later,
        }
    }

    /// Passes a request of this silo itself to its inbox, or holds it.
    fn admit_local(&self, request: Request, now: Instant) -> Result<(), (Request, Error)> {
        match if request.envelope().anywhere { MayOwn::Yes } else { self.may_own() } {
            MayOwn::Yes => self.inbox.admit(request, now),
            MayOwn::No => Err((request, self.isolated())),
            MayOwn::Later => self.held.hold(request, None).map_err(|request| (request, self.isolated())),
        }
    }

    /// Routes the held requests after each check of the membership.
    pub(crate) async fn release_held_requests(self: Arc<Self>) {
        loop {
            self.held.until_holding_is(true).await;
            let (may_own, routes) = (self.may_own_by_lease(), self.routes.load_full());
            // The check may have found silos that own some of these actors now.
            if may_own == MayOwn::Later || routes.view.version() < self.membership.view().version() {
                tokio::time::sleep(HELD_POLL).await;
                continue;
            }
            for (mut request, acceptance) in self.held.take() {
                let now = Instant::now();
                let is_wanted = match acceptance {
                    None => request.dequeue(now),
                    Some(acceptance) if may_own == MayOwn::Yes => acceptance.send(Ok(())).is_ok(),
                    Some(acceptance) => {
                        let _ = acceptance.send(Err(self.isolated()));
                        false
                    }
                };
                if is_wanted {
                    self.route_received(&routes, &self.inbox.handlers(), may_own, now, request);
                }
            }
            // Callers on other threads may refill the queue each time.
            tokio::task::consume_budget().await;
        }
    }

    pub(crate) async fn until_no_request_is_held(&self) {
        self.held.until_holding_is(false).await;
    }

    fn isolated(&self) -> Error {
        let message =
            format!("silo {} may be cut off from the cluster and serves no actors now", self.engine.local());
        Error::new(ErrorKind::Isolated, message)
    }

    fn destination<'a>(&self, routes: &'a Routes, envelope: &mut Envelope) -> Result<Destination<'a>> {
        if let Some(target) = envelope.target.clone() {
            return self.chosen_by_caller(routes, envelope, &target);
        }
        let (actor_type, actor_id) = (&envelope.actor_type, &envelope.actor_id);
        let chosen = self.placements.place(actor_type, actor_id, &routes.view, self.engine.local());
        // Only a fallback handler is left of such a type.
        let lacks_actors = envelope.to_actor && routes.vacancies.of(envelope).is_some();
        let chosen =
            chosen.and_then(|chosen| match lacks_actors || is_barred(&routes.view, &chosen, envelope) {
                true => Err(Error::new(ErrorKind::NoSilo, fallback::refusal(envelope))),
                false => Ok(chosen),
            });
        let chosen = match chosen {
            Ok(chosen) => chosen,
            Err(error) => {
                // A silo that leaves may be the one that its calls would wait for.
                let may_wait =
                    error.kind() == ErrorKind::NoSilo && !self.is_leaving() && self.engine.is_running();
                let vacancy = routes.vacancies.of(envelope).filter(|_| may_wait).map(Destination::Remote);
                return vacancy.ok_or_else(|| self.explain_waiting(error, &routes.view, actor_type));
            }
        };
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
    fn choose<'a>(&self, routes: &'a Routes, envelope: &mut Envelope) -> Result<Destination<'a>> {
        let chosen = self.destination(routes, envelope);
        chosen.inspect_err(|error| {
            let called = &self.engine.metrics().called;
            called.refused(&envelope.actor_type, &envelope.method_name, error.kind());
        })
    }

    /// Measures a call to another silo, unless it is internal to Quark.
    #[inline]
    fn measure(&self, completion: &mut Completion, envelope: &Envelope, now: Instant) {
        if !envelope.method_name.starts_with(INTERNAL_PREFIX) {
            let called = &self.engine.metrics().called;
            completion.measure(Stopwatch::begin(called, &envelope.actor_type, &envelope.method_name, now));
        }
    }

    /// Extends the message of `NO_SILO` if this silo, or one with the type, still waits for `min_silos`.
    fn explain_waiting(&self, error: Error, view: &View, actor_type: &str) -> Error {
        if error.kind() != ErrorKind::NoSilo {
            return error;
        }
        let mut joining = view.silos().filter(|silo| silo.status == SiloStatus::Joining);
        let waiting = joining.find(|silo| {
            silo.actor_types.as_ref().is_none_or(|types| types.iter().any(|name| name == actor_type))
        });
        let reason = match (self.membership.health(), waiting) {
            (Health::Degraded { part, reason, .. }, _) if part == "min_silos" => reason,
            (_, Some(silo)) => format!("silo {} waits for other silos before it serves", silo.silo_id),
            _ => return error,
        };
        Error::new(ErrorKind::NoSilo, format!("{} yet: {reason} (min_silos)", error.message()))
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
        if is_barred(&routes.view, target, envelope) {
            return Err(Error::new(ErrorKind::NoHandler, fallback::refusal(envelope)));
        }
        if target == self.engine.local() {
            return Ok(Destination::Local);
        }
        let peer = routes.peer(&self.engine, target.as_str()).map(Destination::Remote);
        peer.ok_or_else(|| Error::new(ErrorKind::NoSilo, format!("silo {target} is not in the view")))
    }

    /// Validates and completes a caller's envelope and returns its deadline.
    pub(crate) fn prepare(
        &self,
        envelope: Box<Envelope>,
        timeout: Option<Duration>,
        now: Instant,
    ) -> Result<(Box<Envelope>, Instant)> {
        self.engine.check_running()?;
        check_not_in_policy()?;
        let config = self.engine.config();
        prepare_request(envelope, timeout.unwrap_or(config.default_timeout), now, config.max_payload)
    }

    /// Sends a request and waits for the response.
    pub(crate) fn call(
        &self,
        envelope: Box<Envelope>,
        timeout: Option<Duration>,
    ) -> impl Future<Output = Result<Box<Envelope>>> {
        self.call_for(envelope, timeout, Recipient::Future)
    }

    /// The same for a call that a stop does not wait for.
    pub(crate) fn long_poll(
        &self,
        envelope: Box<Envelope>,
        timeout: Option<Duration>,
    ) -> impl Future<Output = Result<Box<Envelope>>> {
        self.call_for(envelope, timeout, Recipient::LongPoll)
    }

    async fn call_for(
        &self,
        envelope: Box<Envelope>,
        timeout: Option<Duration>,
        recipient: fn(oneshot::Sender<Result<Box<Envelope>>>) -> Recipient,
    ) -> Result<Box<Envelope>> {
        let (sender, receiver) = oneshot::channel();
        let ticket = match self.begin_call(envelope, timeout, recipient(sender))? {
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
        envelope: Box<Envelope>,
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
    fn deliver_locally(&self, dispatch: Dispatch, now: Instant) -> Result<Option<Ticket>> {
        let one_way = dispatch.completion.is_none();
        let (ticket, request) = self.engine.local_request(dispatch)?;
        let admitted = self.admit_local(request, now);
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

    /// Makes a request for a handler of this silo, which takes it from here. It has no deadline, and nobody gets its reply.
    pub(crate) fn local_request(
        &self,
        mut envelope: Envelope,
        on_error: Box<dyn Fn(Error) + Send + Sync>,
    ) -> Result<Request> {
        // It is no secret, so it is not worth a system call.
        let id = uuid::Builder::from_random_bytes(fastrand::u128(..).to_le_bytes()).into_uuid();
        envelope.message_id = id.simple().to_string().into();
        if envelope.correlation_id.is_empty() {
            envelope.correlation_id.clone_from(&envelope.message_id);
        }
        let now = Instant::now();
        let (envelope, deadline) = self.prepare(envelope.into(), Some(MAX_TIMEOUT), now)?;
        let route = NoCaller::route(self.engine.local().clone(), self.engine.metrics().clone(), on_error);
        let mut request = Request::new(envelope, deadline, route, true);
        if let Err(error) = self.inbox.admit_own(&mut request, now) {
            request.give_back();
            return Err(error);
        }
        Ok(request)
    }

    /// Sends a request and passes the result to `done`, on any thread; `done` must not block.
    pub(crate) fn call_with(
        &self,
        envelope: Box<Envelope>,
        timeout: Option<Duration>,
        done: ResultCallback,
    ) -> CallProgress {
        let done = Recipient::Callback(done).into();
        let now = Instant::now();
        match self.resolve(&self.routes.load(), now, envelope, timeout, done) {
            None => CallProgress::Ended,
            Some((Destination::Local, dispatch)) => {
                self.deliver_locally(dispatch, now).unwrap_or(None).into()
            }
            Some((Destination::Remote(peer), dispatch)) => self.send_with(peer, dispatch),
        }
    }

    /// Sends many requests, each with a key for `endings`. Requests to the same silo are sent together and keep their
    /// order.
    pub(crate) fn call_many(
        &self,
        calls: impl Iterator<Item = (usize, Box<Envelope>, Option<Duration>)>,
        endings: &Arc<dyn Endings>,
    ) {
        let mut calls = calls.peekable();
        while calls.peek().is_some() {
            let (routes, now) = (self.routes.load(), Instant::now());
            let mut remote = SmallVec::<_, MAX_SEND_BATCH>::new();
            for (key, envelope, timeout) in calls.by_ref().take(MAX_SEND_BATCH) {
                let completion = Recipient::Shared(SharedCompletion::new(endings.clone(), key)).into();
                match self.resolve(&routes, now, envelope, timeout, completion) {
                    None => {}
                    Some((Destination::Local, dispatch)) => drop(self.deliver_locally(dispatch, now)),
                    Some((Destination::Remote(peer), dispatch)) => remote.push((peer, dispatch)),
                }
            }
            // Sorting allocates, and usually all calls go to the same silo.
            if !remote.is_sorted_by_key(|(peer, _)| Arc::as_ptr(peer)) {
                remote.sort_by_key(|(peer, _)| Arc::as_ptr(peer));
            }
            let mut rest = remote.into_iter();
            while let Some(run) =
                rest.as_slice().chunk_by(|(one, _), (next, _)| Arc::ptr_eq(one, next)).next()
            {
                let (peer, count) = (run[0].0, run.len());
                let costs = self.engine.try_reserve_all(peer, run.iter().map(|(_, dispatch)| dispatch));
                let run = rest.by_ref().take(count).map(|(_, dispatch)| dispatch);
                match costs {
                    Some(costs) => self.engine.send_all(peer, run, costs),
                    None => run.for_each(|dispatch| drop(self.send_with(peer, dispatch))),
                }
            }
        }
    }

    /// Finds the destination of a call and prepares it for sending. Returns `None` if the call has already ended.
    fn resolve<'a>(
        &self,
        routes: &'a Routes,
        now: Instant,
        envelope: Box<Envelope>,
        timeout: Option<Duration>,
        mut completion: Completion,
    ) -> Option<(Destination<'a>, Dispatch)> {
        let prepared = self.prepare(envelope, timeout, now).and_then(|(mut envelope, deadline)| {
            completion.begin_span(self.engine.metrics(), &mut envelope);
            let destination = self.choose(routes, &mut envelope)?;
            Ok((destination, envelope, deadline))
        });
        match prepared {
            Ok((destination, envelope, deadline)) => {
                if let Destination::Remote(_) = destination {
                    self.measure(&mut completion, &envelope, now);
                }
                Some((destination, Dispatch::new(envelope, deadline, Some(completion))))
            }
            Err(error) => {
                completion.complete(Err(error));
                None
            }
        }
    }

    /// Sends a call with a callback, immediately or as soon as there is room.
    fn send_with(&self, peer: &Arc<Peer>, dispatch: Dispatch) -> CallProgress {
        match self.engine.try_send(peer, dispatch) {
            Ok(ticket) => ticket.into(),
            Err(dispatch) => CallProgress::wait_for_room(&self.engine, peer.clone(), dispatch),
        }
    }

    /// Sends a one-way request. Completes when it has credit, and is queued on a live link or in the local inbox.
    pub(crate) async fn notify(&self, mut envelope: Box<Envelope>, timeout: Option<Duration>) -> Result<()> {
        envelope.one_way = true;
        let now = Instant::now();
        let (mut envelope, deadline) = self.prepare(envelope, timeout, now)?;
        let span = begin_call_span(self.engine.metrics(), &mut envelope);
        let sent = self.notify_prepared(envelope, deadline).await;
        if let Some(span) = span {
            span.end(sent.as_ref().err());
        }
        sent
    }

    async fn notify_prepared(&self, mut envelope: Box<Envelope>, deadline: Instant) -> Result<()> {
        let peer = match self.choose(&self.routes.load(), &mut envelope)? {
            Destination::Local => None,
            Destination::Remote(peer) => Some(peer.clone()),
        };
        let silo = peer.as_ref().map_or(self.engine.local(), |peer| &peer.id);
        let (credit, front) = self.engine.take_credit(silo, &envelope, deadline).await?;
        let dispatch = Dispatch::one_way(envelope, deadline, credit);
        match peer {
            None if !dispatch.envelope.anywhere && self.may_own() == MayOwn::Later => {
                self.post_held(dispatch, front).await
            }
            None => self.deliver_locally(dispatch, Instant::now()).map(drop),
            Some(peer) => self.post(&peer, dispatch, front).await,
        }
    }

    /// Holds a one-way request to this silo, in order with the others, and waits until the silo knows whether it may accept it.
    async fn post_held(&self, dispatch: Dispatch, front: Option<Front>) -> Result<()> {
        let (acceptance, mut accepted) = oneshot::channel();
        let deadline = dispatch.deadline;
        let (_, request) = self.engine.local_request(dispatch)?;
        self.held.hold(request, Some(acceptance)).map_err(|_| self.isolated())?;
        drop(front);
        if let Ok(result) = tokio::time::timeout_at(deadline, &mut accepted).await {
            return result.unwrap_or_else(|_| Err(crate::types::error::not_running()));
        }
        // From here on, the request is not passed on.
        accepted.close();
        accepted.try_recv().unwrap_or_else(|_| Err(self.isolated()))
    }

    /// Puts a one-way request into the outbox, in order with the others, and, if there is no live link yet, waits until
    /// a link has taken it.
    async fn post(&self, peer: &Arc<Peer>, dispatch: Dispatch, front: Option<Front>) -> Result<()> {
        let (handoff, mut sender) = OneWayHandoff::new();
        let (deadline, dispatch) = (dispatch.deadline, Dispatch { handoff: Some(handoff), ..dispatch });
        // From its first poll on, the outbox keeps the order, also with calls.
        let mut sending = std::pin::pin!(maybe_done(self.engine.send(peer, dispatch)));
        poll_immediate(&mut sending).await;
        drop(front);
        sending.as_mut().await;
        sending.take_output().expect("it is done").map_err(|(_, error)| error)?;
        if !peer.outbox.has_link() || !self.engine.is_running() {
            let _ = tokio::time::timeout_at(deadline, sender.settled()).await;
            if sender.give_up() {
                return Err(self.engine.not_sent(peer));
            }
        }
        sender.disarm();
        Ok(())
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
        may_own: MayOwn,
        now: Instant,
        request: Request,
    ) {
        let (actor_type, actor_id) = (request.actor_type(), request.actor_id());
        if let Err(error) = check_actor(actor_type, actor_id) {
            return self.engine.refuse(request, error);
        }
        if CallKey::split(&request.envelope().encoding).is_some()
            && !self.actors.iter().any(|run| run == actor_type)
        {
            // The caller's view had actors of this type. Its next attempt decides by a newer one.
            let error = Error::new(ErrorKind::NoHandler, key_for_handler(self, actor_type).message());
            return self.engine.refuse(request, error);
        }
        let anywhere = request.envelope().anywhere || !self.placements.is_by_ring(actor_type);
        // For a type that this silo runs as actors, only Quark's own requests may skip the ownership check.
        let is_internal = request.method_name().starts_with(INTERNAL_PREFIX);
        let anywhere = anywhere && (is_internal || !self.actors.iter().any(|run| run == actor_type));
        if anywhere && (is_internal || !routes.is_joining) {
            return self.admit_with(handlers, request, now);
        }
        let refuse = |request| self.engine.refuse(request, self.isolated());
        match may_own {
            MayOwn::Yes => {}
            MayOwn::No => return refuse(request),
            MayOwn::Later => return self.held.hold(request, None).unwrap_or_else(refuse),
        }
        let view = &routes.view;
        let owner = owner_for(view, request.envelope());
        let ours = owner.map_or(!routes.is_joining, |owner| owner == self.engine.local());
        let is_forwarded = request.envelope().hop_count > 0;
        // If the owner according to this view forwarded the request, it is leaving or has a later view, so the request
        // is accepted.
        let handed_over = is_forwarded && owner == request.forwarder();
        if ours || handed_over || (is_forwarded && self.leaving.load(Ordering::Acquire)) {
            return self.admit_with(handlers, request, now);
        }
        match owner.and_then(|owner| routes.peer(&self.engine, owner.as_str())) {
            _ if request.is_one_way() => self.one_way_forwards.forward(request, None, view.version()),
            Some(owner) if !is_forwarded => forward_call(&self.engine, request, owner, view.version()),
            _ => {
                let refusal = self.not_owner(request.envelope(), view);
                request.give_back_with(refusal);
            }
        }
    }

    fn not_owner(&self, request: &Envelope, view: &View) -> Error {
        let message = format!(
            "silo {} does not own {}/{} by its view {}",
            self.engine.local(),
            request.actor_type,
            request.actor_id,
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
    pub(crate) fn forward_admitted(&self, request: Request, silo: &str) {
        let routes = self.routes.load();
        let Some(peer) = routes.peer(&self.engine, silo) else { return request.give_back() };
        if request.is_one_way() {
            self.one_way_forwards.forward(request, Some(peer.id.clone()), routes.view.version());
        } else {
            forward_call(&self.engine, request, peer, routes.view.version());
        }
    }

    /// Applies a new view. Requests are routed according to it from now on, including those not sent yet.
    pub(crate) fn set_view(&self, view: Arc<View>) {
        self.engine.set_incarnation(self.membership.incarnation());
        let vacancies = self.routes.load().vacancies.next(&view, &self.engine);
        let before = self.routes.swap(Arc::new(Routes::new(view.clone(), self.engine.local(), vacancies)));
        before.vacancies.close(&self.engine);
        for event in view.events_since(&before.view) {
            if before.view.version() > 0 {
                self.engine.metrics().events.add("membership", event.to_string());
            }
            match event {
                MembershipEvent::Joined(info) | MembershipEvent::Updated(info) => {
                    self.engine.update_peer(&info);
                    if info.status == SiloStatus::ShuttingDown {
                        self.engine.reroute_outbox(info.silo_id.as_str());
                    }
                }
                MembershipEvent::Left(info) => self.engine.remove_peer(info.silo_id.as_str()),
            }
        }
        self.update_ownership();
        self.followed.send_replace(view);
    }

    /// Returns a receiver that is notified of each view once requests are routed by it.
    pub(crate) fn watch(&self) -> watch::Receiver<Arc<View>> {
        self.followed.subscribe()
    }

    /// Applies new views until the membership ends.
    pub(crate) async fn follow_views(self: Arc<Self>) {
        let mut views = self.membership.watch();
        loop {
            let view = views.borrow_and_update().clone();
            self.set_view(view);
            if views.changed().await.is_err() {
                return;
            }
        }
    }

    /// Follows changes of health until the membership ends.
    pub(crate) async fn follow_health(self: Arc<Self>) {
        let mut health = self.membership.watch_health();
        loop {
            let is_isolated = health.borrow_and_update().is_isolated();
            self.engine.set_serving(!is_isolated);
            if health.changed().await.is_err() {
                return;
            }
            self.engine.metrics().events.add("health", health.borrow().to_string());
        }
    }

    /// Changes the description that this silo publishes, then waits, for [`VIEW_UPDATE_LIMIT`] at most, until routing
    /// reflects the change.
    pub(crate) async fn change<'a, F: Future<Output = Result<()>>>(
        &'a self,
        change: impl FnOnce(&'a Membership) -> F,
    ) -> Result<()> {
        self.engine.check_running()?;
        let changed = change(&self.membership).await;
        self.catch_up().await;
        changed
    }

    /// Waits until routing uses the membership's current view. That is prompt, unless the silo stops in the meantime.
    pub(crate) async fn catch_up(&self) {
        let version = self.membership.view().version();
        let mut followed = self.watch();
        let caught_up = followed.wait_for(|followed| followed.version() >= version);
        let _ = tokio::time::timeout(VIEW_UPDATE_LIMIT, caught_up).await;
    }

    /// Returns true if this silo serves the actors it owns.
    fn serves(&self) -> bool {
        self.engine.is_running() && !self.leaving.load(Ordering::Acquire) && self.membership.may_serve()
    }

    /// Returns true if this silo is on the ring by which it routes, and serves.
    pub(crate) fn is_ready(&self) -> bool {
        let view = self.view();
        self.serves()
            && view.silo(self.engine.local().as_str()).is_some_and(|own| own.status == SiloStatus::Active)
    }

    /// Returns true if this silo owns an actor and serves it.
    pub(crate) fn owns(&self, actor_type: &str, actor_id: &str) -> Result<bool> {
        check_actor(actor_type, actor_id)?;
        let is_owner = || self.routes.load().view.owner(actor_type, actor_id) == Some(self.engine.local());
        Ok(self.serves() && is_owner())
    }

    /// Watches the ranges that this silo owns on the ring of a type.
    pub(crate) fn watch_ownership(&self, actor_type: Option<&str>) -> Result<OwnershipWatch> {
        let actor_type = resolve_ring_type(actor_type, self.declared_types.as_deref())?;
        Ok(self.watches.begin(actor_type, self.engine.local(), || self.serving_state()))
    }

    /// Updates the watches. To be called after any change that affects ownership.
    fn update_ownership(&self) {
        self.watches.update(self.engine.local(), || self.serving_state());
    }

    /// Returns true if every watch has reported the loss of everything and the host has handled it.
    pub(crate) fn is_ownership_released(&self) -> bool {
        self.watches.are_released()
    }

    fn serving_state(&self) -> ServingState {
        ServingState {
            // Read before the rest: a loss that follows is reported by the next update.
            losses: self.membership.lease_losses(),
            view: self.view(),
            serves: self.serves(),
            is_over: !self.engine.is_running(),
        }
    }

    /// Updates the watches whenever the lease changes, until the membership ends.
    pub(crate) async fn follow_lease(self: Arc<Self>) {
        let mut lease = self.membership.watch_lease();
        while lease.changed().await.is_ok() {
            self.update_ownership();
        }
    }

    /// Explains the placement of an actor according to the current view.
    pub(crate) fn explain(&self, actor_type: &str, actor_id: &str) -> Result<Explanation> {
        check_actor(actor_type, actor_id)?;
        let view = self.view();
        let is_owner = view.owner(actor_type, actor_id) == Some(self.engine.local());
        let is_by_ring = self.placements.is_by_ring(actor_type);
        Ok(Explanation::of(&view, actor_type, actor_id, is_owner && self.serves(), is_by_ring))
    }

    /// Returns this silo's share of the ring for each of its actor types; `None` stands for all types that no silo
    /// declares.
    pub(super) fn shares(&self) -> Vec<(Option<&str>, f64)> {
        if self.engine.local().is_client() {
            return Vec::new();
        }
        let serves = self.membership.may_serve() && !self.is_leaving();
        let view = self.view();
        let share = |ring: &HashRing| {
            let index = ring.silos().position(|silo| silo == self.engine.local());
            index.filter(|_| serves).and_then(|index| ring.shares().get(index).copied()).unwrap_or(0.0)
        };
        match &self.declared_types {
            None => vec![(None, share(view.general_ring()))],
            Some(types) => types.iter().map(|name| (Some(name.as_str()), share(view.ring(name)))).collect(),
        }
    }
}

impl Owners for Router {
    fn next_owner(&self, request: &Envelope, chosen: Option<&SiloId>) -> Result<Option<Arc<Peer>>> {
        let (routes, local) = (self.routes.load(), self.engine.local());
        let peer = |silo: &SiloId| routes.peer(&self.engine, silo.as_str()).cloned();
        if let Some(chosen) = chosen.and_then(peer) {
            return Ok(Some(chosen));
        }
        let (actor_type, actor_id) = (&request.actor_type, &request.actor_id);
        let owner = match owner_for(&routes.view, request) {
            // The view may not show the leave yet.
            Some(owner) if owner == local && self.is_leaving() => {
                routes.view.ring(actor_type).next_owners_at(hash_actor(actor_type, actor_id), 1).pop()
            }
            Some(owner) if owner == local => return self.check_may_own().map(|()| None),
            owner => owner,
        };
        let no_silo = || Error::new(ErrorKind::NoSilo, format!("no other silo serves {actor_type}"));
        let owner = owner.filter(|owner| !is_barred(&routes.view, owner, request));
        owner.and_then(peer).map(Some).ok_or_else(no_silo)
    }

    fn admit(&self, request: Request) {
        if let Err((request, error)) = self.admit_local(request, Instant::now()) {
            self.engine.refuse(request, error);
        }
    }
}

impl RequestReceiver for Router {
    fn receive(&self, requests: &mut Vec<Request>) {
        let (routes, handlers, may_own) = (self.routes.load(), self.inbox.handlers(), self.may_own());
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

    /// Forwards a request whose caller cannot send it again.
    fn forward_returned(&self, mut request: Request) {
        let routes = self.routes.load();
        if request.is_one_way() {
            return self.one_way_forwards.forward(request, None, routes.view.version());
        }
        if let Some(admission) = request.take_admission() {
            admission.undo();
        }
        let owner = owner_for(&routes.view, request.envelope());
        let owner = owner.filter(|owner| *owner != self.engine.local());
        let owner = owner.and_then(|owner| routes.peer(&self.engine, owner.as_str()));
        match owner {
            Some(owner) if request.envelope().hop_count == 0 => {
                forward_call(&self.engine, request, owner, routes.view.version());
            }
            _ => {
                let refusal = self.not_owner(request.envelope(), &routes.view);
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
