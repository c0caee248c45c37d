//! The SQL statements that read and write keys.

use std::time::SystemTime;

use rusqlite::{Connection, OptionalExtension as _, Result, Row, params};

use crate::storage::queues::StoredKey;
use crate::storage::{ActorKey, from_millis, to_millis};

const LOAD: &str =
    "SELECT until_ms, body FROM answer WHERE cluster = ?1 AND type = ?2 AND id = ?3 AND name = ?4";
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
