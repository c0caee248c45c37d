//! JSON for the states, arguments and results of Rust actors, and their [shapes](shaped).

pub(crate) mod arguments;
mod finite;
pub(crate) mod outline;
mod shape;
pub(crate) mod unknown;

use std::borrow::Cow;
use std::collections::BTreeMap;

use bytes::Bytes;
use quark_core::{Error, ErrorKind, Result, shaped};
use serde::Serialize;
use serde::de::{DeserializeOwned, Error as _};
use serde_json::value::{RawValue, to_raw_value};

use self::shape::Shape;

/// The shape without facts.
const BLANK: &[u8] = b"{}";

/// The members of an object, as they were written.
pub(crate) type Fields = BTreeMap<String, Box<RawValue>>;

/// Encodes a value as JSON. `what` names the value in the error.
#[doc(hidden)]
pub fn encode(what: &str, value: &impl Serialize) -> Result<Bytes> {
    // Copied to shed the string's spare capacity.
    Ok(Bytes::copy_from_slice(to_json(what, value)?.as_bytes()))
}

/// Like [`encode`], for a value that is read with [`read_strictly`].
pub(crate) fn encode_shaped(what: &str, value: &impl Serialize) -> Result<Bytes> {
    Ok(with_shape(to_json(what, value)?.as_bytes()))
}

/// Gives JSON that has objects a shape without facts, which tells readers that each member counts.
fn with_shape(data: &[u8]) -> Bytes {
    if has_objects(data) { shaped::join(BLANK, data) } else { Bytes::copy_from_slice(data) }
}

pub(crate) fn to_json(what: &str, value: &impl Serialize) -> Result<String> {
    let failed = |problem: &dyn std::fmt::Display| {
        Error::new(ErrorKind::HandlerFailed, format!("{what} cannot be encoded: {problem}"))
    };
    let encoded = serde_json::to_string(value).map_err(|error| failed(&error))?;
    // serde_json writes NaN and infinity as null.
    if encoded.contains("null") {
        finite::check(value).map_err(|problem| failed(&problem))?;
    }
    Ok(encoded)
}

/// Encodes a state, with the unknown members of `before`, which this function or [`adopt_state`] has returned.
pub(crate) fn encode_state<S>(state: &S, before: &[u8]) -> Result<Bytes>
where
    S: Serialize + DeserializeOwned + Default,
{
    let json = state_to_json(state)?;
    if shaped::split(before).0.is_none_or(|shape| shape == BLANK) {
        return Ok(with_shape(json.as_bytes()));
    }
    let known = state_to_json(&decode_state::<S>(before)?)?;
    unknown::keep_unknown_members(before, known.as_bytes(), json.as_bytes())
}

/// Encodes a state that was just decoded from `stored`, with the members of that which its type ignores.
///
/// # Errors
/// `HANDLER_FAILED` if a field was renamed.
pub(crate) fn adopt_state<S>(state: &S, stored: &[u8]) -> Result<Bytes>
where
    S: Serialize + DeserializeOwned + Default,
{
    let json = state_to_json(state)?;
    let can_read = |json: &str| decode_state::<S>(json.as_bytes()).is_ok();
    unknown::keep(stored, json.as_bytes(), json.as_bytes(), Some(&can_read))
}

/// The default of a state may have an infinity, as a minimum does before its first value.
fn state_to_json<S: Serialize + Default>(state: &S) -> Result<String> {
    to_json("the state", state).or_else(|error| {
        let encoded =
            serde_json::to_string(state).ok().filter(|json| is_default_with_infinity::<S>(json.as_bytes()));
        let is_default = finite::check(state) == finite::check(&S::default());
        encoded.filter(|_| is_default).ok_or(error)
    })
}

fn is_default_with_infinity<S: Serialize + Default>(encoded: &[u8]) -> bool {
    let default = S::default();
    finite::check(&default).is_err() && serde_json::to_vec(&default).is_ok_and(|default| default == encoded)
}

/// Decodes a value, with or without a shape, and ignores the members that `T` lacks. An empty value is null.
pub(crate) fn read<T: DeserializeOwned>(value: &[u8]) -> serde_json::Result<T> {
    let (shape, data) = shaped::split(value);
    if data == b"null"
        && let Some(reason) = Shape::parse(shape)?.and_then(|shape| shape.unfit)
    {
        return Err(serde_json::Error::custom(reason));
    }
    serde_json::from_slice(if data.is_empty() { b"null" } else { data })
}

/// Like [`read`], for a value that code acts on. If it has a shape, a member that `T` lacks does not fit.
pub(crate) fn read_strictly<T: DeserializeOwned>(value: &[u8]) -> serde_json::Result<T> {
    let (shape, data) = shaped::split(value);
    if shape.is_none() || !has_objects(data) {
        return read(value);
    }
    let (mut json, mut ignored) = (serde_json::Deserializer::from_slice(data), Vec::new());
    let read = match serde_ignored::deserialize(&mut json, |path| ignored.push(shape::steps_of(&path))) {
        // The library cannot follow a map whose keys are floats.
        Err(error) if error.to_string().starts_with("non-string key") => return read(value),
        read => read?,
    };
    json.end()?;
    if !ignored.is_empty() {
        Shape::parse(shape)?.unwrap_or_default().check_ignored(data, &ignored)?;
    }
    Ok(read)
}

/// Also true for a brace within a string, which only costs time.
fn has_objects(data: &[u8]) -> bool {
    data.contains(&b'{')
}

/// Decodes a stored state of any type.
#[doc(hidden)]
pub fn decode<S: DeserializeOwned>(stored: &[u8]) -> Result<S> {
    read(stored).map_err(|error| unreadable(&error))
}

/// Decodes a stored state. Fields that it lacks get their values from the default state.
pub(crate) fn decode_state<S: Serialize + DeserializeOwned + Default>(stored: &[u8]) -> Result<S> {
    let stored = shaped::data(stored);
    let mut json = Cow::Borrowed(stored);
    loop {
        let error = match serde_json::from_slice(&json) {
            Ok(state) => return Ok(state),
            Err(_) if is_default_with_infinity::<S>(stored) => return Ok(S::default()),
            Err(error) => error,
        };
        let added = missing_field(&error).and_then(|name| {
            with_field(serde_json::from_slice(&json).ok()?, &to_raw_value(&S::default()).ok()?, &name)
        });
        json = Cow::Owned(added.ok_or_else(|| unreadable(&error))?.get().into());
    }
}

fn missing_field(error: &serde_json::Error) -> Option<String> {
    Some(error.to_string().strip_prefix("missing field `")?.split_once('`')?.0.to_owned())
}

/// Copies the field `name` from `default` into the first object of `stored` that lacks it.
fn with_field(stored: &RawValue, default: &RawValue, name: &str) -> Option<Box<RawValue>> {
    let mut fields: Fields = serde_json::from_str(stored.get()).ok()?;
    let defaults: Fields = serde_json::from_str(default.get()).ok()?;
    let (key, value) = match defaults.get(name) {
        Some(value) if !fields.contains_key(name) => (name, value.clone()),
        _ => defaults
            .iter()
            .find_map(|(key, inner)| Some((key.as_str(), with_field(fields.get(key)?, inner, name)?)))?,
    };
    fields.insert(key.to_owned(), value);
    to_raw_value(&fields).ok()
}

fn unreadable(error: &serde_json::Error) -> Error {
    let way_out = missing_field(error).map_or("", |_| "; if the field is new, give it #[serde(default)]");
    Error::new(ErrorKind::HandlerFailed, format!("the stored state cannot be read: {error}{way_out}"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::{Deserialize, Serialize};

    use super::{decode, decode_state, encode, encode_state};

    #[test]
    fn floats_come_back_exactly() {
        let mut random = fastrand::Rng::with_seed(50);
        for _ in 0..2_000 {
            let sent = (f64::from_bits(random.u64(..)), random.f64(), f32::from_bits(random.u32(..)));
            match encode("it", &sent) {
                Ok(encoded) => assert_eq!(decode::<(f64, f64, f32)>(&encoded).unwrap(), sent),
                Err(_) => assert!(!sent.0.is_finite() || !sent.2.is_finite()),
            }
        }
    }

    #[test]
    fn a_result_that_could_not_be_stored_is_read_as_its_reason() {
        let unfit = quark_core::shaped::join(br#"{"unfit":"it is a socket"}"#, b"null");
        assert_eq!(super::read::<Option<u32>>(&unfit).unwrap_err().to_string(), "it is a socket");
    }

    #[derive(Serialize)]
    enum Reading {
        Taken { values: BTreeMap<&'static str, Vec<Option<f32>>> },
    }

    #[test]
    fn a_float_that_json_lacks_is_refused_with_its_place() {
        let reading = |value| Reading::Taken { values: BTreeMap::from([("hall", vec![None, Some(value)])]) };
        assert!(encode("the result", &reading(1.0)).is_ok());
        assert_eq!(
            encode("the result", &reading(f32::NAN)).unwrap_err().message(),
            r#"the result cannot be encoded: JSON has no float NaN, at .values["hall"][1]; use None instead"#
        );
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Lowest(f64, u32);

    impl Default for Lowest {
        fn default() -> Self {
            Self(f64::INFINITY, 0)
        }
    }

    #[test]
    fn only_the_default_state_may_have_an_infinity() {
        let encoded = encode_state(&Lowest::default(), b"").unwrap();
        assert_eq!(decode_state::<Lowest>(&encoded).unwrap(), Lowest::default());
        assert!(encode_state(&Lowest(f64::INFINITY, 1), b"").is_err());
        assert!(encode_state(&Lowest(f64::NAN, 0), b"").is_err());
    }

    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Row {
        count: u32,
        note: String,
    }

    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Basket {
        first: Row,
        others: Vec<Row>,
        coupon: String,
    }

    #[test]
    fn new_fields_get_their_values_from_the_default_state() {
        let basket: Basket = decode_state(br#"{"first":{"count":2},"others":[]}"#).unwrap();
        assert_eq!(basket, Basket { first: Row { count: 2, note: String::new() }, ..Basket::default() });
        let error = decode_state::<Basket>(br#"{"others":[{"count":2}]}"#).unwrap_err();
        assert!(error.message().contains("`note`") && error.message().contains("#[serde(default)]"));
    }
}
