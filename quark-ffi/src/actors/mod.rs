//! Actors written in C, with their turns and steps; and messages, jobs and reads from outside of actors.

pub mod actor_callback_types;
pub(crate) mod actor_host;
pub(crate) mod job_executors;
pub mod jobs;
pub mod messages;
pub mod pages;
pub mod start_options;
pub mod step_groups;
pub mod step_plans;
pub mod step_races;
pub(crate) mod tasks;
pub mod turn;
pub mod turn_asking;
pub mod turn_changes;
pub(crate) mod turn_collections;
pub mod turn_endings;
pub mod turn_logs;
pub mod turn_maps;
pub mod turn_operations;
pub mod turn_progress;
pub mod turn_steps;
