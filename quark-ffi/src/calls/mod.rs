//! The handles of silos and clients, and the calls that they make.

pub mod async_sends;
pub mod broadcast;
pub mod call_many;
pub mod calls_and_queries;
pub mod client;
pub mod keyed_calls;
pub mod parts;
pub mod silo;
