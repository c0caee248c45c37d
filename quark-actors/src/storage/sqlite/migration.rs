//! Brings a file of format 1 or 2 to format 3, in one transaction.
//!
//! Releases up to 0.6.0 added the tables, columns and indexes that they needed to a file of either format, so a file may lack any but
//! those of 0.1.0. They check the format only when they open the file, so the migration needs it alone.

use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use rusqlite::{Connection, Result, TransactionBehavior, params};

use super::connection::{FORMAT, LOCK_LIMIT, SCHEMA, connect, is_locked};
use crate::storage::jobs::NewBody;

const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// The columns that 0.5.0 and 0.6.0 added to `job`.
const LATER_COLUMNS: [(&str, &str); 4] = [
    ("queue", "TEXT NOT NULL DEFAULT ''"),
    ("fairness_key", "TEXT NOT NULL DEFAULT ''"),
    ("routed_ms", "INTEGER"),
    ("expires_ms", "INTEGER"),
];

const TRIGGERS: [&str; 5] =
    ["state_deleted", "life_ended", "job_deleted", "routed_job_changed", "routed_job_added"];

/// The empty name is that of the queues which were cleared.
const MARK_CLUSTERS: &str = "INSERT OR IGNORE INTO conversion
    SELECT DISTINCT cluster FROM state UNION SELECT DISTINCT cluster FROM reminder UNION SELECT DISTINCT cluster FROM answer
    UNION SELECT DISTINCT cluster FROM job UNION SELECT DISTINCT cluster FROM queue WHERE cluster <> ''";

const REPLACE_JOB: &str = "UPDATE job_value SET body = ?5 WHERE journal = (SELECT journal FROM job WHERE cluster = ?1 AND type = ?2 AND id = ?3 AND job = ?4)";
const REPLACE_MESSAGE: &str = "UPDATE message SET body = ?5
    WHERE id = ?4 AND queue = (SELECT number FROM queue WHERE cluster = ?1 AND part = ?6 AND type = ?2 AND id = ?3 AND name = ?7)";

/// What has come of a migration.
#[derive(PartialEq, Eq)]
pub(super) enum Migrated {
    Yes,
    /// The file is as it was, because another connection has it open.
    IsInUse,
}

/// Leaves a file alone that has the format already, and waits for a process that is migrating it.
pub(super) fn run(path: &Path) -> Result<Migrated> {
    let (_running, ended) = mpsc::channel::<()>();
    let began = Instant::now();
    // Without the thread, only the reports are missing.
    let _ = quark_core::host::start_thread("quark-store-m", move || {
        while ended.recv_timeout(REPORT_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            let took = began.elapsed();
            tracing::warn!(target: quark_core::HANDLER, ?took, "the store is being updated to format {FORMAT}; the worker starts after that");
        }
    });
    let mut in_use_since = None;
    loop {
        match attempt(path) {
            Ok(Migrated::IsInUse) if in_use_since.get_or_insert_with(Instant::now).elapsed() < LOCK_LIMIT => {
            }
            // Not even a read was possible, so another connection has the file alone.
            Err(error) if is_locked(&error) => in_use_since = None,
            ended => return ended,
        }
        // Long beside an attempt, so that one of many workers finds the file free.
        std::thread::sleep(Duration::from_millis(fastrand::u64(1..50)));
    }
}

fn attempt(path: &Path) -> Result<Migrated> {
    let mut connection = connect(path, false)?;
    // Waiting with an open connection would keep out another worker that does the same.
    connection.busy_handler(None::<fn(i32) -> bool>)?;
    if !is_earlier(&connection)? {
        return Ok(Migrated::Yes);
    }
    connection.execute_batch("PRAGMA synchronous = FULL; PRAGMA locking_mode = EXCLUSIVE")?;
    let transaction = match connection.transaction_with_behavior(TransactionBehavior::Exclusive) {
        Err(error) if is_locked(&error) => return Ok(Migrated::IsInUse),
        begun => begun?,
    };
    if is_earlier(&transaction)? {
        change_layout(&transaction)?;
    }
    transaction.commit().map(|()| Migrated::Yes)
}

fn is_earlier(connection: &Connection) -> Result<bool> {
    connection.query_row("SELECT format < ?1 FROM quark_store", [FORMAT], |row| row.get(0))
}

fn change_layout(connection: &Connection) -> Result<()> {
    for trigger in TRIGGERS {
        connection.execute_batch(&format!("DROP TRIGGER IF EXISTS {trigger}"))?;
    }
    for (column, definition) in LATER_COLUMNS {
        if connection.table_exists(None, "job")? && !connection.column_exists(None, "job", column)? {
            connection.execute_batch(&format!("ALTER TABLE job ADD COLUMN {column} {definition}"))?;
        }
    }
    connection.execute_batch(SCHEMA)?;
    connection.execute_batch(MARK_CLUSTERS)?;
    connection.execute("UPDATE quark_store SET format = ?1", [FORMAT]).map(drop)
}

pub(super) fn replace_body(connection: &Connection, cluster: &str, new: &NewBody) -> Result<()> {
    let (of, id, number, body) =
        (&*new.actor.actor_type, &*new.actor.actor_id, new.id.to_string(), &new.body[..]);
    match &new.queue {
        None => connection.prepare_cached(REPLACE_JOB)?.execute(params![cluster, of, id, number, body]),
        Some(queue) => connection.prepare_cached(REPLACE_MESSAGE)?.execute(params![
            cluster,
            of,
            id,
            number,
            body,
            new.actor.partition(),
            queue.name()
        ]),
    }
    .map(drop)
}
