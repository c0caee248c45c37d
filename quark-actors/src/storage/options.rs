//! The settings of a store, and the size limits of states and listings.

use quark_core::{Error, ErrorKind, PostgresCredentials, RedisCredentials, Result};

use super::{ActorKey, Record};

/// A page of a listing ends early after this many bytes of state.
pub(super) const MAX_LIST_BYTES: usize = 16 << 20;

/// Settings of a store.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct StoreOptions {
    /// The maximum size of a stored state, in bytes. Default 3 MiB.
    pub max_state: usize,
    /// Supplies the credentials for Redis if the URL has none. Default none.
    pub redis_credentials: Option<RedisCredentials>,
    /// Supplies the credentials for PostgreSQL if the URL has no password. Default none.
    pub postgres_credentials: Option<PostgresCredentials>,
    /// The membership ends at this process, so no other one should run silos on the store. A SQLite store then reports such a
    /// process. Default false.
    pub is_alone: bool,
    /// The store is that of a silo, which alone creates a SQLite file at a relative path. Not a stable interface.
    #[doc(hidden)]
    pub is_of_silo: bool,
    /// False if the cluster has its name only by default. Not a stable interface.
    #[doc(hidden)]
    pub is_cluster_named: bool,
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self {
            max_state: 3 << 20,
            redis_credentials: None,
            postgres_credentials: None,
            is_alone: false,
            is_of_silo: false,
            is_cluster_named: true,
        }
    }
}

/// Checks the size of a state before a write.
///
/// # Errors
/// `PAYLOAD_TOO_LARGE` with both sizes if the state exceeds the limit.
pub fn check_size(actor: &ActorKey, record: &Record, max_state: usize) -> Result<()> {
    check_length(actor, record.data.len(), max_state)
}

pub(super) fn check_length(actor: &ActorKey, size: usize, max_state: usize) -> Result<()> {
    if size <= max_state {
        return Ok(());
    }
    let ActorKey { actor_type, actor_id } = actor;
    let message = format!(
        "the state of {actor_type}/{actor_id} has {size} bytes, and max_state allows {max_state}; divide it among several \
         actors, or raise the limit on all silos"
    );
    Err(Error::new(ErrorKind::PayloadTooLarge, message))
}
