//! Dials peers: one HTTP/2 connection with one stream on it. HTTP/3 shares the code that opens the stream.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use futures_util::Stream;
use futures_util::future::BoxFuture;
use http::header::{HeaderValue, USER_AGENT};
use http::uri::PathAndQuery;
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tonic::Streaming;
use tonic::body::Body;
use tonic::client::GrpcService;

use super::burst_pacing::Paced;
use super::envelope_codec::EnvelopeCodec;
use super::headers_and_status::{PROTOCOL, append_sources, error_from_status, read_hello, write_hello};
use super::incoming_size_limit::LimitedBody;
use super::keep_alive::PingTimer;
use super::settings::FRAME_BYTES;
use super::tcp_socket::{self, GrpcSocket};
use super::{GrpcSettings, PATH};
use crate::transport::carrier::{Hello, Inbound, Incoming};
use crate::transport::link::Outgoing;
use crate::types::endpoint::Endpoint;
use crate::types::envelope::Envelope;
use crate::types::error::{Error, ErrorKind, Result};

/// Connects to `to` and opens the stream.
pub(super) async fn dial(
    settings: GrpcSettings,
    to: Endpoint,
    hello: Hello,
    outgoing: Outgoing,
) -> Result<Incoming> {
    let socket =
        tcp_socket::open(&settings, &to, outgoing.peer()).await.map_err(|failed| failed.into_error(&to))?;
    let refusal = socket.refusal();
    let grpc = start_http2(&settings, &to, socket).await?;
    open(grpc, &settings, to.clone(), &hello, outgoing, move |error| refusal.or(&to, error)).await
}

/// Opens the stream on a connection. If that fails, `explain` may replace the error with a more precise one.
pub(super) async fn open<T>(
    grpc: tonic::client::Grpc<T>,
    settings: &GrpcSettings,
    to: Endpoint,
    hello: &Hello,
    outgoing: impl Stream<Item = Box<Envelope>> + Send + Unpin + 'static,
    explain: impl FnOnce(Error) -> Error + Send + 'static,
) -> Result<Incoming>
where
    T: GrpcService<Body, Future: Send> + Send + 'static,
    T::ResponseBody: http_body::Body<Error: Into<BoxError>> + Send + 'static,
    T::Error: std::fmt::Display,
{
    let mut grpc = grpc.max_decoding_message_size(settings.max_message);
    grpc.ready().await.map_err(|error| Error::new(ErrorKind::Unreachable, format!("{to}: {error}")))?;
    let mut request = tonic::Request::new(Paced::new(outgoing));
    write_hello(hello, request.metadata_mut());
    let opening = async move {
        let response = grpc.streaming(request, PathAndQuery::from_static(PATH), EnvelopeCodec).await;
        let response =
            response.map_err(|status| explain(error_from_status(&status, ErrorKind::Unreachable)))?;
        let hello = read_hello(response.metadata())?;
        Ok((hello, response.into_inner()))
    };
    Ok(Box::pin(ClientStream::Opening(Box::pin(opening))))
}

pub(super) type BoxError = Box<dyn std::error::Error + Send + Sync>;

pub(super) fn unreachable(to: &Endpoint, error: &dyn std::error::Error) -> Error {
    let mut message = format!("{to}: {error}");
    append_sources(&mut message, error.source());
    Error::new(ErrorKind::Unreachable, message)
}

/// The incoming half: first the response headers, then the messages.
enum ClientStream {
    Opening(BoxFuture<'static, Result<(Option<Hello>, Messages)>>),
    Open(Messages),
}

type Messages = Streaming<Box<Envelope>>;

impl Stream for ClientStream {
    type Item = Result<Inbound>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        match &mut *self {
            Self::Opening(opening) => match ready!(opening.as_mut().poll(cx)) {
                Ok((hello, messages)) => {
                    *self = Self::Open(messages);
                    Poll::Ready(Some(Ok(Inbound::Hello(hello))))
                }
                Err(error) => Poll::Ready(Some(Err(error))),
            },
            Self::Open(messages) => poll_message(messages, cx),
        }
    }
}

/// Polls for the next message. Used for dialled and accepted streams.
pub(super) fn poll_message(
    messages: &mut Streaming<Box<Envelope>>,
    cx: &mut Context<'_>,
) -> Poll<Option<Result<Inbound>>> {
    Pin::new(messages).poll_next(cx).map(|next| {
        next.map(|message| match message {
            Ok(envelope) => Ok(Inbound::Envelope(envelope)),
            Err(status) => Err(error_from_status(&status, ErrorKind::ConnectionLost)),
        })
    })
}

/// Sends requests on a connection, which closes when the channel is dropped and the last request has ended.
pub(super) struct Channel {
    requests: SendRequest<Body>,
    is_announced: Arc<AtomicBool>,
    max_message: usize,
}

/// Starts HTTP/2 on a connection.
///
/// # Errors
/// `UNREACHABLE`.
pub(super) async fn start_http2(
    settings: &GrpcSettings,
    to: &Endpoint,
    socket: GrpcSocket,
) -> Result<tonic::client::Grpc<Channel>> {
    let origin = format!("http://{to}").parse().map_err(|error| unreachable(to, &error))?;
    let is_announced = Arc::<AtomicBool>::default();
    let (requests, connection) = Builder::new(TokioExecutor::new())
        .initial_stream_window_size(settings.window())
        .initial_connection_window_size(settings.connection_window)
        .max_frame_size(FRAME_BYTES)
        .timer(PingTimer(is_announced.clone()))
        .keep_alive_interval(settings.probe_interval)
        .keep_alive_timeout(settings.probe_timeout)
        .keep_alive_while_idle(true)
        .handshake(TokioIo::new(socket))
        .await
        .map_err(|error| unreachable(to, &error))?;
    // Errors of the connection are reported by its requests.
    tokio::spawn(async { drop(connection.await) });
    let channel = Channel { requests, is_announced, max_message: settings.max_message };
    Ok(tonic::client::Grpc::with_origin(channel, origin))
}

impl tower_service::Service<http::Request<Body>> for Channel {
    type Response = http::Response<Body>;
    type Error = hyper::Error;
    type Future = BoxFuture<'static, hyper::Result<Self::Response>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<hyper::Result<()>> {
        self.requests.poll_ready(cx)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let agent = HeaderValue::from_static(concat!("quark/", env!("CARGO_PKG_VERSION")));
        request.headers_mut().insert(USER_AGENT, agent);
        let (is_announced, max_message) = (self.is_announced.clone(), self.max_message);
        let response = self.requests.send_request(request);
        Box::pin(async move {
            let response = response.await?;
            if response.headers().contains_key(PROTOCOL) {
                is_announced.store(true, Ordering::Relaxed);
                return Ok(response.map(Body::new));
            }
            Ok(response.map(|body| Body::new(LimitedBody::new(body, max_message))))
        })
    }
}
