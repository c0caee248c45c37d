//! A connection to a file, and the schema that it expects.

use std::path::Path;
use std::time::{Duration, Instant};

use rusqlite::{Connection, ErrorCode, OpenFlags};

/// The format of the tables.
pub(super) const FORMAT: u32 = 3;
pub(super) const SCHEMA: &str = include_str!("schema.sql");
/// How long an operation waits while other processes write.
pub(super) const LOCK_LIMIT: Duration = Duration::from_secs(5);
/// More than the store has.
const CACHED_STATEMENTS: usize = 128;

pub(super) fn connect(path: &Path, may_create: bool) -> rusqlite::Result<Connection> {
    let mut flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    flags.set(OpenFlags::SQLITE_OPEN_CREATE, may_create);
    let mut connection = Connection::open_with_flags(path, flags)?;
    connection.set_prepared_statement_cache_capacity(CACHED_STATEMENTS);
    let mut began = Instant::now();
    connection.busy_handler(Some(move |attempts| {
        if attempts == 0 {
            began = Instant::now();
        }
        pause();
        began.elapsed() < LOCK_LIMIT
    }))?;
    // On macOS, a plain fsync leaves the data in the disk's cache. Other systems ignore this.
    connection.execute_batch("PRAGMA fullfsync = ON")?;
    Ok(connection)
}

/// Sleeps for a random time, so that processes do not try again simultaneously. SQLite's own pauses grow to 100 ms.
pub(super) fn pause() {
    std::thread::sleep(Duration::from_micros(fastrand::u64(300..1_800)));
}

pub(super) fn is_locked(error: &rusqlite::Error) -> bool {
    matches!(error.sqlite_error_code(), Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked))
}
