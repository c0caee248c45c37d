//! Connections to Redis: connecting lazily, checking the server, retrying commands, and waiting for replicas.

use std::time::{Duration, Instant};

use quark_core::{Delivered, Error, RedisClient, RedisCommand, RedisConnection, RedisValue, Result};
use tokio::sync::Mutex;

use super::Inner;
use super::keys_and_records::{FORMAT, store_key};
use crate::storage::{KnownId, STORAGE, check_format, new_store_id, unavailable};

/// Operations fail at once for this long after a failed connection attempt. Otherwise each would make an attempt of its own,
/// one after the other.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// How long the replicas have to confirm a write, in milliseconds.
const REPLICAS_LIMIT: &str = "1000";

pub(super) struct LazyConnection {
    client: RedisClient,
    /// The URL without passwords, for errors.
    url: String,
    cluster: String,
    known_id: KnownId,
    state: Mutex<ConnectionSlot>,
}

#[derive(Default)]
struct ConnectionSlot {
    connection: Option<RedisConnection>,
    /// Incremented for each new connection.
    number: u64,
    /// The last attempt, if it failed.
    failure: Option<(Instant, Error)>,
}

impl LazyConnection {
    pub(super) fn new(client: RedisClient, url: String, cluster: String) -> Self {
        Self { client, url, cluster, known_id: KnownId::default(), state: Mutex::default() }
    }

    /// Reads the id of the store.
    pub(super) async fn store_id(&self) -> Result<String> {
        let (number, connection) = self.connected().await?;
        let id = self.check_id(&connection).await;
        if id.is_err() {
            self.disconnect(number).await;
        }
        id
    }

    /// Sends commands as one pipeline, without retries.
    pub(super) async fn run(&self, commands: Vec<RedisCommand>) -> Result<Vec<RedisValue>> {
        let (number, connection) = self.connected().await?;
        let result = connection.run(commands).await;
        if let Err(error) = &result
            && (error.is_retryable() || error.delivered() != Delivered::No)
        {
            self.disconnect(number).await;
        }
        result.map_err(|error| self.named(&error))
    }

    async fn connected(&self) -> Result<(u64, RedisConnection)> {
        let mut state = self.state.lock().await;
        if let Some(connection) = &state.connection {
            return Ok((state.number, connection.clone()));
        }
        if let Some((at, error)) = &state.failure
            && at.elapsed() < RETRY_INTERVAL
        {
            return Err(error.clone());
        }
        match self.connect().await {
            Ok(connection) => {
                let number = state.number + 1;
                *state = ConnectionSlot { connection: Some(connection.clone()), number, failure: None };
                Ok((number, connection))
            }
            Err(error) => {
                state.failure = Some((Instant::now(), error.clone()));
                Err(error)
            }
        }
    }

    /// Drops the connection with this number, unless another one has replaced it.
    async fn disconnect(&self, number: u64) {
        let mut state = self.state.lock().await;
        if state.number == number {
            state.connection = None;
        }
    }

    async fn connect(&self) -> Result<RedisConnection> {
        let connection = self.client.connect().await.map_err(|error| self.named(&error))?;
        self.check_policy(&connection).await?;
        if self.known_id.get().is_none() {
            self.check_permissions(&connection).await?;
        }
        self.check_id(&connection).await?;
        Ok(connection)
    }

    /// Refuses a Redis that evicts states when its memory is full.
    async fn check_policy(&self, connection: &RedisConnection) -> Result<()> {
        let info = RedisCommand::new("INFO").arg("memory");
        for info in connection.run_on_all_servers(info).await.map_err(|error| self.named(&error))? {
            let RedisValue::Bytes(info) = info else { continue };
            let info = String::from_utf8_lossy(&info);
            let policy = info.lines().find_map(|line| line.strip_prefix("maxmemory_policy:"));
            let policy = policy.unwrap_or_default().trim();
            if policy.starts_with("allkeys-") {
                return Err(unavailable(
                    &self.url,
                    &format!(
                        "has the maxmemory-policy {policy}, which deletes states when the memory is full; set it to noeviction"
                    ),
                ));
            }
            if !matches!(policy, "" | "noeviction") && self.known_id.get().is_none() {
                tracing::warn!(target: STORAGE, url = self.url, policy,
                    "the maxmemory-policy of redis should be noeviction; this one deletes the rows of living silos");
            }
        }
        Ok(())
    }

    /// Tries the commands that the Lua scripts use, because a script's error does not name the refused command.
    async fn check_permissions(&self, connection: &RedisConnection) -> Result<()> {
        const COMMANDS: [&str; 10] = [
            "HSET KEY a b",
            "HGET KEY a",
            "HMGET KEY a b",
            "HDEL KEY b",
            "DEL KEY",
            "ZADD KEY 0 a",
            "ZRANGEBYLEX KEY - +",
            "ZRANGE KEY 0 0",
            "ZREM KEY a",
            "DEL KEY",
        ];
        let key = format!("{}:rehearsal:{}", self.cluster, new_store_id());
        let commands = COMMANDS.map(|command| {
            let mut words = command.split(' ').map(|word| if word == "KEY" { &key } else { word });
            let command = RedisCommand::new(words.next().unwrap_or_default());
            words.fold(command, RedisCommand::arg)
        });
        connection.run(commands).await.map_err(|error| self.named(&error))?;
        // This command has no key by which a Redis Cluster could route it.
        let time = connection.run_on_all_servers(RedisCommand::new("TIME")).await;
        time.map(drop).map_err(|error| self.named(&error))
    }

    /// Reads the format and the id of the store. Creates them on first use.
    async fn check_id(&self, connection: &RedisConnection) -> Result<String> {
        let (key, known) = (store_key(&self.cluster), self.known_id.get());
        let read = || RedisCommand::new("GET").arg(&key);
        // Reads first, because a full Redis refuses `SET` even if it would change nothing.
        let mut values = connection.run([read()]).await.map_err(|error| self.named(&error))?;
        let is_missing = values == [RedisValue::Nil];
        if is_missing {
            let id = known.clone().unwrap_or_else(new_store_id);
            let create = RedisCommand::new("SET").arg(&key).arg(format!("{FORMAT} {id}")).arg("NX");
            values = connection.run([create, read()]).await.map_err(|error| self.named(&error))?;
        }
        let Some(RedisValue::Bytes(found)) = values.last() else {
            return Err(unavailable(&self.url, &format!("has no text in the key {key}")));
        };
        if known.is_some() && is_missing {
            tracing::error!(target: STORAGE, url = self.url,
                "redis has lost its data, and with it the states of actors; does it write them to a disk?");
        }
        let found = String::from_utf8_lossy(found);
        let (format, id) = found.split_once(' ').unwrap_or((&found, ""));
        let Ok(format) = format.parse() else {
            let problem = format!("has an unreadable text in the key {key}: {found:?}");
            return Err(unavailable(&self.url, &problem));
        };
        let checked = check_format(format, FORMAT).and_then(|()| self.known_id.check(id));
        checked.map_err(|problem| unavailable(&self.url, &problem))?;
        Ok(id.to_owned())
    }

    /// Adds the URL to an error.
    fn named(&self, error: &Error) -> Error {
        let named = unavailable(&self.url, error.message()).with_delivered(error.delivered());
        named.with_retryable(error.is_retryable())
    }
}

impl Inner {
    /// Runs read commands. Retries once on a new connection, because Redis may have closed an idle one.
    pub(super) async fn read(&self, commands: impl Fn() -> Vec<RedisCommand>) -> Result<Vec<RedisValue>> {
        match self.connection.run(commands()).await {
            Err(error) if error.is_retryable() || error.delivered() != Delivered::No => {
                self.connection.run(commands()).await
            }
            result => result,
        }
    }

    /// Runs a script that writes. `command` builds it, given a tag to accept in addition to `over`.
    ///
    /// An unanswered attempt is retried. The retry also accepts the tag `left`, which the first attempt may have written.
    pub(super) async fn write(
        &self,
        command: impl Fn(&str) -> RedisCommand,
        over: &str,
        left: &str,
    ) -> Result<bool> {
        let run = |accepted| {
            let wait = || RedisCommand::new("WAIT").arg(self.replicas.to_string()).arg(REPLICAS_LIMIT);
            let wait = (self.replicas > 0).then(wait);
            let connection = self.write_connection.as_ref().unwrap_or(&self.connection);
            connection.run(std::iter::once(command(accepted)).chain(wait).collect())
        };
        let (values, is_in_doubt) = match run(over).await {
            Err(error) if error.delivered() != Delivered::No => (run(left).await, true),
            Err(error) if error.is_retryable() => (run(over).await, false),
            result => (result, false),
        };
        let in_doubt = |error: Error| {
            if is_in_doubt { error.with_delivered(Delivered::Unknown).with_retryable(false) } else { error }
        };
        match &values.map_err(in_doubt)?[..] {
            [RedisValue::Integer(_)] => Ok(true),
            [RedisValue::Integer(_), RedisValue::Integer(reached)] if *reached >= self.replicas.into() => {
                Ok(true)
            }
            [RedisValue::Integer(_), RedisValue::Integer(reached)] => {
                let problem =
                    format!("{reached} of the {} required replicas confirmed a write", self.replicas);
                Err(unavailable(&self.url, &problem).with_delivered(Delivered::Unknown))
            }
            // Refused, but the first attempt may have been carried out, and its record replaced since.
            _ if is_in_doubt => Err(in_doubt(unavailable(&self.url, "did not answer a write"))),
            _ => Ok(false),
        }
    }
}
