//! The questions about the tasks that [wait for a worker](JobRow::waits_for_worker).

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::SystemTime;

use quark_core::Text;

use super::fairness::KeyCursor;
use super::row::JobRow;
use crate::storage::to_millis;

/// Asks for the tasks of each name that are due, in the order of `order_of_tasks`. The answer also has the next task to become due, among
/// the priorities that this reaches, and may have further such ones.
///
/// [Routed](super::JobStart::is_routed) tasks come on top of the others: up to [`Demand::most`] that were due at a time, and as many that are due
/// at once, as the [cursor](Demand::cursor) selects them. So many may come of the task's own queue, and of each of `queues` or else of all
/// named queues together. The worker merges them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadyQuery {
    /// One for each name.
    pub demands: Vec<Demand>,
    /// Of the tasks whose starts name a queue, it asks for those that name one of these. Without any, it asks for all.
    pub queues: Vec<Text>,
    /// The latest time that counts as due.
    pub now: SystemTime,
    /// Partitions that have just changed. A store with an index for each may take a second to notice a change of another.
    pub changed: Vec<u16>,
    /// Why the worker asks.
    pub occasion: Occasion,
}

impl ReadyQuery {
    /// Asks for all tasks with these names.
    pub fn of(names: impl IntoIterator<Item = Text>, now: SystemTime, changed: Vec<u16>) -> Self {
        let demand = |name| Demand {
            name,
            most: usize::MAX,
            lowest: i16::MIN,
            taken: Vec::new(),
            takes_own_queue: true,
            cursor: KeyCursor::default(),
        };
        let demands = names.into_iter().map(demand).collect();
        Self { demands, queues: Vec::new(), now, changed, occasion: Occasion::News }
    }

    /// Returns true if one of its demands asks for the tasks whose starts name this queue or, if that is empty, none.
    pub(in crate::storage) fn takes(&self, demand: &Demand, queue: &str) -> bool {
        if queue.is_empty() {
            demand.takes_own_queue
        } else {
            self.queues.is_empty() || self.queues.iter().any(|own| own.as_str() == queue)
        }
    }
}

/// What a worker wants of one name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Demand {
    /// The type.
    pub name: Text,
    /// The number of tasks.
    pub most: usize,
    /// Their lowest priority.
    pub lowest: i16,
    /// The numbers of those that the worker has already. They may be left out, and otherwise add to `most`.
    pub taken: Vec<u64>,
    /// The worker takes the task's own queue, and so the jobs whose starts name none.
    pub takes_own_queue: bool,
    /// Where the worker stands in its round of the fairness keys.
    pub cursor: KeyCursor,
}

impl Demand {
    /// Returns the number of tasks to read in a store that does not leave out the taken ones.
    pub(in crate::storage) fn room(&self, most: usize) -> usize {
        self.most.saturating_add(self.taken.len()).min(most)
    }
}

/// Why a worker reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occasion {
    /// It expects tasks.
    News,
    /// Its last read has found none, and nothing has told it of one. If reads are expensive, a store may take five seconds to notice
    /// a task that is not new.
    Poll,
    /// The same while hints reach it. That may then hold for any task.
    CalmPoll,
}

/// Some of the tasks of one name that are due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadyCount {
    /// The type.
    pub name: Text,
    /// The queue that their starts name. If it is empty, they are in that of their task.
    pub queue: Text,
    /// Their number.
    pub count: u64,
    /// The earliest time from which one could have run, as far as that is known.
    pub since: Option<SystemTime>,
}

/// The tasks of one name and fairness key that are due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyCount {
    /// The type.
    pub name: Text,
    /// Never empty.
    pub fairness_key: Text,
    /// Their number.
    pub count: u64,
    /// See [`ReadyCount::since`].
    pub since: Option<SystemTime>,
}

impl KeyCount {
    /// Adds up the counts of each name and key, and returns the `most` highest sums.
    pub(in crate::storage) fn highest(counts: impl IntoIterator<Item = Self>, most: usize) -> Vec<Self> {
        let mut sums = BTreeMap::<_, Self>::new();
        for one in counts.into_iter().filter(|one| !one.fairness_key.is_empty()) {
            let add = |sum: &mut Self| {
                (sum.count, sum.since) =
                    (sum.count + one.count, sum.since.into_iter().chain(one.since).min());
            };
            sums.entry((one.name.clone(), one.fairness_key.clone())).and_modify(add).or_insert(one);
        }
        let mut sums = Vec::from_iter(sums.into_values());
        sums.sort_by_key(|sum| Reverse(sum.count));
        sums.truncate(most);
        sums
    }
}

/// Sorts the tasks of one name that are due: by priority; then those that were due at a time, since new ones could keep them waiting
/// for ever; then as they have come.
pub(crate) fn order_of_tasks(priority: i16, due: SystemTime) -> impl Ord + Copy {
    (Reverse(priority), due == SystemTime::UNIX_EPOCH, due)
}

/// Returns the tasks of a demand that are not routed, from an index by priority and due time. `highest` returns the highest priority up to
/// one, and `read` the first tasks of a priority whose due times are within two Unix milliseconds.
pub(in crate::storage) fn ready_tasks<E>(
    now: SystemTime,
    demand: &Demand,
    most: usize,
    highest: impl Fn(i16) -> Result<Option<i16>, E>,
    read: impl Fn(i16, (i64, i64), usize) -> Result<Vec<JobRow>, E>,
) -> Result<Vec<JobRow>, E> {
    let (now, mut found, mut room, mut limit) =
        (to_millis(now), Vec::new(), demand.room(most), Some(i16::MAX));
    while demand.takes_own_queue
        && room > 0
        && let Some(priority) = limit.map(&highest).transpose()?.flatten()
        && priority >= demand.lowest
    {
        for times in [(1, now), (0, 0)] {
            let due = read(priority, times, room)?;
            room -= due.len();
            found.extend(due);
        }
        found.extend(read(priority, (now + 1, i64::MAX), 1)?);
        limit = priority.checked_sub(1);
    }
    Ok(found)
}
