//! The SQL statements that read and write keys.

use std::time::SystemTime;

use quark_core::Text;
use rusqlite::{Connection, OptionalExtension as _, Result, Row, params};

use crate::storage::queues::StoredKey;
use crate::storage::{ActorKey, MAX_LIST_BYTES, from_millis, to_millis};

const LOAD: &str =
    "SELECT until_ms, body FROM answer WHERE cluster = ?1 AND type = ?2 AND id = ?3 AND name = ?4";
const NAMES: &str = "SELECT name FROM answer WHERE cluster = ?1 AND type = ?2 AND id = ?3";
const LIST: &str = "SELECT type, id, name, until_ms, body FROM answer
    WHERE cluster = ?1 AND (type, id, name) > (?2, ?3, ?4) ORDER BY type, id, name";
const IS_TAKEN: &str =
    "SELECT 1 FROM answer WHERE cluster = ?1 AND type = ?2 AND id = ?3 AND name = ?4 AND until_ms >= ?5";
const SET: &str =
    "INSERT OR REPLACE INTO answer (cluster, type, id, name, until_ms, body) VALUES (?1, ?2, ?3, ?4, ?5, ?6)";

pub(super) fn load(
    connection: &Connection,
    cluster: &str,
    actor: &ActorKey,
    name: &str,
) -> Result<Option<StoredKey>> {
    let key = params![cluster, actor.actor_type.as_str(), actor.actor_id.as_str(), name];
    let read = |row: &Row<'_>| {
        let (until, body) = (from_millis(row.get(0)?), row.get::<_, Vec<u8>>(1)?.into());
        Ok(StoredKey { name: name.into(), until, body })
    };
    connection.prepare_cached(LOAD)?.query_row(key, read).optional()
}

pub(super) fn names(
    connection: &Connection,
    cluster: &str,
    actor: &ActorKey,
    most: usize,
) -> Result<Vec<Text>> {
    let (mut names, actor) =
        (connection.prepare_cached(NAMES)?, (cluster, actor.actor_type.as_str(), actor.actor_id.as_str()));
    names.query_map(actor, |row| Ok(row.get_ref(0)?.as_str()?.into()))?.take(most).collect()
}

pub(super) fn list(
    connection: &Connection,
    cluster: &str,
    after: Option<&(ActorKey, StoredKey)>,
    most: usize,
) -> Result<Vec<(ActorKey, StoredKey)>> {
    let (of, id, name) =
        after.map_or(("", "", ""), |(actor, key)| (&actor.actor_type, &actor.actor_id, &key.name));
    let mut list = connection.prepare_cached(LIST)?;
    let (mut rows, mut found, mut bytes) = (list.query((cluster, of, id, name))?, Vec::new(), 0);
    while found.len() < most
        && bytes < MAX_LIST_BYTES
        && let Some(row) = rows.next()?
    {
        let (of, id, name, until, body): (String, String, String, i64, Vec<u8>) = row.try_into()?;
        bytes += body.len();
        found.push((
            ActorKey::new(of, id),
            StoredKey { name: name.into(), until: from_millis(until), body: body.into() },
        ));
    }
    Ok(found)
}

pub(super) fn is_free(
    connection: &Connection,
    cluster: &str,
    actor: &ActorKey,
    name: &str,
    now: SystemTime,
) -> Result<bool> {
    let key = params![cluster, actor.actor_type.as_str(), actor.actor_id.as_str(), name, to_millis(now)];
    Ok(!connection.prepare_cached(IS_TAKEN)?.exists(key)?)
}

pub(super) fn set(connection: &Connection, cluster: &str, actor: &ActorKey, key: &StoredKey) -> Result<()> {
    let (of, id) = (actor.actor_type.as_str(), actor.actor_id.as_str());
    let row = params![cluster, of, id, key.name.as_str(), to_millis(key.until), &key.body[..]];
    connection.prepare_cached(SET)?.execute(row).map(drop)
}
