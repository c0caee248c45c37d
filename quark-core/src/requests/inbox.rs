//! The inbox: finds the handler of each received request and passes it on in order, or refuses it immediately.

use std::ops::Deref;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use arc_swap::ArcSwapOption;
use tokio::runtime::Handle;
use tokio::time::{Duration, Instant};

use crate::requests::admission::Admission;
use crate::requests::answers_in_parts::{self, PartsTable};
use crate::requests::handler::{BoxFuture, Handler, HandlerTable, Handlers};
use crate::requests::handler_limits::{HandlerCapacity, Overload};
use crate::requests::request::Request;
use crate::telemetry::SiloMetrics;
use crate::types::error::{Error, ErrorKind, not_running};

/// The handlers of a silo. Each has its own limit, so a slow handler only affects its own callers.
pub(crate) struct Inbox {
    /// `None` after the silo has stopped, so that a handler that owns its silo does not keep it alive.
    handlers: ArcSwapOption<HandlerTable>,
    capacity: HandlerCapacity,
    parts: Arc<PartsTable>,
    is_open: AtomicBool,
    /// Requests received before the inbox was opened; `None` afterwards.
    early: Mutex<Option<Vec<Request>>>,
}

impl Inbox {
    pub(crate) fn new(
        handlers: Handlers,
        capacity: HandlerCapacity,
        parts: Arc<PartsTable>,
        metrics: &Arc<SiloMetrics>,
    ) -> Self {
        Self {
            parts,
            handlers: ArcSwapOption::from_pointee(HandlerTable::new(handlers, metrics)),
            capacity,
            is_open: AtomicBool::new(false),
            early: Mutex::new(Some(Vec::new())),
        }
    }

    pub(crate) fn start(&self, runtime: &Handle) {
        if let Some(handlers) = &*self.handlers.load() {
            handlers.all().for_each(|entry| entry.handler.start(runtime));
        }
    }

    /// Lets all handlers hand over to other silos.
    pub(crate) async fn hand_over(&self, deadline: Instant) {
        self.end_handlers(deadline, |handler| handler.hand_over(deadline)).await;
    }

    /// Stops all handlers.
    pub(crate) async fn stop_handlers(&self, deadline: Instant) {
        self.end_handlers(deadline, |handler| handler.stop(deadline)).await;
    }

    /// Handlers observe the deadline themselves and may take a little longer to cancel running work.
    async fn end_handlers(&self, deadline: Instant, end: impl Fn(&dyn Handler) -> BoxFuture<'static, ()>) {
        const GRACE: Duration = Duration::from_secs(2);
        let ends = match &*self.handlers.load() {
            Some(handlers) => handlers.all().map(|entry| end(&*entry.handler)).collect(),
            None => Vec::new(),
        };
        let _ = tokio::time::timeout_at(deadline + GRACE, futures_util::future::join_all(ends)).await;
    }

    /// Starts passing requests to handlers. Other silos may find this one before its program has received the silo
    /// object that handlers need; requests received until then are queued.
    pub(crate) fn open(&self) {
        loop {
            let mut early = self.lock_early();
            let waiting = early.as_mut().map(std::mem::take).unwrap_or_default();
            if waiting.is_empty() {
                *early = None;
                self.is_open.store(true, Ordering::Release);
                return;
            }
            // The handlers are called without the lock, because they may call their own silo.
            drop(early);
            for mut request in waiting {
                if !request.dequeue(Instant::now()) {
                    continue;
                }
                if let Some(entry) =
                    self.handlers.load().as_ref().and_then(|handlers| handlers.of(request.actor_type()))
                {
                    entry.handler.handle(request);
                }
            }
        }
    }

    fn lock_early(&self) -> MutexGuard<'_, Option<Vec<Request>>> {
        self.early.lock().expect("no panic while locked")
    }

    /// Drops the handlers and all queued requests.
    pub(crate) fn close(&self) {
        self.handlers.store(None);
        let early = self.lock_early().take();
        drop(early);
    }

    /// Returns true if no handler has unanswered requests.
    pub(crate) fn is_idle(&self) -> bool {
        self.requests() == 0
    }

    /// Returns the number of unanswered requests.
    pub(crate) fn requests(&self) -> usize {
        let count =
            |handlers: &Arc<HandlerTable>| handlers.all().map(|entry| entry.activity.requests()).sum();
        self.handlers.load().as_ref().map_or(0, count)
    }

    /// Describes an actor, as its handler does.
    pub(crate) fn describe_actor(&self, actor_type: &str, actor_id: &str) -> Option<String> {
        self.handlers.load().as_ref()?.of(actor_type)?.handler.describe_actor(actor_id)
    }

    /// Passes a request that has arrived at `now` to its handler.
    ///
    /// # Errors
    /// `NO_HANDLER`, `OVERLOADED` or `NOT_RUNNING`, together with the request.
    pub(crate) fn admit(&self, request: Request, now: Instant) -> Result<(), (Request, Error)> {
        self.admit_with(&self.handlers(), request, now)
    }

    /// Loads the handlers once, for use with [`admit_with`](Self::admit_with) for many requests.
    pub(crate) fn handlers(&self) -> impl Deref<Target = Option<Arc<HandlerTable>>> {
        self.handlers.load()
    }

    /// Same as [`admit`](Self::admit), with handlers loaded before.
    ///
    /// # Errors
    /// `NO_HANDLER`, `OVERLOADED` or `NOT_RUNNING`, together with the request.
    pub(crate) fn admit_with(
        &self,
        handlers: &Option<Arc<HandlerTable>>,
        mut request: Request,
        now: Instant,
    ) -> Result<(), (Request, Error)> {
        let Some(handlers) = handlers else { return Err((request, not_running())) };
        let actor_type = request.actor_type();
        let Some(entry) = handlers.of(actor_type) else {
            let message = format!("no handler for actor type {actor_type:?}");
            return Err((request, Error::new(ErrorKind::NoHandler, message)));
        };
        // Polls for parts are cheap and long-lived, so they are exempt from the limits.
        let capacity = match actor_type {
            answers_in_parts::TYPE => HandlerCapacity { requests: usize::MAX, bytes: usize::MAX },
            _ => self.capacity,
        };
        match Admission::new(&entry.activity, request.envelope(), capacity, now) {
            Ok(admission) => {
                request.set_admission(admission);
                request.accept_parts(&self.parts);
            }
            Err(overload) => {
                let has = match overload {
                    Overload::Requests => format!("{} requests", self.capacity.requests),
                    Overload::Bytes => format!("payloads of up to {} bytes", self.capacity.bytes),
                };
                let message = format!("the handler of actor type {actor_type:?} has {has} already");
                return Err((request, Error::new(ErrorKind::Overloaded, message)));
            }
        }
        if !self.is_open.load(Ordering::Acquire)
            && let Some(early) = &mut *self.lock_early()
        {
            request.set_queued();
            early.push(request);
            return Ok(());
        }
        entry.handler.handle(request);
        Ok(())
    }
}
