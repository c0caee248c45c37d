//! The idempotency key of a start or a message. `claim_key` in the schema of PostgreSQL has the same rules for the transactions of
//! applications. No I/O or clocks.
//!
//! 1. **A key is one row of the receiver**, named `METHOD\nKEY`. The commit that adds the job requires that it is free.
//! 2. **In PostgreSQL, that row is the lock.** An open transaction that has it makes the commit fail.
//! 3. **A job holds its key until its end**, and then for `keep_keys`.
//!    If `skip` or `replace` has led its start to another job, it counts for `keep_keys` from the time at which that is next due.
//! 4. **An id that was given out leads to the job.** If it is not that job's own, it becomes an alias.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quark_core::host::CallKey;
use quark_core::{Delivered, Error, ErrorKind, Result};

use super::first_start::{FirstStart, json_digest};
use super::line::alias_rows;
use crate::persist::Moment;
use crate::persist::rows::Rows;
use crate::persist::settings::OperationOptions;
use crate::rules::runs::keys::{KeyUse, KeyedAttempt, confirmation};
use crate::storage::commit::Condition;
use crate::storage::jobs::{JobCondition, JobId};
use crate::storage::queues::StoredKey;
use crate::values::letter::{Body, StartKey};
use crate::values::start::Start;

/// One attempt at a start with a key.
pub(crate) struct KeyedStart<'a> {
    start: &'a Start,
    attempt: KeyedAttempt,
    digests: FirstStart,
    now: SystemTime,
}

impl<'a> KeyedStart<'a> {
    pub(crate) fn new(
        start: &'a Start,
        key: &CallKey,
        options: &OperationOptions,
        time_left: Duration,
        now: Moment,
    ) -> Self {
        let Body { method, arguments, encoding, .. } = start.body();
        let usage = KeyUse { method, arguments, encoding, options, time_left, may_take: Duration::ZERO };
        let attempt = KeyedAttempt::new(key.clone(), &usage, now);
        let as_json = if key.is_made() { [0; 32] } else { json_digest(start.body()) };
        let digests = FirstStart { as_json, as_spelt: attempt.arguments(), job: None };
        Self { start, attempt, digests, now: now.shown }
    }

    pub(crate) fn attempt(&self) -> &KeyedAttempt {
        &self.attempt
    }

    /// Returns the job of the first start with this key, if that has a handle, and the rows to commit before it is given out. Returns
    /// `None` if the key is free.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if that start was another.
    pub(crate) fn first(&self, stored: Option<StoredKey>) -> Result<Option<(Option<JobId>, Rows)>> {
        let Some(stored) = self.attempt.in_force(stored) else { return Ok(None) };
        let first =
            FirstStart::of(&stored).ok_or_else(|| self.attempt.refusal(self.subject(), "as a call"))?;
        self.check_repeats(&first)?;
        Ok(Some((first.job, confirmation(stored))))
    }

    /// # Errors
    /// `INVALID_ARGUMENT` if the first start with the same key is another.
    pub(crate) fn check_repeats(&self, first: &FirstStart) -> Result<()> {
        if first.has_arguments_of(&self.digests) {
            return Ok(());
        }
        let ways = if self.start.body().is_task() { "" } else { ", or once for enqueue and once for start" };
        Err(self.attempt.refusal(self.subject(), &format!("with other arguments{ways}")))
    }

    /// Returns what a later start with the same key is compared with.
    pub(crate) fn digests(&self) -> &FirstStart {
        &self.digests
    }

    /// Returns the key for the body of a new job, which holds it until its end.
    pub(crate) fn held_by(&self, job: &JobId) -> Option<Box<StartKey>> {
        let is_held = self.start.is_job() != Some(false) && !self.attempt.key().is_made();
        is_held.then(|| StartKey::new(&self.attempt.row(self.body(job)), self.now).into())
    }

    /// Returns the rows that take a free key for a job or a message.
    pub(crate) fn taken_by(&self, job: &JobId) -> Rows {
        self.attempt.take(self.body(job))
    }

    /// The same for a start that has led to another job, which is next due at this time.
    pub(crate) fn taken_for(&self, other: &JobId, due: SystemTime) -> Rows {
        let wait = due.duration_since(self.now).ok().filter(|_| !self.attempt.key().is_made());
        self.attempt.take_longer(self.body(other), wait.unwrap_or_default())
    }

    /// Returns the commit by which the id that a transaction on another database has given out leads to this job. It may be refused.
    pub(crate) fn alias_for(&self, job: &JobId) -> Option<Rows> {
        let id = self.start.id();
        (self.start.is_committed() && id != job).then(|| {
            let is_absent = Condition::Job(JobCondition::IsAbsent(id.message()));
            Rows::new(vec![is_absent], alias_rows(id, self.start.body(), job, self.now))
        })
    }

    /// Returns the error of a start whose key an open transaction has kept for all of its time.
    pub(crate) fn locked(&self) -> Error {
        let problem =
            format!("an open transaction has used it for {}, and has not ended in time", self.subject());
        let message =
            Error::invalid("idempotency_key", self.attempt.key().text(), &problem).message().to_owned();
        Error::new(ErrorKind::Timeout, message).with_delivered(Delivered::No)
    }

    /// Returns the name of the task, or else that of the method.
    fn subject(&self) -> &str {
        if self.start.body().is_task() { &self.start.actor().actor_type } else { &self.start.body().method }
    }

    fn body(&self, job: &JobId) -> Bytes {
        let is_made = self.attempt.key().is_made();
        let kind = if is_made { StoredKey::MADE_FOR_START } else { StoredKey::GIVEN_TO_START };
        FirstStart { job: self.start.body().is_tracked.then(|| job.clone()), ..self.digests }.body(kind)
    }
}
