//! The SQLite file: opening it, its settings, and its errors.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use quark_core::{Delivered, Error, Result};
use rusqlite::{Connection, ErrorCode, OpenFlags, TransactionBehavior};

use super::file_system;
use super::schema::{CREATE_REMINDER, CREATE_STATE, CREATE_STORE, FORMAT};
use super::states::Write;
use crate::storage::{KnownId, check_format, new_store_id, unavailable};

/// How long an operation waits while other processes write.
const LOCK_LIMIT: Duration = Duration::from_secs(5);

/// The location of the database, shared by all its connections.
pub(super) struct DatabaseFile {
    pub(super) path: PathBuf,
    /// The URL as the program gave it, for errors.
    pub(super) url: String,
    pub(super) cluster: String,
    pub(super) known_id: KnownId,
}

/// A connection that is opened lazily, and reopened after errors. Used by one thread.
pub(super) struct Database {
    file: Arc<DatabaseFile>,
    open: Option<OpenFile>,
}

struct OpenFile {
    connection: Connection,
    /// Device and inode number of the file.
    identity: (u64, u64),
}

/// The reason why a file cannot be opened.
enum OpenError {
    Sqlite(rusqlite::Error),
    Unusable(String),
}

impl From<rusqlite::Error> for OpenError {
    fn from(error: rusqlite::Error) -> Self {
        Self::Sqlite(error)
    }
}

impl From<String> for OpenError {
    fn from(problem: String) -> Self {
        Self::Unusable(problem)
    }
}

impl Database {
    pub(super) fn new(file: Arc<DatabaseFile>) -> Self {
        Self { file, open: None }
    }

    /// Returns the id of the store.
    ///
    /// # Errors
    /// `STORAGE_UNAVAILABLE`.
    pub(super) fn store_id(&mut self) -> Result<String> {
        self.connection()?;
        Ok(self.file.known_id.get().expect("opening the file reads the id"))
    }

    /// Runs a query.
    ///
    /// # Errors
    /// `STORAGE_UNAVAILABLE`.
    pub(super) fn read<T>(&mut self, query: impl FnOnce(&Connection) -> rusqlite::Result<T>) -> Result<T> {
        let result = query(self.connection()?);
        result.map_err(|error| self.failed(&error, Delivered::No))
    }

    /// Applies all writes in one transaction. Returns for each whether it was accepted.
    ///
    /// # Errors
    /// `STORAGE_UNAVAILABLE`. Then nothing was written or, if `delivered` is `unknown`, perhaps everything.
    pub(super) fn write<'a>(&mut self, writes: impl Iterator<Item = &'a Write>) -> Result<Vec<bool>> {
        let cluster = self.file.cluster.clone();
        let connection = self.connection()?;
        let mut delivered = Delivered::No;
        let write = || {
            let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
            let accepted = writes.map(|write| write.apply(&transaction, &cluster));
            let accepted = accepted.collect::<rusqlite::Result<Vec<_>>>()?;
            delivered = Delivered::Unknown;
            transaction.commit()?;
            Ok(accepted)
        };
        let written: rusqlite::Result<_> = write();
        written.map_err(|error| self.failed(&error, delivered))
    }

    fn connection(&mut self) -> Result<&mut Connection> {
        let path = &self.file.path;
        // Writes to a file that was deleted or replaced would be lost.
        if self.open.as_ref().is_some_and(|open| identity(path) != Some(open.identity)) {
            self.open = None;
        }
        let open = match self.open.take() {
            Some(open) => open,
            None => self.file.open().map_err(|problem| unavailable(&self.file.url, &problem))?,
        };
        Ok(&mut self.open.insert(open).connection)
    }

    /// Describes an error. Closes the connection, unless the file was only locked.
    fn failed(&mut self, error: &rusqlite::Error, delivered: Delivered) -> Error {
        if !is_locked(error) {
            self.open = None;
        }
        unavailable(&self.file.url, &problem(error, &self.file.path)).with_delivered(delivered)
    }
}

impl DatabaseFile {
    fn open(&self) -> Result<OpenFile, String> {
        file_system::check(self.path.parent().unwrap_or(&self.path))?;
        let began = Instant::now();
        loop {
            match self.try_open() {
                Ok(open) => return Ok(open),
                // SQLite does not wait for some locks while another connection opens or closes the file.
                Err(OpenError::Sqlite(error)) if is_locked(&error) && began.elapsed() < LOCK_LIMIT => pause(),
                Err(OpenError::Sqlite(error)) => return Err(problem(&error, &self.path)),
                Err(OpenError::Unusable(problem)) => return Err(problem),
            }
        }
    }

    fn try_open(&self) -> Result<OpenFile, OpenError> {
        let mut connection = connect(&self.path)?;
        if let (1.., 0) = count_tables(&connection)? {
            return Err("is the database of another program; name a file of its own".to_owned().into());
        }
        let mode: String = connection.query_row("PRAGMA journal_mode = WAL", (), |row| row.get(0))?;
        if mode != "wal" {
            let problem = format!("stays in the journal mode {mode} instead of WAL; put it on a local disk");
            return Err(problem.into());
        }
        // With NORMAL, a power failure loses the last commits.
        connection.execute_batch("PRAGMA synchronous = FULL")?;
        if count_tables(&connection)? == (0, 0) {
            create_tables(&mut connection)?;
        }
        let store = "SELECT format, id FROM quark_store";
        let (format, id): (u32, String) =
            connection.query_row(store, (), |row| Ok((row.get(0)?, row.get(1)?)))?;
        check_format(format, FORMAT)?;
        self.known_id.check(&id)?;
        let identity = identity(&self.path).ok_or_else(|| "was deleted while it was opened".to_owned())?;
        Ok(OpenFile { connection, identity })
    }
}

fn connect(path: &Path) -> rusqlite::Result<Connection> {
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_CREATE;
    let mut connection = Connection::open_with_flags(path, flags | OpenFlags::SQLITE_OPEN_NO_MUTEX)?;
    let mut began = Instant::now();
    connection.busy_handler(Some(move |attempts| {
        if attempts == 0 {
            began = Instant::now();
        }
        pause();
        began.elapsed() < LOCK_LIMIT
    }))?;
    Ok(connection)
}

/// Counts all tables and indexes, and separately those named `quark_store`.
fn count_tables(connection: &Connection) -> rusqlite::Result<(u32, u32)> {
    let count = "SELECT count(*), count(*) FILTER (WHERE name = 'quark_store') FROM sqlite_schema";
    connection.query_row(count, (), |row| Ok((row.get(0)?, row.get(1)?)))
}

fn create_tables(connection: &mut Connection) -> rusqlite::Result<()> {
    let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
    // Another process may have created them meanwhile.
    if count_tables(&transaction)? == (0, 0) {
        transaction.execute_batch(&format!("{CREATE_STORE}; {CREATE_STATE}; {CREATE_REMINDER}"))?;
        let store = (FORMAT, new_store_id());
        transaction.execute("INSERT INTO quark_store (format, id) VALUES (?1, ?2)", store)?;
    }
    transaction.commit()
}

fn identity(path: &Path) -> Option<(u64, u64)> {
    std::fs::metadata(path).ok().map(|file| (file.dev(), file.ino()))
}

/// Sleeps for a random time, so that processes do not try again simultaneously. SQLite's own pauses grow to 100 ms.
fn pause() {
    std::thread::sleep(Duration::from_micros(fastrand::u64(300..1_800)));
}

fn is_locked(error: &rusqlite::Error) -> bool {
    matches!(error.sqlite_error_code(), Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked))
}

/// Describes an error and its remedy.
fn problem(error: &rusqlite::Error, path: &Path) -> String {
    let folder = path.parent().unwrap_or(path).display();
    match error.sqlite_error_code() {
        Some(ErrorCode::ReadOnly | ErrorCode::PermissionDenied) => {
            format!("is read-only; this process must be able to write the file and the folder {folder}")
        }
        Some(ErrorCode::CannotOpen) => {
            format!(
                "cannot be opened; the folder {folder} must exist, and this process must be able to write in it"
            )
        }
        Some(ErrorCode::DiskFull) => "the disk is full; free some space, or move the file".to_owned(),
        Some(ErrorCode::NotADatabase) => "is no SQLite file; name another one".to_owned(),
        Some(ErrorCode::DatabaseCorrupt) => format!("is damaged ({error}); restore a backup"),
        Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked) => {
            format!("was locked by other processes for {} s", LOCK_LIMIT.as_secs())
        }
        _ => format!("failed: {error}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Without these settings, a power failure could lose acknowledged writes, or damage the file.
    #[test]
    fn each_commit_reaches_the_disk() {
        let path = std::env::temp_dir().join(format!("quark-test-settings-{}.db", std::process::id()));
        let (url, known_id) = (String::new(), KnownId::default());
        let file = DatabaseFile { path: path.clone(), url, cluster: "quark".to_owned(), known_id };
        let OpenFile { connection, .. } = file.open().unwrap();
        let setting = |name| {
            connection.query_row(&format!("PRAGMA {name}"), (), |row| row.get::<_, rusqlite::types::Value>(0))
        };
        assert_eq!(setting("journal_mode").unwrap(), "wal".to_owned().into());
        assert_eq!(setting("synchronous").unwrap(), 2.into());
        drop(connection);
        std::fs::remove_file(path).unwrap();
    }
}
