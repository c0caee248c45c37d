//! Builds and verifies the wheel for publication. `dist_sources` has the source distribution.

use std::path::{Path, PathBuf};

use quark_testbed::Folder;

use crate::artifact_size::{self, Recorded};
use crate::packages::notices;
use crate::process::{self, Failure, Result, relative, root, step};
use crate::python::{Lto, Profile, Venv, wheels};
use crate::{builder_paths, dist_sources, files};

const MODULE: &str = "quark/_quark.abi3.so";
const WHEEL_SIZE: Recorded = Recorded { with_lto: 13.13, without: 11.02 };
const LIBRARY_SIZE: Recorded = Recorded { with_lto: 27.2, without: 26.5 };

pub(crate) fn release(venv: &Venv, lto: Lto) -> Result<()> {
    let dist = dist();
    let wheel = step("wheel", || venv.build_wheel(Profile::Portable(lto), &dist))?;
    step("auditwheel", || audit(venv, &wheel))?;
    step("contents of the wheel", || check_contents(venv, &wheel))?;
    step("size", || measure(venv, &wheel, lto))?;
    let sources = step("source distribution", || dist_sources::build(venv, lto))?;
    println!("{}\n{}", relative(&wheel), relative(&sources));
    Ok(())
}

/// The folder of all release artifacts.
pub(crate) fn dist() -> PathBuf {
    root().join("dist")
}

/// Returns the wheel made by an earlier `dist`.
pub(crate) fn built() -> Result<PathBuf> {
    wheels(&dist())
        .pop()
        .ok_or_else(|| Failure::new("there is no wheel in dist/").hint("`cargo xtask dist` makes it"))
}

/// Fails unless the platform detected by auditwheel is in the wheel's name and is manylinux 2.17.
pub(crate) fn audit(venv: &Venv, wheel: &Path) -> Result<()> {
    let mut auditwheel = process::command(venv.program("auditwheel"));
    let output = process::run_quietly(auditwheel.arg("show").arg(wheel))?;
    let report = String::from_utf8_lossy(&output.stdout);
    let Some(seen) = platform(&report) else {
        return Err(Failure::new(format!("auditwheel names no platform:\n{report}")));
    };
    println!("   {seen}");
    let name = wheel.file_stem().unwrap_or_default().to_string_lossy();
    let promised = name.rsplit('-').next().unwrap_or_default();
    if promised.split('.').any(|tag| tag == seen) && seen.starts_with("manylinux_2_17_") {
        return Ok(());
    }
    let wanted = "manylinux_2_17 is required";
    Err(Failure::new(format!(
        "{wanted}, the wheel's name says {promised}, auditwheel finds {seen}:\n{report}"
    )))
}

/// Finds the platform tag in a report of auditwheel, which may break lines anywhere.
fn platform(report: &str) -> Option<String> {
    let words = report.split_whitespace().collect::<Vec<_>>().join(" ");
    let after = words.split_once("is consistent with the following platform tag: \"")?.1;
    after.split_once('"').map(|(tag, _)| tag.to_owned())
}

/// Compares the sizes of the wheel and of its library with the recorded ones.
fn measure(venv: &Venv, wheel: &Path, lto: Lto) -> Result<()> {
    artifact_size::check("wheel", wheel, WHEEL_SIZE, lto)?;
    artifact_size::check("library in it", &unpack(venv, wheel)?.path().join(MODULE), LIBRARY_SIZE, lto)
}

/// Fails if the wheel lacks a licence file, contains a path of this machine, or has metadata that PyPI would refuse.
pub(crate) fn check_contents(venv: &Venv, wheel: &Path) -> Result<()> {
    let unpacked = unpack(venv, wheel)?;
    let contents = files::below(unpacked.path())?;
    for name in ["LICENSE", notices::FILE] {
        let packed = contents.iter().find(|file| file.ends_with(Path::new("licenses").join(name)));
        if packed.map(|file| files::read(file)).transpose()? != Some(files::read(&root().join(name))?) {
            return Err(Failure::new(format!("{} lacks the repository's {name}", relative(wheel))));
        }
    }
    builder_paths::check(unpacked.path())?;
    check_metadata(venv, wheel)
}

pub(crate) fn check_metadata(venv: &Venv, package: &Path) -> Result<()> {
    process::run_quietly(process::command(venv.program("twine")).args(["check", "--strict"]).arg(package))
        .map(drop)
}

fn unpack(venv: &Venv, wheel: &Path) -> Result<Folder> {
    let (folder, mut unpack) = (Folder::new(), process::command(venv.python()));
    process::run(unpack.args(["-m", "zipfile", "-e"]).arg(wheel).arg(folder.path())).map(|()| folder)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_platform_is_found_in_auditwheel_s_report() {
        let report = "\nquark-0-cp39-abi3-linux.whl\nis consistent with the following platform\ntag:\n\
            \"manylinux_2_34_x86_64\".\n\nThe wheel references \"x\"";
        assert_eq!(platform(report).as_deref(), Some("manylinux_2_34_x86_64"));
        assert_eq!(platform("This does not look like a platform wheel"), None);
    }
}
