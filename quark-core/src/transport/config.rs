//! Settings of the transport, with their defaults and limits.

use std::time::Duration;

use crate::silo_info::common_transport::Transports;
use crate::tls::Tls;
use crate::types::argument_checks::{check_range, check_timeout};
use crate::types::error::{Error, Result};
use crate::types::names::check_cluster;

/// Settings of a transport.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TransportConfig {
    /// The cluster's name; peers of other clusters are refused. Default `quark`.
    pub cluster: String,
    /// The largest payload of a request or a reply, in bytes. Default 4 MiB.
    pub max_payload: usize,
    /// The maximum number of pending calls of this silo, client or transport. Default 262,144.
    pub max_pending: usize,
    /// The capacity of the queue to one silo: each request takes one unit, plus one for each KiB of payload.
    /// Default 16,384.
    pub outbox_capacity: u32,
    /// The maximum size of one peer's unread answers, in bytes. Above it, the peer's requests are refused with
    /// `OVERLOADED`. Default 64 MiB.
    pub answer_capacity: usize,
    /// The timeout of one connection attempt. Default 3 s.
    pub connect_timeout: Duration,
    /// The largest header list of a request or a response, in bytes as HTTP/2 counts them: names, values and
    /// 32 for each header. Default 16 KiB.
    pub max_metadata: u32,
    /// The maximum number of open streams per connection; more are refused. Silos use one. Default 32.
    pub max_streams: u32,
    /// The flow-control window of a connection, in bytes. Each stream's window is a sixteenth of it. Default
    /// 64 MiB.
    pub connection_window: u32,
    /// The maximum number of links with one peer, whichever side dialled; further incoming ones are refused. Two are
    /// normal while both silos dial or one reconnects. Default 8.
    pub max_links_per_peer: usize,
    /// The maximum number of incoming connections; more are closed at once. Default 10,000.
    pub max_connections: usize,
    /// The maximum number of incoming connections from one IPv4 address or one IPv6 /64 network; more are closed at
    /// once. Default 1,000.
    pub max_connections_per_address: usize,
    /// How long an accepted connection may take to send its first request before it is closed. Default 5 s.
    pub handshake_timeout: Duration,
    /// The timeout of calls and requests that do not specify their own. Default 30 s.
    pub default_timeout: Duration,
    /// How long a connection may be silent before it is probed. Default 3 s.
    pub probe_interval: Duration,
    /// How long a probe may go unanswered before the connection is closed. Default 5 s.
    pub probe_timeout: Duration,
    /// The networks to listen on and to dial. HTTP/3 needs `tls` and uses the same port number over UDP. Two silos that
    /// both speak HTTP/3 use it. Default HTTP/2.
    pub transport: Transports,
    /// The certificates. If set, all connections use TLS, even on this machine. Default none.
    pub tls: Option<Tls>,
    /// Accepts clients without a certificate. They may make calls and claim any client id. Silos always need a
    /// certificate. Default `false`.
    pub anonymous_clients: bool,
    /// Allows listening and dialling without TLS beyond this machine. Gossip has its own flag in the membership's
    /// settings. Default `false`.
    pub allow_plaintext: bool,
}

impl Default for TransportConfig {
    fn default() -> Self {
        Self {
            cluster: "quark".to_owned(),
            max_payload: 4 * 1024 * 1024,
            max_pending: 256 * 1024,
            outbox_capacity: 16 * 1024,
            answer_capacity: 64 * 1024 * 1024,
            connect_timeout: Duration::from_secs(3),
            max_metadata: 16 * 1024,
            max_streams: 32,
            connection_window: 64 * 1024 * 1024,
            max_links_per_peer: 8,
            max_connections: 10_000,
            max_connections_per_address: 1_000,
            handshake_timeout: Duration::from_secs(5),
            default_timeout: Duration::from_secs(30),
            probe_interval: Duration::from_secs(3),
            probe_timeout: Duration::from_secs(5),
            transport: Transports::HTTP2,
            tls: None,
            anonymous_clients: false,
            allow_plaintext: false,
        }
    }
}

impl TransportConfig {
    pub(crate) fn validate(&self) -> Result<()> {
        check_cluster(&self.cluster)?;
        check_range("max_payload", self.max_payload, 1, 1 << 30)?;
        check_range("max_pending", self.max_pending, 1, 1 << 24)?;
        check_range("outbox_capacity", self.outbox_capacity as usize, 1, 1 << 24)?;
        check_range("answer_capacity", self.answer_capacity, 1 << 16, isize::MAX as usize)?;
        check_range("max_metadata", self.max_metadata as usize, 4 << 10, 1 << 20)?;
        check_range("max_streams", self.max_streams as usize, 1, 1 << 16)?;
        check_range("connection_window", self.connection_window as usize, 1 << 20, (1 << 31) - 1)?;
        check_range("max_links_per_peer", self.max_links_per_peer, 2, 1 << 16)?;
        check_range("max_connections", self.max_connections, 1, 1 << 20)?;
        check_range("max_connections_per_address", self.max_connections_per_address, 1, 1 << 20)?;
        for (name, value) in [
            ("connect_timeout", self.connect_timeout),
            ("handshake_timeout", self.handshake_timeout),
            ("default_timeout", self.default_timeout),
            ("probe_interval", self.probe_interval),
            ("probe_timeout", self.probe_timeout),
        ] {
            check_timeout(name, value)?;
        }
        if self.transport.has_http3() && !cfg!(feature = "http3") {
            let problem = "needs quark-core's feature `http3`, which this build lacks";
            return Err(Error::invalid("transport", self.transport.to_string(), problem));
        }
        if self.transport.has_http3() && self.tls.is_none() {
            return Err(Error::invalid(
                "transport",
                self.transport.to_string(),
                "needs tls: HTTP/3 is never spoken without",
            ));
        }
        Ok(())
    }
}
