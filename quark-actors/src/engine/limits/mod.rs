//! Limits across the cluster: who has a slot, and who is next.

pub(crate) mod keeper;
mod offers;
pub(crate) mod usage;
mod waiting_keys;
