//! Checks the type annotations of the Python package. They must be consistent, agree with the native module, be
//! complete, and suffice for user code.

use std::process::Command;

use crate::process::{self, Failure, Result, step, target};
use crate::python::{Needs, Profile, Venv};

/// Sample programs that use only the public API.
const SAMPLES: &str = "python-tests/typing";

const SETTINGS: &str = "python-tests/pyproject.toml";

type TypeCheck = fn(&Venv) -> Result<()>;

/// Runs all checks, even if one fails. With `is_deep`, the modules in Python are also compared with what they are at run time.
pub(crate) fn check(is_deep: bool) -> Result<()> {
    let venv = Venv::ready(Needs::Types)?;
    venv.install_wheel(Profile::Debug)?;
    let checks: [(&str, TypeCheck); 4] = [
        ("mypy", mypy),
        ("stubtest", if is_deep { stubtest_of_all } else { stubtest_of_the_native_module }),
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

fn stubtest_of_the_native_module(venv: &Venv) -> Result<()> {
    process::run(stubtest(venv).arg("quark._quark"))
}

/// This reads all the libraries again that mypy has read.
fn stubtest_of_all(venv: &Venv) -> Result<()> {
    process::run(stubtest(venv).args(["--allowlist=python-tests/typing/stubtest-allowlist.txt", "quark"]))
}

fn stubtest(venv: &Venv) -> Command {
    let mut stubtest = process::command(venv.python());
    stubtest.args(["-m", "mypy.stubtest", "--mypy-config-file", SETTINGS]);
    stubtest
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
