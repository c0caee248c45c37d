//! gRPC over HTTP/3: one QUIC connection for each pair of silos. Types of quinn and h3 are used only in this
//! module. Framing, statuses and messages are the same as over HTTP/2, and handled by tonic.

mod body;
mod client;
mod closed_port_detection;
mod server;
mod udp_socket;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use quinn::VarInt;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use self::client::Http3Client;
use super::GrpcSettings;
use super::tcp_socket::ConnectError;
use crate::silo_info::SiloInfo;
use crate::silo_info::probe_result::{Probe, Prober};
use crate::tls::{Credentials, HandshakeError};
use crate::transport::TransportConfig;
use crate::transport::carrier::{Accept, Address, Carrier, Hello, Incoming};
use crate::transport::link::Outgoing;
use crate::types::endpoint::Endpoint;
use crate::types::error::{Error, ErrorKind, Result};
use crate::types::names::SiloId;

/// The maximum number of unidirectional streams; HTTP/3 itself needs three.
const MAX_UNI_STREAMS: u32 = 8;
/// The time limit for closing connections.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(300);

/// Close code: no error (RFC 9114, `H3_NO_ERROR`).
const CLOSE_NO_ERROR: VarInt = VarInt::from_u32(0x100);
/// Close code: the peer was refused. The reason text is human-readable.
const CLOSE_REFUSED: VarInt = VarInt::from_u32(0x5155_0001);
/// Close code: the peer's port is closed and it does not answer.
const CLOSE_UNREACHABLE: VarInt = VarInt::from_u32(0x5155_0002);

/// The carrier over HTTP/3.
pub(crate) struct Http3Carrier {
    quic: QuicSettings,
    client: Arc<Http3Client>,
    server: Mutex<Option<Http3ServerHandle>>,
}

/// Settings for both dialled and accepted connections.
#[derive(Clone)]
struct QuicSettings {
    settings: GrpcSettings,
    cluster: String,
    credentials: Arc<Credentials>,
    transport: Arc<quinn::TransportConfig>,
}

struct Http3ServerHandle {
    socket: udp_socket::QuicSocket,
    closing: watch::Sender<bool>,
    task: JoinHandle<()>,
}

impl Http3Carrier {
    /// # Errors
    /// `INVALID_ARGUMENT` without certificates.
    pub(super) fn new(settings: GrpcSettings, config: &TransportConfig) -> Result<Self> {
        let credentials = settings.tls.clone().ok_or_else(|| {
            Error::invalid(
                "transport",
                config.transport.to_string(),
                "needs tls: HTTP/3 is never spoken without",
            )
        })?;
        let transport = Arc::new(transport(&settings));
        let quic = QuicSettings { settings, cluster: config.cluster.clone(), credentials, transport };
        Ok(Self { client: Arc::new(Http3Client::new(quic.clone())), quic, server: Mutex::default() })
    }
}

/// The QUIC settings of both sides.
fn transport(settings: &GrpcSettings) -> quinn::TransportConfig {
    let mut transport = quinn::TransportConfig::default();
    // A connection is closed after this much silence. Keep-alives must be sent more often than that, even if
    // `probe_interval` is longer.
    let silence = quinn::IdleTimeout::try_from(settings.probe_timeout);
    transport
        .max_idle_timeout(Some(silence.unwrap_or_else(|_| VarInt::MAX.into())))
        .keep_alive_interval(Some(settings.probe_interval.min(settings.probe_timeout / 2)))
        .max_concurrent_bidi_streams(VarInt::from_u32(settings.max_streams))
        .max_concurrent_uni_streams(VarInt::from_u32(MAX_UNI_STREAMS))
        .stream_receive_window(VarInt::from_u32(settings.window()))
        .receive_window(VarInt::from_u32(settings.connection_window))
        .send_window(u64::from(settings.window()))
        // Empty datagrams are used to check whether the peer is alive.
        .datagram_receive_buffer_size(Some(1024))
        .datagram_send_buffer_size(1024);
    transport
}

impl Carrier for Http3Carrier {
    fn dial(&self, to: Address, hello: Hello, outgoing: Outgoing) -> BoxFuture<'static, Result<Incoming>> {
        self.client.clone().dial(to.endpoint, hello, outgoing).boxed()
    }

    fn listen(&self, at: Endpoint, accept: Arc<dyn Accept>) -> BoxFuture<'_, Result<Endpoint>> {
        async move {
            let (bound, socket) = server::bind(&self.quic, &at).await?;
            let (closing, signal) = watch::channel(false);
            let task = tokio::spawn(server::serve(self.quic.clone(), socket.clone(), accept, signal));
            *self.server.lock().expect("no panic while locked") =
                Some(Http3ServerHandle { socket, closing, task });
            Ok(bound)
        }
        .boxed()
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        async move {
            let server = self.server.lock().expect("no panic while locked").take();
            if let Some(Http3ServerHandle { socket, closing, mut task }) = server {
                let _ = closing.send(true);
                // Our own streams have ended, but those of plain clients may not.
                if tokio::time::timeout(CLOSE_TIMEOUT, &mut task).await.is_err() {
                    task.abort();
                }
                socket.close();
                // Waits until the peers have been told.
                let _ = tokio::time::timeout(CLOSE_TIMEOUT, socket.idle()).await;
            }
            self.client.close().await;
        }
        .boxed()
    }

    fn abort(&self) {
        if let Some(server) = self.server.lock().expect("no panic while locked").take() {
            server.task.abort();
            server.socket.close();
        }
    }
}

impl Prober for Http3Carrier {
    fn probe(&self, _from: &SiloId, silo: &SiloInfo, limit: Duration) -> BoxFuture<'static, Probe> {
        let (client, silo) = (self.client.clone(), silo.clone());
        async move {
            let probe = client.probe(&silo);
            tokio::time::timeout(limit, probe).await.unwrap_or(Probe::Silent)
        }
        .boxed()
    }
}

impl Drop for Http3Carrier {
    fn drop(&mut self) {
        self.abort();
    }
}

/// Converts the reason for which a connection failed or was closed.
fn connect_error(error: &quinn::ConnectionError) -> ConnectError {
    use quinn::ConnectionError::{ApplicationClosed, ConnectionClosed, TimedOut, TransportError};
    let broken = |kind, text: String| ConnectError::Io(std::io::Error::new(kind, text));
    let handshake = match error {
        TransportError(problem) => HandshakeError::of_quic(problem.code.into(), true, &problem.reason),
        ConnectionClosed(closed) => HandshakeError::of_quic(closed.error_code.into(), false, ""),
        ApplicationClosed(closed) if closed.error_code == CLOSE_REFUSED => {
            let reason = String::from_utf8_lossy(&closed.reason);
            let error = Error::new(ErrorKind::Unauthenticated, format!("the peer refused: {reason}"));
            Some(HandshakeError::Untrusted(error))
        }
        _ => None,
    };
    match (handshake, error) {
        (Some(error), _) => ConnectError::Handshake(error),
        (None, ConnectionClosed(closed))
            if closed.error_code == quinn::TransportErrorCode::CONNECTION_REFUSED =>
        {
            broken(
                std::io::ErrorKind::ConnectionReset,
                "the peer has as many connections as it takes".to_owned(),
            )
        }
        (None, TimedOut) => broken(std::io::ErrorKind::TimedOut, "the peer is silent".to_owned()),
        (None, other) => broken(std::io::ErrorKind::Other, other.to_string()),
    }
}
