//! Helpers for tests of the built library.
#![allow(dead_code, reason = "each file of tests uses some of it")]

use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};

/// The installed tree to test instead of the repository's headers and library, if any.
pub(crate) fn tree_under_test() -> Option<PathBuf> {
    std::env::var_os("QUARK_TEST_TREE").map(PathBuf::from)
}

pub(crate) fn include_folder() -> PathBuf {
    tree_under_test().unwrap_or_else(root).join("include")
}

/// The folder of libquark.so: in the installed tree, or else cargo's folder for the profile of the tests.
pub(crate) fn library_folder() -> PathBuf {
    if let Some(tree) = tree_under_test() {
        return tree.join("lib");
    }
    let test = std::env::current_exe().expect("this program has a path");
    // target/PROFILE/build/quark-ffi/HASH/out/programs-HASH
    test.ancestors().nth(5).expect("cargo's layout").to_owned()
}

/// The folder of the compiled programs, which are kept from run to run.
pub(crate) fn scratch_folder() -> PathBuf {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("programs");
    std::fs::create_dir_all(&folder).expect("the folder can be created");
    folder
}

pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("a workspace").to_owned()
}

/// Seconds after which a program is taken to hang. Far more than any needs, also under valgrind on a busy machine.
pub(crate) const HANG_LIMIT: &str = "3600";

/// Fails the test as out of time if a program has the exit code of `timeout`, which `out_of_time` in check.h has too.
pub(crate) fn check_time(status: ExitStatus, what: &str, said: &str) {
    if status.code() == Some(124) {
        quark_testbed::out_of_time(format_args!("{what}\n{said}"));
    }
}

/// Runs a command that must succeed and returns its output.
pub(crate) fn check(command: &mut Command, what: &str) -> String {
    let output = command.output().unwrap_or_else(|error| panic!("{what}: {error}"));
    let text =
        format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    check_time(output.status, what, &text);
    assert!(output.status.success(), "{what}: {}\n{text}", output.status);
    text
}

/// Names of the functions declared in include/quark.h.
pub(crate) fn declared_functions() -> Vec<String> {
    let header = std::fs::read_to_string(include_folder().join("quark.h")).expect("the header");
    let code: String =
        header.split("/*").map(|part| part.split_once("*/").map_or(part, |(_, code)| code)).collect();
    let words = code.split(|c: char| !(c.is_ascii_alphanumeric() || c == '_' || c == '('));
    let names = words.filter_map(|word| word.split_once('(')).map(|(name, _)| name);
    let mut names: Vec<_> = names.filter(|name| name.starts_with("quark_")).map(str::to_owned).collect();
    names.sort_unstable();
    names
}

/// Asserts that a library defines exactly the functions declared in the header.
pub(crate) fn assert_same_symbols(defined: &[String], declared: &[String]) {
    let without = |some: &[String], others: &[String]| -> Vec<String> {
        some.iter().filter(|name| !others.contains(name)).take(20).cloned().collect()
    };
    let (more, fewer) = (without(defined, declared), without(declared, defined));
    assert!(defined == declared, "not in the header, at first: {more:?}; not in the library: {fewer:?}");
}

/// Symbols exported by a library, as listed by `nm` with this option.
pub(crate) fn defined_symbols(library: &Path, option: &str) -> Vec<String> {
    let symbols = check(Command::new("nm").args([option, "--defined-only"]).arg(library), "nm");
    let columns = symbols.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let mut names: Vec<_> =
        columns.filter(|columns| columns.len() == 3).map(|columns| columns[2].to_owned()).collect();
    names.sort_unstable();
    names
}
