//! Checks the type annotations of the Python package. They must be consistent, agree with the native module, be
//! complete, and suffice for user code.

use std::process::Command;

use crate::process::{self, Failure, Result, step, target};
use crate::python::{Needs, Profile, Venv};

/// Sample programs that use only the public API.
const SAMPLES: &str = "python-tests/typing";

const SETTINGS: &str = "python-tests/pyproject.toml";

type TypeCheck = fn(&Venv) -> Result<()>;

/// Runs all checks, even if one fails.
pub(crate) fn check() -> Result<()> {
    let venv = Venv::ready(Needs::Types)?;
    venv.install_wheel(Profile::Debug)?;
    let checks: [(&str, TypeCheck); 4] = [
        ("mypy", mypy),
        ("stubtest", stubtest),
        ("pyright", pyright),
        ("completeness of the types", completeness),
    ];
    let mut failed = Vec::new();
    for (name, check) in checks {
        if let Err(failure) = step(name, || check(&venv)) {
            eprintln!("{failure}");
            failed.push(name);
        }
    }
    if failed.is_empty() { Ok(()) } else { Err(Failure::new(format!("typing: {}", failed.join(", ")))) }
}

fn mypy(venv: &Venv) -> Result<()> {
    let mut mypy = process::command(venv.python());
    mypy.args(["-m", "mypy", "--strict", "--config-file", SETTINGS, "quark-py/python/quark", SAMPLES]);
    process::run(&mut mypy)
}

/// Checks the stubs against the native module.
fn stubtest(venv: &Venv) -> Result<()> {
    let allowed = "--allowlist=python-tests/typing/stubtest-allowlist.txt";
    process::run(process::command(venv.python()).args([
        "-m",
        "mypy.stubtest",
        allowed,
        "--mypy-config-file",
        SETTINGS,
        "quark",
    ]))
}

/// Checks the sample programs with pyright, in strict mode.
fn pyright(venv: &Venv) -> Result<()> {
    process::run(basedpyright(venv)?.args(["--warnings", "--project", "python-tests"]))
}

/// Checks that every part of the public API has a type that needs no inference, so that all type checkers
/// agree on it.
fn completeness(venv: &Venv) -> Result<()> {
    let mut pyright = basedpyright(venv)?;
    // Run in a folder where no source of the package is found before the installed one.
    pyright.args(["--verifytypes", "quark", "--ignoreexternal"]).current_dir(target());
    let output = process::run_quietly(&mut pyright)?;
    let report = String::from_utf8_lossy(&output.stdout);
    report.lines().filter(|line| line.contains("completeness score")).for_each(|line| println!("   {line}"));
    Ok(())
}

/// Creates a command for basedpyright, a fork of pyright that is packaged as a wheel. It finds the installed
/// package through the Python in the PATH.
fn basedpyright(venv: &Venv) -> Result<Command> {
    let mut pyright = process::command(venv.program("basedpyright"));
    pyright.env("PATH", venv.path()?);
    Ok(pyright)
}
