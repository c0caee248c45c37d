//! Searches a value for NaN and infinity, which JSON does not have.

use std::fmt::{self, Display};

use serde::Serialize;
use serde::ser::{self, Serializer};

/// Returns the first float in a value that is not finite.
pub(super) fn check(value: &impl Serialize) -> Result<(), Found> {
    value.serialize(Search::default())
}

/// Such a float, or an error of the value's own `Serialize`.
#[derive(Debug, PartialEq)]
pub(super) struct Found {
    what: String,
    place: String,
}

impl Display for Found {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let at = if self.place.is_empty() { "" } else { ", at " };
        write!(out, "{}{at}{}; use None instead", self.what, self.place)
    }
}

impl std::error::Error for Found {}

impl ser::Error for Found {
    fn custom<T: Display>(what: T) -> Self {
        Self { what: what.to_string(), place: String::new() }
    }
}

type Searched = Result<(), Found>;

/// A serializer that writes nothing.
#[derive(Default)]
struct Search {
    /// The number of items seen.
    count: usize,
}

impl Search {
    fn within<T: Serialize + ?Sized>(value: &T, step: impl FnOnce() -> String) -> Searched {
        value.serialize(Self::default()).map_err(|found| Found { place: step() + &found.place, ..found })
    }

    fn item<T: Serialize + ?Sized>(&mut self, value: &T) -> Searched {
        self.count += 1;
        Self::within(value, || format!("[{}]", self.count - 1))
    }
}

/// Implements methods that have nothing to search.
macro_rules! pass {
    ($result:ty = $value:expr; $($method:ident($($kind:ty),*))*) => {$(
        fn $method(self, $(_: $kind),*) -> Result<$result, Found> {
            Ok($value)
        }
    )*};
}

impl Serializer for Search {
    type Ok = ();
    type Error = Found;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    pass! { () = ();
        serialize_bool(bool) serialize_char(char) serialize_str(&str) serialize_bytes(&[u8])
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_none() serialize_unit() serialize_unit_struct(&'static str)
        serialize_unit_variant(&'static str, u32, &'static str)
    }

    pass! { Self = Self::default();
        serialize_seq(Option<usize>) serialize_tuple(usize) serialize_map(Option<usize>)
        serialize_struct(&'static str, usize) serialize_tuple_struct(&'static str, usize)
        serialize_tuple_variant(&'static str, u32, &'static str, usize)
        serialize_struct_variant(&'static str, u32, &'static str, usize)
    }

    fn serialize_f32(self, number: f32) -> Searched {
        self.serialize_f64(number.into())
    }

    fn serialize_f64(self, number: f64) -> Searched {
        if number.is_finite() {
            Ok(())
        } else {
            Err(ser::Error::custom(format!("JSON has no float {number}")))
        }
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Searched {
        value.serialize(self)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, value: &T) -> Searched {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        value: &T,
    ) -> Searched {
        value.serialize(self)
    }
}

/// Implements the traits for values with parts.
macro_rules! parts {
    ($($name:ident { $($methods:item)* })*) => {$(
        impl ser::$name for Search {
            type Ok = ();
            type Error = Found;

            $($methods)*

            fn end(self) -> Searched {
                Ok(())
            }
        }
    )*};
}

parts! {
    SerializeSeq {
        fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Searched { self.item(value) }
    }
    SerializeTuple {
        fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Searched { self.item(value) }
    }
    SerializeTupleStruct {
        fn serialize_field<T: Serialize + ?Sized>(&mut self, value: &T) -> Searched { self.item(value) }
    }
    SerializeTupleVariant {
        fn serialize_field<T: Serialize + ?Sized>(&mut self, value: &T) -> Searched { self.item(value) }
    }
    SerializeStruct {
        fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Searched {
            Self::within(value, || format!(".{name}"))
        }
    }
    SerializeStructVariant {
        fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Searched {
            Self::within(value, || format!(".{name}"))
        }
    }
    SerializeMap {
        // serde_json itself refuses such floats as keys.
        fn serialize_key<T: Serialize + ?Sized>(&mut self, _: &T) -> Searched { Ok(()) }
        fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Searched { self.item(value) }
        fn serialize_entry<K: Serialize + ?Sized, V: Serialize + ?Sized>(&mut self, key: &K, value: &V) -> Searched {
            Self::within(value, || format!("[{}]", serde_json::to_string(key).unwrap_or_default()))
        }
    }
}
