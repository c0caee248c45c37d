//! The step from format 1, which has jobs in queues, to format 2.

use rusqlite::{Connection, Result};

use super::schema::FORMAT;
use crate::storage::jobs::Conversion;

const HAS_OLD_QUEUES: &str = "SELECT 1 FROM queue WHERE cluster = ?1 AND (
    name = 'jobs' OR name = 'events' AND type <> 'quark.limit' OR (name GLOB 'journal-*' OR name GLOB 'ended-*') AND name NOT GLOB '*/*')";

pub(super) fn stage(connection: &Connection, cluster: &str) -> Result<Conversion> {
    Ok(if !is_fenced(connection)? {
        Conversion::NotBegun
    } else if connection.table_exists(None, "queue")?
        && connection.prepare(HAS_OLD_QUEUES)?.exists([cluster])?
    {
        Conversion::Begun
    } else {
        Conversion::Done
    })
}

/// Raises the format. The file counts as locked while any other connection has it open, because silos check the format only then.
pub(super) fn fence(mut connection: Connection) -> Result<()> {
    if is_fenced(&connection)? {
        return Ok(());
    }
    // Waiting with an open connection would keep out another silo that does the same.
    connection.busy_handler(None::<fn(i32) -> bool>)?;
    connection.execute_batch(&format!(
        "PRAGMA synchronous = FULL; PRAGMA locking_mode = EXCLUSIVE; BEGIN EXCLUSIVE; UPDATE quark_store SET format = {FORMAT}; COMMIT"
    ))
}

fn is_fenced(connection: &Connection) -> Result<bool> {
    connection.query_row("SELECT format > 1 FROM quark_store", (), |row| row.get(0))
}
