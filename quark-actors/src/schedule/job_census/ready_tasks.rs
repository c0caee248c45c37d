//! The metrics by which workers are scaled: the tasks that only wait for one.

use std::collections::BTreeMap;
use std::time::SystemTime;

use quark_core::metrics::{Instrument, InstrumentKind, MetricSet};
use quark_core::{Text, View};

use crate::storage::jobs::ReadyCount;

const READY: Instrument = Instrument {
    name: "quark.tasks.ready",
    unit: "{task}",
    kind: InstrumentKind::UpDownCounter,
    description: "Tasks that only wait for a free worker. One silo counts them for all.",
};
const AGE: Instrument = Instrument {
    name: "quark.tasks.ready.age",
    unit: "s",
    kind: InstrumentKind::Gauge,
    description: "The time for which the oldest of those has waited.",
};

/// By name. A job does not store its queue, so a name keeps the one that a worker has announced last.
#[derive(Default)]
pub(super) struct ReadyTasks(BTreeMap<Text, Ready>);

#[derive(Default)]
struct Ready {
    queue: Option<String>,
    count: u64,
    age: f64,
}

impl ReadyTasks {
    pub(super) fn update(&mut self, counts: Vec<ReadyCount>, view: &View, now: Option<SystemTime>) {
        self.0.retain(|_, ready| ready.queue.is_some());
        self.0.values_mut().for_each(|ready| (ready.count, ready.age) = (0, 0.0));
        for (name, definition) in view.silos().flat_map(|silo| silo.tasks.iter()) {
            self.0.entry(name.into()).or_default().queue = Some(definition.queue().to_owned());
        }
        for ReadyCount { name, count, since } in counts {
            let age =
                now.zip(since).and_then(|(now, since)| now.duration_since(since).ok()).unwrap_or_default();
            let ready = self.0.entry(name).or_default();
            (ready.count, ready.age) = (ready.count + count, ready.age.max(age.as_secs_f64()));
        }
    }

    pub(super) fn collect(&self, metrics: &mut MetricSet) {
        for (name, Ready { queue, count, age }) in &self.0 {
            let mut attributes = vec![("quark.actor.type", name.to_string())];
            attributes.extend(queue.clone().map(|queue| ("quark.queue", queue)));
            metrics.number(READY, attributes.clone(), *count as f64);
            metrics.number(AGE, attributes, *age);
        }
    }
}
