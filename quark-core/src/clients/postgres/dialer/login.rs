//! Logs in over an open stream, by a method that `require_auth` allows.
//!
//! tokio-postgres answers whatever the server asks for. So the stream looks at the server's first message, and fails before a
//! password is sent in a way that is not allowed.

use std::error::Error as _;
use std::future::{Ready, ready};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::{fmt, io};

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};
use tokio_postgres::config::{SslMode, SslNegotiation};
use tokio_postgres::error::SqlState;
use tokio_postgres::tls::{ChannelBinding, TlsConnect, TlsStream};
use tokio_postgres::{CancelToken, Config};

use crate::clients::postgres::connection::Connection;
use crate::clients::postgres::error::{Cause, PostgresError};
use crate::clients::progress::Progress;
use crate::types::error::shortened;

const METHODS: [&str; 7] = ["none", "password", "md5", "scram-sha-256", "gss", "sspi", "oauth"];
/// The type, the length and the method of a request for a login, and for SASL the beginning of its first mechanism.
const REQUEST_BYTES: usize = 10;

/// Why a connection could not be opened.
pub(super) enum Failure {
    /// A connection without TLS may work instead.
    OfThisWay(PostgresError),
    Final(PostgresError),
}

impl From<PostgresError> for Failure {
    fn from(error: PostgresError) -> Self {
        if error.is_about_tls() { Self::OfThisWay(error) } else { Self::Final(error) }
    }
}

impl From<Failure> for PostgresError {
    fn from(failure: Failure) -> Self {
        let (Failure::OfThisWay(error) | Failure::Final(error)) = failure;
        error
    }
}

/// The methods of login for which a server may ask.
#[derive(Clone)]
pub(super) struct Methods(Vec<&'static str>);

impl Methods {
    /// Reads the option `require_auth`, which lists either the allowed methods, or the forbidden ones with a `!` before each.
    pub(super) fn allowed_by(list: Option<&str>) -> Result<Self, String> {
        let Some(list) = list else { return Ok(Self(METHODS.into())) };
        let forbids = list.starts_with('!');
        let named: Vec<_> =
            list.split(',').map(|word| word.strip_prefix(if forbids { "!" } else { "" })).collect();
        if !named.iter().all(|name| name.is_some_and(|name| METHODS.contains(&name))) {
            let (list, methods) = (shortened(&list), METHODS.join(", "));
            return Err(format!(
                "require_auth={list} must list some of {methods}, all with a ! before them or none"
            ));
        }
        Ok(Self(METHODS.into_iter().filter(|method| named.contains(&Some(method)) != forbids).collect()))
    }
}

pub(super) struct Login {
    config: Config,
    demands: Demands,
}

impl Login {
    /// The error in `password` says why there is none.
    pub(super) fn new(mut config: Config, password: Result<Vec<u8>, String>, methods: Methods) -> Self {
        // With these, tokio-postgres asks for no TLS itself, and takes the stream as it comes from `Opened`.
        config.ssl_mode(SslMode::Require).ssl_negotiation(SslNegotiation::Direct);
        let lacks_password = password.map(|password| config.password(password)).err();
        Self { config, demands: Demands { methods, lacks_password } }
    }

    pub(super) async fn plain(&self, socket: impl Socket) -> Result<Connection, Failure> {
        self.over(Box::new(socket), None).await
    }

    pub(super) async fn encrypted(
        &self,
        socket: impl Socket,
        certificate_hash: Option<Vec<u8>>,
    ) -> Result<Connection, Failure> {
        self.over(Box::new(socket), certificate_hash).await
    }

    async fn over(
        &self,
        socket: Box<dyn Socket>,
        certificate_hash: Option<Vec<u8>>,
    ) -> Result<Connection, Failure> {
        let (socket, progress) = Progress::watch(socket);
        let unchecked = Some((self.demands.clone(), Vec::new()));
        let stream = Stream { socket: Box::new(socket), certificate_hash, unchecked };
        let error = match self.config.connect_raw(stream, Opened).await {
            Ok((client, socket)) => return Ok(Connection::new(client, socket, progress)),
            Err(error) => error,
        };
        let source = error.source().and_then(|source| source.downcast_ref::<io::Error>()?.get_ref());
        Err(match source.and_then(|source| source.downcast_ref()) {
            Some(Refused(problem)) => Failure::Final(PostgresError::new(Cause::Setup, problem)),
            // `pg_hba.conf` refuses this way. After a wrong password there is no other, which could only expose it.
            None if error.code() == Some(&SqlState::INVALID_AUTHORIZATION_SPECIFICATION) => {
                Failure::OfThisWay(error.into())
            }
            None => PostgresError::from(error).into(),
        })
    }
}

/// Returns the bytes that cancel the statement of a connection that [`Login`] has opened.
pub(super) async fn request_to_cancel(token: CancelToken) -> io::Result<Vec<u8>> {
    let ((socket, mut written), mut request) = (tokio::io::duplex(1024), Vec::new());
    let stream = Stream { socket: Box::new(socket), certificate_hash: None, unchecked: None };
    token.cancel_query_raw(stream, Opened).await.map_err(io::Error::other)?;
    written.read_to_end(&mut request).await.map(|_| request)
}

#[derive(Clone)]
struct Demands {
    methods: Methods,
    lacks_password: Option<String>,
}

impl Demands {
    /// Checks the beginning of the server's first message. `None` if it is too short to tell.
    fn check(&self, first: &[u8]) -> Option<Result<(), Refused>> {
        let method = match *first {
            [b'R', _, _, _, _, 0, 0, 0, 0, ..] => "none",
            [b'R', _, _, _, _, 0, 0, 0, 3, ..] => "password",
            [b'R', _, _, _, _, 0, 0, 0, 5, ..] => "md5",
            [b'R', _, _, _, _, 0, 0, 0, 7, ..] => "gss",
            [b'R', _, _, _, _, 0, 0, 0, 9, ..] => "sspi",
            [b'R', _, _, _, _, 0, 0, 0, 10, b'O', ..] => "oauth",
            [b'R', _, _, _, _, 0, 0, 0, 10, _, ..] => "scram-sha-256",
            _ if first.len() < REQUEST_BYTES => return None,
            // tokio-postgres ends the login with an error for every other message.
            _ => return Some(Ok(())),
        };
        let asks = format!("the server asks for a login by {method}");
        let problem = match (method, &self.lacks_password) {
            ("none", _) if self.methods.0.contains(&method) => return Some(Ok(())),
            ("none", _) => "the server asks for no login, which require_auth does not allow".to_owned(),
            _ if !self.methods.0.contains(&method) => format!("{asks}, which require_auth does not allow"),
            ("gss" | "sspi" | "oauth", _) => format!("{asks}, which Quark does not have"),
            (_, Some(why)) => format!("the server asks for a password; the URL has none, and {why}"),
            (_, None) => return Some(Ok(())),
        };
        Some(Err(Refused(problem)))
    }
}

#[derive(Debug)]
struct Refused(String);

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Refused {}

pub(super) trait Socket: AsyncRead + AsyncWrite + Unpin + Send + 'static {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Socket for S {}

/// Stands for a handshake that is over, or not needed.
struct Opened;

impl TlsConnect<Stream> for Opened {
    type Stream = Stream;
    type Error = io::Error;
    type Future = Ready<io::Result<Stream>>;

    fn connect(self, stream: Stream) -> Self::Future {
        ready(Ok(stream))
    }
}

struct Stream {
    socket: Box<dyn Socket>,
    certificate_hash: Option<Vec<u8>>,
    /// What has arrived of the first message, until it is checked.
    unchecked: Option<(Demands, Vec<u8>)>,
}

impl TlsStream for Stream {
    fn channel_binding(&self) -> ChannelBinding {
        self.certificate_hash.clone().map_or_else(ChannelBinding::none, ChannelBinding::tls_server_end_point)
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        std::task::ready!(Pin::new(&mut self.socket).poll_read(cx, buffer))?;
        if let Some((demands, first)) = &mut self.unchecked {
            first.extend(buffer.filled()[before..].iter().take(REQUEST_BYTES));
            if let Some(checked) = demands.check(first) {
                checked.map_err(io::Error::other)?;
                self.unchecked = None;
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt as _;

    use super::*;

    #[tokio::test]
    async fn no_password_is_sent_by_a_forbidden_method_even_if_the_request_comes_byte_by_byte() {
        for (allowed, request, said) in [
            (Some("scram-sha-256"), &b"R\0\0\0\x08\0\0\0\x03"[..], "by password, which require_auth"),
            (Some("!password,!md5"), b"R\0\0\0\x0c\0\0\0\x05salt", "by md5, which require_auth"),
            (Some("!none"), b"R\0\0\0\x08\0\0\0\0", "no login, which require_auth"),
            (None, b"R\0\0\0\x08\0\0\0\x07", "by gss, which Quark does not have"),
            (None, b"R\0\0\0\x15\0\0\0\x0aOAUTHBEARER\0\0", "by oauth, which Quark does not have"),
        ] {
            let (socket, mut server) = tokio::io::duplex(1);
            let server = tokio::spawn(async move {
                let length = server.read_u32().await.unwrap();
                server.read_exact(&mut vec![0; length as usize - 4]).await.unwrap();
                let _ = server.write_all(request).await;
                server.read_u8().await.ok()
            });
            let mut config = Config::new();
            config.user("ann");
            let login = Login::new(config, Ok(b"secret".into()), Methods::allowed_by(allowed).unwrap());
            let error = PostgresError::from(login.plain(socket).await.err().unwrap());
            assert!(error.to_string().contains(said), "{error}");
            assert_eq!(server.await.unwrap(), None);
        }
    }

    #[test]
    fn a_list_of_methods_must_be_known_and_of_one_kind() {
        for list in ["scram", "md5,!password", "!md5,password", "md5,"] {
            assert!(Methods::allowed_by(Some(list)).err().unwrap().contains("must list some of"), "{list}");
        }
    }
}
