//! Converts the rows that statements return. No I/O.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use prost::Message;
use quark_core::postgres::{FromSql, PostgresError, Row};
use quark_core::{Result, Text};

use crate::storage::commit::{Found, FoundWithKeys};
use crate::storage::items::{Generation, ItemPage};
use crate::storage::queues::{DueMessages, MessageId, Progress, Queue, QueueSummary, StoredMessage};
use crate::storage::{ActorKey, Record, Reminder, Tag, from_millis, to_millis};

/// The column `body` of a reminder. It is stored, so its form is frozen.
#[derive(Message)]
struct ReminderBody {
    #[prost(uint64, optional, tag = "1")]
    every_ms: Option<u64>,
    #[prost(string, tag = "2")]
    method: String,
    #[prost(string, tag = "3")]
    encoding: String,
    #[prost(bytes = "bytes", tag = "4")]
    arguments: Bytes,
    #[prost(uint32, tag = "5")]
    crashes: u32,
    #[prost(string, tag = "6")]
    problem: String,
}

pub(super) fn field<'a, T: FromSql<'a>>(row: &'a Row, at: usize) -> Result<T> {
    Ok(row.try_get(at).map_err(PostgresError::from)?)
}

pub(super) fn text(row: &Row, at: usize) -> Result<Text> {
    field::<&str>(row, at).map(Into::into)
}

/// Reads a text that is stored as bytes, because it may contain NUL.
pub(super) fn name(row: &Row, at: usize) -> Result<Text> {
    name_in(field(row, at)?)
}

fn name_in(bytes: &[u8]) -> Result<Text> {
    Ok(std::str::from_utf8(bytes).map_err(|_| PostgresError::unreadable("name"))?.into())
}

pub(super) fn bytes(row: &Row, at: usize) -> Result<Bytes> {
    field::<Vec<u8>>(row, at).map(Into::into)
}

pub(super) fn time(row: &Row, at: usize) -> Result<SystemTime> {
    field(row, at).map(from_millis)
}

/// Reads the columns `type, id`.
pub(super) fn actor(row: &Row) -> Result<ActorKey> {
    Ok(ActorKey { actor_type: text(row, 0)?, actor_id: text(row, 1)? })
}

/// Reads the columns `type, id, tag, silo, data, encoding, schema, written, life, collections`.
pub(super) fn found(row: &Row) -> Result<Found> {
    let (tag, silo) = (Tag(field::<i64>(row, 2)?.cast_unsigned()), text(row, 3)?);
    let Some(data) = field::<Option<Vec<u8>>>(row, 4)? else { return Ok(Found::Tombstone { tag, silo }) };
    let schema = field::<i64>(row, 6)?.try_into().map_err(|_| PostgresError::unreadable("schema"))?;
    let record =
        Record { tag, silo, data: data.into(), encoding: text(row, 5)?, schema, written: time(row, 7)? };
    Ok(Found::Record(record, generation(row, 8, 9)?))
}

/// The same, followed by the names of keys. Without a record or a mark, the tag is null.
pub(super) fn found_with_keys(row: &Row) -> Result<FoundWithKeys> {
    let names = field::<Vec<&[u8]>>(row, 10)?.into_iter().map(name_in).collect::<Result<_>>()?;
    let has_tag = field::<Option<i64>>(row, 2)?.is_some();
    Ok((if has_tag { found(row)? } else { Found::Nothing }, Some(names)))
}

fn generation(row: &Row, id: usize, index: usize) -> Result<Option<Generation>> {
    let generation = |id: i64| Ok(Generation { id: id.cast_unsigned(), index: bytes(row, index)? });
    field::<Option<i64>>(row, id)?.map(generation).transpose()
}

/// Reads the result of `quark.read_items`.
pub(super) fn items(rows: &[Row], most: usize) -> Result<ItemPage> {
    let Some(generation) = rows.first().map(|row| generation(row, 0, 2)).transpose()?.flatten() else {
        return Ok(ItemPage::default());
    };
    ItemPage::fill(generation, most, rows[1..].iter().map(|row| Ok((bytes(row, 1)?, bytes(row, 2)?))))
}

pub(super) fn reminder_body(reminder: &Reminder) -> Vec<u8> {
    let body = ReminderBody {
        every_ms: reminder.every.map(|every| every.as_millis().try_into().unwrap_or(u64::MAX)),
        method: reminder.method.to_string(),
        encoding: reminder.encoding.to_string(),
        arguments: reminder.arguments.clone(),
        crashes: reminder.crashes,
        problem: reminder.problem.to_string(),
    };
    body.encode_to_vec()
}

/// Reads the columns `type, id, name, due, body`.
pub(super) fn reminder(row: &Row) -> Result<Reminder> {
    let body =
        ReminderBody::decode(field::<&[u8]>(row, 4)?).map_err(|_| PostgresError::unreadable("reminder"))?;
    Ok(Reminder {
        name: name(row, 2)?,
        due: time(row, 3)?,
        every: body.every_ms.filter(|every| *every > 0).map(Duration::from_millis),
        method: body.method.into(),
        encoding: body.encoding.into(),
        arguments: body.arguments,
        crashes: body.crashes,
        problem: body.problem.into(),
    })
}

/// Reads the columns `type, id, name, length, sent, due`.
pub(super) fn queue(row: &Row) -> Result<QueueSummary> {
    Ok(QueueSummary {
        actor: actor(row)?,
        queue: Queue::named(name(row, 2)?),
        length: field::<i64>(row, 3)?.unsigned_abs(),
        sent: time(row, 4)?,
        due: time(row, 5)?,
    })
}

/// Reads the columns `id, sender, sent, version, due, note, body`, which follow another.
pub(super) fn message(row: &Row, queue: &Queue) -> Result<StoredMessage> {
    let id = field::<&[u8]>(row, 1)?.try_into().map_err(|_| PostgresError::unreadable("id of a message"))?;
    let has_sender = field::<Option<&[u8]>>(row, 2)?.is_some();
    Ok(StoredMessage {
        id: MessageId(u128::from_be_bytes(id)),
        sender: if has_sender { Queue::named(name(row, 2)?) } else { queue.clone() },
        sent: time(row, 3)?,
        progress: Progress {
            version: field::<i64>(row, 4)?.cast_unsigned(),
            due: time(row, 5)?,
            note: bytes(row, 6)?,
        },
        body: bytes(row, 7)?,
    })
}

/// Reads one actor's rows of `quark.read_due`.
pub(super) fn due_messages(rows: &[Row], now: SystemTime, most_queues: usize) -> Result<DueMessages> {
    let mut page = DueMessages::default();
    for rows in rows.chunk_by(|one, other| field::<&[u8]>(one, 0).ok() == field(other, 0).ok()) {
        let (queue, length, due) =
            (Queue::named(name(&rows[0], 0)?), field::<i64>(&rows[0], 8)?, field::<i64>(&rows[0], 9)?);
        if due > to_millis(now) {
            page.next = page.next.into_iter().chain([from_millis(due)]).min();
            continue;
        }
        let has_room = page.queues.len() < most_queues;
        let fits = |row: &&Row| has_room && matches!(field::<Option<&[u8]>>(row, 7), Ok(Some(_)));
        let front =
            rows.iter().take_while(fits).map(|row| message(row, &queue)).collect::<Result<Vec<_>>>()?;
        page.has_more |= (front.len() as i64) < length;
        if !front.is_empty() {
            page.queues.push((queue, front));
        }
    }
    Ok(page)
}
