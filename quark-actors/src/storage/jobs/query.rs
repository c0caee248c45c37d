//! The questions about many jobs. A store has an index for each.

use std::time::SystemTime;

use quark_core::Text;

use super::id::JobId;
use super::ready::ReadyQuery;
use super::row::{JobRow, Stage};
use super::status::JobStatus;
use crate::storage::ActorKey;

/// The jobs to find. Where the order is not given, it is stable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobQuery {
    /// The jobs of an actor at one stage, by their [numbers](JobRow::number).
    OfActor(ActorKey, Stage),
    /// The same, with the highest number first.
    LastOfActor(ActorKey, Stage),
    /// The delayed jobs of an actor, by the times at which they are [due](JobRow::due) and then by their numbers. Those without such a
    /// time are left out.
    Delays(ActorKey),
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
        /// A store may leave out the ended jobs that are due after this time. A test clock looks so far ahead that it would get them all.
        ended_until: Option<SystemTime>,
    },
    /// The tasks that [wait for a worker](JobRow::waits_for_worker). This has no pages, and `most` limits that of each demand.
    Ready(ReadyQuery),
    /// The jobs of a class, with the [latest](JobRow::since) first.
    Newest {
        /// The class.
        class: JobClass,
        /// `None` for all types.
        actor_type: Option<Text>,
    },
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
