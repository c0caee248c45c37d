//! The inbox: passes received requests to their handlers in order, or refuses them immediately.

mod handler_shutdown;
mod held_until_open;

use std::ops::Deref;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use arc_swap::ArcSwapOption;
use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::requests::admission::Admission;
use crate::requests::answers_in_parts::PartsTable;
use crate::requests::handler::BoxFuture;
use crate::requests::handler_limits::{HandlerCapacity, Overload};
use crate::requests::handler_table::{HandlerEntry, HandlerTable, Handlers};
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

    /// The limits of each handler.
    pub(crate) fn capacity(&self) -> HandlerCapacity {
        self.capacity
    }

    pub(crate) fn start(&self, runtime: &Handle) {
        if let Some(handlers) = &*self.handlers.load() {
            handlers.all().for_each(|entry| entry.handler.start(runtime));
        }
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

    /// Returns the number of one-way requests that wait for their handlers.
    pub(crate) fn waiting_one_way(&self) -> usize {
        let handlers = self.handlers.load();
        handlers
            .iter()
            .flat_map(|handlers| handlers.all())
            .map(|entry| entry.activity.waiting_one_way())
            .sum()
    }

    /// Returns the handler's description of an actor.
    pub(crate) fn describe_actor(&self, actor_type: &str, actor_id: &str) -> Option<String> {
        self.handlers.load().as_ref()?.of(actor_type)?.handler.describe_actor(actor_id)
    }

    /// Returns the handler's details of an actor.
    pub(crate) fn actor_details(
        &self,
        actor_type: &str,
        actor_id: &str,
    ) -> Option<BoxFuture<'static, String>> {
        self.handlers.load().as_ref()?.of(actor_type)?.handler.actor_details(actor_id)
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
        let entry = match self.count_in(handlers, &mut request, now) {
            Ok(entry) => entry,
            Err(error) => return Err((request, error)),
        };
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

    /// Counts a request against the limits of its handler, which it is not passed to.
    ///
    /// # Errors
    /// `NO_HANDLER`, `OVERLOADED` or `NOT_RUNNING`.
    pub(crate) fn admit_own(&self, request: &mut Request, now: Instant) -> Result<(), Error> {
        self.count_in(self.handlers().as_ref().ok_or_else(not_running)?, request, now).map(drop)
    }

    #[inline]
    fn count_in<'a>(
        &self,
        handlers: &'a HandlerTable,
        request: &mut Request,
        now: Instant,
    ) -> Result<&'a HandlerEntry, Error> {
        let credit = request.take_credit();
        let actor_type = request.actor_type();
        let entry = handlers.for_request(request.envelope())?;
        let capacity = self.capacity.for_type(actor_type);
        let admission = Admission::new(&entry.activity, request.envelope(), credit, capacity, now).map_err(
            |overload| {
                let has = match overload {
                    Overload::Requests => format!("{} requests", self.capacity.requests),
                    Overload::Bytes => format!("payloads of up to {} bytes", self.capacity.bytes),
                };
                Error::new(
                    ErrorKind::Overloaded,
                    format!("the handler of actor type {actor_type:?} has {has} already"),
                )
            },
        )?;
        request.set_admission(admission, &*entry.handler);
        request.settle_shapes(entry.reads_shapes);
        request.accept_parts(&self.parts, entry.reads_shapes);
        Ok(entry)
    }
}
