//! Deletes keys that have ended, the messages of cleared queues and discarded items, in steps so small that no transaction is delayed.

use std::time::SystemTime;

use rusqlite::{Connection, OptionalExtension as _, Result};

use super::items;
use crate::storage::to_millis;

/// The number of keys, of messages and of items that one step deletes.
pub(super) const AT_ONCE: usize = 256;

const HAS_ENDED: &str = "SELECT 1 FROM answer INDEXED BY answer_end WHERE until_ms < ?1";
const DELETE_KEYS: &str = "DELETE FROM answer
    WHERE rowid IN (SELECT rowid FROM answer INDEXED BY answer_end WHERE until_ms < ?1 LIMIT ?2)";
const CLEARED: &str = "SELECT number FROM queue INDEXED BY queue_name WHERE cluster = ''";
const DELETE_MESSAGES: &str = "DELETE FROM message
    WHERE position IN (SELECT position FROM message INDEXED BY message_order WHERE queue = ?1 LIMIT ?2)";
const DELETE_QUEUE: &str = "DELETE FROM queue WHERE number = ?1";

/// Returns true if there is something to sweep.
pub(super) fn is_due(connection: &Connection, now: SystemTime) -> Result<bool> {
    Ok(connection.prepare_cached(HAS_ENDED)?.exists([to_millis(now)])?
        || cleared(connection)?.is_some()
        || items::has_discards(connection)?)
}

/// Returns true if something is left.
pub(super) fn step(connection: &Connection, now: SystemTime) -> Result<bool> {
    if !is_due(connection, now)? {
        return Ok(false);
    }
    let delete =
        |statement, which: i64| connection.prepare_cached(statement)?.execute((which, AT_ONCE.cast_signed()));
    delete(DELETE_KEYS, to_millis(now))?;
    if let Some(queue) = cleared(connection)?
        && delete(DELETE_MESSAGES, queue)? < AT_ONCE
    {
        connection.prepare_cached(DELETE_QUEUE)?.execute([queue])?;
    }
    items::sweep(connection, AT_ONCE)?;
    is_due(connection, now)
}

fn cleared(connection: &Connection) -> Result<Option<i64>> {
    connection.prepare_cached(CLEARED)?.query_row((), |row| row.get(0)).optional()
}
