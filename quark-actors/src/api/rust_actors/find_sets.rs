//! Finds the sets in an argument by decoding it, because only its type knows which of the lists are sets.

use std::any::type_name;
use std::cell::RefCell;

use serde::de::value::{MapAccessDeserializer, MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Deserializer, IntoDeserializer, Visitor};
use serde_json::{Error, Map, Value};

use crate::values::sets::Sets;

/// Returns the places at which `T` reads a set from this JSON; `None` if the search cannot decode it.
#[doc(hidden)]
#[must_use]
pub fn sets_in<T: DeserializeOwned>(json: &str) -> Option<Sets> {
    let found = RefCell::default();
    let value = serde_json::from_str(json).ok()?;
    T::deserialize(Search { value, place: Vec::new(), found: &found }).ok()?;
    Some(found.into_inner())
}

struct Search<'a> {
    value: Value,
    place: Vec<String>,
    found: &'a RefCell<Sets>,
}

impl<'a> Search<'a> {
    fn within(&self, step: String, value: Value) -> Self {
        Self { value, place: [&self.place[..], &[step]].concat(), found: self.found }
    }

    fn members(
        self,
        members: Map<String, Value>,
    ) -> MapDeserializer<'a, impl Iterator<Item = (Self, Self)>, Error> {
        let pair = move |(name, value): (String, _)| {
            (self.within(name.clone(), name.clone().into()), self.within(name, value))
        };
        MapDeserializer::new(members.into_iter().map(pair))
    }
}

impl<'a> IntoDeserializer<'a, Error> for Search<'a> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

/// The keys of a map are text in JSON, also if they are integers.
macro_rules! integers {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Error> {
            self.value.as_str().and_then(|key| key.parse().ok()).unwrap_or(self.value).$method(visitor)
        }
    )*};
}

impl<'a> Deserializer<'a> for Search<'a> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'a>>(mut self, visitor: V) -> Result<V::Value, Error> {
        match self.value.take() {
            Value::Array(items) => {
                let items =
                    items.into_iter().enumerate().map(|(index, item)| self.within(index.to_string(), item));
                visitor.visit_seq(SeqDeserializer::new(items))
            }
            Value::Object(members) => visitor.visit_map(self.members(members)),
            other => other.deserialize_any(visitor),
        }
    }

    fn deserialize_seq<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Error> {
        let name = type_name::<V::Value>().split('<').next().unwrap_or_default();
        if ["HashSet", "BTreeSet", "IndexSet"].iter().any(|set| name.ends_with(set)) {
            self.found.borrow_mut().add(&self.place);
        }
        self.deserialize_any(visitor)
    }

    fn deserialize_option<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.value.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'a>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'a>>(
        mut self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        match self.value.take() {
            Value::Object(members) => visitor.visit_enum(MapAccessDeserializer::new(self.members(members))),
            other => other.deserialize_enum(name, variants, visitor),
        }
    }

    integers!(deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128);
    integers!(deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128);

    serde::forward_to_deserialize_any! {
        <W: Visitor<'a>>
        bool f32 f64 char str string bytes byte_buf unit unit_struct tuple tuple_struct map struct identifier ignored_any
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet, HashSet};

    use super::{Sets, sets_in};

    #[derive(serde::Deserialize)]
    #[expect(dead_code)]
    enum Offer {
        Tagged { steps: Vec<u8>, tags: Option<HashSet<(u8, u8)>>, by_shop: BTreeMap<u32, BTreeSet<String>> },
    }

    #[test]
    fn sets_are_found_within_enums_structs_options_and_maps() {
        let sets =
            sets_in::<Offer>(r#"{"Tagged":{"steps":[1],"tags":[[1,2]],"by_shop":{"7":["a"]}}}"#).unwrap();
        let is_set = |place: &str| place.split('/').try_fold(&sets, Sets::within).is_some_and(Sets::is_set);
        let places = ["Tagged/tags", "Tagged/by_shop/7", "Tagged/steps", "Tagged/tags/0"];
        assert_eq!(places.map(is_set), [true, true, false, false]);
        assert!(
            sets_in::<BTreeMap<bool, HashSet<u8>>>(r#"{"true":[1]}"#)
                .is_none_or(|sets| sets.within("true").is_some())
        );
    }
}
