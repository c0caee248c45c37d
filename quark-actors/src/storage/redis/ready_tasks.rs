//! What this process knows of the tasks that wait for a worker. Each partition has its own index of them, and a worker looks far too often
//! to read all. So a look reads the partitions that are known to have changed, and those whose turn it is. An idle worker leaves out those that still
//! have the version of their last read. No I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant, SystemTime};

use foldhash::HashMap;

use super::job_format::{self, Lane};
use super::versions::Version;
use crate::storage::jobs::{ReadyQuery, Turn, order_of_tasks};
use crate::storage::{PARTITIONS, to_millis};

/// The time within which each partition has its turn, and the same while hints tell of changes.
const ROUND: Duration = Duration::from_secs(1);
const CALM_ROUND: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct ReadyTasks {
    by_partition: BTreeMap<u16, Partition>,
    /// Those whose tasks were given out, and so will change.
    stale: BTreeSet<u16>,
    /// The versions that partitions have had before a read.
    versions: HashMap<u16, Version>,
    /// The partition whose turn is next, and when the last one had its turn.
    turn: (u16, Option<Instant>),
}

struct Partition {
    tasks: Vec<Listed>,
    /// While it is the same, Redis does not send the entries again.
    digest: String,
}

struct Listed {
    lane: Lane,
    due: SystemTime,
    sent: SystemTime,
    entry: String,
}

impl Listed {
    fn turn(&self) -> Turn {
        let since = to_millis(self.due.max(self.sent));
        Turn { priority: self.lane.priority, key: self.lane.fairness_key.clone(), since }
    }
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

    /// Returns true if the partition has been read since it got this version.
    pub(super) fn has_read(&self, partition: u16, version: Version) -> bool {
        self.versions.get(&partition) == Some(&version)
    }

    /// Takes the versions that partitions have had before they were read.
    pub(super) fn note_read(&mut self, versions: impl IntoIterator<Item = (u16, Version)>) {
        self.versions.extend(versions);
    }

    /// Returns `None` unless the partition is known to have tasks.
    pub(super) fn digest(&self, partition: u16) -> Option<&str> {
        self.by_partition.get(&partition).map(|known| known.digest.as_str())
    }

    /// Takes the first entries `r:` of a partition.
    pub(super) fn set(&mut self, partition: u16, entries: Vec<String>, digest: String) {
        let listed = |entry: String| {
            let (lane, due, sent) = job_format::parse_ready_entry(&entry)?;
            Some(Listed { lane, due, sent, entry })
        };
        if entries.is_empty() {
            self.by_partition.remove(&partition);
        } else {
            let tasks = entries.into_iter().filter_map(listed).collect();
            self.by_partition.insert(partition, Partition { tasks, digest });
        }
    }

    /// Returns the entries of the first tasks of each name that are due, and that of the next one of all to become due.
    pub(super) fn take(&mut self, query: &ReadyQuery, most: usize) -> Vec<(u16, String)> {
        let (demands, now) = (&query.demands, query.now);
        let by_name: HashMap<_, _> =
            demands.iter().enumerate().map(|(at, it)| (it.name.as_str(), at)).collect();
        let (mut due, mut next) = (vec![Vec::<(u16, &Listed)>::new(); demands.len()], None::<(u16, &Listed)>);
        for (partition, known) in &self.by_partition {
            for task in &known.tasks {
                let is_wanted = task.due <= now || next.is_none_or(|(_, next)| task.due < next.due);
                if is_wanted
                    && let Some(&at) = by_name.get(task.lane.name.as_str())
                    && task.lane.priority >= demands[at].lowest
                    && query.takes(&demands[at], &task.lane.queue)
                {
                    if task.due <= now {
                        due[at].push((*partition, task));
                    } else {
                        next = Some((*partition, task));
                    }
                }
            }
        }
        for (tasks, demand) in due.iter_mut().zip(demands) {
            tasks.sort_by_key(|(_, task)| (order_of_tasks(task.lane.priority, task.due), task.sent));
            if tasks.iter().any(|(_, task)| !task.lane.fairness_key.is_empty()) {
                demand.cursor.arrange(tasks, |(_, task)| task.turn());
            }
            tasks.truncate(demand.room(most));
            self.stale.extend(tasks.iter().map(|(partition, _)| *partition));
        }
        due.into_iter()
            .flatten()
            .chain(next)
            .map(|(partition, task)| (partition, task.entry.clone()))
            .collect()
    }
}
