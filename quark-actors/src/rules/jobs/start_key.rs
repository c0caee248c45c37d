//! The key of a start, in all forms in which a release has stored it. `claim_key_13` in the schema of PostgreSQL has the same rules for
//! the transactions of applications. No I/O or clocks.
//!
//! | form | written by | what it is |
//! |---|---|---|
//! | *direct* | the core | the [row](KeyedAttempt) `METHOD\nKEY` of the receiver |
//! | *SQL* | transactions of PostgreSQL | its row `quark.sql METHOD\nKEY`, with the id of the job and a digest |
//! | *derived* | transactions on another database | the job whose [id follows from the key](super::derived_id()). Without a handle, Quark 0.5.0 wrote the direct form to the actor of that id |
//!
//! 1. **A start adds a job only if no form is there.** One commit requires that both rows of the receiver are free, and writes them.
//!    It also requires that the derived form is absent, unless a read has just shown that.
//! 2. **In PostgreSQL, the SQL form is the lock.** An open transaction that has it makes that commit fail.
//! 3. **A start leaves the form that Quark 0.5.0 reads on its way**, also if it adds no job.
//! 4. **Each form ends at most `keep_keys` after its job**, however long the row of that job stays.
//! 5. **An id that was given out leads to the job.** If it is not that job's own, it becomes an alias.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quark_core::host::CallKey;
use quark_core::{Delivered, Error, ErrorKind, Result, Text};
use ring::digest::{Context, SHA256};
use serde_json::value::RawValue;

use super::line::alias_rows;
use super::start::Start;
use super::stored::StoredJob;
use crate::persist::Moment;
use crate::persist::rows::Rows;
use crate::persist::settings::OperationOptions;
use crate::rules::runs::keys::{KeyUse, KeyedAttempt, job_of};
use crate::storage::ActorKey;
use crate::storage::commit::{Condition, RowChange};
use crate::storage::jobs::{JobCondition, JobId};
use crate::storage::queues::{MessageId, StoredKey};
use crate::storage::start_keys::{StartKeyName, StartKeyRows};
use crate::storage::transactions::SQL_KEY;
use crate::values::letter::{Body, StartKey};
use crate::values::start_options::{IfExists, made_id};

/// Arguments that are nested deeper are compared as they are written.
const MAX_DEPTH: usize = 128;

/// The key of one attempt at a start.
pub(crate) struct StartKeyForms<'a> {
    start: &'a Start,
    direct: KeyedAttempt,
    derived: Option<JobId>,
    keep_keys: Duration,
    store: StoreKind,
    now: SystemTime,
}

/// What a store has of a key.
#[derive(Default)]
pub(crate) struct StoredForms {
    pub(crate) rows: StartKeyRows,
    /// The row with the derived id, unless it is [not needed](StartKeyForms::job_to_read).
    pub(crate) derived_job: Option<StoredJob>,
}

/// The first start with a key.
pub(crate) struct FirstStart {
    /// `None` if it has given out no handle.
    pub(crate) job: Option<JobId>,
    /// The end of the forms that are added for it.
    pub(crate) until: SystemTime,
    /// To be committed for the receiver before the answer is given.
    pub(crate) rows: Rows,
}

impl<'a> StartKeyForms<'a> {
    pub(crate) fn new(
        start: &'a Start,
        key: &CallKey,
        options: &OperationOptions,
        time_left: Duration,
        store: StoreKind,
        now: Moment,
    ) -> Self {
        let Body { method, arguments, encoding, .. } = start.body();
        let usage = KeyUse {
            method,
            arguments,
            encoding,
            options,
            is_message: true,
            time_left,
            may_take: Duration::ZERO,
        };
        let direct = KeyedAttempt::new(key.clone(), &usage, now);
        Self {
            start,
            direct,
            derived: start.id_of_key(),
            keep_keys: options.keep_keys,
            store,
            now: now.shown,
        }
    }

    pub(crate) fn direct(&self) -> &KeyedAttempt {
        &self.direct
    }

    pub(crate) fn derived(&self) -> Option<&JobId> {
        self.derived.as_ref()
    }

    /// Returns the names of its rows; `None` for a key that Quark has made, which has only the direct form.
    pub(crate) fn name(&self) -> Option<StartKeyName> {
        let name = || {
            StartKeyName::new(self.start.actor().clone(), self.direct.name().clone(), self.derived.clone())
        };
        (!self.direct.key().is_made()).then(name)
    }

    /// Returns the derived job if it is there, and no row of the key tells of the first start.
    pub(crate) fn job_to_read(&self, rows: &StartKeyRows) -> Option<&JobId> {
        let mut keys = [&rows.direct, &rows.sql, &rows.derived_key].into_iter().flatten();
        self.derived().filter(|_| rows.has_derived_job && keys.all(|key| key.until < self.now))
    }

    /// Returns the condition about the derived form. The rows that [take the key](Self::taken_by) require the others to be free.
    pub(crate) fn no_derived_form(&self) -> Option<Condition> {
        self.derived().and_then(|_| self.name()).map(|name| Condition::NoDerivedForm(name.into()))
    }

    /// Returns the first start with this key, unless the key is free.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if that start was another.
    pub(crate) fn first(&self, stored: &StoredForms) -> Result<Option<FirstStart>> {
        let is_live = |key: &&StoredKey| key.until >= self.now;
        let derived_key = stored.rows.derived_key.as_ref().filter(is_live);
        // The rows of the receiver have no room for another actor.
        let job_in = |key: &StoredKey| {
            let number = job_of(key)?;
            let is_there =
                |id: &&JobId| id.message() == number || derived_key.and_then(job_of) == Some(number);
            let actor = self.derived.as_ref().filter(is_there).map_or(self.start.actor(), JobId::actor);
            Some(JobId::new(actor.clone(), number))
        };
        if let Some(key) = &stored.rows.direct
            && let Some((_, rows)) = self.direct.recall_for(self.subject(), Some(key.clone()))?
        {
            return Ok(Some(FirstStart { job: job_in(key), until: self.at_most(key.until), rows }));
        }
        let (job, until) = if let Some(key) = stored.rows.sql.as_ref().filter(is_live) {
            if key.body.get(16..) != Some(&self.sql_digest()[..]) {
                return Err(self.refusal());
            }
            (job_in(key), key.until)
        } else if let Some(key) = derived_key {
            self.direct.recall_for(self.subject(), Some(key.clone()))?;
            (job_in(key), key.until)
        } else if let Some(job) = &stored.derived_job
            && let Some(until) = self.end_of_derived(job).filter(|until| *until >= self.now)
        {
            // A later start may have replaced the arguments, and an alias has none.
            let are_its_own = job.if_exists() != IfExists::Replace && job.replaced_by().is_none();
            if are_its_own && jsonb(&job.body().arguments) != jsonb(&self.start.body().arguments) {
                return Err(self.refusal());
            }
            (Some(job.replaced_by().unwrap_or_else(|| job.id().clone())), until)
        } else {
            return Ok(None);
        };
        let until = self.at_most(until);
        let mut rows = self.direct_until(job.as_ref().map(JobId::message), until);
        job.iter().for_each(|job| rows.extend(self.alias_at_receiver(job)));
        Ok(Some(FirstStart { job, until, rows }))
    }

    /// # Errors
    /// `INVALID_ARGUMENT` if an earlier start of the same list, with the same key, is another.
    pub(crate) fn check_repeats(&self, earlier: &Self) -> Result<()> {
        self.direct.recall_for(self.subject(), Some(earlier.direct.row(&Ok(Bytes::new())))).map(drop)
    }

    /// Returns the key for the body of a new job, which holds it until its end.
    pub(crate) fn held_by(&self, job: MessageId) -> Option<Box<StartKey>> {
        let is_held = self.start.is_job() != Some(false) && !self.direct.key().is_made();
        is_held.then(|| StartKey::new(&self.direct.row(&Ok(self.reply(Some(job)))), self.now).into())
    }

    /// Returns the rows that take a free key for a job or a message. Only a store with transactions needs the SQL form.
    pub(crate) fn taken_by(&self, job: &JobId) -> Rows {
        let mut rows = self.direct.remember(&Ok(self.reply(Some(job.message()))));
        if let Some(name) = self.name().map(|name| name.sql()) {
            rows.require(Condition::KeyIsFree { name: name.clone(), now: self.now });
            if self.store == StoreKind::WithTransactions {
                let body = [&job.message().0.to_be_bytes()[..], &self.sql_digest()].concat().into();
                rows.push(RowChange::Key(StoredKey { name, until: self.direct.until(), body }));
            }
        }
        rows.extend(self.alias_at_receiver(job));
        rows
    }

    /// Returns the commits that follow a start from a transaction on another database, which has come to this job. Each may be refused.
    pub(crate) fn after_transaction(&self, job: &JobId, until: SystemTime) -> Vec<(ActorKey, Rows)> {
        let (Some(committed), Some(derived)) = (self.start.committed(), &self.derived) else {
            return Vec::new();
        };
        let mut ids = vec![&committed.id, derived];
        ids.dedup();
        ids.retain(|id| *id != job);
        let alias = |id: &JobId| {
            let is_absent = Condition::Job(JobCondition::IsAbsent(id.message()));
            (id.actor().clone(), Rows::new(vec![is_absent], self.alias(id, job)))
        };
        let mut commits: Vec<_> = ids.into_iter().map(alias).collect();
        if !committed.has_handle && derived.actor() != self.start.actor() {
            commits.push((derived.actor().clone(), self.direct_until(Some(derived.message()), until)));
        }
        commits
    }

    /// Returns the error of a start whose key an open transaction has kept for all of its time.
    pub(crate) fn locked(&self) -> Error {
        let problem =
            format!("an open transaction has used it for {}, and has not ended in time", self.subject());
        let message =
            Error::invalid("idempotency_key", self.direct.key().text(), &problem).message().to_owned();
        Error::new(ErrorKind::Timeout, message).with_delivered(Delivered::No)
    }

    /// Returns the name of the task, or else that of the method.
    fn subject(&self) -> &str {
        if self.start.body().is_task() { &self.start.actor().actor_type } else { &self.start.body().method }
    }

    fn refusal(&self) -> Error {
        let ways = if self.start.body().is_task() { "" } else { ", or once for enqueue and once for start" };
        let problem = format!("was used for {} with other arguments{ways}", self.subject());
        Error::invalid("idempotency_key", self.direct.key().text(), &problem)
    }

    fn reply(&self, job: Option<MessageId>) -> Bytes {
        job.filter(|_| self.start.body().is_tracked).map(|job| job.to_string().into()).unwrap_or_default()
    }

    /// Only the job ends a form that it holds, so no other form may last that long.
    fn at_most(&self, until: SystemTime) -> SystemTime {
        until.min(self.direct.until())
    }

    fn direct_until(&self, job: Option<MessageId>, until: SystemTime) -> Rows {
        let key = StoredKey { until, ..self.direct.row(&Ok(self.reply(job))) };
        let is_free = Condition::KeyIsFree { name: key.name.clone(), now: self.now };
        Rows::new(vec![is_free], vec![RowChange::Key(key)])
    }

    /// Returns the time until which the row with the derived id stands for the key. One that has ended does so only if an earlier
    /// release has stored it without a row for its key.
    fn end_of_derived(&self, job: &StoredJob) -> Option<SystemTime> {
        let is_own_key = job.body().terms.as_ref().is_some_and(|terms| terms.is_own_key);
        match job.row().state.ended.filter(|_| job.status().has_ended()) {
            Some(ended) => is_own_key.then(|| ended + self.keep_keys),
            None => Some(self.direct.until()),
        }
    }

    /// Returns the alias by which the rows of the receiver lead to a job of another actor. Only functions of SQL need it, which cannot
    /// derive an id.
    fn alias_at_receiver(&self, job: &JobId) -> Vec<RowChange> {
        let id = JobId::new(self.start.actor().clone(), job.message());
        if id == *job || self.store == StoreKind::Plain { Vec::new() } else { self.alias(&id, job) }
    }

    fn alias(&self, id: &JobId, job: &JobId) -> Vec<RowChange> {
        alias_rows(id, self.start.body(), job, self.now)
    }

    fn sql_digest(&self) -> Vec<u8> {
        let mut digest = Context::new(&SHA256);
        digest.update(self.start.is_tracked_in_sql().to_string().as_bytes());
        digest.update(&jsonb(&self.start.body().arguments));
        digest.finish().as_ref().to_vec()
    }
}

/// Whether applications can start jobs within their transactions in a store.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum StoreKind {
    WithTransactions,
    Plain,
}

/// Returns the places of the rows that the key of a job's start may have, each as an actor and a name.
pub(crate) fn rows_of_key(job: &StoredJob) -> Vec<(ActorKey, Text)> {
    let Some(name) = job.body().key.as_ref().map(|key| key.held().name) else { return Vec::new() };
    let (direct, mut actors) = (name.strip_prefix(SQL_KEY).unwrap_or(&name), vec![job.actor().clone()]);
    if job.body().is_task() && !job.body().has_chosen_id(job.actor()) {
        let receiver = made_id(direct.split_once('\n').map(|(_, key)| key));
        actors.push(ActorKey::new(job.actor().actor_type.clone(), receiver));
        actors.dedup();
    }
    let names: [Text; 2] = [direct.into(), format!("{SQL_KEY}{direct}").into()];
    actors.into_iter().flat_map(|actor| names.clone().map(|name| (actor.clone(), name))).collect()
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
