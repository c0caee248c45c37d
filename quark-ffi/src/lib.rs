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

// Modules with exported items are in the order of the header.
pub mod version;

pub mod status;
pub mod strings;

pub mod byte_buffers;
pub mod items;
pub mod map_keys;

pub mod actor_callback_types;
pub mod callback_batches;
pub mod callback_types;
pub mod event_loop;
pub mod log;

pub mod config;
pub mod config_membership;

pub mod config_call_limits;
pub mod config_connections;
pub mod redis_credentials;

pub mod config_actors;
pub mod config_callbacks;
pub mod config_operations;
pub mod ownership;
pub mod placement;
pub mod ranges;
pub mod request;
pub mod turn;
pub mod turn_asking;
pub mod turn_changes;
pub mod turn_endings;
pub mod turn_logs;
pub mod turn_maps;
pub mod turn_operations;

pub mod inherited_context;

pub mod silo;
pub mod silo_info;

pub mod call_many;
pub mod calls_and_queries;
pub mod client;
pub mod health;
pub mod keyed_calls;
pub mod messages;
pub mod next_owners;
pub mod pages;
pub mod parts;
pub mod weight_and_drain;

pub mod ring_analysis;

pub mod envelope;
pub mod explanation;
pub mod membership;
pub mod ring;
pub mod transport;

pub mod test_network;

mod actor_host;
#[cfg(any(test, not(debug_assertions)))]
mod allocator;
mod boundary;
mod call_completion;
mod callbacks_and_finalizers;
mod fork;
mod pointer;
mod process_exit;
mod stop_and_free;
mod turn_collections;
