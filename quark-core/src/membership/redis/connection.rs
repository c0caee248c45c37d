//! Connections to Redis: to a single server, to the primary found by sentinels, or to all nodes of a cluster.
//!
//! A connection to a single server does not recover from errors. After a [`StoreError`] the caller reconnects, which
//! starts at the sentinels or the seeds of the cluster again.

mod cluster;
mod cluster_slots;
#[cfg(any(test, quark_fuzzing))]
pub(super) mod fuzzing;
mod sentinel;
mod single_server;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ::redis::aio::{ConnectionLike, PubSub};
use ::redis::{Cmd, Pipeline, RedisError, RedisFuture, RedisResult, Value};
use futures_util::future::join_all;
use tokio::time::Instant;

use self::cluster::ClusterConnection;
use self::single_server::{RedisDialer, ServerConnection};
use super::store_error::{StoreError, StoreResult};
use crate::membership::url::redis::{Login, RedisForm};
use crate::membership::{RedisCredentials, RedisUrl};
use crate::types::endpoint::Endpoint;
use crate::types::error::{Error, Result};

/// Timeout for connecting and for each command. The default of the crate `redis`, 500 ms, would mistake short delays
/// for an outage.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for one of several sentinels or nodes, after which that server is skipped.
const NODE_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Connector(Arc<ConnectionSettings>);

/// The parts of a connector that its connections share.
struct ConnectionSettings {
    url: RedisUrl,
    credentials: Option<RedisCredentials>,
    dialer: RedisDialer,
    seeds: SeedServers,
}

impl Connector {
    /// `argument` is the name of the setting with the URL, for error messages.
    pub(super) fn new(argument: &str, url: RedisUrl, credentials: Option<RedisCredentials>) -> Result<Self> {
        let dialer = RedisDialer::new(argument, &url)?;
        let seeds = SeedServers::new(url.hosts.clone());
        Ok(Self(Arc::new(ConnectionSettings { url, credentials, dialer, seeds })))
    }

    pub(super) fn url(&self) -> &RedisUrl {
        &self.0.url
    }

    /// Connects for commands. In a cluster, `TIME` is sent to the node that holds the key `home`.
    pub(super) async fn connect(&self, home: &str) -> StoreResult<CommandConnection> {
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

    pub(super) async fn subscribe(&self, channels: &[String]) -> StoreResult<PubSub> {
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

/// The servers to ask first: the sentinels or some nodes of the cluster. Any of them can answer.
struct SeedServers {
    servers: Vec<Endpoint>,
    /// Cluster nodes found through others. They remain usable if all nodes of the URL are gone.
    learned: Mutex<Vec<Endpoint>>,
    /// Index of the first server to ask. Changes with each use, because a server that answers may have outdated
    /// information.
    next: AtomicUsize,
}

impl SeedServers {
    fn new(servers: Vec<Endpoint>) -> Self {
        Self { servers, learned: Mutex::default(), next: AtomicUsize::new(0) }
    }

    /// All servers, in the order in which to try them.
    fn in_rotation(&self) -> Vec<Endpoint> {
        let mut all = self.servers.clone();
        let learned = self.learned.lock().expect("no panic while locked");
        all.extend(learned.iter().filter(|server| !self.servers.contains(server)).cloned());
        let first = self.next.fetch_add(1, Ordering::Relaxed) % all.len();
        all.rotate_left(first);
        all
    }

    /// Replaces the servers that were learned before.
    fn set_learned(&self, servers: Vec<Endpoint>) {
        *self.learned.lock().expect("no panic while locked") = servers;
    }
}

/// A connection for commands. Cheap to clone; clones share the connection.
#[derive(Clone)]
pub(super) enum CommandConnection {
    Single(ServerConnection),
    Cluster(ClusterConnection),
}

impl CommandConnection {
    /// One step of a scan for keys that match `pattern`. Returns the keys and the next position, or `None` at the end.
    pub(super) async fn scan(
        &self,
        cursor: ScanCursor,
        pattern: &str,
        count: usize,
    ) -> StoreResult<(Vec<Value>, Option<ScanCursor>)> {
        let mut scan = ::redis::cmd("SCAN");
        scan.arg(cursor.position).arg("MATCH").arg(pattern).arg("COUNT").arg(count);
        let cluster = match self {
            Self::Cluster(cluster) => cluster,
            Self::Single(connection) => {
                let (position, keys) = scan.query_async(&mut connection.clone()).await?;
                return Ok((keys, (position != 0).then_some(ScanCursor { position, nodes: None })));
            }
        };
        let mut nodes = cursor.nodes.unwrap_or_else(|| cluster.primaries());
        let Some(node) = nodes.last() else { return Ok((Vec::new(), None)) };
        let mut pipeline = ::redis::pipe();
        pipeline.add_command(scan);
        let response = cluster.send(node, &pipeline, Instant::now() + NODE_TIMEOUT).await;
        let (position, keys) = match response.ok().and_then(|mut responses| responses.pop()) {
            Some(response) => {
                ::redis::from_redis_value(response.extract_error()?).map_err(RedisError::from)?
            }
            // The keys of an unavailable node are skipped.
            None => (0, Vec::new()),
        };
        if position == 0 {
            nodes.pop();
        }
        Ok((keys, (!nodes.is_empty()).then_some(ScanCursor { position, nodes: Some(nodes) })))
    }

    /// Sends a command to each server that holds keys. Leaves out cluster nodes that do not answer.
    pub(super) async fn query_all_servers(&self, command: Cmd) -> StoreResult<Vec<Value>> {
        let mut pipeline = ::redis::pipe();
        pipeline.add_command(command);
        let responses = match self {
            Self::Single(connection) => connection.clone().req_packed_commands(&pipeline, 0, 1).await?,
            Self::Cluster(cluster) => {
                let (nodes, deadline) = (cluster.primaries(), Instant::now() + NODE_TIMEOUT);
                let asked = nodes.iter().map(|node| cluster.send(node, &pipeline, deadline));
                join_all(asked).await.into_iter().flatten().flatten().collect()
            }
        };
        Ok(responses.into_iter().map(Value::extract_error).collect::<RedisResult<_>>()?)
    }

    /// Reads string values. A key that is missing or has another type yields nil. The value is `None` if the cluster
    /// node that holds the key does not answer in time, which does not affect the keys of other nodes.
    pub(super) async fn strings(&self, keys: &[String]) -> StoreResult<Vec<Option<Value>>> {
        let cluster = match self {
            Self::Single(connection) => {
                let values: Vec<Value> =
                    ::redis::cmd("MGET").arg(keys).query_async(&mut connection.clone()).await?;
                return Ok(values.into_iter().map(Some).collect());
            }
            Self::Cluster(cluster) => cluster,
        };
        let mut pipeline = ::redis::pipe();
        for key in keys {
            pipeline.cmd("MGET").arg(key);
        }
        let read = |response: RedisResult<Value>| match response {
            Ok(value) => {
                let (value,) = ::redis::from_redis_value(value.extract_error()?).map_err(RedisError::from)?;
                Ok(Some(value))
            }
            Err(_) => Ok(None),
        };
        cluster.execute(&pipeline, NODE_TIMEOUT).await.into_iter().map(read).collect()
    }
}

impl ConnectionLike for CommandConnection {
    fn req_packed_command<'a>(&'a mut self, command: &'a Cmd) -> RedisFuture<'a, Value> {
        match self {
            Self::Single(connection) => connection.req_packed_command(command),
            Self::Cluster(cluster) => Box::pin(async {
                let mut pipeline = ::redis::pipe();
                pipeline.add_command(command.clone());
                cluster.execute(&pipeline, RESPONSE_TIMEOUT).await.pop().unwrap_or(Ok(Value::Nil))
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

/// The position of a scan. In a cluster the nodes are scanned one after the other.
#[derive(Default)]
pub(super) struct ScanCursor {
    position: u64,
    /// The remaining nodes, the current one last. `None` at the start, and for a single server.
    nodes: Option<Vec<Endpoint>>,
}
