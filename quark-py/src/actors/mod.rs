//! Actors written in Python, with their steps, jobs, collections and stores.

pub(crate) mod actor_host;
pub(crate) mod actor_job;
pub(crate) mod actor_options_and_supervisor;
pub(crate) mod collections;
pub(crate) mod custom_store;
pub(crate) mod inherited_context;
pub(crate) mod insight;
pub(crate) mod jobs;
pub(crate) mod recordings;
pub(crate) mod starts;
pub(crate) mod steps;
pub(crate) mod transactions;
pub(crate) mod witness;
