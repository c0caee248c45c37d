//! The count of the stored messages of an actor type.

use serde::{Deserialize, Serialize};

/// The stored messages and jobs of one actor type. Not a stable interface.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct Backlog {
    /// Those that wait or run.
    pub waiting: u64,
    /// Those of the waiting ones whose actor is on a silo that knows no messages.
    pub waiting_for_update: u64,
    /// Those that were set aside.
    pub set_aside: u64,
    /// The age of the oldest waiting message, in seconds. Jobs do not count.
    pub age: f64,
}

impl Backlog {
    /// Adds the messages of other actors.
    pub fn add(&mut self, other: &Self) {
        self.waiting += other.waiting;
        self.waiting_for_update += other.waiting_for_update;
        self.set_aside += other.set_aside;
        self.age = self.age.max(other.age);
    }
}
