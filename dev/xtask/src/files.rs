//! Reads and writes files. Failures name the path.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use crate::process::{self, Failure, Result};

pub(crate) fn read(path: &Path) -> Result<Vec<u8>> {
    fs::read(path).map_err(|e| at(path, &e))
}

pub(crate) fn text(path: &Path) -> Result<String> {
    Ok(String::from_utf8_lossy(&read(path)?).into_owned())
}

/// Writes a file, and creates its folder.
pub(crate) fn write(path: &Path, text: &str) -> Result<()> {
    let folder = path.parent().map_or(Ok(()), fs::create_dir_all);
    folder.and_then(|()| fs::write(path, text)).map_err(|e| at(path, &e))
}

/// Writes a shell script of one command.
pub(crate) fn write_script(path: &Path, command: &str) -> Result<()> {
    write(path, &format!("#!/bin/sh\nexec {command}\n"))?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).map_err(|e| at(path, &e))
}

/// Quotes a word for a shell script.
pub(crate) fn quoted(word: impl std::fmt::Display) -> String {
    format!("'{}'", word.to_string().replace('\'', r"'\''"))
}

/// Returns the files in a folder and below it, sorted, without symbolic links.
pub(crate) fn below(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).map_err(|e| at(folder, &e))? {
        let (kind, path) =
            entry.and_then(|entry| Ok((entry.file_type()?, entry.path()))).map_err(|e| at(folder, &e))?;
        if kind.is_dir() {
            found.extend(below(&path)?);
        } else if kind.is_file() {
            found.push(path);
        }
    }
    found.sort();
    Ok(found)
}

/// Returns the pages and pictures of the manual, as sorted paths from the root of the repository.
pub(crate) fn of_the_manual() -> Result<Vec<String>> {
    Ok(below(&process::root().join("docs"))?.iter().map(|file| process::relative(file)).collect())
}

fn at(path: &Path, error: &std::io::Error) -> Failure {
    Failure::new(format!("{}: {error}", path.display()))
}
