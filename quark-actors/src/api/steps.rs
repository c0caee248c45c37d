//! Steps and waits: a job stores what it has done by name, and goes on from there after a deploy, a crash or a wait of weeks.
//!
//! ```
//! use std::time::Duration;
//!
//! use quark_actors::messages::Addressee as _;
//! use quark_actors::steps::{call_step, sleep, step, turn_step, until};
//! use quark_actors::{Beside, Result, Turn, actor};
//!
//! # struct Stock;
//! # #[actor(state = u32)]
//! # impl Stock {
//! #     async fn take(&self, _: &mut Turn<u32>, _count: u32) {}
//! # }
//! # async fn charge(_price: u32) -> Result<String> { Ok(String::new()) }
//! #[derive(Default, serde::Serialize, serde::Deserialize)]
//! struct Facts {
//!     is_approved: bool,
//!     receipt: String,
//! }
//!
//! struct Order;
//!
//! #[actor(state = Facts)]
//! impl Order {
//!     #[job]
//!     async fn fulfil(&self, job: Beside<Facts>, item: String, price: u32) -> Result<()> {
//!         call_step::<(), _>(&job, "reserve", Stock::to(item).take(1)).await?;
//!         until(&job, "approved", |facts| facts.is_approved.then_some(()), None).await?;
//!         let receipt = step(&job, "charge", || charge(price)).await?;
//!         turn_step(&job, "paid", move |facts| Ok(facts.receipt.clone_from(&receipt))).await?;
//!         sleep(&job, "cooling off", Duration::from_secs(14 * 24 * 3600)).await
//!     }
//!
//!     async fn approve(&self, facts: &mut Turn<Facts>) {
//!         facts.is_approved = true;
//!     }
//! }
//! ```
//!
//! Code outside of steps runs again each time that the job goes on. A job that is suspended or moved has its future dropped.
//!
//! `futures::join!` runs steps in parallel. A job is suspended soon only if it awaits nothing but steps, which Quark cannot see
//! through `FuturesUnordered` or a `join_all` of more than 30. Steps in `tokio::spawn` are not nested in the step that spawns
//! them. If the job drops a step that has an undo, that step runs again before the job ends.

pub use crate::api::rust_actors::race::{Race, race};
pub use crate::api::rust_actors::steps::{
    CurrentStep, Step, call_step, child_step, current_step, if_past, is_replaying, next_signal, signal,
    sleep, sleep_until, step, turn_step, until,
};
pub use crate::host::IfPast;
pub use crate::values::limit::Limit;
pub use crate::values::step_failed::StepFailed;
