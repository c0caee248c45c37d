//! Builds a tool from crates.io when a command first needs it, so that xtask itself stays quick to build.

use std::path::PathBuf;

use crate::process::{self, Result, cargo, step, target};

/// Returns the path of the program of this crate. The build takes a minute and is unoptimized, because the program runs for
/// only seconds.
pub(crate) fn installed(name: &str, version: &str) -> Result<PathBuf> {
    let tools = target().join("tools");
    // This does nothing, and needs no network, if the version is there.
    let mut install = cargo(&["install", "--quiet", "--locked", "--debug", name, "--version", version]);
    install.arg("--root").arg(&tools).arg("--target-dir").arg(tools.join("build"));
    install.env("CARGO_PROFILE_DEV_DEBUG", "none");
    step(name, || process::run(&mut install))?;
    Ok(tools.join("bin").join(name))
}
