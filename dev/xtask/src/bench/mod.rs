//! `bench`: measures Quark and comparable software, in fresh processes, in one run.
//!
//! Absolute figures vary between machines and over time. Ratios within a run are stable to about 15 %.
//!
//! - `subjects_and_loads` defines the measurements, and `selection` chooses among them.
//! - `programs` builds the programs, and `measure` runs a client against servers.
//! - `report`, `chart` and `publish` present the results.
//! - `memory` and `against_release` implement `--memory` and `--released`.

mod against_release;
mod chart;
mod measure;
mod memory;
mod programs;
pub(crate) mod publish;
mod report;
mod results;
mod selection;
mod subjects_and_loads;
mod validity;

use std::fs;

pub(crate) use measure::call;
use measure::{Timing, measure};
use programs::Drivers;
use quark_testbed::Place;
pub(crate) use report::{background_load, machine, thousands};
pub(crate) use results::Figures;
use results::Results;
use selection::Selection;
use subjects_and_loads::{GROUPS, GROWTH, Group, LOSSY, Load, Subject};

use crate::args::Args;
use crate::process::{self, Failure, Result, target};
use crate::python::{Needs, Profile, Venv};

const ROUNDS: usize = 3;

pub(crate) fn run(mut args: Args) -> Result<()> {
    let quick = args.flag("--quick");
    let publishing = args.flag("--publish");
    let [list, copies, memory, growth, lossy] =
        ["--list", "--copies", "--memory", "--growth", "--lossy"].map(|name| args.flag(name));
    let released = args.flag("--released");
    let only = args.value("--only")?;
    args.finish()?;
    if (copies || memory) && (list || growth || lossy) || copies && (memory || publishing) {
        return Err(Failure::new("--copies goes alone, --memory with --quick and --publish only"));
    }
    if released && (list || copies || memory || growth || lossy || only.is_none()) {
        return Err(Failure::new("--released needs --only, and goes with --quick only"));
    }
    let selection = Selection::new(quick, only.as_deref());
    if publishing && selection.is_partial() {
        return Err(Failure::new("--publish is for whole runs, not for --only"));
    }
    if released {
        return against_release::run(&selection);
    }
    if copies {
        return count_copies();
    }
    if memory {
        return memory::run(quick, publishing);
    }
    let (part, groups) = match (growth, lossy) {
        (true, _) => ("growth", GROWTH),
        (_, true) => ("lossy", LOSSY),
        _ => ("echo", GROUPS),
    };
    if lossy && publishing {
        return Err(Failure::new("--publish is not for --lossy"));
    }
    if list {
        selection.list(groups);
        return Ok(());
    }
    let network = lossy.then(crate::chaos::network).transpose()?;
    let place = network.as_ref().map(quark_testbed::Network::hub);
    let _loss =
        place.as_ref().map(Place::lose_packets).transpose().map_err(|e| Failure::new(e.to_string()))?;
    let run = measure_all(&selection, groups, place)?;
    finish(part, groups, &run, quick, publishing)
}

/// The results of a run.
struct Run {
    all: Results,
    tables: String,
    failures: Vec<String>,
}

fn measure_all(selection: &Selection, groups: &'static [Group], place: Option<Place>) -> Result<Run> {
    let rounds = ROUNDS;
    let chosen: Vec<_> = selection.measurements(groups)?.into_iter().map(|(subject, _)| subject).collect();
    let drivers = Drivers::ready(&chosen, place)?;
    let times = if selection.quick {
        Timing { warm_up: 0.1, measured: 0.25, rounds }
    } else {
        Timing { warm_up: 0.4, measured: 1.2, rounds }
    };
    let conditions = format!("{}; medians of {rounds} times {} s", background_load(), times.measured);
    let tables = format!("{}; {conditions}.\n", machine());
    print!("\n{tables}");
    let mut run = Run { all: Results::default(), tables, failures: Vec::new() };
    for group in groups {
        let mut heading = format!("\n### {}\n", group.title);
        for load in group.loads {
            let mut subjects = selection.subjects(group, load);
            subjects.retain(|subject| drivers.skip_reason(subject).is_none());
            measure_one_load(&drivers, load, &subjects, &times, &mut run);
            let table = report::table(&run.all, group, load, &subjects);
            if !table.is_empty() {
                let text = format!("{}\n{table}", std::mem::take(&mut heading));
                print!("{text}");
                run.tables += &text;
            }
            validity::check(&run.all)?;
        }
    }
    for group in groups {
        for subject in group.subjects {
            let note =
                drivers.skip_reason(subject).map(|why| format!("Left out, {}: {why}.\n", subject.name));
            if let Some(note) = note.filter(|note| !run.tables.contains(note)) {
                run.tables += &format!("\n{note}");
            }
        }
    }
    Ok(run)
}

/// Interleaves the rounds, so that a slow minute affects all subjects alike.
fn measure_one_load(
    drivers: &Drivers,
    load: &'static Load,
    subjects: &[&'static Subject],
    times: &Timing,
    run: &mut Run,
) {
    for _ in 0..times.rounds {
        for subject in subjects {
            match measure(drivers, subject, load, times) {
                Ok(figures) => run.all.add(subject.name, load.name, figures),
                Err(failure) => {
                    eprintln!("{failure}");
                    // An empty round keeps the following ones aligned with those of other subjects.
                    run.all.add(subject.name, load.name, Figures::default());
                    run.failures.push(format!("{}, {}", subject.name, load.name));
                }
            }
        }
    }
}

fn finish(part: &str, groups: &[Group], run: &Run, quick: bool, publishing: bool) -> Result<()> {
    let mut text = run.tables.clone();
    if quick {
        text = format!("A quick run: short measurements and fewer of them; the ratios are rough.\n\n{text}");
    }
    for failed in &run.failures {
        text += &format!("\nNot measured, {failed}: it failed or hung.\n");
    }
    let (report, figures) = if part == "echo" { ("report", "figures") } else { (part, part) };
    write_output(&format!("{report}.md"), &text)?;
    write_output(&format!("{figures}.json"), &run.all.json())?;
    match part {
        // Only the chart is published; the tables stay in the report.
        "echo" if publishing => publish::chart("speed", &chart::bars(&run.all, groups))?,
        _ if publishing => {
            publish::tables(part, &text)?;
            publish::chart("growth", &chart::growth(&run.all, &GROWTH[..2], &GROWTH[2]))?;
        }
        _ => {}
    }
    match run.failures.len() {
        0 => Ok(()),
        count => Err(Failure::new(format!("{count} measurements failed, see above"))),
    }
}

/// Writes a file into target/bench.
fn write_output(name: &str, text: &str) -> Result<()> {
    let folder = target().join("bench");
    fs::create_dir_all(&folder)
        .and_then(|()| fs::write(folder.join(name), text))
        .map_err(|error| Failure::new(format!("{}: {error}", folder.join(name).display())))?;
    println!("   written to {}", folder.join(name).display());
    Ok(())
}

/// Prints how many times a large payload is copied between two Python programs.
fn count_copies() -> Result<()> {
    let venv = Venv::ready(Needs::Tests)?;
    venv.install_wheel(Profile::Dist)?;
    process::run(process::command(venv.python()).arg("dev/bench/python/copies.py"))
}
