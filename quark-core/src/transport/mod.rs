//! Sends envelopes between two processes and matches responses to their calls.
//!
//! - `standalone` has [`Transport`], which works without membership or routing. [`Silo`](crate::Silo) uses the same
//!   [`Engine`].
//! - `engine` sends requests; `receiving` reads links; `accepted_streams` accepts or refuses streams opened by peers.
//! - `peer` dials and keeps one link for each remote silo; `link` is one stream.
//! - `outbox` queues the requests for one silo, bounded by `outbox_capacity`. One-way requests first wait in `send_windows`.
//! - `pending_calls` and `call_table` hold the calls that wait for a response, which `message_ids` identifies.
//! - `carrier` is the interface to the network: `grpc` (HTTP/2 and HTTP/3) or `loopback` (in-process).

mod abandoned_requests;
mod accepted_streams;
mod call_result;
mod call_table;
mod carrier;
mod config;
mod control_messages;
mod dispatch;
mod engine;
#[cfg(any(test, quark_fuzzing))]
pub(crate) mod fuzzing;
mod grpc;
mod http2_and_http3;
pub mod instruction_benchmark;
mod link;
mod loopback;
mod message_ids;
mod numbered_queue;
mod one_way_handoff;
mod outbox;
mod outbox_capacity;
mod outgoing_request_checks;
mod part_window;
mod payload_parts;
mod peer;
mod pending_calls;
mod permanent_errors;
mod receiving;
mod reconnect_order;
mod request_receiver;
mod send_windows;
mod sender_check;
mod standalone;
mod write_signal;

pub use self::call_result::Endings;
pub(crate) use self::call_result::{Completion, Recipient, SharedCompletion, begin_call_span};
pub(crate) use self::call_table::Ticket;
pub(crate) use self::carrier::Carrier;
pub use self::config::TransportConfig;
pub(crate) use self::dispatch::Dispatch;
pub(crate) use self::engine::{Engine, MAX_SEND_BATCH};
pub(crate) use self::grpc::RelayUse;
pub(crate) use self::http2_and_http3::Networks;
pub use self::loopback::LoopbackNetwork;
pub(crate) use self::one_way_handoff::OneWayHandoff;
pub(crate) use self::outbox::QueuedRequest;
pub(crate) use self::outgoing_request_checks::prepare_request;
pub(crate) use self::peer::Peer;
pub(crate) use self::pending_calls::PendingCall;
pub(crate) use self::request_receiver::RequestReceiver;
pub(crate) use self::send_windows::Front;
pub use self::standalone::Transport;
