//! The SQL statements that read, write and sweep generations and their items.

use bytes::Bytes;
use rusqlite::types::Null;
use rusqlite::{Connection, OptionalExtension as _, Result, Row, params};

use crate::storage::ActorKey;
use crate::storage::items::{Generation, ItemPage, ItemWrite, Span};

const LOAD_LIFE: &str = "SELECT life, collections FROM life WHERE cluster = ?1 AND type = ?2 AND id = ?3";
const END_LIFE: &str = "DELETE FROM life WHERE cluster = ?1 AND type = ?2 AND id = ?3";
const SET_LIFE: &str = "INSERT INTO life (cluster, type, id, life, collections) VALUES (?1, ?2, ?3, ?4, ?5)
    ON CONFLICT DO UPDATE SET collections = excluded.collections";
const PUT: &str = "INSERT INTO item (life, key, value) VALUES (?1, ?2, ?3)
    ON CONFLICT DO UPDATE SET value = excluded.value";
const REMOVE: &str = "DELETE FROM item WHERE life = ?1 AND key = ?2";
const DISCARD: &str = "INSERT INTO discard (life, start, stop) VALUES (?1, ?2, ?3)";
const READ: &str = "SELECT key, value FROM item WHERE life = ?1 AND key >= ?2 AND key < ?3 ORDER BY key";
const READ_REVERSED: &str =
    "SELECT key, value FROM item WHERE life = ?1 AND key >= ?2 AND key < ?3 ORDER BY key DESC";
const FIRST_DISCARD: &str = "SELECT rowid, life, start, stop FROM discard ORDER BY rowid LIMIT 1";
const SWEEP: &str = "DELETE FROM item
    WHERE rowid IN (SELECT rowid FROM item WHERE life = ?1 AND key >= ?2 AND key < ?3 LIMIT ?4)";
const SWEEP_LIFE: &str = "DELETE FROM item WHERE rowid IN (SELECT rowid FROM item WHERE life = ?1 LIMIT ?2)";
const END_DISCARD: &str = "DELETE FROM discard WHERE rowid = ?1";

fn blob(row: &Row<'_>, column: usize) -> Result<Bytes> {
    row.get::<_, Vec<u8>>(column).map(Bytes::from)
}

pub(super) fn generation(
    connection: &Connection,
    cluster: &str,
    actor: &ActorKey,
) -> Result<Option<Generation>> {
    let key = params![cluster, actor.actor_type.as_str(), actor.actor_id.as_str()];
    let read =
        |row: &Row<'_>| Ok(Generation { id: row.get::<_, i64>(0)?.cast_unsigned(), index: blob(row, 1)? });
    connection.prepare_cached(LOAD_LIFE)?.query_row(key, read).optional()
}

/// Discards the items of an actor's generation, unless that is `kept`.
pub(super) fn end_generation(
    connection: &Connection,
    cluster: &str,
    actor: &ActorKey,
    kept: Option<u64>,
) -> Result<()> {
    if let Some(ended) = generation(connection, cluster, actor)?.filter(|stored| Some(stored.id) != kept) {
        connection.prepare_cached(END_LIFE)?.execute((cluster, &*actor.actor_type, &*actor.actor_id))?;
        connection.prepare_cached(DISCARD)?.execute((ended.id.cast_signed(), Null, Null))?;
    }
    Ok(())
}

pub(super) fn write(
    connection: &Connection,
    cluster: &str,
    actor: &ActorKey,
    write: &ItemWrite,
) -> Result<()> {
    let run =
        |statement, values: &[&dyn rusqlite::ToSql]| connection.prepare_cached(statement)?.execute(values);
    let (of, id, generation) =
        (actor.actor_type.as_str(), actor.actor_id.as_str(), write.generation.id.cast_signed());
    end_generation(connection, cluster, actor, Some(write.generation.id))?;
    run(SET_LIFE, params![cluster, of, id, generation, &write.generation.index[..]])?;
    for (key, value) in &write.items {
        match value {
            Some(value) => run(PUT, params![generation, &key[..], &value[..]])?,
            None => run(REMOVE, params![generation, &key[..]])?,
        };
    }
    write
        .discards
        .iter()
        .try_for_each(|keys| run(DISCARD, params![generation, &keys.start[..], &keys.end[..]]).map(drop))
}

pub(super) fn read(
    connection: &Connection,
    cluster: &str,
    actor: &ActorKey,
    span: &Span,
) -> Result<ItemPage> {
    let snapshot = connection.unchecked_transaction()?;
    let Some(generation) = generation(&snapshot, cluster, actor)? else { return Ok(ItemPage::default()) };
    let mut read = snapshot.prepare_cached(if span.is_reversed { READ_REVERSED } else { READ })?;
    let keys = params![generation.id.cast_signed(), &span.keys.start[..], &span.keys.end[..]];
    ItemPage::fill(generation, span.most, read.query_map(keys, |row| Ok((blob(row, 0)?, blob(row, 1)?)))?)
}

pub(super) fn has_discards(connection: &Connection) -> Result<bool> {
    connection.prepare_cached(FIRST_DISCARD)?.exists(())
}

/// Deletes up to `most` discarded items and ranges.
pub(super) fn sweep(connection: &Connection, most: usize) -> Result<()> {
    type Discard = (i64, i64, Option<Vec<u8>>, Option<Vec<u8>>);
    let first =
        || connection.prepare_cached(FIRST_DISCARD)?.query_row((), |row| Discard::try_from(row)).optional();
    let mut left = most;
    while left > 0
        && let Some((number, generation, start, stop)) = first()?
    {
        left -= match start {
            Some(start) => {
                connection.prepare_cached(SWEEP)?.execute((generation, start, stop, left.cast_signed()))?
            }
            None => connection.prepare_cached(SWEEP_LIFE)?.execute((generation, left.cast_signed()))?,
        };
        if left > 0 {
            left -= connection.prepare_cached(END_DISCARD)?.execute([number])?;
        }
    }
    Ok(())
}
