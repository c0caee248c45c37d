//! A received request. It is answered exactly once: by a reply, by a failure, or by being dropped, which is a failure
//! too.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::requests::admission::Admission;
use crate::requests::answers_in_parts::{PartSender, PartsTable};
use crate::requests::call_chain::{MethodRun, Turn};
use crate::requests::credit::Credit;
use crate::requests::early_answer::EarlyAnswer;
use crate::requests::handler::Handler;
use crate::requests::responder::{FailureReporter, ReplyRoute, Responder, dropped_error};
use crate::requests::stand_in::StandIn;
use crate::types::argument_checks::MAX_TIMEOUT;
use crate::types::envelope::{Envelope, Text};
use crate::types::error::{Delivered, Error, ErrorKind, Result};
use crate::types::metadata::Metadata;
use crate::types::names::SiloId;
use crate::types::parts_messages::WANTS_PARTS;
use crate::types::shaped;

/// A received request.
///
/// Answer it with [`reply`](Self::reply) or [`fail`](Self::fail), from any thread, now or later. If it is dropped
/// unanswered, the caller gets `HANDLER_FAILED`.
pub struct Request(Box<RequestState>);

/// Boxed, because a request is moved a dozen times on the way to its handler.
struct RequestState {
    envelope: Box<Envelope>,
    extras: Option<Box<Extras>>,
    deadline: Instant,
    reply_route: ReplyRoute,
    /// True if the caller waits for a response.
    awaited: bool,
    /// True if the right to respond was taken; see [`Responder`].
    responder_taken: bool,
    /// True if the handler has responded through this object or, for a one-way request, tried to.
    answered: bool,
    /// True while the request waits for its handler.
    queued: bool,
    /// True once the method has returned, although the answer may come later.
    has_returned: bool,
    /// True if the handler writes shapes, and the caller has sent none, so that it would not expect one.
    hides_shapes: bool,
    /// Set while an actor's method handles the request.
    method_run: Option<Arc<MethodRun>>,
    /// True if a callback for abandonment was registered.
    watched: AtomicBool,
    /// Set once the request is admitted, until it is answered or dropped.
    admission: Option<Admission>,
}

/// What most requests lack.
#[derive(Default)]
struct Extras {
    /// The caller, if another silo forwarded the request.
    origin: Option<SiloId>,
    /// Of a one-way request, until its admission takes it.
    credit: Option<Credit>,
}

// 120 bytes is the largest block that glibc frees without merging it with its neighbours.
const _: () = assert!(size_of::<RequestState>() <= 120);

impl Request {
    /// Creates a request. `awaited` is false if no response may be sent.
    #[inline]
    pub(crate) fn new(
        envelope: Box<Envelope>,
        deadline: Instant,
        reply_route: ReplyRoute,
        awaited: bool,
    ) -> Self {
        Self(Box::new(RequestState {
            envelope,
            extras: None,
            deadline,
            reply_route,
            awaited,
            responder_taken: !awaited,
            answered: false,
            queued: false,
            has_returned: false,
            hides_shapes: false,
            method_run: None,
            watched: AtomicBool::new(false),
            admission: None,
        }))
    }

    /// Sets the caller of a forwarded request.
    pub(crate) fn with_origin(mut self, origin: SiloId) -> Self {
        self.0.extras.get_or_insert_default().origin = Some(origin);
        self
    }

    fn origin(&self) -> Option<&SiloId> {
        self.0.extras.as_ref()?.origin.as_ref()
    }

    /// Adds the credit of a one-way request, which returns to its sender when the request ends.
    pub(crate) fn with_credit(mut self, credit: Option<Credit>) -> Self {
        if credit.is_some() {
            self.0.extras.get_or_insert_default().credit = credit;
        }
        self
    }

    #[inline]
    pub(crate) fn take_credit(&mut self) -> Option<Credit> {
        let own = self.0.extras.as_mut().and_then(|extras| extras.credit.take());
        own.or_else(|| self.0.admission.as_mut()?.take_credit())
    }

    /// Keeps a shape from whichever of handler and caller does not read it.
    #[inline]
    pub(crate) fn settle_shapes(&mut self, handler_reads_them: bool) {
        if handler_reads_them {
            self.0.hides_shapes = shaped::split(self.payload()).0.is_none();
        } else {
            self.0.envelope.take_shape();
        }
    }

    /// Removes the shape from the arguments of a typed actor.
    pub(crate) fn drop_shape(&mut self) {
        self.0.envelope.payload = shaped::into_data(std::mem::take(&mut self.0.envelope.payload));
    }

    /// Lets the handler answer in parts, if the caller reads them. The call's deadline applies only to the first part.
    pub(crate) fn accept_parts(&mut self, table: &Arc<PartsTable>, is_typed: bool) {
        let Some(encoding) = self.0.envelope.encoding.strip_suffix(WANTS_PARTS).filter(|_| self.0.awaited)
        else {
            return;
        };
        self.0.envelope.encoding = encoding.into();
        let (first, deadline) = (self.response_head(), self.0.deadline);
        let answer = table.accept(self.0.reply_route.clone(), first, deadline, is_typed);
        self.0.reply_route = ReplyRoute::new(answer);
        self.0.deadline = deadline + MAX_TIMEOUT;
    }

    /// Undoes [`accept_parts`](Self::accept_parts), for a request that goes to another silo.
    pub(crate) fn without_parts(mut self, reply_route: ReplyRoute, deadline: Instant) -> Self {
        (self.0.reply_route, self.0.deadline) = (reply_route, deadline);
        self.0.envelope.encoding = format!("{}{WANTS_PARTS}", self.0.envelope.encoding).into();
        self
    }

    /// Returns the sender of parts, which come before the reply.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the caller waits for a single reply.
    pub fn parts(&self) -> Result<PartSender> {
        let message = || {
            let name = format!("{}.{}", self.actor_type(), self.method_name());
            Error::new(
                ErrorKind::InvalidArgument,
                format!("{name} answers in parts: the caller has to read them one by one"),
            )
        };
        self.part_sender().ok_or_else(message)
    }

    pub(crate) fn part_sender(&self) -> Option<PartSender> {
        self.0
            .reply_route
            .sink
            .clone()
            .in_parts()
            .map(|answer| PartSender { answer, hides_shapes: self.0.hides_shapes })
    }

    /// Returns a second way to answer, unless no answer is awaited.
    pub(crate) fn share_answer(&mut self) -> Option<EarlyAnswer> {
        if self.0.responder_taken {
            return None;
        }
        let (answer, route) = EarlyAnswer::new(self.0.reply_route.clone(), self.response_head());
        self.0.reply_route = route;
        Some(answer)
    }

    /// Returns a copy for the handler, which takes over the turn. Its answer goes to `receive`.
    pub(crate) fn stand_in(&mut self, receive: Box<dyn FnOnce(Result<Bytes>) + Send>) -> Self {
        let route = StandIn::before(self.0.reply_route.clone(), receive);
        let mut copy = Self::new(Envelope::clone(&self.0.envelope).into(), self.0.deadline, route, true);
        copy.0.method_run = self.0.method_run.take();
        self.origin().cloned().into_iter().fold(copy, Self::with_origin)
    }

    /// Returns the silo that forwarded the request, if any.
    pub(crate) fn forwarder(&self) -> Option<&SiloId> {
        (self.0.envelope.hop_count > 0).then(|| self.0.reply_route.sink.silo())
    }

    #[inline]
    pub(crate) fn set_admission(&mut self, mut admission: Admission, handler: &dyn Handler) {
        admission.begin_span(&mut self.0.envelope, |method| handler.may_have_method(method));
        self.0.admission = Some(admission);
    }

    /// Returns the time since the request was admitted; zero once it is answered.
    pub(crate) fn since_arrival(&self) -> Duration {
        self.0.admission.as_ref().map_or(Duration::ZERO, |admission| admission.since_arrival(Instant::now()))
    }

    /// Takes the admission, unless a responder has taken it.
    pub(crate) fn take_admission(&mut self) -> Option<Admission> {
        self.0.admission.take()
    }

    /// Returns the whole envelope.
    #[must_use]
    pub fn envelope(&self) -> &Envelope {
        &self.0.envelope
    }

    /// Returns the actor's type.
    #[must_use]
    pub fn actor_type(&self) -> &str {
        &self.0.envelope.actor_type
    }

    /// Returns the actor's id.
    #[must_use]
    pub fn actor_id(&self) -> &str {
        &self.0.envelope.actor_id
    }

    /// Returns the method name.
    #[must_use]
    pub fn method_name(&self) -> &str {
        &self.0.envelope.method_name
    }

    /// Returns the arguments.
    #[must_use]
    pub fn payload(&self) -> &Bytes {
        &self.0.envelope.payload
    }

    /// Returns the strings that the caller has sent beside the payload.
    #[must_use]
    pub fn metadata(&self) -> &Metadata {
        &self.0.envelope.metadata
    }

    /// Returns the correlation id, to be passed on with calls made by the handler.
    #[must_use]
    pub fn correlation_id(&self) -> &str {
        &self.0.envelope.correlation_id
    }

    /// Returns the W3C traceparent, to be passed on with calls made by the handler; empty if missing or invalid.
    #[must_use]
    pub fn traceparent(&self) -> &str {
        if crate::types::trace_context::is_valid(&self.0.envelope.traceparent) {
            &self.0.envelope.traceparent
        } else {
            ""
        }
    }

    /// Returns the W3C tracestate that belongs to the traceparent; empty if missing or invalid.
    #[must_use]
    pub fn tracestate(&self) -> &str {
        if crate::types::trace_context::is_valid_state(&self.0.envelope.tracestate) {
            &self.0.envelope.tracestate
        } else {
            ""
        }
    }

    /// Returns true if the request was answered. For a one-way request: if the handler has tried to answer.
    #[must_use]
    pub fn is_answered(&self) -> bool {
        self.0.answered
    }

    /// Returns the silo or client that made the request.
    #[must_use]
    pub fn caller(&self) -> &SiloId {
        self.origin().unwrap_or_else(|| self.0.reply_route.sink.silo())
    }

    /// Returns the router of the silo that has received the request.
    pub(crate) fn receiver(&self) -> Option<Arc<dyn std::any::Any + Send + Sync>> {
        self.0.reply_route.sink.metrics().router.get()?.upgrade()
    }

    /// Returns true if TLS is used and the caller has no certificate.
    pub(crate) fn is_anonymous(&self) -> bool {
        self.0.reply_route.sink.is_anonymous()
    }

    /// Returns the time at which the caller stops waiting. If the caller reads an answer in parts, this is far in the
    /// future, because the call's timeout applies only to the first part.
    #[must_use]
    pub fn deadline(&self) -> Instant {
        self.0.deadline
    }

    /// Returns the time until the deadline; zero if it has passed.
    #[must_use]
    pub fn time_left(&self) -> Duration {
        self.0.deadline.saturating_duration_since(Instant::now())
    }

    /// Returns true if the caller no longer waits: it gave up, its deadline passed, or its link is gone. Always false
    /// for one-way requests. Long-running handlers should check this now and then.
    #[must_use]
    pub fn is_abandoned(&self) -> bool {
        self.0.awaited && self.is_abandoned_by(Instant::now())
    }

    fn is_abandoned_by(&self, now: Instant) -> bool {
        let ReplyRoute { sink, token } = &self.0.reply_route;
        self.0.awaited && (self.0.deadline <= now || sink.is_abandoned(*token, &self.0.envelope.message_id))
    }

    /// Completes when the caller no longer waits. Never completes for one-way requests; completes immediately if the
    /// request was answered.
    pub async fn abandoned(&self) {
        if !self.0.awaited {
            return std::future::pending().await;
        }
        if self.0.answered {
            return;
        }
        if let Some(answer) = self.0.reply_route.sink.clone().in_parts() {
            return answer.closed().await;
        }
        let (sender, receiver) = oneshot::channel();
        self.0.watched.store(true, Ordering::Relaxed);
        let then = move || {
            let _ = sender.send(());
        };
        self.0.reply_route.sink.on_abandoned(
            self.0.reply_route.token,
            &self.0.envelope.message_id,
            Box::new(then),
        );
        // An error means that the request was answered through its `Responder`; either way, the wait is over.
        tokio::select! {
            _ = receiver => {}
            () = tokio::time::sleep_until(self.0.deadline) => {}
        }
    }

    /// Replaces the method and the arguments, for a request that wraps another call.
    pub(crate) fn redirect(&mut self, method: Text, payload: Bytes, encoding: Text) {
        (self.0.envelope.method_name, self.0.envelope.payload, self.0.envelope.encoding) =
            (method, payload, encoding);
    }

    /// Sets the number of the actor's turn that handles the request.
    pub(crate) fn set_turn(&mut self, turn: u64) {
        self.0.has_returned = false;
        if let (0, Some(admission)) = (turn, &mut self.0.admission) {
            admission.set_interleaved();
        }
        self.0.method_run = Some(MethodRun::new(turn));
    }

    /// Records that the method has returned: later calls in its context are in no chain.
    pub(crate) fn end_turn(&mut self) {
        self.0.has_returned = true;
        if let Some(run) = self.0.method_run.take() {
            run.end();
        }
    }

    pub(crate) fn has_returned(&self) -> bool {
        self.0.has_returned
    }

    pub(crate) fn method_run(&self) -> Option<&Arc<MethodRun>> {
        self.0.method_run.as_ref()
    }

    /// Returns the actor's turn that handles the request, until it is answered.
    pub(crate) fn turn(&self) -> Option<Turn> {
        let number = self.0.method_run.as_ref()?.turn();
        (number > 0 && !self.0.answered).then(|| Turn {
            actor_type: self.0.envelope.actor_type.clone(),
            actor_id: self.0.envelope.actor_id.clone(),
            number,
        })
    }

    /// Marks the request as queued for its handler. If it is dropped in this state, the caller learns that it was not
    /// delivered.
    pub(crate) fn set_queued(&mut self) {
        self.0.queued = true;
    }

    /// Records that the handler gets the request. If the caller no longer waits, refuses it with `TIMEOUT` instead and
    /// returns false. To be called right before the handler, because the request may have been queued for a long time.
    pub(crate) fn start(&mut self, now: Instant) -> bool {
        let is_awaited = self.dequeue(now);
        if let Some(admission) = self.0.admission.as_mut().filter(|_| is_awaited) {
            admission.start(now);
        }
        is_awaited
    }

    /// Like [`start`](Self::start), but does not record a start. For a request that moves to another queue.
    #[inline]
    pub(crate) fn dequeue(&mut self, now: Instant) -> bool {
        if !self.is_abandoned_by(now) {
            self.0.queued = false;
            return true;
        }
        let message = "the caller gave up, or its deadline passed, before the handler got the request";
        self.refuse_in_place(Error::new(ErrorKind::Timeout, message).with_delivered(Delivered::No));
        false
    }

    /// Returns the version of the view that the sender used to choose this silo. Each silo numbers its own views.
    #[must_use]
    pub fn view_version(&self) -> u64 {
        self.0.envelope.view_version
    }

    /// Returns true if the caller expects no response.
    #[must_use]
    pub fn is_one_way(&self) -> bool {
        self.0.envelope.one_way
    }

    /// Replies; the payload may be empty. Does nothing for a one-way request.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the request was answered before. `PAYLOAD_TOO_LARGE`, which the caller gets too.
    pub fn reply(&mut self, payload: impl Into<Bytes>) -> Result<()> {
        let payload = payload.into();
        self.answer(Ok(if self.0.hides_shapes { shaped::into_data(payload) } else { payload }))
    }

    /// Fails the call with `HANDLER_FAILED` and this message. For a one-way request, it is logged and counted instead.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the request was answered before.
    pub fn fail(&mut self, message: impl Into<String>) -> Result<()> {
        self.answer(Err(Error::new(ErrorKind::HandlerFailed, message)))
    }

    /// Answers with any error, for a request that is not handled. For a one-way request, the error is logged and
    /// counted instead.
    pub fn refuse(mut self, error: Error) {
        self.refuse_in_place(error);
    }

    pub(crate) fn refuse_in_place(&mut self, error: Error) {
        let _ = self.answer(Err(error));
    }

    /// Returns the request to the silo or client that made it, because this silo does not own the actor. The request
    /// must not have had any effect. Until the deadline, the caller resends it to the actor's owner in the caller's
    /// newest view. One-way requests and requests from plain gRPC peers are forwarded to the owner instead.
    ///
    /// Has no effect in an async handler, whose result is always the answer. Use
    /// [`SiloBuilder::raw_handler`](crate::SiloBuilder::raw_handler).
    pub fn give_back(self) {
        let message = format!("{}/{} is not here", self.actor_type(), self.actor_id());
        self.give_back_with(Error::new(ErrorKind::NotOwner, message));
    }

    pub(crate) fn give_back_with(self, error: Error) {
        if self.0.responder_taken && !self.is_one_way() {
            return;
        }
        self.0.reply_route.sink.clone().give_back(self, error);
    }

    /// Ends the request without an answer, and undoes its admission.
    pub(crate) fn withdraw(&mut self) {
        self.0.responder_taken = true;
        self.0.answered = true;
        if let Some(admission) = self.0.admission.take() {
            admission.undo();
        }
    }

    /// Converts an unanswered request into the response that returns it to its caller.
    pub(crate) fn into_returned(mut self, error: &Error) -> (u64, Box<Envelope>) {
        self.withdraw();
        self.0.envelope.give_back(error);
        (self.0.reply_route.token, std::mem::take(&mut self.0.envelope))
    }

    /// Takes the right to respond, after which the request itself cannot be answered.
    #[inline]
    pub(crate) fn take_responder(&mut self) -> Option<Responder> {
        if std::mem::replace(&mut self.0.responder_taken, true) {
            return None;
        }
        let (reply_route, head) = (self.0.reply_route.clone(), self.response_head());
        Some(Responder::new(reply_route, head, self.0.admission.take()))
    }

    /// Returns the way to report the failure of a one-way request after the request itself is gone.
    pub(crate) fn failure_reporter(&self) -> FailureReporter {
        FailureReporter::new(&self.0.reply_route, &self.0.envelope)
    }

    /// Creates the response without its payload.
    #[inline]
    fn response_head(&self) -> Box<Envelope> {
        let request = &self.0.envelope;
        let mut head = Box::<Envelope>::default();
        head.message_id.clone_from(&request.message_id);
        head.correlation_id.clone_from(&request.correlation_id);
        if self.0.reply_route.sink.repeats_names() {
            head.actor_type.clone_from(&request.actor_type);
            head.actor_id.clone_from(&request.actor_id);
            head.method_name.clone_from(&request.method_name);
        }
        head
    }

    /// Splits the request for forwarding into its envelope and the right to respond.
    pub(crate) fn into_parts(mut self) -> (Box<Envelope>, Option<Responder>) {
        let responder = self.take_responder();
        (std::mem::take(&mut self.0.envelope), responder)
    }

    fn answer(&mut self, result: Result<Bytes>) -> Result<()> {
        if self.0.envelope.one_way {
            if !std::mem::replace(&mut self.0.answered, true)
                && let Err(error) = &result
            {
                self.failure_reporter().report(error);
            }
            if let Some(admission) = self.0.admission.take() {
                admission.end(result.as_ref().err());
            }
            drop(self.take_credit());
            return Ok(());
        }
        match self.take_responder() {
            Some(responder) => {
                self.0.answered = true;
                responder.respond(result)
            }
            None => {
                Err(Error::invalid("request", self.0.envelope.message_id.as_str(), "was answered before"))
            }
        }
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        // A handler need not answer a one-way request, so that is lost only if no handler got it.
        if !self.0.responder_taken || (self.0.queued && self.is_one_way()) {
            let error = if self.0.queued { crate::types::error::not_running() } else { dropped_error() };
            let _ = self.answer(Err(error));
        }
        if *self.0.watched.get_mut() {
            self.0.reply_route.sink.unwatch(&self.0.envelope.message_id);
        }
    }
}

impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Request")
            .field("actor_type", &self.actor_type())
            .field("actor_id", &self.actor_id())
            .field("method_name", &self.method_name())
            .field("payload_len", &self.payload().len())
            .field("caller", self.caller())
            .finish_non_exhaustive()
    }
}
