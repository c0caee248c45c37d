//! The settings of gRPC connections, including the frame size and the flow-control windows.

use std::sync::Arc;
use std::time::Duration;

use super::connection_limits::ConnectionLimits;
use super::incoming_size_limit::max_message_bytes;
use crate::tls::{Credentials, CredentialsConfig};
use crate::transport::TransportConfig;
use crate::transport::payload_parts::LARGEST_PART;
use crate::types::error::Result;
use crate::types::names::SiloId;

/// The largest HTTP/2 frame that we accept, in bytes. With the minimum of 16 KiB, a large payload would spend
/// most of its time in system calls.
pub(super) const FRAME_BYTES: u32 = LARGEST_PART as u32;

/// Settings for both dialled and accepted connections, also used by HTTP/3.
#[derive(Clone)]
pub(super) struct GrpcSettings {
    /// The largest message, in bytes.
    pub(super) max_message: usize,
    /// The largest header list, in bytes.
    pub(super) max_metadata: u32,
    /// The maximum number of open streams per connection.
    pub(super) max_streams: u32,
    /// The flow-control window of a connection, in bytes.
    pub(super) connection_window: u32,
    /// How long a connection may be silent before it is probed.
    pub(super) probe_interval: Duration,
    /// How long a probe may go unanswered before the connection is closed.
    pub(super) probe_timeout: Duration,
    /// `None` without TLS.
    pub(super) tls: Option<Arc<Credentials>>,
    pub(super) allow_plaintext: bool,
    /// Limits for incoming connections.
    pub(super) limits: ConnectionLimits,
}

impl GrpcSettings {
    /// # Errors
    /// `INVALID_ARGUMENT` if the certificates cannot be used.
    pub(super) fn new(local: &SiloId, config: &TransportConfig) -> Result<Self> {
        let tls = config.tls.as_ref().map(|files| {
            Credentials::load(CredentialsConfig {
                files: files.clone(),
                cluster: config.cluster.clone(),
                local: local.clone(),
                anonymous_clients: config.anonymous_clients,
            })
        });
        Ok(Self {
            max_message: max_message_bytes(config.max_payload),
            max_metadata: config.max_metadata,
            max_streams: config.max_streams,
            connection_window: config.connection_window,
            probe_interval: config.probe_interval,
            probe_timeout: config.probe_timeout,
            tls: tls.transpose()?,
            allow_plaintext: config.allow_plaintext,
            limits: ConnectionLimits {
                total: config.max_connections,
                per_address: config.max_connections_per_address,
                handshake: config.handshake_timeout,
            },
        })
    }

    /// The flow-control window of a stream, in bytes. h2 closes a connection if the unread small frames need
    /// more memory than half of the connection's window. A stream window of a sixteenth stays below that,
    /// even when full of the smallest messages.
    pub(super) fn window(&self) -> u32 {
        self.connection_window / 16
    }
}
