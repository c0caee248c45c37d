//! `pythons`: runs the Python tests with the same wheel on every supported CPython of this machine. `--dist` selects
//! the published wheel.
//!
//! The tests mostly wait, so as many versions run at once as there are cores. Each runs in its own process
//! with its own Redis; its output is printed when it has ended.

use std::path::{Path, PathBuf};
use std::process::Output;
use std::sync::{Mutex, mpsc};
use std::time::Instant;

use crate::args::Args;
use crate::interpreter::Interpreter;
use crate::process::{self, Failure, Result, step, target};
use crate::python::{Needs, Profile, Venv};
use crate::test_counts::TestCounts;
use crate::{dist_wheel, redis, test};

/// The file for the test counts.
const SUMMARY: &str = "pythons-summary.txt";

/// Tests of exits, forks and interpreters, which depend on how the wheel was linked and on the interpreter.
const OF_PROCESSES: &str = "test_exits or test_loop_exits or test_forks or test_interpreters";

/// The selection of wheel and interpreters.
struct Which {
    /// Uses the wheel of `dist-wheel` instead of building one. The newest CPython runs all tests, the others
    /// only [`OF_PROCESSES`]. With `--others`, the newest also runs only that subset.
    dist: bool,
    /// Leaves out the version that `cargo xtask test` uses.
    others: bool,
    /// Runs only the oldest and the newest version.
    ends: bool,
}

/// An interpreter and the filter for its tests.
struct Chosen {
    python: Interpreter,
    filter: Option<String>,
}

pub(crate) fn run(mut args: Args) -> Result<()> {
    let which = Which { dist: args.flag("--dist"), others: args.flag("--others"), ends: args.flag("--ends") };
    let (inner, wheel) = (args.value("--inner")?, args.value("--wheel")?);
    let filter = args.word();
    args.finish()?;
    match (inner, wheel) {
        (Some(minor), Some(wheel)) => on_one(&minor, Path::new(&wheel), filter.as_deref()),
        _ => on_each(&which, filter.as_deref()),
    }
}

fn on_each(which: &Which, filter: Option<&str>) -> Result<()> {
    let builder = Venv::ready(Needs::Build)?;
    let wheel = if which.dist { dist_wheel::built()? } else { debug_wheel(&builder)? };
    let mut total = TestCounts::default();
    let mut report = Vec::new();
    let waiting = Mutex::new(which.choose(filter, &mut report)?);
    let next = || waiting.lock().expect("no panic while locked").pop();
    let (sender, ended) = mpsc::channel();
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            let sender = sender.clone();
            scope.spawn(|| {
                let sender = sender;
                while let Some(chosen) = next() {
                    let begun = Instant::now();
                    let output = beside_a_redis(&builder, &chosen, &wheel);
                    let _ = sender.send((chosen.python.version, output, begun.elapsed()));
                }
            });
        }
        drop(sender);
        for (version, output, took) in ended {
            let output = output?;
            let said = String::from_utf8_lossy(&output.stdout);
            print!("{said}");
            eprint!("{}", String::from_utf8_lossy(&output.stderr));
            let counts =
                said.lines().rev().find_map(TestCounts::read).unwrap_or_else(TestCounts::of_a_failure);
            report.push(format!("{version}: {counts}, in {:.0} s", took.as_secs_f64()));
            total.add(&counts);
        }
        Ok::<_, Failure>(())
    })?;
    println!();
    report.iter().for_each(|line| println!("{line}"));
    println!("\n{total}");
    total.write(SUMMARY)?;
    match total.failed {
        0 if total.passed == 0 && !report.is_empty() => Err(Failure::new("no test ran")),
        0 => Ok(()),
        _ => Err(Failure::new("there were failures")),
    }
}

fn debug_wheel(builder: &Venv) -> Result<PathBuf> {
    // Uses a separate folder, because CI builds another wheel at the same time and each build deletes
    // existing wheels.
    let folder = target().join("pythons/wheels");
    step("Python wheel", || builder.build_wheel(Profile::Debug, &folder))
}

impl Which {
    /// Returns the interpreters to run. Adds the others to `report`, with the reasons.
    fn choose(&self, filter: Option<&str>, report: &mut Vec<String>) -> Result<Vec<Chosen>> {
        let base = Interpreter::find()?;
        let found = Interpreter::all();
        let minors = || found.iter().filter(|python| !python.free_threaded).map(|python| python.minor);
        let ends = [minors().min(), minors().max()];
        let mut chosen = Vec::new();
        for python in found.iter().cloned() {
            let is_end = ends.contains(&Some(python.minor));
            let mut filter = filter.map(str::to_owned);
            let left_out = if python.free_threaded {
                "free-threaded, not supported"
            } else if self.others && (python.minor, false) == (base.minor, base.free_threaded) {
                "left to `cargo xtask test`"
            } else if self.ends && !is_end {
                "between the oldest and the newest, not run"
            } else {
                if self.dist && (self.others || ends[1] != Some(python.minor)) {
                    filter = filter.or_else(|| Some(OF_PROCESSES.to_owned()));
                }
                chosen.push(Chosen { python, filter });
                continue;
            };
            report.push(format!("{}: {left_out}", python.version));
        }
        // Interpreters are taken from the end of the list, so those that run all tests start first.
        chosen.sort_by_key(|chosen| chosen.filter.is_none());
        Ok(chosen)
    }
}

fn beside_a_redis(builder: &Venv, chosen: &Chosen, wheel: &Path) -> Result<Output> {
    let (minor, wheel) = (chosen.python.minor.to_string(), wheel.to_string_lossy());
    let words = ["pythons", "--inner", &minor, "--wheel", &wheel].into_iter().chain(chosen.filter.as_deref());
    let mut inner = redis::self_beside(builder, &words.collect::<Vec<_>>())?;
    inner.output().map_err(|error| process::not_started(&inner, &error))
}

/// Tests one interpreter, in the inner process. A problem before the first test counts as one failure.
fn on_one(minor: &str, wheel: &Path, filter: Option<&str>) -> Result<()> {
    let is_it = |python: &Interpreter| python.minor.to_string() == minor && !python.free_threaded;
    let python = Interpreter::all().into_iter().find(is_it);
    let python = python.ok_or_else(|| Failure::new(format!("there is no CPython 3.{minor}")))?;
    println!("\n== {} ({})", python.version, python.program);
    let mut counts = TestCounts::default();
    let folder = target().join("pythons").join(format!("3.{minor}"));
    let tested = Venv::at(folder, &python).and_then(|venv| {
        venv.fill(Needs::Tests)?;
        venv.install_built(wheel)?;
        // Tests marked `one_python` run in `cargo xtask test` only.
        test::pytest(&venv, &["-m", "not one_python"], filter, &mut counts)
    });
    let problems = counts.check_skips(tested.err().into_iter().collect())?;
    problems.iter().for_each(|problem| eprintln!("{problem}"));
    println!("\n{counts}");
    if counts.failed > 0 { Err(Failure::new("there were failures")) } else { Ok(()) }
}
