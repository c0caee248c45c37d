//! The keys of starts up to Quark 0.6.0.
//!
//! | form | what it was | what becomes of it |
//! |---|---|---|
//! | direct | the row `METHOD\nKEY` of the receiver, as protobuf | today's row |
//! | SQL | its row `quark.sql METHOD\nKEY`, with the number of the job and the digest of JSON | joins that row |
//! | derived key | the direct form on the actor of the [derived id](super::derived_id()) | joins that row |
//! | derived job | the job with that id | its row goes on to stand for the key, because Quark 0.5.0 has not stored the key itself |

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use prost::Message;
use quark_core::Text;

use super::derived_id::derived_number;
use crate::rules::jobs::first_start::{FirstStart, json_digest};
use crate::rules::jobs::stored::StoredJob;
use crate::storage::jobs::JobId;
use crate::storage::queues::{MessageId, StoredKey, StoredMessage};
use crate::storage::{ActorKey, NEVER};
use crate::values::letter::{Body, StartKey};
use crate::values::start_options::{IfExists, id_made_of, made_id};

const SQL_FORM: &str = "quark.sql ";
/// The time for which a derived key lasts whose job has not ended. That job cannot reach the receiver to release it.
const DERIVED_KEY_LIFETIME: Duration = Duration::from_secs(72 * 3600);

/// The body of the direct form. Calls still have it.
#[derive(Clone, PartialEq, Message)]
struct Direct {
    /// The number of the job, if the start has given out a handle.
    #[prost(bytes = "bytes", tag = "2")]
    reply: Bytes,
    #[prost(bool, tag = "4")]
    is_message: bool,
    #[prost(bytes = "vec", tag = "5")]
    as_spelt: Vec<u8>,
}

/// The key of a start in today's form, as far as some of its rows know it.
#[derive(Clone)]
pub(crate) struct ConvertedKey {
    receiver: ActorKey,
    name: Text,
    until: SystemTime,
    first: FirstStart,
}

impl ConvertedKey {
    /// Reads the row of a start's key in any form, also in today's. Returns `None` for the key of a call or a signal.
    pub(crate) fn of(actor: &ActorKey, key: &StoredKey, now: SystemTime) -> Option<Self> {
        let (mut receiver, mut until) = (actor.clone(), key.until);
        if let Some(first) = FirstStart::of(key) {
            return Some(Self { receiver, name: key.name.clone(), until, first });
        }
        let (name, number, mut first) = if let Some(name) = key.name.strip_prefix(SQL_FORM) {
            let (number, as_json) = key.body.split_first_chunk()?;
            let first = FirstStart { as_json: as_json.try_into().ok()?, ..FirstStart::default() };
            (name, Some(MessageId(u128::from_be_bytes(*number))), first)
        } else {
            let direct = Direct::decode(key.body.clone()).ok();
            let direct = direct.filter(|direct| direct.is_message && !key.name.starts_with("quark."))?;
            let as_spelt = direct.as_spelt.try_into().unwrap_or_default();
            let number = std::str::from_utf8(&direct.reply).ok().and_then(|reply| reply.parse().ok());
            (key.name.as_str(), number, FirstStart { as_spelt, ..FirstStart::default() })
        };
        let (method, text) = name.split_once('\n')?;
        let (derived, mut of_job) = (derived_number(method, text), actor.clone());
        if actor.actor_id == id_made_of(derived) {
            receiver.actor_id = made_id(Some(text));
            until = if until == *NEVER { now + DERIVED_KEY_LIFETIME } else { until };
        } else if number == Some(derived) && actor.actor_id == made_id(Some(text)) {
            of_job.actor_id = id_made_of(derived);
        }
        first.job = number.map(|number| JobId::new(of_job, number));
        Some(Self { receiver, name: name.into(), until, first })
    }

    /// Returns the actor and the name of its row.
    pub(crate) fn place(&self) -> (ActorKey, Text) {
        (self.receiver.clone(), self.name.clone())
    }

    /// Joins two rows with the same place. The one that lasts longer counts, and the other adds what it knows of the same start.
    pub(crate) fn join(self, other: Self) -> Self {
        let (mut later, FirstStart { as_json, as_spelt, job }) =
            if other.until > self.until { (other, self.first) } else { (self, other.first) };
        let first = &mut later.first;
        if job.as_ref().zip(first.job.as_ref()).is_none_or(|(one, other)| one.message() == other.message()) {
            first.as_json = if first.as_json == [0; 32] { as_json } else { first.as_json };
            first.as_spelt = if first.as_spelt == [0; 16] { as_spelt } else { first.as_spelt };
        }
        later
    }

    pub(crate) fn row(&self) -> StoredKey {
        StoredKey {
            name: self.name.clone(),
            until: self.until,
            body: self.first.body(StoredKey::GIVEN_TO_START),
        }
    }
}

/// Gives the key that a job or a message holds today's form. Returns `None` if nothing has changed, and else what the body knows of
/// the key. That row has ended, unless it stays on another actor for a job that is `due` yet.
pub(crate) fn convert_body(
    id: &JobId,
    body: &mut Body,
    due: Option<SystemTime>,
    now: SystemTime,
) -> Option<ConvertedKey> {
    let (held, kept) =
        body.key.as_deref().map(|key| (key.held(), key.kept())).filter(|(held, _)| !held.is_of_start())?;
    let mut key = ConvertedKey::of(id.actor(), &held, now)?;
    // A later start may have replaced the arguments.
    if key.first.as_json == [0; 32] && body.if_exists() != IfExists::Replace && !body.arguments.is_empty() {
        key.first.as_json = json_digest(body);
    }
    key.until = SystemTime::UNIX_EPOCH;
    if key.receiver == *id.actor() {
        body.key = Some(StartKey::new(&StoredKey { until: now + kept, ..key.row() }, now).into());
    } else {
        key.until = due.map_or(key.until, |due| if due < *NEVER { due.max(now) + kept } else { now + kept });
        body.key = None;
        body.terms.get_or_insert_default().is_own_key = true;
    }
    Some(key)
}

/// The same for a message in a queue. Returns true if it has changed.
pub(crate) fn convert_message(to: &ActorKey, message: &mut StoredMessage, now: SystemTime) -> bool {
    let Ok(mut body) = Body::decode(message.body.clone()) else { return false };
    let has_changed = convert_body(&JobId::new(to.clone(), message.id), &mut body, None, now).is_some();
    if has_changed {
        message.body = body.encode_to_vec().into();
    }
    has_changed
}

/// Returns the first start of a key, if the job with its derived id still stands for it.
pub(crate) fn job_as_key(job: &StoredJob, keep_keys: Duration, now: SystemTime) -> Option<FirstStart> {
    let ended = job.row().state.ended.filter(|_| job.status().has_ended());
    let stands_for_it = job.body().is_own_key() && ended.is_none_or(|ended| ended + keep_keys >= now);
    // A later start may have replaced the arguments, and an alias has none.
    let has_own_arguments = job.if_exists() != IfExists::Replace && job.replaced_by().is_none();
    stands_for_it.then(|| FirstStart {
        as_json: if has_own_arguments { json_digest(job.body()) } else { [0; 32] },
        as_spelt: [0; 16],
        job: Some(job.replaced_by().unwrap_or_else(|| job.id().clone())),
    })
}
