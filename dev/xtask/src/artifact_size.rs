//! Compares release artifacts with their recorded sizes.

use std::fs;
use std::path::Path;

use crate::process::{Failure, Result};
use crate::python::Lto;

/// A file larger than its recorded size by more than this factor fails the check. Typical causes are an
/// accidental dependency and unstripped symbols.
const MAX_GROWTH: f64 = 1.25;

/// The recorded sizes of a file, in MiB.
#[derive(Clone, Copy)]
pub(crate) struct Recorded {
    pub(crate) with_lto: f64,
    pub(crate) without: f64,
}

/// Prints the size of a file. Fails if it exceeds the recorded one by more than a factor of [`MAX_GROWTH`].
pub(crate) fn check(what: &str, file: &Path, recorded: Recorded, lto: Lto) -> Result<()> {
    let before = if lto == Lto::Fat { recorded.with_lto } else { recorded.without };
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
