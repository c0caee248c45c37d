//! The SQL statements that read and write states and tombstones.

use std::time::SystemTime;

use rusqlite::{Connection, OptionalExtension as _, Row, params};

use super::jobs::Jobs;
use super::queues::Messages;
use super::{items, keys, reminders};
use crate::storage::commit::{
    Commit, Condition, Findings, Found, Head, Outcome, RecordChange, RowChange, StateChange,
    TOMBSTONE_LIFETIME,
};
use crate::storage::jobs::JobTables as _;
use crate::storage::{ActorKey, Record, Tag, from_millis, to_millis};

const LOAD: &str = "SELECT type, id, tag, encoding, schema, written_ms, silo, data FROM state
    WHERE cluster = ?1 AND type = ?2 AND id = ?3";
const LIST: &str = "SELECT type, id, tag, encoding, schema, written_ms, silo, data FROM state
    WHERE cluster = ?1 AND (type, id) > (?2, ?3) ORDER BY type, id LIMIT ?4";
const LIST_TYPE: &str = "SELECT type, id, tag, encoding, schema, written_ms, silo, data FROM state
    WHERE cluster = ?1 AND type = ?2 AND id > ?3 ORDER BY id LIMIT ?4";
const HEAD: &str = "SELECT tag, silo FROM state WHERE cluster = ?1 AND type = ?2 AND id = ?3";
const INSERT: &str =
    "INSERT INTO state (cluster, type, id, tag, written_ms, silo, encoding, schema, data, part)
    VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10)";
const UPDATE: &str =
    "UPDATE state SET tag = ?4, written_ms = ?5, silo = ?6, encoding = ?7, schema = ?8, data = ?9
    WHERE cluster = ?1 AND type = ?2 AND id = ?3";
const KEEP: &str =
    "UPDATE state SET tag = ?4, written_ms = ?5, silo = ?6 WHERE cluster = ?1 AND type = ?2 AND id = ?3";
const DELETE: &str = "DELETE FROM state WHERE cluster = ?1 AND type = ?2 AND id = ?3";
const LOAD_MARK: &str = "SELECT tag, silo FROM mark WHERE cluster = ?1 AND type = ?2 AND id = ?3";
const SET_MARK: &str =
    "INSERT OR REPLACE INTO mark (cluster, type, id, tag, silo, ends_ms) VALUES (?1, ?2, ?3, ?4, ?5, ?6)";
const DELETE_MARK: &str = "DELETE FROM mark WHERE cluster = ?1 AND type = ?2 AND id = ?3";
const SWEEP_MARKS: &str =
    "DELETE FROM mark WHERE rowid IN (SELECT rowid FROM mark WHERE ends_ms < ?1 LIMIT 1024)";

/// Decides about a commit, within a transaction.
pub(super) fn commit(
    connection: &Connection,
    cluster: &str,
    commit: &Commit,
    now: SystemTime,
) -> rusqlite::Result<Outcome> {
    let actor = &commit.actor;
    let head = match head(connection, HEAD, cluster, actor)? {
        None => head(connection, LOAD_MARK, cluster, actor)?,
        record => record,
    };
    let holds = commit.conditions.iter().map(|condition| holds(connection, cluster, actor, condition, now));
    let holds = holds.collect::<rusqlite::Result<Vec<_>>>()?;
    let has_state = head.as_ref().is_some_and(|head| head.has_state);
    if let Some(outcome) = commit.settled(head, holds) {
        return Ok(outcome);
    }
    if let Some(change) = &commit.record {
        replace(connection, cluster, actor, change, has_state, now)?;
    }
    let messages = |actor, queue| Messages::new(connection, cluster, actor, queue);
    let mut findings = Findings::default();
    for row in &commit.rows {
        match row {
            RowChange::Reminder(change) => reminders::change(connection, cluster, actor, change)?,
            RowChange::Append { to, queue, message } => {
                findings.is_behind |= !messages(to, queue).append(message)?;
            }
            RowChange::Update { queue, id, progress } => {
                messages(actor, queue).update(*id, progress)?;
            }
            RowChange::Remove { queue, id } => messages(actor, queue).remove(*id)?,
            RowChange::Clear { queue, sender } => messages(actor, queue).clear(sender.as_ref())?,
            RowChange::Key(key) => keys::set(connection, cluster, actor, key)?,
            RowChange::Items(write) => items::write(connection, cluster, actor, write)?,
            RowChange::Job(id, change) => findings.add(Jobs::new(connection, cluster).apply(id, change)?),
        }
    }
    Ok(commit.stored(findings))
}

fn holds(
    connection: &Connection,
    cluster: &str,
    actor: &ActorKey,
    condition: &Condition,
    time: SystemTime,
) -> rusqlite::Result<bool> {
    match condition {
        Condition::ReminderDue { name, due } => {
            let stored = reminders::load(connection, cluster, actor, name)?;
            Ok(stored.is_some_and(|stored| to_millis(stored.due) == to_millis(*due)))
        }
        Condition::Message { queue, id, version, is_first } => {
            Messages::new(connection, cluster, actor, queue).has(*id, *version, *is_first)
        }
        Condition::KeyIsFree { name, now } => keys::is_free(connection, cluster, actor, name, *now),
        Condition::Before(end) => Ok(time <= *end),
        Condition::Job(condition) => Jobs::new(connection, cluster).holds(actor, condition),
    }
}

fn replace(
    connection: &Connection,
    cluster: &str,
    actor: &ActorKey,
    change: &RecordChange,
    has_state: bool,
    now: SystemTime,
) -> rusqlite::Result<()> {
    let run = |statement, values: &[&dyn rusqlite::ToSql]| {
        connection.prepare_cached(statement)?.execute(values).map(drop)
    };
    let (of, id) = (actor.actor_type.as_str(), actor.actor_id.as_str());
    let (tag, written, silo) = (change.tag.0.cast_signed(), to_millis(change.written), change.silo.as_str());
    let mark = || run(SET_MARK, params![cluster, of, id, tag, silo, to_millis(now + TOMBSTONE_LIFETIME)]);
    match &change.state {
        StateChange::Set { encoding, schema, data } => {
            let (encoding, data) = (encoding.as_str(), &data[..]);
            if has_state {
                return run(UPDATE, params![cluster, of, id, tag, written, silo, encoding, schema, data]);
            }
            run(
                INSERT,
                params![cluster, of, id, tag, written, silo, encoding, schema, data, actor.partition()],
            )?;
            run(DELETE_MARK, params![cluster, of, id])
        }
        StateChange::Keep if has_state => run(KEEP, params![cluster, of, id, tag, written, silo]),
        StateChange::Keep => mark(),
        StateChange::Delete => {
            run(DELETE, params![cluster, of, id])?;
            items::end_generation(connection, cluster, actor, None)?;
            reminders::cancel_all(connection, cluster, actor)?;
            mark()
        }
    }
}

/// Deletes marks that have ended; so few that the transaction is not delayed.
pub(super) fn sweep_marks(connection: &Connection, now: SystemTime) -> rusqlite::Result<()> {
    connection.prepare_cached(SWEEP_MARKS)?.execute([to_millis(now)]).map(drop)
}

/// Runs [`HEAD`] or [`LOAD_MARK`].
fn head(
    connection: &Connection,
    query: &str,
    cluster: &str,
    actor: &ActorKey,
) -> rusqlite::Result<Option<Head>> {
    let key = params![cluster, actor.actor_type.as_str(), actor.actor_id.as_str()];
    let read = |row: &Row<'_>| {
        let (tag, silo) = (Tag(row.get::<_, i64>(0)?.cast_unsigned()), row.get_ref(1)?.as_str()?.into());
        Ok(Head { tag, silo, has_state: query == HEAD })
    };
    connection.prepare_cached(query)?.query_row(key, read).optional()
}

pub(super) fn find(connection: &Connection, cluster: &str, actor: &ActorKey) -> rusqlite::Result<Found> {
    let _snapshot = connection.unchecked_transaction()?;
    if let Some(record) = load(connection, cluster, actor)? {
        return Ok(Found::Record(record, items::generation(connection, cluster, actor)?));
    }
    let mark = head(connection, LOAD_MARK, cluster, actor)?;
    Ok(mark.map_or(Found::Nothing, |Head { tag, silo, .. }| Found::Tombstone { tag, silo }))
}

fn load(connection: &Connection, cluster: &str, actor: &ActorKey) -> rusqlite::Result<Option<Record>> {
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
