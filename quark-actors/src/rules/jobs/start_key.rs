//! The idempotency key of a start or a message. `claim_key` in the schema of PostgreSQL has the same rules for the transactions of
//! applications. No I/O or clocks.
//!
//! 1. **A key is one row of the receiver**, named `METHOD\nKEY`. The commit that adds the job requires that it is free.
//! 2. **In PostgreSQL, that row is the lock.** An open transaction that has it makes the commit fail.
//! 3. **A job holds its key until its end**, and then for `keep_keys`.
//! 4. **An id that was given out leads to the job.** If it is not that job's own, it becomes an alias.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quark_core::host::CallKey;
use quark_core::{Delivered, Error, ErrorKind, Result};
use ring::digest::{Context, SHA256};
use serde_json::value::RawValue;

use super::line::alias_rows;
use super::start::Start;
use crate::persist::Moment;
use crate::persist::rows::Rows;
use crate::persist::settings::OperationOptions;
use crate::rules::runs::keys::{KeyUse, KeyedAttempt, confirmation};
use crate::storage::commit::Condition;
use crate::storage::jobs::{JobCondition, JobId};
use crate::storage::queues::StoredKey;
use crate::values::letter::{Body, StartKey};

/// Arguments that are nested deeper are compared as they are written.
const MAX_DEPTH: usize = 128;

/// What the row of a key knows of the first start. The body has one byte for its kind, and then these fields, so that SQL can read it.
/// A digest that is not known is zeros.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FirstStart {
    /// The digest of the arguments as JSON, which is the only one that SQL can compute.
    pub(crate) as_json: [u8; 32],
    /// Their digest whether they come by name or by position, and with or without their defaults.
    pub(crate) as_spelt: [u8; 16],
    /// The id as a string; `None` if the start has given out no handle.
    pub(crate) job: Option<JobId>,
}

impl FirstStart {
    /// Returns `None` for the key of a call or a signal.
    pub(crate) fn of(key: &StoredKey) -> Option<Self> {
        let (as_json, rest) = key.body.get(1..).filter(|_| key.is_of_start())?.split_first_chunk()?;
        let (as_spelt, job) = rest.split_first_chunk()?;
        let job = if job.is_empty() { None } else { Some(std::str::from_utf8(job).ok()?.parse().ok()?) };
        Some(Self { as_json: *as_json, as_spelt: *as_spelt, job })
    }

    pub(crate) fn body(&self, kind: u8) -> Bytes {
        let job = self.job.as_ref().map(JobId::to_string).unwrap_or_default();
        [&[kind], &self.as_json[..], &self.as_spelt, job.as_bytes()].concat().into()
    }

    /// Returns true if a digest that both have is the same, or if they have none in common.
    fn has_arguments_of(&self, other: &Self) -> bool {
        let compare = |own: &[u8], other: &[u8]| {
            [own, other].iter().all(|digest| digest.iter().any(|byte| *byte != 0)).then_some(own == other)
        };
        let results = [compare(&self.as_json, &other.as_json), compare(&self.as_spelt, &other.as_spelt)];
        results.contains(&Some(true)) || results == [None, None]
    }
}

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

/// Returns the digest that `claim_key` computes for a start.
pub(crate) fn json_digest(start: &Body) -> [u8; 32] {
    let mut digest = Context::new(&SHA256);
    digest.update(start.is_start().to_string().as_bytes());
    digest.update(&jsonb(&start.arguments));
    digest.finish().as_ref().try_into().expect("the length of SHA-256")
}

/// Returns arguments as PostgreSQL prints them as `jsonb`, or as they are if it refuses them.
fn jsonb(arguments: &Bytes) -> Bytes {
    let printed = serde_json::from_slice(arguments).ok().and_then(|value| jsonb_value(value, MAX_DEPTH));
    printed.map_or_else(|| arguments.clone(), Bytes::from)
}

fn jsonb_value(value: &RawValue, depth: usize) -> Option<String> {
    let (json, inner) = (value.get(), |value| jsonb_value(value, depth.checked_sub(1)?));
    let string = |text: &str| serde_json::to_string(text).ok().filter(|_| !text.contains('\0'));
    Some(match json.as_bytes().first()? {
        b'"' => string(&serde_json::from_str::<String>(json).ok()?)?,
        b'[' => {
            let items: Vec<&RawValue> = serde_json::from_str(json).ok()?;
            format!("[{}]", items.into_iter().map(inner).collect::<Option<Vec<_>>>()?.join(", "))
        }
        b'{' => {
            let mut fields = Vec::from_iter(serde_json::from_str::<BTreeMap<String, &RawValue>>(json).ok()?);
            fields.sort_by_key(|(name, _)| name.len());
            let field = |(name, value): (String, _)| Some(format!("{}: {}", string(&name)?, inner(value)?));
            format!("{{{}}}", fields.into_iter().map(field).collect::<Option<Vec<_>>>()?.join(", "))
        }
        b'-' | b'0'..=b'9' => numeric(json)?,
        _ => json.to_owned(),
    })
}

/// Writes a number without an exponent, and with all digits that it has after the point.
fn numeric(json: &str) -> Option<String> {
    let (mantissa, exponent) = json.split_once(['e', 'E']).unwrap_or((json, "0"));
    let (sign, mantissa) = mantissa.split_at(usize::from(mantissa.starts_with('-')));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let shift = isize::from(exponent.parse::<i16>().ok().filter(|power| power.unsigned_abs() <= 1_000)?);
    let zeros = |count: isize| "0".repeat(count.max(0).unsigned_abs());
    let digits = [&zeros(-shift), whole, fraction, &zeros(shift - fraction.len().cast_signed())].concat();
    let (whole, fraction) = digits.split_at(whole.len() + shift.max(0).unsigned_abs());
    let sign = if digits.bytes().all(|digit| digit == b'0') { "" } else { sign };
    let whole = Some(whole.trim_start_matches('0')).filter(|whole| !whole.is_empty()).unwrap_or("0");
    Some(format!("{sign}{whole}{}{fraction}", if fraction.is_empty() { "" } else { "." }))
}
