//! The caller's side of a streamed reply (an answer in parts).

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, stream};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::{Call, CallHandle, Caller, Message};
use crate::requests::answers_in_parts::{ALIVE, ALIVE_INTERVAL, CLOSE, NEXT, TYPE};
use crate::requests::inherited_context::RequestContext;
use crate::types::error::{Error, ErrorKind, Result, not_running};
use crate::types::names::SiloId;
use crate::types::parts_messages::{
    PartBatch, StreamEnd, StreamOpened, StreamRequest, WANTS_PARTS, decode, encode,
};

/// Timeout of polls, keep-alives and close requests. A poll that times out is repeated.
const POLL_TIMEOUT: Duration = Duration::from_secs(20);
/// The stream fails once polls have kept failing for this long.
const RETRY_WINDOW: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// The parts of a streamed reply, in order, each once. A slow reader applies backpressure to the handler. Dropping the
/// stream cancels it.
pub struct PartStream {
    caller: Caller,
    state: StreamState,
    ready: VecDeque<Bytes>,
    /// The number of received parts.
    count: u64,
    poll: Option<PendingPoll>,
    failing_since: Option<Instant>,
    accepts_plain_reply: bool,
    is_reply_a_part: bool,
}

enum StreamState {
    /// No reply has arrived yet. Holds the message until it is sent.
    New(Option<Box<Message>>),
    Open(RemoteStream),
    /// The reply that followed the last part, or the error.
    Ended(Result<Bytes>),
}

/// Handle to the stream on the sending silo. Dropping it closes the stream there.
struct RemoteStream {
    caller: Caller,
    silo: SiloId,
    id: u64,
    /// Stops the keep-alive task on drop.
    _alive: oneshot::Sender<()>,
}

/// A request in flight. Dropping it cancels the call.
struct PendingPoll {
    answer: oneshot::Receiver<Result<Bytes>>,
    call: CallHandle,
    /// The caller, if this is the call for the first part.
    opens: Option<Caller>,
}

impl Drop for PendingPoll {
    fn drop(&mut self) {
        self.call.cancel();
        self.answer.close();
        if let (Some(caller), Ok(Ok(unread))) = (&self.opens, self.answer.try_recv())
            && let Some(opened) = StreamOpened::of_payload(&unread)
        {
            drop(RemoteStream::new(caller, &opened));
        }
    }
}

impl PendingPoll {
    fn send(call: Call, opens: Option<Caller>) -> Self {
        let (sender, answer) = oneshot::channel();
        Self { call: call.with(|ended| drop(sender.send(ended))), answer, opens }
    }
}

impl RemoteStream {
    /// Creates the handle from the first reply and starts keep-alives; `None` if the stream has already ended.
    fn new(caller: &Caller, opened: &StreamOpened) -> Result<Option<Self>> {
        if opened.id == 0 {
            return Ok(None);
        }
        let (alive, mut dropped) = oneshot::channel::<()>();
        let (silo, id) = (SiloId::new(&*opened.silo)?, opened.id);
        let source = Self { caller: caller.clone(), silo, id, _alive: alive };
        let (caller, silo) = (source.caller.clone(), source.silo.clone());
        source.caller.0.engine().spawn(async move {
            while tokio::time::timeout(ALIVE_INTERVAL, &mut dropped).await.is_err() {
                let _ = call(&caller, &silo, id, ALIVE, 0).await;
            }
        });
        Ok(Some(source))
    }
}

impl Drop for RemoteStream {
    fn drop(&mut self) {
        outside_handler(|| drop(call(&self.caller, &self.silo, self.id, CLOSE, 0).with(drop)));
    }
}

/// Runs `work` outside the context of the reading handler, whose deadline may have passed.
fn outside_handler<T>(work: impl FnOnce() -> T) -> T {
    RequestContext::default().sync_scope(work)
}

/// Creates a request to the sending silo.
fn call(caller: &Caller, silo: &SiloId, id: u64, method: &'static str, from: u64) -> Call {
    caller
        .call((TYPE, "0"), method, encode(&StreamRequest { id, from }))
        .to_silo(silo.clone())
        .timeout(POLL_TIMEOUT)
}

impl PartStream {
    pub(super) fn new(call: Call) -> Self {
        let Call { caller, mut message } = call;
        message.envelope.encoding = format!("{}{WANTS_PARTS}", message.envelope.encoding).into();
        let state = match message.check_no_key("a call for parts") {
            Ok(()) => StreamState::New(Some(Box::new(message))),
            Err(error) => StreamState::Ended(Err(error)),
        };
        Self {
            caller,
            state,
            ready: VecDeque::new(),
            count: 0,
            poll: None,
            failing_since: None,
            accepts_plain_reply: false,
            is_reply_a_part: false,
        }
    }

    /// Accepts a plain reply from a silo without streaming support. The stream is then empty; see [`reply`](Self::reply).
    #[must_use]
    pub fn or_whole(mut self) -> Self {
        self.accepts_plain_reply = true;
        self
    }

    /// Has a reply that is not empty follow as the last part, for a reader that does not look at [`reply`](Self::reply).
    #[must_use]
    pub fn with_reply(mut self) -> Self {
        self.is_reply_a_part = true;
        self
    }

    /// Sends the call now.
    ///
    /// # Errors
    /// Errors that are known immediately: `INVALID_ARGUMENT`, `NOT_RUNNING` and others. Later ones come with the first
    /// part.
    pub fn begin(mut self) -> Result<Self> {
        if let StreamState::Ended(Err(error)) = &self.state {
            return Err(error.clone());
        }
        self.request_parts();
        if let Some(poll) = &mut self.poll
            && let Ok(answer) = poll.answer.try_recv()
        {
            self.poll = None;
            self.handle_response(answer)?;
        }
        Ok(self)
    }

    /// Returns the next part; `None` after the last one. Cancel-safe.
    ///
    /// # Errors
    /// Those of any call. After the first part, the message includes the number of parts received. `PROTOCOL` if the
    /// handler or its silo does not support streaming.
    pub async fn next(&mut self) -> Result<Option<Bytes>> {
        self.fill().await?;
        Ok(self.ready.pop_front())
    }

    /// Returns all buffered parts, at least one; an empty list at the end of the stream. Cancel-safe.
    ///
    /// # Errors
    /// Those of [`next`](Self::next).
    pub async fn next_many(&mut self) -> Result<Vec<Bytes>> {
        self.fill().await?;
        Ok(std::mem::take(&mut self.ready).into())
    }

    /// Converts to a [`Stream`] of the parts, for the combinators of other crates. A reply that is not empty is the last. It ends
    /// after an error.
    pub fn into_stream(self) -> impl Stream<Item = Result<Bytes>> + Send {
        stream::try_unfold(self.with_reply(), async |mut parts| {
            Ok(parts.next().await?.map(|part| (part, parts)))
        })
    }

    /// Returns the reply that followed the last part; `None` before the end.
    #[must_use]
    pub fn reply(&self) -> Option<&Bytes> {
        match &self.state {
            StreamState::Ended(Ok(reply)) => Some(reply),
            _ => None,
        }
    }

    /// Returns the number of parts that have arrived.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Waits until parts are buffered or the stream has ended.
    async fn fill(&mut self) -> Result<()> {
        while self.ready.is_empty() {
            if let StreamState::Ended(end) = &self.state {
                if std::mem::take(&mut self.is_reply_a_part) {
                    self.ready.extend(end.iter().filter(|reply| !reply.is_empty()).cloned());
                }
                return end.as_ref().map(drop).map_err(Clone::clone);
            }
            self.request_parts();
            let Some(poll) = &mut self.poll else { return Err(not_running()) };
            let answer = (&mut poll.answer).await.unwrap_or_else(|_| Err(not_running()));
            self.poll = None;
            if let Err(error) = self.handle_response(answer) {
                self.state = StreamState::Ended(Err(error));
            } else if self.failing_since.is_some() {
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
        // Prefetches the next parts while the program reads these.
        self.request_parts();
        Ok(())
    }

    /// Requests the first or the next parts, unless a request is in flight.
    fn request_parts(&mut self) {
        if self.poll.is_some() {
            return;
        }
        let call = match &mut self.state {
            StreamState::New(message) => message.take().map(|message| self.caller.call_message(*message)),
            StreamState::Open(source) => {
                let poll = call(&self.caller, &source.silo, source.id, NEXT, self.count);
                self.poll = Some(outside_handler(|| PendingPoll::send(poll, None)));
                return;
            }
            StreamState::Ended(_) => None,
        };
        self.poll = call.map(|call| PendingPoll::send(call, Some(self.caller.clone())));
    }

    /// # Errors
    /// The error that ends the stream.
    fn handle_response(&mut self, answer: Result<Bytes>) -> Result<()> {
        if let StreamState::New(_) = self.state {
            let answer = answer?;
            let opened = StreamOpened::of_payload(&answer);
            if opened.is_none() && self.accepts_plain_reply {
                self.state = StreamState::Ended(Ok(answer));
                return Ok(());
            }
            let opened = opened.ok_or_else(|| {
                let message =
                    "the answer came in one piece: its silo is a plain gRPC peer, which knows no parts";
                Error::new(ErrorKind::Protocol, message)
            })?;
            if let Some(source) = RemoteStream::new(&self.caller, &opened)? {
                self.state = StreamState::Open(source);
            }
            return self.receive(opened.next.unwrap_or_default());
        }
        let error = match answer {
            Ok(answer) => {
                self.failing_since = None;
                return self.receive(decode(answer)?);
            }
            Err(error) => error,
        };
        // Transient errors. After a forwarded call, the sending silo may not be in the view yet.
        let transient =
            [ErrorKind::ConnectionLost, ErrorKind::Unreachable, ErrorKind::Overloaded, ErrorKind::NoSilo];
        // A long poll that times out is not a failure.
        if error.kind() == ErrorKind::Timeout {
            self.failing_since = None;
            return Ok(());
        }
        let since = *self.failing_since.get_or_insert_with(Instant::now);
        if transient.contains(&error.kind()) && since.elapsed() < RETRY_WINDOW {
            return Ok(());
        }
        let error = match &self.state {
            // Other silos may serve the type, but only this one had the stream.
            StreamState::Open(source) if error.kind() == ErrorKind::NoSilo => Error::new(
                ErrorKind::ConnectionLost,
                format!(
                    "silo {} has left the cluster during its stream; call again for a new one",
                    source.silo
                ),
            ),
            _ => error,
        };
        StreamEnd::from(Err(error)).into_result(self.count).map(drop)
    }

    fn receive(&mut self, next: PartBatch) -> Result<()> {
        self.count += next.parts.len() as u64;
        self.ready.extend(next.parts);
        if let Some(end) = next.end {
            self.state = StreamState::Ended(Ok(end.into_result(self.count)?));
        }
        Ok(())
    }
}
