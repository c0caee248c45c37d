//! `dist`: builds what is published. This module has the library for C and C++ in its installed layout, and a tarball of
//! it; `dist_wheel` has the Python package.

use std::path::{Path, PathBuf};

use crate::args::Args;
use crate::artifact_size::{self, Recorded};
use crate::builder_paths;
use crate::dist_wheel::{self, dist};
use crate::install::{install, version};
use crate::process::{self, Failure, Result, cargo, relative, step, target};
use crate::python::{Lto, Venv};
use crate::static_library::LINK_LINE;

const SHARED_SIZE: Recorded = Recorded { with_lto: 24.6, without: 23.9 };
const STATIC_SIZE: Recorded = Recorded { with_lto: 34.3, without: 37.1 };
const TARBALL_SIZE: Recorded = Recorded { with_lto: 24.1, without: 21.1 };

pub(crate) fn run(mut args: Args) -> Result<()> {
    let lto = if args.flag("--no-lto") { Lto::Off } else { Lto::Fat };
    let only = args.one_of(&["c", "python"]);
    args.finish()?;
    let venv = Venv::of_publication()?;
    if only.as_deref() != Some("python") {
        release(&venv, lto)?;
    }
    if only.as_deref() != Some("c") {
        dist_wheel::release(&venv, lto)?;
    }
    Ok(())
}

/// Returns the tree made by an earlier `dist`.
pub(crate) fn tree() -> Result<PathBuf> {
    let tree = dist().join(name()?);
    if tree.is_dir() {
        return Ok(tree);
    }
    Err(Failure::new(format!("there is no {}", relative(&tree))).hint("`cargo xtask dist` makes it"))
}

/// The name of the tree and of its tarball.
fn name() -> Result<String> {
    Ok(format!("quark-{}-{}", version()?, host()?))
}

fn release(venv: &Venv, lto: Lto) -> Result<()> {
    let built = step("libraries", || build(venv, lto))?;
    let name = name()?;
    let tree = dist().join(&name);
    step(&name, || install(&built, &tree))?;
    step("no paths of this machine", || builder_paths::check(&tree))?;
    let tarball = dist().join(format!("{name}.tar.gz"));
    step("tarball", || pack(&name, &tarball))?;
    let shared = tree.join(format!("lib/libquark.so.{}", version()?));
    for (what, file, size) in [
        ("shared library", &shared, SHARED_SIZE),
        ("static library", &tree.join("lib/libquark.a"), STATIC_SIZE),
        ("tarball", &tarball, TARBALL_SIZE),
    ] {
        artifact_size::check(what, file, size, lto)?;
    }
    println!("{}", relative(&tarball));
    println!("runs with glibc {} or later", glibc(&shared)?);
    println!("programs with the static library are linked with {LINK_LINE}");
    Ok(())
}

/// Builds both libraries and `quark-certs`, and returns their folder.
pub(crate) fn build(venv: &Venv, lto: Lto) -> Result<PathBuf> {
    let mut build = cargo(&["build", "--locked", "--profile", lto.profile(), "--lib", "--bins"]);
    // Built together, because separate builds would compile the dependencies twice, with different features.
    build.args(["--package", "quark-ffi", "--package", "quark-certs"]);
    let output = process::run_quietly(venv.for_publication(&mut build)?)?;
    // Cargo replays rustc's output even if nothing was rebuilt.
    let output = String::from_utf8_lossy(&output.stderr);
    let needed =
        needed(&output).ok_or_else(|| Failure::new(format!("rustc names no libraries:\n{output}")))?;
    if needed != LINK_LINE {
        return Err(Failure::new(format!("the static library needs {needed}"))
            .hint("update LINK_LINE in dev/xtask/src/static_library.rs"));
    }
    Ok(target().join(lto.profile()))
}

/// Finds the required libraries in the output of rustc.
fn needed(text: &str) -> Option<&str> {
    text.lines()
        .find_map(|line| line.split_once("native-static-libs:"))
        .map(|(_, libraries)| libraries.trim())
}

/// The host triple of rustc.
fn host() -> Result<String> {
    let output = process::run_quietly(process::command("rustc").arg("-vV"))?;
    let text = String::from_utf8_lossy(&output.stdout);
    let host = text.lines().find_map(|line| line.strip_prefix("host: "));
    host.map(str::to_owned).ok_or_else(|| Failure::new("rustc does not name its host"))
}

/// Packs the tree with root as the owner, sorted by name. Modification times are kept.
fn pack(name: &str, tarball: &Path) -> Result<()> {
    let mut tar = process::command("tar");
    tar.args(["--create", "--gzip", "--sort=name", "--owner=0", "--group=0", "--numeric-owner", "--file"]);
    process::run_quietly(tar.arg(tarball).arg("--directory").arg(dist()).arg(name)).map(drop)
}

/// Returns the newest glibc version that a library requires.
fn glibc(library: &Path) -> Result<String> {
    let output = process::run_quietly(process::command("objdump").arg("-T").arg(library))?;
    let text = String::from_utf8_lossy(&output.stdout);
    newest_glibc(&text).ok_or_else(|| Failure::new(format!("{} asks for no glibc", relative(library))))
}

fn newest_glibc(symbols: &str) -> Option<String> {
    let versions = symbols.split("GLIBC_").skip(1).filter_map(|rest| {
        let number = rest.split(|c: char| !(c.is_ascii_digit() || c == '.')).next()?;
        let parts: Vec<u32> = number.split('.').map(|part| part.parse().ok()).collect::<Option<_>>()?;
        Some((parts, number))
    });
    versions.max().map(|(_, number)| number.to_owned())
}

#[cfg(test)]
mod tests {
    use super::{needed, newest_glibc};

    #[test]
    fn the_required_libraries_are_found_in_rustc_s_output() {
        let text =
            "note: link against the following\n\nnote: native-static-libs: -lgcc_s -lc\n\n    Finished";
        assert_eq!(needed(text), Some("-lgcc_s -lc"));
        assert_eq!(needed("    Finished"), None);
    }

    #[test]
    fn the_newest_glibc_is_found_by_number() {
        let symbols = "(GLIBC_2.9) a\n(GLIBC_2.34) b\n(GLIBC_2.2.5) c\n(GLIBC_PRIVATE) d";
        assert_eq!(newest_glibc(symbols).as_deref(), Some("2.34"));
        assert_eq!(newest_glibc("(GCC_3.0)"), None);
    }
}
