//! Dials peers over HTTP/3: one QUIC connection with one stream on it.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::Stream;
use futures_util::future::BoxFuture;
use h3::client::SendRequest;
use h3::error::StreamError;
use quinn::crypto::rustls::QuicClientConfig;
use quinn::{ClientConfig, Connection};
use tonic::body::Body;

use super::QuicSettings;
use super::body::{self, ReceivedBody};
use super::closed_port_detection::UnreachableEvents;
use super::connection_close::{CLOSE_NO_ERROR, CLOSE_REFUSED, connect_error};
use super::udp_socket::SharedSockets;
use crate::silo_info::SiloInfo;
use crate::silo_info::probe_result::Probe;
use crate::tls::HandshakeError;
use crate::transport::carrier::{Hello, Inbound, Incoming};
use crate::transport::grpc::tcp_socket::ConnectError;
use crate::transport::grpc::{client, health_check};
use crate::transport::link::Outgoing;
use crate::types::endpoint::Endpoint;
use crate::types::error::{Error, ErrorKind, Result};
use crate::types::names::SiloId;

/// Opens connections to other silos.
pub(super) struct Http3Client {
    quic: QuicSettings,
    sockets: SharedSockets,
}

impl Http3Client {
    pub(super) fn new(quic: QuicSettings) -> Self {
        Self { quic, sockets: SharedSockets::default() }
    }

    /// Connects to `to` and opens the stream.
    pub(super) async fn dial(
        self: Arc<Self>,
        to: Endpoint,
        hello: Hello,
        outgoing: Outgoing,
    ) -> Result<Incoming> {
        let connected = self.connect(&to, outgoing.peer()).await.map_err(|error| error.into_error(&to))?;
        let (grpc, connection) = (connected.grpc(&to)?, connected.connection.clone());
        let at = to.clone();
        let explain = move |error| match connection.close_reason().as_ref().map(connect_error) {
            Some(ConnectError::Handshake(error)) => ConnectError::Handshake(error).into_error(&at),
            _ => error,
        };
        let incoming = client::open(grpc, &self.quic.settings, to, &hello, outgoing, explain).await?;
        Ok(Box::pin(DialledStream { incoming, _connection: connected }))
    }

    /// Probes a silo: connects to its endpoint and checks its health and hello.
    pub(super) async fn probe(&self, silo: &SiloInfo) -> Probe {
        let connected = match self.connect(&silo.endpoint, &silo.silo_id).await {
            Ok(connected) => connected,
            Err(error) => return health_check::probe_result(&error),
        };
        let Ok(grpc) = connected.grpc(&silo.endpoint) else { return Probe::Silent };
        health_check::check_health(grpc, silo, &self.quic.cluster).await
    }

    /// Closes all connections and waits briefly for the peers to be notified.
    pub(super) async fn close(&self) {
        self.sockets.close().await;
    }

    async fn connect(&self, to: &Endpoint, silo: &SiloId) -> Result<Http3Connection, ConnectError> {
        let addresses = tokio::net::lookup_host((to.host(), to.port())).await.map_err(ConnectError::Io)?;
        let config = self.config().await.map_err(ConnectError::Io)?;
        let mut failed = ConnectError::Io(io::Error::new(io::ErrorKind::NotFound, "no such host"));
        for address in addresses {
            match self.connect_at(address, config.clone(), silo).await {
                Ok(connected) => return Ok(connected),
                // A process answered, so other addresses are not tried.
                Err(ConnectError::Handshake(error)) => return Err(ConnectError::Handshake(error)),
                Err(error) => failed = error,
            }
        }
        Err(failed)
    }

    async fn config(&self) -> io::Result<ClientConfig> {
        let tls = self.quic.credentials.quic_client().await;
        let tls = QuicClientConfig::try_from(tls).map_err(io::Error::other)?;
        let mut config = ClientConfig::new(Arc::new(tls));
        config.transport_config(self.quic.transport.clone());
        Ok(config)
    }

    async fn connect_at(
        &self,
        address: SocketAddr,
        config: ClientConfig,
        silo: &SiloId,
    ) -> Result<Http3Connection, ConnectError> {
        let (connecting, mut unreachable) =
            self.sockets.connect(address, config).map_err(ConnectError::Io)?;
        let connection = tokio::select! {
            biased;
            connected = connecting => connected.map_err(|error| connect_error(&error))?,
            () = unreachable.wait_for(address) => {
                return Err(ConnectError::Io(io::ErrorKind::ConnectionRefused.into()));
            }
        };
        if let Err(error) = self.quic.credentials.quic_expect(connection.peer_identity(), silo) {
            connection.close(CLOSE_REFUSED, b"another silo was dialled");
            return Err(ConnectError::Handshake(error));
        }
        Http3Connection::open(connection, unreachable, self.quic.settings.max_metadata).await
    }
}

/// A connection, closed on drop.
struct Http3Connection {
    connection: Connection,
    requests: SendRequest<h3_quinn::OpenStreams, Bytes>,
}

impl Http3Connection {
    async fn open(
        connection: Connection,
        unreachable: UnreachableEvents,
        max_metadata: u32,
    ) -> Result<Self, ConnectError> {
        let mut builder = h3::client::builder();
        builder.send_grease(false).max_field_section_size(u64::from(max_metadata));
        let built = builder.build(h3_quinn::Connection::new(connection.clone())).await;
        let (mut driver, requests) = built.map_err(|error| {
            let error = connection.close_reason().map_or_else(|| io::Error::other(error), io::Error::other);
            ConnectError::Io(error)
        })?;
        let watched = connection.clone();
        tokio::spawn(async move {
            tokio::select! {
                _ = driver.wait_idle() => {}
                () = unreachable.close_when_unreachable(watched) => {}
            }
        });
        Ok(Self { connection, requests })
    }

    fn grpc(&self, to: &Endpoint) -> Result<tonic::client::Grpc<RequestSender>> {
        let origin = format!("https://{to}")
            .parse()
            .map_err(|error| Error::new(ErrorKind::Unreachable, format!("{to}: {error}")))?;
        let requests = RequestSender { connection: self.connection.clone(), requests: self.requests.clone() };
        Ok(tonic::client::Grpc::with_origin(requests, origin))
    }
}

impl Drop for Http3Connection {
    fn drop(&mut self) {
        self.connection.close(CLOSE_NO_ERROR, b"");
    }
}

/// Sends requests for tonic.
struct RequestSender {
    connection: Connection,
    requests: SendRequest<h3_quinn::OpenStreams, Bytes>,
}

type ResponseBody = ReceivedBody<h3::client::RequestStream<h3_quinn::RecvStream, Bytes>>;

impl tower_service::Service<http::Request<Body>> for RequestSender {
    type Response = http::Response<ResponseBody>;
    type Error = StreamError;
    type Future = BoxFuture<'static, Result<Self::Response, StreamError>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), StreamError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let (connection, mut requests) = (self.connection.clone(), self.requests.clone());
        Box::pin(async move {
            let (parts, body) = request.into_parts();
            let stream = requests.send_request(http::Request::from_parts(parts, ())).await?;
            let (sending, mut receiving) = stream.split();
            // Runs in parallel with the response: either side may be the first to send.
            tokio::spawn(body::send(body, sending, connection));
            let answer = receiving.recv_response().await?;
            Ok(answer.map(|()| ReceivedBody::new(receiving)))
        })
    }
}

/// An incoming stream that keeps its connection open.
struct DialledStream {
    incoming: Incoming,
    _connection: Http3Connection,
}

impl Stream for DialledStream {
    type Item = Result<Inbound>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.incoming.as_mut().poll_next(cx)
    }
}

impl From<HandshakeError> for ConnectError {
    fn from(error: HandshakeError) -> Self {
        Self::Handshake(error)
    }
}
