//! Builds and verifies the source distribution, from which pip builds the package for a user without a matching wheel.

use std::fs;
use std::path::{Path, PathBuf};

use quark_testbed::Folder;

use crate::dist_wheel::{check_metadata, dist};
use crate::files;
use crate::packages::notices;
use crate::process::{self, Failure, Result, cargo, relative, root, target};
use crate::python::{Lto, Venv, features_of_the_tests};

/// Files that it must contain besides those of the native module.
const FILES: [&str; 5] = ["README.md", "LICENSE", notices::FILE, "Cargo.lock", "python/quark/py.typed"];

/// Builds it, and checks it against the wheel that was built with `lto`.
pub(crate) fn build(venv: &Venv, lto: Lto) -> Result<PathBuf> {
    for old in built() {
        fs::remove_file(&old).map_err(|e| Failure::new(format!("{}: {e}", old.display())))?;
    }
    let mut maturin = process::command(venv.program("maturin"));
    maturin.args(["sdist", "--manifest-path", "quark-py/Cargo.toml", "--out"]).arg(dist());
    process::run_quietly(&mut maturin)?;
    let built = built().pop().ok_or_else(|| Failure::new("maturin left no source distribution"))?;
    check_contents(&built, lto).map_err(|failure| failure.within(&relative(&built)))?;
    check_metadata(venv, &built).map(|()| built)
}

/// Shows that it can be built, without compiling it again: it has each file that the compiler has read for the wheel, and cargo
/// finds the same crates and features for it.
fn check_contents(archive: &Path, lto: Lto) -> Result<()> {
    let unpacked = Folder::new();
    let mut tar = process::command("tar");
    process::run(tar.args(["--strip-components=1", "-xzf"]).arg(archive).arg("-C").arg(unpacked.path()))?;
    let read = files::text(&target().join(lto.profile()).join("lib_quark.d"))?;
    let compiled = prerequisites(&read);
    let compiled: Vec<_> = compiled.iter().filter_map(|file| file.strip_prefix(root()).ok()).collect();
    if compiled.is_empty() {
        return Err(Failure::new("cargo names no sources of the wheel"));
    }
    let mut needed = FILES.map(Path::new).into_iter().chain(compiled);
    if let Some(missing) = needed.find(|file| !unpacked.path().join(file).is_file()) {
        return Err(Failure::new(format!("{} is missing", missing.display())));
    }
    if crates(unpacked.path())? != crates(&root())? {
        return Err(Failure::new("cargo finds other crates or features than in the repository"));
    }
    Ok(())
}

/// The files after the colon in a rule for make, as cargo writes it.
fn prerequisites(rule: &str) -> Vec<PathBuf> {
    let files = rule.split_once(": ").unwrap_or_default().1.replace("\\ ", "\0");
    files.split_whitespace().map(|file| file.replace('\0', " ").into()).collect()
}

/// The crates of the native module in a source tree, with their versions and features.
fn crates(tree: &Path) -> Result<Vec<String>> {
    let mut list = cargo(&["tree", "--edges=normal,build", "--prefix=none", "--format={f} {p}"]);
    let output = process::run_quietly(list.arg("--manifest-path").arg(tree.join("quark-py/Cargo.toml")))?;
    let without_folder = |line: &str| line.split(" (").next().unwrap_or_default().to_owned();
    Ok(String::from_utf8_lossy(&output.stdout).lines().map(without_folder).collect())
}

/// Installs it in a fresh environment with only a compiler, as pip does for a user.
pub(crate) fn install() -> Result<()> {
    let missing =
        || Failure::new("there is no source distribution in dist/").hint("`cargo xtask dist` makes it");
    let sources = built().pop().ok_or_else(missing)?;
    let venv = Venv::fresh(target().join("sdist/venv"))?;
    // A debug build reuses compiled dependencies.
    let debug = format!("--profile dev --features {}", features_of_the_tests());
    let mut pip = venv.pip();
    pip.args(["install", "--quiet", "--no-cache-dir"]).arg(sources);
    process::run_quietly(pip.env("MATURIN_PEP517_ARGS", debug).env("CARGO_TARGET_DIR", target()))?;
    let check = "import quark; print('   installed from the source distribution:', quark.__version__)";
    process::run(process::command(venv.python()).args(["-c", check]))
}

/// The source distributions in `dist/`. The tarball of the library for C may be there too; its name has more hyphens.
fn built() -> Vec<PathBuf> {
    let entries = fs::read_dir(dist()).into_iter().flatten().flatten().map(|entry| entry.path());
    let is_it = |name: &str| name.ends_with(".tar.gz") && name.matches('-').count() == 1;
    entries.filter(|path| path.file_name().is_some_and(|name| is_it(&name.to_string_lossy()))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sources_of_a_library_may_have_spaces_in_their_paths() {
        let rule = "/my\\ clone/lib.so: /my\\ clone/a.rs /my\\ clone/b.sql\n";
        assert_eq!(prerequisites(rule), ["/my clone/a.rs", "/my clone/b.sql"].map(PathBuf::from));
    }
}
