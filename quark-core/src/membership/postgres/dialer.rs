//! Opens a connection to one server, as libpq would: socket, TLS and login.

use std::io;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio_postgres::Config;
use tokio_postgres::config::{ChannelBinding, SslMode, SslNegotiation};
use tokio_postgres::tls::{self, NoTls, TlsConnect};

use super::connection::Connection;
use super::error::{Cause, PostgresError};
use crate::membership::url::postgres::Server;
use crate::membership::{PostgresCredentials, PostgresUrl};
use crate::process::sigpipe::NoSigpipe;
use crate::tls::{PostgresTls, PostgresTlsStream, Trust};

/// Below the time after which load balancers forget an idle connection.
const KEEPALIVE: Duration = Duration::from_secs(60);

pub(super) struct Dialer {
    /// With the defaults of the environment.
    url: PostgresUrl,
    credentials: Option<PostgresCredentials>,
}

impl Dialer {
    /// # Errors
    /// A message if the variables or the files with certificates cannot be used.
    pub(super) fn new(url: PostgresUrl, credentials: Option<PostgresCredentials>) -> Result<Self, String> {
        let dialer = Self { url: url.with_defaults(|name| std::env::var(name).ok())?, credentials };
        dialer.tls().map(|_| dialer)
    }

    pub(super) fn url(&self) -> &PostgresUrl {
        &self.url
    }

    fn mode(&self) -> &str {
        let is_system = self.url.get("sslrootcert") == Some("system");
        self.url.get("sslmode").unwrap_or(if is_system { "verify-full" } else { "prefer" })
    }

    /// Reads the files each time, because certificates are replaced.
    fn tls(&self) -> Result<PostgresTls, String> {
        let mode = self.mode();
        let file = |option, usual| {
            let given = self.url.get(option).map(PathBuf::from);
            given.or_else(|| home_file(usual)).filter(|_| mode != "disable")
        };
        let authorities = file("sslrootcert", ".postgresql/root.crt");
        let trust = match (authorities.as_deref(), mode) {
            (Some(file), _) if file != Path::new("system") => Trust::File(file),
            (_, "verify-full") => Trust::System,
            (Some(_), _) => return Err("sslrootcert=system needs sslmode=verify-full".to_owned()),
            (None, "verify-ca") => {
                return Err("sslmode=verify-ca needs sslrootcert=, a file with the authorities".to_owned());
            }
            (None, _) => Trust::Anybody,
        };
        let (certificate, key) =
            (file("sslcert", ".postgresql/postgresql.crt"), file("sslkey", ".postgresql/postgresql.key"));
        if certificate.is_some() && key.is_none() {
            return Err("sslcert= needs sslkey=".to_owned());
        }
        PostgresTls::new(&trust, mode == "verify-full", certificate.as_deref().zip(key.as_deref()))
    }

    pub(super) async fn dial(&self, server: &Server) -> Result<Connection, PostgresError> {
        let mut config = self.config(server).await?;
        let tls = self.tls().map_err(|problem| PostgresError::new(Cause::Setup, problem))?;
        if server.host.starts_with('/') {
            let socket = UnixStream::connect(server.to_string()).await.map_err(unreachable)?;
            let (client, socket) = config.ssl_mode(SslMode::Disable).connect_raw(socket, NoTls).await?;
            return Ok(Connection::new(client, socket));
        }
        let mode = match self.mode() {
            "disable" => SslMode::Disable,
            "allow" | "prefer" => SslMode::Prefer,
            _ => SslMode::Require,
        };
        match over_tcp(server, config.ssl_mode(mode), &tls).await {
            Err(error) if mode == SslMode::Prefer && error.is_about_tls() => {
                over_tcp(server, config.ssl_mode(SslMode::Disable), &tls).await.or(Err(error))
            }
            opened => opened,
        }
    }

    async fn config(&self, server: &Server) -> Result<Config, PostgresError> {
        let (url, mut config) = (&self.url, Config::new());
        let (mut user, mut password) =
            (url.get("user").map(str::to_owned), url.get("password").map(str::to_owned));
        if let Some(credentials) = &self.credentials {
            let login = credentials.request().await.map_err(|error| {
                PostgresError::new(Cause::Outage, format!("postgres_credentials: {}", error.message()))
            })?;
            (user, password) = (login.user.or(user), Some(login.password));
        }
        let database = url.get("dbname").or(user.as_deref());
        let password = password.or_else(|| {
            let file = url.get("passfile").map(PathBuf::from).or_else(|| home_file(".pgpass"))?;
            let host = if server.host.starts_with('/') { "localhost" } else { &server.host };
            password_in(
                &std::fs::read_to_string(file).ok()?,
                [host, &server.port.to_string(), database?, user.as_deref()?],
            )
        });
        database.map(|database| config.dbname(database));
        user.as_ref().map(|user| config.user(user));
        password.map(|password| config.password(password));
        url.get("options").map(|options| config.options(options));
        config.application_name(url.get("application_name").unwrap_or("quark"));
        config.channel_binding(match url.get("channel_binding") {
            Some("require") => ChannelBinding::Require,
            Some("disable") => ChannelBinding::Disable,
            _ => ChannelBinding::Prefer,
        });
        if url.get("sslnegotiation") == Some("direct") {
            config.ssl_negotiation(SslNegotiation::Direct);
        }
        Ok(config)
    }
}

fn home_file(name: &str) -> Option<PathBuf> {
    std::env::home_dir().map(|home| home.join(name)).filter(|file| file.is_file())
}

/// Searches the lines `host:port:database:user:password` of a password file.
fn password_in(file: &str, wanted: [&str; 4]) -> Option<String> {
    file.lines().find_map(|line| {
        let (mut fields, mut chars) = (vec![String::new()], line.chars());
        while let Some(c) = chars.next() {
            match c {
                ':' => fields.push(String::new()),
                '\\' => fields.last_mut()?.extend(chars.next()),
                c => fields.last_mut()?.push(c),
            }
        }
        let matches = fields.iter().zip(wanted).all(|(field, wanted)| field == "*" || field == wanted);
        fields.into_iter().nth(4).filter(|_| matches)
    })
}

async fn over_tcp(server: &Server, config: &Config, tls: &PostgresTls) -> Result<Connection, PostgresError> {
    let address = (server.address.as_deref().unwrap_or(&server.host), server.port);
    let stream = TcpStream::connect(address).await.map_err(unreachable)?;
    stream.set_nodelay(true).map_err(unreachable)?;
    SockRef::from(&stream)
        .set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE))
        .map_err(unreachable)?;
    let handshake = Handshake { tls: tls.clone(), host: server.host.clone() };
    let (client, socket) = config.connect_raw(NoSigpipe(stream), handshake).await?;
    Ok(Connection::new(client, socket))
}

fn unreachable(error: io::Error) -> PostgresError {
    PostgresError::new(Cause::Outage, format!("cannot be reached: {error}"))
}

struct Handshake {
    tls: PostgresTls,
    host: String,
}

impl TlsConnect<NoSigpipe> for Handshake {
    type Stream = Encrypted;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Encrypted>>;

    fn connect(self, socket: NoSigpipe) -> Self::Future {
        Box::pin(async move {
            let (stream, certificate_hash) = self.tls.connect(&self.host, socket).await?;
            Ok(Encrypted { stream, certificate_hash })
        })
    }
}

struct Encrypted {
    stream: PostgresTlsStream<NoSigpipe>,
    certificate_hash: Option<Vec<u8>>,
}

impl tls::TlsStream for Encrypted {
    fn channel_binding(&self) -> tls::ChannelBinding {
        self.certificate_hash
            .clone()
            .map_or_else(tls::ChannelBinding::none, tls::ChannelBinding::tls_server_end_point)
    }
}

impl AsyncRead for Encrypted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Encrypted {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_matching_line_of_a_password_file_counts() {
        let file = "# db:1:shop:ann:no\ndb:1:shop\ndb:2:*:*:other\n*:1:shop:ann:a\\:b\\\\c\n*:*:*:*:last";
        assert_eq!(password_in(file, ["db", "1", "shop", "ann"]).as_deref(), Some("a:b\\c"));
        assert_eq!(password_in(file, ["db", "1", "shop", "bob"]).as_deref(), Some("last"));
    }
}
