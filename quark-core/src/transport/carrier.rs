//! The interface between the transport and a network.
//!
//! A [`Carrier`] opens and accepts streams of envelopes. It knows nothing of calls, actors or deadlines.
//! They are gRPC over HTTP/2, over HTTP/3 and through the database, and the in-process loopback.

use std::pin::Pin;
use std::sync::Arc;

use futures_util::Stream;
use futures_util::future::BoxFuture;
use tokio::sync::watch;

use super::link::Outgoing;
use crate::silo_info::SiloInfo;
use crate::silo_info::common_transport::Transports;
use crate::silo_info::probe_result::Prober;
use crate::tls::Proof;
use crate::types::endpoint::Endpoint;
use crate::types::envelope::Envelope;
use crate::types::error::Result;
use crate::types::names::SiloId;

/// The identity that each end of a stream sends first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Hello {
    pub(crate) protocol: u32,
    pub(crate) cluster: String,
    pub(crate) silo_id: SiloId,
    pub(crate) incarnation: u64,
    /// True if the peer resends requests that are returned to it unhandled.
    pub(crate) takes_returns: bool,
}

/// A silo's endpoint and the transport protocols that it supports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Address {
    pub(crate) endpoint: Endpoint,
    pub(crate) transports: Transports,
    /// The endpoint is on the loopback of another machine.
    pub(crate) is_on_other_loopback: bool,
    /// The address in the database, if the silo has to be reached that way.
    pub(crate) relay: Option<String>,
}

impl Address {
    pub(crate) fn of(silo: &SiloInfo) -> Self {
        Self {
            endpoint: silo.endpoint.clone(),
            transports: silo.transports,
            is_on_other_loopback: silo.is_on_other_loopback(),
            relay: silo.needed_relay().map(str::to_owned),
        }
    }
}

/// A message received on a stream.
pub(crate) enum Inbound {
    /// The peer's hello, or `None` for a plain gRPC peer. The first item of a dialled stream, possibly long after
    /// dialling. Accepted streams never yield this item, because [`Accept::accept`] gets the hello.
    Hello(Option<Hello>),
    /// A message. Boxed, because envelopes are large and often moved.
    Envelope(Box<Envelope>),
}

/// The incoming half of a stream. An error ends it.
pub(crate) type Incoming = Pin<Box<dyn Stream<Item = Result<Inbound>> + Send>>;

/// Accepts streams opened by peers. Implemented by the engine.
pub(crate) trait Accept: Send + Sync {
    /// Accepts or refuses a peer. `hello` is `None` for a plain gRPC peer; `proof` is the identity verified by the
    /// network.
    fn accept(&self, hello: Option<Hello>, proof: &Proof) -> Result<Box<dyn AcceptedStream>>;
    /// The hello of this end.
    fn hello(&self) -> Hello;
    /// The status published by the gRPC health service.
    fn serving(&self) -> watch::Receiver<bool>;
}

/// An accepted stream that has not been started yet.
pub(crate) trait AcceptedStream: Send {
    /// Reads `incoming` in a separate task and returns the outgoing half.
    fn run(self: Box<Self>, incoming: Incoming) -> Outgoing;
}

/// A network backend that dials and accepts streams of envelopes.
pub(crate) trait Carrier: Prober {
    /// Opens a stream to `to`. With TLS, fails unless the certificate identifies the peer that `outgoing` is for.
    /// Resolves once data can be sent, which may be before the peer's hello arrives.
    fn dial(&self, to: Address, hello: Hello, outgoing: Outgoing) -> BoxFuture<'static, Result<Incoming>>;

    /// Starts accepting streams at `at`. Returns the endpoint with its actual port.
    fn listen(&self, at: Endpoint, accept: Arc<dyn Accept>) -> BoxFuture<'_, Result<Endpoint>>;

    /// Stops accepting and closes the remaining connections.
    fn close(&self) -> BoxFuture<'_, ()>;

    /// Stops accepting, without waiting.
    fn abort(&self);
}
