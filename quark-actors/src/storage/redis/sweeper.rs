//! Deletes keys that have ended, the messages of cleared queues and discarded items, in small steps. Keys do not expire by themselves, because a
//! full Redis may evict what does.

use std::sync::Arc;
use std::time::SystemTime;

use quark_core::{RedisCommand, RedisValue, Result};

use super::claims::Claims;
use super::connection::LazyConnection;
use super::format;
use super::items::ITEM_INDEX;
use super::listing;
use super::mail_format::{ANSWER_ENDS, MAIL_INDEX};
use super::read_cache::ReadCache;
use super::script::{Part, Script, Table, text};
use crate::storage::{STORAGE, to_millis};

/// The number of keys, messages or items that one step deletes.
const SWEPT_AT_ONCE: usize = 256;

pub(super) struct Sweeper {
    cluster: String,
    connection: Arc<LazyConnection>,
    cache: Arc<ReadCache>,
    claims: Claims,
}

impl Sweeper {
    pub(super) fn new(cluster: &str, connection: Arc<LazyConnection>, cache: Arc<ReadCache>) -> Self {
        Self { cluster: cluster.to_owned(), connection, cache, claims: Claims::default() }
    }

    /// Sweeps these partitions in the background.
    pub(super) fn begin(self: &Arc<Self>, partitions: &[u16]) {
        let (this, claim) = (self.clone(), self.claims.claim(partitions));
        tokio::spawn(async move {
            if let Err(error) = this.sweep(claim.partitions()).await {
                tracing::debug!(target: STORAGE, %error, "a sweep is put off");
            }
        });
    }

    async fn sweep(&self, partitions: &[u16]) -> Result<()> {
        let oldest = |partition| {
            let key = format::partition_key(&self.cluster, partition, ANSWER_ENDS);
            RedisCommand::new("ZRANGE").arg(key).arg("0").arg("0").arg("WITHSCORES")
        };
        // This clock only spares scripts; the server's decides.
        let now = to_millis(SystemTime::now());
        let has_ended = |oldest: &RedisValue| {
            Ok(self.connection.answers().scored(oldest)?.first().is_some_and(|(_, end)| *end < now))
        };
        for partition in self.cache.select("oldest key", partitions, oldest, has_ended).await? {
            self.repeat(Part::Sweep, partition, Table::Answers).await?;
        }
        let gone = listing::bounds(Some("g"));
        for partition in self.cache.with_entries(MAIL_INDEX, partitions, &gone).await? {
            self.repeat(Part::Purge, partition, Table::Mail).await?;
        }
        for partition in self.cache.with_entries(ITEM_INDEX, partitions, &gone).await? {
            self.repeat(Part::Clean, partition, Table::Items).await?;
        }
        Ok(())
    }

    async fn repeat(&self, step: Part, partition: u16, table: Table) -> Result<()> {
        let step =
            Script::on(&self.cluster, step, partition, table).arguments([text(SWEPT_AT_ONCE)]).command();
        while self.connection.read(vec![step.clone()]).await? == [RedisValue::Integer(1)] {}
        Ok(())
    }
}
