//! The row of a call with a key: its name, what it remembers, and for how long. No I/O or clocks.
//!
//! An attempt is stored only before its expiry, and every key outlasts the expiry of all attempts that have not seen it.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use prost::Message;
use quark_core::host::CallKey;
use quark_core::{Error, Request, Result, Text};

use super::spelling;
use crate::persist::Moment;
use crate::persist::rows::Rows;
use crate::persist::settings::OperationOptions;
use crate::persist::type_context::TypeContext;
use crate::rules::workflows::SIGNAL_KEY;
use crate::storage::commit::{Condition, RowChange};
use crate::storage::queues::{MessageId, StoredKey};
use crate::storage::transactions::SQL_KEY;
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
    pub(crate) is_message: bool,
    /// The time until its caller gives up.
    pub(crate) time_left: Duration,
    /// The longest time until its commit.
    pub(crate) may_take: Duration,
}

/// One attempt of a call with a key.
pub(crate) struct KeyedAttempt {
    key: CallKey,
    name: Text,
    remembered: Remembered,
    now: SystemTime,
    expires: SystemTime,
    until: SystemTime,
}

/// The [body](StoredKey::body) of a key.
#[derive(Clone, PartialEq, Message)]
struct Remembered {
    /// The rough digest of the arguments, which earlier releases compare.
    #[prost(bytes = "vec", tag = "1")]
    arguments: Vec<u8>,
    #[prost(bytes = "bytes", tag = "2")]
    reply: Bytes,
    #[prost(message, optional, tag = "3")]
    error: Option<StoredError>,
    /// The key has enqueued a message.
    #[prost(bool, tag = "4")]
    is_message: bool,
    /// Their exact digest; empty in a key that an earlier release has stored.
    #[prost(bytes = "vec", tag = "5")]
    exact_arguments: Vec<u8>,
    /// For a message, their exact digest without what the receiver's type knows of them: a silo without that type may store it.
    #[prost(bytes = "vec", tag = "6")]
    plain_arguments: Vec<u8>,
}

impl KeyedAttempt {
    /// Returns the attempt that a request is.
    pub(crate) fn of(request: &Request, key: CallKey, context: &TypeContext, now: Moment) -> Self {
        let usage = KeyUse {
            method: request.method_name(),
            arguments: request.payload(),
            encoding: &context.options().encoding,
            options: context.operations(),
            is_message: false,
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
        let [arguments, exact_arguments] =
            spelling::digests(usage.options, usage.method, usage.encoding, usage.arguments);
        let plain =
            || spelling::digests(&OperationOptions::default(), usage.method, usage.encoding, usage.arguments);
        let [_, plain_arguments] =
            if usage.is_message && !key.is_made() { plain() } else { Default::default() };
        Self {
            name: row_name(usage.method, &key),
            key,
            remembered: Remembered {
                arguments,
                exact_arguments,
                plain_arguments,
                is_message: usage.is_message,
                ..Remembered::default()
            },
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

    /// Returns the end of the row.
    pub(crate) fn until(&self) -> SystemTime {
        self.until
    }

    /// Returns false if no earlier attempt can have written the row.
    pub(crate) fn may_be_repeated(&self) -> bool {
        !self.key.is_made() || self.key.is_in_doubt()
    }

    /// Returns true if the store takes it no more, but would take another. A key that Quark has made does not outlive it for long.
    pub(crate) fn needs_renewal(&self, now: Moment) -> bool {
        now.real > self.expires && !self.key.is_made()
    }

    /// Returns the row with an answer.
    pub(crate) fn row(&self, answer: &Result<Bytes>) -> StoredKey {
        let (reply, error) =
            (answer.as_ref().cloned().unwrap_or_default(), answer.as_ref().err().map(StoredError::from));
        let body = Remembered { reply, error, ..self.remembered.clone() }.encode_to_vec().into();
        StoredKey { name: self.name.clone(), until: self.until, body }
    }

    /// Returns the rows that remember an answer.
    pub(crate) fn remember(&self, answer: &Result<Bytes>) -> Rows {
        let is_free = Condition::KeyIsFree { name: self.name.clone(), now: self.now };
        Rows::new(vec![is_free, Condition::Before(self.expires)], vec![RowChange::Key(self.row(answer))])
    }

    /// Returns the answer in a stored key, and the rows to write before it is given: they wait for the store's replicas, which
    /// the first attempt may not have done.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the key was used for something else.
    pub(crate) fn recall(&self, stored: Option<StoredKey>) -> Result<Option<(Result<Bytes>, Rows)>> {
        self.recall_for(self.name.split('\n').next().unwrap_or_default(), stored)
    }

    /// The same with the name that errors give to the method, such as that of its task.
    pub(crate) fn recall_for(
        &self,
        method: &str,
        stored: Option<StoredKey>,
    ) -> Result<Option<(Result<Bytes>, Rows)>> {
        let Some(stored) = stored.filter(|stored| stored.until >= self.now) else { return Ok(None) };
        let refuse = |problem: &str| {
            Error::invalid("idempotency_key", self.key.text(), &format!("was used for {method} {problem}"))
        };
        let first = Remembered::decode(stored.body.clone()).map_err(|_| refuse("and cannot be read"))?;
        if first.is_message != self.remembered.is_message {
            return Err(refuse(if first.is_message { "as a message" } else { "as a call" }));
        }
        let is_same = match first.exact_arguments.is_empty() {
            true => first.arguments == self.remembered.arguments,
            false => first.exact_arguments == self.remembered.exact_arguments,
        };
        let is_spelt_alike =
            !first.plain_arguments.is_empty() && first.plain_arguments == self.remembered.plain_arguments;
        if !is_same && !is_spelt_alike {
            return Err(refuse("with other arguments"));
        }
        let answer = first.error.map_or(Ok(first.reply), |error| Err(error.into()));
        // Any write does. That of a key which a job holds could come after the job's end, and hold it for ever.
        let again = if stored.is_held_by_job() { StoredKey::removed("quark.\n".into()) } else { stored };
        Ok(Some((answer, vec![RowChange::Key(again)].into())))
    }
}

/// Returns the job that the start or signal with this key has led to. The keys of signals and of transactions have its id at their
/// beginning.
pub(crate) fn job_of(key: &StoredKey) -> Option<MessageId> {
    if key.name.starts_with(SQL_KEY) || key.name.starts_with(SIGNAL_KEY) {
        return Some(MessageId(u128::from_be_bytes(*key.body.first_chunk()?)));
    }
    let remembered = Remembered::decode(key.body.clone()).ok().filter(|remembered| remembered.is_message)?;
    std::str::from_utf8(&remembered.reply).ok()?.parse().ok()
}

pub(crate) fn row_name(method: &str, key: &CallKey) -> Text {
    format!("{method}\n{}", key.text()).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::runs::digest;

    #[test]
    fn a_key_without_an_exact_digest_is_compared_as_it_was_written() {
        let (options, now) = (OperationOptions::default(), SystemTime::now());
        let recall = |arguments: &str| {
            let usage = KeyUse {
                method: "pay",
                arguments: arguments.as_bytes(),
                encoding: "json",
                options: &options,
                is_message: false,
                time_left: SLACK,
                may_take: SLACK,
            };
            let attempt = KeyedAttempt::new(CallKey::given("k"), &usage, Moment { real: now, shown: now });
            let first = Remembered {
                arguments: digest(b"0=1e-05,1=100").to_be_bytes().into(),
                ..Remembered::default()
            };
            let stored =
                StoredKey { name: attempt.name.clone(), until: now, body: first.encode_to_vec().into() };
            attempt.recall(Some(stored)).map(|remembered| remembered.is_some())
        };
        assert_eq!(recall("[1e-05, 100.0]"), Ok(true));
        assert!(recall("[1e-05, 101]").is_err());
    }
}
