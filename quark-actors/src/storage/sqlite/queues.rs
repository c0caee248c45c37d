//! The SQL statements that read and write messages. They name their indexes, so that no statistics can make one read a whole
//! queue.

use std::time::SystemTime;

use rusqlite::types::Type;
use rusqlite::{Connection, OptionalExtension as _, Result, Row, params};

use crate::storage::queues::{
    DueMessages, MessageId, PageSize, Progress, Queue, QueueSummary, StoredMessage,
};
use crate::storage::{ActorKey, MAX_LIST_BYTES, from_millis, to_millis};

const FIND_QUEUE: &str = "SELECT number, first FROM queue INDEXED BY queue_name
    WHERE cluster = ?1 AND part = ?2 AND type = ?3 AND id = ?4 AND name = ?5";
const ADD_QUEUE: &str = "INSERT INTO queue (cluster, part, type, id, name, length, first, sent_ms, due_ms)
    VALUES (?1, ?2, ?3, ?4, ?5, 0, 0, 0, 0)";
const DELETE_QUEUE: &str = "DELETE FROM queue WHERE number = ?1";
const RETIRE: &str =
    "UPDATE queue SET cluster = '', name = number, rank = NULL WHERE number = ?1 AND length > 1000";
const COUNT: &str = "UPDATE queue SET length = length + ?2 WHERE number = ?1";
const SET_FIRST: &str = "UPDATE queue SET length = length + ?2, first = ?3, sent_ms = ?4, due_ms = ?5, rank = ?6 WHERE number = ?1";
const LAST_RANK: &str = "SELECT rank FROM queue INDEXED BY queue_due
    WHERE cluster = ?1 AND type = ?2 AND id = ?3 AND due_ms = ?4 AND rank IS NOT NULL ORDER BY rank DESC LIMIT 1";
const DUE: &str = "SELECT number, name, length, due_ms FROM queue INDEXED BY queue_due
    WHERE cluster = ?1 AND type = ?2 AND id = ?3 AND due_ms BETWEEN ?4 AND ?5 AND rank IS NOT NULL ORDER BY due_ms, rank";
const LIST: &str = "SELECT part, type, id, name, length, sent_ms, due_ms FROM queue INDEXED BY queue_name
    WHERE cluster = ?1 AND (part, type, id, name) > (?2, ?3, ?4, ?5) ORDER BY part, type, id, name";
const LIST_FROM: &str =
    "SELECT part, type, id, name, length, sent_ms, due_ms FROM queue INDEXED BY queue_name
    WHERE cluster = ?1 AND part >= ?2 ORDER BY part, type, id, name";
const LIST_DUE: &str = "SELECT part, type, id, name, length, sent_ms, due_ms FROM queue INDEXED BY queue_time
    WHERE cluster = ?1 AND part = ?2 AND (due_ms, type, id, name) > (?3, ?4, ?5, ?6) AND due_ms <= ?7 AND name <> 'aside'
    ORDER BY due_ms, type, id, name";
const FIND: &str =
    "SELECT position, version, due_ms FROM message INDEXED BY message_id WHERE queue = ?1 AND id = ?2";
const FIRST: &str = "SELECT position, sent_ms, due_ms FROM message INDEXED BY message_order
    WHERE queue = ?1 ORDER BY position LIMIT 1";
const READ: &str =
    "SELECT position, id, sender, sent_ms, version, due_ms, note, body FROM message INDEXED BY message_order
    WHERE queue = ?1 AND position > ?2 ORDER BY position";
const APPEND: &str = "INSERT OR IGNORE INTO message (queue, id, sender, sent_ms, version, due_ms, note, body)
    VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)";
const UPDATE: &str = "UPDATE message SET version = ?2, due_ms = ?3, note = ?4 WHERE position = ?1";
const REMOVE: &str = "DELETE FROM message WHERE position = ?1";
const CLEAR: &str = "DELETE FROM message INDEXED BY message_order WHERE queue = ?1";
const CLEAR_OWN: &str = "DELETE FROM message INDEXED BY message_order WHERE queue = ?1 AND sender IS NULL";
const CLEAR_SENDER: &str = "DELETE FROM message INDEXED BY message_sender WHERE queue = ?1 AND sender = ?2";

/// A queue of an actor, which may not exist.
pub(super) struct Messages<'a> {
    connection: &'a Connection,
    cluster: &'a str,
    actor: &'a ActorKey,
    queue: &'a Queue,
}

/// The row of a queue.
#[derive(Clone, Copy)]
struct QueueRow {
    number: i64,
    first: i64,
}

/// The row of a message.
struct MessageRow {
    queue: QueueRow,
    position: i64,
    version: u64,
    due_ms: i64,
}

impl MessageRow {
    fn is_first(&self) -> bool {
        self.position == self.queue.first
    }
}

impl<'a> Messages<'a> {
    pub(super) fn new(
        connection: &'a Connection,
        cluster: &'a str,
        actor: &'a ActorKey,
        queue: &'a Queue,
    ) -> Self {
        Self { connection, cluster, actor, queue }
    }

    /// Returns true if the message is there with this version and, with `is_first`, at the front.
    pub(super) fn has(&self, id: MessageId, version: u64, is_first: bool) -> Result<bool> {
        Ok(self.find(id)?.is_some_and(|row| row.version == version && (row.is_first() || !is_first)))
    }

    /// Returns true if the queue is new.
    pub(super) fn append(&self, message: &StoredMessage) -> Result<bool> {
        let (queue, is_new) = match self.row()? {
            Some(queue) => (queue, false),
            None => (self.create()?, true),
        };
        let Progress { version, due, note } = &message.progress;
        let added = self.connection.prepare_cached(APPEND)?.execute(params![
            queue.number,
            message.id.to_string(),
            (message.sender != *self.queue).then(|| message.sender.name()),
            to_millis(message.sent),
            version.cast_signed(),
            to_millis(*due),
            &note[..],
            &message.body[..],
        ])?;
        self.changed(queue, signed(added), is_new).map(|()| is_new)
    }

    pub(super) fn update(&self, id: MessageId, progress: &Progress) -> Result<()> {
        let Some(row) = self.find(id)? else { return Ok(()) };
        let due_ms = to_millis(progress.due);
        let values = params![row.position, progress.version.cast_signed(), due_ms, &progress.note[..]];
        self.connection.prepare_cached(UPDATE)?.execute(values)?;
        self.changed(row.queue, 0, row.is_first() && row.due_ms != due_ms)
    }

    pub(super) fn remove(&self, id: MessageId) -> Result<()> {
        let Some(row) = self.find(id)? else { return Ok(()) };
        self.connection.prepare_cached(REMOVE)?.execute([row.position])?;
        self.changed(row.queue, -1, row.is_first())
    }

    pub(super) fn clear(&self, sender: Option<&Queue>) -> Result<()> {
        let Some(queue) = self.row()? else { return Ok(()) };
        let statement = |statement| self.connection.prepare_cached(statement);
        // A long queue is left to the sweep, because all other writes wait for this one.
        if sender.is_none() && statement(RETIRE)?.execute([queue.number])? > 0 {
            return Ok(());
        }
        let removed = match sender {
            None => statement(CLEAR)?.execute([queue.number]),
            Some(sender) if sender == self.queue => statement(CLEAR_OWN)?.execute([queue.number]),
            Some(sender) => statement(CLEAR_SENDER)?.execute(params![queue.number, sender.name()]),
        }?;
        let has_same_first = self.first(queue)?.is_some_and(|(position, ..)| position == queue.first);
        self.changed(queue, -signed(removed), !has_same_first)
    }

    /// Reads messages until there are `most` of them, or their size reaches [`MAX_LIST_BYTES`].
    pub(super) fn read(&self, after: Option<u64>, most: usize) -> Result<Vec<(u64, StoredMessage)>> {
        let _snapshot = self.connection.unchecked_transaction()?;
        let Some(row) = self.row()? else { return Ok(Vec::new()) };
        let (after, mut room) = (signed(after.unwrap_or(0)), MAX_LIST_BYTES);
        read(self.connection, row.number, self.queue, after, most, &mut room)
    }

    fn row(&self) -> Result<Option<QueueRow>> {
        let read = |row: &Row<'_>| Ok(QueueRow { number: row.get(0)?, first: row.get(1)? });
        self.connection.prepare_cached(FIND_QUEUE)?.query_row(self.name(), read).optional()
    }

    fn create(&self) -> Result<QueueRow> {
        let number = self.connection.prepare_cached(ADD_QUEUE)?.insert(self.name())?;
        Ok(QueueRow { number, first: 0 })
    }

    fn name(&self) -> (&str, u16, &str, &str, &str) {
        let actor = self.actor;
        (self.cluster, actor.partition(), &actor.actor_type, &actor.actor_id, self.queue.name())
    }

    fn find(&self, id: MessageId) -> Result<Option<MessageRow>> {
        let Some(queue) = self.row()? else { return Ok(None) };
        let read = |row: &Row<'_>| {
            let version = row.get::<_, i64>(1)?.cast_unsigned();
            Ok(MessageRow { queue, position: row.get(0)?, version, due_ms: row.get(2)? })
        };
        self.connection.prepare_cached(FIND)?.query_row((queue.number, id.to_string()), read).optional()
    }

    /// Returns the position and the two times of the first message.
    fn first(&self, queue: QueueRow) -> Result<Option<(i64, i64, i64)>> {
        self.connection.prepare_cached(FIRST)?.query_row([queue.number], |row| row.try_into()).optional()
    }

    /// Brings the row of the queue up to date. With a new front, the queue goes behind those that are due at the same time.
    fn changed(&self, queue: QueueRow, added: i64, has_new_front: bool) -> Result<()> {
        let statement = |statement| self.connection.prepare_cached(statement);
        if !has_new_front {
            return statement(COUNT)?.execute([queue.number, added]).map(drop);
        }
        let Some((first, sent_ms, due_ms)) = self.first(queue)? else {
            return statement(DELETE_QUEUE)?.execute([queue.number]).map(drop);
        };
        let mut rank = None;
        if self.queue.is_for_turns() {
            let peers = (self.cluster, self.actor.actor_type.as_str(), self.actor.actor_id.as_str(), due_ms);
            let last: Option<i64> = statement(LAST_RANK)?.query_row(peers, |row| row.get(0)).optional()?;
            rank = Some(last.unwrap_or(0) + 1);
        }
        statement(SET_FIRST)?.execute((queue.number, added, first, sent_ms, due_ms, rank)).map(drop)
    }
}

pub(super) fn due(
    connection: &Connection,
    cluster: &str,
    actor: &ActorKey,
    now: SystemTime,
    size: PageSize,
) -> Result<DueMessages> {
    let _snapshot = connection.unchecked_transaction()?;
    let mut due = connection.prepare_cached(DUE)?;
    let between =
        |from: i64, to: i64| (cluster, actor.actor_type.as_str(), actor.actor_id.as_str(), from, to);
    let now = to_millis(now);
    let next = due.query_row(between(now.saturating_add(1), i64::MAX), |row| row.get(3)).optional()?;
    let (mut page, mut room) =
        (DueMessages { next: next.map(from_millis), ..Default::default() }, size.bytes);
    // Retries come first, because queues that are due at once could keep them waiting for ever.
    for times in [between(1, now), between(0, 0)] {
        let mut rows = due.query(times)?;
        while let Some(row) = rows.next()? {
            if page.queues.len() == size.queues || room == 0 {
                page.has_more = true;
                return Ok(page);
            }
            let queue = Queue::named(row.get_ref(1)?.as_str()?);
            let front = read(connection, row.get(0)?, &queue, 0, size.each, &mut room)?;
            page.has_more |= signed(front.len()) < row.get(2)?;
            page.queues.push((queue, front.into_iter().map(|(_, message)| message).collect()));
        }
    }
    Ok(page)
}

/// Seeks only where it meets a queue of a partition that is not wanted, so that empty partitions cost nothing.
pub(super) fn list(
    connection: &Connection,
    cluster: &str,
    mut partitions: &[u16],
    mut after: Option<&(ActorKey, Queue)>,
    most: usize,
) -> Result<Vec<QueueSummary>> {
    let mut found = Vec::new();
    'seek: while let Some(first) = partitions.first() {
        let mut list = connection.prepare_cached(if after.is_some() { LIST } else { LIST_FROM })?;
        let mut rows = match after.take() {
            Some((actor, queue)) => {
                let (of, id) = (actor.actor_type.as_str(), actor.actor_id.as_str());
                list.query((cluster, actor.partition(), of, id, queue.name()))
            }
            None => list.query((cluster, first)),
        }?;
        while found.len() < most
            && let Some(row) = rows.next()?
        {
            let partition: u16 = row.get(0)?;
            partitions = &partitions[partitions.partition_point(|wanted| *wanted < partition)..];
            if partitions.first() != Some(&partition) {
                continue 'seek;
            }
            found.push(summary(row)?);
        }
        break;
    }
    Ok(found)
}

pub(super) fn list_due(
    connection: &Connection,
    cluster: &str,
    partitions: &[u16],
    until: SystemTime,
    after: Option<&QueueSummary>,
    most: usize,
) -> Result<Vec<QueueSummary>> {
    let _snapshot = connection.unchecked_transaction()?;
    let mut list = connection.prepare_cached(LIST_DUE)?;
    let (first, mut found) = (after.map_or(0, |after| after.actor.partition()), Vec::new());
    for partition in partitions.iter().filter(|partition| **partition >= first) {
        if found.len() == most {
            break;
        }
        let (due, of, id, name) = after.filter(|_| *partition == first).map_or((-1, "", "", ""), |after| {
            (to_millis(after.due), &*after.actor.actor_type, &*after.actor.actor_id, after.queue.name())
        });
        let rows = list.query_map((cluster, partition, due, of, id, name, to_millis(until)), summary)?;
        found.extend(rows.take(most - found.len()).collect::<Result<Vec<_>>>()?);
    }
    Ok(found)
}

fn summary(row: &Row<'_>) -> Result<QueueSummary> {
    Ok(QueueSummary {
        actor: ActorKey::new(row.get_ref(1)?.as_str()?, row.get_ref(2)?.as_str()?),
        queue: Queue::named(row.get_ref(3)?.as_str()?),
        length: row.get::<_, i64>(4)?.unsigned_abs(),
        sent: from_millis(row.get(5)?),
        due: from_millis(row.get(6)?),
    })
}

/// Reads up to `most` messages while there is `room`, and takes the size of their bodies from it.
fn read(
    connection: &Connection,
    number: i64,
    queue: &Queue,
    after: i64,
    most: usize,
    room: &mut usize,
) -> Result<Vec<(u64, StoredMessage)>> {
    let mut read = connection.prepare_cached(READ)?;
    let (mut rows, mut found) = (read.query([number, after])?, Vec::new());
    while found.len() < most
        && *room > 0
        && let Some(row) = rows.next()?
    {
        let id = row.get_ref(1)?.as_str()?.parse::<MessageId>();
        let message = StoredMessage {
            id: id.map_err(|error| rusqlite::Error::FromSqlConversionFailure(1, Type::Text, error.into()))?,
            sender: row.get_ref(2)?.as_str_or_null()?.map_or_else(|| queue.clone(), Queue::named),
            sent: from_millis(row.get(3)?),
            progress: Progress {
                version: row.get::<_, i64>(4)?.cast_unsigned(),
                due: from_millis(row.get(5)?),
                note: row.get::<_, Vec<u8>>(6)?.into(),
            },
            body: row.get::<_, Vec<u8>>(7)?.into(),
        };
        *room = room.saturating_sub(message.body.len());
        found.push((row.get::<_, i64>(0)?.unsigned_abs(), message));
    }
    Ok(found)
}

fn signed(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}

#[cfg(test)]
#[path = "../../../tests/unit/storage/sqlite/queues.rs"]
mod tests;
