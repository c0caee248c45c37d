//! The row of a call with a key: its name, what it remembers, and for how long. No I/O or clocks.
//!
//! An attempt is stored only before its expiry, and every key outlasts the expiry of all attempts that have not seen it.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use prost::Message;
use quark_core::host::CallKey;
use quark_core::{Error, Result, Text};
use serde_json::value::RawValue;

use super::msgpack;
use crate::letter::StoredError;
use crate::operation::{Parameter, digest};
use crate::persist::Moment;
use crate::rows::Rows;
use crate::storage::commit::{Condition, RowChange};
use crate::storage::queues::StoredKey;
use crate::storage::whole_millis;

/// The time for a commit to reach the store, and for differences between the deadlines of attempts.
const SLACK: Duration = Duration::from_secs(30);
/// Values that are nested deeper are compared as they are written.
const MAX_DEPTH: usize = 32;

/// What a key is used for.
pub(crate) struct KeyUse<'a> {
    pub(crate) method: &'a str,
    pub(crate) arguments: &'a [u8],
    pub(crate) encoding: &'a str,
    pub(crate) parameters: &'a [Parameter],
    pub(crate) is_message: bool,
    /// The time until its caller gives up.
    pub(crate) time_left: Duration,
    /// The longest time until its commit.
    pub(crate) may_take: Duration,
    pub(crate) keep_keys: Duration,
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
    /// The digest of the arguments.
    #[prost(bytes = "vec", tag = "1")]
    arguments: Vec<u8>,
    #[prost(bytes = "bytes", tag = "2")]
    reply: Bytes,
    #[prost(message, optional, tag = "3")]
    error: Option<StoredError>,
    /// The key has enqueued a message.
    #[prost(bool, tag = "4")]
    is_message: bool,
}

impl KeyedAttempt {
    pub(crate) fn new(key: CallKey, usage: &KeyUse<'_>, now: Moment) -> Self {
        let (life, kept) = if key.is_made() {
            (usage.time_left + SLACK, usage.time_left + 2 * SLACK)
        } else {
            // Another attempt may begin just before this one is stored.
            let life = usage.may_take + SLACK;
            (life, usage.keep_keys.max(2 * life + SLACK))
        };
        let json =
            (usage.encoding == "msgpack").then(|| msgpack::as_json(usage.arguments, MAX_DEPTH)).flatten();
        let arguments = json.as_ref().map_or(usage.arguments, String::as_bytes);
        let arguments = digest(&canonical_arguments(arguments, usage.parameters)).to_be_bytes().to_vec();
        Self {
            name: row_name(usage.method, &key),
            key,
            remembered: Remembered { arguments, is_message: usage.is_message, ..Remembered::default() },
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

    /// Returns false if no earlier attempt can have written the row.
    pub(crate) fn may_be_repeated(&self) -> bool {
        !self.key.is_made() || self.key.is_in_doubt()
    }

    /// Returns the rows that remember an answer.
    pub(crate) fn remember(&self, answer: &Result<Bytes>) -> Rows {
        let (reply, error) =
            (answer.as_ref().cloned().unwrap_or_default(), answer.as_ref().err().map(StoredError::from));
        let body = Remembered { reply, error, ..self.remembered.clone() }.encode_to_vec().into();
        let is_free = Condition::KeyIsFree { name: self.name.clone(), now: self.now };
        let key = StoredKey { name: self.name.clone(), until: self.until, body };
        Rows::new(vec![is_free, Condition::Before(self.expires)], vec![RowChange::Key(key)])
    }

    /// Returns the answer in a stored key, and the rows to write before it is given: they wait for the store's replicas, which
    /// the first attempt may not have done.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the key was used for something else.
    pub(crate) fn recall(&self, stored: Option<StoredKey>) -> Result<Option<(Result<Bytes>, Rows)>> {
        let Some(stored) = stored.filter(|stored| stored.until >= self.now) else { return Ok(None) };
        let method = self.name.split('\n').next().unwrap_or_default();
        let refuse = |problem: &str| {
            Error::invalid("idempotency_key", self.key.text(), &format!("was used for {method} {problem}"))
        };
        let first = Remembered::decode(stored.body.clone()).map_err(|_| refuse("and cannot be read"))?;
        if first.is_message != self.remembered.is_message {
            return Err(refuse(if first.is_message { "as a message" } else { "as a call" }));
        }
        if first.arguments != self.remembered.arguments {
            return Err(refuse("with other arguments"));
        }
        let answer = first.error.map_or(Ok(first.reply), |error| Err(error.into()));
        Ok(Some((answer, Rows::new(Vec::new(), vec![RowChange::Key(stored)]))))
    }
}

pub(crate) fn row_name(method: &str, key: &CallKey) -> Text {
    format!("{method}\n{}", key.text()).into()
}

/// Spells arguments in one way: by their positions, without those that have their defaults. Frozen, because its digest is stored.
fn canonical_arguments(arguments: &[u8], parameters: &[Parameter]) -> Vec<u8> {
    type List<'a> = Option<Vec<&'a RawValue>>;
    let split = || {
        if let Ok(positional) =
            serde_json::from_slice::<List<'_>>(if arguments.is_empty() { b"[]" } else { arguments })
        {
            return Some((positional.unwrap_or_default(), BTreeMap::new()));
        }
        // By name; positional arguments are under the empty key.
        let mut named: BTreeMap<String, &RawValue> = serde_json::from_slice(arguments).ok()?;
        let positional =
            named.remove("").map_or(Some(None), |list| serde_json::from_str::<List<'_>>(list.get()).ok())?;
        Some((positional.unwrap_or_default(), named))
    };
    let Some((positional, named)) = split() else { return arguments.to_vec() };
    let position = |name: &str| parameters.iter().position(|parameter| parameter.name == name);
    let positional = positional.into_iter().enumerate().map(|(index, value)| (Ok(index), value));
    let named = named.into_iter().map(|(name, value)| (position(&name).ok_or(name), value));
    let spelt = positional.chain(named).filter_map(|(place, value)| {
        let parameter = place.as_ref().ok().and_then(|index| parameters.get(*index));
        let spell =
            |json: &str| canonical(json, parameter.is_some_and(|parameter| parameter.has_sets), MAX_DEPTH);
        let (value, default) =
            (spell(value.get()), parameter.and_then(|parameter| parameter.default.as_deref()));
        let place =
            place.map_or_else(|name| serde_json::Value::from(name).to_string(), |index| index.to_string());
        (default.map(spell).as_ref() != Some(&value)).then(|| format!("{place}={value}"))
    });
    let mut spelt: Vec<_> = spelt.collect();
    spelt.sort_unstable();
    spelt.join(",").into()
}

/// Numbers stay text, because `Value` would round large ones.
fn canonical(json: &str, sorts_lists: bool, depth: usize) -> String {
    let inner = |value: &RawValue| canonical(value.get(), sorts_lists, depth - 1);
    let quoted = |text: String| serde_json::Value::from(text).to_string();
    let spelt = match json.as_bytes().first() {
        _ if depth == 0 => None,
        Some(b'"') => serde_json::from_str(json).ok().map(quoted),
        Some(b'[') => serde_json::from_str::<Vec<&RawValue>>(json).ok().map(|items| {
            let mut items: Vec<_> = items.into_iter().map(inner).collect();
            if sorts_lists {
                items.sort_unstable();
            }
            format!("[{}]", items.join(","))
        }),
        Some(b'{') => serde_json::from_str::<BTreeMap<String, &RawValue>>(json).ok().map(|fields| {
            let fields: Vec<_> = fields
                .into_iter()
                .map(|(name, value)| format!("{}:{}", quoted(name), inner(value)))
                .collect();
            format!("{{{}}}", fields.join(","))
        }),
        _ => json.strip_suffix(".0").map(String::from),
    };
    spelt.unwrap_or_else(|| json.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spelt(arguments: &str) -> String {
        let parameters = [
            Parameter { name: "to".into(), ..Parameter::default() },
            Parameter { name: "tags".into(), default: Some("[]".into()), has_sets: true },
        ];
        String::from_utf8(canonical_arguments(arguments.as_bytes(), &parameters)).unwrap()
    }

    #[test]
    fn the_same_values_in_another_spelling_are_the_same_arguments() {
        for other in [r#"[{"b":"\u00e4", "a":5.0}, [2,1]]"#, r#"{"tags":[1,2],"":[{"a":5,"b":"ä"}]}"#] {
            assert_eq!(spelt(other), r#"0={"a":5,"b":"ä"},1=[1,2]"#);
        }
        assert_eq!(spelt(r#"{"to":1}"#), spelt("[1,[]]"));
        assert_eq!(spelt(""), spelt("[]"));
    }

    #[test]
    fn other_values_are_other_arguments() {
        let all = [
            "[1,2]",
            "[2,1]",
            "[[1,2]]",
            "[[2,1]]",
            "[18446744073709551617]",
            "[18446744073709551618]",
            r#"["1",2]"#,
            "x",
        ];
        assert_eq!(all.map(spelt).into_iter().collect::<std::collections::HashSet<_>>().len(), all.len());
    }
}
