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
use crate::types::parts_messages::{Ask, End, Opened, Parts, WANTS_PARTS, decode, encode};

/// Request timeout. A poll that times out is repeated.
const REPEAT: Duration = Duration::from_secs(20);
/// The stream fails once polls have kept failing for this long.
const PATIENCE: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(50);

/// The parts of a streamed reply, in order, each once. A slow reader applies backpressure to the handler. Dropping the
/// stream cancels it.
pub struct PartStream {
    caller: Caller,
    state: State,
    ready: VecDeque<Bytes>,
    /// The number of received parts.
    count: u64,
    question: Option<Question>,
    failing_since: Option<Instant>,
    takes_whole: bool,
}

enum State {
    /// The call was not sent.
    New(Option<Box<Message>>),
    Open(Source),
    /// The reply that followed the last part, or the error.
    Ended(Result<Bytes>),
}

/// Handle to the stream on the sending silo. Dropping it closes the stream there.
struct Source {
    caller: Caller,
    silo: SiloId,
    id: u64,
    /// Stops the keep-alive task on drop.
    _alive: oneshot::Sender<()>,
}

/// A request in flight. Dropping it cancels the call.
struct Question {
    answer: oneshot::Receiver<Result<Bytes>>,
    call: CallHandle,
    /// The caller, if this is the call for the first part.
    opens: Option<Caller>,
}

impl Drop for Question {
    fn drop(&mut self) {
        self.call.cancel();
        self.answer.close();
        if let (Some(caller), Ok(Ok(unread))) = (&self.opens, self.answer.try_recv())
            && let Some(opened) = Opened::of_payload(&unread)
        {
            drop(Source::new(caller, &opened));
        }
    }
}

impl Question {
    fn ask(call: Call, opens: Option<Caller>) -> Self {
        let (tell, answer) = oneshot::channel();
        Self { call: call.with(|ended| drop(tell.send(ended))), answer, opens }
    }
}

impl Source {
    /// Creates the handle from the first reply and starts keep-alives; `None` if the stream has already ended.
    fn new(caller: &Caller, opened: &Opened) -> Result<Option<Self>> {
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

impl Drop for Source {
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
    caller.call((TYPE, "0"), method, encode(&Ask { id, from })).to_silo(silo.clone()).timeout(REPEAT)
}

impl PartStream {
    pub(super) fn new(call: Call) -> Self {
        let Call { caller, mut message } = call;
        message.envelope.encoding = format!("{}{WANTS_PARTS}", message.envelope.encoding).into();
        Self {
            caller,
            state: State::New(Some(Box::new(message))),
            ready: VecDeque::new(),
            count: 0,
            question: None,
            failing_since: None,
            takes_whole: false,
        }
    }

    /// Accepts a plain reply from a silo without streaming support. The stream is then empty; see [`reply`](Self::reply).
    #[must_use]
    pub fn or_whole(mut self) -> Self {
        self.takes_whole = true;
        self
    }

    /// Sends the call now.
    ///
    /// # Errors
    /// Those of the call that are known at once: `INVALID_ARGUMENT`, `NOT_RUNNING` and others. Later ones come with the first part.
    pub fn begin(mut self) -> Result<Self> {
        self.ask();
        if let Some(question) = &mut self.question
            && let Ok(answer) = question.answer.try_recv()
        {
            self.question = None;
            self.take(answer)?;
        }
        Ok(self)
    }

    /// Returns the next part; `None` after the last one. Cancel-safe.
    ///
    /// # Errors
    /// Those of any call. After the first part, the message includes the number received. `PROTOCOL` if the handler or its
    /// silo does not support streaming.
    pub async fn next(&mut self) -> Result<Option<Bytes>> {
        self.fill().await?;
        Ok(self.ready.pop_front())
    }

    /// Returns all buffered parts, at least one; none after the last one. Cancel-safe.
    ///
    /// # Errors
    /// Those of [`next`](Self::next).
    pub async fn next_many(&mut self) -> Result<Vec<Bytes>> {
        self.fill().await?;
        Ok(std::mem::take(&mut self.ready).into())
    }

    /// Converts to a [`Stream`] of the parts, for the combinators of other crates. It ends after an error.
    pub fn into_stream(self) -> impl Stream<Item = Result<Bytes>> + Send {
        stream::try_unfold(self, async |mut parts| Ok(parts.next().await?.map(|part| (part, parts))))
    }

    /// Returns the reply that followed the last part; `None` before the end.
    #[must_use]
    pub fn reply(&self) -> Option<&Bytes> {
        match &self.state {
            State::Ended(Ok(reply)) => Some(reply),
            _ => None,
        }
    }

    /// Returns the number of parts that have arrived.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Waits until there are parts, or the end.
    async fn fill(&mut self) -> Result<()> {
        while self.ready.is_empty() {
            if let State::Ended(end) = &self.state {
                return end.as_ref().map(drop).map_err(Clone::clone);
            }
            self.ask();
            let Some(question) = &mut self.question else { return Err(not_running()) };
            let answer = (&mut question.answer).await.unwrap_or_else(|_| Err(not_running()));
            self.question = None;
            if let Err(error) = self.take(answer) {
                self.state = State::Ended(Err(error));
            } else if self.failing_since.is_some() {
                tokio::time::sleep(PAUSE).await;
            }
        }
        // Prefetches the next parts while the program reads these.
        self.ask();
        Ok(())
    }

    /// Requests the first or the next parts, unless a request is in flight.
    fn ask(&mut self) {
        if self.question.is_some() {
            return;
        }
        let call = match &mut self.state {
            State::New(message) => message.take().map(|message| self.caller.call_message(*message)),
            State::Open(source) => {
                let question = call(&self.caller, &source.silo, source.id, NEXT, self.count);
                self.question = Some(outside_handler(|| Question::ask(question, None)));
                return;
            }
            State::Ended(_) => None,
        };
        self.question = call.map(|call| Question::ask(call, Some(self.caller.clone())));
    }

    /// # Errors
    /// The error that ends the stream.
    fn take(&mut self, answer: Result<Bytes>) -> Result<()> {
        if let State::New(_) = self.state {
            let answer = answer?;
            let opened = Opened::of_payload(&answer);
            if opened.is_none() && self.takes_whole {
                self.state = State::Ended(Ok(answer));
                return Ok(());
            }
            let opened = opened.ok_or_else(|| {
                let message =
                    "the answer came in one piece: its silo runs a version of Quark that knows no parts";
                Error::new(ErrorKind::Protocol, message)
            })?;
            if let Some(source) = Source::new(&self.caller, &opened)? {
                self.state = State::Open(source);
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
        let may_pass = [
            ErrorKind::Timeout,
            ErrorKind::ConnectionLost,
            ErrorKind::Unreachable,
            ErrorKind::Overloaded,
            ErrorKind::NoSilo,
        ];
        let since = *self.failing_since.get_or_insert_with(Instant::now);
        // A long poll that times out is not a failure.
        if error.kind() == ErrorKind::Timeout {
            self.failing_since = None;
        }
        if may_pass.contains(&error.kind()) && since.elapsed() < PATIENCE {
            return Ok(());
        }
        End::from(Err(error)).into_result(self.count).map(drop)
    }

    fn receive(&mut self, next: Parts) -> Result<()> {
        self.count += next.parts.len() as u64;
        self.ready.extend(next.parts);
        if let Some(end) = next.end {
            self.state = State::Ended(Ok(end.into_result(self.count)?));
        }
        Ok(())
    }
}
