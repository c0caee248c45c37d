//! The start of silos and clients, what they know of their cluster, and membership and transport without a silo.

pub mod client_start;
pub mod explanation;
pub mod health;
pub mod membership;
pub mod next_owners;
pub mod ownership;
pub mod ring;
pub mod ring_analysis;
pub mod silo_start;
pub mod test_network;
pub mod transport;
pub mod weight_and_drain;
pub mod worker;
