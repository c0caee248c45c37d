//! The keys in Redis and the record format.
//!
//! ```text
//! <cluster>:store                   "<format> <id of the store>"
//! <cluster>:conversion:{…}          empty; there until an update of the format has ended
//! <cluster>:{1a3}:record:Cart:ann   hash: meta "<tag> <encoding> <schema> <written ms> <silo>", data
//! <cluster>:{1a3}:mark:Cart:bob     "<tag> <silo>" of an actor without a state; expires. A record takes precedence
//! <cluster>:{1a3}:record-index      sorted set: "Cart:ann" with the score 0, for lists
//! <cluster>:{1a3}:due               sorted set: "Cart:ann:close" with the time in ms of that reminder, unless it was set aside
//! <cluster>:{1a3}:reminder-rows     hash: "Cart:ann:close" to "<time ms> <interval ms> <crashes> <encoding> <method> <problem>",
//!                                   a line feed and the arguments
//! <cluster>:{1a3}:reminders         sorted set: "Cart:ann:close" with the score 0, for lists and deletions
//! ```
//!
//! `1a3` is the partition of the actor. The braces make it the hash tag in a Redis Cluster. [`mail_format`](super::mail_format)
//! has the forms of messages and keys, [`items`](super::items) those of collections, and [`job_format`](super::job_format) those of jobs.

use std::time::Duration;

use bytes::Bytes;
use quark_core::Text;

use crate::storage::names::{escape, unescape};
use crate::storage::{ActorKey, Record, Reminder, Tag, from_millis, to_millis};

/// The format of the keys and records.
pub(super) const FORMAT: u32 = 3;

pub(super) const RECORD: &str = "record";
pub(super) const RECORD_INDEX: &str = "record-index";
pub(super) const REMINDERS: &str = "reminder-rows";

pub(super) fn store_key(cluster: &str) -> String {
    format!("{cluster}:store")
}

/// It is in the slot of the [`store_key`].
pub(super) fn conversion_key(cluster: &str) -> String {
    format!("{cluster}:conversion:{{{}}}", store_key(cluster))
}

pub(super) fn record_key(cluster: &str, actor: &ActorKey) -> String {
    format!("{cluster}:{{{:03x}}}:{RECORD}:{}", actor.partition(), index_entry(actor))
}

pub(super) fn mark_key(cluster: &str, actor: &ActorKey) -> String {
    format!("{cluster}:{{{:03x}}}:mark:{}", actor.partition(), index_entry(actor))
}

/// Returns a key of a partition, such as `due`.
pub(super) fn partition_key(cluster: &str, partition: u16, name: &str) -> String {
    format!("{cluster}:{{{partition:03x}}}:{name}")
}

pub(super) fn index_entry(actor: &ActorKey) -> String {
    format!("{}:{}", escape(&actor.actor_type, ':'), actor.actor_id)
}

pub(super) fn parse_index_entry(entry: &[u8]) -> Option<ActorKey> {
    let (actor_type, actor_id) = std::str::from_utf8(entry).ok()?.split_once(':')?;
    Some(ActorKey::new(unescape(actor_type, ':'), actor_id))
}

pub(super) fn meta(record: &Record) -> String {
    let Record { tag, encoding, schema, written, silo, .. } = record;
    format!("{} {} {schema} {} {silo}", tag.0, escape(encoding, ' '), to_millis(*written))
}

pub(super) fn parse_record(meta: &[u8], data: Bytes) -> Option<Record> {
    let mut fields = std::str::from_utf8(meta).ok()?.splitn(5, ' ');
    Some(Record {
        tag: Tag(fields.next()?.parse().ok()?),
        encoding: unescape(fields.next()?, ' ').into(),
        schema: fields.next()?.parse().ok()?,
        written: from_millis(fields.next()?.parse().ok()?),
        // Last, because it may contain spaces.
        silo: fields.next()?.into(),
        data,
    })
}

pub(super) fn mark(tag: Tag, silo: &str) -> String {
    format!("{} {silo}", tag.0)
}

pub(super) fn parse_mark(mark: &[u8]) -> Option<(Tag, Text)> {
    let (tag, silo) = std::str::from_utf8(mark).ok()?.split_once(' ')?;
    Some((Tag(tag.parse().ok()?), silo.into()))
}

/// Returns the entry that names a reminder, a queue or a key in the sorted sets and hashes of its partition. With an empty
/// `name`, returns the prefix of all the actor's entries.
pub(super) fn row_entry(actor: &ActorKey, name: &str) -> String {
    format!("{}:{}:{name}", escape(&actor.actor_type, ':'), escape(&actor.actor_id, ':'))
}

pub(super) fn parse_row_entry(entry: &[u8]) -> Option<(ActorKey, Text)> {
    let mut parts = std::str::from_utf8(entry).ok()?.splitn(3, ':');
    let (actor_type, actor_id, name) = (parts.next()?, parts.next()?, parts.next()?);
    Some((ActorKey::new(unescape(actor_type, ':'), unescape(actor_id, ':')), name.into()))
}

pub(super) fn reminder_value(reminder: &Reminder) -> Vec<u8> {
    let every = reminder.every.unwrap_or_default().as_millis();
    let [encoding, method] = [&reminder.encoding, &reminder.method].map(|text| escape(text, ' '));
    let problem = reminder.problem.replace('\n', " ");
    let head =
        format!("{} {every} {} {encoding} {method} {problem}\n", to_millis(reminder.due), reminder.crashes);
    [head.as_bytes(), &reminder.arguments].concat()
}

pub(super) fn parse_reminder(name: &str, value: &[u8]) -> Option<Reminder> {
    let end = value.iter().position(|byte| *byte == b'\n')?;
    let mut fields = std::str::from_utf8(&value[..end]).ok()?.splitn(6, ' ');
    let due = from_millis(fields.next()?.parse().ok()?);
    let every = Duration::from_millis(fields.next()?.parse().ok()?);
    Some(Reminder {
        name: name.into(),
        due,
        every: (!every.is_zero()).then_some(every),
        crashes: fields.next()?.parse().ok()?,
        encoding: unescape(fields.next()?, ' ').into(),
        method: unescape(fields.next()?, ' ').into(),
        // Last, because it may contain spaces.
        problem: fields.next()?.into(),
        arguments: value[end + 1..].to_vec().into(),
    })
}

/// Returns the due time as a score for the sorted set `due`; empty for a reminder that was set aside.
pub(super) fn score(reminder: &Reminder) -> String {
    if reminder.problem.is_empty() { to_millis(reminder.due).to_string() } else { String::new() }
}

#[cfg(test)]
#[path = "../../../tests/unit/storage/redis/format.rs"]
mod tests;
