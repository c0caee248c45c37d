//! The questions about many jobs. A store has an index for each.

use std::cmp::Reverse;
use std::time::SystemTime;

use quark_core::Text;

use super::id::JobId;
use super::row::{JobRow, Stage};
use super::status::JobStatus;
use crate::storage::{ActorKey, to_millis};

/// The jobs to find. Where the order is not given, it is stable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobQuery {
    /// The jobs of an actor at one stage, by their [numbers](JobRow::number).
    OfActor(ActorKey, Stage),
    /// All jobs of some actors. Those of one actor come together, and at each stage by their numbers.
    OfActors {
        /// Empty for all types.
        actor_type: Text,
        /// The beginning of their ids, if they have a type.
        id_prefix: Text,
    },
    /// The jobs that are [due](JobRow::due), by partition and then by that time. Tasks that
    /// [wait for a worker](JobRow::waits_for_worker) are left out, unless they have a verdict.
    Due {
        /// Ascending [partitions](ActorKey::partition).
        partitions: Vec<u16>,
        /// The latest time.
        until: SystemTime,
    },
    /// The tasks that [wait for a worker](JobRow::waits_for_worker). This has no pages, and `most` counts for each name: its tasks that are
    /// due by `now`, in the order of `order_of_tasks`. For each priority that this reaches, the next task to become due is added.
    Ready {
        /// Their types.
        names: Vec<Text>,
        /// The latest time that counts as due.
        now: SystemTime,
        /// Partitions that have just changed. A store with an index for each may take a second to notice a change of another.
        changed: Vec<u16>,
    },
    /// The jobs of a class, with the [latest](JobRow::since) first.
    Newest {
        /// The class.
        class: JobClass,
        /// `None` for all types.
        actor_type: Option<Text>,
    },
}

/// Sorts the tasks of one name that are due: by priority; then those that were due at a time, since new ones could keep them waiting
/// for ever; then as they have come.
pub(crate) fn order_of_tasks(priority: i16, due: SystemTime) -> impl Ord + Copy {
    (Reverse(priority), due == SystemTime::UNIX_EPOCH, due)
}

/// Answers [`JobQuery::Ready`] for one name from an index by priority and due time. `highest` returns the highest priority up to one,
/// and `read` the first tasks of a priority whose due times are within two Unix milliseconds.
pub(in crate::storage) fn ready_tasks<E>(
    now: SystemTime,
    most: usize,
    highest: impl Fn(i16) -> Result<Option<i16>, E>,
    read: impl Fn(i16, (i64, i64), usize) -> Result<Vec<JobRow>, E>,
) -> Result<Vec<JobRow>, E> {
    let (now, mut found, mut room, mut limit) = (to_millis(now), Vec::new(), most, Some(i16::MAX));
    while room > 0
        && let Some(priority) = limit.map(&highest).transpose()?.flatten()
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

/// Returns a string above those that begin with `prefix`, and below all others that follow it.
pub(in crate::storage) fn end_of_prefix(prefix: &str) -> String {
    format!("{prefix}{0}{0}", char::MAX)
}

/// Where a job stood in the order of each query when it was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobCursor {
    /// The job.
    pub id: JobId,
    /// Its [stage](super::JobState::stage).
    pub stage: Stage,
    /// Its [number](JobRow::number).
    pub number: u64,
    /// See [`JobRow::since`].
    pub since: SystemTime,
    /// See [`JobRow::due`].
    pub due: Option<SystemTime>,
}

impl From<&JobRow> for JobCursor {
    fn from(row: &JobRow) -> Self {
        Self {
            id: row.id.clone(),
            stage: row.state.stage(),
            number: row.number,
            since: row.since(),
            due: row.due(),
        }
    }
}

/// What jobs are listed and counted by. A job that is a problem is in two classes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum JobClass {
    /// The jobs with this status.
    Status(JobStatus),
    /// Those that [need an operator](super::JobState::is_problem).
    Problem,
}

const PROBLEM: &str = "problem";

impl JobClass {
    /// Iterates over the classes of a job.
    pub(in crate::storage) fn all_of(row: &JobRow) -> impl Iterator<Item = Self> + use<> {
        [Self::Status(row.state.status)].into_iter().chain(row.state.is_problem.then_some(Self::Problem))
    }

    /// Returns the name to store.
    pub(in crate::storage) fn as_str(self) -> &'static str {
        match self {
            Self::Status(status) => status.as_str(),
            Self::Problem => PROBLEM,
        }
    }

    /// Reverses [`as_str`](Self::as_str).
    pub(in crate::storage) fn named(name: &str) -> Option<Self> {
        if name == PROBLEM { Some(Self::Problem) } else { name.parse().ok().map(Self::Status) }
    }
}

/// The number of jobs of one type in one class.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct JobCount {
    /// The type.
    pub actor_type: Text,
    /// The class.
    pub class: JobClass,
    /// The number.
    pub count: u64,
}
