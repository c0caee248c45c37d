//! `ci-checks`: runs formatting, lints and the other checks in [`CHECKS`]. A failed check does not stop the others.
//!
//! Most checks only compile code or read files. CI runs these alongside the tests, at the lowest priority
//! (`--untimed`), and those that run programs with time limits afterwards (`--timed`).

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::args::Args;
use crate::process::{self, Failure, Result, cargo, step, target};
use crate::python::{Needs, Venv};
use crate::{demo, generated_files, readme, reference, released, typing};

struct Check {
    name: &'static str,
    check: fn() -> Result<()>,
    /// True if the check runs programs with time limits.
    is_timed: bool,
}

const fn untimed(name: &'static str, check: fn() -> Result<()>) -> Check {
    Check { name, check, is_timed: false }
}

const fn timed(name: &'static str, check: fn() -> Result<()>) -> Check {
    Check { name, check, is_timed: true }
}

const CHECKS: [Check; 10] = [
    untimed("formatting", formatting),
    untimed("lints", lints),
    untimed("features", features),
    untimed("generated files", || generated_files::write_or_check(true)),
    untimed("documentation", documentation),
    untimed("reference", reference::check),
    untimed("released", released::check),
    timed("typing", typing::check),
    timed("README", readme::beside_redis),
    timed("demo", demo::check),
];

pub(crate) fn run(mut args: Args) -> Result<()> {
    let (untimed, timed) = (args.flag("--untimed"), args.flag("--timed"));
    let only = args.word();
    args.finish()?;
    let wanted = |check: &&Check| match &only {
        Some(only) => only.eq_ignore_ascii_case(check.name),
        None => untimed == timed || timed == check.is_timed,
    };
    let checks: Vec<&Check> = CHECKS.iter().filter(wanted).collect();
    if checks.is_empty() {
        let names = CHECKS.map(|check| check.name).join(", ");
        return Err(Failure::new("unknown check").hint(format!("the checks are {names}")));
    }
    let mut failed = Vec::new();
    for Check { name, check, .. } in checks {
        if let Err(failure) = check() {
            eprintln!("{failure}");
            failed.push(*name);
        }
    }
    if failed.is_empty() {
        return Ok(());
    }
    Err(Failure::new(format!("these checks failed, see above: {}", failed.join(", "))))
}

fn formatting() -> Result<()> {
    step("formatting", || {
        process::run(&mut cargo(&["fmt", "--all", "--check"]))?;
        // `--all` does not cover these separate workspaces.
        ["dev/fuzz/Cargo.toml", "dev/bench/kameo/Cargo.toml", "dev/bench/ractor/Cargo.toml"]
            .iter()
            .try_for_each(|one| process::run(&mut cargo(&["fmt", "--check", "--manifest-path", one])))
    })
}

fn lints() -> Result<()> {
    step("lints", || {
        let clippy =
            ["clippy", "--quiet", "--locked", "--workspace", "--all-targets", "--", "-D", "warnings"];
        process::run(&mut checker(&clippy)?)
    })
}

/// Lints each combination of optional features, except the complete one, which `lints` covers.
fn features() -> Result<()> {
    let packages: [(_, &[_]); 2] = [
        ("quark-core", &["", "redis", "gossip", "http3", "redis,gossip", "redis,http3", "gossip,http3"]),
        ("quark-actors", &["", "redis", "sqlite"]),
    ];
    step("features", || {
        for (package, combinations) in packages {
            let clippy = ["clippy", "--quiet", "--locked", "--no-default-features", "--package", package];
            for features in combinations {
                process::run(checker(&clippy)?.args(["--features", features, "--", "-D", "warnings"]))?;
            }
        }
        Ok(())
    })
}

pub(crate) fn documentation() -> Result<()> {
    step("documentation", || {
        let doc = ["doc", "--quiet", "--locked", "--workspace", "--no-deps", "--exclude", "xtask-gen"];
        process::run(checker(&doc)?.env("RUSTDOCFLAGS", "-D warnings"))
    })
}

/// Builds the documentation of the public crates in a source tree, and returns its folder.
pub(crate) fn public_documentation(tree: &Path) -> Result<PathBuf> {
    let built = folder().join("doc");
    let _ = fs::remove_dir_all(&built);
    let packages =
        ["--package", "quark-core", "--package", "quark-actors", "--package", "quark-actors-macros"];
    let mut doc = checker(&["doc", "--quiet", "--locked", "--no-deps"])?;
    process::run(doc.args(packages).current_dir(tree).env("RUSTDOCFLAGS", "-D warnings"))?;
    Ok(built)
}

/// The build folder of the checks. It is separate because Cargo runs only one build at a time in a folder, and the
/// tests build too.
pub(crate) fn folder() -> PathBuf {
    target().join("checks")
}

fn checker(arguments: &[&str]) -> Result<Command> {
    let mut cargo = cargo(arguments);
    cargo.env("CARGO_TARGET_DIR", folder());
    // The Python binding is built against the environment's Python, as maturin does, instead of the first one found.
    cargo.env("PYO3_PYTHON", Venv::ready(Needs::Nothing)?.python());
    Ok(cargo)
}
