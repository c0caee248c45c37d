//! Notices that an open SQLite file or one of its two companions was moved, deleted or replaced.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// The three files of a connection, as they were when it was opened.
pub(super) struct Parts {
    file: Part,
    wal: Part,
    shm: Part,
}

struct Part {
    path: PathBuf,
    /// Device and inode number; `None` for companions that the connection has not opened.
    opened: Option<(u64, u64)>,
}

impl Part {
    fn new(path: PathBuf, is_open: bool) -> Self {
        Self { opened: identity(&path).filter(|_| is_open), path }
    }

    fn is_gone(&self) -> bool {
        self.opened.is_some() && identity(&self.path) != self.opened
    }

    fn is_replaced(&self) -> bool {
        self.is_gone() && self.path.exists()
    }
}

impl Parts {
    /// Returns `None` if there is no such file. Without `has_log`, any companions belong to other connections.
    pub(super) fn of(path: &Path, has_log: bool) -> Option<Self> {
        // SQLite puts the companions beside the target of a symbolic link.
        let target = path.canonicalize().ok()?;
        let beside = |suffix: &str| {
            let mut name = target.clone().into_os_string();
            name.push(suffix);
            Part::new(name.into(), has_log)
        };
        Some(Self { file: Part::new(path.to_owned(), true), wal: beside("-wal"), shm: beside("-shm") })
    }

    pub(super) fn has_log(&self) -> bool {
        self.wal.opened.is_some()
    }

    /// Returns the first path that no longer leads to the file that was opened.
    pub(super) fn gone(&self) -> Option<&Path> {
        [&self.file, &self.wal, &self.shm]
            .into_iter()
            .find(|part| part.is_gone())
            .map(|part| part.path.as_path())
    }

    /// Returns true if another file has taken the place of the main one.
    pub(super) fn is_replaced(&self) -> bool {
        self.file.is_replaced()
    }

    /// Returns true if another process may have written with companions of its own. A checkpoint would then damage the file.
    pub(super) fn has_rival(&self) -> bool {
        if self.wal.is_gone() {
            std::fs::metadata(&self.wal.path).is_ok_and(|other| other.len() > 0)
        } else {
            self.shm.is_replaced()
        }
    }
}

fn identity(path: &Path) -> Option<(u64, u64)> {
    std::fs::metadata(path).ok().map(|file| (file.dev(), file.ino()))
}
