//! Takes JSON apart one level at a time. The parts stay text, so that no number is rounded and no member changes its place.

use std::fmt;

use serde::Deserializer as _;
use serde::de::{MapAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;

/// No reader takes a value that is nested more deeply.
pub(super) const MAX_DEPTH: usize = 500;

/// The members of an object, in their order.
pub(super) type Members<T> = Vec<(String, T)>;

/// The outermost level of a value.
pub(super) enum Outline<'a> {
    Object(Members<&'a str>),
    List(Vec<&'a str>),
    Other,
}

impl<'a> Outline<'a> {
    pub(super) fn of(json: &'a str) -> Self {
        let list = |items: Vec<&'a RawValue>| Self::List(items.into_iter().map(RawValue::get).collect());
        match json.trim_start().as_bytes().first() {
            Some(b'{') => serde_json::Deserializer::from_str(json)
                .deserialize_map(InOrder)
                .map_or(Self::Other, Self::Object),
            Some(b'[') => serde_json::from_str(json).map_or(Self::Other, list),
            _ => Self::Other,
        }
    }

    /// Returns the members of an object that are strings, numbers or booleans.
    pub(super) fn scalars(json: &'a str) -> Members<&'a str> {
        let Self::Object(mut members) = Self::of(json) else { return Vec::new() };
        members.retain(|(_, value)| !value.starts_with(['{', '[', 'n']));
        members
    }
}

struct InOrder;

impl<'a> Visitor<'a> for InOrder {
    type Value = Members<&'a str>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut object: A) -> Result<Self::Value, A::Error> {
        let mut members = Vec::new();
        while let Some((name, value)) = object.next_entry::<_, &RawValue>()? {
            members.push((name, value.get()));
        }
        Ok(members)
    }
}

pub(super) fn member<T: Clone>(members: &Members<T>, name: &str) -> Option<T> {
    members.iter().find(|(own, _)| own == name).map(|(_, value)| value.clone())
}

pub(super) fn object_of(members: Members<String>) -> String {
    let members: Vec<_> =
        members.into_iter().map(|(name, value)| format!("{}:{value}", Value::from(name))).collect();
    format!("{{{}}}", members.join(","))
}

/// Sorts all members and lists, because those of hash maps and hash sets have a random order.
pub(crate) fn unordered(json: &str) -> String {
    unordered_from(json, 0)
}

fn unordered_from(json: &str, depth: usize) -> String {
    match Outline::of(json) {
        Outline::Object(members) if depth < MAX_DEPTH => {
            let mut members: Vec<_> =
                members.into_iter().map(|(name, value)| (name, unordered_from(value, depth + 1))).collect();
            members.sort();
            object_of(members)
        }
        Outline::List(items) if depth < MAX_DEPTH => {
            let mut items: Vec<_> = items.into_iter().map(|item| unordered_from(item, depth + 1)).collect();
            items.sort();
            format!("[{}]", items.join(","))
        }
        _ => json.to_owned(),
    }
}
