//! The client of Redis.
//!
//! - `connection` connects to a single server, sentinels or a cluster.
//! - `storage_client`: commands for the data of actors, for use outside of this crate.

pub(crate) mod connection;
mod storage_client;
pub(crate) mod store_error;
pub(crate) mod strict_answers;
mod tls;

pub use self::storage_client::{RedisClient, RedisCommand, RedisConnection, RedisValue};
