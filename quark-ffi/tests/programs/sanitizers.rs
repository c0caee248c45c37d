//! Runs programs with the address, undefined behaviour, leak and thread sanitizers. The library is not
//! instrumented: its allocations, frees and leaks are checked, its memory accesses are not. That would need a
//! nightly compiler (`-Zsanitizer`).

use std::path::Path;
use std::process::{Command, Output};

use super::{HANG_LIMIT, check, check_time, is_deep, link, root, skip};

type Flags = [&'static str; 3];

const MEMORY: Flags =
    ["-fsanitize=address,undefined", "-fno-sanitize-recover=all", "-fno-omit-frame-pointer"];
const THREADS: Flags = ["-fsanitize=thread", "-fno-sanitize-recover=all", "-fno-omit-frame-pointer"];

/// These checks of each use of a pointer are a quarter of the time to compile C++, so there they need `--deep`. The address
/// sanitizer still finds null and stray pointers.
const SLOW_IN_CPP: &str = "-fno-sanitize=null,alignment,vptr,pointer-overflow,object-size";

/// Runs a program with the memory sanitizers, which must not find anything. On a machine without them, it runs plainly.
pub(crate) fn run(source: &Path, compiler: &str, standard: &str) {
    run_with(&[source], compiler, standard, &[]);
}

/// Like [`run`], for the files of a program and its arguments. Returns what it has printed.
pub(crate) fn run_with(sources: &[&Path], compiler: &str, standard: &str, arguments: &[&str]) -> String {
    let Some(output) = output(sources, compiler, standard, MEMORY, arguments) else {
        let program = link(sources, compiler, standard, &[]);
        return check(Command::new("timeout").arg(HANG_LIMIT).arg(program).args(arguments), "the program");
    };
    assert_no_findings(sources[0], &output)
}

fn assert_no_findings(source: &Path, output: &Output) -> String {
    let said =
        format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    check_time(output.status, &source.to_string_lossy(), &said);
    assert!(output.status.success(), "{} sanitized: {}\n{said}", source.display(), output.status);
    said
}

fn output(
    sources: &[&Path],
    compiler: &str,
    standard: &str,
    flags: Flags,
    arguments: &[&str],
) -> Option<Output> {
    if !is_there(compiler, flags) {
        let name = sources[0].file_stem().expect("a name").to_string_lossy();
        skip(&format!("{name}: the sanitizers of {compiler} are not installed"));
        return None;
    }
    let mut flags = flags.to_vec();
    flags.extend((standard.starts_with("c++") && !is_deep()).then_some(SLOW_IN_CPP));
    let program = link(sources, compiler, standard, &flags);
    let mut command = Command::new("timeout");
    command.arg(HANG_LIMIT).arg(program).args(arguments);
    command.env("ASAN_OPTIONS", "detect_leaks=1:detect_stack_use_after_return=1");
    let suppressions = root().join("quark-ffi/tests/c/threads.supp");
    // A race ends the program, so that a later timeout cannot hide it.
    command.env("TSAN_OPTIONS", format!("halt_on_error=1:suppressions={}", suppressions.display()));
    Some(command.env("UBSAN_OPTIONS", "print_stacktrace=1").output().expect("`timeout` is installed"))
}

/// Returns whether the compiler has the library of these sanitizers. If not, it repeats the name without a folder.
fn is_there(compiler: &str, flags: Flags) -> bool {
    let library = if flags == THREADS { "libtsan.so" } else { "libasan.so" };
    check(Command::new(compiler).arg(format!("-print-file-name={library}")), compiler).starts_with('/')
}

/// These programs protect data shared between threads with locks. Programs that rely on ordering by the
/// library, for example for data written before a call and read in its callback, would give false positives,
/// because the sanitizer does not see that ordering.
#[test]
fn programs_have_no_data_races() {
    for program in ["batches", "calls", "drops", "event_loop", "standalone", "pressure"] {
        let source = root().join(format!("quark-ffi/tests/c/{program}.c"));
        let Some(output) = output(&[&source], "cc", "c11", THREADS, &[]) else { continue };
        assert_no_findings(&source, &output);
    }
}

/// The header tells the sanitizer of the order of turns and steps, and must hide no race between two steps.
#[test]
fn steps_side_by_side_have_no_data_races_but_those_of_the_program() {
    if !is_deep() {
        return skip("only with --deep");
    }
    let source = root().join("quark-ffi/tests/cpp/branches.cpp");
    let Some(output) = output(&[&source], "c++", "c++17", THREADS, &["groups"]) else { return };
    let said = String::from_utf8_lossy(&output.stderr);
    let (_, after) = said.split_once("a race on purpose").unwrap_or_else(|| panic!("{said}"));
    assert!(after.contains("data race") && after.contains("'raced'"), "{said}");
}

#[test]
fn the_captures_of_cpp_callbacks_have_no_data_races_but_those_of_the_program() {
    let source = root().join("quark-ffi/tests/cpp/captures.cpp");
    let Some(output) = output(&[&source], "c++", "c++17", THREADS, &[]) else { return };
    let said = String::from_utf8_lossy(&output.stderr);
    check_time(output.status, "captures.cpp", &said);
    let (_, after) = said.split_once("a race on purpose").unwrap_or_else(|| panic!("{said}"));
    assert!(after.contains("data race") && after.contains("'raced'"), "{said}");
}

/// Ensures that the sanitizers work; otherwise every program would pass.
#[test]
fn the_sanitizers_detect_mistakes() {
    for (flags, mistake, report) in [
        (MEMORY, "leak", "LeakSanitizer"),
        (MEMORY, "use after free", "heap-use-after-free"),
        (MEMORY, "free twice", "double-free"),
        (MEMORY, "overflow", "signed integer overflow"),
        (THREADS, "race of two threads", "data race"),
        (THREADS, "race with a callback", "data race"),
    ] {
        let source = root().join("quark-ffi/tests/c/mistakes.c");
        let Some(output) = output(&[&source], "cc", "c11", flags, &[mistake]) else { return };
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && said.contains(report), "{mistake}: {}\n{said}", output.status);
    }
}
