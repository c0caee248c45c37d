//! A value of a collection, and its stored form: schema and stamp with four bytes each, then the data. The form is frozen.

use bytes::{Buf as _, Bytes};
use quark_core::{Error, ErrorKind, Result};

const HEADER: usize = 8;

/// An entry of a log, or a value of a map, in the encoding of its actor type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Item {
    /// The version of the data's structure.
    pub schema: u32,
    /// The encoded value.
    pub data: Bytes,
}

impl Item {
    /// `stamp` is random for each turn. By it, followers notice an entry that a store has lost and another has replaced.
    pub(crate) fn to_stored(&self, stamp: u32) -> Bytes {
        [&self.schema.to_be_bytes()[..], &stamp.to_be_bytes(), &self.data].concat().into()
    }

    /// Returns the item and its stamp.
    ///
    /// # Errors
    /// `PROTOCOL` if it is too short.
    pub(crate) fn from_stored(mut stored: Bytes) -> Result<(Self, u32)> {
        if stored.len() < HEADER {
            return Err(Error::new(ErrorKind::Protocol, "a stored value of a collection is damaged"));
        }
        let (schema, stamp) = (stored.get_u32(), stored.get_u32());
        Ok((Self { schema, data: stored }, stamp))
    }
}
