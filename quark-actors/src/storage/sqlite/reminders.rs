//! The SQL statements that read and write reminders.

use std::time::Duration;

use rusqlite::{Connection, OptionalExtension as _, Row, params};

use crate::storage::{ActorKey, DueReminder, Reminder, ReminderChange, from_millis, to_millis};

const SET: &str = "INSERT OR REPLACE INTO reminder
    (cluster, type, id, name, part, due_ms, every_ms, method, encoding, arguments, crashes, problem)
    VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12)";
const CANCEL: &str = "DELETE FROM reminder WHERE cluster = ?1 AND type = ?2 AND id = ?3 AND name = ?4";
const CANCEL_ALL: &str = "DELETE FROM reminder WHERE cluster = ?1 AND type = ?2 AND id = ?3";
const LOAD: &str =
    "SELECT type, id, name, due_ms, every_ms, method, encoding, arguments, crashes, problem FROM reminder
    WHERE cluster = ?1 AND type = ?2 AND id = ?3 AND name = ?4";
pub(super) const NEXT: &str = "SELECT type, id, name, due_ms FROM reminder
    WHERE cluster = ?1 AND part = ?2 AND problem = '' ORDER BY due_ms LIMIT ?3";
const LIST: &str =
    "SELECT type, id, name, due_ms, every_ms, method, encoding, arguments, crashes, problem FROM reminder
    WHERE cluster = ?1 AND (type, id, name) > (?2, ?3, ?4) ORDER BY type, id, name LIMIT ?5";
const LIST_TYPE: &str =
    "SELECT type, id, name, due_ms, every_ms, method, encoding, arguments, crashes, problem FROM reminder
    WHERE cluster = ?1 AND type = ?2 AND (id, name) > (?3, ?4) ORDER BY id, name LIMIT ?5";

/// Changes a reminder of an actor.
pub(super) fn change(
    connection: &Connection,
    cluster: &str,
    actor: &ActorKey,
    change: &ReminderChange,
) -> rusqlite::Result<()> {
    let (actor_type, actor_id) = (actor.actor_type.as_str(), actor.actor_id.as_str());
    match change {
        ReminderChange::Cancel(name) => {
            let key = params![cluster, actor_type, actor_id, name.as_str()];
            connection.prepare_cached(CANCEL)?.execute(key)?;
        }
        ReminderChange::Set(reminder) => {
            let every = reminder.every.unwrap_or_default().as_millis();
            connection.prepare_cached(SET)?.execute(params![
                cluster,
                actor_type,
                actor_id,
                reminder.name.as_str(),
                actor.partition(),
                to_millis(reminder.due),
                i64::try_from(every).unwrap_or(i64::MAX),
                reminder.method.as_str(),
                reminder.encoding.as_str(),
                &reminder.arguments[..],
                reminder.crashes,
                reminder.problem.as_str(),
            ])?;
        }
    }
    Ok(())
}

/// Deletes all reminders of an actor.
pub(super) fn cancel_all(connection: &Connection, cluster: &str, actor: &ActorKey) -> rusqlite::Result<()> {
    let key = params![cluster, actor.actor_type.as_str(), actor.actor_id.as_str()];
    connection.prepare_cached(CANCEL_ALL)?.execute(key).map(drop)
}

pub(super) fn load(
    connection: &Connection,
    cluster: &str,
    actor: &ActorKey,
    name: &str,
) -> rusqlite::Result<Option<Reminder>> {
    let key = params![cluster, actor.actor_type.as_str(), actor.actor_id.as_str(), name];
    let found = connection.prepare_cached(LOAD)?.query_row(key, read).optional()?;
    Ok(found.map(|(_, reminder)| reminder))
}

pub(super) fn next(
    connection: &Connection,
    cluster: &str,
    partitions: &[u16],
    most: usize,
) -> rusqlite::Result<Vec<DueReminder>> {
    let mut next = connection.prepare_cached(NEXT)?;
    let (mut found, most) = (Vec::new(), i64::try_from(most).unwrap_or(i64::MAX));
    for partition in partitions {
        let rows = next.query_map(params![cluster, partition, most], |row| {
            let actor = ActorKey { actor_type: text(row, 0)?, actor_id: text(row, 1)? };
            Ok(DueReminder { actor, name: text(row, 2)?, due: from_millis(row.get(3)?) })
        })?;
        for reminder in rows {
            found.push(reminder?);
        }
    }
    Ok(found)
}

pub(super) fn list(
    connection: &Connection,
    cluster: &str,
    actor_type: Option<&str>,
    after: Option<&(ActorKey, quark_core::Text)>,
    most: usize,
) -> rusqlite::Result<Vec<(ActorKey, Reminder)>> {
    let (of, id, name) =
        after.map_or(("", "", ""), |(actor, name)| (&actor.actor_type, &actor.actor_id, name));
    let (list, first) = match actor_type {
        None => (LIST, (of, id, name)),
        Some(actor_type) if of == actor_type => (LIST_TYPE, (of, id, name)),
        // Rows are sorted by type, so a cursor of another type is before or after all reminders of this one.
        Some(actor_type) if of < actor_type => (LIST_TYPE, (actor_type, "", "")),
        Some(_) => return Ok(Vec::new()),
    };
    let most = i64::try_from(most).unwrap_or(i64::MAX);
    let mut list = connection.prepare_cached(list)?;
    let rows = list.query_map(params![cluster, first.0, first.1, first.2, most], read)?;
    rows.collect()
}

fn text(row: &Row<'_>, column: usize) -> rusqlite::Result<quark_core::Text> {
    row.get_ref(column)?.as_str().map(Into::into).map_err(rusqlite::Error::from)
}

fn read(row: &Row<'_>) -> rusqlite::Result<(ActorKey, Reminder)> {
    let every = Duration::from_millis(row.get::<_, i64>(4)?.unsigned_abs());
    let reminder = Reminder {
        name: text(row, 2)?,
        due: from_millis(row.get(3)?),
        every: (!every.is_zero()).then_some(every),
        method: text(row, 5)?,
        encoding: text(row, 6)?,
        arguments: row.get::<_, Vec<u8>>(7)?.into(),
        crashes: row.get(8)?,
        problem: text(row, 9)?,
    };
    Ok((ActorKey { actor_type: text(row, 0)?, actor_id: text(row, 1)? }, reminder))
}
