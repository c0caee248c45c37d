//! The metrics of an actor type: activations, deactivations, reminder delay and store latency.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quark_core::ErrorKind;
use quark_core::metrics::{Durations, Histogram, Instrument, InstrumentKind, MetricSet, STORE_DURATION};

use crate::rules::actors::EndReason;

const STARTS: Instrument = Instrument {
    name: "quark.activation.duration",
    unit: "s",
    kind: InstrumentKind::Histogram,
    description: "Time that actors took to start, including the read of their state.",
};
const ENDS: Instrument = Instrument {
    name: "quark.deactivations",
    unit: "{actor}",
    kind: InstrumentKind::Counter,
    description: "Actors that ended.",
};
const REMINDER_DELAY: Instrument = Instrument {
    name: "quark.reminder.delay",
    unit: "s",
    kind: InstrumentKind::Histogram,
    description: "Time between the due time of reminders and their calls.",
};

const REASONS: [EndReason; 5] =
    [EndReason::Idle, EndReason::Moved, EndReason::Stopped, EndReason::Failed, EndReason::Deleted];

#[derive(Default)]
pub(crate) struct TypeMetrics {
    starts: Durations,
    /// Deactivation counts, in the order of [`REASONS`].
    ends: [AtomicU64; REASONS.len()],
    reminder_delay: Histogram,
    /// The latencies of store operations.
    store: Arc<Durations>,
}

impl TypeMetrics {
    pub(crate) fn started(&self, duration: Duration, error: Option<ErrorKind>) {
        self.starts.record("", "", error, duration);
    }

    pub(crate) fn ended(&self, reason: EndReason) {
        let ends = REASONS.iter().zip(&self.ends);
        for (_, count) in ends.filter(|(known, _)| **known == reason) {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn reminded(&self, delay: Duration) {
        self.reminder_delay.record(delay);
    }

    pub(crate) fn store(&self) -> Arc<Durations> {
        self.store.clone()
    }

    pub(crate) fn collect(&self, actor_type: &str, set: &mut MetricSet) {
        let attributes = || vec![("quark.actor.type", actor_type.to_owned())];
        self.starts.collect(set, STARTS, |_, _| attributes());
        for (reason, count) in REASONS.iter().zip(&self.ends) {
            let attributes = [attributes(), vec![("quark.reason", reason.as_str().to_owned())]].concat();
            set.number(ENDS, attributes, count.load(Ordering::Relaxed) as f64);
        }
        set.histogram(REMINDER_DELAY, attributes(), &self.reminder_delay);
        self.store.collect(set, STORE_DURATION, |system, operation| {
            vec![("db.system.name", system.to_owned()), ("db.operation.name", operation.to_owned())]
        });
    }
}
