//! A connection to Redis that is opened when it is needed, and again after it has failed.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use quark_core::{Delivered, Error, RedisClient, RedisCommand, RedisConnection, RedisValue, Result};

use super::answers::Answers;
use super::checks::{Checks, is_outage};
use super::format;

/// Operations fail at once for this long after a failed connection attempt. Otherwise each would make an attempt of its own,
/// one after the other.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The time after which the checks are repeated. Redis can be emptied, and a cluster can change, without closing a connection.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct LazyConnection {
    client: RedisClient,
    checks: Arc<Checks>,
    current: Mutex<Option<Current>>,
    /// The last attempt, if it failed. Locked during an attempt.
    failure: tokio::sync::Mutex<Option<(Instant, Error)>>,
}

struct Current {
    connection: Arc<RedisConnection>,
    checked: Instant,
}

impl LazyConnection {
    pub(super) fn new(client: RedisClient, checks: Arc<Checks>) -> Self {
        Self { client, checks, current: Mutex::default(), failure: tokio::sync::Mutex::default() }
    }

    /// See [`Checks::prepare`]. An error is retryable if Redis may only be starting.
    pub(super) async fn prepare(&self, replicas: u16) -> Result<String> {
        let connection = self.connected().await?;
        let id = self.checks.prepare(&connection, replicas).await;
        id.map_err(|error| {
            self.disconnect(&connection);
            nothing_sent(error)
        })
    }

    /// Sends commands once, and waits for `replicas`. Returns a result for each.
    pub(super) async fn send(&self, commands: Vec<RedisCommand>, replicas: u16) -> Vec<Result<RedisValue>> {
        if commands.is_empty() {
            return Vec::new();
        }
        let connection = match self.connected().await {
            Ok(connection) => connection,
            Err(error) => return vec![Err(error); commands.len()],
        };
        let results = connection.run_each(commands, replicas).await;
        if !connection.is_cluster() && results.iter().any(|result| result.as_ref().is_err_and(is_outage)) {
            self.disconnect(&connection);
        }
        results.into_iter().map(|result| result.map_err(|error| self.checks.named(&error))).collect()
    }

    /// Runs commands that may be repeated. Tries twice, because Redis may have closed an idle connection.
    pub(super) async fn read(&self, commands: Vec<RedisCommand>) -> Result<Vec<RedisValue>> {
        match self.send(commands.clone(), 0).await.into_iter().collect() {
            Err(error) if is_outage(&error) => self.send(commands, 0).await.into_iter().collect(),
            result => result,
        }
    }

    /// Returns the connection, if one is open and leads to a Redis Cluster.
    pub(super) fn cluster(&self) -> Option<Arc<RedisConnection>> {
        self.open().filter(|connection| connection.is_cluster())
    }

    /// Returns a number that is the same for the partitions of one server.
    pub(super) fn shard(&self, cluster: &str, partition: u16) -> u64 {
        self.cluster().map_or(0, |nodes| nodes.server_of(&format::partition_key(cluster, partition, "")))
    }

    pub(super) fn answers(&self) -> Answers<'_> {
        self.checks.answers()
    }

    /// Returns the error for stored data that has none of the known forms.
    pub(super) fn unreadable(&self, what: &str, key: &str) -> Error {
        self.checks.problem(&format!("has an unreadable {what} in the key {key}"))
    }

    /// Repeats the checks in the background, if they are due. If they fail, the next operation connects again and meets the
    /// same error.
    pub(super) fn check_if_due(self: &Arc<Self>) {
        let mut current = self.current();
        let Some(due) = current.as_mut().filter(|current| current.checked.elapsed() >= CHECK_INTERVAL) else {
            return;
        };
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        due.checked = Instant::now();
        let (this, connection) = (self.clone(), due.connection.clone());
        runtime.spawn(async move {
            if this.checks.check(&connection).await.is_err() {
                this.disconnect(&connection);
            }
        });
    }

    async fn connected(&self) -> Result<Arc<RedisConnection>> {
        if let Some(connection) = self.open() {
            return Ok(connection);
        }
        let mut failure = self.failure.lock().await;
        if let Some(connection) = self.open() {
            return Ok(connection);
        }
        if let Some((_, error)) = failure.as_ref().filter(|(at, _)| at.elapsed() < RETRY_INTERVAL) {
            return Err(error.clone());
        }
        let connected = self.connect().await.map_err(nothing_sent);
        *failure = connected.as_ref().err().map(|error| (Instant::now(), error.clone()));
        let connection = Arc::new(connected?);
        *self.current() = Some(Current { connection: connection.clone(), checked: Instant::now() });
        Ok(connection)
    }

    async fn connect(&self) -> Result<RedisConnection> {
        let connection = self.client.connect().await.map_err(|error| self.checks.named(&error))?;
        self.checks.check(&connection).await?;
        Ok(connection)
    }

    /// Drops a connection, unless another one has replaced it.
    fn disconnect(&self, connection: &Arc<RedisConnection>) {
        self.current().take_if(|current| Arc::ptr_eq(&current.connection, connection));
    }

    fn open(&self) -> Option<Arc<RedisConnection>> {
        self.current().as_ref().map(|current| current.connection.clone())
    }

    fn current(&self) -> MutexGuard<'_, Option<Current>> {
        self.current.lock().expect("no panic while locked")
    }
}

/// Turns the error of a check into that of the operation which waited for it.
fn nothing_sent(error: Error) -> Error {
    let may_pass = is_outage(&error);
    error.with_delivered(Delivered::No).with_retryable(may_pass)
}
