//! The terms on which a job is started: as a task or on its actor, when, how urgently, and what it does to a job like it. They are stored,
//! so their form is frozen. `terms_10` in the schema of PostgreSQL writes them too.

use std::str::FromStr;
use std::time::Duration;

use md5::{Digest as _, Md5};
use prost::Message;
use quark_core::{Error, Result, Text};

use crate::clock::Clock;
use crate::retry::StoredRetry;
use crate::storage::queues::MessageId;

/// The method of every task. Its name is the type of its actor.
pub const TASK_METHOD: &str = "run";
/// Begins the id of a task that was started without one.
const MADE: char = '~';
const MAX_PRIORITY: i32 = 100;

/// What a start does if its task and id, or its actor and method, have a job already.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
#[non_exhaustive]
pub enum IfExists {
    /// It adds a job behind the others.
    Queue = 0,
    /// It adds nothing while such a job has not ended.
    Skip = 1,
    /// It gives one that has not begun its own arguments and time, within ten times the longest delay after the start of that job.
    Replace = 2,
}

const WAYS: [&str; 3] = ["queue", "skip", "replace"];

impl FromStr for IfExists {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let known =
            WAYS.iter().position(|way| *way == text).and_then(|number| Self::try_from(number as i32).ok());
        known.ok_or_else(|| Error::invalid("if_exists", text, "must be queue, skip or replace"))
    }
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Terms {
    #[prost(bool, tag = "1")]
    pub(crate) is_task: bool,
    /// Without one, a child has that of its parent, and any other job 0.
    #[prost(sint32, optional, tag = "2")]
    pub(crate) priority: Option<i32>,
    #[prost(uint64, tag = "3")]
    delay_ms: u64,
    #[prost(enumeration = "IfExists", tag = "4")]
    if_exists: i32,
    /// What the step of a parent has given in place of the job's own policy and timeout.
    #[prost(message, optional, tag = "5")]
    pub(crate) retry: Option<StoredRetry>,
    #[prost(uint64, optional, tag = "6")]
    timeout_ms: Option<u64>,
    /// Its id follows from the key of its start, and its row stands for that key.
    #[prost(bool, tag = "7")]
    pub(crate) is_own_key: bool,
}

/// Rounds up, so that nothing happens early.
fn millis(time: Duration) -> u64 {
    time.min(Clock::MAX_ADVANCE).as_micros().div_ceil(1_000) as u64
}

impl Terms {
    pub(crate) fn delay(&self) -> Duration {
        Duration::from_millis(self.delay_ms)
    }

    pub(crate) fn set_delay(&mut self, delay: Duration) {
        self.delay_ms = millis(delay);
    }

    pub(crate) fn timeout(&self) -> Option<Duration> {
        self.timeout_ms.map(Duration::from_millis)
    }

    pub(crate) fn set_timeout(&mut self, timeout: Option<Duration>) {
        self.timeout_ms = timeout.map(millis);
    }

    /// # Errors
    /// `INVALID_ARGUMENT` for a priority out of range, and for `if_exists` without an id.
    pub(crate) fn check(&self, has_id: bool) -> Result<()> {
        if !(-MAX_PRIORITY..=MAX_PRIORITY).contains(&self.priority()) {
            return Err(Error::invalid(
                "priority",
                self.priority(),
                &format!("must be -{MAX_PRIORITY} to {MAX_PRIORITY}"),
            ));
        }
        if !has_id && self.if_exists() != IfExists::Queue {
            return Err(self.refusal_of_if_exists("needs an id, which says what counts as the same task"));
        }
        Ok(())
    }

    pub(crate) fn refusal_of_if_exists(&self, problem: &str) -> Error {
        Error::invalid("if_exists", WAYS[self.if_exists() as usize], problem)
    }
}

/// Returns the id for a task that has none. Starts with the same key get the same one, because a key belongs to its actor.
pub(crate) fn made_id(key: Option<&str>) -> Text {
    let number =
        key.map_or_else(|| MessageId::ascending().0, |key| u128::from_be_bytes(Md5::digest(key).into()));
    id_made_of(MessageId(number))
}

/// The same for a task whose job has this id.
pub(crate) fn id_made_of(job: MessageId) -> Text {
    format!("{MADE}{:016x}", job.0 >> 64).into()
}

pub(crate) fn is_made_id(id: &str) -> bool {
    id.starts_with(MADE)
}
