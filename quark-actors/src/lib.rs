//! Actors: objects that live on the silo which owns their id, from their first request until they are idle. They take one
//! request at a time, and their state outlives them.
//!
//! ```no_run
//! # use quark_actors as quark;
//! use quark::{Result, Silo, Turn, WithActors as _};
//!
//! #[derive(Default, serde::Serialize, serde::Deserialize)]
//! struct Basket {
//!     items: std::collections::BTreeMap<String, u32>,
//! }
//!
//! struct Cart;
//!
//! #[quark::actor(state = Basket)]
//! impl Cart {
//!     async fn add(&self, basket: &mut Turn<Basket>, item: String, quantity: u32) -> Result<u32> {
//!         *basket.items.entry(item).or_default() += quantity;
//!         Ok(basket.items.values().sum())
//!     }
//! }
//!
//! # async fn example() -> Result<()> {
//! let silo = Silo::builder("web-1").membership("redis://localhost".parse()?).actor(|_id| Cart).start().await?;
//! let total: u32 = Cart::at(&silo, "ann").add("apple".to_owned(), 3).await?;
//! # Ok(()) }
//! ```
//!
//! Language bindings implement [`Host`](host::Host) instead.

// The macro refers to this crate by name, even when used inside it.
extern crate self as quark_actors;

mod actor;
mod actor_type;
mod attempt_policy;
mod blob;
#[doc(hidden)]
pub mod catalog;
mod clock;
mod codec;
mod collection_rows;
pub mod collections;
mod cron;
mod directory;
mod dry_run;
mod following;
mod handover;
mod haste;
pub mod host;
mod inspect;
mod interleave;
mod job_policy;
pub mod jobs;
mod key_reader;
mod letter;
mod limit;
mod long_poll;
pub mod messages;
mod operation;
mod options;
mod persist;
mod refusal;
mod rehearsal;
mod reminder;
mod retry;
mod rows;
mod rust_actors;
mod schedule;
mod sets;
mod settings;
mod simulated_network;
mod step_failed;
pub mod steps;
pub mod storage;
mod task_settings;
mod task_slots;
pub mod tasks;
mod terms;
mod turn_changes;
mod type_context;
mod typed_calls;

pub use actor::EndReason;
pub use actor_type::ActorType;
pub use blob::Blob;
#[doc(hidden)]
pub use bytes::Bytes as Payload;
pub use clock::Clock;
pub use codec::{decode, encode};
pub use options::OnFailure;
pub use quark_actors_macros::{Refusal, actor};
pub use quark_core::*;
pub use refusal::Refusal;
pub use reminder::Schedule;
pub use rust_actors::WithActors;
pub use rust_actors::actor_trait::Actor;
#[doc(hidden)]
pub use rust_actors::actor_trait::assert_no_state;
#[doc(hidden)]
pub use rust_actors::add_type as __add_type;
pub use rust_actors::async_turns::in_turn;
#[doc(hidden)]
pub use rust_actors::find_sets::sets_in as __sets_in;
pub use rust_actors::interleaved_methods::Beside;
#[doc(hidden)]
pub use rust_actors::method_arguments::arguments;
#[doc(hidden)]
pub use rust_actors::method_errors::IntoMethodError;
pub use rust_actors::method_errors::MethodError;
#[doc(hidden)]
pub use rust_actors::method_errors::returned as __returned;
pub use rust_actors::turn::Turn;
pub use turn_changes::Timer;
pub use typed_calls::{ActorRef, Parts};
