//! `detect`: measures how quickly membership reacts to silo faults, as a table for the documentation.
//!
//! The crate `quark-chaos` does the measuring; this module builds and starts it.

use crate::args::Args;
use crate::chaos::{network, provide_membership};
use crate::process::{self, Failure, Result, cargo, step, target};
use crate::redis;

/// The figures that can be selected with `--only`.
const FIGURES: [&str; 7] =
    ["killed", "killed-together", "stopped", "cut-off", "leave", "lost-row", "false-eviction"];

pub(crate) fn run(mut args: Args) -> Result<()> {
    let minutes = args.number("--minutes")?.unwrap_or(20);
    let membership = args.value("--membership")?.unwrap_or_else(|| "both".to_owned());
    let only = args.value("--only")?;
    args.finish()?;
    provide_membership(&membership)?;
    if let Some(only) = &only
        && !FIGURES.contains(&only.as_str())
    {
        return Err(Failure::new(format!("--only is one of {}, not {only:?}", FIGURES.join(", "))));
    }
    network()?;
    step("Rust: the observed programs", || {
        let mut build = cargo(&["build", "--locked", "--package", "quark-chaos"]);
        process::run(build.args(["--features", &process::tokio_of_the_tests()]))
    })?;
    redis::install()?;
    let mut detect = process::command(target().join("debug/quark-chaos"));
    detect.arg("detect").arg(target().join("detect"));
    detect.args([&minutes.to_string(), &membership, only.as_deref().unwrap_or("all")]);
    process::run(&mut detect)
}
