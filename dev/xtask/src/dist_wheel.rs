//! Builds and verifies the wheel and the source distribution for publication.

use std::fs;
use std::path::{Path, PathBuf};

use quark_testbed::Folder;

use crate::packages::notices;
use crate::process::{self, Failure, Result, relative, root, step, target};
use crate::python::{Profile, Venv, features_of_the_tests, wheels};
use crate::{artifact_size, builder_paths, files};

/// Recorded sizes, in MiB.
const WHEEL_SIZE: f64 = 11.13;
const LIBRARY_SIZE: f64 = 24.0;

/// Files that a source distribution must contain. Rust sources are not listed, because the build fails
/// without them.
const SOURCES: [&str; 5] = ["README.md", "LICENSE", notices::FILE, "Cargo.lock", "python/quark/py.typed"];

pub(crate) fn release(venv: &Venv) -> Result<()> {
    let dist = dist();
    let wheel = step("wheel", || venv.build_wheel(Profile::Portable, &dist))?;
    step("auditwheel", || audit(venv, &wheel))?;
    step("contents of the wheel", || check_contents(venv, &wheel))?;
    step("size", || measure(venv, &wheel))?;
    let sources = step("source distribution", || build_sources(venv, &dist))?;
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
fn measure(venv: &Venv, wheel: &Path) -> Result<()> {
    artifact_size::check("wheel", wheel, WHEEL_SIZE)?;
    artifact_size::check(
        "library in it",
        &unpack(venv, wheel)?.path().join("quark/_quark.abi3.so"),
        LIBRARY_SIZE,
    )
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

fn check_metadata(venv: &Venv, package: &Path) -> Result<()> {
    process::run_quietly(process::command(venv.program("twine")).args(["check", "--strict"]).arg(package))
        .map(drop)
}

fn unpack(venv: &Venv, wheel: &Path) -> Result<Folder> {
    let (folder, mut unpack) = (Folder::new(), process::command(venv.python()));
    process::run(unpack.args(["-m", "zipfile", "-e"]).arg(wheel).arg(folder.path())).map(|()| folder)
}

fn build_sources(venv: &Venv, dist: &Path) -> Result<PathBuf> {
    for old in sources(dist) {
        fs::remove_file(&old).map_err(|e| at(&old, &e))?;
    }
    let mut maturin = process::command(venv.program("maturin"));
    maturin.args(["sdist", "--manifest-path", "quark-py/Cargo.toml", "--out"]).arg(dist);
    process::run_quietly(&mut maturin)?;
    let built = sources(dist).pop();
    let built = built.ok_or_else(|| Failure::new("maturin left no source distribution"))?;
    let mut list = process::command(venv.python());
    let listed = process::run_quietly(list.args(["-m", "tarfile", "-l"]).arg(&built))?;
    let listed = String::from_utf8_lossy(&listed.stdout);
    for name in SOURCES {
        // Every path begins with the package's name and version.
        let is_it = |line: &str| line.trim().split_once('/').is_some_and(|(_, path)| path == name);
        if !listed.lines().any(is_it) {
            return Err(Failure::new(format!("{} has no {name}", relative(&built))));
        }
    }
    check_metadata(venv, &built).map(|()| built)
}

/// Installs the source distribution in a fresh environment with only a compiler, as pip does for a user
/// without a matching wheel.
pub(crate) fn install_sources() -> Result<()> {
    let missing =
        || Failure::new("there is no source distribution in dist/").hint("`cargo xtask dist` makes it");
    let sources = sources(&dist()).pop().ok_or_else(missing)?;
    let venv = Venv::fresh(target().join("sdist/venv"))?;
    // A debug build is enough to detect missing files, and reuses compiled dependencies.
    let debug = format!("--profile dev --features {}", features_of_the_tests());
    let mut pip = venv.pip();
    pip.args(["install", "--quiet", "--no-cache-dir"]).arg(sources);
    process::run_quietly(pip.env("MATURIN_PEP517_ARGS", debug).env("CARGO_TARGET_DIR", target()))?;
    let check = "import quark; print('   installed from the source distribution:', quark.__version__)";
    process::run(process::command(venv.python()).args(["-c", check]))
}

/// The source distributions in a folder. The tarball of `dist` may be there too; its name has more hyphens.
fn sources(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let is_it = |name: &str| name.ends_with(".tar.gz") && name.matches('-').count() == 1;
    entries.filter(|path| path.file_name().is_some_and(|name| is_it(&name.to_string_lossy()))).collect()
}

fn at(path: &Path, error: &dyn std::fmt::Display) -> Failure {
    Failure::new(format!("{}: {error}", path.display()))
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
