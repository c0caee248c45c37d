//! Accepts QUIC connections and serves the requests on them. The limits are the same as over TCP, but the
//! connections are counted separately, by another [`ConnectionLimiter`].

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use bytes::Bytes;
use h3::server::RequestResolver;
use quinn::crypto::rustls::QuicServerConfig;
use quinn::{Connection, ServerConfig};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, timeout_at};
use tonic::body::Body;

use super::QuicSettings;
use super::body::{self, ReceivedBody};
use super::connection_close::{CLOSE_NO_ERROR, CLOSE_REFUSED, CLOSE_TIMEOUT, connect_error};
use super::udp_socket::QuicSocket;
use crate::telemetry::{LINK, LogThrottle};
use crate::tls::Proof;
use crate::transport::carrier::Accept;
use crate::transport::grpc::connection_limits::{ConnectionLimiter, ConnectionPermit};
use crate::transport::grpc::server;
use crate::transport::grpc::tcp_socket::ConnectError;
use crate::types::endpoint::Endpoint;
use crate::types::error::{Error, ErrorKind, Result};

/// With this many handshakes in progress, further clients must first prove their address. That costs them a
/// round trip, but stops floods from forged addresses.
const MAX_UNVALIDATED_HANDSHAKES: usize = 32;
/// The maximum number of bytes buffered for connections not yet accepted: per connection, and in total.
const MAX_INCOMING_BYTES: u64 = 64 * 1024;
const MAX_TOTAL_INCOMING_BYTES: u64 = 8 * 1024 * 1024;

/// Binds the listening socket. Returns the endpoint with its actual port.
pub(super) async fn bind(quic: &QuicSettings, at: &Endpoint) -> Result<(Endpoint, QuicSocket)> {
    let failed = |error: io::Error| match error.kind() {
        io::ErrorKind::AddrInUse => Error::new(
            ErrorKind::AddressInUse,
            format!("listen={at}: the UDP port is taken, which HTTP/3 listens on"),
        ),
        _ => Error::invalid("listen", at, &error.to_string()),
    };
    let mut addresses = tokio::net::lookup_host((at.host(), at.port())).await.map_err(failed)?;
    let address = addresses.next().ok_or_else(|| failed(io::ErrorKind::NotFound.into()))?;
    let config = config(quic).await?;
    let socket = QuicSocket::bind(address, Some(config), quic.credentials.secret()).map_err(failed)?;
    let port = socket.endpoint.local_addr().map_err(failed)?.port();
    Ok((at.with_port(port), socket))
}

/// The server configuration, with the current certificates.
async fn config(quic: &QuicSettings) -> Result<ServerConfig> {
    let tls = quic.credentials.quic_server().await?;
    let tls = QuicServerConfig::try_from(tls)
        .map_err(|error| Error::new(ErrorKind::Internal, format!("TLS cannot be used for QUIC: {error}")))?;
    let mut config = ServerConfig::with_crypto(Arc::new(tls));
    config
        .transport_config(quic.transport.clone())
        // Silos do not change addresses, and connections are counted by address.
        .migration(false)
        .incoming_buffer_size(MAX_INCOMING_BYTES)
        .incoming_buffer_size_total(MAX_TOTAL_INCOMING_BYTES);
    Ok(config)
}

/// A running server.
pub(super) struct Http3ServerHandle {
    socket: QuicSocket,
    closing: watch::Sender<bool>,
    task: JoinHandle<()>,
}

impl Http3ServerHandle {
    pub(super) fn spawn(quic: QuicSettings, socket: QuicSocket, accept: Arc<dyn Accept>) -> Self {
        let (closing, signal) = watch::channel(false);
        let task = tokio::spawn(serve(quic, socket.clone(), accept, signal));
        Self { socket, closing, task }
    }

    /// Shuts the server down, and aborts it if streams are still open after [`CLOSE_TIMEOUT`].
    pub(super) async fn close(self) {
        let Self { socket, closing, mut task } = self;
        let _ = closing.send(true);
        // Our own streams have ended, but those of plain clients may not.
        if tokio::time::timeout(CLOSE_TIMEOUT, &mut task).await.is_err() {
            task.abort();
        }
        socket.close();
        // Waits until the peers have been told.
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, socket.idle()).await;
    }

    pub(super) fn abort(self) {
        self.task.abort();
        self.socket.close();
    }
}

/// Serves until told to shut down, then waits for open streams to end.
async fn serve(
    quic: QuicSettings,
    socket: QuicSocket,
    accept: Arc<dyn Accept>,
    closing: watch::Receiver<bool>,
) {
    let mut server = Http3Server {
        quic,
        socket: socket.clone(),
        accept,
        closing: closing.clone(),
        limiter: Arc::default(),
        handshakes: Arc::default(),
        refusals: Arc::default(),
        connections: JoinSet::new(),
    };
    let mut signal = closing;
    loop {
        tokio::select! {
            incoming = socket.endpoint.accept() => match incoming {
                Some(incoming) => server.accept(incoming),
                None => break,
            },
            Some(_) = server.connections.join_next() => {}
            _ = signal.wait_for(|closing| *closing) => break,
        }
    }
    // Refuses new connections at once instead of letting them time out.
    let refuse = async {
        while let Some(incoming) = socket.endpoint.accept().await {
            incoming.refuse();
        }
    };
    let open = async { while server.connections.join_next().await.is_some() {} };
    tokio::select! {
        () = refuse => {}
        () = open => {}
    }
}

struct Http3Server {
    quic: QuicSettings,
    socket: QuicSocket,
    accept: Arc<dyn Accept>,
    closing: watch::Receiver<bool>,
    limiter: Arc<ConnectionLimiter>,
    /// The number of handshakes in progress.
    handshakes: Arc<AtomicUsize>,
    /// Limits the log messages about refused peers.
    refusals: Arc<LogThrottle>,
    connections: JoinSet<()>,
}

impl Http3Server {
    fn accept(&mut self, incoming: quinn::Incoming) {
        // The sender address of a datagram can be forged.
        if self.handshakes.load(Ordering::Relaxed) >= MAX_UNVALIDATED_HANDSHAKES && incoming.may_retry() {
            let _ = incoming.retry();
            return;
        }
        let address = incoming.remote_address();
        let permit = match self.limiter.admit(address.ip(), &self.quic.settings.limits) {
            Ok(permit) => permit,
            Err(reason) => {
                incoming.refuse();
                return self.limiter.log_closed(address, reason);
            }
        };
        let handshake = HandshakeGuard::new(&self.handshakes);
        let connection = IncomingConnection {
            quic: self.quic.clone(),
            accept: self.accept.clone(),
            closing: self.closing.clone(),
            address,
            deadline: Instant::now() + self.quic.settings.limits.handshake,
            has_requested: Arc::default(),
            refusals: self.refusals.clone(),
            _permit: permit,
        };
        let unreachable = self.socket.unreachable_events();
        self.connections.spawn(async move {
            let prepared = timeout_at(connection.deadline, connection.prepare(incoming)).await;
            drop(handshake);
            let error = match prepared {
                Ok(Ok((http, quic, proof))) => {
                    tokio::select! {
                        () = connection.serve(http, &quic, proof) => {}
                        () = unreachable.close_when_unreachable(quic.clone()) => {}
                    }
                    return;
                }
                Ok(Err(error)) => error,
                Err(_) => Error::new(ErrorKind::Timeout, "the handshake took too long"),
            };
            tracing::debug!(target: LINK, %address, %error, "no handshake");
        });
    }
}

/// Counts one handshake until dropped.
struct HandshakeGuard(Arc<AtomicUsize>);

impl HandshakeGuard {
    fn new(all: &Arc<AtomicUsize>) -> Self {
        all.fetch_add(1, Ordering::Relaxed);
        Self(all.clone())
    }
}

impl Drop for HandshakeGuard {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

type Http3Connection = h3::server::Connection<h3_quinn::Connection, Bytes>;
type UnresolvedRequest = RequestResolver<h3_quinn::Connection, Bytes>;

/// An incoming connection.
struct IncomingConnection {
    quic: QuicSettings,
    accept: Arc<dyn Accept>,
    closing: watch::Receiver<bool>,
    address: SocketAddr,
    /// The deadline for the first valid request.
    deadline: Instant,
    /// True if a valid request has arrived.
    has_requested: Arc<AtomicBool>,
    refusals: Arc<LogThrottle>,
    _permit: ConnectionPermit,
}

impl IncomingConnection {
    /// Completes the handshake and determines the peer's identity.
    async fn prepare(&self, incoming: quinn::Incoming) -> Result<(Http3Connection, Connection, Proof)> {
        let unreachable =
            |error: &dyn std::fmt::Display| Error::new(ErrorKind::Unreachable, error.to_string());
        let config = Arc::new(config(&self.quic).await?);
        let connecting = incoming.accept_with(config).map_err(|error| unreachable(&error))?;
        let connection = connecting.await.map_err(|error| match connect_error(&error) {
            ConnectError::Handshake(error) => error.into(),
            ConnectError::Io(error) => unreachable(&error),
        })?;
        let proof = self.quic.credentials.quic_proof(connection.peer_identity()).inspect_err(|error| {
            connection.close(CLOSE_REFUSED, error.message().as_bytes());
        })?;
        let mut builder = h3::server::builder();
        builder.send_grease(false).max_field_section_size(u64::from(self.quic.settings.max_metadata));
        let http = builder.build(h3_quinn::Connection::new(connection.clone())).await;
        Ok((http.map_err(|error| unreachable(&error))?, connection, proof))
    }

    /// Serves requests until the connection ends or, once the carrier is closing, until all of them are
    /// answered.
    async fn serve(&self, mut http: Http3Connection, connection: &Connection, proof: Proof) {
        let mut closing = self.closing.clone();
        let mut requests = JoinSet::new();
        loop {
            tokio::select! {
                request = http.accept() => match request {
                    Ok(Some(request)) => {
                        let responder = self.responder(connection.clone(), proof.clone());
                        requests.spawn(responder.answer(request));
                    }
                    Ok(None) | Err(_) => break,
                },
                Some(_) = requests.join_next() => {}
                () = tokio::time::sleep_until(self.deadline), if !self.has_requested.load(Ordering::Relaxed) => {
                    // A request may have arrived during the sleep.
                    if !self.has_requested.load(Ordering::Relaxed) {
                        tracing::debug!(target: LINK, address = %self.address, "no request within the time for the handshake");
                        break;
                    }
                }
                _ = closing.wait_for(|closing| *closing), if requests.is_empty() => break,
            }
        }
        connection.close(CLOSE_NO_ERROR, b"");
    }

    fn responder(&self, connection: Connection, proof: Proof) -> Http3Responder {
        Http3Responder {
            quic: self.quic.clone(),
            accept: self.accept.clone(),
            connection,
            proof,
            has_requested: self.has_requested.clone(),
            refusals: self.refusals.clone(),
        }
    }
}

/// Answers one request.
struct Http3Responder {
    quic: QuicSettings,
    accept: Arc<dyn Accept>,
    connection: Connection,
    proof: Proof,
    has_requested: Arc<AtomicBool>,
    refusals: Arc<LogThrottle>,
}

impl Http3Responder {
    async fn answer(self, request: UnresolvedRequest) {
        // The headers have the same time limit as a handshake.
        let headers = tokio::time::timeout(self.quic.settings.limits.handshake, request.resolve_request());
        let Ok(Ok((request, stream))) = headers.await else { return };
        let (mut sending, receiving) = stream.split();
        let request = request.map(|()| Body::new(ReceivedBody::new(receiving)));
        let on_valid_request = || self.has_requested.store(true, Ordering::Relaxed);
        let Ok(answer) = server::answer(
            &self.quic.settings,
            self.accept,
            &self.proof,
            request,
            &self.refusals,
            on_valid_request,
        )
        .await;
        let (parts, body) = answer.into_parts();
        if sending.send_response(http::Response::from_parts(parts, ())).await.is_ok() {
            body::send(body, sending, self.connection).await;
        }
    }
}
