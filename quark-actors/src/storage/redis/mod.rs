//! The store in Redis.

mod connection;
mod keys_and_records;
mod listing;
mod lua_scripts;
mod reminders;
mod states;

use std::sync::Arc;

use quark_core::{BoxFuture, RedisClient, RedisUrl, Result, Text};

use self::connection::LazyConnection;
use super::{ActorKey, Record, ReminderStore, Store, StoreOptions, Tag};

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

impl Store for RedisStateStore {
    fn id(&self) -> BoxFuture<'static, Result<String>> {
        self.run(|store| async move { store.connection.store_id().await })
    }

    fn load(&self, actor: ActorKey) -> BoxFuture<'static, Result<Option<Record>>> {
        self.run(|store| async move { store.load(actor).await })
    }

    fn save(&self, actor: ActorKey, over: Option<Tag>, record: Record) -> BoxFuture<'static, Result<bool>> {
        self.save_with_reminders(actor, over, record, Vec::new())
    }

    fn delete(&self, actor: ActorKey, over: Tag) -> BoxFuture<'static, Result<bool>> {
        self.run(move |store| async move { store.delete(actor, over).await })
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
