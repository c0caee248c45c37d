//! Stores for the states, messages and jobs of actors and tasks. They make no decisions. This floor of the crate may use only `base`.
//!
//! A [`Store`] keeps one [`Record`] for each actor. Each write names the tag of the record that it replaces, and is refused if
//! another write came first. So two silos that both run an actor cannot overwrite each other's states.
//!
//! [`open`] opens the store of a [`StorageUrl`]: PostgreSQL, a SQLite file, Redis, or the memory of this process. Programs can implement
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

#![cfg_attr(
    not(all(feature = "sqlite", feature = "redis", feature = "postgres")),
    allow(dead_code, unused_imports)
)]

mod adapter;
mod batches;
mod by_commits;
mod check;
#[doc(hidden)]
pub mod commit;
mod committer;
mod forwarding;
pub(crate) mod health;
pub(crate) mod hints;
mod identity;
#[doc(hidden)]
pub mod items;
#[doc(hidden)]
pub mod jobs;
pub(crate) mod measured;
mod memory;
mod mount;
mod names;
#[doc(hidden)]
pub mod new_starts;
mod options;
#[cfg(feature = "postgres")]
mod postgres;
#[doc(hidden)]
pub mod queues;
mod record;
#[cfg(feature = "redis")]
mod redis;
mod reminders;
#[cfg(feature = "sqlite")]
mod sqlite;
#[doc(hidden)]
pub mod transactions;
mod url;

use std::fmt::Display;
use std::sync::Arc;

use quark_core::{BoxFuture, Delivered, Error, ErrorKind, Result, Text};

#[doc(hidden)]
pub use self::adapter::Adapter;
pub use self::check::check_store;
use self::commit::CommitStore;
#[doc(hidden)]
pub use self::committer::commit_all;
pub(crate) use self::committer::{Committer, Lanes, no_items, no_transactions};
#[doc(hidden)]
pub use self::forwarding::forward;
use self::identity::{KnownId, check_format, new_store_id};
pub use self::memory::MemoryStore;
pub(crate) use self::mount::Mount;
pub use self::names::PARTITIONS;
pub(crate) use self::names::{escape as escape_name, unescape as unescape_name};
use self::options::MAX_LIST_BYTES;
pub use self::options::{StoreOptions, check_size};
#[cfg(feature = "postgres")]
#[doc(hidden)]
pub use self::postgres::postgres_starts;
pub(crate) use self::queues::no_queues;
pub use self::record::{ActorKey, Record, Tag};
pub(crate) use self::record::{NEVER, from_millis, to_millis, whole_millis};
pub use self::reminders::{DueReminder, Reminder, ReminderChange, ReminderStore};
pub use self::url::StorageUrl;

/// The target of log events.
const STORAGE: &str = "quark::storage";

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

    /// Returns the store as one that takes commits itself. Not a stable interface.
    #[doc(hidden)]
    fn commits(&self) -> Option<Arc<dyn CommitStore>> {
        None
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
/// The store connects lazily, so problems show up only in its first operation. [`Store::id`] and writes create a store that
/// does not exist; reads find it empty, and change nothing.
///
/// # Errors
/// `INVALID_ARGUMENT` if an argument cannot be used, or if there is no SQLite file at a relative path. Only a silo creates one there.
pub fn open_with(url: &StorageUrl, cluster: &str, options: StoreOptions) -> Result<Arc<dyn Store>> {
    quark_core::host::check_cluster(cluster)?;
    if options.redis_credentials.is_some() && !matches!(url, StorageUrl::Redis { .. }) {
        return Err(Error::invalid("redis_credentials", "", "the storage is not in Redis"));
    }
    if options.postgres_credentials.is_some() && !matches!(url, StorageUrl::Postgres(_)) {
        return Err(Error::invalid("postgres_credentials", "", "the storage is not in PostgreSQL"));
    }
    if !options.is_of_silo {
        url.check_relative_file()?;
    }
    match url {
        #[cfg(feature = "postgres")]
        StorageUrl::Postgres(url) => {
            let url = url.clone().for_cluster(options.is_cluster_named);
            Ok(Arc::new(postgres::PostgresStore::new(&url, cluster, options)?))
        }
        #[cfg(feature = "sqlite")]
        StorageUrl::Sqlite(path) => Ok(Arc::new(sqlite::SqliteStore::open(path, cluster, &options)?)),
        #[cfg(feature = "redis")]
        StorageUrl::Redis { server, replicas, allow_loss } => {
            Ok(Arc::new(redis::RedisStore::new(server, *replicas, *allow_loss, cluster, options)?))
        }
        StorageUrl::Memory(name) => {
            Ok(Mount::find(name).unwrap_or_else(|| Arc::new(MemoryStore::named(name, cluster, &options))))
        }
        #[cfg(not(all(feature = "sqlite", feature = "redis", feature = "postgres")))]
        _ => Err(Error::invalid("storage", url.to_string(), "this build of Quark lacks the feature for it")),
    }
}

/// Returns the number of stores in SQLite that may have their file open. One that is dropped closes it a moment later, and a process
/// should not fork before that. Not a stable interface.
#[cfg(feature = "sqlite")]
#[doc(hidden)]
#[must_use]
pub fn open_files() -> usize {
    sqlite::threads::OPEN.load(std::sync::atomic::Ordering::Acquire)
}

/// Returns the SQL that creates the schema `quark` for the membership and the store, for administrators. It leaves alone what exists.
#[cfg(feature = "postgres")]
#[must_use]
pub fn postgres_schema() -> String {
    [quark_core::postgres::MEMBERSHIP_PART.script(), postgres::STORE_PART.script()].join("\n")
}

/// Runs a query for one string in the database of a store, on a connection of its own. It creates nothing. Not a stable interface.
///
/// # Errors
/// `INVALID_ARGUMENT` for another kind of store; `STORAGE_UNAVAILABLE`.
#[cfg(feature = "postgres")]
#[doc(hidden)]
pub async fn ask_postgres(url: &StorageUrl, options: StoreOptions, query: &str) -> Result<Option<String>> {
    match url {
        StorageUrl::Postgres(url) => postgres::ask(url, options, query).await,
        _ => Err(Error::invalid("storage", url.to_string(), "is not in PostgreSQL")),
    }
}

/// Returns the channel and the payload of the `NOTIFY` that follows a transaction which has started this task or, without one, has
/// sent other work. Not a stable interface.
#[cfg(feature = "postgres")]
#[doc(hidden)]
#[must_use]
pub fn postgres_hint(cluster: &str, task: Option<&str>) -> (String, String) {
    let channel = quark_core::postgres::PostgresHints::channel(postgres::STORE_PART.name, cluster);
    (channel, task.map_or_else(hints::intake, hints::task).to_string())
}

/// The error of an operation that was not carried out.
fn unavailable(url: &impl Display, problem: &str) -> Error {
    let error = Error::new(ErrorKind::StorageUnavailable, format!("storage=\"{url}\": {problem}"));
    error.with_delivered(Delivered::No)
}
