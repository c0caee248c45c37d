//! The data that a store keeps for each actor: a key, and a record with a tag and a timestamp.

use std::sync::LazyLock;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quark_core::Text;

use super::names;

/// The actor to which a record belongs.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ActorKey {
    /// The actor's type.
    pub actor_type: Text,
    /// The actor's id.
    pub actor_id: Text,
}

impl ActorKey {
    /// Creates the key of an actor.
    #[must_use]
    pub fn new(actor_type: impl Into<Text>, actor_id: impl Into<Text>) -> Self {
        Self { actor_type: actor_type.into(), actor_id: actor_id.into() }
    }

    /// Returns the partition of the actor, a number below [`PARTITIONS`](super::PARTITIONS). One silo polls the reminders of
    /// a partition.
    #[must_use]
    pub fn partition(&self) -> u16 {
        names::partition(self)
    }
}

/// Identifies one write of a record: a number other than 0, new with each write.
///
/// Each activation counts its tags from a random number. A counter in the record would restart after a deletion, and
/// could repeat a tag that another silo still holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Tag(pub u64);

impl Tag {
    /// Creates a tag for a new write.
    #[must_use]
    pub fn random() -> Self {
        // At most 63 bits, so that databases with signed integers show the same number.
        Self(fastrand::u64(1..1 << 63))
    }
}

/// The stored state of an actor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Identifies the write.
    pub tag: Tag,
    /// The encoding of the data, `json` for example.
    pub encoding: Text,
    /// The version of the data's structure, assigned by the program.
    pub schema: u32,
    /// The time of the write. Stores keep whole milliseconds.
    pub written: SystemTime,
    /// The silo that wrote the record.
    pub silo: Text,
    /// The state. It is binary in every encoding.
    pub data: Bytes,
}

impl Record {
    /// Creates a record with a new tag and the current time.
    #[must_use]
    pub fn new(
        encoding: impl Into<Text>,
        schema: u32,
        silo: impl Into<Text>,
        data: impl Into<Bytes>,
    ) -> Self {
        Self {
            tag: Tag::random(),
            encoding: encoding.into(),
            schema,
            written: whole_millis(SystemTime::now()),
            silo: silo.into(),
            data: data.into(),
        }
    }
}

pub(crate) fn to_millis(time: SystemTime) -> i64 {
    let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

/// Truncates a timestamp to whole milliseconds, as stores do.
pub(crate) fn whole_millis(time: SystemTime) -> SystemTime {
    from_millis(to_millis(time))
}

pub(crate) fn from_millis(millis: i64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_millis(millis.try_into().unwrap_or_default())
}

/// The latest time that is stored: 1 January 9000.
pub(crate) static NEVER: LazyLock<SystemTime> = LazyLock::new(|| from_millis(221_845_392_000_000));
