//! The metrics of the [waiting work](super::waiting), and the queues that have no worker.

use std::collections::BTreeMap;

use quark_core::metrics::{Instrument, InstrumentKind, JobCause, JobTrouble, MetricSet};
use quark_core::{SiloInfo, Text, View};

use super::trouble_of_type;
use super::waiting::{ForWorker, Waiting};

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
const BACKLOG: Instrument = Instrument {
    name: "quark.jobs.backlog",
    unit: "{job}",
    kind: InstrumentKind::UpDownCounter,
    description: "Jobs that wait for a free worker or at a limit. One silo counts them for all.",
};
const BACKLOG_AGE: Instrument = Instrument {
    name: "quark.jobs.backlog.age",
    unit: "s",
    kind: InstrumentKind::Gauge,
    description: "The time for which the oldest job of the backlog has waited.",
};

#[derive(Default)]
pub(super) struct ReadyTasks {
    /// By name. Most jobs do not store their queue, so a task keeps the one that a worker has announced last.
    own_queues: BTreeMap<Text, Text>,
    /// By name and queue, if that is known.
    ready: BTreeMap<(Text, Option<Text>), Ready>,
    /// By the name of the limit.
    at_limits: BTreeMap<String, Ready>,
}

#[derive(Default)]
struct Ready {
    count: u64,
    age: f64,
}

impl Ready {
    fn add(&mut self, count: u64, age: f64) {
        (self.count, self.age) = (self.count + count, self.age.max(age));
    }
}

impl ReadyTasks {
    pub(super) fn update(&mut self, waiting: Waiting, view: &View) {
        for (name, definition) in view.silos().flat_map(|silo| silo.tasks.iter()) {
            self.own_queues.insert(name.into(), definition.queue().into());
        }
        let idle = |(name, queue): (&Text, &Text)| ((name.clone(), Some(queue.clone())), Ready::default());
        self.ready = self.own_queues.iter().map(idle).collect();
        for ForWorker { task, queue, count, waited } in waiting.ready {
            let queue = if queue.is_empty() { self.own_queue(&task, view) } else { Some(queue.into()) };
            self.ready.entry((task.into(), queue)).or_default().add(count, waited.unwrap_or_default());
        }
        self.at_limits.clear();
        for line in waiting.limits {
            self.at_limits.entry(line.name_without_key()).or_default().add(line.count, line.waited);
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
            (!is_taken)
                .then(|| trouble_of_type(name, ready.count, JobCause::Queue { name: queue.to_string() }))
        };
        self.ready.iter().filter_map(trouble).collect()
    }

    pub(super) fn collect(&self, metrics: &mut MetricSet) {
        for ((name, queue), Ready { count, age }) in &self.ready {
            let mut attributes = vec![("quark.actor.type", name.to_string())];
            attributes.extend(queue.as_ref().map(|queue| ("quark.queue", queue.to_string())));
            metrics.number(READY, attributes.clone(), *count as f64);
            metrics.number(AGE, attributes.clone(), *age);
            attributes.push(("quark.reason", "worker".to_owned()));
            metrics.number(BACKLOG, attributes.clone(), *count as f64);
            metrics.number(BACKLOG_AGE, attributes, *age);
        }
        for (name, Ready { count, age }) in &self.at_limits {
            let attributes = vec![("quark.limit", name.clone()), ("quark.reason", "limit".to_owned())];
            metrics.number(BACKLOG, attributes.clone(), *count as f64);
            metrics.number(BACKLOG_AGE, attributes, *age);
        }
    }
}
