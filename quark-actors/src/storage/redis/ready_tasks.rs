//! What this process knows of the tasks that wait for a worker. Each partition has its own index of them, and a worker looks far too often
//! to read all. So a look reads the partitions that are known to have changed, and those whose turn it is. No I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant, SystemTime};

use super::job_format;
use crate::storage::PARTITIONS;
use crate::storage::jobs::{Demand, order_of_tasks};

/// The time within which each partition has its turn, and the same while hints tell of changes.
const ROUND: Duration = Duration::from_secs(1);
const CALM_ROUND: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct ReadyTasks {
    by_partition: BTreeMap<u16, Vec<Listed>>,
    /// Those whose tasks were given out, and so will change.
    stale: BTreeSet<u16>,
    /// The partition whose turn is next, and when the last one had its turn.
    turn: (u16, Option<Instant>),
}

struct Listed {
    name: String,
    priority: i16,
    due: SystemTime,
    sent: SystemTime,
    entry: String,
}

impl ReadyTasks {
    /// Returns the partitions to read now.
    pub(super) fn partitions_to_read(&mut self, changed: &[u16], is_calm: bool, now: Instant) -> Vec<u16> {
        let ((first, last_turn), round) = (self.turn, if is_calm { CALM_ROUND } else { ROUND });
        let share = last_turn.map_or(1.0, |last| (now - last).div_duration_f32(round).min(1.0));
        let count = (share * f32::from(PARTITIONS)) as u16;
        if count > 0 {
            self.turn = ((first + count) % PARTITIONS, Some(now));
        }
        let mut all = std::mem::take(&mut self.stale);
        all.extend(
            (first..first + count).map(|partition| partition % PARTITIONS).chain(changed.iter().copied()),
        );
        all.into_iter().collect()
    }

    /// Takes the first entries `r:` of a partition.
    pub(super) fn set(&mut self, partition: u16, entries: Vec<String>) {
        let listed = |entry: String| {
            let (name, priority, due, sent) = job_format::parse_ready_entry(&entry)?;
            Some(Listed { name, priority, due, sent, entry })
        };
        if entries.is_empty() {
            self.by_partition.remove(&partition);
        } else {
            self.by_partition.insert(partition, entries.into_iter().filter_map(listed).collect());
        }
    }

    /// Returns the entries of the first tasks of a name that are due, and that of the next one to become due.
    pub(super) fn take(&mut self, demand: &Demand, now: SystemTime, most: usize) -> Vec<(u16, String)> {
        let all =
            self.by_partition.iter().flat_map(|(partition, all)| all.iter().map(|task| (*partition, task)));
        let wanted = all.filter(|(_, task)| task.name == *demand.name && task.priority >= demand.lowest);
        let (mut due, later): (Vec<_>, Vec<_>) = wanted.partition(|(_, task)| task.due <= now);
        due.sort_by_key(|(_, task)| (order_of_tasks(task.priority, task.due), task.sent));
        due.truncate(demand.room(most));
        self.stale.extend(due.iter().map(|(partition, _)| *partition));
        due.extend(later.into_iter().min_by_key(|(_, task)| task.due));
        due.into_iter().map(|(partition, task)| (partition, task.entry.clone())).collect()
    }
}
