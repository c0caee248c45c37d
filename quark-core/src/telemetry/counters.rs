//! The counters and histograms that a silo or client updates while it runs.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use super::events::EventLog;
use super::failures::RecentFailures;
use super::hot_actors::HotActors;
use super::spans::Tracer;
use super::unawaited::UnawaitedFailures;
use crate::metrics::{Durations, HistogramSlot};
use crate::types::envelope::Text;
use crate::types::error::{Error, ErrorKind};
use crate::types::names::INTERNAL_PREFIX;

/// Measurements of a silo or client. `routing::exported_metrics` reads them.
#[derive(Default)]
pub(crate) struct SiloMetrics {
    /// The requests that arrive here, by actor type and method.
    pub(crate) served: Durations,
    /// The calls to other silos.
    pub(crate) called: Arc<Durations>,
    pub(crate) hot_actors: HotActors,
    pub(crate) events: EventLog,
    pub(crate) unawaited: UnawaitedFailures,
    pub(crate) failures: RecentFailures,
    pub(crate) traffic: Traffic,
    /// Records spans, if the program has set a tracer.
    pub(crate) tracer: OnceLock<Arc<dyn Tracer>>,
    /// The router of the silo. Every request has a way here, and so finds its silo without a reference of its own.
    pub(crate) router: OnceLock<std::sync::Weak<dyn std::any::Any + Send + Sync>>,
    /// The number of broken links per error kind, in the order of [`ErrorKind::ALL`].
    link_errors: [AtomicU64; ErrorKind::ALL.len()],
}

/// Payload bytes received and sent. Aligned to avoid false sharing, because the counters change with each batch.
#[derive(Default)]
#[repr(align(128))]
pub(crate) struct Traffic {
    pub(crate) received: AtomicU64,
    pub(crate) sent: AtomicU64,
}

impl SiloMetrics {
    /// Records the failure of a request that was counted in this slot of [`served`](Self::served).
    #[cold]
    pub(crate) fn request_failed(&self, slot: HistogramSlot, new: Option<&(Text, Text)>, error: &Error) {
        let names = new.or_else(|| self.served.names(slot));
        if let Some((actor_type, method)) = names {
            self.events.failed(actor_type, method, error);
        }
        self.failures.call_failed(slot, names, &self.served, error);
    }

    /// Counts a request that has reached no handler.
    pub(crate) fn request_turned_away(&self, actor_type: &Text, method: &Text, error: &Error) {
        self.served.refused(actor_type, method, error.kind());
        self.events.failed(actor_type, "", error);
        // The other reasons concern the route, which the caller chooses again.
        if error.kind() == ErrorKind::Overloaded && !method.starts_with(INTERNAL_PREFIX) {
            let slot =
                Some(self.served.slot_for(actor_type, method)).filter(|slot| *slot != HistogramSlot::New);
            let names = (actor_type.clone(), method.clone());
            self.failures.call_failed(
                slot.unwrap_or(HistogramSlot::Other),
                Some(&names),
                &self.served,
                error,
            );
        }
    }

    pub(crate) fn link_broke(&self, error: ErrorKind) {
        let errors = ErrorKind::ALL.iter().zip(&self.link_errors);
        for (_, count) in errors.filter(|(kind, _)| **kind == error) {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn set_tracer(&self, tracer: Option<Arc<dyn Tracer>>) {
        if let Some(tracer) = tracer {
            let _ = self.tracer.set(tracer);
        }
    }

    /// Returns the number of broken links for each error kind that has occurred.
    pub(crate) fn link_errors(&self) -> impl Iterator<Item = (ErrorKind, u64)> {
        let errors = ErrorKind::ALL.iter().zip(&self.link_errors);
        errors.map(|(kind, count)| (*kind, count.load(Ordering::Relaxed))).filter(|(_, count)| *count > 0)
    }
}

/// Incidents that are counted instead of reported.
#[derive(Default)]
pub(crate) struct Counters {
    pub(crate) late_responses: AtomicU64,
    pub(crate) answers_without_link: AtomicU64,
    pub(crate) unknown_messages: AtomicU64,
    pub(crate) one_way_refused: AtomicU64,
}

/// A snapshot of the counters, which only grow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CounterValues {
    /// Responses to calls that had already ended.
    pub late_responses: u64,
    /// Responses whose link was gone.
    pub answers_without_link: u64,
    /// Messages of an unknown kind, and invalid control messages.
    pub unknown_messages: u64,
    /// One-way requests that reached no handler.
    pub one_way_refused: u64,
}

impl Counters {
    pub(crate) fn values(&self) -> CounterValues {
        let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        CounterValues {
            late_responses: get(&self.late_responses),
            answers_without_link: get(&self.answers_without_link),
            unknown_messages: get(&self.unknown_messages),
            one_way_refused: get(&self.one_way_refused),
        }
    }
}
