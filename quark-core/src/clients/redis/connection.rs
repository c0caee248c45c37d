//! Connections to Redis: to a single server, to the primary found by sentinels, or to all nodes of a cluster.
//!
//! A connection to a single server does not recover from errors. After a [`StoreError`] the caller reconnects, which
//! starts at the sentinels or the seeds of the cluster again.

mod cluster;
mod cluster_slots;
#[cfg(any(test, quark_fuzzing))]
pub(crate) mod fuzzing;
mod replies;
mod scans_and_bulk_reads;
mod seed_servers;
mod sentinel;
mod single_server;

use std::sync::Arc;
use std::time::Duration;

use ::redis::aio::{ConnectionLike, PubSub};
use ::redis::{Cmd, Pipeline, RedisFuture, Value};

use self::cluster::ClusterConnection;
use self::replies::Exchange;
pub(super) use self::replies::Reply;
pub(crate) use self::scans_and_bulk_reads::ScanCursor;
use self::seed_servers::SeedServers;
pub(super) use self::sentinel::PrimaryWatch;
use self::single_server::{RedisDialer, ServerConnection};
use super::store_error::{StoreError, StoreResult};
use super::strict_answers::unexpected;
use crate::clients::url::redis::{Login, RedisForm};
use crate::clients::{RedisCredentials, RedisUrl};
use crate::types::error::{Error, Result};

/// Timeout for connecting, and for a command whose connection carries nothing. The default of the crate `redis`, 500 ms,
/// would mistake short delays for an outage.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for one of several sentinels or nodes, after which that server is skipped.
const NODE_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct Connector(Arc<ConnectionSettings>);

/// The parts of a connector that its connections share.
struct ConnectionSettings {
    url: RedisUrl,
    credentials: Option<RedisCredentials>,
    dialer: RedisDialer,
    seeds: SeedServers,
}

impl Connector {
    /// `argument` is the name of the setting with the URL, for error messages.
    pub(crate) fn new(argument: &str, url: RedisUrl, credentials: Option<RedisCredentials>) -> Result<Self> {
        let dialer = RedisDialer::new(argument, &url)?;
        let seeds = SeedServers::new(url.hosts.clone());
        Ok(Self(Arc::new(ConnectionSettings { url, credentials, dialer, seeds })))
    }

    pub(crate) fn url(&self) -> &RedisUrl {
        &self.0.url
    }

    /// Connects for commands. In a cluster, `TIME` is sent to the node that holds the key `home`.
    pub(crate) async fn connect(&self, home: &str) -> StoreResult<CommandConnection> {
        let ConnectionSettings { url, dialer, .. } = &*self.0;
        let connecting = async {
            match &url.form {
                RedisForm::Single => {
                    let login = self.0.login().await?;
                    let opened =
                        dialer.connect(&url.hosts[0], login.as_ref(), url.database, RESPONSE_TIMEOUT).await;
                    opened.map(CommandConnection::Single)
                }
                RedisForm::Sentinel { service, login } => {
                    let found = sentinel::primary(&self.0, service, login.as_ref()).await;
                    found.map(|(_, connection)| CommandConnection::Single(connection))
                }
                RedisForm::Cluster => {
                    ClusterConnection::connect(self.0.clone(), home).await.map(CommandConnection::Cluster)
                }
            }
        };
        with_timeout(connecting).await
    }

    /// Connects for commands. With sentinels, also keeps asking them whether the server is still the primary.
    pub(super) async fn connect_watched(&self) -> StoreResult<(CommandConnection, Option<PrimaryWatch>)> {
        let RedisForm::Sentinel { service, login } = &self.0.url.form else {
            return Ok((self.connect("").await?, None));
        };
        let (primary, connection) = with_timeout(sentinel::primary(&self.0, service, login.as_ref())).await?;
        let watch = PrimaryWatch::start(self.0.clone(), service.clone(), login.clone(), primary);
        Ok((CommandConnection::Single(connection), Some(watch)))
    }

    pub(crate) async fn subscribe(&self, channels: &[String]) -> StoreResult<PubSub> {
        let ConnectionSettings { url, dialer, .. } = &*self.0;
        let subscribing = async {
            let mut subscription = match &url.form {
                RedisForm::Single => {
                    dialer.connect_pubsub(&url.hosts[0], self.0.login().await?.as_ref()).await?
                }
                RedisForm::Sentinel { service, login } => {
                    let (primary, _) = sentinel::primary(&self.0, service, login.as_ref()).await?;
                    dialer.connect_pubsub(&primary, self.0.login().await?.as_ref()).await?
                }
                RedisForm::Cluster => cluster::connect_subscriber(&self.0).await?,
            };
            subscription.subscribe(channels).await?;
            Ok(subscription)
        };
        with_timeout(subscribing).await
    }
}

impl ConnectionSettings {
    /// The credentials for the servers that hold the keys.
    async fn login(&self) -> StoreResult<Option<Login>> {
        let Some(credentials) = &self.credentials else { return Ok(self.url.login.clone()) };
        let to_store_error =
            |error: Error| StoreError::with_message(format!("redis_credentials: {}", error.message()), false);
        credentials.request().await.map(Some).map_err(to_store_error)
    }
}

async fn with_timeout<T>(work: impl Future<Output = StoreResult<T>>) -> StoreResult<T> {
    tokio::time::timeout(RESPONSE_TIMEOUT, work).await.unwrap_or_else(|_| Err(StoreError::timed_out()))
}

/// A connection for commands. Cheap to clone; clones share the connection.
#[derive(Clone)]
pub(crate) enum CommandConnection {
    Single(ServerConnection),
    Cluster(ClusterConnection),
}

impl CommandConnection {
    /// Runs each command at most once, and waits for `replicas` once at each server.
    pub(super) async fn execute_once(&self, commands: Vec<Cmd>, replicas: u16) -> Vec<Reply> {
        match self {
            Self::Single(connection) => {
                let exchange = Exchange::new(commands, replicas);
                exchange.replies(connection.exchange(&exchange).await)
            }
            Self::Cluster(cluster) => cluster.execute_once(&commands, replicas).await,
        }
    }
}

impl ConnectionLike for CommandConnection {
    fn req_packed_command<'a>(&'a mut self, command: &'a Cmd) -> RedisFuture<'a, Value> {
        match self {
            Self::Single(connection) => connection.req_packed_command(command),
            Self::Cluster(cluster) => Box::pin(async {
                let mut pipeline = ::redis::pipe();
                pipeline.add_command(command.clone());
                cluster.execute(&pipeline, RESPONSE_TIMEOUT).await.pop().ok_or_else(unexpected)?
            }),
        }
    }

    fn req_packed_commands<'a>(
        &'a mut self,
        pipeline: &'a Pipeline,
        offset: usize,
        count: usize,
    ) -> RedisFuture<'a, Vec<Value>> {
        match self {
            Self::Single(connection) => connection.req_packed_commands(pipeline, offset, count),
            Self::Cluster(cluster) => {
                Box::pin(async { cluster.execute(pipeline, RESPONSE_TIMEOUT).await.into_iter().collect() })
            }
        }
    }

    fn get_db(&self) -> i64 {
        match self {
            Self::Single(connection) => connection.get_db(),
            Self::Cluster(_) => 0,
        }
    }
}
