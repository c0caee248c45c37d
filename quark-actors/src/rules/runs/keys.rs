//! The row of a call with a key: its name, what it remembers, and for how long. No I/O or clocks.
//!
//! An attempt is stored only before its expiry, and every key outlasts the expiry of all attempts that have not seen it.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use prost::Message;
use quark_core::host::CallKey;
use quark_core::{Error, Request, Result, Text};

use super::spelling::spelt_digest;
use crate::persist::Moment;
use crate::persist::rows::Rows;
use crate::persist::settings::OperationOptions;
use crate::persist::type_context::TypeContext;
use crate::storage::commit::{Condition, RowChange};
use crate::storage::queues::StoredKey;
use crate::storage::whole_millis;
use crate::values::letter::StoredError;

/// The time for a commit to reach the store, and for differences between the deadlines of attempts.
const SLACK: Duration = Duration::from_secs(30);

/// The least time for which the key of a step is kept. A task repeats its step for this long, whatever the actor's `keep_keys` is.
const OF_STEP: Duration = Duration::from_secs(72 * 3600);

/// What a key is used for.
pub(crate) struct KeyUse<'a> {
    pub(crate) method: &'a str,
    pub(crate) arguments: &'a [u8],
    pub(crate) encoding: &'a str,
    pub(crate) options: &'a OperationOptions,
    /// The time until its caller gives up.
    pub(crate) time_left: Duration,
    /// The longest time until its commit.
    pub(crate) may_take: Duration,
}

/// One attempt of a call or a start with a key.
pub(crate) struct KeyedAttempt {
    key: CallKey,
    name: Text,
    arguments: [u8; 16],
    now: SystemTime,
    expires: SystemTime,
    until: SystemTime,
}

/// The [body](StoredKey::body) of the key of a call.
#[derive(Clone, PartialEq, Message)]
struct Remembered {
    #[prost(bytes = "bytes", tag = "2")]
    reply: Bytes,
    #[prost(message, optional, tag = "3")]
    error: Option<StoredError>,
    /// The digest of the arguments. A key without one fits any.
    #[prost(bytes = "vec", tag = "5")]
    arguments: Vec<u8>,
}

impl KeyedAttempt {
    /// Returns the attempt that a request is.
    pub(crate) fn of(request: &Request, key: CallKey, context: &TypeContext, now: Moment) -> Self {
        let usage = KeyUse {
            method: request.method_name(),
            arguments: request.payload(),
            encoding: &context.options().encoding,
            options: context.operations(),
            time_left: request.time_left(),
            may_take: context.options().turn_timeout,
        };
        let mut attempt = Self::new(key, &usage, now);
        if request.envelope().of_step {
            attempt.until = attempt.until.max(whole_millis(now.shown + OF_STEP));
        }
        attempt
    }

    pub(crate) fn new(key: CallKey, usage: &KeyUse<'_>, now: Moment) -> Self {
        let (life, kept) = if key.is_made() {
            (usage.time_left + SLACK, usage.time_left + 2 * SLACK)
        } else {
            // Another attempt may begin just before this one is stored.
            let life = usage.may_take + SLACK;
            (life, usage.options.keep_keys.max(2 * life + SLACK))
        };
        Self {
            name: row_name(usage.method, &key),
            key,
            arguments: spelt_digest(usage.options, usage.method, usage.encoding, usage.arguments),
            now: now.shown,
            expires: whole_millis(now.real + life),
            until: whole_millis(now.shown + kept),
        }
    }

    pub(crate) fn key(&self) -> &CallKey {
        &self.key
    }

    /// Returns the name of the row.
    pub(crate) fn name(&self) -> &Text {
        &self.name
    }

    /// Returns the digest of its arguments.
    pub(crate) fn arguments(&self) -> [u8; 16] {
        self.arguments
    }

    /// Returns false if no earlier attempt can have written the row.
    pub(crate) fn may_be_repeated(&self) -> bool {
        !self.key.is_made() || self.key.is_in_doubt()
    }

    /// Returns true if the store takes it no more, but would take another. A key that Quark has made does not outlive it for long.
    pub(crate) fn needs_renewal(&self, now: Moment) -> bool {
        now.real > self.expires && !self.key.is_made()
    }

    /// Returns the row with this body.
    pub(crate) fn row(&self, body: Bytes) -> StoredKey {
        StoredKey { name: self.name.clone(), until: self.until, body }
    }

    /// Returns the rows that take a free key.
    pub(crate) fn take(&self, body: Bytes) -> Rows {
        self.take_longer(body, Duration::ZERO)
    }

    /// The same for a key that counts for this much longer.
    pub(crate) fn take_longer(&self, body: Bytes, more: Duration) -> Rows {
        let row = StoredKey { until: whole_millis(self.until + more), ..self.row(body) };
        let is_free = Condition::KeyIsFree { name: self.name.clone(), now: self.now };
        Rows::new(vec![is_free, Condition::Before(self.expires)], vec![RowChange::Key(row)])
    }

    /// Returns the rows that remember the answer of a call.
    pub(crate) fn remember(&self, answer: &Result<Bytes>) -> Rows {
        let (reply, error) =
            (answer.as_ref().cloned().unwrap_or_default(), answer.as_ref().err().map(StoredError::from));
        self.take(Remembered { reply, error, arguments: self.arguments.into() }.encode_to_vec().into())
    }

    /// Returns a stored key unless its time is over.
    pub(crate) fn in_force(&self, stored: Option<StoredKey>) -> Option<StoredKey> {
        stored.filter(|stored| stored.until >= self.now)
    }

    /// Returns the answer in a stored key, and the [rows](confirmation) to write before it is given.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the key was used for something else.
    pub(crate) fn recall(&self, stored: Option<StoredKey>) -> Result<Option<(Result<Bytes>, Rows)>> {
        let Some(stored) = self.in_force(stored) else { return Ok(None) };
        let refuse = |problem| self.refusal(self.name.split('\n').next().unwrap_or_default(), problem);
        if stored.is_of_start() {
            return Err(refuse("as a message"));
        }
        let first = Remembered::decode(stored.body.clone()).map_err(|_| refuse("and cannot be read"))?;
        if !first.arguments.is_empty() && first.arguments != self.arguments {
            return Err(refuse("with other arguments"));
        }
        let answer = first.error.map_or(Ok(first.reply), |error| Err(error.into()));
        Ok(Some((answer, confirmation(stored))))
    }

    /// Returns the error for a key that a method or a task has had in another way.
    pub(crate) fn refusal(&self, subject: &str, problem: &str) -> Error {
        Error::invalid("idempotency_key", self.key.text(), &format!("was used for {subject} {problem}"))
    }
}

/// Returns the rows that a repetition writes before it is answered. They wait for the store's replicas, which the first attempt may
/// not have done.
pub(crate) fn confirmation(stored: StoredKey) -> Rows {
    // Any write does. That of a key which a job holds could come after the job's end, and hold it for ever.
    let again = if stored.is_held_by_job() { StoredKey::removed("quark.\n".into()) } else { stored };
    vec![RowChange::Key(again)].into()
}

pub(crate) fn row_name(method: &str, key: &CallKey) -> Text {
    format!("{method}\n{}", key.text()).into()
}
