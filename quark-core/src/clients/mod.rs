//! The clients of PostgreSQL and Redis, which the membership and the stores of actors share.
//!
//! URLs and credentials are part of the settings, so they exist also in a build without these clients.

pub(crate) mod credentials;
#[cfg(any(feature = "redis", feature = "postgres"))]
mod option_files;
#[cfg(feature = "postgres")]
pub(crate) mod postgres;
#[cfg_attr(not(any(feature = "redis", feature = "postgres")), expect(dead_code))]
pub(crate) mod progress;
#[cfg(feature = "redis")]
pub(crate) mod redis;
#[cfg(any(feature = "redis", feature = "postgres"))]
mod system_authorities;
pub(crate) mod url;

pub use self::credentials::{PostgresCredentials, RedisCredentials};
pub use self::url::postgres::PostgresUrl;
pub use self::url::redis::RedisUrl;
