//! A connection to a single server.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ::redis::aio::{ConnectionLike, MultiplexedConnection, PubSub};
use ::redis::{AsyncConnectionConfig, Cmd, Pipeline, RedisConnectionInfo, RedisFuture, RedisResult, Value};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::super::store_error::{StoreError, StoreResult};
use super::RESPONSE_TIMEOUT;
use super::replies::Exchange;
use crate::clients::RedisUrl;
use crate::clients::progress::{Progress, limit_unsent};
use crate::clients::redis::tls::HostnameConnector;
use crate::clients::url::redis::{Login, RedisForm};
use crate::process::sigpipe::NoSigpipe;
use crate::types::endpoint::Endpoint;
use crate::types::error::{Error, Result};

/// Timeout for reading a server's reason for closing connections.
const GREETING_TIMEOUT: Duration = Duration::from_millis(500);

/// Opens connections. Contains the TLS configuration that all servers of a URL share.
pub(super) struct RedisDialer {
    tls: Option<HostnameConnector>,
    /// The first host name in the URL of a cluster. Managed clusters announce their nodes by address, and give all of them
    /// a certificate for that name.
    cluster_name: Option<String>,
}

/// A connection for commands. Cheap to clone. It is closed when the last clone is dropped, even if responses are
/// pending.
#[derive(Clone)]
pub(crate) struct ServerConnection {
    requests: MultiplexedConnection,
    progress: Progress,
    _driver: Arc<JoinSet<()>>,
}

impl ServerConnection {
    /// Sends the commands, and returns the responses if these are theirs.
    pub(super) async fn exchange(&self, exchange: &Exchange) -> RedisResult<Vec<Value>> {
        let pipeline = exchange.pipeline();
        let mut requests = self.requests.clone();
        exchange
            .own(answered(&self.progress, requests.req_packed_commands(pipeline, 0, pipeline.len())).await?)
    }
}

async fn answered<T>(progress: &Progress, answer: RedisFuture<'_, T>) -> RedisResult<T> {
    let answer = progress.unless_silent(RESPONSE_TIMEOUT, answer).await;
    answer.unwrap_or_else(|| Err(io::Error::from(io::ErrorKind::TimedOut).into()))
}

impl ConnectionLike for ServerConnection {
    fn req_packed_command<'a>(&'a mut self, command: &'a Cmd) -> RedisFuture<'a, Value> {
        Box::pin(answered(&self.progress, self.requests.req_packed_command(command)))
    }

    fn req_packed_commands<'a>(
        &'a mut self,
        pipeline: &'a Pipeline,
        offset: usize,
        count: usize,
    ) -> RedisFuture<'a, Vec<Value>> {
        Box::pin(answered(&self.progress, self.requests.req_packed_commands(pipeline, offset, count)))
    }

    fn get_db(&self) -> i64 {
        self.requests.get_db()
    }
}

trait RedisStream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> RedisStream for T {}

impl RedisDialer {
    /// `argument` is the name of the setting with the URL, for error messages.
    pub(super) fn new(argument: &str, url: &RedisUrl) -> Result<Self> {
        let tls =
            url.tls.then(|| HostnameConnector::new(url.ca.as_deref(), url.certificate.as_ref())).transpose();
        let tls = tls.map_err(|problem| Error::invalid(argument, url.to_string(), &problem))?;
        let name = url.hosts.iter().map(Endpoint::host).find(|host| !is_address(host));
        let cluster_name = name.filter(|_| url.form == RedisForm::Cluster).map(str::to_owned);
        Ok(Self { tls, cluster_name })
    }

    /// Connects, with TLS if configured. Sends no command.
    async fn open_stream(&self, server: &Endpoint) -> io::Result<Box<dyn RedisStream>> {
        let Some(tls) = &self.tls else { return Ok(Box::new(open_tcp(server).await?)) };
        let stream = match (tls.connect(server.host(), open_tcp(server).await?).await, &self.cluster_name) {
            (Err(error), Some(name))
                if error.kind() == io::ErrorKind::InvalidData && is_address(server.host()) =>
            {
                tls.connect(name, open_tcp(server).await?).await.map_err(|_| error)?
            }
            (opened, _) => opened?,
        };
        Ok(Box::new(stream))
    }

    /// Connects, authenticates and selects the database.
    pub(super) async fn connect(
        &self,
        server: &Endpoint,
        login: Option<&Login>,
        database: u32,
        limit: Duration,
    ) -> StoreResult<ServerConnection> {
        let opening = async {
            let config = AsyncConnectionConfig::new().set_response_timeout(None);
            let (stream, progress) = Progress::watch(self.open_stream(server).await?);
            let info = RedisConnectionInfo::default().set_skip_set_lib_name();
            let (requests, work) = MultiplexedConnection::new_with_config(&info, stream, config).await?;
            let mut driver = JoinSet::new();
            driver.spawn(work);
            let mut connection = ServerConnection { requests, progress, _driver: Arc::new(driver) };
            // Sent here and not by the crate `redis`, which reports any error during login as a wrong password.
            let mut setup = ::redis::pipe();
            if let Some(login) = login {
                setup.cmd("AUTH").arg(&login.user).arg(&login.password).ignore();
            }
            if database != 0 {
                setup.cmd("SELECT").arg(database).ignore();
            }
            // A server accepts connections even if it is loading data, requires a password, or has too many clients.
            // `PING` detects that.
            setup.cmd("PING").ignore();
            setup.query_async::<()>(&mut connection).await?;
            Ok(connection)
        };
        let opened =
            tokio::time::timeout(limit, opening).await.unwrap_or_else(|_| Err(StoreError::timed_out()));
        match opened {
            Err(error) if error.is_disconnect() => Err(self.disconnect_reason(server).await),
            other => other,
        }
    }

    /// Connects for subscriptions.
    pub(super) async fn connect_pubsub(
        &self,
        server: &Endpoint,
        login: Option<&Login>,
    ) -> StoreResult<PubSub> {
        let mut info = RedisConnectionInfo::default().set_skip_set_lib_name();
        if let Some(login) = login {
            info = info.set_password(&login.password);
            if let Some(user) = &login.user {
                info = info.set_username(user);
            }
        }
        Ok(PubSub::new(&info, self.open_stream(server).await?).await?)
    }

    /// Returns the reason why a server closes new connections. A server with too many clients sends an error before any
    /// command. The crate `redis` does not read it, so this opens another connection to do so.
    async fn disconnect_reason(&self, server: &Endpoint) -> StoreError {
        if self.tls.is_some() {
            return StoreError::with_message(
                "the server closed the connection; does it require a client certificate (?cert= and key=), or have too many \
                 clients?"
                    .to_owned(),
                false,
            );
        }
        let message = tokio::time::timeout(GREETING_TIMEOUT, read_greeting(server)).await.ok().flatten();
        let message =
            message.unwrap_or_else(|| "the server closed the connection; does it require TLS?".to_owned());
        StoreError::with_message(message, false)
    }
}

async fn open_tcp(server: &Endpoint) -> io::Result<NoSigpipe> {
    let tcp = TcpStream::connect((server.host(), server.port())).await?;
    tcp.set_nodelay(true)?;
    limit_unsent(&tcp)?;
    // Discards unsent commands when the connection is dropped. Otherwise the system would deliver them after an outage,
    // later than commands of the next connection.
    tcp.set_zero_linger()?;
    Ok(NoSigpipe(tcp))
}

fn is_address(host: &str) -> bool {
    host.parse::<IpAddr>().is_ok()
}

/// Connects and reads the error that a server sends before any command.
async fn read_greeting(server: &Endpoint) -> Option<String> {
    let stream = TcpStream::connect((server.host(), server.port())).await.ok()?;
    stream.readable().await.ok()?;
    let mut buffer = [0; 256];
    let length = stream.try_read(&mut buffer).ok()?;
    let line = std::str::from_utf8(&buffer[..length]).ok()?.lines().next()?;
    line.strip_prefix('-').map(str::to_owned)
}
