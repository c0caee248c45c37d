//! Reads the [routed](super::JobStart::is_routed) tasks from an index by name, queue, priority, due time and fairness key.
//! `ready_tasks_12` in the schema of PostgreSQL takes the same steps.
//!
//! Only the tasks that are due at once are found by their keys. So a read never passes over keys whose jobs all sleep.

use quark_core::Text;

use super::ready::{Demand, ReadyQuery};
use super::row::JobRow;
use crate::storage::to_millis;

/// The routed tasks with one name, queue and priority.
#[derive(Clone, Copy)]
pub(in crate::storage) struct Lane<'a> {
    pub(in crate::storage) name: &'a Text,
    pub(in crate::storage) queue: &'a Text,
    pub(in crate::storage) priority: i16,
}

/// The routed tasks that wait for a worker. A store has the methods without a body.
pub(in crate::storage) trait RoutedIndex {
    type Error;

    /// Returns the first queue from this one on in which a name has tasks.
    fn queue_from(&self, name: &Text, queue: &str) -> Result<Option<Text>, Self::Error>;

    /// Returns the highest priority with tasks, up to that of the lane.
    fn highest(&self, lane: Lane<'_>) -> Result<Option<i16>, Self::Error>;

    /// Returns the first tasks whose due times are within two Unix milliseconds.
    fn timed(&self, lane: Lane<'_>, times: (i64, i64), most: usize) -> Result<Vec<JobRow>, Self::Error>;

    /// Returns the oldest task that is due at once of the first key from this one on.
    fn first_from(&self, lane: Lane<'_>, key: &str) -> Result<Option<JobRow>, Self::Error>;

    /// Returns the tasks of a key that are due at once, without the `skipped` oldest.
    fn of_key(
        &self,
        lane: Lane<'_>,
        key: &Text,
        skipped: usize,
        most: usize,
    ) -> Result<Vec<JobRow>, Self::Error>;

    /// Returns the routed tasks that one of the query's demands asks for.
    fn routed_tasks(
        &self,
        query: &ReadyQuery,
        demand: &Demand,
        most: usize,
    ) -> Result<Vec<JobRow>, Self::Error> {
        let (now, name, mut found, mut from) =
            (to_millis(query.now), &demand.name, Vec::new(), String::new());
        while let Some(queue) = self.queue_from(name, &from)? {
            let (mut room, mut limit) = (demand.room(most), query.takes(demand, &queue).then_some(i16::MAX));
            let lane = |priority| Lane { name, queue: &queue, priority };
            while room > 0
                && let Some(priority) = limit.map(|limit| self.highest(lane(limit))).transpose()?.flatten()
                && priority >= demand.lowest
            {
                let timed = self.timed(lane(priority), (1, now), room)?;
                let at_once = by_key(self, lane(priority), demand.cursor.last(priority), room)?;
                room = room.saturating_sub(timed.len() + at_once.len());
                found.extend(timed.into_iter().chain(at_once));
                found.extend(self.timed(lane(priority), (now + 1, i64::MAX), 1)?);
                limit = priority.checked_sub(1);
            }
            from = successor(&queue);
        }
        Ok(found)
    }
}

/// Returns the lowest name above this one.
fn successor(name: &str) -> String {
    format!("{name}\u{1}")
}

/// Returns up to `most` tasks that are due at once: one of each key, beginning after `last`, and then equal shares of the room that is left.
fn by_key<T: RoutedIndex + ?Sized>(
    index: &T,
    lane: Lane<'_>,
    last: &str,
    most: usize,
) -> Result<Vec<JobRow>, T::Error> {
    let mut found = Vec::new();
    for (mut from, end) in [(successor(last), None), (String::new(), Some(last))] {
        while found.len() < most
            && let Some(task) = index.first_from(lane, &from)?
            && end.is_none_or(|end| task.start.fairness_key.as_str() <= end)
        {
            from = successor(&task.start.fairness_key);
            found.push(task);
        }
    }
    let (mut keys, mut skipped): (Vec<_>, _) =
        (found.iter().map(|task| task.start.fairness_key.clone()).collect(), 1);
    while found.len() < most && !keys.is_empty() {
        let room = most - found.len();
        let share = (room / keys.len()).max(1);
        for key in std::mem::take(&mut keys).into_iter().take(room) {
            let tasks = index.of_key(lane, &key, skipped, share)?;
            keys.extend((tasks.len() == share).then_some(key));
            found.extend(tasks);
        }
        skipped = skipped.saturating_add(share);
    }
    Ok(found)
}
