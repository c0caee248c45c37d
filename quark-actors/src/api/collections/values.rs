//! Converts the values of one collection to JSON and back, also from other schemas.

use quark_core::{Error, ErrorKind, Result};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::base::codec::{encode, read};
use crate::host::Pending;
use crate::values::collection_rows::Item;
use crate::values::typed_calls::JSON;

/// Converts a value that was stored with another schema, lower or higher. `None` declines.
pub type Upgrade<T> = fn(u32, Value) -> Option<T>;

pub(super) struct Values<T> {
    name: &'static str,
    schema: u32,
    upgrade: Upgrade<T>,
}

impl<T> Clone for Values<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Values<T> {}

impl<T> Values<T> {
    pub(super) const fn new(name: &'static str) -> Self {
        Self { name, schema: 1, upgrade: |_, _| None }
    }

    pub(super) const fn with_schema(self, schema: u32, upgrade: Upgrade<T>) -> Self {
        Self { schema, upgrade, ..self }
    }

    pub(super) fn name(&self) -> &'static str {
        self.name
    }

    pub(super) fn check_encoding(&self, encoding: &str) -> Result<()> {
        if encoding == JSON {
            Ok(())
        } else {
            Err(self.unreadable(&format!("it has the encoding {encoding}")))
        }
    }

    pub(super) fn encode(&self, value: &T) -> Result<Item>
    where
        T: Serialize,
    {
        Ok(Item { schema: self.schema, data: encode(&format!("a value for {}", self.name), value)? })
    }

    pub(super) fn decode(&self, item: &Item) -> Result<T>
    where
        T: DeserializeOwned,
    {
        self.decode_with(item, |data| read(data).map_err(|error| self.unreadable(&error)))
    }

    pub(super) async fn decode_all(self, items: Pending) -> Result<Vec<T>>
    where
        T: DeserializeOwned,
    {
        Vec::<Item>::from(items.await?).iter().map(|item| self.decode(item)).collect()
    }

    /// `current` reads data that has the own schema.
    pub(super) fn decode_with(&self, item: &Item, current: impl FnOnce(&[u8]) -> Result<T>) -> Result<T> {
        if item.schema == self.schema {
            return current(&item.data);
        }
        let old = read(&item.data).map_err(|error| self.unreadable(&error))?;
        (self.upgrade)(item.schema, old).ok_or_else(|| {
            self.unreadable(&format!(
                "it has the schema {}, not {}, and no upgrade converts it",
                item.schema, self.schema
            ))
        })
    }

    fn unreadable(&self, problem: &dyn std::fmt::Display) -> Error {
        Error::new(
            ErrorKind::HandlerFailed,
            format!("a stored value of {} cannot be read: {problem}", self.name),
        )
    }
}
