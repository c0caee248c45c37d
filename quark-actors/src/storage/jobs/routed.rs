//! Reads the [routed](super::JobStart::is_routed) tasks. `routed_tasks` in the schema of PostgreSQL takes the same steps.
//!
//! 1. **A read has one [lane](Lane) for each queue of its worker.** If the worker takes all queues, the named ones are one lane together.
//!    So a read costs no more among many queues, and passes over the backlog of no other.
//! 2. **The tasks that are due at once are found by their keys.**
//! 3. **Those that were due at a time are found by that time, while a read has room for all of them.** Only a backlog of such tasks is
//!    read by keys too. Such a read skips the first keys whose tasks all sleep, and passes over the entries of further ones.

use std::cell::Cell;

use quark_core::Text;

use super::fairness::{JobsByKey, Turn, successor};
use super::ready::{Demand, ReadyQuery};
use super::row::JobRow;
use crate::storage::to_millis;

/// A read skips so many keys whose tasks all sleep, with one look each. Among more, passing over their entries costs less.
const SKIPS: usize = 64;

/// The routed tasks with one name, queue and priority.
#[derive(Clone, Copy)]
pub(in crate::storage) struct Lane<'a> {
    pub(in crate::storage) name: &'a Text,
    /// Empty for the tasks whose starts name no queue; `None` for all whose starts name one.
    pub(in crate::storage) queue: Option<&'a str>,
    pub(in crate::storage) priority: i16,
}

/// The tasks of a lane that are due in one way.
#[derive(Clone, Copy)]
pub(in crate::storage) enum Due {
    /// They are in the order of their numbers.
    AtOnce,
    /// At a time, up to this Unix millisecond. They are in the order of their times.
    Until(i64),
}

/// The routed tasks that wait for a worker. A store has the methods without a body.
pub(in crate::storage) trait RoutedIndex: Sized {
    type Error;

    /// Returns the highest priority with tasks, up to that of the lane.
    fn highest(&self, lane: Lane<'_>) -> Result<Option<i16>, Self::Error>;

    /// Returns the first tasks whose due times are within two Unix milliseconds.
    fn timed(&self, lane: Lane<'_>, times: (i64, i64), most: usize) -> Result<Vec<JobRow>, Self::Error>;

    /// Returns the first task of the first key from this one on.
    fn first_from(&self, lane: Lane<'_>, due: Due, key: &str) -> Result<Option<JobRow>, Self::Error>;

    /// Returns the first key from this one on that has tasks with a due time, if all of them come after this Unix millisecond. A store
    /// that finds due tasks without passing over the others need not tell.
    fn sleeping_key(&self, _lane: Lane<'_>, _from: &str, _now: i64) -> Result<Option<String>, Self::Error> {
        Ok(None)
    }

    /// Returns the tasks of a key, without its first `skipped` ones.
    fn of_key(
        &self,
        lane: Lane<'_>,
        due: Due,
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
        let (now, mut found) = (to_millis(query.now), Vec::new());
        let named = query.queues.iter().map(|queue| Some(queue.as_str()));
        let named = named.chain(query.queues.is_empty().then_some(None));
        for queue in demand.takes_own_queue.then_some(Some("")).into_iter().chain(named) {
            let (mut room, mut limit) = (demand.room(most), Some(i16::MAX));
            let lane = |priority| Lane { name: &demand.name, queue, priority };
            while room > 0
                && let Some(priority) = limit.map(|limit| self.highest(lane(limit))).transpose()?.flatten()
                && priority >= demand.lowest
            {
                let lane = lane(priority);
                let by_key = |due| {
                    demand.cursor.select(
                        priority,
                        &DueTasks { index: self, lane, due, skips: SKIPS.into() },
                        room,
                    )
                };
                let mut timed = self.timed(lane, (1, now), room.saturating_add(1))?;
                if timed.len() > room {
                    timed = by_key(Due::Until(now))?;
                }
                let at_once = by_key(Due::AtOnce)?;
                room = room.saturating_sub(timed.len() + at_once.len());
                found.extend(timed.into_iter().chain(at_once));
                found.extend(self.timed(lane, (now + 1, i64::MAX), 1)?);
                limit = priority.checked_sub(1);
            }
        }
        Ok(found)
    }
}

struct DueTasks<'a, T> {
    index: &'a T,
    lane: Lane<'a>,
    due: Due,
    /// What is left of [`SKIPS`].
    skips: Cell<usize>,
}

impl<T: RoutedIndex> JobsByKey for DueTasks<'_, T> {
    type Job = JobRow;
    type Error = T::Error;

    fn first_from(&self, key: &str) -> Result<Option<JobRow>, T::Error> {
        let mut from = key.to_owned();
        while let Due::Until(now) = self.due
            && self.skips.get() > 0
            && let Some(sleeping) = self.index.sleeping_key(self.lane, &from, now)?
        {
            self.skips.set(self.skips.get() - 1);
            from = successor(&sleeping);
        }
        self.index.first_from(self.lane, self.due, &from)
    }

    fn of_key(&self, key: &Text, skipped: usize, most: usize) -> Result<Vec<JobRow>, T::Error> {
        self.index.of_key(self.lane, self.due, key, skipped, most)
    }

    fn turn(&self, task: &JobRow) -> Turn {
        task.turn()
    }
}
