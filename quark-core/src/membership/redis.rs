//! The rows of silos in Redis. Other programs depend on the keys, so their names and contents must not change.
//!
//! - `keys_and_commands`: the operations on the rows. `connection` connects to a single server, sentinels or a cluster.
//! - `storage_client`: commands for other data of the cluster, for use outside of this crate.

mod connection;
#[cfg(any(test, quark_fuzzing))]
pub(super) mod fuzzing;
mod keys_and_commands;
mod lua_scripts;
#[cfg(test)]
pub(super) mod simulation;
mod storage_client;
mod store_error;
mod strict_answers;

pub(super) use self::keys_and_commands::RedisBackend;
pub use self::storage_client::{RedisClient, RedisCommand, RedisConnection, RedisValue};
