//! The [`Handler`] trait, and its implementation for async Rust functions.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use futures_util::FutureExt as _;
use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::metrics::MetricSet;
use crate::requests::admission::{Admission, HandlerActivity};
use crate::requests::inherited_context;
use crate::requests::request::Request;
use crate::requests::responder::Responder;
use crate::requests::start_order::Starters;
use crate::telemetry::{HANDLER, SiloMetrics};
use crate::types::envelope::Text;
use crate::types::error::{Error, ErrorKind, Result};

/// Receives requests. Meant for language bindings; Rust programs usually provide an async function instead.
pub trait Handler: Send + Sync + 'static {
    /// Handles a request, which may be answered later. Called in order of arrival, on the runtime's thread or on the
    /// thread of a local caller. Must not block.
    fn handle(&self, request: Request);

    /// Called with the silo's runtime when the silo starts.
    fn start(&self, _runtime: &Handle) {}

    /// Called when the silo begins to leave and is still reachable. Hands over to its peers by `deadline`.
    fn hand_over(&self, _deadline: Instant) -> BoxFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }

    /// Adds what the handler measures of its actors to a snapshot of the silo's metrics.
    fn collect_metrics(&self, _metrics: &mut MetricSet) {}

    /// Describes an actor and its requests for inspection, as a JSON object; `None` if it is not live.
    fn describe_actor(&self, _actor_id: &str) -> Option<String> {
        None
    }

    /// Returns the number of live actors; `None` if the handler has no actors.
    fn live_actors(&self) -> Option<usize> {
        None
    }

    /// Returns the actor with the most waiting requests, and their number.
    fn longest_queue(&self) -> Option<(Text, usize)> {
        None
    }

    /// Called when the silo leaves and gets no more requests. The silo stops when this future completes, or shortly after
    /// `deadline`.
    fn stop(&self, _deadline: Instant) -> BoxFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }
}

/// Runs an async function as a handler.
///
/// Requests for one actor start in order of arrival and may overlap afterwards.
pub(crate) struct AsyncHandler<F> {
    function: Arc<F>,
    hasher: RandomState,
    starters: Starters<Request>,
}

impl<F, Fut, R> AsyncHandler<F>
where
    F: Fn(Request) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Result<R>> + Send + 'static,
    R: Into<Bytes> + Send + 'static,
{
    pub(crate) fn new(function: F) -> Self {
        Self { function: Arc::new(function), hasher: RandomState::new(), starters: Starters::default() }
    }
}

impl<F, Fut, R> Handler for AsyncHandler<F>
where
    F: Fn(Request) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Result<R>> + Send + 'static,
    R: Into<Bytes> + Send + 'static,
{
    fn handle(&self, mut request: Request) {
        request.set_queued();
        let hash = |request: &Request| self.hasher.hash_one((request.actor_type(), request.actor_id()));
        if let Err(request) = self.starters.push(request, hash) {
            request.refuse(Error::new(ErrorKind::NotRunning, "the handler was not started"));
        }
    }

    fn start(&self, runtime: &Handle) {
        let function = self.function.clone();
        self.starters.run(runtime, move |request| start(&function, request));
    }
}

/// Polls the handler once, which starts it in order; if it is not done, a task continues it.
fn start<F, Fut, R>(function: &Arc<F>, mut request: Request)
where
    F: Fn(Request) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Result<R>> + Send + 'static,
    R: Into<Bytes> + Send + 'static,
{
    if !request.start(Instant::now()) {
        return;
    }
    let end = RequestEnd { responder: request.take_responder(), admission: request.take_admission() };
    let context = inherited_context::RequestContext::of(&request);
    let function = function.clone();
    let work = async move { function(request).await.map(Into::into) };
    let mut work = Box::pin(context.scope(AssertUnwindSafe(work).catch_unwind()));
    match work.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(ended) => end.finish(ended),
        Poll::Pending => {
            tokio::spawn(async move { end.finish(work.await) });
        }
    }
}

/// Ends a request when its function has returned.
struct RequestEnd {
    /// `None` for a one-way request.
    responder: Option<Responder>,
    /// `None` if the responder has it.
    admission: Option<Admission>,
}

impl RequestEnd {
    fn finish(self, ended: std::thread::Result<Result<Bytes>>) {
        let result = ended.unwrap_or_else(|panic| {
            let text = panic
                .downcast_ref::<&str>()
                .copied()
                .or_else(|| panic.downcast_ref::<String>().map(String::as_str));
            let message = format!("the handler panicked: {}", text.unwrap_or("(no message)"));
            tracing::error!(target: HANDLER, %message, "handler panicked");
            Err(Error::new(ErrorKind::HandlerFailed, message))
        });
        if let Some(admission) = self.admission {
            admission.end(result.as_ref().err());
        }
        if let Some(responder) = self.responder {
            let _ = responder.respond_as_handler(result);
        } else if let Err(error) = result {
            tracing::warn!(target: HANDLER, %error, "a one-way request failed");
        }
    }
}

/// The handlers of a silo: one per actor type, and optionally one for all other types.
#[derive(Default)]
pub(crate) struct Handlers {
    pub(crate) by_type: HashMap<String, Arc<dyn Handler>>,
    pub(crate) catch_all: Option<Arc<dyn Handler>>,
    /// The types of `by_type` that are actors.
    pub(crate) actors: Vec<String>,
    /// The types of `by_type` that are not announced, because they belong to Quark itself.
    pub(crate) internal: Vec<String>,
}

impl Handlers {
    /// Returns the actor types to announce; `None`, meaning all, if there is a catch-all handler.
    pub(crate) fn actor_types(&self) -> Option<Vec<String>> {
        if self.catch_all.is_some() {
            return None;
        }
        let declared = self.by_type.keys().filter(|actor_type| !self.internal.contains(actor_type));
        let mut types: Vec<_> = declared.cloned().collect();
        types.sort();
        Some(types)
    }
}

/// The handlers of a running silo, each with its load.
pub(crate) struct HandlerTable {
    by_type: foldhash::HashMap<String, HandlerEntry>,
    catch_all: Option<HandlerEntry>,
}

pub(crate) struct HandlerEntry {
    pub(crate) handler: Arc<dyn Handler>,
    pub(crate) activity: Arc<HandlerActivity>,
}

impl HandlerTable {
    pub(super) fn new(handlers: Handlers, metrics: &Arc<SiloMetrics>) -> Self {
        let activity = || Arc::new(HandlerActivity::new(metrics.clone()));
        let entry = |handler| HandlerEntry { handler, activity: activity() };
        let by_type = handlers.by_type.into_iter().map(|(name, handler)| (name, entry(handler))).collect();
        Self { by_type, catch_all: handlers.catch_all.map(entry) }
    }

    /// The handler of an actor type: its own, or else the one for all other types.
    pub(super) fn of(&self, actor_type: &str) -> Option<&HandlerEntry> {
        self.by_type.get(actor_type).or(self.catch_all.as_ref())
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &HandlerEntry> {
        self.by_type.values().chain(&self.catch_all)
    }

    /// The handlers with their actor types; `None` for the one of all other types.
    pub(crate) fn named(&self) -> impl Iterator<Item = (Option<&str>, &HandlerEntry)> {
        let by_type = self.by_type.iter().map(|(name, entry)| (Some(name.as_str()), entry));
        by_type.chain(self.catch_all.iter().map(|entry| (None, entry)))
    }
}

/// A boxed future that can be sent between threads.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;
