//! The URLs of PostgreSQL and Redis.

pub(super) mod postgres;
pub(crate) mod redis;
