//! Streamed replies (answers in parts): a handler sends parts before its reply, and the caller reads them as they arrive.
//!
//! The call itself is answered with the first part. The caller polls the sending silo for the rest with ordinary requests,
//! so order, limits, TLS and simulated faults apply to parts too. A slow reader applies backpressure to the sender
//! ([`OutgoingParts`]).

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::requests::handler::{BoxFuture, Handler};
use crate::requests::parts_send_buffer::{OutgoingParts, PollOutcome};
use crate::requests::request::Request;
use crate::requests::responder::{ReplyRoute, ReplySink};
use crate::telemetry::SiloMetrics;
use crate::types::envelope::Envelope;
use crate::types::error::{Error, ErrorKind, Result};
use crate::types::names::SiloId;
use crate::types::parts_messages::{PartBatch, StreamOpened, StreamRequest, decode, encode};
use crate::types::shaped;

/// The actor type of the requests below. The actor id is not used.
pub(crate) const TYPE: &str = crate::types::names::PARTS_TYPE;
/// Long poll for the next parts.
pub(crate) const NEXT: &str = "quark.next";
/// Keep-alive from the caller.
pub(crate) const ALIVE: &str = "quark.alive";
/// Closes the stream from the caller's side.
pub(crate) const CLOSE: &str = "quark.close";
/// The keep-alive interval.
pub(crate) const ALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// A stream is closed if its caller sends no request for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The answers in parts of one silo.
pub(crate) struct PartsTable {
    silo: SiloId,
    open: Mutex<BTreeMap<u64, Arc<AnswerInParts>>>,
    /// Each answer that has yet to send its first part has a clone.
    unbegun: Arc<()>,
}

impl PartsTable {
    pub(crate) fn new(silo: SiloId) -> Arc<Self> {
        Arc::new(Self { silo, open: Mutex::default(), unbegun: Arc::default() })
    }

    fn open(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<AnswerInParts>>> {
        self.open.lock().expect("no panic while locked")
    }

    fn add(&self, answer: &Arc<AnswerInParts>) {
        self.open().insert(answer.id, answer.clone());
    }

    fn remove(&self, id: u64) -> Option<Arc<AnswerInParts>> {
        self.open().remove(&id)
    }

    /// An answer is open before it has given up its count, so this looks in that order.
    async fn all_have_ended(&self) {
        while Arc::strong_count(&self.unbegun) > 1 || !self.open().is_empty() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }

    /// Lets the handler of a request answer in parts.
    /// `first` is the response to the request, without its payload. `is_typed` says that the handler encodes its results.
    pub(crate) fn accept(
        self: &Arc<Self>,
        route: ReplyRoute,
        first: Box<Envelope>,
        deadline: Instant,
        is_typed: bool,
    ) -> Arc<AnswerInParts> {
        let (message_id, unbegun) = (first.message_id.clone(), Some(self.unbegun.clone()));
        let answer = Arc::new(AnswerInParts {
            id: fastrand::u64(1..),
            table: self.clone(),
            route,
            deadline,
            is_typed,
            state: Mutex::new(AnswerState { first: Some(first), unbegun, ..AnswerState::default() }),
            changed: watch::Sender::default(),
        });
        let waiting = Arc::downgrade(&answer);
        // The first part answers the call, after which the route drops this callback.
        let abandoned = move || {
            if let Some(answer) = waiting.upgrade() {
                answer.close();
            }
        };
        answer.route.on_abandoned(&message_id, Box::new(abandoned));
        answer
    }

    /// Closes the streams whose callers are gone.
    fn sweep(&self) {
        let gone: Vec<_> = self.open().values().filter(|answer| answer.lock().is_idle()).cloned().collect();
        gone.iter().for_each(|answer| answer.close());
    }

    /// Ends all answers with an error, after the parts that were sent.
    fn interrupt(&self) {
        let open: Vec<_> = self.open().values().cloned().collect();
        open.iter().for_each(|answer| answer.interrupt());
    }
}

/// The handler of [`TYPE`].
pub(crate) struct PartsHandler(pub(crate) Arc<PartsTable>);

impl Handler for PartsHandler {
    fn handle(&self, mut request: Request) {
        let decoded = decode::<StreamRequest>(request.payload().clone()).unwrap_or_default();
        let answer = self.0.open().get(&decoded.id).cloned();
        match (answer, request.method_name()) {
            (None, _) => {
                let message = "the answer has ended, or its caller was not heard from for a minute";
                request.refuse(Error::new(ErrorKind::HandlerFailed, message));
            }
            (Some(answer), CLOSE) => {
                answer.close();
                let _ = request.reply(Bytes::new());
            }
            (Some(answer), NEXT) => answer.handle_poll(request, decoded.from),
            (Some(answer), _) => {
                answer.lock().last_seen = Some(Instant::now());
                let _ = request.reply(Bytes::new());
            }
        }
    }

    fn start(&self, runtime: &Handle) {
        let table = Arc::downgrade(&self.0);
        runtime.spawn(async move {
            while let Some(table) = table.upgrade() {
                table.sweep();
                drop(table);
                tokio::time::sleep(IDLE_TIMEOUT / 6).await;
            }
        });
    }

    /// Waits until all streams have ended and been read, also those without a part so far. Interrupts the remaining ones shortly before the deadline, so
    /// that their callers still receive the error.
    fn hand_over(&self, deadline: Instant) -> BoxFuture<'static, ()> {
        let table = self.0.clone();
        Box::pin(async move {
            let time = deadline.saturating_duration_since(Instant::now());
            for until in [deadline - time / 10, deadline] {
                if tokio::time::timeout_at(until, table.all_have_ended()).await.is_ok() {
                    return;
                }
                table.interrupt();
            }
        })
    }
}

impl Drop for PartsHandler {
    /// Cancels the streams when the silo is gone.
    fn drop(&mut self) {
        let open = std::mem::take(&mut *self.0.open());
        open.into_values().for_each(|answer| answer.close());
    }
}

/// A reply that may be streamed. Replaces the reply route of its request.
pub(crate) struct AnswerInParts {
    id: u64,
    table: Arc<PartsTable>,
    /// The original reply route, for the first part or a plain reply.
    route: ReplyRoute,
    /// The time until which the caller waits for the first part.
    deadline: Instant,
    is_typed: bool,
    state: Mutex<AnswerState>,
    /// Notified when the send buffer has capacity, and when the stream is closed.
    changed: watch::Sender<()>,
}

#[derive(Default)]
struct AnswerState {
    parts: OutgoingParts,
    /// The response to the request; `None` once it was sent.
    first: Option<Box<Envelope>>,
    /// Counts in its table until then.
    unbegun: Option<Arc<()>>,
    /// No more parts can be sent: the caller stopped reading, the silo stops, or the handler replied without any part.
    is_closed: bool,
    /// The unanswered poll, and the sequence number that it asks for.
    pending_poll: Option<(Request, u64)>,
    /// The time of the caller's last request.
    last_seen: Option<Instant>,
    on_closed: Vec<Box<dyn FnOnce() + Send>>,
}

impl AnswerState {
    fn is_idle(&self) -> bool {
        self.last_seen.is_some_and(|last_seen| last_seen.elapsed() > IDLE_TIMEOUT)
    }
}

impl AnswerInParts {
    fn lock(&self) -> MutexGuard<'_, AnswerState> {
        self.state.lock().expect("no panic while locked")
    }

    /// Sends a part. Returns false if the send buffer is now full, except for the first part.
    fn push(self: &Arc<Self>, part: Bytes) -> Result<bool> {
        let limit = self.max_payload();
        if part.len() > limit {
            let message =
                format!("part: {} bytes are more than the {limit} that fit into a payload", part.len());
            return Err(Error::new(ErrorKind::PayloadTooLarge, message));
        }
        let mut state = self.lock();
        if state.is_closed {
            return Err(closed());
        }
        if state.parts.has_ended() {
            return Err(Error::new(ErrorKind::InvalidArgument, "part: the request was answered before"));
        }
        state.parts.push(part);
        let is_late =
            |first: &Envelope| self.deadline <= Instant::now() || self.route.is_abandoned(&first.message_id);
        if state.first.as_deref().is_some_and(is_late) {
            drop(state);
            self.close();
            return Err(closed());
        }
        if let Some(mut first) = state.first.take() {
            let _unbegun = state.unbegun.take();
            state.last_seen = Some(Instant::now());
            let next = self.next(&mut state, 0);
            drop(state);
            self.table.add(self);
            first.respond(Ok(
                StreamOpened { id: self.id, silo: self.table.silo.to_string(), next }.to_payload()
            ));
            self.route.answer(first);
            return Ok(true);
        }
        let has_capacity = state.parts.has_capacity();
        self.answer_poll(state);
        Ok(has_capacity)
    }

    /// Completes when the caller stops reading, or stops waiting for the first part.
    pub(crate) async fn closed(&self) {
        let mut changes = self.changed.subscribe();
        let closed = async {
            while !self.lock().is_closed {
                let _ = changes.changed().await;
            }
        };
        let too_late = async {
            tokio::time::sleep_until(self.deadline).await;
            if self.lock().first.is_none() {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            () = closed => {}
            () = too_late => {}
        }
    }

    /// Returns the parts starting at sequence number `from`; `None` if there is nothing yet.
    fn next(&self, state: &mut AnswerState, from: u64) -> Option<PartBatch> {
        match state.parts.next(from, self.max_payload()) {
            PollOutcome::Parts(parts) => Some(PartBatch { parts, end: None }),
            PollOutcome::End(end) => Some(PartBatch { parts: Vec::new(), end: Some(end.into()) }),
            PollOutcome::Later => None,
            PollOutcome::Unknown => {
                let error = Error::new(ErrorKind::Protocol, format!("there is no part {from} any more"));
                Some(PartBatch { parts: Vec::new(), end: Some(Err(error).into()) })
            }
        }
    }

    fn handle_poll(&self, request: Request, from: u64) {
        let mut state = self.lock();
        state.last_seen = Some(Instant::now());
        let before = state.pending_poll.replace((request, from));
        self.answer_poll(state);
        self.changed.send_replace(());
        // The caller retries an unanswered poll. The original and the retry may arrive in any order, so each is
        // answered.
        if let Some((mut before, _)) = before {
            let _ = before.reply(encode(&PartBatch::default()));
        }
    }

    /// Answers the pending poll, if there is anything to send.
    fn answer_poll(&self, mut state: MutexGuard<'_, AnswerState>) {
        let Some((mut request, from)) = state.pending_poll.take() else { return };
        match self.next(&mut state, from) {
            Some(next) => {
                drop(state);
                let _ = request.reply(encode(&next));
            }
            None => state.pending_poll = Some((request, from)),
        }
    }

    /// Ends the answer with an error after the parts that were sent, because the silo stops.
    fn interrupt(&self) {
        let message = format!("silo {} stopped before the answer had ended", self.table.silo);
        self.fail(Error::new(ErrorKind::ConnectionLost, message));
    }

    /// Returns the number of parts so far, and whether the handler waits for the caller; `None` once the answer has ended.
    pub(crate) fn progress(&self) -> Option<(u64, bool)> {
        let state = self.lock();
        (!state.is_closed && !state.parts.has_ended())
            .then(|| (state.parts.count(), !state.parts.has_capacity()))
    }

    /// Ends the answer with an error after the parts that were sent, and tells the handler that nobody reads any more.
    pub(crate) fn fail(&self, error: Error) {
        let mut state = self.lock();
        (state.is_closed, state.unbegun) = (true, None);
        let then = std::mem::take(&mut state.on_closed);
        if let Some(mut first) = state.first.take() {
            drop(state);
            first.set_result(Err(error));
            self.route.answer(first);
        } else {
            state.parts.end(Err(error));
            self.answer_poll(state);
        }
        self.changed.send_replace(());
        then.into_iter().for_each(|then| then());
    }

    /// Closes the stream because the caller has stopped reading.
    fn close(&self) {
        self.table.remove(self.id);
        let mut state = self.lock();
        state.is_closed = true;
        let (pending_poll, then) = (state.pending_poll.take(), std::mem::take(&mut state.on_closed));
        drop(state);
        self.changed.send_replace(());
        then.into_iter().for_each(|then| then());
        drop(pending_poll);
    }
}

/// The maximum overhead of a response with a part, in bytes.
const OVERHEAD: usize = 512;

fn closed() -> Error {
    Error::new(ErrorKind::Cancelled, "the caller reads no more parts")
}

impl ReplySink for AnswerInParts {
    fn silo(&self) -> &SiloId {
        self.route.sink().silo()
    }

    /// The handler has replied or failed, which ends the stream.
    fn answer(self: Arc<Self>, _token: u64, mut response: Box<Envelope>) {
        // A method that returns nothing has no reply, which its caller would take for a part.
        if self.is_typed && matches!(shaped::data(&response.response_payload), b"null" | b"\xC0") {
            response.response_payload.clear();
        }
        let mut state = self.lock();
        let watchers = std::mem::take(&mut state.on_closed);
        if state.first.take().is_some() {
            (state.is_closed, state.unbegun) = (true, None);
            drop(state);
            drop(watchers);
            self.changed.send_replace(());
            if !response.is_error {
                let end = Ok(std::mem::take(&mut response.response_payload));
                let next = Some(PartBatch { parts: Vec::new(), end: Some(end.into()) });
                response.response_payload = StreamOpened { next, ..StreamOpened::default() }.to_payload();
            }
            return self.route.answer(response);
        }
        state.parts.end(response.take_result());
        self.answer_poll(state);
    }

    fn metrics(&self) -> &Arc<SiloMetrics> {
        self.route.sink().metrics()
    }

    fn takes_returns(&self) -> bool {
        self.route.sink().takes_returns()
    }

    fn is_anonymous(&self) -> bool {
        self.route.sink().is_anonymous()
    }

    fn give_back(self: Arc<Self>, request: Request, error: Error) {
        request.without_parts(self.route.clone(), self.deadline).give_back_with(error);
    }

    fn max_payload(&self) -> usize {
        self.route.sink().max_payload().saturating_sub(OVERHEAD)
    }

    fn repeats_names(&self) -> bool {
        self.route.sink().repeats_names()
    }

    fn is_abandoned(&self, _token: u64, message_id: &str) -> bool {
        let state = self.lock();
        let has_no_part = state.first.is_some();
        state.is_closed
            || has_no_part && (self.deadline <= Instant::now() || self.route.is_abandoned(message_id))
    }

    fn on_abandoned(&self, _token: u64, _message_id: &str, then: Box<dyn FnOnce() + Send>) {
        let mut state = self.lock();
        if state.is_closed {
            drop(state);
            return then();
        }
        state.on_closed.push(then);
    }

    fn unwatch(&self, _message_id: &str) {
        self.lock().on_closed.clear();
    }

    fn in_parts(self: Arc<Self>) -> Option<Arc<AnswerInParts>> {
        Some(self)
    }
}

/// Sends the parts of an answer, from any thread. Replying to the request, or failing it, ends the stream.
#[derive(Clone)]
pub struct PartSender {
    pub(crate) answer: Arc<AnswerInParts>,
    /// The caller expects no [shapes](shaped).
    pub(super) hides_shapes: bool,
}

impl PartSender {
    /// Sends a part without waiting. Returns false if the caller reads more slowly than the handler sends: await
    /// [`writable`](Self::writable) before sending the next part.
    ///
    /// # Errors
    /// `CANCELLED` if the caller has stopped reading; `PAYLOAD_TOO_LARGE`; `INVALID_ARGUMENT` after the reply.
    pub fn push(&self, part: impl Into<Bytes>) -> Result<bool> {
        let part = part.into();
        self.answer.push(if self.hides_shapes { shaped::into_data(part) } else { part })
    }

    /// Waits until the caller has read enough of the earlier parts.
    ///
    /// # Errors
    /// `CANCELLED` if the caller has stopped reading.
    pub async fn writable(&self) -> Result<()> {
        let mut changes = self.answer.changed.subscribe();
        loop {
            {
                let state = self.answer.lock();
                if state.is_closed {
                    return Err(closed());
                }
                if state.parts.has_capacity() {
                    return Ok(());
                }
            }
            let _ = changes.changed().await;
        }
    }

    /// Sends a part, then waits until there is room for the next one.
    ///
    /// # Errors
    /// Those of [`push`](Self::push).
    pub async fn send(&self, part: impl Into<Bytes>) -> Result<()> {
        match self.push(part)? {
            true => Ok(()),
            false => self.writable().await,
        }
    }

    /// Completes when the caller has stopped reading.
    pub async fn closed(&self) {
        self.answer.closed().await;
    }
}
