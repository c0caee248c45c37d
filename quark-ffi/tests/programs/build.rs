//! Compiles and links programs. Each object file is compiled once: its name has a hash of all that it depends on.

use std::fs;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::support::{check, include_folder, library_folder, scratch_folder};

const WARNINGS: [&str; 4] = ["-Wall", "-Wextra", "-Wpedantic", "-Werror"];
/// With these, gcc collects its garbage less often, and calls the checks of the address sanitizer instead of inlining them. clang
/// ignores them with a warning.
const QUICKER: [&str; 2] =
    ["--param=ggc-min-heapsize=1000000", "--param=asan-instrumentation-with-call-threshold=0"];

/// Compiles a program for one language standard and returns its path.
pub(crate) fn compile(source: &Path, compiler: &str, standard: &str) -> PathBuf {
    // Some warnings need the optimizer, which doubles the time for C++.
    let optimizes = !standard.starts_with("c++") || quark_testbed::is_deep();
    link(&[source], compiler, standard, if optimizes { &["-O1"] } else { &[] })
}

/// Compiles the files of a program with these flags, links them, and returns its path.
pub(crate) fn link(sources: &[&Path], compiler: &str, standard: &str, flags: &[&str]) -> PathBuf {
    let objects: Vec<_> = sources.iter().map(|source| object(source, compiler, standard, flags)).collect();
    let library = library_folder();
    let mut hasher = DefaultHasher::new();
    (&objects, &library).hash(&mut hasher);
    kept(sources[0], &hasher, "program", |program| {
        let mut cc = Command::new(compiler);
        cc.args(flags).arg("-o").arg(program).args(&objects).arg("-L").arg(&library);
        cc.args(["-lquark", "-pthread"]).arg(format!("-Wl,-rpath,{}", library.display()));
        check(&mut cc, &format!("{compiler} {}", sources[0].display()));
    })
}

/// Compiles a file, with warnings as errors.
pub(crate) fn object(source: &Path, compiler: &str, standard: &str, flags: &[&str]) -> PathBuf {
    translate(source, compiler, standard, flags, "o", |cc, object| {
        cc.args(["-g1", "-c", "-o"]).arg(object);
    })
}

/// Checks a file and the templates that it uses, which takes less than half of the time to compile it.
pub(crate) fn check_syntax(source: &Path, compiler: &str, standard: &str, flags: &[&str]) {
    translate(source, compiler, standard, flags, "checked", |cc, mark| {
        fs::write(mark, "").expect("a file");
        cc.arg("-fsyntax-only");
    });
}

/// Runs the compiler, unless its result is kept. `prepare` adds the arguments that lead to that file.
fn translate(
    source: &Path,
    compiler: &str,
    standard: &str,
    flags: &[&str],
    extension: &str,
    prepare: impl FnOnce(&mut Command, &Path),
) -> PathBuf {
    let command = || {
        let mut cc = Command::new(compiler);
        cc.arg(format!("-std={standard}"))
            .args(WARNINGS)
            .arg("-pthread")
            .args(flags)
            .arg("-I")
            .arg(include_folder())
            .arg(source);
        cc
    };
    let what = format!("{compiler} -std={standard} {}", source.display());
    let version = check(Command::new(compiler).arg("--version"), compiler);
    let mut hasher = DefaultHasher::new();
    (check(command().args(["-E", "-P"]), &what), &version, standard, flags).hash(&mut hasher);
    kept(source, &hasher, extension, |file| {
        let mut cc = command();
        cc.args(QUICKER.iter().filter(|_| !version.contains("clang")));
        prepare(&mut cc, file);
        check(&mut cc, &what);
    })
}

/// Returns the file of a hash, which `make` writes if it is missing. Other processes may want the same file.
fn kept(source: &Path, hasher: &DefaultHasher, extension: &str, make: impl FnOnce(&Path)) -> PathBuf {
    let name = source.file_stem().expect("a name").to_string_lossy();
    let file = scratch_folder().join(format!("{name}-{:016x}.{extension}", hasher.finish()));
    let lock = fs::File::create(file.with_extension("lock")).expect("a file");
    lock.lock().expect("a lock");
    if !file.exists() {
        let unfinished = file.with_extension("unfinished");
        make(&unfinished);
        fs::rename(unfinished, &file).expect("a move");
    }
    file
}
