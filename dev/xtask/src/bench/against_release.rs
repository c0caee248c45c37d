//! `bench --released`: measures programs without new features, in turns with the current and the released version.
//!
//! In Python and C++, the release's own benchmark runs on both libraries. In Rust, each version's benchmark does the same work.

use std::ffi::OsString;
use std::time::Duration;

use super::case::{Case, Program, Store};
use super::children::{call, serve};
use super::contents::TIE;
use super::programs::{Build, Programs, compile_cpp};
use super::results::median;
use super::selection::Selection;
use super::stores::Stores;
use super::{background_load, machine};
use crate::earlier_commit::Earlier;
use crate::process::{self, Failure, Result, root};

/// The last release without messages, keys and collections. The paths and arguments below are those of its benchmark.
const RELEASE: &str = "deb2cf3b6292626437d1b643b8eb24116d3025ea";
/// Rounds are short, so that the speed of the machine hardly changes within one.
const SECONDS: f64 = 0.4;

/// A case, with the names of its two sides in the release's benchmark.
type Comparison = (Case, [&'static str; 2]);

fn comparisons() -> [Comparison; 7] {
    use Program::{Cpp, Python, Rust};
    [
        (Case::new(Rust, "handler", Store::None), ["quark", "quark"]),
        (Case::new(Rust, "echo", Store::None), ["actors", "actors-echo"]),
        (Case::new(Rust, "write", Store::Sqlite), ["actors-sqlite", "actors-write"]),
        (Case::new(Rust, "write", Store::Redis), ["actors-redis", "actors-write"]),
        (Case::new(Cpp, "echo", Store::None), ["actors", "actors"]),
        (Case::new(Python, "handler", Store::None), ["quark-async", "quark-call"]),
        (Case::new(Python, "write", Store::None), ["actors-async", "actors-count"]),
    ]
}

pub(super) fn run(build: &Build, selection: &Selection, quick: bool) -> Result<()> {
    if !build.is_published() {
        return Err(Failure::new("--released compares the published builds, so it takes no other --profile"));
    }
    let chosen: Vec<_> =
        comparisons().into_iter().filter(|(case, _)| selection.has(&case.to_string())).collect();
    if chosen.is_empty() {
        return Err(selection.nothing_found());
    }
    let cases: Vec<_> = chosen.iter().map(|(case, _)| *case).collect();
    let earlier = Earlier::of(RELEASE)?;
    let (current, stores) = (Programs::build(build, &cases)?, Stores::start(&cases)?);
    let ready =
        cases.iter().map(|case| Ok((of_release(&earlier, case)?, on_current(&earlier, build, case)?)));
    let programs = ready.collect::<Result<Vec<_>>>()?;
    let rounds = if quick { 3 } else { 7 };
    println!("\n{}; {}; medians of {rounds} rounds.\n", machine(), background_load());
    println!("| | calls a second / released | |\n|---|---:|---|");
    for (comparison, (released, same_program)) in chosen.iter().zip(programs) {
        let round = |_| {
            let now = match &same_program {
                Some(program) => rate(program, comparison, &stores)?,
                None => current.measure(&comparison.0, SECONDS, &stores)?["rate"],
            };
            Ok(now / rate(&released, comparison, &stores)?)
        };
        let ratio = median((0..rounds).map(round).collect::<Result<_>>()?).unwrap_or_default();
        let verdict = match ratio {
            TIE.. => "faster",
            _ if ratio * TIE > 1.0 => "tie",
            _ => "**slower**",
        };
        println!("| {} | {ratio:.2} | {verdict} |", comparison.0);
    }
    Ok(())
}

const CPP: &str = "bench/cpp/quark.cpp";
const PYTHON: &str = "python-tests/bench/echo.py";

/// Builds the release's benchmark, and returns the words that start it.
fn of_release(earlier: &Earlier, case: &Case) -> Result<Vec<OsString>> {
    if case.program == Program::Python {
        return Ok(vec![earlier.install_wheel()?.python().into(), earlier.tree.join(PYTHON).into()]);
    }
    earlier.cargo(&[
        "build",
        "--locked",
        "--profile=dist",
        "-pquark-bench",
        "-pquark-ffi",
        "--bin=quark-bench",
        "--lib",
    ])?;
    if case.program == Program::Rust {
        return Ok(vec![earlier.build.join("dist/quark-bench").into()]);
    }
    let program = earlier.build.join("dist/released-bench-cpp");
    compile_cpp(&earlier.tree.join(CPP), &earlier.tree, &program).map(|()| vec![program.into()])
}

/// Like `of_release`, with the current library; `None` for Rust.
fn on_current(earlier: &Earlier, build: &Build, case: &Case) -> Result<Option<Vec<OsString>>> {
    let program = build.binaries().join("released-bench-cpp");
    match case.program {
        Program::Python => Ok(Some(vec![build.python()?.into(), earlier.tree.join(PYTHON).into()])),
        Program::Cpp => {
            compile_cpp(&earlier.tree.join(CPP), &root(), &program).map(|()| Some(vec![program.into()]))
        }
        _ => Ok(None),
    }
}

/// Measures with the release's benchmark, which has other arguments than the current one.
fn rate(program: &[OsString], (case, [server, caller]): &Comparison, stores: &Stores) -> Result<f64> {
    let store = stores.fresh(case.store)?;
    let command = |words: &[&str]| {
        let (mut command, url) = (process::command(&program[0]), store.url());
        command.args(&program[1..]).args(words).env("QUARK_BENCH_REDIS", &url);
        command.env("QUARK_BENCH_SQLITE", url.trim_start_matches("sqlite:"));
        command
    };
    let (_silo, address) = serve(command(&["serve", server, "silo"]))?;
    let bytes = if case.store == Store::None { 64 } else { 300 };
    let load = format!(
        "call {caller} silo@{address} {} {bytes} {} {SECONDS} {} -",
        case.callers,
        case.size,
        SECONDS / 4.0
    );
    Ok(call(command(&load.split(' ').collect::<Vec<_>>()), Duration::from_secs(60))?["msgs_per_s"])
}
