//! Notices another process on the same file, if no membership tells the two of each other.
//!
//! The lock is on a file of its own, because closing any descriptor of the database would remove SQLite's locks. That file is
//! never deleted: two processes could then each lock another file of the same name.

use std::collections::BTreeMap;
use std::fs::{File, TryLockError};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use crate::storage::STORAGE;

/// The id of a process, and the path of a lock file. A forked child must neither share nor remove the locks of its parent.
type Owner = (u32, PathBuf);

/// The files that are locked. The stores of one process share them.
static LOCKED: Mutex<BTreeMap<Owner, Arc<File>>> = Mutex::new(BTreeMap::new());

/// A store's share in the lock of its process.
pub(super) struct ProcessLock {
    database: PathBuf,
    cluster: String,
    held: OnceLock<(Owner, Arc<File>)>,
    is_refused: AtomicBool,
}

impl ProcessLock {
    pub(super) fn new(database: &Path, cluster: &str) -> Self {
        let (held, is_refused) = Default::default();
        Self { database: database.to_owned(), cluster: cluster.to_owned(), held, is_refused }
    }

    /// Tries to take the lock, without waiting. The database must exist.
    pub(super) fn take(&self) {
        let taken = self.try_take();
        if let Err(TryLockError::Error(error)) = &taken {
            tracing::debug!(target: STORAGE, %error, "without a lock file, other processes on the store go unnoticed");
        }
        let was_refused =
            self.is_refused.swap(matches!(taken, Err(TryLockError::WouldBlock)), Ordering::Relaxed);
        if let Some(problem) = self.problem().filter(|_| !was_refused) {
            tracing::warn!(target: STORAGE, "{problem}");
        }
    }

    /// Returns true if another process had the lock at the last attempt.
    pub(super) fn is_refused(&self) -> bool {
        self.is_refused.load(Ordering::Relaxed)
    }

    pub(super) fn problem(&self) -> Option<String> {
        self.is_refused().then(|| {
            format!(
                "another process runs the cluster {:?} on {}, and with the membership memory:// neither knows of the other, so \
                 both may run the same actors and jobs; stop one of them, or give them a shared membership",
                self.cluster,
                self.database.display()
            )
        })
    }

    fn try_take(&self) -> Result<(), TryLockError> {
        // Beside the target of a symbolic link, so that all names of the database lead to one lock.
        let mut path = self.database.canonicalize().map_err(TryLockError::Error)?.into_os_string();
        path.push(format!("-{}.lock", self.cluster));
        let owner = (std::process::id(), PathBuf::from(path));
        let mut locked = LOCKED.lock().expect("no panic while locked");
        if !locked.contains_key(&owner) {
            let mode = self.database.metadata().map_err(TryLockError::Error)?.mode() & 0o666;
            // The file of another user can be locked without the right to write it.
            let file = File::options()
                .append(true)
                .create(true)
                .mode(mode)
                .open(&owner.1)
                .or_else(|_| File::open(&owner.1));
            let file = file.map_err(TryLockError::Error)?;
            file.try_lock()?;
            locked.insert(owner.clone(), Arc::new(file));
        }
        self.held.get_or_init(|| (owner.clone(), locked[&owner].clone()));
        Ok(())
    }
}

impl Drop for ProcessLock {
    fn drop(&mut self) {
        let Some((owner, share)) =
            self.held.take().filter(|((process, _), _)| *process == std::process::id())
        else {
            return;
        };
        let mut locked = LOCKED.lock().expect("no panic while locked");
        drop(share);
        if Arc::strong_count(&locked[&owner]) == 1 {
            // Closing the file would leave it locked while a forked child lives.
            let _ = locked.remove(&owner).map(|file| file.unlock());
        }
    }
}
