//! Routing: finds the silo responsible for an actor and sends requests there.

pub(crate) mod callback_calls;
pub(crate) mod explanation;
pub(crate) mod exported_metrics;
mod forwarding;
mod held_requests;
pub(crate) mod keyed_calls;
pub(crate) mod ownership;
mod peer_lookup;
pub(crate) mod placement;
pub(crate) mod router;
pub(crate) mod step_keys;
mod vacancies;
