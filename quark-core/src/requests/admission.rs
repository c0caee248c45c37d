//! Admitted requests: they count against the limits of their handler, and are measured.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use crate::metrics::{Ending, Histogram, HistogramSlot, OperationName};
use crate::requests::credit::Credit;
use crate::requests::handler_limits::{
    HandlerCapacity, HandlerLoad, LoadShare, Overload, Permit, PermitCounter,
};
use crate::telemetry::SiloMetrics;
use crate::telemetry::hot_actors::ActorName;
use crate::telemetry::spans::{self, Span, SpanKind};
use crate::types::envelope::Envelope;
use crate::types::error::{Error, Reason};
use crate::types::names::INTERNAL_PREFIX;

/// The requests of one handler. Admitting and running them write to different cache lines, to avoid false sharing.
pub(crate) struct HandlerActivity {
    load: HandlerLoad,
    /// The requests with credit, which are not part of the load, and those of them that have not started.
    one_way: PermitCounter,
    waiting_one_way: PermitCounter,
    metrics: Arc<SiloMetrics>,
    started: Box<StartedRequests>,
}

#[derive(Default)]
struct StartedRequests {
    /// The time between arrival and start of each request.
    waits: Histogram,
    /// The number of started requests that have ended.
    ended: AtomicU64,
}

impl HandlerActivity {
    #[inline]
    pub(crate) fn new(metrics: Arc<SiloMetrics>) -> Self {
        Self {
            load: HandlerLoad::default(),
            one_way: Arc::default(),
            waiting_one_way: Arc::default(),
            started: Box::default(),
            metrics,
        }
    }

    /// Returns the number of unanswered requests.
    pub(crate) fn requests(&self) -> usize {
        self.load.requests() + self.one_way.load(Ordering::Acquire)
    }

    pub(crate) fn waiting_one_way(&self) -> usize {
        self.waiting_one_way.load(Ordering::Acquire)
    }

    /// Returns the number of requests that have started and not ended.
    pub(crate) fn running(&self) -> usize {
        // `ended` is read first, so that the difference is never negative.
        let ended = self.started.ended.load(Ordering::Acquire);
        usize::try_from(self.started.waits.count().saturating_sub(ended)).unwrap_or(usize::MAX)
    }

    pub(crate) fn waits(&self) -> &Histogram {
        &self.started.waits
    }
}

/// A request's share of its handler's capacity, held until it is answered or dropped.
pub(crate) struct Admission {
    activity: Arc<HandlerActivity>,
    share: LoadShare,
    arrived: Instant,
    has_started: bool,
    /// `None` for Quark's own requests, and once the duration is recorded.
    method: Option<HistogramSlot>,
    /// Boxed, because few requests need these fields.
    details: Option<Box<AdmissionDetails>>,
}

#[derive(Default)]
struct AdmissionDetails {
    /// The actor type and the method, if they have no histogram yet.
    names: Option<OperationName>,
    /// The actor, while the busiest actors are being tracked.
    actor: Option<ActorName>,
    started: Option<Instant>,
    /// The request holds no turn, so its duration does not make its actor busy.
    is_interleaved: bool,
    span: Option<Box<dyn Span>>,
    /// Of a one-way request: its places in the two counts of its handler, and its credit.
    _one_way: Option<Permit>,
    waiting: Option<Permit>,
    credit: Option<Credit>,
}

impl Admission {
    /// A request with credit is always admitted.
    ///
    /// # Errors
    /// The limit that the request would exceed.
    #[inline]
    pub(crate) fn new(
        activity: &Arc<HandlerActivity>,
        request: &Envelope,
        credit: Option<Credit>,
        capacity: HandlerCapacity,
        now: Instant,
    ) -> Result<Self, Overload> {
        let share = match credit {
            Some(_) => LoadShare::default(),
            None => activity.load.add(request.payload.len(), capacity)?,
        };
        let metrics = &activity.metrics;
        let is_measured = !request.method_name.starts_with(INTERNAL_PREFIX);
        let method = is_measured.then(|| metrics.served.slot_for(&request.actor_type, &request.method_name));
        let names = matches!(method, Some(HistogramSlot::New))
            .then(|| (request.actor_type.clone(), request.method_name.clone()));
        let actor = (is_measured && metrics.hot_actors.is_counting())
            .then(|| (request.actor_type.clone(), request.actor_id.clone()));
        let details = (names.is_some() || actor.is_some() || credit.is_some()).then(|| {
            let count = |counter| credit.as_ref().and_then(|_| Permit::take(counter, 1, usize::MAX));
            let (one_way, waiting) = (count(&activity.one_way), count(&activity.waiting_one_way));
            Box::new(AdmissionDetails {
                names,
                actor,
                _one_way: one_way,
                waiting,
                credit,
                ..AdmissionDetails::default()
            })
        });
        Ok(Self { share, arrived: now, has_started: false, method, details, activity: activity.clone() })
    }

    /// Begins the span of the request, if the program has set a tracer.
    pub(crate) fn begin_span(&mut self, request: &mut Envelope, is_known: impl FnOnce(&str) -> bool) {
        let Some(tracer) = self.activity.metrics.tracer.get().filter(|_| self.method.is_some()) else {
            return;
        };
        let is_known = is_known(&request.method_name);
        if let Some(span) = spans::begin(&**tracer, SpanKind::Server, request, is_known) {
            self.details.get_or_insert_default().span = Some(span);
        }
    }

    /// Records that the handler has started on the request.
    pub(crate) fn start(&mut self, now: Instant) {
        if self.has_started {
            return;
        }
        self.has_started = true;
        self.activity.started.waits.record(self.since_arrival(now));
        if let Some(details) = &mut self.details {
            (details.started, details.waiting) = (Some(now), None);
        }
    }

    pub(crate) fn set_interleaved(&mut self) {
        if let Some(details) = &mut self.details {
            details.is_interleaved = true;
        }
    }

    /// Records that the request was answered.
    #[inline]
    pub(crate) fn end(mut self, error: Option<&Error>) {
        let error = error.filter(|error| error.reason() != Some(Reason::Suspended));
        if let Some(span) = self.details.as_mut().and_then(|details| details.span.take()) {
            span.end(error);
        }
        self.record(error);
    }

    /// Undoes the admission of a request that goes to another silo.
    pub(crate) fn undo(mut self) {
        self.method = None;
    }

    pub(crate) fn take_credit(&mut self) -> Option<Credit> {
        self.details.as_mut()?.credit.take()
    }

    pub(crate) fn since_arrival(&self, now: Instant) -> Duration {
        now - self.arrived
    }

    fn record(&mut self, error: Option<&Error>) {
        let Some(method) = self.method.take() else { return };
        let (now, metrics) = (Instant::now(), &self.activity.metrics);
        let names = self.details.as_ref().and_then(|details| details.names.as_ref());
        let ending = Ending::of(error);
        let slot = metrics.served.end(method, names, ending, self.since_arrival(now));
        if let Some(error) = error.filter(|_| ending.is_failure()) {
            metrics.request_failed(slot, names, error);
        }
        if let Some(AdmissionDetails { actor: Some(actor), started, is_interleaved, .. }) =
            self.details.as_deref()
        {
            let started = started.filter(|_| !is_interleaved);
            let busy = started.map(|started| now.saturating_duration_since(started)).unwrap_or_default();
            metrics.hot_actors.record(actor.clone(), busy, now);
        }
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        // A one-way request whose handler returned without an answer.
        if self.method.is_some() {
            self.record(None);
        }
        self.activity.load.remove(self.share);
        if self.has_started {
            self.activity.started.ended.fetch_add(1, Ordering::Release);
        }
    }
}
