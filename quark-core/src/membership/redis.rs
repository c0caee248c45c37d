//! The rows of silos in Redis. Other programs depend on the keys, so their names and contents must not change.
//!
//! `keys_and_commands` has the operations on the rows.

#[cfg(any(test, quark_fuzzing))]
pub(super) mod fuzzing;
mod keys_and_commands;
mod lua_scripts;
#[cfg(test)]
pub(super) mod simulation;

pub(super) use self::keys_and_commands::RedisBackend;
