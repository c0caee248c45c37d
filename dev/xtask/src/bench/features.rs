//! `bench --features`: times each feature through each interface, at a usual size and at ten times that, and sorts the cases by
//! their distance from their floor. The table of cases is in `dev/bench/features`.

use std::time::{Duration, Instant};

use super::case::{Case, Program, Store};
use super::children::call;
use super::programs::Build;
use super::results::Figures;
use super::selection::Selection;
use super::stores::Stores;
use super::table::thousands;
use crate::process::{self, Failure, Result};

const SCRIPT: &str = "dev/bench/features";
const LIMIT: Duration = Duration::from_secs(60);
/// The most by which a case may exceed its floor.
const MOST_DISTANCE: f64 = 5.0;
/// The most by which ten times the size may multiply the memory. Less than `NOISE` counts as that much.
const MOST_MEMORY: f64 = 15.0;
const NOISE: f64 = 4e6;

/// One feature through one interface, on one store.
struct Setting {
    feature: String,
    interface: String,
    store: Store,
}

impl Setting {
    fn parse(line: &str) -> Option<Self> {
        let [feature, interface, store] = line.split('\t').collect::<Vec<_>>()[..] else { return None };
        let store = [Store::Sqlite, Store::Redis, Store::Postgres]
            .into_iter()
            .find(|one| one.to_string() == store)?;
        Some(Self { feature: feature.into(), interface: interface.into(), store })
    }

    fn name(&self) -> String {
        format!("{}, through {} on {}", self.feature, self.interface, self.store)
    }
}

/// Returns the distance of a case from its floor at the larger size, and its row of the table.
fn row(name: &str, figures: &Figures) -> (f64, String) {
    let pair = |name: &str| ["usual", "tenfold"].map(|size| figures[&format!("{size}_{name}")]);
    let (seconds, bytes) = (pair("seconds"), pair("bytes"));
    let (distance, growth) = (seconds[1] / pair("floor")[1], seconds[1] / seconds[0]);
    let marked = |text: String, is_over: bool| if is_over { format!("**{text}**") } else { text };
    let cells = [
        name.to_owned(),
        marked(format!("{distance:.1}"), distance > MOST_DISTANCE),
        thousands(figures["size"]),
        format!("{} ms, {} ms", thousands(seconds[0] * 1e3), thousands(seconds[1] * 1e3)),
        marked(format!("{growth:.1}"), growth > figures["most_growth"]),
        marked(
            format!("{:.0} MB, {:.0} MB", bytes[0] / 1e6, bytes[1] / 1e6),
            bytes[1] > MOST_MEMORY * bytes[0].max(NOISE),
        ),
    ];
    (distance, format!("| {} |", cells.join(" | ")))
}

pub(super) fn run(build: &Build, selection: &Selection, is_list: bool) -> Result<()> {
    let python = build.python()?;
    let listed = process::run_quietly(process::command(&python).arg(SCRIPT))?.stdout;
    let mut plan: Vec<_> = String::from_utf8_lossy(&listed).lines().filter_map(Setting::parse).collect();
    plan.retain(|setting| selection.has(&setting.name()));
    if plan.is_empty() {
        return Err(selection.nothing_found().hint("--list prints all cases"));
    }
    if is_list {
        plan.iter().for_each(|setting| println!("{}", setting.name()));
        return Ok(());
    }
    let uses = |interface| plan.iter().any(|setting| setting.interface == interface);
    let programs = build.programs_of_features(uses("Rust"), uses("C++"))?;
    let cases: Vec<_> = plan.iter().map(|setting| Case::new(Program::Python, "", setting.store)).collect();
    let (stores, began) = (Stores::start(&cases)?, Instant::now());
    let (mut rows, mut failed) = (Vec::new(), 0);
    for setting in &plan {
        let store = stores.fresh(setting.store)?;
        let mut command = process::command(&python);
        command.args([SCRIPT, &setting.feature, &setting.interface, &store.url()]).arg(&programs);
        match call(command, LIMIT) {
            Ok(figures) => {
                let (_, text) = rows.push_mut(row(&setting.name(), &figures));
                println!("{:4} s  {text}", began.elapsed().as_secs());
            }
            Err(failure) => {
                eprintln!("{}", failure.within(&setting.name()));
                failed += 1;
            }
        }
    }
    rows.sort_by(|one, other| other.0.total_cmp(&one.0));
    println!("\n{}; {}\n", super::machine(), stores.describe()?);
    println!(
        "The two figures of a cell are for the usual size and for ten times that. Bold ones exceed their limit.\n"
    );
    println!(
        "| case | times its floor | usual size | time | growth | memory |\n|---|---:|---:|---:|---:|---:|"
    );
    rows.iter().for_each(|(_, text)| println!("{text}"));
    if failed == 0 { Ok(()) } else { Err(Failure::new(format!("{failed} cases failed, see above"))) }
}

#[cfg(test)]
mod tests {
    use super::super::results::parse_figures;
    use super::*;

    #[test]
    fn a_row_marks_each_figure_that_exceeds_its_limit() {
        let of = |seconds: f64, bytes: f64| {
            let usual = r#""size": 100, "most_growth": 15, "usual_seconds": 0.1, "usual_floor": 0.05, "usual_bytes": 0"#;
            let tenfold =
                format!(r#""tenfold_seconds": {seconds}, "tenfold_floor": 0.5, "tenfold_bytes": {bytes}"#);
            row("steps", &parse_figures(&format!("{{{usual}, {tenfold}}}")))
        };
        assert_eq!(
            of(1.0, 9e6),
            (2.0, "| steps | 2.0 | 100 | 100 ms, 1,000 ms | 10.0 | 0 MB, 9 MB |".into())
        );
        assert_eq!(
            of(3.0, 9e7).1,
            "| steps | **6.0** | 100 | 100 ms, 3,000 ms | **30.0** | **0 MB, 90 MB** |"
        );
    }
}
