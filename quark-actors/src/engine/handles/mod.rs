//! What the handles of jobs ask, through a silo or in the store itself.

pub(crate) mod book;
pub(crate) mod client;
pub(crate) mod route;
pub(crate) mod starts;
pub(crate) mod store_client;
