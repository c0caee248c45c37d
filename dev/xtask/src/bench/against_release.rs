//! `bench --released`: measures the same programs on the current and the released version, in turns.
//!
//! In Python, the release's own benchmark runs on both wheels. In Rust and C++, each version's benchmark does the same work.

use super::case::{Case, Program, Store};
use super::contents::TIE;
use super::programs::{Build, Programs};
use super::results::median;
use super::selection::Selection;
use super::stores::Stores;
use super::{background_load, machine, queues};
use crate::process::{Failure, Result};
use crate::release_build::Release;

fn cases() -> Vec<Case> {
    let works = [
        ("handler", Store::None),
        ("echo", Store::None),
        ("write", Store::Sqlite),
        ("write", Store::Redis),
        ("keyed", Store::Postgres),
        ("transfer", Store::Postgres),
    ];
    let of = |program, works: &[(&'static str, Store)]| -> Vec<_> {
        works.iter().map(|(work, store)| Case::new(program, work, *store)).collect()
    };
    let [start, in_bulk, in_transaction, job] =
        ["task-start", "task-start-many", "task-start-transaction", "job"]
            .map(|work| Case::new(Program::Python, work, Store::Postgres).in_one_process());
    let mut of_jobs = vec![start, in_bulk, in_transaction, job, job.callers(1)];
    for (_, program) in queues::QUARK {
        of_jobs.extend(queues::SLOTS.map(|slots| queues::backlog(program, slots)));
    }
    of_jobs.extend(starts_with_options());
    [of(Program::Python, &works), of_jobs, of(Program::Rust, &works), of(Program::Cpp, &works[..2])].concat()
}

fn starts_with_options() -> Vec<Case> {
    let case = |peer, work, store| Case::new(Program::Peer(peer), work, store).in_one_process();
    let mut all = vec![
        case("quark-keyed", "task-start-transaction", Store::Postgres),
        case("quark-expiring", "task-start-many", Store::Postgres),
    ];
    for store in [Store::Postgres, Store::Sqlite, Store::Redis] {
        let [start, in_bulk] = ["task-start", "task-start-many"].map(|work| case("quark-keyed", work, store));
        all.extend([start.callers(1), start, in_bulk]);
    }
    all
}

pub(super) fn run(build: &Build, selection: &Selection, quick: bool) -> Result<()> {
    if !build.is_published() {
        return Err(Failure::new("--released compares the published builds, so it takes no other --profile"));
    }
    let cases: Vec<_> = cases().into_iter().filter(|case| selection.has(&case.to_string())).collect();
    if cases.is_empty() {
        return Err(selection.nothing_found());
    }
    let release = Release::find()?.ok_or_else(|| {
        Failure::new("the released commit is not in this clone")
            .hint("`git fetch --unshallow` brings the history")
    })?;
    let released = Programs::build_released(&release, &cases)?;
    let (current, stores) =
        (Programs::build(build, &cases)?.with_script_of(&released), Stores::start(&cases)?);
    let rounds = if quick { 3 } else { 7 };
    println!("\n{}; {}; medians of {rounds} rounds.\n", machine(), background_load());
    println!("| | calls a second / released | |\n|---|---:|---|");
    for case in &cases {
        let rate = |programs: &Programs| {
            programs.measure(case, case.seconds(), &stores).map(|figures| figures["rate"])
        };
        let ratios = (0..rounds).map(|_| Ok(rate(&current)? / rate(&released)?));
        let ratio = median(ratios.collect::<Result<_>>()?).unwrap_or_default();
        let verdict = match ratio {
            TIE.. => "faster",
            _ if ratio * TIE > 1.0 => "tie",
            _ => "**slower**",
        };
        println!("| {case} | {ratio:.2} | {verdict} |");
    }
    Ok(())
}
