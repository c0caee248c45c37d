//! The core of Quark: location-transparent messaging to actors.
//!
//! A program embeds a [`Silo`]. Silos find each other through a [`Membership`]. A call to an actor goes to the silo
//! that owns it on the [`HashRing`], wherever that is, and returns the reply.
//!
//! ```no_run
//! use quark_core::{Request, Silo};
//!
//! # async fn example() -> quark_core::Result<()> {
//! let silo = Silo::builder("silo-1")
//!     .membership("gossip://127.0.0.1:0".parse()?)
//!     .handler_for("Greeter", |request: Request| async move { Ok(request.payload().to_ascii_uppercase()) })
//!     .start()
//!     .await?;
//! let reply = silo.call(("Greeter", "ann"), "greet", "hello").await?;
//! # Ok(()) }
//! ```

// Without one of these features, some code that they share is unused.
#![cfg_attr(
    not(all(feature = "redis", feature = "postgres", feature = "gossip", feature = "http3")),
    allow(dead_code, unused_imports)
)]

mod caller;
mod clients;
#[doc(hidden)]
#[cfg(any(test, quark_fuzzing))]
pub mod fuzzing;
#[doc(hidden)]
pub mod hints;
pub mod host;
mod inspection;
mod membership;
pub mod metrics;
mod process;
mod relay;
mod requests;
mod ring;
mod routing;
mod silo;
mod silo_config;
mod silo_info;
mod telemetry;
mod tls;
mod transport;
mod types;
mod wakeups;

/// The client of PostgreSQL for the store of actors. Not a stable interface.
#[doc(hidden)]
#[cfg(feature = "postgres")]
pub mod postgres {
    pub use crate::clients::postgres::*;
    pub use crate::membership::postgres::MEMBERSHIP_PART;
}
#[doc(hidden)]
pub use tls::pem;
#[doc(hidden)]
pub use transport::instruction_benchmark;

pub use caller::{Broadcast, PartStream, Replies};
pub use caller::{Call, CallHandle, Caller, Message, Notification};
#[cfg(feature = "redis")]
pub use clients::redis::{RedisClient, RedisCommand, RedisConnection, RedisValue};
pub use clients::{PostgresCredentials, PostgresUrl, RedisCredentials, RedisUrl};
pub use inspection::ClusterWatch;
#[doc(hidden)]
pub use inspection::require_http_token;
pub use membership::{Membership, MembershipConfig, MembershipEvent, MembershipUrl, Role, View};
pub use requests::answers_in_parts::PartSender;
pub use requests::handler::{BoxFuture, Handler};
pub use requests::request::Request;
pub use ring::{HashRange, HashRanges, HashRing, hash, hash_actor};
pub use routing::explanation::Explanation;
pub use routing::ownership::{OwnershipChange, OwnershipWatch};
pub use routing::placement::{Placement, PlacementPolicy};
#[doc(hidden)]
pub use routing::step_keys::StepKey;
#[doc(hidden)]
pub use silo::Lookout;
pub use silo::{Client, ClientBuilder, Silo, SiloBuilder};
#[doc(hidden)]
pub use silo_config::store_choice::{
    Chosen, Source, StoreChoice, choose_store, is_same_store, lone_membership,
};
#[doc(hidden)]
pub use silo_config::variable_text;
pub use silo_config::{Setting, SiloConfig, settings_from_env};
pub use silo_info::common_transport::Transports;
pub use silo_info::drain_announcement::Drain;
#[doc(hidden)]
pub use silo_info::task_definitions::{TaskDefinition, TaskDefinitions};
pub use silo_info::{DEFAULT_VIRTUAL_NODES, PROTOCOL_VERSION, SiloInfo, SiloStatus};
pub use telemetry::spans::{Span, SpanKind, SpanStart, Tracer};
pub use telemetry::{CounterValues, HANDLER, LINK, MEMBERSHIP, SILO};
pub use tls::{Identity, Tls};
pub use transport::{Endings, LoopbackNetwork, Transport, TransportConfig};
pub use types::argument_checks::{MAX_TIMEOUT, timeout_from_seconds};
pub use types::endpoint::Endpoint;
pub use types::envelope::{Actor, Envelope, EnvelopeKind, Text};
pub use types::error::{Delivered, Error, ErrorKind, HandlerCode, Result};
pub use types::health::Health;
pub use types::metadata::Metadata;
pub use types::names::SiloId;
#[doc(hidden)]
pub use types::shaped;
