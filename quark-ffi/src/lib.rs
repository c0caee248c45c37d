//! The C ABI of Quark. `include/quark.h` is generated from the doc comments here and from
//! `header_preamble.h`.
//!
//! This crate only translates. A typical exported function checks its pointers (`pointer`), calls into
//! `quark_core` and returns a status or an error object (`status`); `boundary` stops panics. Callbacks run on
//! threads managed by `callbacks_and_finalizers`.

// Types carry their C names, because the header is generated from them.
#![allow(non_camel_case_types)]
// The preamble of the header states the safety contract for all functions.
#![allow(clippy::missing_safety_doc)]

// The banners are the sections of the header, with the exported items of the modules below them, in this order.

// ---- Actor types ----
pub mod actor_callback_types;
pub mod config_actors;
pub mod config_operations;

// ---- Turns: state, timers, reminders and endings ----
pub mod turn;
pub mod turn_changes;
pub mod turn_endings;

// ---- Messages, jobs and calls with a key ----
pub mod messages;
pub mod turn_operations;

pub mod turn_asking;

pub mod keyed_calls;

// ---- Steps and waits of jobs ----
pub mod step_plans;
pub mod turn_steps;

// ---- Results of jobs ----
pub mod jobs;

// ---- Logs and maps ----
pub mod turn_logs;
pub mod turn_maps;

pub mod map_keys;

pub mod items;
pub mod pages;

// ---- Starting silos and clients, and calling actors ----
pub mod config;
pub mod silo;

pub mod client;

pub mod calls_and_queries;

pub mod call_many;
pub mod parts;

pub mod inherited_context;

// ---- Errors, bytes and strings ----
pub mod status;

pub mod byte_buffers;
pub mod strings;

// ---- Settings of a silo or client ----
pub mod config_membership;

pub mod config_connections;

pub mod config_call_limits;
pub mod redis_credentials;

// ---- Logging, health, versions and tests ----
pub mod log;

pub mod health;
pub mod version;

pub mod test_network;

// ---- Handlers, callbacks and event loops ----
pub mod callback_types;
pub mod config_callbacks;
pub mod request;

pub mod callback_batches;
pub mod event_loop;

// ---- The cluster: silos, placement and ownership ----
pub mod silo_info;

pub mod placement;

pub mod ownership;
pub mod ranges;
pub mod weight_and_drain;

pub mod next_owners;

pub mod explanation;
pub mod ring;
pub mod ring_analysis;

// ---- Envelopes, and membership and transport without a silo ----
pub mod envelope;
pub mod membership;
pub mod transport;

mod actor_host;
mod boundary;
mod call_completion;
mod callbacks_and_finalizers;
mod fork;
mod pointer;
mod process_exit;
mod stop_and_free;
mod turn_collections;

#[cfg(not(debug_assertions))]
#[global_allocator]
static ALLOCATOR: quark_core::host::CachingAllocator = quark_core::host::CachingAllocator;
