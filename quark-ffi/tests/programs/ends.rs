//! Processes that exit while Quark is busy. Bugs there show up only occasionally, so each program runs many
//! times.

use std::path::Path;
use std::process::Command;

use super::{HANG_LIMIT, compile, root};

/// Runs per program; `QUARK_TEST_ENDS` overrides it.
fn times() -> usize {
    std::env::var("QUARK_TEST_ENDS").map_or(3, |times| times.parse().expect("QUARK_TEST_ENDS is a number"))
}

fn exits_cleanly(program: &Path, way: &str) {
    for time in 0..times() {
        let output = Command::new("timeout")
            .arg(HANG_LIMIT)
            .arg(program)
            .arg(way)
            .output()
            .expect("`timeout` is installed");
        let said = [output.stdout, output.stderr].concat();
        let said = String::from_utf8_lossy(&said);
        assert!(
            output.status.code() == Some(7) && said.is_empty(),
            "{way:?}, time {time}: {}\n{said}",
            output.status
        );
    }
}

#[test]
fn a_c_program_exits_cleanly_with_calls_in_progress() {
    let program = compile(&root().join("quark-ffi/tests/c/ends.c"), "cc", "c11");
    for way in [
        "never stopped",
        "stop first",
        "free first",
        "stop first, free first",
        "free at exit",
        "free at exit, stop at exit",
        "free at exit, call at exit",
        "call at exit",
        "exit in a handler",
        "exit in a handler, free at exit, stop at exit",
    ] {
        exits_cleanly(&program, way);
    }
}

#[test]
fn a_cpp_program_exits_cleanly_with_silos_in_global_objects() {
    let program = compile(&root().join("quark-ffi/tests/cpp/ends.cpp"), "c++", "c++17");
    exits_cleanly(&program, "");
}
