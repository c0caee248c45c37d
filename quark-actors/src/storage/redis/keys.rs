//! Reads and sweeps the keys of calls. They do not expire by themselves, because a full Redis may evict what does.

use std::sync::Arc;
use std::time::SystemTime;

use quark_core::{RedisCommand, RedisValue, Result, Text};

use super::claims::Claims;
use super::connection::LazyConnection;
use super::format;
use super::listing::entries;
use super::mail_format::{self, ANSWER_ENDS, ANSWERS};
use super::script::{Part, Script, Table, text};
use crate::storage::queues::StoredKey;
use crate::storage::{ActorKey, STORAGE, to_millis};

/// The number of keys that one step of the sweep deletes.
const SWEPT_AT_ONCE: usize = 256;

pub(super) struct Keys {
    cluster: String,
    connection: Arc<LazyConnection>,
    sweeps: Claims,
}

impl Keys {
    pub(super) fn new(cluster: &str, connection: Arc<LazyConnection>) -> Self {
        Self { cluster: cluster.to_owned(), connection, sweeps: Claims::default() }
    }

    pub(super) async fn load(&self, actor: &ActorKey, name: Text) -> Result<Option<StoredKey>> {
        let key = format::partition_key(&self.cluster, actor.partition(), ANSWERS);
        let load = RedisCommand::new("HGET").arg(&key).arg(format::row_entry(actor, &name));
        let Some(RedisValue::Bytes(answer)) = self.connection.read(vec![load]).await?.pop() else {
            return Ok(None);
        };
        mail_format::parse_answer(name, answer)
            .map(Some)
            .ok_or_else(|| self.connection.unreadable("answer", &key))
    }

    /// Deletes the keys of these partitions that have ended, in the background.
    pub(super) fn begin_sweep(self: &Arc<Self>, partitions: &[u16]) {
        let (this, claim) = (self.clone(), self.sweeps.claim(partitions));
        tokio::spawn(async move {
            if let Err(error) = this.sweep(claim.partitions()).await {
                tracing::debug!(target: STORAGE, %error, "the sweep of keys is put off");
            }
        });
    }

    async fn sweep(&self, partitions: &[u16]) -> Result<()> {
        let oldest = |partition: &u16| {
            let key = format::partition_key(&self.cluster, *partition, ANSWER_ENDS);
            RedisCommand::new("ZRANGE").arg(key).arg("0").arg("0").arg("WITHSCORES")
        };
        let oldest = self.connection.read(partitions.iter().map(oldest).collect()).await?;
        // This clock only spares scripts; the server's decides.
        let now = to_millis(SystemTime::now());
        for (partition, oldest) in partitions.iter().zip(&oldest) {
            if entries(oldest)
                .nth(1)
                .and_then(mail_format::parse::<f64>)
                .is_some_and(|end| (end as i64) < now)
            {
                let mut step = Script::on(&self.cluster, Part::Sweep, *partition, Table::Answers);
                let step = step.arguments([text(SWEPT_AT_ONCE)]).command();
                while self.connection.read(vec![step.clone()]).await? == [RedisValue::Integer(1)] {}
            }
        }
        Ok(())
    }
}
