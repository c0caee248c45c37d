//! The key of a map, as bytes that sort like its value. Their form is frozen.

use bytes::Bytes;
use quark_core::{Error, ErrorKind, Result};
use serde_json::Value;

use crate::storage::items::MAX_ITEM_KEY;

const MAX_BYTES: usize = MAX_ITEM_KEY - size_of::<u64>();

/// Followed by eight bytes, the highest first, with the sign inverted.
const INTEGER: u8 = 1;
/// Followed by UTF-8 and a zero. A zero within the text is followed by [`ESCAPE`].
const TEXT: u8 = 2;
const ESCAPE: u8 = 0xff;

/// A key, or a member of a tuple that is one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyPart {
    /// Integers come before texts.
    Integer(i64),
    /// Ordered by code points.
    Text(String),
}

/// The key of a map: a text, an integer, or a tuple of them. A tuple of one is the same key as its member.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MapKey(Bytes);

impl MapKey {
    /// Creates a key.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` without parts, and beyond 1,024 bytes. A text takes two more than it has, an integer nine.
    pub fn new(parts: &[KeyPart]) -> Result<Self> {
        let mut bytes = Vec::new();
        for part in parts {
            match part {
                KeyPart::Integer(number) => {
                    bytes.push(INTEGER);
                    bytes.extend((number ^ i64::MIN).to_be_bytes());
                }
                KeyPart::Text(text) => {
                    bytes.push(TEXT);
                    bytes.extend(
                        text.bytes()
                            .flat_map(|byte| [byte, ESCAPE].into_iter().take(1 + usize::from(byte == 0))),
                    );
                    bytes.push(0);
                }
            }
        }
        if (1..=MAX_BYTES).contains(&bytes.len()) {
            return Ok(Self(bytes.into()));
        }
        Err(invalid(&to_value(parts), &format!("has {} bytes, and must have 1 to {MAX_BYTES}", bytes.len())))
    }

    /// Reads a key such as `"ann"`, `17` or `["ann", 17]`.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for other JSON, and those of [`new`](Self::new).
    pub fn from_json(json: &[u8]) -> Result<Self> {
        let value: Value = serde_json::from_slice(json).map_err(|_| {
            Error::invalid(
                "key",
                String::from_utf8_lossy(json),
                "must be JSON; a text needs its quotation marks",
            )
        })?;
        let part = |part: &Value| {
            part.as_str().map(|text| KeyPart::Text(text.to_owned())).or(part.as_i64().map(KeyPart::Integer))
        };
        let parts = value.as_array().map_or(std::slice::from_ref(&value), Vec::as_slice).iter().map(part);
        let parts = parts.collect::<Option<Vec<_>>>();
        Self::new(&parts.ok_or_else(|| {
            invalid(&value, "must be a text, a signed integer of 64 bits, or a tuple of them")
        })?)
    }

    /// Returns the key as [`from_json`](Self::from_json) reads it.
    #[must_use]
    pub fn to_json(&self) -> String {
        to_value(&self.parts()).to_string()
    }

    /// Returns the members of the key.
    #[must_use]
    pub fn parts(&self) -> Vec<KeyPart> {
        parse(&self.0).unwrap_or_default()
    }

    /// # Errors
    /// `PROTOCOL` if these are not the bytes of a key.
    pub(crate) fn from_stored(bytes: Bytes) -> Result<Self> {
        let damaged = || Error::new(ErrorKind::Protocol, "a stored key of a map is damaged");
        parse(&bytes).map(|_| Self(bytes)).ok_or_else(damaged)
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

fn parse(mut bytes: &[u8]) -> Option<Vec<KeyPart>> {
    let mut parts = Vec::new();
    while let Some(tag) = bytes.split_off_first() {
        parts.push(match *tag {
            INTEGER => {
                KeyPart::Integer(i64::from_be_bytes(bytes.split_off(..8)?.try_into().ok()?) ^ i64::MIN)
            }
            TEXT => {
                let mut text = Vec::new();
                loop {
                    match (*bytes.split_off_first()?, bytes.strip_prefix(&[ESCAPE])) {
                        (0, None) => break,
                        (0, Some(rest)) => (bytes, ()) = (rest, text.push(0)),
                        (byte, _) => text.push(byte),
                    }
                }
                KeyPart::Text(String::from_utf8(text).ok()?)
            }
            _ => return None,
        });
    }
    Some(parts)
}

fn to_value(parts: &[KeyPart]) -> Value {
    let value = |part: &KeyPart| match part {
        KeyPart::Integer(number) => Value::from(*number),
        KeyPart::Text(text) => Value::from(&**text),
    };
    if let [only] = parts { value(only) } else { parts.iter().map(value).collect() }
}

fn invalid(key: &Value, problem: &str) -> Error {
    Error::invalid("key", format_args!("{key}"), problem)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parts() -> impl Strategy<Value = Vec<KeyPart>> {
        let part = prop_oneof![
            any::<i64>().prop_map(KeyPart::Integer),
            (-2..2_i64).prop_map(KeyPart::Integer),
            "[\\x00\\x01aü\\u{10ffff}]{0,3}".prop_map(KeyPart::Text),
        ];
        prop::collection::vec(part, 1..4)
    }

    proptest! {
        #[test]
        fn keys_come_back_and_sort_like_their_values(one in parts(), other in parts()) {
            let [key, other_key] = [&one, &other].map(|parts| MapKey::new(parts).unwrap());
            prop_assert_eq!(key.cmp(&other_key), one.cmp(&other));
            prop_assert_eq!(key.parts(), one);
            prop_assert_eq!(MapKey::from_json(key.to_json().as_bytes()).unwrap(), key);
        }
    }

    #[test]
    fn the_bytes_of_keys_never_change() {
        let key = MapKey::from_json(br#"["a\u0000", -2]"#).unwrap();
        assert_eq!(key.as_bytes(), b"\x02a\x00\xff\x00\x01\x7f\xff\xff\xff\xff\xff\xff\xfe");
    }
}
