//! The connection under HTTP/2: TCP with or without TLS, or a socket through the database. Remembers TLS errors, which HTTP/2 does not report.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use super::keep_alive::set_keepalive;
use super::{GrpcSettings, plaintext_permission};
use crate::process::sigpipe::NoSigpipe;
use crate::relay::RelaySocket;
use crate::tls::{self, HandshakeError, TlsStream};
use crate::types::endpoint::Endpoint;
use crate::types::error::{Error, ErrorKind};
use crate::types::names::SiloId;

/// A connection of any kind.
pub(super) struct GrpcSocket {
    stream: SocketStream,
    refusal: TlsRefusal,
    /// True if anything has been read.
    has_read: bool,
}

enum SocketStream {
    Plain(NoSigpipe),
    Tls(Box<TlsStream<NoSigpipe>>),
    Relayed(RelaySocket),
}

/// The TLS error with which the peer closed the connection, if any. HTTP/2 only reports that it was closed.
#[derive(Clone, Default)]
pub(super) struct TlsRefusal(Arc<OnceLock<Error>>);

impl TlsRefusal {
    /// The recorded error, or else `error`.
    pub(super) fn or(&self, to: &Endpoint, error: Error) -> Error {
        self.0.get().map_or(error, |refusal| with_endpoint(to, refusal))
    }
}

impl GrpcSocket {
    pub(super) fn plain(stream: NoSigpipe) -> Self {
        Self::new(SocketStream::Plain(stream))
    }

    pub(super) fn tls(stream: TlsStream<NoSigpipe>) -> Self {
        Self::new(SocketStream::Tls(Box::new(stream)))
    }

    pub(super) fn relayed(socket: RelaySocket) -> Self {
        Self::new(SocketStream::Relayed(socket))
    }

    fn new(stream: SocketStream) -> Self {
        Self { stream, refusal: TlsRefusal::default(), has_read: false }
    }

    pub(super) fn refusal(&self) -> TlsRefusal {
        self.refusal.clone()
    }

    fn stream(self: Pin<&mut Self>) -> Pin<&mut (dyn ByteStream + '_)> {
        match &mut self.get_mut().stream {
            SocketStream::Plain(stream) => Pin::new(stream),
            SocketStream::Tls(stream) => Pin::new(&mut **stream),
            SocketStream::Relayed(socket) => Pin::new(socket),
        }
    }
}

trait ByteStream: AsyncRead + AsyncWrite + Unpin {}
impl<S: AsyncRead + AsyncWrite + Unpin> ByteStream for S {}

/// The reason why a connection failed.
pub(super) enum ConnectError {
    /// No connection was established.
    Io(io::Error),
    /// The TLS handshake failed, for instance because another silo answered, or plaintext is not allowed.
    Handshake(HandshakeError),
}

/// Connects to a silo. With TLS, verifies its identity.
pub(super) async fn open(
    settings: &GrpcSettings,
    to: &Endpoint,
    silo: &SiloId,
) -> Result<GrpcSocket, ConnectError> {
    let addresses: Vec<_> =
        tokio::net::lookup_host((to.host(), to.port())).await.map_err(ConnectError::Io)?.collect();
    plaintext_permission::check_dial(settings, &addresses)
        .map_err(|error| ConnectError::Handshake(HandshakeError::Untrusted(error)))?;
    let stream = TcpStream::connect(&*addresses).await.map_err(ConnectError::Io)?;
    // A failure here only costs latency.
    let _ = stream.set_nodelay(true);
    set_keepalive(&stream, settings);
    let stream = NoSigpipe(stream);
    match &settings.tls {
        None => Ok(GrpcSocket::plain(stream)),
        Some(credentials) => {
            let stream = credentials.connect(stream, silo).await.map_err(ConnectError::Handshake)?;
            Ok(GrpcSocket::tls(stream))
        }
    }
}

impl ConnectError {
    /// Converts this into the error of a connection to `to`.
    pub(super) fn into_error(self, to: &Endpoint) -> Error {
        match self {
            Self::Io(error) => Error::new(ErrorKind::Unreachable, format!("{to}: {error}")),
            Self::Handshake(failed) => with_endpoint(to, &failed.into()),
        }
    }
}

fn with_endpoint(to: &Endpoint, error: &Error) -> Error {
    Error::new(error.kind(), format!("{to}: {}", error.message()))
}

impl AsyncRead for GrpcSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = ready!(self.as_mut().stream().poll_read(cx, buffer));
        if let Err(error) = &read
            && let Some(error) = tls::tls_error(error)
        {
            let _ = self.refusal.0.set(error);
        }
        let is_first = !std::mem::replace(&mut self.has_read, true);
        if is_first
            && matches!(self.stream, SocketStream::Plain(_))
            && tls::is_alert(&buffer.filled()[before..])
        {
            let error = Error::new(ErrorKind::Unauthenticated, "the peer speaks TLS, and none is set here");
            let _ = self.refusal.0.set(error);
        }
        Poll::Ready(read)
    }
}

impl AsyncWrite for GrpcSocket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.stream().poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.stream().poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        match &self.stream {
            SocketStream::Plain(stream) => stream.is_write_vectored(),
            SocketStream::Tls(stream) => stream.is_write_vectored(),
            SocketStream::Relayed(_) => false,
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream().poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream().poll_shutdown(cx)
    }
}
