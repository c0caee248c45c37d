//! The typed map of a Rust actor.

use std::borrow::Borrow;
use std::marker::PhantomData;

use quark_core::{Error, ErrorKind, Result};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Reader;
use super::values::{Upgrade, Values};
use crate::api::rust_actors::turn::Turn;
use crate::host::Command;
use crate::values::collection_rows::{Item, MapKey, MapRange};

/// Names a map that each actor of a type has. Keys are strings, integers within `i64`, and tuples of them, of up to 1,024 bytes. The
/// [module](super) lists the errors.
pub struct Map<K, V> {
    values: Values<V>,
    keys: PhantomData<fn() -> K>,
}

/// The pairs of a map to read; by default all, which must be at most 10,000.
#[derive(Clone, Debug)]
pub struct KeyRange(Result<MapRange>);

impl Default for KeyRange {
    fn default() -> Self {
        Self(Ok(MapRange::default()))
    }
}

impl KeyRange {
    /// Sets the lowest key. It may be the beginning of a tuple, which comes before all keys that begin with it.
    #[must_use]
    pub fn start(self, key: &(impl Serialize + ?Sized)) -> Self {
        Self(self.0.and_then(|range| Ok(MapRange { start: Some(map_key(key)?), ..range })))
    }

    /// Sets the first key that is left out.
    #[must_use]
    pub fn stop(self, key: &(impl Serialize + ?Sized)) -> Self {
        Self(self.0.and_then(|range| Ok(MapRange { stop: Some(map_key(key)?), ..range })))
    }

    /// Sets the maximum number of pairs, up to 10,000.
    #[must_use]
    pub fn limit(self, limit: usize) -> Self {
        Self(self.0.map(|range| MapRange { limit: Some(limit), ..range }))
    }

    /// Lets the highest key come first.
    #[must_use]
    pub fn reversed(self) -> Self {
        Self(self.0.map(|range| MapRange { is_reversed: true, ..range }))
    }
}

fn map_key(key: &(impl Serialize + ?Sized)) -> Result<MapKey> {
    let json = serde_json::to_vec(key);
    MapKey::from_json(&json.map_err(|error| Error::new(ErrorKind::InvalidArgument, format!("key: {error}")))?)
}

impl<K, V> Map<K, V> {
    /// Declares the map with this stored name.
    #[must_use]
    pub const fn new(name: &'static str) -> Self {
        Self { values: Values::new(name), keys: PhantomData }
    }

    /// Sets the version of the values' structure, 1 by default, and the function that converts those of other versions.
    #[must_use]
    pub const fn schema(self, schema: u32, upgrade: Upgrade<V>) -> Self {
        Self { values: self.values.with_schema(schema, upgrade), ..self }
    }

    /// Sets a value, with the turn.
    pub fn insert<S, Q: Serialize + ?Sized>(&self, turn: &mut Turn<S>, key: &Q, value: &V) -> Result<()>
    where
        K: Borrow<Q>,
        V: Serialize,
    {
        turn.door
            .ask(Command::Set(self.values.name(), map_key(key)?, self.values.encode(value)?))
            .now()
            .map(drop)
    }

    /// Removes a key with the turn, if it is there.
    pub fn remove<S, Q: Serialize + ?Sized>(&self, turn: &mut Turn<S>, key: &Q) -> Result<()>
    where
        K: Borrow<Q>,
    {
        turn.door.ask(Command::Remove(self.values.name(), map_key(key)?)).now().map(drop)
    }

    /// Removes all keys, with the turn.
    pub fn clear<S>(&self, turn: &mut Turn<S>) -> Result<()> {
        turn.door.ask(Command::Clear(self.values.name())).now().map(drop)
    }

    /// Reads a copy of a value. [`insert`](Self::insert) stores a change of it.
    pub fn get<R: Reader, Q: Serialize + ?Sized>(
        &self,
        actor: &R,
        key: &Q,
    ) -> impl Future<Output = Result<Option<V>>> + Send + use<K, V, R, Q>
    where
        K: Borrow<Q>,
        V: DeserializeOwned,
    {
        let values = self.values;
        let read = map_key(key).map(|key| actor.__door().ask(Command::Get(values.name(), key)));
        async move { Ok(values.decode_all(read?).await?.pop()) }
    }

    /// Reads pairs in the order of their keys.
    pub fn items<R: Reader>(
        &self,
        actor: &R,
        range: KeyRange,
    ) -> impl Future<Output = Result<Vec<(K, V)>>> + Send + use<K, V, R>
    where
        K: DeserializeOwned,
        V: DeserializeOwned,
    {
        let values = self.values;
        let read = range.0.map(|range| actor.__door().ask(Command::Pairs(values.name(), range)));
        async move {
            Vec::<(MapKey, Item)>::from(read?.await?)
                .iter()
                .map(|(key, item)| Ok((typed_key(values.name(), key)?, values.decode(item)?)))
                .collect()
        }
    }
}

fn typed_key<K: DeserializeOwned>(map: &str, key: &MapKey) -> Result<K> {
    let json = key.to_json();
    serde_json::from_str(&json).or_else(|error| {
        let message = || format!("the stored key {json} of {map} cannot be read: {error}");
        // A tuple of one is stored as its member.
        serde_json::from_str(&format!("[{json}]"))
            .map_err(|_| Error::new(ErrorKind::HandlerFailed, message()))
    })
}
