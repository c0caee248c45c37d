//! Opens a connection to one server, as libpq would: socket, TLS and login.
//!
//! Files are read for each connection, because certificates and passwords are replaced.

mod cancellation;
mod login;
mod password_file;
mod tls_options;

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::Duration;

use nix::unistd::{Uid, User};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UnixStream, lookup_host};
use tokio_postgres::Config;
use tokio_postgres::config::ChannelBinding;

use self::cancellation::canceller;
pub(super) use self::cancellation::leads_to;
use self::login::{Failure, Login, Methods};
use super::connection::Connection;
use super::error::{Cause, PostgresError};
use crate::clients::postgres::tls::PostgresTls;
use crate::clients::progress::limit_unsent;
use crate::clients::url::postgres::Server;
use crate::clients::{PostgresCredentials, PostgresUrl};
use crate::process::sigpipe::NoSigpipe;
use crate::telemetry::MEMBERSHIP;

/// Below the time after which load balancers forget an idle connection.
const KEEPALIVE: Duration = Duration::from_secs(60);
/// The message that asks a server whether it has TLS.
const TLS_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xD2, 0x16, 0x2F];

pub(super) struct Dialer {
    /// With the defaults of the environment.
    url: PostgresUrl,
    home: Option<PathBuf>,
    credentials: Option<PostgresCredentials>,
    methods: Methods,
    /// The address at which the primary was found last.
    preferred: Mutex<Option<Server>>,
    /// The warnings about files that were logged.
    warned: Mutex<BTreeSet<String>>,
}

impl Dialer {
    /// # Errors
    /// A message if the options, the variables or the files with certificates cannot be used.
    pub(super) fn new(url: PostgresUrl, credentials: Option<PostgresCredentials>) -> Result<Self, String> {
        let home = std::env::home_dir();
        let url = url.with_defaults(|name| std::env::var(name).ok(), home.as_deref())?;
        let methods = Methods::allowed_by(url.get("require_auth"))?;
        let (preferred, warned) = Default::default();
        let dialer = Self { url, home, credentials, methods, preferred, warned };
        dialer.tls("").map(|_| dialer)
    }

    pub(super) fn url(&self) -> &PostgresUrl {
        &self.url
    }

    /// Returns the server once for each of its addresses.
    pub(super) async fn resolve(&self, server: &Server) -> Result<Vec<Server>, PostgresError> {
        if server.is_socket() {
            return Ok(vec![server.clone()]);
        }
        let mut found = Vec::new();
        for address in lookup_host(address_of(server)).await.map_err(unreachable)? {
            let address = match address {
                SocketAddr::V6(address) if address.scope_id() != 0 => {
                    format!("{}%{}", address.ip(), address.scope_id())
                }
                address => address.ip().to_string(),
            };
            let server = Server { address: Some(address), ..server.clone() };
            if !found.contains(&server) {
                found.push(server);
            }
        }
        let preferred = self.preferred.lock().expect("no panic while locked");
        found.sort_by_key(|server| Some(server) != preferred.as_ref());
        if found.is_empty() {
            Err(unreachable(io::Error::other("its name has no address")))
        } else {
            Ok(found)
        }
    }

    /// Puts this address first from now on, so that no connection waits for a silent one before it.
    pub(super) fn prefer(&self, server: Server) {
        *self.preferred.lock().expect("no panic while locked") = Some(server);
    }

    pub(super) async fn dial(&self, server: &Server) -> Result<Connection, PostgresError> {
        let login = self.login(server).await?;
        if server.is_socket() {
            return Ok(self.over_socket(server, &login).await?);
        }
        let mode = self.url.get("sslmode");
        let first = match self.over_tcp(server, &login, mode != Some("disable")).await {
            Err(Failure::OfThisWay(error)) if matches!(mode, Some("allow" | "prefer")) => error,
            opened => return Ok(opened?),
        };
        match self.over_tcp(server, &login, false).await.map_err(PostgresError::from) {
            Ok(connection) => {
                tracing::warn!(target: MEMBERSHIP, %server, error = %first,
                    "the connection to PostgreSQL is not encrypted, because the one with TLS has failed; \
                     sslmode=require forbids this, and sslmode=disable asks for it");
                Ok(connection)
            }
            Err(second) if second.to_string() == first.to_string() => Err(first),
            Err(second) => {
                Err(PostgresError::new(second.cause(), format!("{first}; and without TLS: {second}")))
            }
        }
    }

    async fn over_socket(&self, server: &Server, login: &Login) -> Result<Connection, Failure> {
        let socket = UnixStream::connect(server.to_string()).await.map_err(unreachable)?;
        if let Some(wanted) = self.url.get("requirepeer") {
            let found = name_of(socket.peer_cred().map_err(unreachable)?.uid().into())?;
            if found != wanted {
                return Err(setup(format!("the server runs as {found:?}, and requirepeer={wanted:?}")).into());
            }
        }
        self.check_plain_text()?;
        Ok(login.plain(socket).await?.cancelled_by(canceller(server, None)))
    }

    async fn over_tcp(&self, server: &Server, login: &Login, wants_tls: bool) -> Result<Connection, Failure> {
        let socket = TcpStream::connect(address_of(server)).await.map_err(unreachable)?;
        socket.set_nodelay(true).map_err(unreachable)?;
        limit_unsent(&socket).map_err(unreachable)?;
        let keepalive = TcpKeepalive::new().with_time(KEEPALIVE);
        SockRef::from(&socket).set_tcp_keepalive(&keepalive).map_err(unreachable)?;
        let mut socket = NoSigpipe(socket);
        if !wants_tls {
            self.check_plain_text()?;
            return Ok(login.plain(socket).await?.cancelled_by(canceller(server, None)));
        }
        if self.url.get("sslnegotiation") == Some("direct") || has_tls(&mut socket).await? {
            let tls = self.tls(&server.host).map_err(setup)?;
            let handshake = tls.clone().connect(socket).await;
            let (stream, certificate_hash) = handshake.map_err(|error| PostgresError::of_socket(&error))?;
            let connection = login.encrypted(stream, certificate_hash).await?;
            return Ok(connection.cancelled_by(canceller(server, Some(tls))));
        }
        match self.url.get("sslmode").unwrap_or_default() {
            "allow" | "prefer" => self.check_plain_text()?,
            mode => return Err(setup(format!("the server does not support TLS, and sslmode={mode}")).into()),
        }
        if socket.0.peer_addr().is_ok_and(|address| !address.ip().is_loopback()) {
            tracing::info!(target: MEMBERSHIP, %server, "the connection to PostgreSQL is not encrypted: the server has no TLS");
        }
        // There is no other way left to try.
        let connection = login.plain(socket).await.map_err(|failure| Failure::Final(failure.into()))?;
        Ok(connection.cancelled_by(canceller(server, None)))
    }

    fn check_plain_text(&self) -> Result<(), PostgresError> {
        match self.url.get("sslcertmode") {
            Some("require") => Err(setup("the connection has no TLS, and sslcertmode=require".to_owned())),
            _ => Ok(()),
        }
    }

    fn tls(&self, host: &str) -> Result<PostgresTls, String> {
        let options = tls_options::of(&self.url, self.home.as_deref(), |warning| self.warn_once(warning))?;
        PostgresTls::new(&options, host)
    }

    async fn login(&self, server: &Server) -> Result<Login, PostgresError> {
        let url = &self.url;
        let (mut user, mut password) =
            (url.get("user").map(str::to_owned), url.get("password").map(Vec::from));
        if let Some(credentials) = &self.credentials {
            let login = credentials.request().await.map_err(|error| {
                PostgresError::new(Cause::Outage, format!("postgres_credentials: {}", error.message()))
            })?;
            (user, password) = (login.user.or(user), Some(login.password.into()));
        }
        let user = user.map_or_else(|| name_of(Uid::effective()), Ok)?;
        let database = url.get("dbname").unwrap_or(&user);
        let password = password.map_or_else(|| self.password_from_file(server, database, &user), Ok);

        let mut config = Config::new();
        config.user(&user).dbname(database).application_name(url.get("application_name").unwrap_or("quark"));
        url.get("options").map(|options| config.options(options));
        config.channel_binding(match url.get("channel_binding") {
            Some("require") => ChannelBinding::Require,
            Some("disable") => ChannelBinding::Disable,
            _ => ChannelBinding::Prefer,
        });
        Ok(Login::new(config, password, self.methods.clone()))
    }

    /// # Errors
    /// Why the file gives none, which matters only if the server asks for a password.
    fn password_from_file(&self, server: &Server, database: &str, user: &str) -> Result<Vec<u8>, String> {
        let usual = || Some(self.home.as_ref()?.join(".pgpass"));
        let path =
            self.url.get("passfile").map(PathBuf::from).or_else(usual).ok_or("there is no password file")?;
        let named = |problem: &str| format!("the password file {} {problem}", path.display());
        let file = password_file::read(&path).map_err(|problem| named(&problem));
        let file = file.inspect_err(|problem| self.warn_once(problem.clone()))?;
        let file = file.ok_or_else(|| named("does not exist"))?;
        if password_file::is_exposed(&path) {
            self.warn_once(named("is open to others, so psql ignores it; `chmod 600` mends that"));
        }
        password_file::find(&file, server, database, user).ok_or_else(|| {
            named(&format!("has no line for {}:{}:{database}:{user}", server.host, server.port))
        })
    }

    fn warn_once(&self, warning: String) {
        if self.warned.lock().expect("no panic while locked").insert(warning.clone()) {
            tracing::warn!(target: MEMBERSHIP, "PostgreSQL: {warning}");
        }
    }
}

/// Asks the server. Reads no more than its one byte, so that nothing from before the handshake can pass for encrypted.
async fn has_tls(socket: &mut NoSigpipe) -> Result<bool, PostgresError> {
    let lost = |error| PostgresError::of_socket(&error);
    socket.write_all(&TLS_REQUEST).await.map_err(lost)?;
    match socket.read_u8().await.map_err(lost)? {
        b'S' => Ok(true),
        b'N' => Ok(false),
        // Its text is not shown, because nothing proves yet who sends it.
        b'E' => Err(PostgresError::new(
            Cause::Outage,
            "answers a new connection with an error; see the server's log",
        )),
        _ => Err(PostgresError::new(Cause::Outage, "gives an unknown answer; is this a PostgreSQL?")),
    }
}

fn address_of(server: &Server) -> (&str, u16) {
    (server.address.as_deref().unwrap_or(&server.host), server.port)
}

fn name_of(user: Uid) -> Result<String, PostgresError> {
    let found = User::from_uid(user).ok().flatten();
    found.map(|user| user.name).ok_or_else(|| setup(format!("the system has no name for the user {user}")))
}

fn setup(problem: String) -> PostgresError {
    PostgresError::new(Cause::Setup, problem)
}

fn unreachable(error: io::Error) -> PostgresError {
    PostgresError::new(Cause::Outage, format!("cannot be reached: {error}"))
}
