//! Received requests: their order, their limits, and their dispatch to handlers.

pub(crate) mod admission;
pub(crate) mod answers_in_parts;
pub(crate) mod async_handler;
pub(crate) mod call_chain;
pub(crate) mod credit;
pub(crate) mod early_answer;
pub(crate) mod fallback;
pub(crate) mod handler;
pub(crate) mod handler_limits;
pub(crate) mod handler_table;
pub(crate) mod inbox;
pub(crate) mod inherited_context;
pub(crate) mod local_request;
pub(crate) mod parts_send_buffer;
pub(crate) mod per_actor_order;
pub(crate) mod recorder;
pub(crate) mod request;
pub(crate) mod responder;
mod stand_in;
