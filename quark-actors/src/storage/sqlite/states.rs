//! The SQL statements that read and write states. A [`Write`] also applies the actor's reminder changes.

use rusqlite::{Connection, OptionalExtension as _, Row, params};

use super::reminders;
use crate::storage::{ActorKey, Record, Reminder, ReminderChange, Tag, from_millis, to_millis};

const LOAD: &str = "SELECT type, id, tag, encoding, schema, written_ms, silo, data FROM state
    WHERE cluster = ?1 AND type = ?2 AND id = ?3";
const LIST: &str = "SELECT type, id, tag, encoding, schema, written_ms, silo, data FROM state
    WHERE cluster = ?1 AND (type, id) > (?2, ?3) ORDER BY type, id LIMIT ?4";
const LIST_TYPE: &str = "SELECT type, id, tag, encoding, schema, written_ms, silo, data FROM state
    WHERE cluster = ?1 AND type = ?2 AND id > ?3 ORDER BY id LIMIT ?4";
const INSERT: &str = "INSERT INTO state
    (cluster, type, id, part, tag, encoding, schema, written_ms, silo, data)
    VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10) ON CONFLICT DO NOTHING";
const UPDATE: &str =
    "UPDATE state SET tag = ?5, encoding = ?6, schema = ?7, written_ms = ?8, silo = ?9, data = ?10
    WHERE cluster = ?1 AND type = ?2 AND id = ?3 AND tag = ?4";
const DELETE: &str = "DELETE FROM state WHERE cluster = ?1 AND type = ?2 AND id = ?3 AND tag = ?4";

/// A change of what is stored for one actor.
pub(super) struct Write {
    pub(super) actor: ActorKey,
    pub(super) operation: Operation,
}

pub(super) enum Operation {
    /// Writes a record in place of the one with this tag, and changes reminders.
    Save(Option<Tag>, Record, Vec<ReminderChange>),
    /// Deletes the record with this tag, and all the actor's reminders.
    Delete(Tag),
    /// Replaces the stored reminder if it has the same due time.
    Update(Reminder),
}

impl Write {
    /// Returns false if the expected tag or due time does not match.
    pub(super) fn apply(&self, connection: &Connection, cluster: &str) -> rusqlite::Result<bool> {
        match &self.operation {
            Operation::Save(over, record, changes) => {
                let is_saved = self.save(connection, cluster, *over, record)?;
                for change in changes.iter().filter(|_| is_saved) {
                    reminders::change(connection, cluster, &self.actor, change)?;
                }
                Ok(is_saved)
            }
            Operation::Delete(over) => {
                let key = (cluster, self.actor.actor_type.as_str(), self.actor.actor_id.as_str());
                let mut delete = connection.prepare_cached(DELETE)?;
                let is_deleted = delete.execute(params![key.0, key.1, key.2, number(*over)])? > 0;
                if is_deleted {
                    reminders::cancel_all(connection, cluster, &self.actor)?;
                }
                Ok(is_deleted)
            }
            Operation::Update(reminder) => reminders::update(connection, cluster, &self.actor, reminder),
        }
    }

    fn save(
        &self,
        connection: &Connection,
        cluster: &str,
        over: Option<Tag>,
        record: &Record,
    ) -> rusqlite::Result<bool> {
        // Only an insertion sets the partition, which never changes.
        let (statement, fourth) = match over {
            Some(over) => (UPDATE, number(over)),
            None => (INSERT, self.actor.partition().into()),
        };
        let changed = connection.prepare_cached(statement)?.execute(params![
            cluster,
            self.actor.actor_type.as_str(),
            self.actor.actor_id.as_str(),
            fourth,
            number(record.tag),
            record.encoding.as_str(),
            record.schema,
            to_millis(record.written),
            record.silo.as_str(),
            &record.data[..],
        ])?;
        Ok(changed > 0)
    }
}

pub(super) fn load(
    connection: &Connection,
    cluster: &str,
    actor: &ActorKey,
) -> rusqlite::Result<Option<Record>> {
    let key = params![cluster, actor.actor_type.as_str(), actor.actor_id.as_str()];
    let found = connection.prepare_cached(LOAD)?.query_row(key, read).optional()?;
    Ok(found.map(|(_, record)| record))
}

/// Reads records until there are `most` of them, or their total size reaches `max_bytes`.
pub(super) fn list(
    connection: &Connection,
    cluster: &str,
    actor_type: Option<&str>,
    after: Option<&ActorKey>,
    most: usize,
    max_bytes: usize,
) -> rusqlite::Result<Vec<(ActorKey, Record)>> {
    let (mut after_type, mut after_id) = after.map_or(("", ""), |key| (&key.actor_type, &key.actor_id));
    if let Some(actor_type) = actor_type {
        match after_type.cmp(actor_type) {
            std::cmp::Ordering::Less => after_id = "",
            std::cmp::Ordering::Equal => {}
            std::cmp::Ordering::Greater => return Ok(Vec::new()),
        }
        after_type = actor_type;
    }
    let mut list = connection.prepare_cached(if actor_type.is_some() { LIST_TYPE } else { LIST })?;
    let most = i64::try_from(most).unwrap_or(i64::MAX);
    let mut rows = list.query(params![cluster, after_type, after_id, most])?;
    let (mut found, mut bytes) = (Vec::new(), 0);
    while bytes < max_bytes
        && let Some(row) = rows.next()?
    {
        let (actor, record) = read(row)?;
        bytes += record.data.len();
        found.push((actor, record));
    }
    Ok(found)
}

fn read(row: &Row<'_>) -> rusqlite::Result<(ActorKey, Record)> {
    let text = |column| row.get_ref(column)?.as_str().map(Into::into).map_err(rusqlite::Error::from);
    let record = Record {
        tag: Tag(row.get::<_, i64>(2)?.cast_unsigned()),
        encoding: text(3)?,
        schema: row.get(4)?,
        written: from_millis(row.get(5)?),
        silo: text(6)?,
        data: row.get::<_, Vec<u8>>(7)?.into(),
    };
    Ok((ActorKey { actor_type: text(0)?, actor_id: text(1)? }, record))
}

/// Converts a tag to SQLite's signed integer.
fn number(tag: Tag) -> i64 {
    tag.0.cast_signed()
}
