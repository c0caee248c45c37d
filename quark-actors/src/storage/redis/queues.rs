//! Reads messages and keys.

use std::time::SystemTime;

use bytes::Bytes;
use futures_util::future::try_join_all;
use quark_core::{Error, RedisCommand, RedisValue, Result, Text};

use super::connection::LazyConnection;
use super::format;
use super::listing::{self, entries, items, limit};
use super::mail_format::{self, ANSWER_ENDS, ANSWERS, MAIL, MAIL_INDEX, QUEUES};
use super::script::{Part, Script, Table, text};
use crate::storage::queues::{DueMessages, PageSize, Queue, QueueSummary, StoredKey, StoredMessage};
use crate::storage::{ActorKey, MAX_LIST_BYTES, PARTITIONS, from_millis, to_millis};

/// The maximum number of messages in a page of a queue, because a script stops the server.
const MAX_PAGE: usize = 1_000;
/// The highest number with 16 digits.
const LAST_POSITION: u64 = 9_999_999_999_999_999;

pub(super) struct Queues<'a> {
    cluster: &'a str,
    connection: &'a LazyConnection,
}

impl<'a> Queues<'a> {
    pub(super) fn new(cluster: &'a str, connection: &'a LazyConnection) -> Self {
        Self { cluster, connection }
    }

    pub(super) async fn key(&self, actor: &ActorKey, name: Text) -> Result<Option<StoredKey>> {
        let key = format::partition_key(self.cluster, actor.partition(), ANSWERS);
        let load = RedisCommand::new("HGET").arg(&key).arg(format::row_entry(actor, &name));
        let Some(RedisValue::Bytes(answer)) = self.connection.read(vec![load]).await?.pop() else {
            return Ok(None);
        };
        mail_format::parse_answer(name, answer)
            .map(Some)
            .ok_or_else(|| self.connection.unreadable("answer", &key))
    }

    /// Lists by partition, then by end and name.
    pub(super) async fn list_keys(
        &self,
        after: Option<(ActorKey, StoredKey)>,
        most: usize,
    ) -> Result<Vec<(ActorKey, StoredKey)>> {
        let first = after.as_ref().map_or(0, |(actor, _)| actor.partition());
        let mut after = after
            .map(|(actor, key)| (to_millis(key.until), format::row_entry(&actor, &key.name).into_bytes()));
        for partition in first..PARTITIONS {
            let (ends, after) = (
                format::partition_key(self.cluster, partition, ANSWER_ENDS),
                after.take().unwrap_or_default(),
            );
            // Keys that end at the same time as the last one come again.
            for skipped in (0..).step_by(MAX_PAGE) {
                let range = RedisCommand::new("ZRANGE")
                    .arg(&ends)
                    .arg(after.0.to_string())
                    .arg("+inf")
                    .arg("BYSCORE");
                let range =
                    range.arg("LIMIT").arg(skipped.to_string()).arg(MAX_PAGE.to_string()).arg("WITHSCORES");
                let found = self.connection.read(vec![range]).await?;
                let found: Vec<_> = found.iter().flat_map(entries).collect();
                let new = found.as_chunks().0.iter().filter(|[entry, end]| {
                    mail_format::parse::<f64>(end)
                        .is_some_and(|end| (end as i64, *entry) > (after.0, &after.1[..]))
                });
                let keys = self
                    .keys(new.filter_map(|[entry, _]| format::parse_row_entry(entry)).collect(), most)
                    .await?;
                if !keys.is_empty() {
                    return Ok(keys);
                }
                if found.len() < 2 * MAX_PAGE {
                    break;
                }
            }
        }
        Ok(Vec::new())
    }

    /// Reads the first `most` of these keys that still exist.
    async fn keys(&self, names: Vec<(ActorKey, Text)>, most: usize) -> Result<Vec<(ActorKey, StoredKey)>> {
        let (mut found, mut bytes) = (Vec::new(), 0);
        for names in names.chunks(most.clamp(1, 64)) {
            let keys = try_join_all(names.iter().map(|(actor, name)| self.key(actor, name.clone()))).await?;
            bytes += keys.iter().flatten().map(|key| key.body.len()).sum::<usize>();
            found.extend(names.iter().zip(keys).filter_map(|((actor, _), key)| Some((actor.clone(), key?))));
            if found.len() >= most || bytes >= MAX_LIST_BYTES {
                break;
            }
        }
        found.truncate(most);
        Ok(found)
    }

    pub(super) async fn due(&self, actor: &ActorKey, now: SystemTime, size: PageSize) -> Result<DueMessages> {
        let arguments = [format::row_entry(actor, ""), format!("{:019}", to_millis(now))].map(Bytes::from);
        let sizes = [size.queues, size.each, size.bytes].map(|size| text(limit(size)));
        self.run(Part::Due, actor, arguments.into_iter().chain(sizes).collect(), parse_due).await
    }

    pub(super) async fn read(
        &self,
        actor: &ActorKey,
        queue: &Queue,
        after: Option<u64>,
        most: usize,
    ) -> Result<Vec<(u64, StoredMessage)>> {
        let after = after.map(|after| format!("{:016}", after.min(LAST_POSITION))).unwrap_or_default();
        let entry = mail_format::queue_entry(actor, queue);
        let arguments = vec![entry.into(), after.into(), text(most.min(MAX_PAGE)), text(MAX_LIST_BYTES)];
        self.run(Part::Page, actor, arguments, |messages| parse_messages(queue, messages)).await
    }

    pub(super) async fn list(
        &self,
        partitions: &[u16],
        after: Option<(ActorKey, Queue)>,
        most: usize,
    ) -> Result<Vec<QueueSummary>> {
        let mut after =
            after.map(|(actor, queue)| (actor.partition(), mail_format::queue_entry(&actor, &queue)));
        let mut found = Vec::new();
        // Queues end between the two reads, and a short page would mark the end.
        while found.len() < most {
            let wanted = most - found.len();
            let names = listing::find(
                self.connection,
                self.cluster,
                MAIL_INDEX,
                partitions,
                Some(QUEUES),
                after,
                wanted,
            );
            let mut names = names.await?;
            let load = |(partition, entry): &(u16, String)| {
                RedisCommand::new("HGET").arg(self.mail(*partition)).arg(entry)
            };
            let rows = self.connection.read(names.iter().map(load).collect()).await?;
            for ((partition, entry), row) in names.iter().zip(rows) {
                let RedisValue::Bytes(row) = row else { continue };
                found.push(mail_format::parse_queue(entry, row).ok_or_else(|| self.unreadable(*partition))?);
            }
            if names.len() < wanted {
                break;
            }
            after = names.pop();
        }
        Ok(found)
    }

    async fn run<T>(
        &self,
        script: Part,
        actor: &ActorKey,
        arguments: Vec<Bytes>,
        parse: impl FnOnce(&RedisValue) -> Option<T>,
    ) -> Result<T> {
        let partition = actor.partition();
        let command = Script::on(self.cluster, script, partition, Table::Mail).arguments(arguments).command();
        self.connection
            .read(vec![command])
            .await?
            .first()
            .and_then(parse)
            .ok_or_else(|| self.unreadable(partition))
    }

    fn mail(&self, partition: u16) -> String {
        format::partition_key(self.cluster, partition, MAIL)
    }

    fn unreadable(&self, partition: u16) -> Error {
        self.connection.unreadable("queue", &self.mail(partition))
    }
}

fn parse_due(page: &RedisValue) -> Option<DueMessages> {
    let [RedisValue::Integer(has_more), RedisValue::Bytes(next), RedisValue::List(queues)] = items(page)?
    else {
        return None;
    };
    let parse_queue = |queue| {
        let [RedisValue::Bytes(name), front] = items(queue)? else { return None };
        let queue = Queue::named(std::str::from_utf8(name).ok()?);
        let front = parse_messages(&queue, front)?.into_iter().map(|(_, message)| message).collect();
        Some((queue, front))
    };
    let queues = queues.iter().map(parse_queue).collect::<Option<_>>()?;
    Some(DueMessages { queues, has_more: *has_more == 1, next: mail_format::parse(next).map(from_millis) })
}

fn parse_messages(queue: &Queue, messages: &RedisValue) -> Option<Vec<(u64, StoredMessage)>> {
    let parse = |message| {
        let [RedisValue::Bytes(id), RedisValue::Bytes(row), RedisValue::Bytes(body)] = items(message)? else {
            return None;
        };
        mail_format::parse_message(queue, id, row.clone(), body.clone())
    };
    items(messages)?.iter().map(parse).collect()
}
