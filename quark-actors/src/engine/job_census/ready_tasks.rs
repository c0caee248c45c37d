//! The tasks that only wait for a worker: the metrics by which workers are scaled, and the queues that have none.

use std::collections::BTreeMap;
use std::time::SystemTime;

use quark_core::metrics::{Instrument, InstrumentKind, JobCause, JobTrouble, MetricSet};
use quark_core::{SiloInfo, Text, View};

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

#[derive(Default)]
pub(super) struct ReadyTasks {
    /// By name. Most jobs do not store their queue, so a task keeps the one that a worker has announced last.
    own_queues: BTreeMap<Text, Text>,
    /// By name and queue, if that is known.
    ready: BTreeMap<(Text, Option<Text>), Ready>,
}

#[derive(Default)]
struct Ready {
    count: u64,
    age: f64,
}

impl ReadyTasks {
    pub(super) fn update(&mut self, counts: Vec<ReadyCount>, view: &View, now: Option<SystemTime>) {
        for (name, definition) in view.silos().flat_map(|silo| silo.tasks.iter()) {
            self.own_queues.insert(name.into(), definition.queue().into());
        }
        let idle = |(name, queue): (&Text, &Text)| ((name.clone(), Some(queue.clone())), Ready::default());
        self.ready = self.own_queues.iter().map(idle).collect();
        for ReadyCount { name, queue, count, since } in counts {
            let age =
                now.zip(since).and_then(|(now, since)| now.duration_since(since).ok()).unwrap_or_default();
            let queue = if queue.is_empty() { self.own_queue(&name, view) } else { Some(queue) };
            let ready = self.ready.entry((name, queue)).or_default();
            (ready.count, ready.age) = (ready.count + count, ready.age.max(age.as_secs_f64()));
        }
    }

    fn own_queue(&self, name: &str, view: &View) -> Option<Text> {
        let of_others = || view.silos().find_map(|silo| silo.tasks.queue_of(name)).map(Into::into);
        self.own_queues.get(name).cloned().or_else(of_others)
    }

    /// Names the jobs in queues that none of the workers with their task takes.
    pub(super) fn without_workers(&self, view: &View) -> Vec<JobTrouble> {
        let trouble = |((name, queue), ready): (&(Text, Option<Text>), &Ready)| {
            let queue =
                queue.as_ref().filter(|_| ready.count > 0 && !view.ring_of_actors(name).is_empty())?;
            // With little room, gossip leaves out the tasks of a silo, and with them its queues.
            let has_task = |silo: &SiloInfo| {
                silo.tasks.queue_of(name).is_some() || silo.actors.iter().any(|own| own == name.as_str())
            };
            let is_taken = view.silos().any(|silo| silo.tasks.takes(queue) && has_task(silo));
            (!is_taken).then(|| JobTrouble {
                actor_type: name.to_string(),
                count: ready.count,
                cause: JobCause::Queue { name: queue.to_string() },
                ..JobTrouble::default()
            })
        };
        self.ready.iter().filter_map(trouble).collect()
    }

    pub(super) fn collect(&self, metrics: &mut MetricSet) {
        for ((name, queue), Ready { count, age }) in &self.ready {
            let mut attributes = vec![("quark.actor.type", name.to_string())];
            attributes.extend(queue.as_ref().map(|queue| ("quark.queue", queue.to_string())));
            metrics.number(READY, attributes.clone(), *count as f64);
            metrics.number(AGE, attributes, *age);
        }
    }
}
