//! `supply`: checks the dependencies against deny.toml with cargo-deny.

use std::path::PathBuf;
use std::process::Command;

use crate::args::Args;
use crate::cargo_tool;
use crate::process::{self, Result, step};

/// Pinned, so that new checks come only with a change here.
const VERSION: &str = "0.20.2";

pub(crate) fn run(args: Args) -> Result<()> {
    args.finish()?;
    check()
}

/// Checks licences, sources, bans and advisories. The advisory database needs the network; if it cannot be fetched,
/// advisories are skipped.
pub(crate) fn check() -> Result<()> {
    let deny = cargo_tool::installed("cargo-deny", VERSION)?;
    step("licences, sources and bans", || {
        process::run(deny_command(&deny, &["--locked"]).args(["check", "licenses", "sources", "bans"]))
    })?;
    step("known weaknesses", || {
        // Fetches the database separately, because a failure to do so is not a finding.
        if let Err(failure) = process::run_quietly(deny_command(&deny, &["--locked"]).args(["fetch", "db"])) {
            let last = failure.to_string().trim_end().lines().last().unwrap_or_default().to_owned();
            println!("   SKIPPED: the advisory database is unavailable: {last}");
            return Ok(());
        }
        process::run(deny_command(&deny, &["--locked", "--offline"]).args(["check", "advisories"]))
    })
}

fn deny_command(deny: &PathBuf, arguments: &[&str]) -> Command {
    let mut command = process::command(deny);
    command.args(["--log-level", "error"]).args(arguments);
    command
}
