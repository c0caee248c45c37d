//! C and C++ programs linked with the built library, and run with the sanitizers. With the published library, those in C
//! run without them instead, directly and under valgrind ([`UNDER_VALGRIND`]). With `--deep`, all run in both ways.

mod support;

use std::path::{Path, PathBuf};
use std::process::Command;

use build::{compile, link};
use quark_testbed::{is_deep, skip};
use support::{HANG_LIMIT, check, check_time, include_folder, root, scratch_folder, tree_under_test};

#[path = "programs/build.rs"]
mod build;
#[path = "programs/compilers.rs"]
mod compilers;
#[path = "programs/ends.rs"]
mod ends;
#[path = "programs/header.rs"]
mod header;
#[path = "programs/sanitizers.rs"]
mod sanitizers;
#[path = "programs/sweep.rs"]
mod sweep;

/// The programs that run under valgrind also without `--deep`: those about the lifetimes of objects and buffers, where the
/// library's own accesses, which the sanitizers do not see, can go wrong.
const UNDER_VALGRIND: [&str; 6] =
    ["actors.c", "calls.c", "collections.c", "drops.c", "messages.c", "parts.c"];

fn run(program: &Path) {
    check(Command::new("timeout").arg(HANG_LIMIT).arg(program), "the program");
}

fn run_under_valgrind(program: &Path) {
    if Command::new("valgrind").arg("--version").output().is_err() {
        let name = program.file_stem().expect("a name").to_string_lossy();
        return skip(&format!("{name}: valgrind is not installed"));
    }
    let mut valgrind = Command::new("timeout");
    valgrind.args([HANG_LIMIT, "valgrind", "--quiet", "--error-exitcode=99", "--leak-check=full"]);
    valgrind.args(["--errors-for-leak-kinds=definite,indirect", "--fair-sched=yes", "--max-threads=2000"]);
    if tree_under_test().is_some() {
        // Optimised code branches on unused bytes of enums, without effect on the result.
        valgrind.arg("--undef-value-errors=no");
    }
    check(valgrind.arg(program), "the program under valgrind");
}

/// Runs a program with the sanitizers in the first language standard, and without them in the last. C++ is slow to compile
/// again, and calls the same functions of the library as the programs in C, so for it that needs `--deep`.
fn test_program(source: &Path, compiler: &str, standards: &[&str]) {
    // With the debug library, valgrind takes far longer.
    let is_plain = tree_under_test().is_some() && compiler == "cc";
    if is_deep() || !is_plain {
        sanitizers::run(source, compiler, standards[0]);
    }
    if is_deep() || is_plain {
        let program = compile(source, compiler, standards[standards.len() - 1]);
        run(&program);
        if is_deep() || UNDER_VALGRIND.iter().any(|name| source.ends_with(name)) {
            run_under_valgrind(&program);
        }
    }
}

#[test]
fn jobs_with_children_need_few_threads() {
    if !is_deep() {
        return skip("only with --deep");
    }
    run(&compile(&root().join("quark-ffi/tests/cpp/families.cpp"), "c++", "c++17"));
}

macro_rules! programs {
    ($($name:ident: $path:literal, $compiler:literal, $($standard:literal)+;)+) => {
        $(#[test] fn $name() {
            test_program(&root().join($path), $compiler, &[$($standard),+]);
        })+
    };
}

programs! {
    actors_in_c: "quark-ffi/tests/c/actors.c", "cc", "c11";
    answers_in_c: "quark-ffi/tests/c/answers.c", "cc", "c11";
    batches_in_c: "quark-ffi/tests/c/batches.c", "cc", "c11";
    calls_in_c: "quark-ffi/tests/c/calls.c", "cc", "c11";
    credentials_in_c: "quark-ffi/tests/c/credentials.c", "cc", "c11";
    event_loop_of_the_program_in_c: "quark-ffi/tests/c/event_loop.c", "cc", "c11";
    freeing_objects_in_every_order_in_c: "quark-ffi/tests/c/drops.c", "cc", "c11";
    errors_in_c: "quark-ffi/tests/c/errors.c", "cc", "c11";
    stuck_late_and_nested_handlers_in_c: "quark-ffi/tests/c/handlers.c", "cc", "c11";
    placement_in_c: "quark-ffi/tests/c/placement.c", "cc", "c11";
    lifecycle_in_c: "quark-ffi/tests/c/lifecycle.c", "cc", "c11";
    keys_messages_and_jobs_in_c: "quark-ffi/tests/c/messages.c", "cc", "c11";
    steps_and_waits_in_c: "quark-ffi/tests/c/steps.c", "cc", "c11";
    threads_of_jobs_in_c: "quark-ffi/tests/c/job_threads.c", "cc", "c11";
    logs_maps_and_followers_in_c: "quark-ffi/tests/c/collections.c", "cc", "c11";
    monitoring_in_c: "quark-ffi/tests/c/monitoring.c", "cc", "c11";
    ownership_in_c: "quark-ffi/tests/c/ownership.c", "cc", "c11";
    parts_in_c: "quark-ffi/tests/c/parts.c", "cc", "c11";
    one_way_in_c: "quark-ffi/tests/c/one_way.c", "cc", "c11";
    pressure_in_c: "quark-ffi/tests/c/pressure.c", "cc", "c11";
    services_in_c: "quark-ffi/tests/c/services.c", "cc", "c11";
    stops_in_c: "quark-ffi/tests/c/stops.c", "cc", "c11";
    membership_and_transport_without_a_silo_in_c: "quark-ffi/tests/c/standalone.c", "cc", "c11";
    exceptions_in_cpp: "quark-ffi/tests/cpp/exceptions.cpp", "c++", "c++20" "c++17";
    the_c_example: "examples/c/echo.c", "cc", "c99";
    the_cpp_example: "examples/cpp/echo.cpp", "c++", "c++17";
}

/// Like [`test_program`], for a program in C++ that is compiled together with others (`together.hpp`).
fn test_joined_program(name: &str, joined: &str) {
    let source = |name| root().join(format!("quark-ffi/tests/cpp/{name}.cpp"));
    sanitizers::run_with(&[&source(joined)], "c++", "c++20", &[name]);
    if is_deep() {
        let program = compile(&source(name), "c++", "c++17");
        run(&program);
        run_under_valgrind(&program);
    }
}

macro_rules! joined_programs {
    ($($test:ident: $name:literal in $joined:literal;)+) => {
        $(#[test] fn $test() {
            test_joined_program($name, $joined);
        })+
    };
}

joined_programs! {
    actors_in_cpp: "actors" in "of_actors";
    ownership_in_cpp: "ownership" in "of_actors";
    placement_in_cpp: "placement" in "of_actors";
    results_in_cpp: "results" in "of_actors";
    steps_and_waits_in_cpp: "steps" in "of_jobs";
    sagas_in_cpp: "sagas" in "of_jobs";
    steps_side_by_side_in_cpp: "branches" in "of_jobs";
    tasks_in_cpp: "tasks" in "of_jobs";
    values_in_cpp: "values" in "of_actors";
    views_as_parameters_in_cpp: "views" in "of_actors";
    spans_in_cpp: "spans" in "of_actors";
}

#[test]
fn ring_owners_match_the_test_vectors_in_c() {
    let vectors: serde_json::Value =
        serde_json::from_str(include_str!("../../dev/testdata/ring.json")).expect("JSON");
    let mut table = String::from("static void cases(void) {\n");
    for case in vectors["cases"].as_array().expect("cases") {
        table.push_str("    begin();\n");
        for silo in case["silos"].as_array().expect("silos") {
            table.push_str(&format!("    add({}, {});\n", silo["id"], silo["virtual_nodes"]));
        }
        for lookup in case["lookups"].as_array().expect("lookups") {
            table.push_str(&format!(
                "    owns({}, {}u, {});\n",
                lookup["key"], lookup["hash"], lookup["owner"]
            ));
        }
    }
    table.push_str("}\n");
    run_with_table("ring.c", "ring_cases.h", table);
}

/// Compiles and runs a program that includes a table generated from test data.
fn run_with_table(program: &str, table: &str, content: String) {
    sanitizers::run(&with_table(program, table, content), "cc", "c11");
}

/// Copies a program into a folder of its own, beside the table that it includes. Returns the copy.
fn with_table(program: &str, table: &str, content: String) -> PathBuf {
    let folder = scratch_folder().join(table);
    std::fs::create_dir_all(&folder).expect("a folder");
    std::fs::write(folder.join(table), content).expect("a file");
    for file in [program, "check.h"] {
        std::fs::copy(root().join("quark-ffi/tests/c").join(file), folder.join(file)).expect("a copy");
    }
    folder.join(program)
}

#[test]
fn invalid_arguments_match_the_test_vectors_in_c() {
    let cases: serde_json::Value =
        serde_json::from_str(include_str!("../../dev/testdata/bad_input.json")).expect("JSON");
    // C has no \u007f. Octal escapes work for all bytes.
    let literal = |text: &serde_json::Value| {
        let Some(text) = text.as_str() else { return text.to_string() };
        format!("\"{}\"", text.bytes().map(|byte| format!("\\{byte:03o}")).collect::<String>())
    };
    let mut table = String::new();
    for (name, parameters, call) in [
        ("starts", "void", "start_with("),
        ("limits", "void", "limit_with("),
        ("calls", "quark_silo_t *silo", "call_with(silo, "),
    ] {
        table.push_str(&format!("static void {name}({parameters}) {{\n"));
        for case in cases[name].as_array().expect("cases") {
            let code = case["code"].as_str().expect("a code");
            let (argument, value) = (&case["argument"], literal(&case["value"]));
            table.push_str(&format!(
                "    {call}{argument}, {value}, QUARK_{code}, {});\n",
                literal(&case["contains"])
            ));
        }
        table.push_str("}\n");
    }
    run_with_table("bad_input.c", "bad_input_cases.h", table);
}

#[test]
fn envelope_encoding_matches_the_test_vectors_in_c() {
    let vectors: serde_json::Value =
        serde_json::from_str(include_str!("../../dev/testdata/envelopes.json")).expect("JSON");
    let mut arrays = String::new();
    let mut cases = String::from("static const case_t cases[] = {\n");
    for (i, case) in vectors["cases"].as_array().expect("cases").iter().enumerate() {
        let fields = &case["fields"];
        let text = |name: &str| {
            let bytes = fields[name].as_str().unwrap_or_default().bytes();
            format!("\"{}\"", bytes.map(|byte| format!("\\{byte:03o}")).collect::<String>())
        };
        // C arrays need at least one element, so the length is separate.
        let mut array = |name: &str, hex: &str| {
            let bytes =
                (0..hex.len()).step_by(2).map(|at| format!("0x{},", &hex[at..at + 2])).collect::<String>();
            arrays.push_str(&format!("static const uint8_t {name}_{i}[] = {{{bytes}0}};\n"));
            format!("{name}_{i}, {}", hex.len() / 2)
        };
        let payload = array("payload", fields["payload"].as_str().unwrap_or_default());
        let response = array("response", fields["response_payload"].as_str().unwrap_or_default());
        let bytes = array("bytes", case["bytes"].as_str().expect("hex"));
        let timestamp = match &fields["timestamp"] {
            serde_json::Value::String(text) => text.clone(),
            serde_json::Value::Number(number) => number.to_string(),
            _ => "0".to_owned(),
        };
        let is_error = fields["is_error"].as_bool().unwrap_or_default();
        cases.push_str(&format!(
            "    {{{}, {}, {}, {}, {}, {}, {}, {timestamp}LL, {is_error}, {payload}, {response}, {bytes}}},\n",
            case["name"],
            text("message_id"),
            text("actor_id"),
            text("actor_type"),
            text("method_name"),
            text("correlation_id"),
            text("error_message"),
        ));
    }
    run_with_table("envelope.c", "envelope_cases.h", format!("{arrays}{cases}}};\n"));
}

#[test]
fn a_forked_child_cannot_use_quark_and_does_not_affect_the_parent() {
    let source = root().join("quark-ffi/tests/c/fork.c");
    run(&compile(&source, "cc", "c11"));
    sanitizers::run(&source, "cc", "c11");
}

#[test]
fn a_child_forked_while_nothing_runs_can_start_silos() {
    run(&compile(&root().join("quark-ffi/tests/c/prefork.c"), "cc", "c11"));
}

#[test]
fn callback_threads_have_the_programs_stack_size_and_signal_mask() {
    run(&compile(&root().join("quark-ffi/tests/c/threads.c"), "cc", "c11"));
}

fn header_text() -> String {
    std::fs::read_to_string(include_folder().join("quark.h")).expect("a header")
}

#[test]
fn each_function_that_the_preamble_names_for_a_time_of_0_says_so_itself() {
    let text = header_text();
    let rule = text.split_once("## Times").and_then(|(_, rest)| rest.split_once("##")).expect("a section").0;
    let words = rule.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
    let names: Vec<_> = words.filter(|word| word.starts_with("quark_")).collect();
    assert!(names.len() > 10, "{names:?}");
    for name in names {
        let (before, _) =
            text.split_once(&format!(" {name}(")).unwrap_or_else(|| panic!("{name} is not declared"));
        let comment = before.rsplit_once("/**").expect("a comment").1;
        assert!(
            comment.split(|letter: char| !letter.is_alphanumeric()).any(|word| word == "0"),
            "{name}: {comment}"
        );
    }
}

#[test]
fn every_function_that_hands_over_an_object_names_the_function_that_frees_it() {
    let functions = header::functions(&header_text());
    let mut count = 0;
    for function in &functions {
        let outputs = function.parameters.iter().filter_map(|parameter| parameter.kind.strip_suffix(" **"));
        let kinds = outputs.chain(function.returns.strip_suffix(" *"));
        for kind in kinds.filter(|kind| !kind.starts_with("const ")) {
            let free = kind.strip_suffix("_t").unwrap_or("quark_string").to_owned() + "_free";
            assert!(functions.iter().any(|other| other.name == free), "there is no {free}");
            assert!(function.comment.contains(&format!("`{free}`")), "{} lacks {free}", function.name);
            count += 1;
        }
    }
    assert!(count > 150, "only {count} objects were found");
}

#[test]
fn the_header_has_the_version_of_the_library() {
    run(&compile(&root().join("quark-ffi/tests/c/version.c"), "cc", "c99"));
}

#[test]
fn every_function_of_the_header_rejects_invalid_arguments() {
    let functions = header::functions(&header_text());
    let mut found: Vec<&str> = functions.iter().map(|function| function.name.as_str()).collect();
    found.sort_unstable();
    assert_eq!(found, support::declared_functions(), "both parsers must find the same functions");
    let source = with_table("sweep.c", "sweep_cases.h", sweep::cases(&functions));
    let program = link(&[&source], "cc", "c11", &[]);
    assert_eq!(sanitizers::run_with(&[&source], "cc", "c11", &[]), "", "the log is off");
    // FAULTS.md row 25.
    check(Command::new("timeout").arg(HANG_LIMIT).arg(&program).arg("forked"), "in forked children");
    if is_deep() {
        run_under_valgrind(&program);
        sanitizers::run_with(&[&source], "cc", "c11", &["forked"]);
    }
}
