//! `gen`: writes or checks the generated files. `dev/gen` does the work; it is a separate package because
//! its dependencies are slow to build. `dev/manual` generates the pages of the manual.

use crate::args::Args;
use crate::packages::notices;
use crate::process::{self, Result, cargo, step};
use crate::python::{Needs, Profile, Venv};

pub(crate) fn run(mut args: Args) -> Result<()> {
    let check = args.flag("--check");
    args.finish()?;
    if check { notices::check() } else { notices::write() }?;
    write_or_check(check)?;
    write_or_check_pages(check)
}

/// Writes the generated pages; with `check` only compares them. That needs the wheel, so CI leaves the comparison to a
/// test in `test_manual.py`.
fn write_or_check_pages(check: bool) -> Result<()> {
    let venv = Venv::ready(Needs::Build)?;
    venv.install_wheel(Profile::Debug)?;
    step(if check { "generated pages are up to date" } else { "generated pages" }, || {
        process::run(process::command(venv.python()).arg("dev/manual").args(check.then_some("--check")))
    })
}

/// Writes the generated source files; with `check` only compares them.
pub(crate) fn write_or_check(check: bool) -> Result<()> {
    step(if check { "generated files are up to date" } else { "generated files" }, || {
        let arguments: &[&str] = if check { &["--", "--check"] } else { &[] };
        process::run(cargo(&["run", "--quiet", "--locked", "--package", "xtask-gen"]).args(arguments))
    })
}
