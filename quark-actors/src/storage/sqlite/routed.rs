//! The SQL statements that read the routed tasks.

use quark_core::Text;
use rusqlite::{OptionalExtension as _, Result, ToSql, params};

use super::jobs::{Jobs, select};
use crate::storage::jobs::{Due, JobRow, Lane, RoutedIndex};

/// Completes a statement for a lane of one queue, and for that of all named ones. Their first four values name the lane.
macro_rules! in_both_lanes {
    ($wrap:ident, $rest:literal) => {
        [
            $wrap!(concat!(
                "INDEXED BY job_routed WHERE cluster = ?1 AND type = ?2 AND queue = ?3 AND ",
                $rest
            )),
            $wrap!(concat!(
                "INDEXED BY job_queued WHERE cluster = ?1 AND type = ?2 AND queue <> '' AND ?3 IS NULL AND ",
                $rest
            )),
        ]
    };
}

macro_rules! highest {
    ($rest:expr) => {
        concat!("SELECT max(priority) FROM job ", $rest)
    };
}

/// Completes a statement for the tasks of any lane that were due at a time, up to `?6`.
macro_rules! timed_by_key {
    ($rest:literal) => {
        select!(concat!(
            "INDEXED BY job_timed WHERE cluster = ?1 AND type = ?2 AND coalesce(queue = ?3, queue <> '') AND priority = ?4
            AND routed_ms > 0 AND routed_ms <= ?6 AND ",
            $rest
        ))
    };
}

const HIGHEST: [&str; 2] = in_both_lanes!(highest, "priority <= ?4 AND routed_ms IS NOT NULL");
const TIMED: [&str; 2] = in_both_lanes!(
    select,
    "priority = ?4 AND routed_ms BETWEEN ?5 AND ?6 ORDER BY routed_ms, fairness_key, journal"
);
const FROM_KEY: [&str; 2] = in_both_lanes!(
    select,
    "priority = ?4 AND routed_ms = 0 AND fairness_key >= ?5 ORDER BY fairness_key, journal"
);
const OF_KEY: [&str; 2] = in_both_lanes!(
    select,
    "priority = ?4 AND routed_ms = 0 AND fairness_key = ?5 ORDER BY journal LIMIT -1 OFFSET ?6"
);
const TIMED_FROM_KEY: &str = timed_by_key!("fairness_key >= ?5 ORDER BY fairness_key, routed_ms, journal");
const TIMED_OF_KEY: &str = timed_by_key!("fairness_key = ?5 ORDER BY routed_ms, journal LIMIT -1 OFFSET ?7");
const FIRST_TIMED_KEY: &str = "SELECT fairness_key, routed_ms FROM job INDEXED BY job_timed
    WHERE cluster = ?1 AND type = ?2 AND coalesce(queue = ?3, queue <> '') AND priority = ?4 AND routed_ms > 0 AND fairness_key >= ?5
    ORDER BY fairness_key, routed_ms LIMIT 1";

fn for_lane([one, all_named]: [&'static str; 2], lane: Lane<'_>) -> &'static str {
    if lane.queue.is_some() { one } else { all_named }
}

/// Reads the rows of a statement whose first four values name a lane.
fn in_lane(
    jobs: &Jobs<'_>,
    statement: &str,
    lane: Lane<'_>,
    more: &[&dyn ToSql],
    most: usize,
) -> Result<Vec<JobRow>> {
    let (cluster, name) = (jobs.cluster(), lane.name.as_str());
    jobs.rows(statement, &[params![cluster, name, lane.queue, lane.priority], more].concat()[..], most)
}

impl RoutedIndex for Jobs<'_> {
    type Error = rusqlite::Error;

    fn highest(&self, lane: Lane<'_>) -> Result<Option<i16>> {
        let values = (self.cluster(), lane.name.as_str(), lane.queue, lane.priority);
        self.prepare(for_lane(HIGHEST, lane))?.query_row(values, |row| row.get(0))
    }

    fn timed(&self, lane: Lane<'_>, (from, to): (i64, i64), most: usize) -> Result<Vec<JobRow>> {
        in_lane(self, for_lane(TIMED, lane), lane, params![from, to], most)
    }

    fn first_from(&self, lane: Lane<'_>, due: Due, key: &str) -> Result<Option<JobRow>> {
        let mut found = match due {
            Due::AtOnce => in_lane(self, for_lane(FROM_KEY, lane), lane, params![key], 1)?,
            Due::Until(now) => in_lane(self, TIMED_FROM_KEY, lane, params![key, now], 1)?,
        };
        Ok(found.pop())
    }

    fn sleeping_key(&self, lane: Lane<'_>, from: &str, now: i64) -> Result<Option<String>> {
        let values = (self.cluster(), lane.name.as_str(), lane.queue, lane.priority, from);
        let first: Option<(String, i64)> =
            self.prepare(FIRST_TIMED_KEY)?.query_row(values, |row| row.try_into()).optional()?;
        Ok(first.filter(|(_, due)| *due > now).map(|(key, _)| key))
    }

    fn of_key(
        &self,
        lane: Lane<'_>,
        due: Due,
        key: &Text,
        skipped: usize,
        most: usize,
    ) -> Result<Vec<JobRow>> {
        let (key, skipped) = (key.as_str(), i64::try_from(skipped).unwrap_or(i64::MAX));
        match due {
            Due::AtOnce => in_lane(self, for_lane(OF_KEY, lane), lane, params![key, skipped], most),
            Due::Until(now) => in_lane(self, TIMED_OF_KEY, lane, params![key, now, skipped], most),
        }
    }
}

#[cfg(test)]
#[path = "../../../tests/unit/storage/sqlite/routed.rs"]
mod tests;
