//! Runs programs with the address, undefined behaviour, leak and thread sanitizers. The library is not
//! instrumented: its allocations, frees and leaks are checked, its memory accesses are not. That would need a
//! nightly compiler (`-Zsanitizer`).

use std::path::Path;
use std::process::{Command, Output};

use super::{HANG_LIMIT, check, link, root, skip};

type Flags = [&'static str; 3];

const MEMORY: Flags =
    ["-fsanitize=address,undefined", "-fno-sanitize-recover=all", "-fno-omit-frame-pointer"];
const THREADS: Flags = ["-fsanitize=thread", "-fno-sanitize-recover=all", "-fno-omit-frame-pointer"];

/// Runs a program with the memory sanitizers, which must not find anything. On a machine without them, it runs plainly.
pub(crate) fn run(source: &Path, compiler: &str, standard: &str) {
    run_with(source, compiler, standard, &[]);
}

/// Like [`run`], with arguments for the program.
pub(crate) fn run_with(source: &Path, compiler: &str, standard: &str, arguments: &[&str]) {
    let output = output(source, compiler, standard, MEMORY, arguments);
    if output.is_none() {
        let program = link(&[source], compiler, standard, &[]);
        check(Command::new("timeout").arg(HANG_LIMIT).arg(program).args(arguments), "the program");
    }
    assert_no_findings(source, output);
}

fn assert_no_findings(source: &Path, output: Option<Output>) {
    let Some(output) = output else { return };
    let said =
        format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{} sanitized: {}\n{said}", source.display(), output.status);
}

fn output(source: &Path, compiler: &str, standard: &str, flags: Flags, arguments: &[&str]) -> Option<Output> {
    if !is_there(compiler, flags) {
        let name = source.file_stem().expect("a name").to_string_lossy();
        skip(&format!("{name}: the sanitizers of {compiler} are not installed"));
        return None;
    }
    let program = link(&[source], compiler, standard, &flags);
    let mut command = Command::new("timeout");
    command.arg(HANG_LIMIT).arg(program).args(arguments);
    command.env("ASAN_OPTIONS", "detect_leaks=1:detect_stack_use_after_return=1");
    let suppressions = root().join("quark-ffi/tests/c/threads.supp");
    command.env("TSAN_OPTIONS", format!("suppressions={}", suppressions.display()));
    Some(command.env("UBSAN_OPTIONS", "print_stacktrace=1").output().expect("`timeout` is installed"))
}

/// Returns whether the compiler has the library of these sanitizers. If not, it repeats the name without a folder.
fn is_there(compiler: &str, flags: Flags) -> bool {
    let library = if flags == THREADS { "libtsan.so" } else { "libasan.so" };
    check(Command::new(compiler).arg(format!("-print-file-name={library}")), compiler).starts_with('/')
}

/// These programs protect data shared between threads with locks. Programs that rely on ordering by the
/// library, for example for data written before a call and read in its callback, would give false positives,
/// because the sanitizer does not see that ordering. This includes all C++ programs, whose header passes
/// futures between threads that way.
#[test]
fn programs_have_no_data_races() {
    for program in ["batches", "calls", "drops", "event_loop", "standalone", "pressure"] {
        let source = root().join(format!("quark-ffi/tests/c/{program}.c"));
        assert_no_findings(&source, output(&source, "cc", "c11", THREADS, &[]));
    }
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
        let Some(output) = output(&source, "cc", "c11", flags, &[mistake]) else { return };
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && said.contains(report), "{mistake}: {}\n{said}", output.status);
    }
}
