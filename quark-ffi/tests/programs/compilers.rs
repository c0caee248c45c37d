//! Compiles the headers with all supported language standards: with gcc, and with `--deep` also with clang.

use std::path::PathBuf;
use std::process::Command;

use super::build::{check_syntax, object};
use super::{is_deep, link, root, sanitizers, scratch_folder, skip};
use crate::support::include_folder;

/// Returns whether a compiler is to be used; reports a skip if it is missing.
fn is_there(compiler: &str, test: &str) -> bool {
    if compiler.starts_with("clang") && !is_deep() {
        return false;
    }
    let there = Command::new(compiler).arg("--version").output().is_ok();
    if !there {
        skip(&format!("{test}: {compiler} is not installed"));
    }
    there
}

/// Writes a file to the temporary folder of the tests.
fn written(name: &str, content: &str) -> PathBuf {
    let file = scratch_folder().join(name);
    std::fs::write(&file, content).expect("a file");
    file
}

#[test]
fn the_headers_compile_with_every_language_standard() {
    // The headers are included twice, to test their include guards. Each file also uses QUARK_BYTES.
    let bytes =
        "quark_bytes_view_t three(void);\nquark_bytes_view_t three(void) { return QUARK_BYTES(\"abc\"); }\n";
    let c = written("headers.c", &format!("#include <quark.h>\n#include <quark.h>\n{bytes}"));
    let cpp =
        written("headers.cpp", &format!("#include <quark_json.hpp>\n#include <quark_json.hpp>\n{bytes}"));
    let plain = written("plain.cpp", &format!("#include <quark.h>\n{bytes}"));
    // `actors_in_cpp` has these headers with C++20.
    let with_cpp20: &[_] = if is_deep() { &[&cpp, &plain] } else { &[&plain] };
    for (compiler, standards, files) in [
        ("gcc", ["c99", "c11", "c17"].as_slice(), [&c].as_slice()),
        ("clang", &["c99", "c11", "c17"], &[&c]),
        ("g++", &["c++17"], &[&cpp, &plain]),
        ("g++", &["c++20"], with_cpp20),
        ("clang++", &["c++17", "c++20"], &[&cpp, &plain]),
    ] {
        if is_there(compiler, "the headers") {
            for standard in standards {
                for file in files {
                    object(file, compiler, standard, &[]);
                }
            }
        }
    }
}

#[test]
fn two_files_of_one_program_may_include_the_cpp_header() {
    let folder = root().join("quark-ffi/tests/cpp");
    let files = [&*folder.join("exceptions.cpp"), &*folder.join("second.cpp")];
    // As `exceptions_in_cpp` compiles the first.
    sanitizers::run_with(&files, "c++", "c++20", &[]);
    for compiler in ["g++", "clang++"] {
        if is_deep() && is_there(compiler, "two files") {
            super::run(&link(&files, compiler, "c++17", &[]));
        }
    }
}

#[test]
fn the_cpp_header_works_without_exceptions() {
    let [results, actors] =
        ["results", "actors"].map(|name| root().join(format!("quark-ffi/tests/cpp/{name}.cpp")));
    for compiler in ["g++", "clang++"] {
        if is_there(compiler, "no exceptions") {
            let flags = ["-fno-exceptions", "-fno-rtti"];
            super::run(&link(&[&results], compiler, "c++17", &flags));
            if is_deep() {
                super::run(&link(&[&actors], compiler, "c++17", &flags));
            } else {
                check_syntax(&actors, compiler, "c++17", &flags);
            }
        }
    }
}

#[test]
fn a_view_that_would_dangle_is_one_clear_compile_error() {
    let source = root().join("quark-ffi/tests/cpp/refused_views.cpp");
    let mut compiler = Command::new("c++");
    compiler.env("LC_ALL", "C").args(["-std=c++20", "-fsyntax-only", "-I"]).arg(include_folder());
    let output = compiler.arg(&source).output().expect("a compiler");
    let printed = String::from_utf8_lossy(&output.stderr);
    let marked = std::fs::read_to_string(&source).expect("a file");
    for reason in ["", "would point to freed memory", "a parameter cannot be"] {
        let count = |text: &str| {
            text.lines().filter(|line| line.contains(" error: ") && line.contains(reason)).count()
        };
        assert_eq!(count(&printed), count(&marked), "{printed}");
    }
}
