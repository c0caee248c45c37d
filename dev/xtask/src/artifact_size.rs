//! Compares release artifacts with their recorded sizes.

use std::fs;
use std::path::Path;

use crate::process::{Failure, Result};

/// A file larger than its recorded size by more than this factor fails the check. Typical causes are an
/// accidental dependency and unstripped symbols.
const MAX_GROWTH: f64 = 1.25;

/// Prints the size of a file. Fails if it exceeds `before`, the recorded size in MiB, by more than a factor of
/// [`MAX_GROWTH`].
pub(crate) fn check(what: &str, file: &Path, before: f64) -> Result<()> {
    let size = mib(file)?;
    println!("   {what}: {size:.2} MiB, recorded {before:.2} MiB");
    if size <= before * MAX_GROWTH {
        return Ok(());
    }
    Err(Failure::new(format!("{what} grew from {before:.2} to {size:.2} MiB"))
        .hint("find the cause; if the growth is justified, update the recorded size in dev/xtask/src"))
}

fn mib(file: &Path) -> Result<f64> {
    let length = fs::metadata(file).map_err(|e| Failure::new(format!("{}: {e}", file.display())))?.len();
    Ok(u32::try_from(length / 1024).map_or(f64::INFINITY, f64::from) / 1024.0)
}
