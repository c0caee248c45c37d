//! Counts the messages that wait in this silo's partitions. A count of many queues takes several looks of the scanner.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::SystemTime;

use quark_core::metrics::{Backlog, Instrument, InstrumentKind, MetricSet, QueueBacklog};
use tokio::time::Instant;

use crate::storage::ActorKey;
use crate::storage::queues::{Queue, QueueSummary};

/// The number of queues that inspection tools get by name.
const MAX_NAMED: usize = 20;

const WAITING: Instrument = Instrument {
    name: "quark.messages.waiting",
    unit: "{message}",
    kind: InstrumentKind::UpDownCounter,
    description: "Messages and jobs that wait or run. Each is counted by one silo.",
};
const SET_ASIDE: Instrument = Instrument {
    name: "quark.messages.set_aside",
    unit: "{message}",
    kind: InstrumentKind::UpDownCounter,
    description: "Messages and jobs that were set aside, in the partitions that this silo reads.",
};
const AGE: Instrument = Instrument {
    name: "quark.messages.age",
    unit: "s",
    kind: InstrumentKind::Gauge,
    description: "Age of the oldest message that waits, in the partitions that this silo reads. Jobs do not count.",
};

/// For each lane of the store.
#[derive(Default)]
pub(crate) struct Census(Mutex<BTreeMap<u64, Counts>>);

#[derive(Default)]
struct Counts {
    complete: Count,
    /// By type, the queues that the last look has found due. They are all read each time, so their number is never behind.
    due: BTreeMap<String, Backlog>,
    /// The count that is under way, with its last queue and its beginning.
    partial: Option<(Count, (ActorKey, Queue), Instant)>,
}

#[derive(Default)]
struct Count {
    queues: usize,
    types: BTreeMap<String, Backlog>,
    most_urgent: Vec<QueueBacklog>,
}

impl Counts {
    /// Returns the last whole count, until the next one has passed it.
    fn best(&self) -> &Count {
        let partial = self.partial.as_ref().map(|(count, ..)| count);
        partial.filter(|partial| partial.queues > self.complete.queues).unwrap_or(&self.complete)
    }
}

impl Census {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Counts>> {
        self.0.lock().expect("no panic while locked")
    }

    pub(crate) fn keep_lanes(&self, is_kept: impl Fn(u64) -> bool) {
        self.lock().retain(|lane, _| is_kept(*lane));
    }

    /// Returns the queue after which the count of a lane goes on, and the time at which it has begun.
    pub(crate) fn place(&self, lane: u64) -> (Option<(ActorKey, Queue)>, Instant) {
        let lanes = self.lock();
        let partial = lanes.get(&lane).and_then(|counts| counts.partial.as_ref());
        partial.map_or((None, Instant::now()), |(_, last, began)| (Some(last.clone()), *began))
    }

    pub(crate) fn set_due(&self, lane: u64, due: DueCount) {
        self.lock().entry(lane).or_default().due = due.0;
    }

    /// Counts the next queues of a lane.
    pub(crate) fn add(&self, lane: u64, page: &[QueueSummary], is_last: bool, now: SystemTime) {
        let mut lanes = self.lock();
        let counts = lanes.entry(lane).or_default();
        let (mut count, began) = counts
            .partial
            .take()
            .map_or((Count::default(), Instant::now()), |(count, _, began)| (count, began));
        for queue in page.iter().filter(|queue| queue.queue.has_messages()) {
            let backlog = backlog_of(queue, now);
            count.types.entry(queue.actor.actor_type.to_string()).or_default().add(&backlog);
            count.most_urgent.push(named(queue, now));
        }
        count.queues += page.len();
        QueueBacklog::keep_most_urgent(&mut count.most_urgent, MAX_NAMED);
        match page.last().filter(|_| !is_last) {
            Some(last) => counts.partial = Some((count, (last.actor.clone(), last.queue.clone()), began)),
            None => counts.complete = count,
        }
    }

    /// By actor type.
    pub(crate) fn backlogs(&self) -> BTreeMap<String, Backlog> {
        let mut all = BTreeMap::<_, Backlog>::new();
        for counts in self.lock().values() {
            let mut types = counts.best().types.clone();
            for (actor_type, due) in &counts.due {
                let counted = types.entry(actor_type.clone()).or_default();
                (counted.waiting, counted.age) = (counted.waiting.max(due.waiting), counted.age.max(due.age));
            }
            types
                .into_iter()
                .for_each(|(actor_type, backlog)| all.entry(actor_type).or_default().add(&backlog));
        }
        all
    }

    pub(crate) fn most_urgent(&self) -> Vec<QueueBacklog> {
        self.lock().values().flat_map(|counts| counts.best().most_urgent.clone()).collect()
    }
}

pub(crate) fn collect(backlogs: BTreeMap<String, Backlog>, metrics: &mut MetricSet) {
    for (actor_type, Backlog { waiting, set_aside, age, .. }) in backlogs {
        for (instrument, number) in [(WAITING, waiting as f64), (SET_ASIDE, set_aside as f64), (AGE, age)] {
            metrics.number(instrument, vec![("quark.actor.type", actor_type.clone())], number);
        }
    }
}

/// The messages of the due queues, by type.
#[derive(Default)]
pub(crate) struct DueCount(BTreeMap<String, Backlog>);

impl DueCount {
    pub(crate) fn add(&mut self, queue: &QueueSummary, now: SystemTime) {
        if queue.queue.has_messages() {
            self.0.entry(queue.actor.actor_type.to_string()).or_default().add(&backlog_of(queue, now));
        }
    }
}

fn backlog_of(queue: &QueueSummary, now: SystemTime) -> Backlog {
    if queue.queue == Queue::ASIDE {
        return Backlog { set_aside: queue.length, ..Backlog::default() };
    }
    let age = now.duration_since(queue.sent).unwrap_or_default().as_secs_f64();
    Backlog { waiting: queue.length, age, ..Backlog::default() }
}

fn named(queue: &QueueSummary, now: SystemTime) -> QueueBacklog {
    let name = |actor: &ActorKey| format!("{}/{}", actor.actor_type, actor.actor_id);
    QueueBacklog {
        actor: name(&queue.actor),
        sender: queue.queue.sender().as_ref().map(name),
        status: queue.queue.status().to_owned(),
        length: queue.length,
        age: now.duration_since(queue.sent).unwrap_or_default().as_secs_f64(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn due_messages_count_although_the_count_has_not_come_to_them() {
        let (census, sent) = (Census::default(), SystemTime::UNIX_EPOCH);
        let queue = |id: &str| QueueSummary {
            actor: ActorKey::new("Cart", id),
            queue: Queue::OUTSIDE,
            length: 2,
            sent,
            due: sent,
        };
        let (now, mut due) = (sent + Duration::from_secs(7), DueCount::default());
        ["a", "b", "c"].into_iter().for_each(|id| due.add(&queue(id), now));
        census.set_due(0, due);
        census.add(0, &[queue("a")], false, now);
        assert_eq!(census.backlogs()["Cart"], Backlog { waiting: 6, age: 7.0, ..Backlog::default() });
    }
}
