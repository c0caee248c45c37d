//! The SQLite file: opening it, its settings, and its errors.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Instant;

use quark_core::{Delivered, Error, ErrorKind, Result};
use rusqlite::{Connection, ErrorCode, TransactionBehavior};

use super::connection::{FORMAT, LOCK_LIMIT, SCHEMA, connect, is_locked, pause};
use super::file_system;
use super::migration::{self, Migrated};
use super::parts::Parts;
use crate::storage::identity::{earlier_format, incompatible, unfinished_update};
use crate::storage::jobs::{Conversion, NewBody};
use crate::storage::{KnownId, STORAGE, check_format, new_store_id, unavailable};

/// The location of the database, shared by all its connections.
pub(super) struct DatabaseFile {
    path: PathBuf,
    /// The URL as the program gave it, for errors.
    url: String,
    cluster: Arc<str>,
    known_id: KnownId,
    /// This store converts the cluster's rows, and so may use them before that has ended.
    is_converter: AtomicBool,
    /// The files of the connections that are open.
    in_use: Mutex<Weak<Parts>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    /// Changes nothing in the file.
    Read,
    /// Creates the file and its tables, unless this process has known another file there.
    Write,
}

/// A connection that is opened lazily, and reopened after errors. Used by one thread.
pub(super) struct Database {
    file: Arc<DatabaseFile>,
    access: Access,
    open: Option<OpenFile>,
}

struct OpenFile {
    connection: Connection,
    parts: Arc<Parts>,
    /// The cluster was found to need no conversion.
    is_converted: bool,
}

/// The reason why a file cannot be opened.
enum OpenError {
    Sqlite(rusqlite::Error),
    Unusable(String),
    /// No connection to such a file stays open, because that would keep out the migration.
    EarlierFormat(u32),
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
    pub(super) fn new(file: Arc<DatabaseFile>, access: Access) -> Self {
        Self { file, access, open: None }
    }

    /// Returns the id of the store.
    ///
    /// # Errors
    /// `STORAGE_UNAVAILABLE`.
    pub(super) fn store_id(&mut self) -> Result<String> {
        self.has_earlier_format()?;
        self.file.known_id.get().ok_or_else(|| self.file.gone(&self.file.path))
    }

    /// Returns true if an earlier operation has opened the file.
    pub(super) fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// # Errors
    /// `STORAGE_UNAVAILABLE`.
    pub(super) fn conversion(&mut self) -> Result<Conversion> {
        Ok(if self.has_earlier_format()? {
            Conversion::NotBegun
        } else if self.awaits_conversion()? {
            Conversion::Begun
        } else {
            Conversion::Done
        })
    }

    /// Gives the file today's format, and admits this store to rows that are not converted yet.
    ///
    /// # Errors
    /// `INCOMPATIBLE` while another process has it open; `STORAGE_UNAVAILABLE`.
    pub(super) fn fence(&mut self) -> Result<()> {
        let file = self.file.clone();
        if self.has_earlier_format()? {
            let migrated = migration::run(&file.path).map_err(|error| self.failed(&error, Delivered::No))?;
            if migrated == Migrated::IsInUse {
                let problem = format!(
                    "cannot be updated to format {FORMAT} while other processes have the file open; stop them, make a backup, and \
                     start this worker again"
                );
                return Err(incompatible(&file.url, &problem));
            }
        }
        file.is_converter.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// # Errors
    /// Those of [`write`](Self::write).
    pub(super) fn replace_bodies(&mut self, bodies: &[NewBody]) -> Result<()> {
        let cluster = self.file.cluster.clone();
        self.write(|transaction| {
            bodies.iter().try_for_each(|new| migration::replace_body(transaction, &cluster, new))
        })
    }

    /// # Errors
    /// Those of [`write`](Self::write).
    pub(super) fn end_conversion(&mut self) -> Result<()> {
        let cluster = self.file.cluster.clone();
        self.write(|transaction| {
            transaction.execute("DELETE FROM conversion WHERE cluster = ?1", [&*cluster])
        })?;
        self.file.is_converter.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Runs a query. Returns `None` if the store was not created yet.
    ///
    /// # Errors
    /// `INCOMPATIBLE` until the store is updated; `STORAGE_UNAVAILABLE`.
    pub(super) fn read<T>(
        &mut self,
        query: impl FnOnce(&Connection) -> rusqlite::Result<T>,
    ) -> Result<Option<T>> {
        let result = self.connection()?.map(|connection| query(connection)).transpose();
        result.map_err(|error| self.failed(&error, Delivered::No))
    }

    /// Runs statements in one transaction.
    ///
    /// # Errors
    /// Those of [`read`](Self::read). Then nothing was written or, if `delivered` is `unknown`, perhaps everything.
    pub(super) fn write<T>(
        &mut self,
        statements: impl FnOnce(&Connection) -> rusqlite::Result<T>,
    ) -> Result<T> {
        let Some(connection) = self.connection()? else { return Err(self.file.gone(&self.file.path)) };
        let mut delivered = Delivered::No;
        let write = || {
            let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
            let result = statements(&transaction)?;
            delivered = Delivered::Unknown;
            transaction.commit()?;
            Ok(result)
        };
        let written: rusqlite::Result<_> = write();
        written.map_err(|error| self.failed(&error, delivered))
    }

    /// Returns the connection, if the cluster's rows may be used.
    fn connection(&mut self) -> Result<Option<&mut Connection>> {
        self.keep_open()?;
        if !self.file.is_converter.load(Ordering::Relaxed) && self.awaits_conversion()? {
            return Err(unfinished_update(&self.file.url, FORMAT));
        }
        Ok(self.open.as_mut().map(|open| &mut open.connection))
    }

    /// Opens the file if it has today's format.
    fn has_earlier_format(&mut self) -> Result<bool> {
        match self.keep_open() {
            Err(error) if error.kind() == ErrorKind::Incompatible => Ok(true),
            opened => opened.map(|()| false),
        }
    }

    fn awaits_conversion(&mut self) -> Result<bool> {
        let Some(open) = self.open.as_mut().filter(|open| !open.is_converted) else { return Ok(false) };
        let mark = open.connection.prepare_cached("SELECT 1 FROM conversion WHERE cluster = ?1");
        let is_marked = mark.and_then(|mut mark| mark.exists([&*self.file.cluster]));
        open.is_converted = is_marked == Ok(false);
        is_marked.map_err(|error| self.failed(&error, Delivered::No))
    }

    /// # Errors
    /// `INCOMPATIBLE` for an earlier format; `STORAGE_UNAVAILABLE`.
    fn keep_open(&mut self) -> Result<()> {
        // A writer may have begun the log meanwhile, which this connection would then use without watching it.
        self.open.take_if(|open| !open.parts.has_log());
        // Writes to a file that was moved, deleted or replaced would be lost.
        if let Some(OpenFile { connection, parts, .. }) = &self.open
            && let Some(gone) = parts.gone()
        {
            // Moves the latest changes from the `-wal` into the file, wherever the two are now. If that fails, the next
            // operation tries again.
            if !parts.has_rival() {
                let _ = connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", (), |_| Ok(()));
            }
            // The connection stays, so that it goes on if the file comes back.
            if !parts.is_replaced() {
                return Err(self.file.gone(gone));
            }
            self.open = None;
        }
        if self.open.is_none() {
            self.open = self.file.open(self.access)?;
        }
        Ok(())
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
    /// # Errors
    /// `INVALID_ARGUMENT` if the path cannot be used.
    pub(super) fn new(given: &Path, cluster: Arc<str>) -> Result<Self> {
        let url = format!("sqlite:{}", given.display());
        if given.starts_with("~") && !Path::new("~").is_dir() {
            return Err(Error::invalid("storage", &url, "only a shell replaces ~; write the whole path"));
        }
        // Relative paths must not depend on later changes of the working directory.
        let path = std::path::absolute(given)
            .map_err(|error| Error::invalid("storage", &url, &format!("is no valid path: {error}")))?;
        if let Some(relative) = url.strip_prefix("sqlite:///").filter(|rest| !rest.starts_with('/')) {
            tracing::warn!(target: STORAGE, url, path = %path.display(),
                "this URL names an absolute path, unlike in SQLAlchemy; write sqlite:/{relative} for it, or sqlite:{relative} \
                 for a file in the working directory");
        }
        let (known_id, is_converter, in_use) = Default::default();
        Ok(Self { path, url, cluster, known_id, is_converter, in_use })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns `None` if there is no store to read.
    fn open(&self, access: Access) -> Result<Option<OpenFile>> {
        let unusable = |problem: String| unavailable(&self.url, &problem);
        let folder = self.path.parent().unwrap_or(&self.path);
        file_system::check(folder).map_err(unusable)?;
        let in_use = self.in_use.lock().expect("no panic while locked").upgrade();
        if let Some(gone) =
            in_use.as_ref().filter(|parts| !parts.is_replaced()).and_then(|parts| parts.gone())
        {
            return Err(self.gone(gone));
        }
        if !self.path.exists() {
            // SQLite would delete the `-wal` of the former file when it creates another.
            if self.known_id.get().is_some() {
                return Err(self.gone(&self.path));
            }
            if access == Access::Read && folder.is_dir() {
                return Ok(None);
            }
        }
        let began = Instant::now();
        loop {
            match self.try_open(access) {
                Ok(open) => return Ok(open),
                // SQLite does not wait for some locks while another connection opens or closes the file.
                Err(OpenError::Sqlite(error)) if is_locked(&error) && began.elapsed() < LOCK_LIMIT => pause(),
                // A migration has the file alone, so a worker that starts meanwhile tries again.
                Err(OpenError::Sqlite(error)) => {
                    return Err(unusable(problem(&error, &self.path)).with_retryable(is_locked(&error)));
                }
                Err(OpenError::EarlierFormat(found)) => return Err(earlier_format(&self.url, found, FORMAT)),
                Err(OpenError::Unusable(problem)) => return Err(unusable(problem)),
            }
        }
    }

    fn try_open(&self, access: Access) -> Result<Option<OpenFile>, OpenError> {
        let is_first = self.known_id.get().is_none();
        let may_create = is_first && access == Access::Write;
        if may_create {
            // SQLite says why it cannot have a file there.
            let _ = create_private(&self.path);
        }
        let mut connection = connect(&self.path, may_create)?;
        match count_tables(&connection)? {
            (1.., 0) => {
                return Err("is the database of another program; name a file of its own".to_owned().into());
            }
            (0, _) if may_create => {
                use_log(&connection)?;
                self.create_tables(&mut connection)?;
            }
            (0, _) if is_first => return Ok(None),
            (0, _) => {
                return Err("was replaced by an empty file; bring the former one back".to_owned().into());
            }
            _ => {}
        }
        let store = "SELECT format, id FROM quark_store";
        let (format, id): (u32, String) =
            connection.query_row(store, (), |row| Ok((row.get(0)?, row.get(1)?)))?;
        check_format(format, FORMAT)?;
        self.known_id.check(&id)?;
        if format < FORMAT {
            return Err(OpenError::EarlierFormat(format));
        }
        if access == Access::Write {
            use_log(&connection)?;
        }
        // A connection opens the log only when it reads, and then keeps other connections from deleting it.
        let mode = "SELECT journal_mode = 'wal' FROM quark_store, pragma_journal_mode";
        let parts = Parts::of(&self.path, connection.query_row(mode, (), |row| row.get(0))?);
        let parts = Arc::new(parts.ok_or_else(|| "was deleted while it was opened".to_owned())?);
        *self.in_use.lock().expect("no panic while locked") = Arc::downgrade(&parts);
        Ok(Some(OpenFile { connection, parts, is_converted: false }))
    }

    fn create_tables(&self, connection: &mut Connection) -> rusqlite::Result<()> {
        let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
        // Another process may have created them meanwhile.
        if count_tables(&transaction)? == (0, 0) {
            transaction.execute_batch(SCHEMA)?;
            let store = (FORMAT, new_store_id());
            transaction.execute("INSERT INTO quark_store (format, id) VALUES (?1, ?2)", store)?;
            tracing::info!(target: STORAGE, path = %self.path.display(), "created a store");
        }
        transaction.commit()
    }

    fn gone(&self, part: &Path) -> Error {
        let part = part.display();
        let problem =
            format!("{part} was moved or deleted while it was in use; bring it back, or restart all silos");
        unavailable(&self.url, &problem)
    }
}

/// Creates an empty file that only its owner may read, unless there is one. SQLite gives its other files the same mode.
///
/// The file is closed before it gets its name, because closing it would remove the locks that another thread has taken meanwhile.
fn create_private(path: &Path) -> io::Result<()> {
    if path.exists() {
        return Ok(());
    }
    let path = fs::read_link(path).map_or_else(|_| path.to_owned(), |target| path.with_file_name(target));
    let draft = path.with_file_name(format!(".quark-{:016x}", fastrand::u64(..)));
    drop(File::options().write(true).create_new(true).mode(0o600).open(&draft)?);
    fs::hard_link(&draft, path).and(fs::remove_file(&draft))
}

fn use_log(connection: &Connection) -> Result<(), OpenError> {
    let mode: String = connection.query_row("PRAGMA journal_mode = WAL", (), |row| row.get(0))?;
    if mode != "wal" {
        return Err(format!("stays in the journal mode {mode} instead of WAL; put it on a local disk").into());
    }
    // With NORMAL, a power failure loses the last commits.
    Ok(connection.execute_batch("PRAGMA synchronous = FULL")?)
}

/// Counts all tables and indexes, and separately those named `quark_store`.
fn count_tables(connection: &Connection) -> rusqlite::Result<(u32, u32)> {
    let count = "SELECT count(*), count(*) FILTER (WHERE name = 'quark_store') FROM sqlite_schema";
    connection.query_row(count, (), |row| Ok((row.get(0)?, row.get(1)?)))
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
#[path = "../../../tests/unit/storage/sqlite/database.rs"]
mod tests;
