//! The keys, channels and messages in Redis, and the commands that use them.
//!
//! Each command uses at most one key, because a Redis Cluster has its keys on several nodes. The exception is the read
//! of many rows from a single server. Pipelines are not transactions; operations that must be atomic are scripts.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ::redis::aio::{ConnectionLike as _, PubSubSink, PubSubStream};
use ::redis::{Pipeline, Value};
use futures_util::StreamExt as _;

use super::lua_scripts::{
    ADD_MEMBERS, BEGIN_VERSION, CLAIM_ROW, DELETE_ROW, RAISE_COUNTER, RAISE_VERSION, VOTE, WRITE_ROW,
};
use crate::clients::redis::connection::{CommandConnection, Connector, RESPONSE_TIMEOUT, ScanCursor};
use crate::clients::redis::store_error::{PERMISSION_ADVICE, StoreError as RedisStoreError};
use crate::clients::redis::strict_answers::{Flag, List, unexpected};
use crate::clients::{RedisCredentials, RedisUrl};
use crate::membership::failure_detector::SiloRow;
use crate::membership::shared_rows::agent::{MAX_OVERDUE, SCAN_COUNT, VOTE_TTL};
use crate::membership::shared_rows::change_log::{self, ChangeRecord, ChangeSet};
use crate::membership::shared_rows::store::{
    Announcement, MembershipStore, StoreBackend, StoreState, Subscription, WriteOutcome, millis,
};
use crate::membership::shared_rows::store_error::{StoreError, StoreResult};
use crate::membership::shared_rows::unreadable_rows::UnreadableRows;
use crate::metrics::Durations;
use crate::silo_info::SiloInfo;
use crate::types::error::{ErrorKind, Result};
use crate::types::names::SiloId;

/// Maximum number of rows read by one command.
const MAX_ROWS_PER_COMMAND: usize = 256;

/// The address of Redis and the names of the cluster's keys. Cheap to clone.
#[derive(Clone)]
pub(in crate::membership) struct RedisBackend(Arc<RedisBackendInner>);

struct RedisBackendInner {
    connector: Connector,
    cluster: String,
    unreadable: UnreadableRows,
    durations: Arc<Durations>,
}

impl RedisBackend {
    pub(in crate::membership) fn new(
        url: RedisUrl,
        credentials: Option<RedisCredentials>,
        cluster: &str,
        durations: Arc<Durations>,
    ) -> Result<Self> {
        let connector = Connector::new("membership", url, credentials)?;
        let cluster = cluster.to_owned();
        let unreadable = UnreadableRows::default();
        Ok(Self(Arc::new(RedisBackendInner { connector, cluster, unreadable, durations })))
    }

    fn membership_channel(&self) -> String {
        format!("{}:membership", self.0.cluster)
    }

    fn suspicion_channel(&self) -> String {
        format!("{}:suspicion", self.0.cluster)
    }

    fn row_prefix(&self) -> String {
        format!("{}:silo:", self.0.cluster)
    }

    fn row_key(&self, id: &SiloId) -> String {
        format!("{}:silo:{id}", self.0.cluster)
    }

    fn index_key(&self) -> String {
        format!("{}:index", self.0.cluster)
    }

    fn version_key(&self) -> String {
        format!("{}:version", self.0.cluster)
    }

    fn changes_key(&self) -> String {
        format!("{}:changes", self.0.cluster)
    }

    fn counter_key(&self, id: &SiloId) -> String {
        format!("{}:incarnation:{id}", self.0.cluster)
    }

    fn suspect_key(&self, silo: &SiloInfo) -> String {
        format!("{}:suspect:{}:{}", self.0.cluster, silo.silo_id, silo.incarnation)
    }
}

impl fmt::Display for RedisBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.connector.url().fmt(f)
    }
}

impl StoreBackend for RedisBackend {
    const NAME: &'static str = "redis";
    type Store = RedisMembershipStore;
    type Subscription = RedisSubscription;

    async fn connect(&self) -> StoreResult<RedisMembershipStore> {
        let connection = self.0.connector.connect(&self.index_key()).await?;
        let store = RedisMembershipStore { backend: self.clone(), connection };
        // Detects a cluster that is down, whose nodes still accept connections, and a cluster node that the URL names
        // as a single server.
        store.version().await?;
        // Detects such a node even if it holds all keys: a cluster node rejects a command with keys of different slots.
        store.connection.strings(&[self.version_key(), self.index_key()]).await?;
        Ok(store)
    }

    async fn subscribe(&self) -> StoreResult<RedisSubscription> {
        let channels = [self.membership_channel(), self.suspicion_channel()];
        let (sink, messages) = self.0.connector.subscribe(&channels).await?.split();
        Ok(RedisSubscription { sink, messages })
    }

    fn advice(&self, error: &StoreError) -> String {
        let cluster = &self.0.cluster;
        match error.to_string().ends_with(PERMISSION_ADVICE) {
            true => format!(", with the keys ~{cluster}:* and the channels &{cluster}:*"),
            false => String::new(),
        }
    }
}

pub(in crate::membership) struct RedisSubscription {
    sink: PubSubSink,
    messages: PubSubStream,
}

impl Subscription for RedisSubscription {
    async fn next(&mut self) -> Option<String> {
        loop {
            // Messages that are not text come from other programs.
            if let Ok(payload) = self.messages.next().await?.get_payload() {
                return Some(payload);
            }
        }
    }

    async fn is_alive(&mut self) -> bool {
        let answer = tokio::time::timeout(RESPONSE_TIMEOUT, self.sink.ping::<Value>());
        matches!(answer.await, Ok(Ok(_)))
    }
}

/// Returns the name of a pipeline's first command, which labels the whole pipeline in metrics.
fn first_command(pipe: &Pipeline) -> String {
    let first = pipe.cmd_iter().next().and_then(|command| command.args_iter().next());
    match first {
        Some(::redis::Arg::Simple(name)) => String::from_utf8_lossy(name).into_owned(),
        _ => String::new(),
    }
}

/// A timestamp from Redis's clock, in milliseconds.
#[derive(Clone, Copy)]
pub(in crate::membership) struct RedisTime(i64);

#[derive(Clone)]
pub(in crate::membership) struct RedisMembershipStore {
    backend: RedisBackend,
    connection: CommandConnection,
}

impl RedisMembershipStore {
    async fn run<T: ::redis::FromRedisValue>(&self, pipe: Pipeline) -> StoreResult<T> {
        let began = Instant::now();
        let result = pipe.query_async(&mut self.connection.clone()).await;
        let error = result.as_ref().err().map(|_| ErrorKind::MembershipUnavailable);
        self.backend.0.durations.record("redis", &first_command(&pipe), error, began.elapsed());
        Ok(result.map_err(RedisStoreError::from)?)
    }

    /// Runs one command whose answer is a count, which proves that it was carried out.
    async fn count(&self, pipe: Pipeline) -> StoreResult<u64> {
        Ok(self.run::<(u64,)>(pipe).await?.0)
    }

    async fn time(&self) -> StoreResult<RedisTime> {
        let mut pipe = ::redis::pipe();
        pipe.cmd("TIME");
        let ((seconds, micros),): ((i64, i64),) = self.run(pipe).await?;
        Ok(RedisTime(seconds * 1_000 + micros / 1_000))
    }

    /// Raises the version and records that these silos changed. A silo that reads between these two steps finds a gap
    /// in the change log and reads all rows.
    async fn raise_version(&self, ids: &[SiloId]) -> StoreResult<()> {
        let (step, key) = (change_log::version_step(), self.backend.changes_key());
        let mut raise = ::redis::pipe();
        eval(&mut raise, RAISE_VERSION, &self.backend.version_key()).arg(step);
        let (version,): (i64,) = self.run(raise).await?;
        let mut pipe = ::redis::pipe();
        pipe.cmd("ZADD").arg(&key);
        for id in ids {
            pipe.arg(version).arg(ChangeRecord::new(version - i64::from(step), version, id).to_text());
        }
        pipe.ignore();
        pipe.cmd("ZREMRANGEBYSCORE").arg(&key).arg("-inf").arg(change_log::oldest_retained(version)).ignore();
        // Errors are ignored, because a missing record is a gap, after which all rows are read. In a cluster the node
        // of the change log may be unavailable.
        let _ = self.run::<()>(pipe).await;
        Ok(())
    }

    /// Returns true if the silo was in the index.
    async fn remove_index_entry(&self, id: &SiloId) -> StoreResult<bool> {
        let mut pipe = ::redis::pipe();
        pipe.cmd("ZREM").arg(self.backend.index_key()).arg(id.as_str());
        Ok(self.count(pipe).await? > 0)
    }

    /// Returns true if the counter was lower.
    async fn raise_counter(&self, id: &SiloId, counter: u64) -> StoreResult<bool> {
        let mut pipe = ::redis::pipe();
        eval(&mut pipe, RAISE_COUNTER, &self.backend.counter_key(id)).arg(counter);
        let (Flag(was_lower),) = self.run(pipe).await?;
        Ok(was_lower)
    }

    fn parse_row(&self, id: &SiloId, value: &Value, counter: u64) -> SiloRow {
        let unreadable = &self.backend.0.unreadable;
        match value {
            Value::Nil => SiloRow::Missing { counter },
            Value::BulkString(bytes) => match std::str::from_utf8(bytes) {
                Ok(json) => unreadable.parse(id, json),
                Err(error) => unreadable.record(id, &error.to_string()),
            },
            _ => unreadable.record(id, "it is no text"),
        }
    }

    /// Reads the incarnation counters of these ids.
    async fn read_counters(&self, ids: &[&SiloId]) -> StoreResult<Vec<u64>> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let mut pipe = ::redis::pipe();
        ids.iter().for_each(|id| {
            pipe.cmd("GET").arg(self.backend.counter_key(id));
        });
        let counters: Vec<Option<u64>> = self.run(pipe).await?;
        Ok(counters.into_iter().map(Option::unwrap_or_default).collect())
    }
}

/// Reads a string. `GET` fails with WRONGTYPE for other types, which would fail the whole pipeline; `MGET` returns nil.
fn get_string(pipe: &mut Pipeline, key: &str) {
    pipe.cmd("MGET").arg(key);
}

fn eval<'a>(pipe: &'a mut Pipeline, text: &str, key: &str) -> &'a mut Pipeline {
    pipe.cmd("EVAL").arg(text).arg(1).arg(key)
}

impl MembershipStore for RedisMembershipStore {
    type Time = RedisTime;
    type RowContent = Vec<u8>;
    type Cursor = ScanCursor;

    async fn read_state(
        &self,
        local_id: Option<&SiloId>,
        ttl: Duration,
    ) -> StoreResult<StoreState<RedisTime>> {
        let backend = &self.backend;
        let now = self.time().await?;
        let mut pipe = ::redis::pipe();
        pipe.cmd("GET").arg(backend.version_key());
        pipe.cmd("ZRANGEBYSCORE").arg(backend.index_key()).arg("-inf").arg(now.0 - millis(ttl));
        pipe.arg("LIMIT").arg(0).arg(MAX_OVERDUE);
        let (version, List(overdue)): (Option<i64>, List<String>) = self.run(pipe).await?;
        let (own_row, counter) = match local_id {
            Some(local_id) => {
                let (row, _, counter) = self.read_row(local_id).await?;
                (row, counter)
            }
            None => (SiloRow::Missing { counter: 0 }, 0),
        };
        let overdue = overdue.iter().filter_map(|id| SiloId::new(id).ok()).collect();
        Ok(StoreState { own_row, counter, now, version, overdue })
    }

    async fn write_row(&self, info: &SiloInfo, now: RedisTime, ttl: Duration) -> StoreResult<WriteOutcome> {
        let backend = &self.backend;
        let mut pipe = ::redis::pipe();
        eval(&mut pipe, WRITE_ROW, &backend.row_key(&info.silo_id)).arg(info.to_json()).arg(info.incarnation);
        pipe.arg(info.endpoint.host()).arg(info.endpoint.port()).arg(millis(ttl));
        eval(&mut pipe, ADD_MEMBERS, &backend.index_key()).arg(now.0).arg(info.silo_id.as_str());
        eval(&mut pipe, RAISE_COUNTER, &backend.counter_key(&info.silo_id)).arg(info.incarnation);
        eval(&mut pipe, BEGIN_VERSION, &backend.version_key()).arg(now.0).ignore();
        let (outcome, Flag(is_new_in_index), Flag(_)): (Value, Flag, Flag) = self.run(pipe).await?;
        Ok(match outcome {
            Value::Int(0) => WriteOutcome::Created,
            // Silos that read the index while the entry was missing do not know this silo.
            Value::Int(1) if is_new_in_index => WriteOutcome::Created,
            Value::Int(1) => WriteOutcome::Refreshed,
            Value::BulkString(_) => WriteOutcome::Conflict(self.parse_row(&info.silo_id, &outcome, 0)),
            _ => return Err(RedisStoreError::from(unexpected()).into()),
        })
    }

    async fn unix_millis(&self) -> StoreResult<u64> {
        Ok(self.time().await?.0.try_into().unwrap_or(0))
    }

    async fn read_row(&self, id: &SiloId) -> StoreResult<(SiloRow, Vec<u8>, u64)> {
        let mut pipe = ::redis::pipe();
        get_string(&mut pipe, &self.backend.row_key(id));
        pipe.cmd("GET").arg(self.backend.counter_key(id));
        let ((value,), counter): ((Value,), Option<u64>) = self.run(pipe).await?;
        let counter = counter.unwrap_or_default();
        let row = self.parse_row(id, &value, counter);
        Ok((row, row_content(value), counter))
    }

    async fn claim_row(&self, info: &SiloInfo, content: &Vec<u8>, ttl: Duration) -> StoreResult<bool> {
        let (backend, id) = (&self.backend, &info.silo_id);
        let mut pipe = ::redis::pipe();
        eval(&mut pipe, CLAIM_ROW, &backend.row_key(id)).arg(content).arg(info.to_json()).arg(millis(ttl));
        let (Flag(claimed),) = self.run(pipe).await?;
        if claimed {
            // Only after the claim: raising the counter earlier would end the incarnation of a competing claimant that
            // succeeds.
            self.raise_counter(id, info.incarnation).await?;
            self.add_to_index(std::slice::from_ref(id)).await?;
        }
        Ok(claimed)
    }

    async fn end_incarnation(&self, silo: &SiloInfo) -> StoreResult<()> {
        let (backend, id) = (&self.backend, &silo.silo_id);
        // The counter is raised before the row is deleted, so that no silo mistakes the missing row for data loss.
        let was_raised = self.raise_counter(id, silo.incarnation.saturating_add(1)).await?;
        let (row, content, _) = self.read_row(id).await?;
        match row {
            SiloRow::Readable(row) if row.incarnation != silo.incarnation => return Ok(()),
            SiloRow::Unreadable | SiloRow::Unavailable => return Ok(()),
            // If several peers evict the silo, only the first announces the leave. If it fails to, the peer that
            // removes the index entry does.
            SiloRow::Missing { .. } if !was_raised => {
                return if self.remove_index_entry(id).await? {
                    self.announce(Announcement::Leave, id).await
                } else {
                    Ok(())
                };
            }
            SiloRow::Readable(_) | SiloRow::Missing { .. } => {}
        }
        let mut pipe = ::redis::pipe();
        eval(&mut pipe, DELETE_ROW, &backend.row_key(id)).arg(content);
        self.count(pipe).await?;
        self.announce(Announcement::Leave, id).await?;
        self.remove_index_entry(id).await.map(drop)
    }

    async fn announce(&self, announcement: Announcement, id: &SiloId) -> StoreResult<()> {
        self.raise_version(std::slice::from_ref(id)).await?;
        let mut pipe = ::redis::pipe();
        let message = announcement.message(id);
        pipe.cmd("PUBLISH").arg(self.backend.membership_channel()).arg(message);
        self.count(pipe).await.map(drop)
    }

    async fn version(&self) -> StoreResult<Option<i64>> {
        let mut pipe = ::redis::pipe();
        pipe.cmd("GET").arg(self.backend.version_key());
        Ok(self.run::<(Option<i64>,)>(pipe).await?.0)
    }

    async fn changes(&self, since: i64) -> StoreResult<Option<ChangeSet>> {
        let mut pipe = ::redis::pipe();
        pipe.cmd("GET").arg(self.backend.version_key());
        // Scores are floats and not exact for large versions, so the records contain the versions too.
        pipe.cmd("ZRANGEBYSCORE").arg(self.backend.changes_key()).arg(since).arg("+inf");
        // In a cluster the change log can be unavailable while the rest works. It is only an optimization.
        let Ok((version, List(records))) = self.run::<(Option<i64>, List<String>)>(pipe).await else {
            return Ok(None);
        };
        let records = records.iter().filter_map(|record| ChangeRecord::from_text(record));
        Ok(version.and_then(|version| ChangeSet::from_records(records, since, version)))
    }

    async fn index(&self) -> StoreResult<Vec<(SiloId, Duration)>> {
        let now = self.time().await?;
        let mut pipe = ::redis::pipe();
        pipe.cmd("ZRANGE").arg(self.backend.index_key()).arg(0).arg(-1).arg("WITHSCORES");
        let (List(scores),): (List<(String, f64)>,) = self.run(pipe).await?;
        let age = |at: f64| Duration::from_millis((now.0 as f64 - at).max(0.0) as u64);
        Ok(scores.iter().filter_map(|(id, at)| Some((SiloId::new(id).ok()?, age(*at)))).collect())
    }

    async fn uptime(&self) -> Option<Duration> {
        let mut pipe = ::redis::pipe();
        pipe.cmd("INFO").arg("server");
        // The permission is optional, so a refusal does not count as a failure of the store.
        let (info,): (String,) = pipe.query_async(&mut self.connection.clone()).await.ok()?;
        let number = |name: &str| info.lines().find_map(|line| line.strip_prefix(name)?.parse::<u64>().ok());
        // Redis counts from the whole second in which it has started.
        let fraction = number("server_time_usec:").map_or(999_999, |micros| micros % 1_000_000);
        Some(Duration::from_secs(number("uptime_in_seconds:")?) + Duration::from_micros(fraction))
    }

    async fn rows(&self, ids: Vec<SiloId>) -> StoreResult<BTreeMap<SiloId, SiloRow>> {
        let mut rows = BTreeMap::new();
        for chunk in ids.chunks(MAX_ROWS_PER_COMMAND) {
            let keys: Vec<String> = chunk.iter().map(|id| self.backend.row_key(id)).collect();
            // `None` if the cluster node that holds the row is unavailable.
            let values: Vec<_> = chunk.iter().zip(self.connection.strings(&keys).await?).collect();
            let is_missing = |value: &Option<Value>| matches!(value, Some(Value::Nil));
            let missing: Vec<_> =
                values.iter().filter(|(_, value)| is_missing(value)).map(|(id, _)| *id).collect();
            let counters: HashMap<_, _> =
                missing.iter().copied().zip(self.read_counters(&missing).await?).collect();
            rows.extend(values.iter().map(|(id, value)| {
                let counter = counters.get(id).copied().unwrap_or_default();
                let row =
                    value.as_ref().map_or(SiloRow::Unavailable, |value| self.parse_row(id, value, counter));
                ((*id).clone(), row)
            }));
        }
        Ok(rows)
    }

    async fn add_to_index(&self, ids: &[SiloId]) -> StoreResult<bool> {
        let now = self.time().await?;
        let mut pipe = ::redis::pipe();
        eval(&mut pipe, ADD_MEMBERS, &self.backend.index_key()).arg(now.0);
        for id in ids {
            pipe.arg(id.as_str());
        }
        Ok(self.count(pipe).await? > 0)
    }

    async fn remove_from_index(&self, ids: &[SiloId]) -> StoreResult<()> {
        let mut pipe = ::redis::pipe();
        pipe.cmd("ZREM").arg(self.backend.index_key());
        for id in ids {
            pipe.arg(id.as_str());
        }
        self.count(pipe).await?;
        self.raise_version(ids).await
    }

    async fn vote(&self, voter: &SiloId, silo: &SiloInfo) -> StoreResult<u64> {
        let mut pipe = ::redis::pipe();
        eval(&mut pipe, VOTE, &self.backend.suspect_key(silo)).arg(voter.as_str()).arg(millis(VOTE_TTL));
        self.count(pipe).await
    }

    async fn withdraw_vote(&self, voter: &SiloId, silo: &SiloInfo) -> StoreResult<()> {
        let mut pipe = ::redis::pipe();
        pipe.cmd("ZREM").arg(self.backend.suspect_key(silo)).arg(voter.as_str());
        self.count(pipe).await.map(drop)
    }

    async fn publish_suspicion(&self, id: &SiloId, incarnation: u64) -> StoreResult<()> {
        let message = format!("suspect:{incarnation}:{id}");
        let mut pipe = ::redis::pipe();
        pipe.cmd("PUBLISH").arg(self.backend.suspicion_channel()).arg(message);
        self.count(pipe).await.map(drop)
    }

    async fn scan(&self, from: ScanCursor) -> StoreResult<(Vec<SiloId>, Option<ScanCursor>)> {
        let prefix = self.backend.row_prefix();
        let (keys, next) = self.connection.scan(from, &format!("{prefix}*"), SCAN_COUNT).await?;
        let keys = keys.into_iter().filter_map(|key| ::redis::from_redis_value::<String>(key).ok());
        Ok((keys.filter_map(|key| SiloId::new(key.strip_prefix(&prefix)?).ok()).collect(), next))
    }

    async fn check_permissions(&self, id: &SiloId) -> StoreResult<()> {
        let backend = &self.backend;
        // Incarnations are numbers, so this key is never used otherwise.
        let key = format!("{}:suspect:{id}:rehearsal", backend.0.cluster);
        let mut pipe = ::redis::pipe();
        // Executes the commands of the scripts directly, because the error of a script does not name the refused
        // command.
        pipe.cmd("SET").arg(&key).arg(0).arg("PX").arg(millis(VOTE_TTL)).ignore();
        pipe.cmd("INCRBY").arg(&key).arg(1).ignore();
        pipe.cmd("DEL").arg(&key).ignore();
        pipe.cmd("ZADD").arg(&key).arg(0).arg(id.as_str()).ignore();
        pipe.cmd("ZREMRANGEBYSCORE").arg(&key).arg(0).arg(0).ignore();
        pipe.cmd("PEXPIRE").arg(&key).arg(millis(VOTE_TTL)).ignore();
        pipe.cmd("ZCARD").arg(&key).ignore();
        pipe.cmd("TIME").ignore();
        eval(&mut pipe, DELETE_ROW, &key).arg("-").ignore();
        // No silo has an empty id, and subscribers ignore an empty message.
        pipe.cmd("ZREM").arg(backend.index_key()).arg("").ignore();
        pipe.cmd("ZRANGEBYSCORE").arg(backend.index_key()).arg(0).arg(0).ignore();
        pipe.cmd("PUBLISH").arg(backend.suspicion_channel()).arg("").ignore();
        let answers = self.connection.clone().req_packed_commands(&pipe, 0, pipe.len()).await;
        let mut errors =
            answers.map_err(RedisStoreError::from)?.into_iter().filter_map(|it| it.extract_error().err());
        // A full Redis has checked the permission, and accepts the command within a script.
        let refused = errors.find(|error| error.code() != Some("OOM"));
        refused.map_or(Ok(()), |error| Err(RedisStoreError::from(error).into()))
    }
}

/// The content of a row for comparisons.
fn row_content(value: Value) -> Vec<u8> {
    match value {
        Value::BulkString(bytes) => bytes,
        _ => Vec::new(),
    }
}

impl From<RedisStoreError> for StoreError {
    fn from(error: RedisStoreError) -> Self {
        Self::new(error.to_string(), error.is_permanent()).with_disconnect(error.is_disconnect())
    }
}
