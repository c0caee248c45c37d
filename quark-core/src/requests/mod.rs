//! Received requests: their order, their limits, and their dispatch to handlers.

pub(crate) mod admission;
pub(crate) mod answers_in_parts;
pub(crate) mod call_chain;
pub(crate) mod handler;
pub(crate) mod handler_limits;
pub(crate) mod inbox;
pub(crate) mod inherited_context;
pub(crate) mod outgoing_parts;
pub(crate) mod request;
pub(crate) mod responder;
pub(crate) mod start_order;
