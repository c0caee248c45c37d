//! The counts of the stored messages of an actor type, and of a single queue.

use serde::{Deserialize, Serialize};

/// The stored messages and jobs of one actor type. Not a stable interface.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct Backlog {
    /// Those that wait or run.
    pub waiting: u64,
    /// The jobs among those.
    pub waiting_jobs: u64,
    /// Those that were set aside.
    pub set_aside: u64,
    /// The jobs that are remembered as failed, or with an undo in doubt.
    pub failed_jobs: u64,
    /// The age of the oldest waiting message, in seconds. Jobs do not count.
    pub age: f64,
}

impl Backlog {
    /// Adds the messages of other actors.
    pub fn add(&mut self, other: &Self) {
        self.waiting += other.waiting;
        self.waiting_jobs += other.waiting_jobs;
        self.set_aside += other.set_aside;
        self.failed_jobs += other.failed_jobs;
        self.age = self.age.max(other.age);
    }
}

/// The stored messages of one queue. Not a stable interface.
#[doc(hidden)]
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct QueueBacklog {
    /// The receiver, as in `Cart/ann`.
    pub actor: String,
    /// The actor that has sent them, if they have a single one.
    pub sender: Option<String>,
    /// `waiting`, `jobs` or `aside`.
    pub status: String,
    /// Their number.
    pub length: u64,
    /// The age of the first one, in seconds.
    pub age: f64,
}

impl QueueBacklog {
    /// Keeps the queues that matter most to an operator: those set aside, then the oldest, with jobs last.
    pub fn keep_most_urgent(queues: &mut Vec<Self>, most: usize) {
        let rank = |queue: &Self| (queue.status != "aside", queue.status == "jobs");
        queues.sort_by(|one, other| rank(one).cmp(&rank(other)).then(other.age.total_cmp(&one.age)));
        queues.truncate(most);
    }
}
