//! Adds the entries `t:` of the queues that an earlier release has written, in small steps.
//!
//! Such a release is noticed when it counts, which it does for each new message and each new front of a queue for turns. A new
//! front of jobs goes unnoticed until the old one is due.

use quark_core::{RedisCommand, RedisValue, Result};

use super::connection::LazyConnection;
use super::format;
use super::listing::items;
use super::mail_format::MAIL;
use super::read_cache::ReadCache;
use super::script::{Part, Script, Table, text};

/// The number of queues in one step.
const QUEUES_AT_ONCE: usize = 256;
/// The number of steps in one pipeline, behind which other reads wait.
const STEPS_AT_ONCE: usize = 8;

/// Makes one pass through each of these partitions that needs one, or ends the pass that was begun.
pub(super) async fn run(
    cluster: &str,
    connection: &LazyConnection,
    cache: &ReadCache,
    partitions: &[u16],
) -> Result<()> {
    let look = |partition| {
        let mail = format::partition_key(cluster, partition, MAIL);
        RedisCommand::new("HMGET").arg(mail).arg("last").arg("indexed").arg("indexing")
    };
    let is_behind = |fields: &RedisValue| match items(fields) {
        Some([last, indexed, indexing]) => Ok(last != indexed || *indexing != RedisValue::Nil),
        _ => Err(connection.answers().unexpected()),
    };
    let mut behind = cache.select("indexed", partitions, look, is_behind).await?;
    while !behind.is_empty() {
        let some = behind.split_off(behind.len().saturating_sub(STEPS_AT_ONCE));
        let step = |partition: &u16| {
            Script::on(cluster, Part::Reindex, *partition, Table::Mail)
                .arguments([text(QUEUES_AT_ONCE)])
                .command()
        };
        let answers = connection.read(some.iter().map(step).collect()).await?;
        let unfinished =
            some.into_iter().zip(answers).filter(|(_, answer)| *answer == RedisValue::Integer(1));
        behind.extend(unfinished.map(|(partition, _)| partition));
    }
    Ok(())
}
