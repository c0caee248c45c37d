//! Reads messages and keys.

use std::ops::Range;
use std::time::SystemTime;

use bytes::Bytes;
use futures_util::future::try_join_all;
use quark_core::{Error, RedisCommand, RedisValue, Result, Text};

use super::connection::LazyConnection;
use super::format;
use super::listing::{self, items, limit};
use super::mail_format::{self, ANSWER_ENDS, ANSWERS, MAIL, MAIL_INDEX, QUEUES};
use super::read_cache::ReadCache;
use super::script::{Part, Script, Table, text};
use crate::storage::queues::{DueMessages, PageSize, Queue, QueueSummary, StoredKey, StoredMessage};
use crate::storage::{ActorKey, MAX_LIST_BYTES, PARTITIONS, from_millis, to_millis};

/// The maximum number of messages in a page of a queue, because a script stops the server.
const MAX_PAGE: usize = 1_000;
/// The highest number with 16 digits.
const LAST_POSITION: u64 = 9_999_999_999_999_999;

/// The place of a key in a listing: its partition, its end and its entry.
type KeyPlace = (u16, i64, Bytes);

pub(super) struct Queues<'a> {
    cluster: &'a str,
    connection: &'a LazyConnection,
    cache: &'a ReadCache,
}

impl<'a> Queues<'a> {
    pub(super) fn new(cluster: &'a str, connection: &'a LazyConnection, cache: &'a ReadCache) -> Self {
        Self { cluster, connection, cache }
    }

    pub(super) async fn key(&self, actor: &ActorKey, name: Text) -> Result<Option<StoredKey>> {
        let found = self.connection.read(vec![self.key_command(actor, &name)]).await?;
        self.key_in(&found[0], actor, name)
    }

    fn key_command(&self, actor: &ActorKey, name: &str) -> RedisCommand {
        let answers = format::partition_key(self.cluster, actor.partition(), ANSWERS);
        RedisCommand::new("HGET").arg(answers).arg(format::row_entry(actor, name))
    }

    /// Reads the answer to a [`key_command`](Self::key_command).
    fn key_in(&self, found: &RedisValue, actor: &ActorKey, name: Text) -> Result<Option<StoredKey>> {
        let Some(answer) = self.connection.answers().string(found)? else { return Ok(None) };
        let answers = || format::partition_key(self.cluster, actor.partition(), ANSWERS);
        mail_format::parse_answer(name, answer.clone())
            .map(Some)
            .ok_or_else(|| self.connection.unreadable("answer", &answers()))
    }

    /// Lists by partition, then by end and name.
    pub(super) async fn list_keys(
        &self,
        after: Option<(ActorKey, StoredKey)>,
        most: usize,
    ) -> Result<Vec<(ActorKey, StoredKey)>> {
        let mut after = after.map_or_else(KeyPlace::default, |(actor, key)| {
            (actor.partition(), to_millis(key.until), format::row_entry(&actor, &key.name).into())
        });
        loop {
            let mut places = self.places_after(&after).await?;
            let names = places.iter().filter_map(|(_, _, entry)| format::parse_row_entry(entry));
            let keys = self.keys(names.collect(), most).await?;
            match places.pop() {
                // These keys were swept meanwhile.
                Some(last) if keys.is_empty() => after = last,
                _ => return Ok(keys),
            }
        }
    }

    /// Returns the places of the next keys; none at the end.
    async fn places_after(&self, after: &KeyPlace) -> Result<Vec<KeyPlace>> {
        let (partition, end, _) = *after;
        let mut found = Vec::new();
        // Keys that end at the same time as the last one come again.
        for skipped in (0..).step_by(MAX_PAGE) {
            found = self.places(partition..partition + 1, end, skipped).await?;
            let is_last = found.len() < MAX_PAGE;
            found.retain(|place| place > after);
            if is_last {
                break;
            }
            if !found.is_empty() {
                return Ok(found);
            }
        }
        // Few partitions at first, since one may fill the page; then more, since many may be empty.
        let (mut next, mut count) = (partition + 1, 1);
        while found.len() < MAX_PAGE && next < PARTITIONS {
            found.extend(self.places(next..PARTITIONS.min(next + count), 0, 0).await?);
            (next, count) = (next + count, 64.min(count * 2));
        }
        found.truncate(MAX_PAGE);
        Ok(found)
    }

    /// Returns a page of each partition's keys that end at `from` or later, without the first `skipped`.
    async fn places(&self, partitions: Range<u16>, from: i64, skipped: usize) -> Result<Vec<KeyPlace>> {
        let range = |partition| {
            let ends = format::partition_key(self.cluster, partition, ANSWER_ENDS);
            let range =
                RedisCommand::new("ZRANGE").arg(ends).arg(from.to_string()).arg("+inf").arg("BYSCORE");
            range.arg("LIMIT").arg(skipped.to_string()).arg(MAX_PAGE.to_string()).arg("WITHSCORES")
        };
        let (lists, mut found) =
            (self.connection.read(partitions.clone().map(range).collect()).await?, Vec::new());
        for (partition, list) in partitions.zip(&lists) {
            let keys = self.connection.answers().scored(list)?;
            found.extend(keys.into_iter().map(|(entry, end)| (partition, end, entry.clone())));
        }
        Ok(found)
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
        let (mut found, bounds) = (Vec::new(), listing::bounds(Some(QUEUES)));
        let partitions = &match after {
            None => self.cache.with_entries(MAIL_INDEX, partitions, &bounds).await?,
            Some(_) => partitions.to_vec(),
        };
        // Queues end between the two reads, and a short page would mark the end.
        while found.len() < most {
            let wanted = most - found.len();
            let names = listing::find(
                self.connection,
                self.cluster,
                MAIL_INDEX,
                partitions,
                bounds.clone(),
                after,
                wanted,
            );
            let mut names = names.await?;
            found.extend(self.summaries(&names).await?.into_iter().flatten());
            if names.len() < wanted {
                break;
            }
            after = names.pop();
        }
        Ok(found)
    }

    pub(super) async fn list_due(
        &self,
        partitions: &[u16],
        until: SystemTime,
        after: Option<QueueSummary>,
        most: usize,
    ) -> Result<Vec<QueueSummary>> {
        let mut after = after.map(|after| (after.actor.partition(), mail_format::time_entry(&after)));
        let mut found = Vec::new();
        while found.len() < most {
            let (wanted, bounds) = (MAX_PAGE.min(most - found.len()), mail_format::due_by(until));
            let partitions = &match after {
                None => self.cache.with_entries(MAIL_INDEX, partitions, &bounds).await?,
                Some(_) => partitions.to_vec(),
            };
            let mut times =
                listing::find(self.connection, self.cluster, MAIL_INDEX, partitions, bounds, after, wanted)
                    .await?;
            let names: Vec<_> = times
                .iter()
                .map(|(partition, time)| (*partition, mail_format::queue_entry_of(time)))
                .collect();
            // Queues change between the two reads.
            for ((_, time), queue) in times.iter().zip(self.summaries(&names).await?) {
                found.extend(queue.filter(|queue| mail_format::time_entry(queue) == *time));
            }
            if times.len() < wanted {
                break;
            }
            after = times.pop();
        }
        Ok(found)
    }

    /// Reads the queues that have these entries `q:`, if they still exist.
    async fn summaries(&self, names: &[(u16, String)]) -> Result<Vec<Option<QueueSummary>>> {
        let load = |(partition, entry): &(u16, String)| {
            RedisCommand::new("HGET").arg(self.mail(*partition)).arg(entry)
        };
        let rows = self.connection.read(names.iter().map(load).collect()).await?;
        let summary = |((partition, entry), row): (&(u16, String), RedisValue)| {
            let Some(row) = self.connection.answers().string(&row)? else { return Ok(None) };
            mail_format::parse_queue(entry, row.clone()).map(Some).ok_or_else(|| self.unreadable(*partition))
        };
        names.iter().zip(rows).map(summary).collect()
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
    let [RedisValue::Integer(has_more @ (0 | 1)), RedisValue::Bytes(next), RedisValue::List(queues)] =
        items(page)?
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
    let next = if next.is_empty() { None } else { Some(from_millis(mail_format::parse(next)?)) };
    Some(DueMessages { queues, has_more: *has_more == 1, next })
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
