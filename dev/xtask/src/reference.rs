//! `reference`: builds the reference manuals of the public interfaces, each with the usual tool of its language. The
//! settings are in `dev/reference`. A warning is a failure.

use std::fs;
use std::path::{Path, PathBuf};

use crate::args::Args;
use crate::ci_checks;
use crate::process::{self, Failure, Result, command, relative, step, target};
use crate::python::{Needs, Venv};

/// A language, the function that builds its reference into a folder, and the start page in that folder.
type Part = (&'static str, fn(&Path) -> Result<()>, &'static str);

const PARTS: [Part; 3] =
    [("rust", rust, "quark_actors/index.html"), ("c", c, "index.html"), ("python", python, "index.html")];

pub(crate) fn run(mut args: Args) -> Result<()> {
    let only = args.one_of(&PARTS.map(|(name, ..)| name));
    args.finish()?;
    PARTS.iter().filter(|(name, ..)| only.as_deref().is_none_or(|only| only == *name)).try_for_each(build)
}

pub(crate) fn build_all() -> Result<()> {
    PARTS.iter().try_for_each(build)
}

/// Builds all references, but takes that of Rust from the check of the released interfaces, if that has left one.
pub(crate) fn check() -> Result<()> {
    let [(name, _, page), others @ ..] = PARTS;
    if !target().join("doc").join(page).exists() {
        return build_all();
    }
    build(&(name, |folder| replace(folder, &target().join("doc")), page))?;
    others.iter().try_for_each(build)
}

/// The folder with a folder for each language.
pub(crate) fn folder() -> PathBuf {
    target().join("reference")
}

fn build((name, work, page): &Part) -> Result<()> {
    step(&format!("reference for {name}"), || {
        let folder = folder().join(name);
        let _ = fs::remove_dir_all(&folder);
        fs::create_dir_all(&folder).map_err(|e| at(&folder, &e))?;
        work(&folder)?;
        let page = folder.join(page);
        if page.exists() {
            println!("   {}", relative(&page));
        }
        Ok(())
    })
}

fn rust(folder: &Path) -> Result<()> {
    replace(folder, &ci_checks::public_documentation()?)
}

fn replace(empty: &Path, built: &Path) -> Result<()> {
    fs::remove_dir(empty).and_then(|()| fs::rename(built, empty)).map_err(|e| at(built, &e))
}

fn c(folder: &Path) -> Result<()> {
    if process::run_quietly(command("doxygen").arg("--version")).is_err() {
        println!("   skipped, because Doxygen is missing: apt-get install doxygen");
        return Ok(());
    }
    let python = Venv::ready(Needs::Nothing)?.python();
    let mut doxygen = command("doxygen");
    process::run(doxygen.arg("dev/reference/Doxyfile").env("OUTPUT", folder).env("PYTHON", python))
}

fn python(folder: &Path) -> Result<()> {
    let mut sphinx = command(Venv::ready(Needs::Reference)?.python());
    sphinx.args(["-m", "sphinx", "--quiet", "--fail-on-warning", "--keep-going", "dev/reference"]);
    process::run(sphinx.arg(folder))
}

fn at(path: &Path, error: &std::io::Error) -> Failure {
    Failure::new(format!("{}: {error}", path.display()))
}
