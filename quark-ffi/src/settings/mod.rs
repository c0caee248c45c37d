//! The config object and the functions that fill it.

pub mod config;
pub mod config_actors;
pub mod config_call_limits;
pub mod config_callbacks;
pub mod config_connections;
pub mod config_membership;
pub mod config_operations;
pub mod config_tasks;
pub mod placement;
pub mod redis_credentials;
