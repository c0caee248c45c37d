//! [`Caller`], the interface that silos and clients share: calls, the cluster view, and ownership queries.

mod broadcast;
mod part_stream;

use std::future::IntoFuture;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;

use crate::membership::View;
use crate::metrics::Metric;
use crate::requests::handler::BoxFuture;
use crate::requests::inherited_context::{is_recorded, recall};
use crate::requests::recorder::Recall;
use crate::requests::request::Request;
use crate::routing::callback_calls::{CallProgress, ResultCallback};
use crate::routing::explanation::Explanation;
use crate::routing::exported_metrics::collect_metrics;
use crate::routing::keyed_calls::{self, KeyedCall};
use crate::routing::ownership::OwnershipWatch;
use crate::routing::router::Router;
use crate::routing::step_keys::StepKey;
use crate::silo_info::SiloInfo;
use crate::telemetry::CounterValues;
use crate::transport::Endings;
use crate::types::call_key::CallKey;
use crate::types::envelope::{Actor, Envelope, Text};
use crate::types::error::{Error, Result};
use crate::types::health::Health;
use crate::types::metadata::Metadata;
use crate::types::names::SiloId;

pub use self::broadcast::{Broadcast, Replies};
pub use self::part_stream::PartStream;

/// Calls actors and reads the cluster view. Cheap to clone. Does not keep its silo or client running: after they stop,
/// every call fails with `NOT_RUNNING`.
#[derive(Clone)]
pub struct Caller(pub(crate) Arc<Router>);

impl Caller {
    /// Creates a call to an actor, which is sent when awaited.
    ///
    /// ```no_run
    /// # async fn example(silo: quark_core::Silo) -> quark_core::Result<()> {
    /// let reply = silo.call(("Counter", "42"), "increment", "1").timeout(std::time::Duration::from_secs(5)).await?;
    /// # Ok(()) }
    /// ```
    #[inline]
    pub fn call(&self, actor: impl Into<Actor>, method: impl Into<Text>, payload: impl Into<Bytes>) -> Call {
        self.call_message(Message::new(actor, method, payload))
    }

    /// Creates a call from a message.
    pub fn call_message(&self, message: Message) -> Call {
        Call { caller: self.clone(), message }
    }

    /// Creates a one-way message to an actor, which is sent when awaited. It waits until the receiver has room, or fails with
    /// `OVERLOADED` at its timeout, and completes when the message is queued on a live link or in the local silo's inbox. The message
    /// is delivered once, unless its link breaks or a process dies. Failures of its handler are only logged and counted.
    pub fn notify(
        &self,
        actor: impl Into<Actor>,
        method: impl Into<Text>,
        payload: impl Into<Bytes>,
    ) -> Notification {
        self.call(actor, method, payload).one_way()
    }

    /// Sends a request envelope and returns the response envelope. Use this to set fields that [`call`](Self::call)
    /// does not offer.
    ///
    /// # Errors
    /// Those of any call, except the handler's own: an error response is returned as `Ok`; see
    /// [`Envelope::into_result`].
    pub async fn send(&self, envelope: Envelope, timeout: Option<Duration>) -> Result<Envelope> {
        self.0.call(Box::new(envelope), timeout).await.map(|envelope| *envelope)
    }

    /// Sends a one-way envelope, like [`notify`](Self::notify).
    ///
    /// # Errors
    /// Those of any call.
    pub async fn post(&self, envelope: Envelope, timeout: Option<Duration>) -> Result<()> {
        self.post_boxed(Box::new(envelope), timeout).await
    }

    async fn post_boxed(&self, envelope: Box<Envelope>, timeout: Option<Duration>) -> Result<()> {
        match recall("notification", &envelope) {
            Recall::Unrecorded => self.0.notify(envelope, timeout).await,
            recall => {
                let post = async { self.0.notify(envelope, timeout).await.map(|()| Bytes::new()) };
                Box::pin(recall.or_make(post)).await.map(drop)
            }
        }
    }

    /// Sends a request and calls `done` with the result, exactly once, on any thread; `done` must neither block nor
    /// panic. For language bindings and others that do not want a future per call.
    pub fn call_with(
        &self,
        envelope: Envelope,
        timeout: Option<Duration>,
        done: impl FnOnce(Result<Bytes>) + Send + 'static,
    ) -> CallHandle {
        let message = Message { envelope: Box::new(envelope), timeout, key: None };
        Call { caller: self.clone(), message }.with(done)
    }

    /// Creates a request whose answer is read in parts. It is sent by [`begin`](PartStream::begin), or with the first
    /// [`next`](PartStream::next).
    pub fn call_in_parts(&self, envelope: Envelope, timeout: Option<Duration>) -> PartStream {
        let message = Message { envelope: Box::new(envelope), timeout, key: None };
        PartStream::new(Call { caller: self.clone(), message })
    }

    /// Makes many calls at once, more cheaply than one by one. `endings` receives the key and the result of each call
    /// exactly once. Calls to the same actor keep their order, as long as it stays on one silo that does not fail.
    ///
    /// ```no_run
    /// # fn example(silo: quark_core::Silo, ids: Vec<String>) {
    /// use std::sync::Arc;
    ///
    /// let messages = ids.into_iter().map(|id| quark_core::Message::new(("Counter", id), "increment", "1"));
    /// silo.caller().call_many(messages.enumerate(), Arc::new(|key, result| println!("{key}: {result:?}")));
    /// # }
    /// ```
    pub fn call_many(&self, calls: impl IntoIterator<Item = (usize, Message)>, endings: Arc<dyn Endings>) {
        let (mut calls, is_recorded) = (calls.into_iter().peekable(), is_recorded());
        while calls.peek().is_some() {
            let plain =
                std::iter::from_fn(|| calls.next_if(|(_, message)| message.key.is_none() && !is_recorded));
            self.0.call_many(plain.map(|(key, message)| (key, message.envelope, message.timeout)), &endings);
            if let Some((key, message)) = calls.next() {
                let endings = endings.clone();
                self.call_message(message).with(move |result| endings.ended(key, result));
            }
        }
    }

    /// Makes attempts as for a call with a key, until the timeout. `attempt` gets the key and the time that is left. Not a
    /// stable interface.
    #[doc(hidden)]
    pub async fn repeat<F: Future<Output = Result<Bytes>>>(
        &self,
        key: CallKey,
        timeout: Option<Duration>,
        attempt: impl FnMut(&CallKey, Duration) -> F,
    ) -> Result<Bytes> {
        keyed_calls::repeat(&self.0, key, timeout, attempt).await
    }

    /// Has the calls with this key count as those of a step. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn add_step_key(&self, key: Text) -> StepKey {
        self.0.step_keys().add(key)
    }

    /// Returns the id of this silo or client.
    #[must_use]
    pub fn id(&self) -> &SiloId {
        self.0.engine().local()
    }

    /// Returns the current view. Never blocks.
    #[must_use]
    pub fn view(&self) -> Arc<View> {
        self.0.view()
    }

    /// Returns the silos of the current view, sorted by id.
    #[must_use]
    pub fn silos(&self) -> Vec<Arc<SiloInfo>> {
        self.view().silos().cloned().collect()
    }

    /// Returns the version of the current view.
    #[must_use]
    pub fn view_version(&self) -> u64 {
        self.view().version()
    }

    /// Returns the owner of an actor on the ring; `None` if no silo serves its type.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` naming the type or the id.
    pub fn owner(&self, actor_type: &str, actor_id: &str) -> Result<Option<SiloId>> {
        crate::types::names::check_actor(actor_type, actor_id)?;
        Ok(self.view().owner(actor_type, actor_id).cloned())
    }

    /// Returns true if this silo owns an actor in its current view and serves it. False while the silo is cut off or
    /// evicted, or cannot rule that out, and once it leaves or has stopped. Always false for clients. Never blocks.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` naming the type or the id.
    pub fn owns(&self, actor_type: &str, actor_id: &str) -> Result<bool> {
        self.0.owns(actor_type, actor_id)
    }

    /// Explains the placement of an actor according to the current view. Never blocks.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` naming the type or the id.
    pub fn explain(&self, actor_type: &str, actor_id: &str) -> Result<Explanation> {
        self.0.explain(actor_type, actor_id)
    }

    /// Watches the ranges that this silo owns on the ring of an actor type. The first change contains everything it
    /// owns. Later changes follow when silos join or leave. A silo that has to stop serving (see [`owns`](Self::owns))
    /// loses everything until it may serve again.
    ///
    /// Changes are ordered; those that occur before the next read are merged. A loss is reported after the silo has
    /// begun to refuse or forward the requests concerned, a gain after it has begun to accept them, so requests may
    /// arrive before the change is read. With [`SiloBuilder::start_closed`](crate::SiloBuilder::start_closed), none
    /// arrive before the first change.
    ///
    /// A stopping silo waits until each watch has reported the loss of everything and is read again or dropped.
    ///
    /// `None` selects the only type that the silo serves or, if it serves all types, the ring shared by the types that
    /// no silo declares.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` naming the type if it is invalid or not served by this silo, or if it is missing and the silo
    /// serves several.
    pub fn watch_ownership(&self, actor_type: Option<&str>) -> Result<OwnershipWatch> {
        self.0.watch_ownership(actor_type)
    }

    /// Returns up to `most` silos that would own an actor if its owner left, in order of succession; see
    /// [`View::next_owners`].
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` naming the type or the id.
    pub fn next_owners(&self, actor_type: &str, actor_id: &str, most: usize) -> Result<Vec<SiloId>> {
        crate::types::names::check_actor(actor_type, actor_id)?;
        Ok(self.view().next_owners(actor_type, actor_id, most))
    }

    /// Returns up to `most` silos for an actor and its replicas, the owner first, spread over zones; see
    /// [`View::successors`].
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` naming the type or the id.
    pub fn successors(&self, actor_type: &str, actor_id: &str, most: usize) -> Result<Vec<SiloId>> {
        crate::types::names::check_actor(actor_type, actor_id)?;
        Ok(self.view().successors(actor_type, actor_id, most))
    }

    /// Returns a receiver that is notified of each new view, once calls go by it. [`View::events_since`] compares two views.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<Arc<View>> {
        self.0.watch()
    }

    /// Returns the health. Never blocks.
    #[must_use]
    pub fn health(&self) -> Health {
        self.0.membership().health()
    }

    /// Returns a receiver that is notified when [`health`](Self::health) changes.
    #[must_use]
    pub fn watch_health(&self) -> watch::Receiver<Health> {
        self.0.membership().watch_health()
    }

    /// Returns the counters since the start.
    #[must_use]
    pub fn counters(&self) -> CounterValues {
        self.0.engine().counters().values()
    }

    /// Returns the metrics since the start.
    #[must_use]
    pub fn metrics(&self) -> Vec<Metric> {
        collect_metrics(&self.0)
    }

    /// Returns the maximum payload of requests and replies, in bytes.
    #[must_use]
    pub fn max_payload(&self) -> usize {
        self.0.engine().config().max_payload
    }

    /// Returns true between start and stop.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.0.engine().is_running()
    }
}

impl Request {
    /// Returns the silo that has received the request, for calls and queries; `None` for a [`Transport`](crate::Transport), and once
    /// the silo is gone.
    #[must_use]
    pub fn silo(&self) -> Option<Caller> {
        self.receiver()?.downcast().ok().map(Caller)
    }
}

/// A message to an actor, for [`Caller::call_many`] and [`Caller::call_message`].
pub struct Message {
    envelope: Box<Envelope>,
    timeout: Option<Duration>,
    key: Option<Box<CallKey>>,
}

impl Message {
    /// Creates a message to an actor.
    #[must_use]
    #[inline]
    pub fn new(actor: impl Into<Actor>, method: impl Into<Text>, payload: impl Into<Bytes>) -> Self {
        let Actor { actor_type, actor_id } = actor.into();
        Self {
            envelope: Box::new(Envelope::request(actor_type, actor_id, method, payload)),
            timeout: None,
            key: None,
        }
    }

    /// Makes the call take effect once, however often it is made with this key: the actor remembers its reply or refusal. Quark
    /// repeats it after crashes and outages, until its deadline. Only for actors with a store.
    #[must_use]
    pub fn idempotency_key(mut self, key: impl Into<Text>) -> Self {
        self.key = Some(Box::new(CallKey::given(key)));
        self
    }

    /// Same as [`idempotency_key`](Self::idempotency_key), with a new key that lasts for this call. A given key stays.
    #[must_use]
    pub fn retry(mut self) -> Self {
        self.key.get_or_insert_with(|| Box::new(CallKey::made()));
        self
    }

    /// # Errors
    /// `INVALID_ARGUMENT` if there is a key, which this kind of call cannot have.
    fn check_no_key(&self, kind: &str) -> Result<()> {
        let problem = || format!("{kind} cannot be repeated, because nothing is remembered of it");
        match &self.key {
            None => Ok(()),
            Some(key) if key.is_made() => Err(Error::invalid("retry", true, &problem())),
            Some(key) => Err(Error::invalid("idempotency_key", key.text(), &problem())),
        }
    }

    /// Sets the time limit for the reply, after which the call fails. Default 30 s, configurable.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// Sends the message to `silo` instead of the actor's owner, even if `silo` is leaving.
    #[must_use]
    pub fn to_silo(mut self, silo: SiloId) -> Self {
        self.envelope.target = Some(Box::new(silo));
        self
    }

    /// Names the encoding of the payload and of the reply, for handlers that support several.
    #[must_use]
    pub fn encoding(mut self, encoding: impl Into<Text>) -> Self {
        self.envelope.encoding = encoding.into();
        self
    }

    /// Marks it as made through the proxy of an actor, so that no fallback handler gets it. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn to_actor(mut self) -> Self {
        self.envelope.to_actor = true;
        self
    }

    /// Sets the correlation id. Default: that of the request being handled, or a new one.
    #[must_use]
    pub fn correlation_id(mut self, id: impl Into<Text>) -> Self {
        self.envelope.correlation_id = id.into();
        self
    }

    /// Sets the strings that the handler gets beside the payload.
    #[must_use]
    pub fn metadata(mut self, metadata: Metadata) -> Self {
        self.envelope.metadata = metadata;
        self
    }

    /// Sets the W3C traceparent.
    #[must_use]
    pub fn traceparent(mut self, traceparent: impl Into<Text>) -> Self {
        self.envelope.traceparent = traceparent.into();
        self
    }

    /// Sets the W3C tracestate that belongs to the traceparent.
    #[must_use]
    pub fn tracestate(mut self, tracestate: impl Into<Text>) -> Self {
        self.envelope.tracestate = tracestate.into();
        self
    }
}

/// A call, sent when awaited.
#[must_use = "a call is sent when it is awaited"]
pub struct Call {
    caller: Caller,
    message: Message,
}

impl Call {
    /// Sets the time limit for the reply, after which the call fails. Default 30 s, configurable.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.message = self.message.timeout(timeout);
        self
    }

    /// See [`Message::idempotency_key`].
    pub fn idempotency_key(mut self, key: impl Into<Text>) -> Self {
        self.message = self.message.idempotency_key(key);
        self
    }

    /// See [`Message::retry`].
    pub fn retry(mut self) -> Self {
        self.message = self.message.retry();
        self
    }

    /// Turns the call into a one-way message; see [`Caller::notify`].
    pub fn one_way(self) -> Notification {
        Notification(self)
    }

    /// Sends the call now and passes the result to `done`, under the rules of [`Caller::call_with`].
    pub fn with(self, done: impl FnOnce(Result<Bytes>) + Send + 'static) -> CallHandle {
        let (Message { envelope, timeout, key }, router) = (self.message, &self.caller.0);
        let recall = recall("call", &envelope);
        let make = |done: ResultCallback| match key {
            None => router.call_with(envelope, timeout, done),
            Some(key) => KeyedCall::begin(router, *envelope, *key, timeout, done),
        };
        let progress = match recall {
            Recall::Unrecorded => make(Box::new(done)),
            Recall::New(recording) => make(Box::new(|answer| {
                recording(&answer);
                done(answer);
            })),
            Recall::Known(answer) => {
                done(answer);
                CallProgress::Ended
            }
            Recall::Held(held) => KeyedCall::held(router, held, Box::new(done)),
        };
        CallHandle { caller: self.caller, progress }
    }

    /// Makes a call without a key that changes nothing, and whose answer may wait for news. It works while its own silo or client
    /// stops, but the stop does not wait for it. Not a stable interface.
    #[doc(hidden)]
    pub fn long_poll(self) -> BoxFuture<'static, Result<Bytes>> {
        let (Message { envelope, timeout, .. }, router) = (self.message, self.caller.0);
        Box::pin(async move { router.long_poll(envelope, timeout).await?.into_result() })
    }

    /// Reads the answer in parts. The call is sent by [`begin`](PartStream::begin) or with the first
    /// [`next`](PartStream::next), and its timeout applies to the first part.
    pub fn parts(self) -> PartStream {
        PartStream::new(self)
    }

    /// Sends the request to `silo` instead of the actor's owner, even if `silo` is leaving.
    pub fn to_silo(mut self, silo: SiloId) -> Self {
        self.message = self.message.to_silo(silo);
        self
    }

    /// Names the encoding of the payload and of the reply, for handlers that support several.
    pub fn encoding(mut self, encoding: impl Into<Text>) -> Self {
        self.message = self.message.encoding(encoding);
        self
    }

    /// Sets the correlation id. Default: that of the request being handled, or a new one.
    pub fn correlation_id(mut self, id: impl Into<Text>) -> Self {
        self.message = self.message.correlation_id(id);
        self
    }

    /// See [`Message::metadata`].
    pub fn metadata(mut self, metadata: Metadata) -> Self {
        self.message = self.message.metadata(metadata);
        self
    }

    /// Sets the W3C traceparent.
    pub fn traceparent(mut self, traceparent: impl Into<Text>) -> Self {
        self.message = self.message.traceparent(traceparent);
        self
    }

    /// Sets the W3C tracestate that belongs to the traceparent.
    pub fn tracestate(mut self, tracestate: impl Into<Text>) -> Self {
        self.message = self.message.tracestate(tracestate);
        self
    }
}

impl IntoFuture for Call {
    type Output = Result<Bytes>;
    type IntoFuture = BoxFuture<'static, Result<Bytes>>;

    fn into_future(self) -> Self::IntoFuture {
        let (Message { envelope, timeout, key }, router) = (self.message, self.caller.0);
        match (recall("call", &envelope), key) {
            (Recall::Unrecorded, None) => {
                Box::pin(async move { router.call(envelope, timeout).await?.into_result() })
            }
            (recall, None) => {
                Box::pin(recall.or_make(async move { router.call(envelope, timeout).await?.into_result() }))
            }
            (recall, Some(key)) => Box::pin(
                recall.or_make(async move { keyed_calls::call(&router, *envelope, *key, timeout).await }),
            ),
        }
    }
}

/// A one-way message, sent when awaited.
#[must_use = "a notification is sent when it is awaited"]
pub struct Notification(Call);

impl Notification {
    /// Sets the time limit for finding room and a live link. Default 30 s, configurable.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self(self.0.timeout(timeout))
    }

    /// Sets the correlation id. Default: that of the request being handled, or a new one.
    pub fn correlation_id(self, id: impl Into<Text>) -> Self {
        Self(self.0.correlation_id(id))
    }
}

impl IntoFuture for Notification {
    type Output = Result<()>;
    type IntoFuture = BoxFuture<'static, Result<()>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            self.0.message.check_no_key("a one-way call")?;
            let Message { envelope, timeout, .. } = self.0.message;
            self.0.caller.post_boxed(envelope, timeout).await
        })
    }
}

/// A handle to cancel a call made with a callback. Dropping it has no effect.
pub struct CallHandle {
    caller: Caller,
    progress: CallProgress,
}

impl CallHandle {
    /// Cancels the call: its callback gets `CANCELLED`. Returns false if the call had already ended.
    pub fn cancel(&self) -> bool {
        self.progress.cancel(self.caller.0.engine())
    }
}
