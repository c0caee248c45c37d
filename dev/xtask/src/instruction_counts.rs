//! `instructions`: counts the instructions of the hot paths with callgrind and compares them with
//! `dev/bench/instructions.txt`. Unlike times, the counts do not depend on the machine's load, so they reveal
//! much smaller changes.

use std::fmt::Write as _;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use crate::args::Args;
use crate::process::{self, Failure, Result, cargo, root, step, target};

/// A hot path, the number of repetitions, and the tolerated difference in per cent.
struct HotPath {
    name: &'static str,
    times: usize,
    tolerance: f64,
}

const fn path(name: &'static str, times: usize, tolerance: f64) -> HotPath {
    HotPath { name, times, tolerance }
}

/// Over ten runs on a busy machine, the counts varied by 0.002 % on single-threaded paths and by 0.45 % on
/// the one with several threads. The tolerances are wider because inlining depends on how the compiler
/// splits the crate into codegen units: the same code in another folder differed by up to 5 %. Tasks run on
/// PostgreSQL, whose pace decides the sizes of their batches.
const HOT_PATHS: [HotPath; 15] = [
    path("ring-lookup", 2000, 8.0),
    path("envelope-encode", 2000, 8.0),
    path("envelope-decode", 2000, 8.0),
    path("pending-table", 2000, 8.0),
    path("local-call", 2000, 8.0),
    path("loopback-call", 2000, 8.0),
    path("loopback-calls-64", 6400, 8.0),
    path("actor-turn", 2000, 8.0),
    path("actor-stored-turn", 2000, 8.0),
    path("actor-activation", 2000, 8.0),
    path(C_BATCHES, 12_800, 8.0),
    path("task", 4000, 15.0),
    path("task-round-trips", 1000, 15.0),
    path("workflow", 1000, 15.0),
    path("workflow-round-trips", 300, 15.0),
];

/// Ends the names of the paths that count the statements of a worker with one slot, in which no task shares them with another.
const ROUND_TRIPS: &str = "-round-trips";

/// The hot path that is run by a C program.
const C_BATCHES: &str = "c-batches";

const KEPT: &str = "dev/bench/instructions.txt";

pub(crate) fn run(mut args: Args) -> Result<()> {
    let update = args.flag("--update");
    let runs = args.number("--runs")?.unwrap_or(1);
    let only = args.value("--only")?;
    args.finish()?;
    if update && only.is_some() {
        return Err(Failure::new("--update does not go with --only: it records all counts"));
    }
    build()?;
    let mut counts = Vec::new();
    for path in HOT_PATHS.iter().filter(|path| only.as_deref().is_none_or(|only| path.name.contains(only))) {
        let counted = (0..runs).map(|_| count(path)).collect::<Result<Vec<f64>>>()?;
        let least = counted.iter().copied().fold(f64::MAX, f64::min);
        let most = counted.iter().copied().fold(0.0, f64::max);
        if runs > 1 {
            println!("   {}: {least:.1} to {most:.1}, {:.2} %", path.name, (most / least - 1.0) * 100.0);
        }
        counts.push((path, (least + most) / 2.0));
    }
    if update {
        return keep(&counts);
    }
    compare(&counts, &read_kept()?, &rustc())
}

fn build() -> Result<()> {
    step("hot paths", || {
        let build = ["build", "--locked", "--release", "-p", "quark-ffi", "-p", "quark-bench"];
        process::run(cargo(&build).args(["--bin", "instructions", "--bin", "task_instructions", "--lib"]))?;
        process::compile_c("dev/bench/c/instructions.c", &binaries().join("instructions-c"), &binaries())
    })
}

fn binaries() -> PathBuf {
    target().join("release")
}

/// Returns the instructions or round trips per repetition.
fn count(path: &HotPath) -> Result<f64> {
    let (times, tasks) = (path.times.to_string(), binaries().join("task_instructions"));
    if let Some(name) = path.name.strip_suffix(ROUND_TRIPS) {
        let printed = process::run_quietly(Command::new(tasks).args([name, &times, "1"]))?.stdout;
        let number = String::from_utf8_lossy(&printed).trim().parse();
        return number.map_err(|_| Failure::new(format!("{} printed no number", path.name)));
    }
    let output = target().join("callgrind.out");
    let mut valgrind = process::command("valgrind");
    valgrind.arg("--tool=callgrind").arg(format!("--callgrind-out-file={}", output.display()));
    if path.name == C_BATCHES {
        valgrind.arg("--instr-atstart=no").arg(binaries().join("instructions-c")).arg(&times);
    } else {
        // In callgrind, the function's name is followed by a hash or by its type parameters.
        valgrind.args(["--collect-atstart=no", "--toggle-collect=*instructions::counted*"]);
        match path.name {
            "task" | "workflow" => valgrind.arg(tasks).args([path.name, &times, "8"]),
            _ => valgrind.arg(binaries().join("instructions")).args([path.name, &times]),
        };
    }
    process::run_quietly(&mut valgrind)?;
    let text = fs::read_to_string(&output).map_err(|e| Failure::new(format!("{}: {e}", output.display())))?;
    let total = text.lines().find_map(|line| line.strip_prefix("totals: ")?.trim().parse::<f64>().ok());
    match total {
        Some(total) if total > 0.0 => Ok(total / path.times as f64),
        _ => Err(Failure::new(format!("callgrind counted no instructions of {}", path.name))),
    }
}

fn rustc() -> String {
    let version = process::run_quietly(Command::new("rustc").arg("--version"));
    version.map_or(String::new(), |output| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

fn keep(counts: &[(&HotPath, f64)]) -> Result<()> {
    let mut text = format!(
        "# Instructions per run of each hot path. Written by `cargo xtask instructions --update`.\n# {}\n",
        rustc()
    );
    for (path, count) in counts {
        let _ = writeln!(text, "{} {count:.1}", path.name);
    }
    print!("{text}");
    fs::write(root().join(KEPT), text).map_err(|e| Failure::new(format!("{KEPT}: {e}")))
}

fn read_kept() -> Result<String> {
    fs::read_to_string(root().join(KEPT)).map_err(|e| {
        Failure::new(format!("{KEPT}: {e}")).hint("`cargo xtask instructions --update` writes it")
    })
}

/// Fails if a count differs from the recorded one by more than its tolerance. A lower count must be recorded too,
/// or it would hide a later increase. If the recorded counts are from another compiler, a difference is only
/// printed.
fn compare(counts: &[(&HotPath, f64)], kept: &str, compiler: &str) -> Result<()> {
    println!("\n| hot path | instructions | recorded | difference | tolerance |\n|---|---|---|---|---|");
    let mut apart = Vec::new();
    for (path, count) in counts {
        let line = kept.lines().find_map(|line| line.strip_prefix(path.name)?.strip_prefix(' '));
        let Some(before) = line.and_then(|number| number.trim().parse::<f64>().ok()) else {
            apart.push(path.name);
            continue;
        };
        let difference = (count / before - 1.0) * 100.0;
        println!("| {} | {count:.1} | {before:.1} | {difference:+.2} % | {} % |", path.name, path.tolerance);
        if difference.abs() > path.tolerance {
            apart.push(path.name);
        }
    }
    if apart.is_empty() {
        return Ok(());
    }
    if !kept.lines().any(|line| line.strip_prefix("# ") == Some(compiler)) {
        println!("   not a failure: the recorded counts are not from {compiler}");
        return Ok(());
    }
    Err(Failure::new(format!("the instructions of {} differ", apart.join(", "))).hint(
        "justify an increase; record the new counts in the same commit with `cargo xtask instructions --update`",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_beyond_its_tolerance_is_a_failure_in_both_directions() {
        let kept = "# head\n# rustc 1\nring-lookup 100.0\n";
        let compared = |count| compare(&[(&HOT_PATHS[0], count)], kept, "rustc 1");
        assert!(compared(107.9).is_ok() && compared(92.1).is_ok());
        for apart in [108.1, 91.9] {
            assert!(compared(apart).unwrap_err().to_string().contains("ring-lookup"));
        }
        assert!(
            compare(&[(&HOT_PATHS[1], 1.0)], kept, "rustc 1").is_err(),
            "a path without a recorded count"
        );
        assert!(compare(&[(&HOT_PATHS[0], 200.0)], kept, "rustc 2").is_ok(), "another compiler");
    }
}
