//! `released`: compares the public interfaces with those of the release. The program in `dev/released` does that.

use crate::args::Args;
use crate::ci_checks;
use crate::process::{self, Result, step};
use crate::python::{Needs, Venv};

pub(crate) fn run(mut args: Args) -> Result<()> {
    let writes = args.flag("--write");
    args.finish()?;
    run_program(if writes { "write" } else { "check" })
}

pub(crate) fn check() -> Result<()> {
    run_program("check")
}

/// Only the documentation is built for this.
fn run_program(action: &str) -> Result<()> {
    let documentation = ci_checks::public_documentation()?;
    // The package is imported, and with it its dependencies.
    let mut python = process::command(Venv::ready(Needs::Tests)?.python());
    step("interfaces of the release", || {
        process::run(python.args(["dev/released", action]).arg(documentation))
    })
}
