//! The gRPC server: listens over HTTP/2 until it is closed, and dispatches requests to `ActorStream` or the health
//! service. HTTP/3 shares the dispatching.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tonic::body::Body;
use tonic::server::StreamingService;
use tonic::{Status, Streaming};

use super::burst_pacing::Paced;
use super::client::poll_message;
use super::connection_limits::{GuardedConnection, Handshake, RemotePeer, connections, without_address};
use super::envelope_codec::EnvelopeCodec;
use super::flood_detector::{MAX_EARLY_RESETS, MAX_ERROR_RESETS};
use super::headers_and_status::{PROTOCOL, read_hello, status_from_error, write_hello};
use super::incoming_size_limit::LimitedBody;
use super::settings::FRAME_BYTES;
use super::tcp_socket::GrpcSocket;
use super::{GrpcSettings, PATH, health_check};
use crate::process::sigpipe::NoSigpipe;
use crate::telemetry::{LINK, LogThrottle};
use crate::tls::{Credentials, Proof};
use crate::transport::carrier::{Accept, Inbound};
use crate::transport::link::Outgoing;
use crate::types::endpoint::Endpoint;
use crate::types::envelope::Envelope;
use crate::types::error::{Error, ErrorKind, Result};

/// How long a closing server waits for open streams to end.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(300);

/// Binds the listening socket. Returns the endpoint with its actual port.
pub(super) async fn bind(at: &Endpoint) -> Result<(Endpoint, TcpListener)> {
    let failed = |error: io::Error| match error.kind() {
        io::ErrorKind::AddrInUse => {
            Error::new(ErrorKind::AddressInUse, format!("listen={at}: the address is taken"))
        }
        _ => Error::invalid("listen", at, &error.to_string()),
    };
    let listener = TcpListener::bind((at.host(), at.port())).await.map_err(failed)?;
    let port = listener.local_addr().map_err(failed)?.port();
    Ok((at.with_port(port), listener))
}

type Connections = BoxStream<'static, Result<GuardedConnection<TlsHandshake>, Infallible>>;

/// A running server.
pub(super) struct GrpcServerHandle {
    shutdown: tokio::sync::oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl GrpcServerHandle {
    pub(super) fn spawn(settings: GrpcSettings, listener: TcpListener, accept: Arc<dyn Accept>) -> Self {
        let connections = connections(listener, settings.limits, TlsHandshake(settings.tls.clone()));
        Self::serving(settings, connections.boxed(), accept)
    }

    /// For sockets that have no address and need no handshake.
    pub(super) fn spawn_for_sockets(
        settings: GrpcSettings,
        sockets: impl Stream<Item = GrpcSocket> + Send + 'static,
        accept: Arc<dyn Accept>,
    ) -> Self {
        let connections = without_address(sockets, Proof::Plaintext, settings.limits);
        Self::serving(settings, connections.boxed(), accept)
    }

    fn serving(settings: GrpcSettings, connections: Connections, accept: Arc<dyn Accept>) -> Self {
        let (shutdown, signal) = tokio::sync::oneshot::channel();
        let task = tokio::spawn(serve(settings, connections, accept, signal));
        Self { shutdown, task }
    }

    /// Shuts the server down, and aborts it if streams are still open after [`CLOSE_TIMEOUT`].
    pub(super) async fn close(self) {
        let Self { shutdown, mut task } = self;
        let _ = shutdown.send(());
        // tonic waits for open streams without limit. Our own have ended by now, but those of plain
        // gRPC clients may still be open.
        if tokio::time::timeout(CLOSE_TIMEOUT, &mut task).await.is_err() {
            task.abort();
        }
    }

    pub(super) fn abort(self) {
        self.task.abort();
    }
}

/// Serves until told to shut down, then waits for open streams to end.
async fn serve(
    settings: GrpcSettings,
    connections: Connections,
    accept: Arc<dyn Accept>,
    signal: tokio::sync::oneshot::Receiver<()>,
) {
    let served = tonic::transport::Server::builder()
        .initial_stream_window_size(settings.window())
        .initial_connection_window_size(settings.connection_window)
        .max_frame_size(FRAME_BYTES)
        .max_concurrent_streams(settings.max_streams)
        .http2_max_header_list_size(settings.max_metadata)
        .http2_max_local_error_reset_streams(Some(MAX_ERROR_RESETS))
        .http2_max_pending_accept_reset_streams(Some(MAX_EARLY_RESETS))
        .http2_keepalive_interval(Some(settings.probe_interval))
        .http2_keepalive_timeout(Some(settings.probe_timeout))
        .serve_with_incoming_shutdown(
            QuarkService { settings: settings.clone(), accept, refusals: Arc::default() },
            connections,
            async {
                let _ = signal.await;
            },
        )
        .await;
    if let Err(error) = served {
        tracing::error!(target: LINK, %error, "the listener failed");
    }
}

/// The TLS handshake; does nothing without certificates.
struct TlsHandshake(Option<Arc<Credentials>>);

impl Handshake for TlsHandshake {
    type Io = GrpcSocket;
    type PeerIdentity = Proof;

    async fn handshake(&self, socket: TcpStream) -> io::Result<(GrpcSocket, Proof)> {
        let socket = NoSigpipe(socket);
        let Some(credentials) = &self.0 else { return Ok((GrpcSocket::plain(socket), Proof::Plaintext)) };
        match credentials.accept(socket).await {
            Ok((stream, proof)) => Ok((GrpcSocket::tls(stream), proof)),
            Err(failed) => Err(io::Error::other(Error::from(failed))),
        }
    }
}

#[derive(Clone)]
struct QuarkService {
    settings: GrpcSettings,
    accept: Arc<dyn Accept>,
    refusals: Arc<LogThrottle>,
}

impl tower_service::Service<http::Request<Body>> for QuarkService {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let Self { settings, accept, refusals } = self.clone();
        Box::pin(async move {
            let Some(remote) = request.extensions().get::<RemotePeer<Proof>>().cloned() else {
                return Ok(Status::internal("a request without a connection").into_http());
            };
            answer(&settings, accept, &remote.identity, request, &refusals, || remote.mark_requested()).await
        })
    }
}

/// Answers an HTTP request from the peer that `proof` identifies. Calls `on_valid_request` if the path is known.
pub(super) async fn answer(
    settings: &GrpcSettings,
    accept: Arc<dyn Accept>,
    proof: &Proof,
    request: http::Request<Body>,
    refusals: &Arc<LogThrottle>,
    on_valid_request: impl FnOnce(),
) -> Result<http::Response<Body>, Infallible> {
    let is_health = health_check::is_health(request.uri().path());
    if !is_health && request.uri().path() != PATH {
        let message = "Quark serves quark.QuarkTransport/ActorStream and grpc.health.v1.Health only";
        return Ok(Status::unimplemented(message).into_http());
    }
    on_valid_request();
    if is_health {
        return health_check::answer(&*accept, request).await;
    }
    let mut grpc = tonic::server::Grpc::new(EnvelopeCodec).max_decoding_message_size(settings.max_message);
    let stream = ActorStream { accept, proof: proof.clone(), refusals: refusals.clone() };
    if request.headers().contains_key(PROTOCOL) {
        return Ok(grpc.streaming(stream, request).await);
    }
    Ok(grpc.streaming(stream, request.map(|body| LimitedBody::new(body, settings.max_message))).await)
}

struct ActorStream {
    accept: Arc<dyn Accept>,
    proof: Proof,
    refusals: Arc<LogThrottle>,
}

impl StreamingService<Box<Envelope>> for ActorStream {
    type Response = Box<Envelope>;
    type ResponseStream = SentEnvelopes;
    type Future = Ready<Result<tonic::Response<SentEnvelopes>, Status>>;

    fn call(&mut self, request: tonic::Request<Streaming<Box<Envelope>>>) -> Self::Future {
        let accepted =
            read_hello(request.metadata()).and_then(|hello| self.accept.accept(hello, &self.proof));
        ready(match accepted {
            Err(error) => {
                // A silo that leaves refuses everybody, which is part of each clean stop.
                let is_leaving = error.kind() == ErrorKind::Unreachable && !*self.accept.serving().borrow();
                match (!is_leaving).then(|| self.refusals.allow()).flatten() {
                    Some(others) => tracing::warn!(target: LINK, %error, others, "refused a peer"),
                    None => tracing::debug!(target: LINK, %error, "refused a peer"),
                }
                Err(status_from_error(&error))
            }
            Ok(accepted) => {
                let mut response = tonic::Response::new(SentEnvelopes(Paced::new(
                    accepted.run(Box::pin(ReceivedEnvelopes(request.into_inner()))),
                )));
                write_hello(&self.accept.hello(), response.metadata_mut());
                Ok(response)
            }
        })
    }
}

/// The messages of the dialling side.
struct ReceivedEnvelopes(Streaming<Box<Envelope>>);

impl Stream for ReceivedEnvelopes {
    type Item = Result<Inbound>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        poll_message(&mut self.0, cx)
    }
}

/// The messages that we send on an accepted stream.
struct SentEnvelopes(Paced<Outgoing>);

impl Stream for SentEnvelopes {
    type Item = Result<Box<Envelope>, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        Pin::new(&mut self.0).poll_next(cx).map(|next| next.map(Ok))
    }
}
