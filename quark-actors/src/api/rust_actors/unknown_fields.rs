//! Preserves the fields of a stored state that only a newer version of the program knows.

use std::sync::Arc;

use bytes::Bytes;
use quark_core::Result;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use crate::base::codec::{Fields, encode, encode_state, with_defaults};

/// The unknown fields of one state. There are usually none.
#[derive(Clone, Default)]
pub(crate) struct UnknownFields(Option<Arc<Fields>>);

impl UnknownFields {
    /// Returns the fields of `stored` that were ignored when it was decoded into `state`.
    pub(crate) fn of<S: Serialize + DeserializeOwned + Default>(stored: &[u8], state: &S) -> Self {
        let stored = quark_core::shaped::data(stored);
        let Ok(known) = serde_json::to_vec(state) else { return Self::default() };
        if known == stored {
            return Self::default();
        }
        let (Ok(mut fields), Ok(known)) =
            (serde_json::from_slice::<Fields>(stored), serde_json::from_slice::<Fields>(&known))
        else {
            return Self::default();
        };
        fields.retain(|name, _| !known.contains_key(name));
        if !fields.is_empty()
            && let Ok((_, complete)) = with_defaults::<S>(stored)
        {
            fields.retain(|name, value| is_unknown::<S>(&complete, name, value));
        }
        Self((!fields.is_empty()).then(|| Arc::new(fields)))
    }

    /// Encodes a state together with these fields.
    ///
    /// # Errors
    /// `HANDLER_FAILED` if the state cannot be encoded.
    pub(crate) fn encode<S: Serialize + Default>(&self, state: &S) -> Result<Bytes> {
        self.add_to(encode_state(state)?)
    }

    /// Adds these fields to an encoded state.
    pub(crate) fn add_to(&self, encoded: Bytes) -> Result<Bytes> {
        let Some(unknown) = &self.0 else { return Ok(encoded) };
        let Ok(mut fields) = serde_json::from_slice::<Fields>(&encoded) else { return Ok(encoded) };
        for (name, value) in &**unknown {
            fields.entry(name.clone()).or_insert_with(|| value.clone());
        }
        encode("the state", &fields)
    }
}

/// Returns true if decoding `stored` ignores the field `name`. Finds out by duplicating the field: serde rejects a
/// duplicate of a known field, even an aliased or never serialized one.
fn is_unknown<S: DeserializeOwned>(stored: &[u8], name: &str, value: &RawValue) -> bool {
    let Some(end) = stored.iter().rposition(|byte| *byte == b'}') else { return false };
    let again = format!(",{}:{value}}}", serde_json::Value::from(name));
    serde_json::from_slice::<S>(&[&stored[..end], again.as_bytes()].concat()).is_ok()
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use serde::{Deserialize, Serialize};

    use super::UnknownFields;

    #[derive(Default, Serialize, Deserialize)]
    struct Basket {
        items: u32,
        #[serde(alias = "discount", skip_serializing_if = "Option::is_none")]
        coupon: Option<String>,
    }

    fn kept(stored: &str, items: u32, coupon: Option<&str>) -> String {
        let mut basket: Basket = crate::base::codec::decode_state(stored.as_bytes()).unwrap();
        let unknown = UnknownFields::of(stored.as_bytes(), &basket);
        (basket.items, basket.coupon) = (items, coupon.map(str::to_owned));
        String::from_utf8(unknown.encode(&basket).unwrap().to_vec()).unwrap()
    }

    #[test]
    fn unknown_fields_are_kept_exactly() {
        let stored = r#"{"weight":1.10,"items":1}"#;
        assert_eq!(kept(stored, 2, None), r#"{"items":2,"weight":1.10}"#);
        assert_eq!(kept(r#"{"weight":1.10}"#, 2, None), r#"{"items":2,"weight":1.10}"#);
    }

    #[test]
    fn known_fields_are_never_there_twice() {
        assert_eq!(kept(r#"{"items":1,"coupon":null}"#, 1, Some("x")), r#"{"items":1,"coupon":"x"}"#);
        assert_eq!(kept(r#"{"items":1,"discount":"x"}"#, 1, Some("y")), r#"{"items":1,"coupon":"y"}"#);
        assert_eq!(kept(r#"{"items":1,"discount":null}"#, 1, Some("y")), r#"{"items":1,"coupon":"y"}"#);
    }

    #[test]
    fn a_removed_key_of_a_map_stays_removed() {
        let stored = br#"{"b":1, "a":2}"#;
        let mut state: HashMap<String, u32> = serde_json::from_slice(stored).unwrap();
        let unknown = UnknownFields::of(stored, &state);
        state.remove("b");
        assert_eq!(unknown.encode(&state).unwrap(), br#"{"a":2}"#.as_slice());
    }
}
