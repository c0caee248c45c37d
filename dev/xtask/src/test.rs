//! `test`: runs all tests, in Rust, C, C++ and Python, with one Redis.
//!
//! The program runs itself again inside the command that provides the Redis. The inner process runs the tests
//! and prints the counts on a line of their own at the end.

use std::fs;
use std::path::Path;
use std::process::{Command, ExitStatus};

use crate::args::Args;
use crate::dist;
use crate::process::{self, Failure, Result, cargo, relative, run_and_see, step, target};
use crate::python::{Needs, Profile, Venv};
use crate::redis;
use crate::test_counts::TestCounts;

/// Selects the packages for `cargo test` and the build before it. The wheel is tested from Python, the generators
/// by `gen`.
const WORKSPACE: [&str; 6] = ["--locked", "--workspace", "--exclude", "quark-py", "--exclude", "xtask-gen"];

/// Failed tests are run a second time only if there are at most this many.
const MAX_RETRIES: usize = 5;

/// The C and C++ tests that can use an installed library.
const PROGRAMS: [&str; 6] = ["--test", "programs", "--test", "installed", "--test", "symbols"];

pub(crate) fn run(mut args: Args) -> Result<()> {
    let (inner, only_build, dist) = (args.flag("--inner"), args.flag("--no-run"), args.flag("--dist"));
    let part = args.one_of(&["rust", "c", "python"]);
    let filter = args.word();
    args.finish()?;
    if dist && inner {
        return programs_with_tree(&dist::tree()?, filter.as_deref());
    }
    let needs = if matches!(part.as_deref(), None | Some("python")) { Needs::Tests } else { Needs::Nothing };
    let venv = Venv::ready(needs)?;
    if only_build {
        return build(&selection(part.as_deref()));
    }
    if inner {
        return run_parts(&venv, part.as_deref(), filter.as_deref());
    }
    let dist = dist.then_some("--dist");
    let words = ["test", "--inner"].into_iter().chain(dist).chain(part.as_deref()).chain(filter.as_deref());
    redis::run_self_beside(&venv, &words.collect::<Vec<_>>())
}

fn run_parts(venv: &Venv, part: Option<&str>, filter: Option<&str>) -> Result<()> {
    let mut counts = TestCounts::default();
    let mut problems = Vec::new();
    if part != Some("python") {
        problems.extend(cargo_tests(part, filter, &mut counts).err());
    }
    if matches!(part, None | Some("python")) {
        problems.extend(python_tests(venv, filter, &mut counts).err());
    }
    for problem in counts.check_skips(problems)? {
        eprintln!("{problem}");
    }
    for leak in counts.leaks() {
        eprintln!("error: a test printed a password, after: {leak}");
    }
    println!("\n{counts}");
    counts.write("test-summary.txt")?;
    if counts.failed > 0 {
        return Err(Failure::new("there were failures"));
    }
    if counts.passed == 0 {
        return Err(Failure::new("no test was run").hint("check the filter"));
    }
    Ok(())
}

/// Runs the C and C++ programs with the published library, made by `cargo xtask dist`.
fn programs_with_tree(tree: &Path, filter: Option<&str>) -> Result<()> {
    let mut counts = TestCounts::default();
    let status = step(&format!("C and C++ programs with {}", relative(tree)), || {
        let command = |failures: Option<&[String]>| {
            let mut tests = cargo(&["test", "--no-fail-fast"]);
            tests.args(WORKSPACE).args(PROGRAMS).env("QUARK_TEST_TREE", tree);
            select(&mut tests, filter, failures);
            tests
        };
        run_tests(command, &mut counts, TestCounts::see_cargo)
    })?;
    println!("\n{counts}");
    counts.write("dist-summary.txt")?;
    if status.success() && counts.passed > 0 && counts.failed == 0 {
        Ok(())
    } else {
        Err(Failure::new("there were failures"))
    }
}

/// The cargo arguments that select the packages of a part (`rust` or `c`), or of all parts.
fn selection(part: Option<&str>) -> Vec<&'static str> {
    match part {
        Some("c") => vec!["--locked", "--package", "quark-ffi"],
        Some(_) => [WORKSPACE.as_slice(), &["--exclude", "quark-ffi"]].concat(),
        None => WORKSPACE.to_vec(),
    }
}

fn build(selection: &[&str]) -> Result<()> {
    step("Rust build", || {
        // The same packages as in the tests, so that nothing is compiled again with different features. This also
        // puts the C library in the folder where C programs look for it.
        process::run(cargo(&["build", "--lib", "--bins", "--tests", "--examples"]).args(selection))
    })
}

/// Runs the Rust tests. Those of quark-ffi compile and run the C and C++ programs.
fn cargo_tests(part: Option<&str>, filter: Option<&str>, counts: &mut TestCounts) -> Result<()> {
    let selection = selection(part);
    build(&selection)?;
    let skips = target().join("test-skips.txt");
    let _ = fs::remove_file(&skips);
    let heading = if part == Some("c") { "C and C++ tests" } else { "Rust, C and C++ tests" };
    let status = step(if part == Some("rust") { "Rust tests" } else { heading }, || {
        let command = |failures: Option<&[String]>| {
            let mut tests = cargo(&["test", "--no-fail-fast"]);
            tests.args(&selection).env("QUARK_TEST_SKIPS", &skips);
            select(&mut tests, filter, failures);
            tests
        };
        run_tests(command, counts, TestCounts::see_cargo)
    })?;
    fs::read_to_string(&skips).unwrap_or_default().lines().for_each(|line| counts.see_own_skip(line));
    if status.success() { Ok(()) } else { Err(Failure::new("`cargo test` failed, see above")) }
}

/// Runs tests and retries failures once at the end, because tests with timeouts and killed processes can fail
/// on a busy machine. A test that passes only on retry is reported, but does not fail the run. `command` gets the names
/// of the failed tests, or `None` for all. Returns the exit status of the retry if it passed, otherwise of the first
/// run.
fn run_tests(
    command: impl Fn(Option<&[String]>) -> Command,
    counts: &mut TestCounts,
    count: fn(&mut TestCounts, &str),
) -> Result<ExitStatus> {
    let first = see_all(&mut command(None), counts, count)?;
    let few = |failures: &Vec<String>| (1..=MAX_RETRIES).contains(&failures.len());
    let Some(failures) = counts.take_failures().filter(few) else { return Ok(first) };
    println!("\n== failed tests, a second time");
    let mut again = TestCounts::default();
    let second = see_all(&mut command(Some(&failures)), &mut again, count)?;
    if !second.success() || again.failed > 0 || again.passed < failures.len() {
        return Ok(first);
    }
    counts.passed_again(failures.len());
    failures.iter().for_each(|test| println!("UNSTABLE, failed at first and passed alone: {test}"));
    Ok(second)
}

/// Adds a filter or the names of failed tests to a `cargo test` command.
fn select(tests: &mut Command, filter: Option<&str>, failures: Option<&[String]>) {
    match failures {
        None => tests.args(filter),
        Some(names) => tests.args(["--", "--exact", "--test-threads=1"]).args(names),
    };
}

/// Runs tests, counts them, and searches both outputs for passwords.
fn see_all(
    tests: &mut Command,
    counts: &mut TestCounts,
    count: fn(&mut TestCounts, &str),
) -> Result<ExitStatus> {
    let mut errors = Vec::new();
    let see = |line: &str| {
        count(counts, line);
        counts.see_output(line);
    };
    let ended = run_and_see(tests, see, |line| errors.push(line.to_owned()));
    errors.iter().for_each(|line| counts.see_error(line));
    ended
}

fn python_tests(venv: &Venv, filter: Option<&str>, counts: &mut TestCounts) -> Result<()> {
    venv.install_wheel(Profile::Debug)?;
    programs_beside()?;
    pytest(venv, &[], filter, counts)
}

/// Builds the C library and the Rust programs that Python tests, examples and the demo use.
pub(crate) fn programs_beside() -> Result<()> {
    step("the library for C, and the Rust programs", || {
        // The same packages as in the Rust tests, so that nearly everything is compiled already.
        process::run(
            cargo(&[
                "build",
                "--lib",
                "--example",
                "interop_silo",
                "--example",
                "interop_cart",
                "--bin",
                "quark-chaos",
                "--bin",
                "quark-demo",
            ])
            .args(WORKSPACE),
        )
    })
}

/// Runs the Python tests with the packages of `venv`; `options` are passed to pytest.
pub(crate) fn pytest(
    venv: &Venv,
    options: &[&str],
    filter: Option<&str>,
    counts: &mut TestCounts,
) -> Result<()> {
    let status = step("Python tests", || {
        let command = |failures: Option<&[String]>| {
            let mut pytest = process::command(venv.python());
            pytest.args(["-m", "pytest"]).args(options);
            match (failures, filter) {
                (Some(names), _) => pytest.args(names),
                (None, Some(filter)) => pytest.args(["python-tests", "-k", filter]),
                (None, None) => pytest.arg("python-tests"),
            };
            pytest
        };
        run_tests(command, counts, TestCounts::see_pytest)
    })?;
    // pytest exits with 5 if no test matched. The filter may be meant for the Rust or C tests; `run_parts` fails if
    // no test ran at all.
    let nothing_matched = filter.is_some() && status.code() == Some(5);
    if status.success() || nothing_matched {
        return Ok(());
    }
    Err(Failure::new("`pytest python-tests` failed, see above"))
}
