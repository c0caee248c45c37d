//! Checks that a Redis is fit to keep states, and that it still has the same store, in today's format.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant, SystemTime};

use quark_core::{Delivered, Error, RedisCommand, RedisConnection, RedisValue, Result};

use super::answers::Answers;
use super::format::{FORMAT, conversion_key, store_key};
use crate::storage::health::REPORTED_FOR;
use crate::storage::identity::{created, earlier_format, unfinished_update};
use crate::storage::jobs::Conversion;
use crate::storage::{KnownId, STORAGE, check_format, new_store_id, unavailable};

/// How far the clock of another machine may be ahead.
const CLOCK_SKEW: Duration = Duration::from_secs(60);
const EMPTIED: &str = "has lost its data, and with it the states of actors; does it write them to a disk?";
const WITHOUT_FILE: &str = "so a crash of it would lose confirmed jobs and states; run `CONFIG SET appendonly yes`, \
    and keep that in its configuration. Where that is not offered, add replicas=1 to the URL, or allow_loss=true to accept the loss";

/// What all connections of a store know about it.
#[derive(Default)]
pub(super) struct Checks {
    /// The URL without passwords, for errors.
    url: String,
    key: String,
    conversion_key: String,
    /// The URL neither asks for replicas nor accepts a loss.
    needs_file: bool,
    known_id: KnownId,
    /// The time since which the id is known.
    known_since: OnceLock<SystemTime>,
    /// This process has asked for the id, or has written. Until then, it changes nothing.
    is_prepared: AtomicBool,
    /// The last time at which the store was found empty.
    emptied: Mutex<Option<Instant>>,
    /// The last reading of the [`Header`] has allowed the use of the store.
    is_admitted: AtomicBool,
    /// This store converts the rows, and so may use them before that has ended.
    is_converter: AtomicBool,
}

/// What a store says about itself.
pub(super) struct Header {
    format: u32,
    id: String,
    pub(super) conversion: Conversion,
}

impl Checks {
    pub(super) fn new(url: String, cluster: &str, needs_file: bool) -> Self {
        let (key, conversion_key) = (store_key(cluster), conversion_key(cluster));
        Self { url, key, conversion_key, needs_file, ..Self::default() }
    }

    /// Checks the settings of the servers, and the format and id of the store.
    pub(super) async fn check(&self, connection: &RedisConnection) -> Result<()> {
        self.check_settings(connection).await?;
        match self.check_id(connection, self.is_prepared()).await {
            // The other shards serve on while the one with the id is away.
            Err(error) if connection.is_cluster() && self.known_id.get().is_some() && is_outage(&error) => {
                Ok(())
            }
            checked => checked.map(drop),
        }
    }

    pub(super) fn is_prepared(&self) -> bool {
        self.is_prepared.load(Ordering::Relaxed)
    }

    /// Returns false if [`admit`](Self::admit) must decide.
    pub(super) fn is_admitted(&self) -> bool {
        self.is_admitted.load(Ordering::Relaxed)
    }

    /// Decides whether the rows may be used. It is decided again while there is no store, because any release may create one.
    ///
    /// # Errors
    /// `INCOMPATIBLE` until the store is updated.
    pub(super) fn admit(&self, header: Option<&Header>) -> Result<()> {
        let admitted = match header.map(|header| (header.conversion, header.format)) {
            Some((Conversion::NotBegun, found)) => Err(earlier_format(&self.url, found, FORMAT)),
            Some((Conversion::Begun, _)) if !self.is_converter.load(Ordering::Relaxed) => {
                Err(unfinished_update(&self.url, FORMAT))
            }
            _ => Ok(()),
        };
        self.is_admitted.store(header.is_some() && admitted.is_ok(), Ordering::Relaxed);
        admitted
    }

    pub(super) fn set_converter(&self, is_converter: bool) {
        self.is_converter.store(is_converter, Ordering::Relaxed);
    }

    /// Makes sure that writes will work, and creates the store if there is none. Returns its id.
    pub(super) async fn prepare(&self, connection: &RedisConnection, replicas: u16) -> Result<String> {
        if !self.is_prepared() {
            self.check_permissions(connection, replicas).await?;
        }
        let id = self.check_id(connection, true).await?;
        self.is_prepared.store(true, Ordering::Relaxed);
        id.ok_or_else(|| self.problem(&format!("has no text in the key {}", self.key)))
    }

    /// Returns a message if the store was found empty lately.
    pub(super) fn recent_loss(&self) -> Option<String> {
        let emptied = *self.emptied.lock().expect("no panic while locked");
        emptied.filter(|at| at.elapsed() < REPORTED_FOR).map(|_| self.problem(EMPTIED).message().to_owned())
    }

    /// Refuses a Redis that evicts states when its memory is full, or loses them in a crash. Managed servers forbid `CONFIG`, and
    /// Redis 6 takes only one section of `INFO`.
    async fn check_settings(&self, connection: &RedisConnection) -> Result<()> {
        let info = RedisCommand::new("INFO");
        for info in connection.run_on_all_servers(info).await.map_err(|error| self.named(&error))? {
            let RedisValue::Bytes(info) = info else { return Err(self.answers().unexpected()) };
            let info = String::from_utf8_lossy(&info);
            let field = |name| info.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
            match field("aof_enabled:") {
                found if found == Some("1") || !self.needs_file => {}
                Some(_) => return Err(self.problem(&format!("has `appendonly no`, {WITHOUT_FILE}"))),
                None => return Err(self.problem(&format!("reports no append-only file, {WITHOUT_FILE}"))),
            }
            let policy = field("maxmemory_policy:").unwrap_or_default();
            if policy.starts_with("allkeys-") {
                return Err(self.problem(&format!(
                    "has the maxmemory-policy {policy}, which deletes states when the memory is full; set it to noeviction"
                )));
            }
            if !matches!(policy, "" | "noeviction") && self.known_id.get().is_none() {
                tracing::warn!(target: STORAGE, url = self.url, policy,
                    "the maxmemory-policy of redis should be noeviction; this one deletes the rows of living silos");
            }
        }
        Ok(())
    }

    /// Tries the commands of the scripts, because a script's error does not name the refused command, and leaves half a commit.
    async fn check_permissions(&self, connection: &RedisConnection, replicas: u16) -> Result<()> {
        const COMMANDS: [&str; 11] = [
            "HSET KEY a b",
            "HGET KEY a",
            "HMGET KEY a b",
            "HDEL KEY b",
            "DEL KEY",
            "ZADD KEY 0 a",
            "ZRANGEBYLEX KEY - +",
            "ZRANGE KEY 0 0",
            "ZREM KEY a",
            "SET KEY a PX 1000",
            "DEL KEY",
        ];
        // In the slot of the id, so that a start needs only one shard.
        let key = format!("{0}:rehearsal:{{{0}}}:{1}", self.key, new_store_id());
        let commands = COMMANDS.map(|command| {
            let mut words = command.split(' ').map(|word| if word == "KEY" { &key } else { word });
            let command = RedisCommand::new(words.next().unwrap_or_default());
            words.fold(command, RedisCommand::arg)
        });
        // A full Redis still reads and deletes.
        let errors = connection.run_each(commands.into(), 0).await.into_iter().filter_map(Result::err);
        if let Some(error) = errors.into_iter().find(|error| !error.message().starts_with("OOM ")) {
            return Err(self.named(&error));
        }
        // These commands have no key by which a Redis Cluster could route them.
        connection.run_on_all_servers(RedisCommand::new("TIME")).await.map_err(|error| self.named(&error))?;
        if replicas > 0
            && let Err(error) =
                connection.run_on_all_servers(RedisCommand::new("WAIT").arg("0").arg("1")).await
        {
            return Err(self.problem(&format!("refuses WAIT, which replicas= needs: {}", error.message())));
        }
        Ok(())
    }

    /// Reads the format and the id of the store. With `may_write`, gives a store without an id one: a new one, or the one that
    /// it had before it was emptied.
    async fn check_id(&self, connection: &RedisConnection, may_write: bool) -> Result<Option<String>> {
        let was_admitted = self.is_admitted();
        let (known, mut found) = (self.known_id.get(), self.read_header(connection).await?);
        let id = found.as_ref().map(|header| &header.id);
        let is_emptied = known.is_some() && known.as_ref() != id && id.is_none_or(|id| self.is_successor(id));
        if may_write && (found.is_none() || is_emptied) {
            let id = known.unwrap_or_else(new_store_id);
            let set = RedisCommand::new("SET").arg(&self.key).arg(format!("{FORMAT} {id}"));
            self.run(connection, if found.is_none() { set.arg("NX") } else { set }).await?;
            found = self.read_header(connection).await?;
            if is_emptied {
                tracing::error!(target: STORAGE, url = self.url, "redis {EMPTIED}");
                *self.emptied.lock().expect("no panic while locked") = Some(Instant::now());
            }
        }
        if let Some(Header { id, .. }) = &found {
            self.known_id.check(id).map_err(|problem| self.problem(&problem))?;
            self.known_since.get_or_init(SystemTime::now);
        }
        match self.admit(found.as_ref()) {
            // A backup was restored, and the operation that waits for this check is past its own.
            Err(error) if was_admitted => Err(error),
            _ => Ok(found.map(|header| header.id)),
        }
    }

    /// Returns true for an id that was created while this process knew another: Redis was emptied, and a process that started
    /// then noticed it first. The older id wins, because the silos that run have announced it.
    fn is_successor(&self, id: &str) -> bool {
        let times = self.known_since.get().zip(created(id));
        times.is_some_and(|(since, created)| (*since..SystemTime::now() + CLOCK_SKEW).contains(&created))
    }

    async fn read_header(&self, connection: &RedisConnection) -> Result<Option<Header>> {
        let values: Result<Vec<_>> =
            connection.run_each(self.header_commands(), 0).await.into_iter().collect();
        self.header(&values.map_err(|error| self.named(&error))?)
    }

    /// In this order, because an update raises the format together with the mark.
    pub(super) fn header_commands(&self) -> Vec<RedisCommand> {
        [&self.key, &self.conversion_key].map(|key| RedisCommand::new("GET").arg(key)).into()
    }

    /// Reads the results of [`header_commands`](Self::header_commands).
    pub(super) fn header(&self, values: &[RedisValue]) -> Result<Option<Header>> {
        let [found, mark] = values else { return Err(self.answers().unexpected()) };
        let Some(found) = self.answers().string(found)? else { return Ok(None) };
        let found = String::from_utf8_lossy(found);
        let (format, id) = found.split_once(' ').unwrap_or((&found, ""));
        let Ok(format) = format.parse() else {
            return Err(self.problem(&format!("has an unreadable text in the key {}: {found:?}", self.key)));
        };
        check_format(format, FORMAT).map_err(|problem| self.problem(&problem))?;
        let conversion = match self.answers().string(mark)? {
            _ if format < FORMAT => Conversion::NotBegun,
            Some(_) => Conversion::Begun,
            None => Conversion::Done,
        };
        Ok(Some(Header { format, id: id.to_owned(), conversion }))
    }

    async fn run(&self, connection: &RedisConnection, command: RedisCommand) -> Result<RedisValue> {
        let result =
            connection.run_each(vec![command], 0).await.pop().ok_or_else(|| self.answers().unexpected())?;
        result.map_err(|error| self.named(&error))
    }

    /// Returns the error of an operation that was not carried out.
    pub(super) fn problem(&self, problem: &str) -> Error {
        unavailable(&self.url, problem)
    }

    pub(super) fn answers(&self) -> Answers<'_> {
        Answers::new(&self.url)
    }

    /// Adds the URL to an error.
    pub(super) fn named(&self, error: &Error) -> Error {
        self.problem(error.message()).with_delivered(error.delivered()).with_retryable(error.is_retryable())
    }
}

/// Returns true if a server did not answer, or cannot serve at the moment.
pub(super) fn is_outage(error: &Error) -> bool {
    error.is_retryable() || error.delivered() != Delivered::No
}
