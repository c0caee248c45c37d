//! `bench`: measures what calls and durable work cost with Quark and with its peers, in fresh processes and stores.
//!
//! Absolute figures vary between machines and over time, so the cases take turns, and the tables give medians with their spread.
//!
//! - `contents`, `queues` and `calls` have the tables, whose cells (`table`) name the cases (`case`) that are measured.
//! - `programs` builds and runs the programs in `dev/bench`, on the servers of `stores`.
//! - `results` keeps the figures; `chart` and `publish` bring them into the manual.

mod against_release;
mod calls;
mod case;
mod chart;
mod children;
mod contents;
mod features;
mod machine;
mod programs;
pub(crate) mod publish;
mod queues;
mod results;
mod selection;
mod stores;
mod table;

use std::path::PathBuf;
use std::time::Instant;

use case::{Case, Program};
pub(crate) use children::call;
pub(crate) use machine::{background_load, machine};
use programs::{Build, Programs};
pub(crate) use results::Figures;
use results::Results;
use selection::Selection;
use stores::Stores;
use table::Table;
pub(crate) use table::thousands;

use crate::args::Args;
use crate::process::{self, Failure, Result, target};

const PAGE: &str = "docs/reference/speed.md";

pub(crate) fn run(mut args: Args) -> Result<()> {
    let [quick, publishing, last, list, growth, jobs, calls, released, copies, features] = [
        "--quick",
        "--publish",
        "--last",
        "--list",
        "--growth",
        "--jobs",
        "--calls",
        "--released",
        "--copies",
        "--features",
    ]
    .map(|name| args.flag(name));
    let selection = Selection::new(args.value("--only")?);
    let build = Build::new(args.value("--profile")?.as_deref(), args.value("--python")?)?;
    args.finish()?;
    let is_whole = !quick && selection.is_all();
    if (publishing || last) && !is_whole {
        return Err(Failure::new("--publish and --last are for whole runs, not for --quick or --only"));
    }
    if publishing && growth {
        return Err(Failure::new("--publish: the manual has no table of --growth"));
    }
    if (released || copies) && (publishing || last || list || growth || jobs || calls || released == copies) {
        return Err(Failure::new(
            "--released and --copies exclude each other, --publish, --last, --list, --growth, --jobs and --calls",
        ));
    }
    if features {
        return match quick || publishing || last || growth || jobs || calls || released || copies {
            true => Err(Failure::new("--features takes only --only, --list, --profile and --python")),
            false => features::run(&build, &selection, list),
        };
    }
    if released {
        return against_release::run(&build, &selection, quick);
    }
    if copies {
        return process::run(process::command(build.python()?).arg("dev/bench/python/copies.py"));
    }
    let many = if quick { 50_000 } else { 1_000_000 };
    let (part, tables) = match (growth, jobs, calls) {
        (false, false, false) => ("costs", contents::work(many)),
        (true, false, false) => ("growth", contents::growth(many)),
        (false, true, false) => ("jobs", contents::jobs()),
        (false, false, true) => ("calls", calls::tables()),
        _ => return Err(Failure::new("--growth, --jobs and --calls exclude each other")),
    };
    let mut plan = selection.plan(tables.iter().filter(|table| !publishing || table.is_published()))?;
    if !last && plan.iter().any(Case::needs_temporal) && stores::temporal_version().is_none() {
        println!("Temporal is left out: the program `temporal` is not on the PATH.");
        plan.retain(|case| !case.needs_temporal());
    }
    let is_oban = |case: &Case| case.program == Program::Peer("oban");
    if !last && !list && plan.iter().any(is_oban) && !build.has_package("oban")? {
        println!("Oban is left out: it needs Python 3.12, which QUARK_PYTHON can name.");
        plan.retain(|case| !is_oban(case));
    }
    if list {
        plan.iter().for_each(|case| println!("{case}"));
        return Ok(());
    }
    let file = saved(if is_whole { part } else { "partial" });
    let (results, failed) =
        if last { (Results::load(&file)?, 0) } else { measure(&build, &plan, quick, &file)? };
    println!("\n{}", results.conditions());
    for table in &tables {
        if let Some(text) = table.markdown(&results) {
            println!("\n## {}\n\n{text}", table.title());
        }
    }
    if publishing {
        publish_all(part, &tables, &results)?;
    }
    if failed == 0 { Ok(()) } else { Err(Failure::new(format!("{failed} measurements failed, see above"))) }
}

fn saved(name: &str) -> PathBuf {
    target().join(format!("bench/{name}.txt"))
}

/// Measures each case in its number of rounds. Returns the results, and how many measurements have failed.
fn measure(build: &Build, plan: &[Case], quick: bool, file: &std::path::Path) -> Result<(Results, usize)> {
    let (cases, not_measured) = calls::without_missing(plan, |library| library.is_installed(build))?;
    not_measured.iter().for_each(|note| println!("{note}"));
    let (programs, stores) = (Programs::build(build, &cases)?, Stores::start(&cases)?);
    let mut conditions = vec![machine(), programs.describe()?, stores.describe()?];
    conditions.extend(not_measured.into_iter().chain([background_load()]));
    conditions.retain(|condition| !condition.is_empty());
    let (mut results, mut failed, began) = (Results::new(conditions.join("; ")), 0, Instant::now());
    let times_before = machine::ProcessorTimes::now();
    let most = if quick { 1 } else { cases.iter().map(Case::rounds).max().unwrap_or(1) };
    // Round by round, so that a slow minute affects all cases alike.
    for round in 0..most {
        for case in cases.iter().filter(|case| round < case.rounds()) {
            match programs.measure(case, case.seconds() / if quick { 3.0 } else { 1.0 }, &stores) {
                Ok(figures) => {
                    let rate = figures.get("rate").map(|rate| format!(": {}/s", thousands(*rate)));
                    println!("{:4} s  {case}{}", began.elapsed().as_secs(), rate.unwrap_or_default());
                    results.add(case, figures);
                    results.save(file)?;
                }
                Err(failure) => {
                    eprintln!("{}", failure.within(&case.to_string()));
                    failed += 1;
                }
            }
        }
    }
    results.end_conditions(&machine::steal_time(&times_before));
    results.save(file)?;
    Ok((results, failed))
}

fn publish_all(part: &str, tables: &[Table], results: &Results) -> Result<()> {
    let conditions = format!("The run for {part}: {}", results.conditions());
    publish::tables_of(PAGE, &format!("conditions of {part}"), &conditions)?;
    for table in tables.iter().filter(|table| table.is_published()) {
        publish::tables_of(PAGE, table.title(), &table.markdown(results).unwrap_or_default())?;
    }
    match part {
        "costs" => publish::write("docs/images/speed.svg", &chart::transfers(results)),
        "jobs" => publish::write("docs/images/tasks.svg", &chart::tasks(results)),
        _ => Ok(()),
    }
}
