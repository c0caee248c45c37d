//! The store in Redis.

mod connection;
mod keys_and_records;
mod listing;
mod lua_scripts;
mod reminders;

use std::sync::Arc;

use quark_core::{BoxFuture, RedisClient, RedisCommand, RedisUrl, RedisValue, Result, Text};

use self::connection::LazyConnection;
use super::{ActorKey, Record, ReminderStore, Store, StoreOptions, Tag, unavailable};

#[derive(Clone)]
pub(super) struct RedisStateStore(Arc<Inner>);

struct Inner {
    connection: LazyConnection,
    /// A separate connection for writes that wait for replicas, because `WAIT` blocks its connection.
    write_connection: Option<LazyConnection>,
    /// The URL without passwords, for errors.
    url: String,
    cluster: String,
    replicas: u16,
    max_state: usize,
}

impl RedisStateStore {
    pub(super) fn new(url: &RedisUrl, replicas: u16, cluster: &str, options: StoreOptions) -> Result<Self> {
        let connection = || -> Result<LazyConnection> {
            let client = RedisClient::new("storage", url.clone(), options.redis_credentials.clone())?;
            Ok(LazyConnection::new(client, url.to_string(), cluster.to_owned()))
        };
        Ok(Self(Arc::new(Inner {
            connection: connection()?,
            write_connection: (replicas > 0).then(connection).transpose()?,
            url: url.to_string(),
            cluster: cluster.to_owned(),
            replicas,
            max_state: options.max_state,
        })))
    }

    /// Runs an operation that holds the store, so that its future can outlive the handle.
    fn run<T, F: Future<Output = Result<T>> + Send + 'static>(
        &self,
        operation: impl FnOnce(Arc<Inner>) -> F,
    ) -> BoxFuture<'static, Result<T>> {
        Box::pin(operation(self.0.clone()))
    }
}

impl Inner {
    /// Begins the command of a script that replaces or deletes the record with the tag `over`.
    fn script(&self, script: &str, actor: &ActorKey, over: &str, accepted: &str) -> RedisCommand {
        let command = RedisCommand::new("EVAL").arg(script).arg("5");
        let command = command.arg(keys_and_records::record_key(&self.cluster, actor));
        let keys = ["actors", "due", "rem", "reminders"];
        let keys = keys.map(|name| keys_and_records::partition_key(&self.cluster, actor.partition(), name));
        let command = keys.iter().fold(command, RedisCommand::arg);
        command.arg(over).arg(accepted).arg(keys_and_records::index_entry(actor))
    }

    fn load_command(&self, actor: &ActorKey) -> RedisCommand {
        RedisCommand::new("HMGET")
            .arg(keys_and_records::record_key(&self.cluster, actor))
            .arg("meta")
            .arg("data")
    }

    /// Reads the result of [`load_command`](Self::load_command).
    fn record(&self, actor: &ActorKey, value: &RedisValue) -> Result<Option<Record>> {
        let RedisValue::List(fields) = value else { return Ok(None) };
        let [RedisValue::Bytes(meta), RedisValue::Bytes(data)] = &fields[..] else { return Ok(None) };
        let record = keys_and_records::parse_record(meta, data.clone());
        record.map(Some).ok_or_else(|| {
            let key = keys_and_records::record_key(&self.cluster, actor);
            unavailable(&self.url, &format!("has an unreadable record in the key {key}"))
        })
    }
}

impl Store for RedisStateStore {
    fn id(&self) -> BoxFuture<'static, Result<String>> {
        self.run(|store| async move { store.connection.store_id().await })
    }

    fn load(&self, actor: ActorKey) -> BoxFuture<'static, Result<Option<Record>>> {
        self.run(|store| async move {
            let values = store.read(|| vec![store.load_command(&actor)]).await?;
            store.record(&actor, &values[0])
        })
    }

    fn save(&self, actor: ActorKey, over: Option<Tag>, record: Record) -> BoxFuture<'static, Result<bool>> {
        self.save_with_reminders(actor, over, record, Vec::new())
    }

    fn delete(&self, actor: ActorKey, over: Tag) -> BoxFuture<'static, Result<bool>> {
        self.run(move |store| async move {
            let over = over.0.to_string();
            // In ASCII, `;` follows `:`, so this range covers all the actor's reminders.
            let names = reminders::entry(&actor, "");
            let (first, end) = (format!("[{names}"), format!("({};", names.trim_end_matches(':')));
            let delete = |accepted: &str| {
                store.script(lua_scripts::DELETE, &actor, &over, accepted).arg(&first).arg(&end)
            };
            store.write(delete, &over, "").await
        })
    }

    fn list(
        &self,
        actor_type: Option<Text>,
        after: Option<ActorKey>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(ActorKey, Record)>>> {
        self.run(move |store| async move { store.list(actor_type.as_deref(), after.as_ref(), most).await })
    }

    fn system(&self) -> &'static str {
        "redis"
    }

    fn reminders(&self) -> Option<&dyn ReminderStore> {
        Some(self)
    }
}
