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

// The floors, from the top down: admin, api, host, engine, rules, persist, values, storage, base. Each uses only those below it.
mod admin;
mod api;
mod base;
mod engine;
pub mod host;
mod persist;
mod rules;
pub mod storage;
mod values;

#[doc(hidden)]
pub use admin::catalog;
pub use api::rust_actors::WithActors;
pub use api::rust_actors::actor_trait::Actor;
#[doc(hidden)]
pub use api::rust_actors::actor_trait::assert_no_state;
#[doc(hidden)]
pub use api::rust_actors::add_type as __add_type;
pub use api::rust_actors::async_turns::in_turn;
#[doc(hidden)]
pub use api::rust_actors::find_sets::sets_in as __sets_in;
pub use api::rust_actors::interleaved_methods::Beside;
#[doc(hidden)]
pub use api::rust_actors::method_arguments::arguments;
#[doc(hidden)]
pub use api::rust_actors::method_errors::IntoMethodError;
pub use api::rust_actors::method_errors::MethodError;
#[doc(hidden)]
pub use api::rust_actors::method_errors::returned as __returned;
pub use api::rust_actors::turn::Turn;
pub use api::{collections, jobs, messages, steps, tasks};
pub use base::blob::Blob;
pub use base::clock::Clock;
pub use base::codec::{decode, encode};
#[doc(hidden)]
pub use bytes::Bytes as Payload;
pub use host::actor_type::ActorType;
pub use persist::options::OnFailure;
pub use persist::turn_changes::Timer;
pub use quark_actors_macros::{Refusal, actor};
pub use quark_core::*;
pub use rules::actors::EndReason;
pub use values::refusal::Refusal;
pub use values::reminder::Schedule;
pub use values::typed_calls::{ActorRef, Parts};
