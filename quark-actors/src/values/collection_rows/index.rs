//! The list of an actor's collections, which is stored with its generation. Its form is frozen.

use std::ops::Range;

use bytes::Bytes;
use prost::Message;
use quark_core::{Error, ErrorKind, Result};

use crate::storage::items::Generation;

/// The limits keep the index small, because each change of a collection writes it.
const MAX_COLLECTIONS: usize = 64;
const MAX_NAME: usize = 128;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Log,
    Map,
}

/// The default is that of an actor without a generation.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Index {
    #[prost(fixed64, tag = "1")]
    generation: u64,
    /// New with each write.
    #[prost(fixed64, tag = "2")]
    version: u64,
    /// The number of collections that this generation has had.
    #[prost(uint64, tag = "3")]
    count: u64,
    #[prost(message, repeated, tag = "4")]
    collections: Vec<Collection>,
}

/// A collection that has been written to.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Collection {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(uint64, tag = "2")]
    number: u64,
    #[prost(bool, tag = "3")]
    is_log: bool,
    #[prost(uint64, tag = "4")]
    start: u64,
    #[prost(uint64, tag = "5")]
    end: u64,
    /// The stamp of a log's last entry.
    #[prost(fixed32, tag = "6")]
    stamp: u32,
}

/// Checks the name of a log or a map.
///
/// # Errors
/// `INVALID_ARGUMENT` if no collection can have this name.
pub fn check_name(name: &str) -> Result<()> {
    if (1..=MAX_NAME).contains(&name.len()) && !name.contains(char::is_control) {
        return Ok(());
    }
    Err(Error::invalid("name", name, &format!("must have 1 to {MAX_NAME} bytes, and no control characters")))
}

impl Index {
    /// # Errors
    /// `PROTOCOL` if the index is damaged.
    pub(crate) fn of(generation: Option<Generation>) -> Result<Self> {
        let Some(generation) = generation else { return Ok(Self::default()) };
        let index = Self::decode(generation.index).ok().filter(|index| index.generation == generation.id);
        index.ok_or_else(|| {
            Error::new(ErrorKind::Protocol, "the stored list of the actor's collections is damaged")
        })
    }

    pub(crate) fn to_generation(&self) -> Generation {
        Generation { id: self.generation, index: self.encode_to_vec().into() }
    }

    /// Returns the id of the generation; 0 for none.
    pub(crate) fn generation(&self) -> u64 {
        self.generation
    }

    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    pub(super) fn set_version(&mut self, version: u64) {
        self.version = version;
    }

    pub(super) fn next_number(&self) -> u64 {
        self.count
    }

    pub(crate) fn collections(&self) -> &[Collection] {
        &self.collections
    }

    /// # Errors
    /// `INVALID_ARGUMENT` if the name cannot be used, or is that of the other kind of collection.
    pub(crate) fn find(&self, name: &str, kind: Kind) -> Result<Option<&Collection>> {
        match self.collections.iter().find(|collection| collection.name == name) {
            None => check_name(name).map(|()| None),
            Some(collection) if collection.kind() == kind => Ok(Some(collection)),
            Some(_) if kind == Kind::Log => {
                Err(Error::invalid("name", name, "is stored as a map, not as a log"))
            }
            Some(_) => Err(Error::invalid("name", name, "is stored as a log, not as a map")),
        }
    }

    /// Returns a collection, which is added if necessary.
    ///
    /// # Errors
    /// Those of [`find`](Self::find); `INVALID_ARGUMENT` if the actor has too many.
    pub(super) fn open(&mut self, name: &str, kind: Kind) -> Result<&mut Collection> {
        if self.find(name, kind)?.is_none() {
            if self.collections.len() >= MAX_COLLECTIONS {
                let problem = format!(
                    "the actor has {MAX_COLLECTIONS} collections already; use one map with tuples as keys"
                );
                return Err(Error::invalid("name", name, &problem));
            }
            if self.generation == 0 {
                self.generation = fastrand::u64(1..1 << 63);
            }
            let (name, number, is_log) = (name.to_owned(), self.count, kind == Kind::Log);
            self.collections.push(Collection { name, number, is_log, ..Collection::default() });
            self.count += 1;
        }
        Ok(self.collections.iter_mut().find(|collection| collection.name == name).expect("it is there"))
    }

    pub(super) fn remove(&mut self, name: &str) -> Option<Collection> {
        self.collections.extract_if(.., |collection| collection.name == name).next()
    }
}

impl Collection {
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn kind(&self) -> Kind {
        if self.is_log { Kind::Log } else { Kind::Map }
    }

    pub(super) fn number(&self) -> u64 {
        self.number
    }

    /// Returns the positions that a log has.
    pub(crate) fn positions(&self) -> Range<u64> {
        self.start..self.end
    }

    pub(crate) fn last_stamp(&self) -> u32 {
        self.stamp
    }

    /// Returns the position of a new entry.
    pub(super) fn advance(&mut self, stamp: u32) -> u64 {
        (self.end, self.stamp) = (self.end + 1, stamp);
        self.end - 1
    }

    pub(super) fn begin_at(&mut self, start: u64) {
        (self.start, self.end) = (start, self.end.max(start));
    }

    pub(super) fn key(&self, own: &[u8]) -> Bytes {
        [&self.number.to_be_bytes(), own].concat().into()
    }

    pub(super) fn key_at(&self, position: u64) -> Bytes {
        self.key(&position.to_be_bytes())
    }

    /// Returns the range of all its keys.
    pub(super) fn keys(&self) -> Range<Bytes> {
        self.key(&[])..Bytes::copy_from_slice(&(self.number + 1).to_be_bytes())
    }

    /// Undoes [`key`](Self::key).
    pub(super) fn own_part(key: &Bytes) -> Bytes {
        key.slice(size_of::<u64>().min(key.len())..)
    }
}
