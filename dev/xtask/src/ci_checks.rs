//! `ci-checks`: runs formatting, lints and the other checks in [`CHECKS`]. A failed check does not stop the others.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use crate::args::Args;
use crate::process::{self, Failure, Result, WORKSPACE, cargo, step, target};
use crate::python::{Needs, Venv};
use crate::{generated_files, packages, platforms, readme, released, ruff, site, typing};

/// A name and a function.
type Check = (&'static str, fn() -> Result<()>);

const CHECKS: [Check; 11] = [
    ("formatting", formatting),
    ("ruff", ruff::check),
    ("lints", lints),
    ("features", || features(false)),
    ("generated", || generated_files::write_or_check(true)),
    // It builds the documentation of the crates, where a warning is an error.
    ("released", released::check),
    ("site", site::check),
    ("typing", || typing::check(false)),
    ("packages", || packages::check(false)),
    ("targets", platforms::check),
    ("readme", readme::check),
];

pub(crate) fn run(mut args: Args) -> Result<()> {
    let is_deep = args.flag("--deep");
    let only = args.word();
    args.finish()?;
    let wanted = |(name, _): &Check| match &only {
        Some(only) => only.eq_ignore_ascii_case(name),
        // Each other target checks all dependencies again.
        None => is_deep || *name != "targets",
    };
    let in_depth = |check: Check| -> Check {
        match check.0 {
            "features" if is_deep => (check.0, || features(true)),
            "typing" if is_deep => (check.0, || typing::check(true)),
            "packages" if is_deep => (check.0, || packages::check(true)),
            _ => check,
        }
    };
    let checks: Vec<Check> = CHECKS.into_iter().filter(wanted).map(in_depth).collect();
    if checks.is_empty() {
        let names = CHECKS.map(|(name, _)| name).join(", ");
        return Err(Failure::new("unknown check").hint(format!("the checks are {names}")));
    }
    let mut failed = Vec::new();
    for (name, check) in checks {
        if let Err(failure) = check() {
            eprintln!("{failure}");
            failed.push(name);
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
        // `--all` does not cover this separate workspace.
        process::run(&mut cargo(&["fmt", "--check", "--manifest-path", "dev/fuzz/Cargo.toml"]))
    })
}

fn lints() -> Result<()> {
    step("lints", || {
        // One selection would give the dependencies other features than in the tests, and compile the macros again.
        // Without `extension-module`, PyO3 gets a configuration of its own here, and the next wheel need not be built again.
        let binding = ["--locked", "--package", "quark-py", "--features", &process::tokio_of_the_tests()];
        for packages in [&WORKSPACE[..], &binding] {
            let mut clippy = checker(&["clippy", "--quiet", "--all-targets"])?;
            process::run(clippy.args(packages).args(["--", "-D", "warnings"]))?;
        }
        // `generated` builds the dependencies of this package anyway, and `cargo clippy` would check them besides.
        let mut generators = checker(&["rustc", "--quiet", "--locked", "--package", "xtask-gen"])?;
        process::run(
            generators.args(["--", "-D", "warnings"]).env("RUSTC_WORKSPACE_WRAPPER", "clippy-driver"),
        )
    })
}

/// Lints the crates without optional features. With `each`, also with each of them alone. `lints` has them all together.
fn features(each: bool) -> Result<()> {
    // The first covers quark-core too, because clippy lints every crate of the workspace that it has to check.
    let combinations = [
        ("quark-actors", ""),
        ("quark-actors", "postgres,redis"),
        ("quark-actors", "sqlite"),
        ("quark-core", "redis"),
        ("quark-core", "postgres"),
        ("quark-core", "gossip"),
        ("quark-core", "http3"),
    ];
    step("features", || {
        check_shared_features()?;
        for (package, features) in combinations.into_iter().take(if each { usize::MAX } else { 1 }) {
            let mut clippy = checker(&["clippy", "--quiet", "--locked", "--no-default-features"])?;
            let features = format!("{features},{}", process::tokio_of_the_tests());
            process::run(clippy.args([
                "--package",
                package,
                "--features",
                &features,
                "--",
                "-D",
                "warnings",
            ]))?;
        }
        Ok(())
    })
}

/// Fails if a crate has other features in the wheel than in the library for C. All that depends on it would be built twice.
fn check_shared_features() -> Result<()> {
    let crates = |packages: &[&str]| -> Result<BTreeSet<String>> {
        let mut tree =
            cargo(&["tree", "--locked", "--edges=normal,build", "--prefix=none", "--format={p} {f}"]);
        let listed = process::run_quietly(tree.args(packages))?.stdout;
        Ok(String::from_utf8_lossy(&listed)
            .lines()
            .map(|line| line.trim_end_matches(" (*)").to_owned())
            .collect())
    };
    let (of_c, of_both) = (crates(&["-pquark-ffi"])?, crates(&["-pquark-ffi", "-pquark-py"])?);
    match of_c.difference(&of_both).next() {
        None => Ok(()),
        Some(one) => Err(Failure::new(format!("the wheel enables more features of {one}"))
            .hint("enable them in a crate that both use, as quark-actors-macros does for syn")),
    }
}

/// Builds the documentation of the public crates, and returns its folder.
pub(crate) fn public_documentation() -> Result<PathBuf> {
    let built = target().join("doc");
    let _ = fs::remove_dir_all(&built);
    let packages = [
        "--package",
        "quark-core",
        "--package",
        "quark-actors",
        "--package",
        "quark-actors-macros",
        "--package",
        "quark-certs",
    ];
    let mut doc = checker(&["doc", "--quiet", "--locked", "--no-deps"])?;
    doc.args(packages).args(["--features", &process::tokio_of_the_tests()]);
    step("documentation", || process::run(doc.env("RUSTDOCFLAGS", "-D warnings")))?;
    Ok(built)
}

fn checker(arguments: &[&str]) -> Result<Command> {
    let mut cargo = cargo(arguments);
    cargo.env("CARGO_TARGET_DIR", target());
    // The Python binding is built against the environment's Python, as maturin does, instead of the first one found.
    cargo.env("PYO3_PYTHON", Venv::ready(Needs::Nothing)?.python());
    Ok(cargo)
}
