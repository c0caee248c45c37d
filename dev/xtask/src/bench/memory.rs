//! `bench --memory`: measures the memory used by links, waiting calls, actors, the silos in a view, and a million
//! concurrent calls.

use std::process::Command;
use std::time::Duration;

use super::measure::{ChildGuard, call, serve};
use super::results::{Figures, Results};
use super::{programs, publish, report, write_output};
use crate::process::{self, Result, step, target};
use crate::python::{Needs, Profile, Venv};

/// The time limit for a million calls on a busy machine.
const LIMIT: Duration = Duration::from_secs(300);

pub(super) fn run(quick: bool, publishing: bool) -> Result<()> {
    programs::build_rust()?;
    let venv = Venv::ready(Needs::Tests)?;
    venv.install_wheel(Profile::Dist)?;
    let others = report::background_load();
    let many = if quick { 200_000 } else { 1_000_000 };
    let links = step("links", || links(200, 0))?;
    let view = step("a view of 1,000 silos, 20 of them linked", || self::links(20, 980))?;
    let waiting = step("calls that wait", || pending(1, 100_000))?;
    let million = step("calls in flight to 8 silos", || pending(8, many))?;
    let [bare, blocking, silo] = step("Python", || python(&venv))?;
    let rust_actors = step("actors in Rust", || call(bench(&["actors", &many.to_string()]), LIMIT))?;
    let actors = step("actors in Python", || python_actors(&venv, many))?;

    let mut text = format!("{}; {others}.\n\n", report::machine());
    text += "| what | memory |\n|---|---|\n";
    let mut row = |what: &str, value: f64, unit: &str| text += &format!("| {what} | {value:.1} {unit} |\n");
    row("an idle link, at the silo that dials", links["dialled_kib"], "KiB");
    row("an idle link, at the silo that accepts", links["accepted_kib"], "KiB");
    row("a silo in the view", view["view_kib"] / 1000.0, "KiB");
    row("a process that sees 1,000 silos and links to 20", view["process_kib"] / 1024.0, "MiB");
    row("a call that waits, at its caller", waiting["caller_bytes"], "bytes");
    row("a request that waits, at the silo that has it", waiting["server_bytes"], "bytes");
    row("an idle silo in blocking Python, over the bare interpreter", (blocking - bare) / 1024.0, "MiB");
    row("an idle silo in asyncio's Python, over the bare interpreter", (silo - bare) / 1024.0, "MiB");
    row("a live actor in Rust, with a number as state", rust_actors["actor_bytes"], "bytes");
    let own = actors["actor_bytes"] - actors["object_bytes"];
    row("a live actor in Python, over its object and state", own, "bytes");
    text += &format!(
        "\n{} calls of 64 B in flight from one process to 8 silos in processes of their own: all held after {:.1} s, all ended \
         after {:.1} s; peak {:.0} MiB at the caller and {:.0} MiB at the eight together.\n",
        report::thousands(million["calls"]),
        million["all_held_s"],
        million["all_ended_s"],
        million["caller_peak_kib"] / 1024.0,
        million["server_peak_kib"] / 1024.0
    );
    print!("\n{text}");
    write_output("memory.md", &text)?;
    let mut all = Results::default();
    for (name, figures) in [
        ("links", links),
        ("view", view),
        ("waiting", waiting),
        ("million", million),
        ("actors in Rust", rust_actors),
        ("actors", actors),
    ] {
        all.add(name, "memory", figures);
    }
    write_output("memory.json", &all.json())?;
    if publishing {
        publish::tables("memory", &text)?;
    }
    Ok(())
}

fn bench(words: &[&str]) -> Command {
    let mut command = process::command(target().join("dist/quark-bench"));
    command.arg("memory").args(words);
    command
}

/// Starts servers with `each` silos per process. Returns them with the addresses of all silos.
fn silos(processes: usize, each: usize) -> Result<(Vec<ChildGuard>, String)> {
    let mut running = Vec::new();
    let mut targets = Vec::new();
    for _ in 0..processes {
        let (server, address) = serve(bench(&["serve", &each.to_string()]))?;
        running.push(server);
        targets.push(address);
    }
    Ok((running, targets.join(",")))
}

fn links(linked: usize, others: usize) -> Result<Figures> {
    let (servers, targets) = silos(1, linked)?;
    call(bench(&["links", &targets, &others.to_string(), &servers[0].pid()]), LIMIT)
}

fn pending(processes: usize, calls: usize) -> Result<Figures> {
    let (servers, targets) = silos(processes, 1)?;
    let pids: Vec<String> = servers.iter().map(ChildGuard::pid).collect();
    call(bench(&["pending", &targets, &calls.to_string(), &pids.join(",")]), LIMIT)
}

fn python_actors(venv: &Venv, count: usize) -> Result<Figures> {
    let mut python = process::command(venv.python());
    python.arg("dev/bench/python/actors_memory.py").arg(count.to_string());
    call(python, LIMIT)
}

/// The memory, in KiB, of an interpreter alone, with an idle blocking silo, and with an idle asyncio silo.
fn python(venv: &Venv) -> Result<[f64; 3]> {
    const PRINT_RSS: &str = "print('{\"kib\": %s}' % next(l.split()[1] for l in open('/proc/self/status') if l.startswith('VmRSS:')))";
    const SILO: &str = "Silo('a', membership='static://', handler=lambda request: b'')";
    let blocking = format!(
        "import time\nfrom quark import blocking\nwith blocking.{SILO}:\n time.sleep(0.5)\n {PRINT_RSS}"
    );
    let asyncio = format!(
        "import asyncio, quark\nasync def main():\n async with quark.{SILO}:\n  await asyncio.sleep(0.5)\n  {PRINT_RSS}\n\
         asyncio.run(main())"
    );
    let kib_of = |script: &str| {
        let mut python = process::command(venv.python());
        python.args(["-c", script]);
        call(python, LIMIT).map(|figures| figures["kib"])
    };
    Ok([kib_of(PRINT_RSS)?, kib_of(&blocking)?, kib_of(&asyncio)?])
}
