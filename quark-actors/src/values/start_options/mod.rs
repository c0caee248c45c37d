//! The terms on which a job is started: as a task or on its actor, and with which [options](table). They are stored, so their form is frozen.
//! The schema of PostgreSQL writes them too.
//!
//! 1. **An option that is not given is not stored**.
//! 2. **Children, compensations and `on_failure` inherit the context**, and children the fairness key, also through the job of an actor. A task that
//!    starts its own id passes on both, and its queue.

mod table;

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::{Duration, SystemTime};

use md5::{Digest as _, Md5};
use prost::Message;
use quark_core::host::RetryAdvice;
use quark_core::{Error, ErrorKind, Result, Text, host};

pub(crate) use self::table::time_text;
pub use self::table::{OptionKind, OptionValue, StartOptions};
use crate::base::clock::Clock;
use crate::storage::jobs::Expiry;
use crate::storage::queues::MessageId;
use crate::storage::{NEVER, from_millis, to_millis};
use crate::values::attempt_policy::AttemptPolicy;
use crate::values::retry::StoredRetry;

/// The method of every task. Its name is the type of its actor.
pub const TASK_METHOD: &str = "run";
/// The name of the entry in the context of a failure handler and of its descendants, if their program has a default handler. As an
/// entry, it passes through every way of starting a task, and through messages. Calls have it in their chain.
pub(crate) const AFTER_FAILURE: &str = "quark.after_failure";
/// Begins the id of a task that was started without one.
const MADE: char = '~';
const MAX_PRIORITY: i32 = 100;
/// The most bytes in the names and the values of a context.
const MAX_CONTEXT: usize = 4 << 10;
/// The most bytes of a queue's name and of a fairness key. Both are parts of an index, beside the name of the task.
const MAX_INDEXED: usize = 255;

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

impl IfExists {
    fn name(self) -> &'static str {
        WAYS[self as usize]
    }
}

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
    /// Its id follows from the key of its start, and its row stands for that key. Only migrated jobs have this.
    #[prost(bool, tag = "7")]
    pub(crate) is_own_key: bool,
    /// Overrides the queue of the task.
    #[prost(string, optional, tag = "8")]
    pub(crate) queue: Option<String>,
    /// `expires` as a duration from the start, which only the stored jobs and schedules of earlier releases have.
    #[prost(uint64, optional, tag = "9")]
    expires_after_start_ms: Option<u64>,
    /// `expires` as a duration from the time at which the job is due.
    #[prost(uint64, optional, tag = "14")]
    expires_ms: Option<u64>,
    /// `expires` as a time, in Unix milliseconds.
    #[prost(int64, optional, tag = "10")]
    expires_at: Option<i64>,
    #[prost(string, optional, tag = "11")]
    pub(crate) fairness_key: Option<String>,
    #[prost(btree_map = "string, string", tag = "12")]
    pub(crate) context: BTreeMap<String, String>,
    /// `delay` as a time, in Unix milliseconds. It takes precedence over `delay_ms`.
    #[prost(int64, optional, tag = "13")]
    delay_until: Option<i64>,
    /// Overrides the `attempt_timeout` of the task.
    #[prost(uint64, optional, tag = "15")]
    attempt_timeout_ms: Option<u64>,
    /// The caller has chosen the id of this task. A stored job may lack this mark; see `Body::has_chosen_id`.
    #[prost(bool, tag = "20")]
    pub(crate) has_chosen_id: bool,
    /// The id of the message of the job that has started its own task and id with these terms, or empty.
    #[prost(string, tag = "24")]
    pub(crate) predecessor: String,
    /// The transaction of the start has also cancelled it. `quark.withdraw` in the schema of PostgreSQL sets this too.
    #[prost(bool, tag = "25")]
    pub(crate) is_withdrawn: bool,
}

/// Rounds up, so that nothing happens early.
fn millis(time: Duration) -> u64 {
    time.min(Clock::MAX_ADVANCE).as_micros().div_ceil(1_000) as u64
}

impl Terms {
    pub(crate) fn has_delay(&self) -> bool {
        self.delay_ms > 0 || self.delay_until.is_some()
    }

    /// Returns the delay of a job that is started at this time.
    pub(crate) fn delay_from(&self, sent: SystemTime) -> Duration {
        let until = self.delay_until.map(|until| from_millis(until).duration_since(sent).unwrap_or_default());
        until.unwrap_or(Duration::from_millis(self.delay_ms))
    }

    /// Returns the end of a delay that is given as a time.
    pub(crate) fn end_of_delay(&self) -> Option<SystemTime> {
        self.delay_until.map(from_millis)
    }

    /// # Errors
    /// `INVALID_ARGUMENT` for an option that is a time, because a start that repeats would pass that.
    pub(crate) fn check_may_repeat(&self) -> Result<()> {
        let problem = "must be a duration in a schedule, because that starts its task again and again";
        match (self.end_of_delay(), self.expires_at) {
            (Some(time), _) => Err(Error::invalid("delay", format_args!("{}", time_text(time)), problem)),
            (_, Some(_)) => Err(self.refusal_of_expires(problem)),
            _ => Ok(()),
        }
    }

    pub(crate) fn set_delay(&mut self, delay: Duration) {
        (self.delay_ms, self.delay_until) = (millis(delay), None);
    }

    pub(crate) fn set_delay_until(&mut self, time: SystemTime) {
        self.delay_ms = 0;
        self.delay_until = Some(to_millis(time.min(*NEVER) + Duration::from_nanos(999_999)));
    }

    /// Returns when a job expires that is started at this time, in Unix milliseconds.
    pub(crate) fn expiry_from(&self, sent: SystemTime) -> Option<i64> {
        self.expiry().map(|expiry| to_millis(expiry.time(sent)))
    }

    pub(crate) fn expiry(&self) -> Option<Expiry> {
        let after = |millis| Expiry::After(Duration::from_millis(millis));
        match (self.expires_at, self.expires_ms, self.end_of_delay()) {
            (Some(time), ..) => Some(Expiry::At(from_millis(time))),
            (_, Some(millis), Some(due)) => Some(Expiry::AfterDue(due, Duration::from_millis(millis))),
            (_, Some(millis), None) => Some(after(self.delay_ms.saturating_add(millis))),
            _ => self.expires_after_start_ms.map(after),
        }
    }

    pub(crate) fn has_expiry(&self) -> bool {
        self.expiry().is_some()
    }

    pub(crate) fn set_expires_after(&mut self, time: Duration) {
        self.clear_expiry();
        self.expires_ms = Some(millis(time));
    }

    pub(crate) fn set_expires_at(&mut self, time: SystemTime) {
        self.clear_expiry();
        self.expires_at = Some(to_millis(time.min(*NEVER)));
    }

    pub(crate) fn clear_expiry(&mut self) {
        (self.expires_ms, self.expires_at, self.expires_after_start_ms) = (None, None, None);
    }

    /// Adds the entries of another job's context that this one lacks.
    pub(crate) fn inherit_context(&mut self, other: &BTreeMap<String, String>) {
        for (name, value) in other {
            self.context.entry(name.clone()).or_insert_with(|| value.clone());
        }
    }

    /// Adds what the successor of a job with these terms inherits, unless its own start has set that.
    pub(crate) fn succeed(&mut self, predecessor: &Self) {
        self.queue = self.queue.take().or_else(|| predecessor.queue.clone());
        self.fairness_key = self.fairness_key.take().or_else(|| predecessor.fairness_key.clone());
        self.inherit_context(&predecessor.context);
    }

    pub(crate) fn set_after_failure(&mut self) {
        self.context.insert(AFTER_FAILURE.to_owned(), "1".to_owned());
    }

    /// Returns true for the terms of a plain message that descends from a failure handler.
    pub(crate) fn is_only_after_failure(&self) -> bool {
        self.context.keys().eq([AFTER_FAILURE]) && !self.needs_job()
    }

    /// Returns false for terms that a message may have too: the context of the job that it compensates.
    pub(crate) fn needs_job(&self) -> bool {
        self.context.is_empty() || *self != Self { context: self.context.clone(), ..Self::default() }
    }

    pub(crate) fn timeout(&self) -> Option<Duration> {
        self.timeout_ms.map(Duration::from_millis)
    }

    pub(crate) fn set_timeout(&mut self, timeout: Option<Duration>) {
        self.timeout_ms = timeout.map(millis);
    }

    pub(crate) fn set_attempt_timeout(&mut self, timeout: Duration) {
        self.attempt_timeout_ms = Some(millis(timeout));
    }

    /// Returns the policy of a task with what this start changes of it.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for a limit that no task could have.
    pub(crate) fn attempt_policy(&self, mut of_task: AttemptPolicy) -> Result<AttemptPolicy> {
        self.attempt_timeout_ms.map_or(Ok(()), |limit| of_task.set_timeout(Duration::from_millis(limit)))?;
        Ok(of_task)
    }

    /// # Errors
    /// `INVALID_ARGUMENT` for an invalid value, and for options that do not go together, or with the receiver.
    pub(crate) fn check(&self, has_id: bool) -> Result<()> {
        self.check_values()?;
        if !has_id && self.if_exists() != IfExists::Queue {
            return Err(self.refusal_of_if_exists("needs an id, which says what counts as the same task"));
        }
        if !self.predecessor.is_empty() && self.if_exists() == IfExists::Skip && !self.has_delay() {
            let problem = "the running job has this task and id itself; to go on at once, use \"replace\", or else give a delay";
            return Err(self.refusal_of_if_exists(problem).with_retry_advice(RetryAdvice::Never));
        }
        if !self.is_task {
            let problem = "is only for tasks, and not for the jobs of actors";
            let mut named = [("queue", &self.queue), ("fairness_key", &self.fairness_key)].into_iter();
            if let Some((option, Some(value))) = named.find(|(_, value)| value.is_some()) {
                return Err(Error::invalid(option, value, problem));
            } else if self.has_expiry() {
                return Err(self.refusal_of_expires(problem));
            } else if let Some(limit) = self.attempt_timeout_ms {
                return Err(Error::invalid(
                    "attempt_timeout",
                    format_args!("{}", limit as f64 / 1_000.0),
                    problem,
                ));
            }
        }
        self.check_expiry_follows(self.end_of_delay())
    }

    /// Checks what depends on the moment of the start. A replay must not ask this again.
    pub(crate) fn check_start_at(&self, now: SystemTime) -> Result<()> {
        self.check_expiry_follows((self.delay_ms > 0).then(|| now + Duration::from_millis(self.delay_ms)))
    }

    fn check_expiry_follows(&self, end_of_delay: Option<SystemTime>) -> Result<()> {
        if self.expires_at.zip(end_of_delay).is_some_and(|(at, due)| from_millis(at) <= due) {
            return Err(self
                .refusal_of_expires("must be later than the end of the delay, or the job could never run"));
        }
        Ok(())
    }

    /// Checks each option by itself.
    fn check_values(&self) -> Result<()> {
        if !(-MAX_PRIORITY..=MAX_PRIORITY).contains(&self.priority()) {
            return Err(Error::invalid(
                "priority",
                self.priority(),
                &format!("must be -{MAX_PRIORITY} to {MAX_PRIORITY}"),
            ));
        }
        if self.expires_ms == Some(0) {
            return Err(self.refusal_of_expires("must be above 0"));
        }
        self.attempt_policy(AttemptPolicy::default())?;
        self.queue.as_deref().map_or(Ok(()), check_queue)?;
        self.fairness_key.iter().try_for_each(|key| host::check_name("fairness_key", key, MAX_INDEXED))?;
        self.check_context()
    }

    /// The errors quote no value of the context, which may be personal data.
    fn check_context(&self) -> Result<()> {
        let size: usize = self.context.iter().map(|(name, value)| name.len() + value.len()).sum();
        let problem =
            match self.context.iter().find(|(name, value)| name.contains('\0') || value.contains('\0')) {
                _ if size > MAX_CONTEXT => format!("has {size} bytes, the limit is {MAX_CONTEXT}"),
                Some((name, _)) => format!("the entry {name:?} must not contain the character NUL"),
                None => return Ok(()),
            };
        Err(Error::new(ErrorKind::InvalidArgument, format!("context: {problem}")))
    }

    pub(crate) fn refusal_of_expires(&self, problem: &str) -> Error {
        let after = || (self.expires_ms.unwrap_or_default() as f64 / 1_000.0).to_string();
        let value = self.expires_at.map_or_else(after, |at| time_text(from_millis(at)));
        Error::invalid("expires", format_args!("{value}"), problem)
    }

    pub(crate) fn refusal_of_if_exists(&self, problem: &str) -> Error {
        Error::invalid("if_exists", self.if_exists().name(), problem)
    }
}

/// Refuses a name that a worker could not give in its list of queues.
pub(crate) fn check_queue(queue: &str) -> Result<()> {
    host::check_name("queue", queue, MAX_INDEXED)?;
    if queue.contains(',') || queue.trim() != queue {
        return Err(Error::invalid("queue", queue, "must have no comma, and no space at its ends"));
    }
    Ok(())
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

/// Returns true for an id that [`id_made_of`] could have returned.
pub(crate) fn may_be_made(id: &str) -> bool {
    id.strip_prefix(MADE)
        .is_some_and(|digits| digits.len() == 16 && digits.bytes().all(|it| it.is_ascii_hexdigit()))
}
