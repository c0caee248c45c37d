//! The public Redis client for data other than membership, such as actor state.

use std::time::Duration;

use ::redis::aio::{PubSubSink, PubSubStream};
use ::redis::{Cmd, Value};
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};

use super::connection::{CommandConnection, Connector, PrimaryWatch, RESPONSE_TIMEOUT, Reply};
use super::store_error::{StoreError, StoreResult};
use crate::clients::{RedisCredentials, RedisUrl};
use crate::types::error::{Delivered, Error, ErrorKind, Result};

/// A subscription that has been silent for this long makes sure that its server is still there.
const PING_AFTER: Duration = Duration::from_secs(5);

/// Connects to the Redis deployment that a URL names: a single server, the primary that sentinels report, or a cluster.
pub struct RedisClient(Connector);

impl RedisClient {
    /// `argument` is the name of the setting with the URL, for error messages. `credentials` may be given if the URL
    /// has no password.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the files with certificates cannot be used, or if there are two passwords.
    pub fn new(argument: &str, url: RedisUrl, credentials: Option<RedisCredentials>) -> Result<Self> {
        if credentials.is_some() && url.login.is_some() {
            let problem = format!("the URL of {argument} has a password too");
            return Err(Error::invalid("redis_credentials", "", &problem));
        }
        Connector::new(argument, url, credentials).map(Self)
    }

    /// Connects within 3 s. A connection to one server does not recover if it breaks, if its server becomes a replica, or if
    /// the sentinels name another primary.
    ///
    /// # Errors
    /// `STORAGE_UNAVAILABLE` with the reason; retryable if another attempt may succeed.
    pub async fn connect(&self) -> Result<RedisConnection> {
        let connection = self.0.connect_watched().await;
        let refused = |error: StoreError| unavailable(&error, Delivered::No, !error.is_permanent());
        connection.map(|(commands, watch)| RedisConnection { commands, watch }).map_err(refused)
    }

    /// Returns the messages of a channel, until their connection ends; `None` if Redis is away or refuses that.
    #[doc(hidden)]
    pub async fn subscribe(&self, channel: String) -> Option<BoxStream<'static, String>> {
        let next = async |(mut sink, mut messages): (PubSubSink, PubSubStream)| loop {
            match tokio::time::timeout(PING_AFTER, messages.next()).await {
                Ok(message) => return Some((message?.get_payload().unwrap_or_default(), (sink, messages))),
                Err(_) => {
                    tokio::time::timeout(RESPONSE_TIMEOUT, sink.ping::<Value>()).await.ok()?.ok()?;
                }
            }
        };
        Some(stream::unfold(self.0.subscribe(&[channel]).await.ok()?.split(), next).boxed())
    }
}

/// A connection for commands. Cheap to clone; clones share the connection.
#[derive(Clone)]
pub struct RedisConnection {
    commands: CommandConnection,
    watch: Option<PrimaryWatch>,
}

impl RedisConnection {
    /// Sends a command to each server that holds keys, and returns the results. Leaves out nodes that do not answer.
    ///
    /// # Errors
    /// `STORAGE_UNAVAILABLE` if Redis refuses the command or is silent for 3 s. `delivered` is always `no`.
    pub async fn run_on_all_servers(&self, command: RedisCommand) -> Result<Vec<RedisValue>> {
        self.check_primary()?;
        values(self.commands.query_all_servers(command.0).await)
    }

    /// Sends commands and returns a result for each. This is not a transaction, and no command is repeated after it may have run. In a
    /// cluster, each command reaches the node that holds its key: its first argument, or the first key of a script. Each server gets one
    /// pipeline, and `replicas` of its replicas must confirm it within 1 s.
    ///
    /// A result is `STORAGE_UNAVAILABLE` if Redis refuses the command or is silent for 3 s. After a refusal, `delivered` is `no`, and the
    /// error is retryable if a new connection may lead to a server that accepts the command. Without an answer, `delivered` is `unknown`.
    #[doc(hidden)]
    pub async fn run_each(&self, commands: Vec<RedisCommand>, replicas: u16) -> Vec<Result<RedisValue>> {
        if let Err(error) = self.check_primary() {
            return vec![Err(error); commands.len()];
        }
        let commands = commands.into_iter().map(|command| command.0).collect();
        let result = |reply| match reply {
            // The new primary may not have what the former one did meanwhile.
            Reply::Done(value) => match self.check_primary() {
                Ok(()) => Ok(RedisValue::from(value)),
                Err(error) => Err(error.with_delivered(Delivered::Unknown).with_retryable(false)),
            },
            Reply::Refused(error) => Err(unavailable(&error, Delivered::No, error.is_refused_by_state())),
            Reply::NotSent(error) => Err(unavailable(&error, Delivered::No, true)),
            Reply::InDoubt(error) => Err(unavailable(&error, Delivered::Unknown, false)),
        };
        self.commands.execute_once(commands, replicas).await.into_iter().map(result).collect()
    }

    /// Returns true for a connection to a Redis Cluster, which recovers from the failure of a node by itself.
    #[doc(hidden)]
    #[must_use]
    pub fn is_cluster(&self) -> bool {
        matches!(self.commands, CommandConnection::Cluster(_))
    }

    /// Returns a number that is the same for the keys of one server.
    #[doc(hidden)]
    #[must_use]
    pub fn server_of(&self, key: &str) -> u64 {
        match &self.commands {
            CommandConnection::Single(_) => 0,
            CommandConnection::Cluster(cluster) => cluster.node_number(key),
        }
    }

    fn check_primary(&self) -> Result<()> {
        if !self.watch.as_ref().is_some_and(PrimaryWatch::is_replaced) {
            return Ok(());
        }
        let error = StoreError::with_message("the sentinels name another primary".to_owned(), false);
        Err(unavailable(&error, Delivered::No, true))
    }
}

fn values(responses: StoreResult<Vec<Value>>) -> Result<Vec<RedisValue>> {
    let refused = |error: StoreError| unavailable(&error, Delivered::No, error.is_refused_by_state());
    Ok(responses.map_err(refused)?.into_iter().map(RedisValue::from).collect())
}

fn unavailable(error: &StoreError, delivered: Delivered, is_retryable: bool) -> Error {
    let error = Error::new(ErrorKind::StorageUnavailable, error.to_string());
    error.with_delivered(delivered).with_retryable(is_retryable)
}

/// A command with its arguments.
#[derive(Clone)]
pub struct RedisCommand(Cmd);

impl RedisCommand {
    /// Begins a command, `GET` for example.
    #[must_use]
    pub fn new(name: &str) -> Self {
        Self(::redis::cmd(name))
    }

    /// Adds an argument.
    #[must_use]
    pub fn arg(mut self, argument: impl AsRef<[u8]>) -> Self {
        self.0.arg(argument.as_ref());
        self
    }
}

/// The result of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RedisValue {
    /// No result, as for a missing key.
    Nil,
    /// A number.
    Integer(i64),
    /// A string. Also `OK`, and all values that have no variant of their own.
    Bytes(Bytes),
    /// Several results.
    List(Vec<RedisValue>),
}

impl From<Value> for RedisValue {
    fn from(value: Value) -> Self {
        match value {
            Value::Nil => Self::Nil,
            Value::Int(number) => Self::Integer(number),
            Value::BulkString(bytes) => Self::Bytes(bytes.into()),
            Value::Array(values) | Value::Set(values) => {
                Self::List(values.into_iter().map(Self::from).collect())
            }
            Value::Okay => Self::Bytes(Bytes::from_static(b"OK")),
            Value::SimpleString(text) | Value::VerbatimString { text, .. } => Self::Bytes(text.into()),
            other => Self::Bytes(format!("{other:?}").into()),
        }
    }
}
