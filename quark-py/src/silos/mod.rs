//! Silos and clients, and membership and transport without a silo.

pub(crate) mod caller;
pub(crate) mod constructor_options;
pub(crate) mod membership;
pub(crate) mod ownership;
pub(crate) mod parts;
pub(crate) mod placement;
pub(crate) mod silo_or_client;
pub(crate) mod simulated_network;
pub(crate) mod store_choice;
pub(crate) mod transport;
