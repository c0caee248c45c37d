//! Stores for the states of actors.
//!
//! A [`Store`] keeps one [`Record`] for each actor. Each write names the tag of the record that it replaces, and is refused if
//! another write came first. So two silos that both run an actor cannot overwrite each other's states.
//!
//! [`open`] opens the store of a [`StorageUrl`]: a SQLite file, Redis, or the memory of this process. Programs can implement
//! [`Store`] for other databases, and test it with [`check_store`].
//!
//! ```
//! # use quark_actors as quark;
//! use quark::storage::{ActorKey, Record, open};
//!
//! # async fn example() -> quark::Result<()> {
//! let store = open(&"memory://example".parse()?, "quark")?;
//! let ann = ActorKey::new("Cart", "ann");
//! let record = Record::new("json", 1, "web-1", r#"{"items": 3}"#);
//! assert!(store.save(ann.clone(), None, record.clone()).await?);
//! assert_eq!(store.load(ann).await?, Some(record));
//! # Ok(()) }
//! # tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(example()).unwrap();
//! ```

#![cfg_attr(not(all(feature = "sqlite", feature = "redis")), allow(dead_code, unused_imports))]

pub(crate) mod health;
pub(crate) mod measured;
mod memory;
mod partitions_and_escaping;
#[cfg(feature = "redis")]
mod redis;
mod reminders;
#[cfg(feature = "sqlite")]
mod sqlite;
mod store_contract;
mod url;

use std::fmt::Display;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quark_core::{BoxFuture, Delivered, Error, ErrorKind, RedisCredentials, Result, Text};

pub use self::memory::MemoryStore;
pub use self::partitions_and_escaping::PARTITIONS;
pub use self::reminders::{DueReminder, Reminder, ReminderChange, ReminderStore};
pub use self::store_contract::check_store;
pub use self::url::StorageUrl;

/// The target of log events.
const STORAGE: &str = "quark::storage";
/// A page of a listing ends early after this many bytes of state.
const MAX_LIST_BYTES: usize = 16 << 20;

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

    /// Returns the partition of the actor, a number below [`PARTITIONS`]. One silo polls the reminders of a partition.
    #[must_use]
    pub fn partition(&self) -> u16 {
        partitions_and_escaping::partition(self)
    }
}

/// Identifies one write of a record: a number other than 0, new with each write.
///
/// Each activation begins at a random number. A counter in the record could repeat a number that another silo still holds.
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
    /// The state.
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

/// Keeps the states of actors.
///
/// Errors of stores have the code `STORAGE_UNAVAILABLE`. If a write fails and `delivered` is not `no`, its outcome is unknown
/// until [`load`](Self::load) shows the record's tag. The same holds for a write whose future was dropped.
pub trait Store: Send + Sync + 'static {
    /// Returns the random id that the store got when it was created. Two silos with equal ids use one store.
    fn id(&self) -> BoxFuture<'static, Result<String>>;

    /// Returns the record of an actor.
    fn load(&self, actor: ActorKey) -> BoxFuture<'static, Result<Option<Record>>>;

    /// Writes a record if the stored one has the tag `over`, or if there is none and `over` is `None`. Returns false if the
    /// write was refused and changed nothing.
    fn save(&self, actor: ActorKey, over: Option<Tag>, record: Record) -> BoxFuture<'static, Result<bool>>;

    /// Deletes the record if it has the tag `over`, and with it the actor's reminders. Returns false if that was refused.
    fn delete(&self, actor: ActorKey, over: Tag) -> BoxFuture<'static, Result<bool>>;

    /// Returns a page of up to `most` records in a stable order, starting after `after` or at the beginning. Filters by
    /// `actor_type`, if given. A page may be short: only an empty page marks the end.
    fn list(
        &self,
        actor_type: Option<Text>,
        after: Option<ActorKey>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(ActorKey, Record)>>>;

    /// Returns the name of the database in metrics: `redis` or `sqlite`, for example. Default `other`.
    fn system(&self) -> &'static str {
        "other"
    }

    /// Returns the part of the store that keeps reminders. Without it, actors cannot set reminders. Default `None`.
    fn reminders(&self) -> Option<&dyn ReminderStore> {
        None
    }
}

/// Settings of a store.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct StoreOptions {
    /// The maximum size of a stored state, in bytes. Default 1 MiB.
    pub max_state: usize,
    /// Supplies the credentials for Redis if the URL has none. Default none.
    pub redis_credentials: Option<RedisCredentials>,
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self { max_state: 1 << 20, redis_credentials: None }
    }
}

/// Opens the store of a URL with the default options. See [`open_with`].
///
/// # Errors
/// `INVALID_ARGUMENT` if the URL cannot be used.
pub fn open(url: &StorageUrl, cluster: &str) -> Result<Arc<dyn Store>> {
    open_with(url, cluster, StoreOptions::default())
}

/// Opens the store of a URL. Clusters with different names have separate records.
///
/// The store connects lazily, so problems show up only in its first operation, such as [`Store::id`].
///
/// # Errors
/// `INVALID_ARGUMENT` if an argument cannot be used.
pub fn open_with(url: &StorageUrl, cluster: &str, options: StoreOptions) -> Result<Arc<dyn Store>> {
    quark_core::host::check_cluster(cluster)?;
    if options.redis_credentials.is_some() && !matches!(url, StorageUrl::Redis { .. }) {
        return Err(Error::invalid("redis_credentials", "", "the storage is not in Redis"));
    }
    match url {
        #[cfg(feature = "sqlite")]
        StorageUrl::Sqlite(path) => Ok(Arc::new(sqlite::SqliteStore::open(path, cluster, &options)?)),
        #[cfg(feature = "redis")]
        StorageUrl::Redis { server, replicas } => {
            Ok(Arc::new(redis::RedisStateStore::new(server, *replicas, cluster, options)?))
        }
        StorageUrl::Memory(name) => Ok(Arc::new(MemoryStore::named(name, cluster, &options))),
        #[cfg(not(all(feature = "sqlite", feature = "redis")))]
        _ => Err(Error::invalid("storage", url.to_string(), "this build of Quark lacks the feature for it")),
    }
}

/// Checks the size of a state before a write.
///
/// # Errors
/// `PAYLOAD_TOO_LARGE` with both sizes if the state exceeds the limit.
pub fn check_size(actor: &ActorKey, record: &Record, max_state: usize) -> Result<()> {
    if record.data.len() <= max_state {
        return Ok(());
    }
    let ActorKey { actor_type, actor_id } = actor;
    let size = record.data.len();
    let message = format!(
        "the state of {actor_type}/{actor_id} has {size} bytes, and max_state allows {max_state}; divide it among several \
         actors, or raise the limit on all silos"
    );
    Err(Error::new(ErrorKind::PayloadTooLarge, message))
}

/// The error of an operation that was not carried out.
fn unavailable(url: &impl Display, problem: &str) -> Error {
    let error = Error::new(ErrorKind::StorageUnavailable, format!("storage=\"{url}\": {problem}"));
    error.with_delivered(Delivered::No)
}

/// Remembers the id of a store, to detect that it was replaced.
#[derive(Default)]
struct KnownId(Mutex<Option<String>>);

impl KnownId {
    fn get(&self) -> Option<String> {
        self.0.lock().expect("no panic while locked").clone()
    }

    /// # Errors
    /// A message if the store's id has changed.
    fn check(&self, found: &str) -> Result<(), String> {
        let mut known = self.0.lock().expect("no panic while locked");
        match known.as_deref() {
            Some(known) if known != found => Err(format!(
                "is another store than before, with the id {found} instead of {known}; bring the former one back, or restart \
                 all silos to begin with this one"
            )),
            _ => {
                known.get_or_insert_with(|| found.to_owned());
                Ok(())
            }
        }
    }
}

/// # Errors
/// A message if the store's format is newer than this release can read.
fn check_format(found: u32, newest: u32) -> Result<(), String> {
    if found <= newest {
        return Ok(());
    }
    Err(format!(
        "has the format {found} of a later release of Quark, and this one reads up to {newest}; update this program"
    ))
}

/// Creates the id of a new store.
fn new_store_id() -> String {
    format!("{:032x}", fastrand::u128(..))
}

fn to_millis(time: SystemTime) -> i64 {
    let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

/// Truncates a timestamp to whole milliseconds, as stores do.
pub(crate) fn whole_millis(time: SystemTime) -> SystemTime {
    from_millis(to_millis(time))
}

fn from_millis(millis: i64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_millis(millis.try_into().unwrap_or_default())
}
