//! `test`: runs the tests in Rust, C, C++ and Python side by side, with one Redis and one PostgreSQL, and prints their counts in the last
//! line.
//!
//! `tiers` says which tests a run has, and `selection` builds what those need. `rust` and `python` make the jobs, `pool` runs them,
//! `counts` reads their output, and `second_try` decides which may run again.

mod counts;
mod pool;
mod python;
mod rust;
mod rust_targets;
mod second_try;
mod selection;
mod tiers;

use std::fs;
use std::time::Duration;

use counts::Counts;
use pool::{Ended, Job, Pool};
use python::Pytest;
use selection::Selection;
use tiers::Tier;

use crate::args::Args;
use crate::process::{self, Failure, Result, step, target};
use crate::{dist_sources, postgres, redis};

/// Jobs that have run out of time run again only if there are at most this many.
const MAX_RETRIES: usize = 8;
/// A job that takes longer hangs.
const LIMIT: Duration = Duration::from_secs(400);
const DEEP_LIMIT: Duration = Duration::from_secs(4 * 3600);
/// The exit code of pytest if no test matches.
const NOTHING_MATCHES: i32 = 5;

pub(crate) fn run(mut args: Args) -> Result<()> {
    let [only_build, strict] = ["--no-run", "--strict"].map(|name| args.flag(name));
    let tier = Tier::of(&mut args)?;
    if let Some(name) = args.value("--program")? {
        args.finish()?;
        return rust::run_alone(&name, tier.variables());
    }
    let selection = Selection::of(&mut args, tier)?;
    args.finish()?;
    let jobs = selection.jobs()?;
    if only_build {
        // For pytest without this command.
        return redis::install();
    }
    if tier == Tier::Quick || jobs.is_empty() {
        return run_and_report(selection.name(), jobs, tier, strict);
    }
    if selection.is_short() {
        println!("This is the short run. `cargo xtask test --all` runs every test.");
    }
    std::thread::scope(|scope| {
        let installation = selection.installs_sources().then(|| scope.spawn(dist_sources::install));
        let tested = run_with_servers(selection.name(), jobs, tier, strict);
        let installed = installation.map_or(Ok(()), |thread| thread.join().expect("it does not panic"));
        installed.map_err(|failure| failure.within("installation of the source distribution")).and(tested)
    })
}

/// Runs Python tests with an interpreter that has the wheel: these files, or else all. `name` names the run.
pub(crate) fn with_python(
    name: &str,
    python: &std::path::Path,
    files: Option<&[&str]>,
    filter: Option<&str>,
    variables: &[(&str, &str)],
) -> Result<()> {
    let files = files
        .map_or_else(python::files, |files| Ok(files.iter().map(|file| (*file).to_owned()).collect()))?;
    let pytest = Pytest::new(name, python.to_owned(), filter).of_another_python();
    let mut jobs = pytest.jobs(&pytest.shares(&files)?);
    for job in &mut jobs {
        job.command.envs(variables.iter().copied());
    }
    run_with_servers(name, jobs, Tier::All, false)
}

fn run_with_servers(name: &str, mut jobs: Vec<Job>, tier: Tier, strict: bool) -> Result<()> {
    // Some tests start servers of their own.
    redis::install()?;
    let redis;
    let url = if let Ok(given) = std::env::var("QUARK_TEST_REDIS") {
        println!("Redis: the server in QUARK_TEST_REDIS");
        given
    } else {
        redis = redis::start()?;
        redis.url()
    };
    let postgres = postgres::start()?;
    let postgres_url = std::env::var("QUARK_TEST_POSTGRES").unwrap_or_else(|_| postgres.url());
    for job in &mut jobs {
        job.command.env("QUARK_TEST_REDIS", &url).env("QUARK_TEST_POSTGRES", &postgres_url);
    }
    run_and_report(name, jobs, tier, strict)
}

fn run_and_report(name: &str, mut jobs: Vec<Job>, tier: Tier, strict: bool) -> Result<()> {
    for job in &mut jobs {
        job.command.envs(tier.variables());
    }
    let limit = if tier == Tier::Deep { DEEP_LIMIT } else { LIMIT };
    let mut pool = Pool::new(target().join(format!("{name}-times.txt")), limit);
    let mut counts = step("tests", || run_jobs(&mut pool, jobs, if strict { 0 } else { MAX_RETRIES }))?;
    counts.check_skips()?;
    println!("\n{counts}");
    let summary = target().join(format!("{name}-summary.txt"));
    fs::write(&summary, format!("{counts}\n"))
        .map_err(|e| Failure::new(format!("{}: {e}", summary.display())))?;
    match (counts.passed() + counts.unstable(), counts.failed()) {
        (_, 1..) => Err(Failure::new("there were failures")),
        (0, _) => Err(Failure::new("no test was run").hint("check the filter")),
        _ => Ok(()),
    }
}

/// Runs the jobs. Those that have only run out of time run once more, each alone, because a machine can be slow; but none does
/// if there are more than `most_retries` of them. A test that passes only then is unstable, which does not fail the run.
fn run_jobs(pool: &mut Pool, jobs: Vec<Job>, most_retries: usize) -> Result<Counts> {
    let (mut all, mut failed) = (Counts::default(), Vec::new());
    let (total, mut done) = (jobs.len(), 0);
    pool.run(jobs, |ended| {
        done += 1;
        let counts = count(&ended);
        if counts.failed() > 0 {
            return failed.push((ended, counts));
        }
        if ended.took.as_secs() >= 5 || done % 100 == 0 {
            println!("   {done:>4}/{total} {:>5.1} s  {}", ended.took.as_secs_f64(), ended.job.name);
        }
        all.add(counts);
    })?;
    let out_of_time = |ended: &Ended| second_try::tests_out_of_time(&ended.output, ended.ending);
    let may_retry = failed.iter().filter_map(|(ended, _)| out_of_time(ended)).count() <= most_retries;
    for (ended, mut counts) in failed {
        let name = ended.job.name.clone();
        match out_of_time(&ended) {
            Some(late) if may_retry => {
                pool.run(vec![ended.job], |again| counts = count(&again))?;
                if counts.failed() > 0 {
                    println!("FAILED, out of time at first, and failed alone too: {name}");
                } else {
                    counts.mark_unstable(late);
                    println!("UNSTABLE, out of time at first, and passed alone: {name}");
                }
            }
            Some(_) => println!("FAILED, out of time: {name}"),
            None => println!("FAILED: {name}"),
        }
        all.add(counts);
    }
    Ok(all)
}

/// Counts the tests of a job, and shows its output if one has failed.
fn count(ended: &Ended) -> Counts {
    let Ended { job, status, output, took, .. } = ended;
    let counts = Counts::of(output, status.success() || status.code() == Some(NOTHING_MATCHES));
    if counts.failed() > 0 {
        println!("\n-- {} ended with {status} after {} s", job.name, took.as_secs());
        println!("-- {}\n{output}", process::shown(&job.command));
        if Counts::has_password(output) {
            println!("-- it has printed a password");
        }
    }
    counts
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use quark_testbed::Folder;

    use super::*;

    const LATE: &str = "echo 'OUT OF TIME: a'; echo '1 failed, 2 passed in 1.0s'; exit 1";
    const WRONG: &str = "echo 'WRONG RESULT: a'; echo '1 failed, 2 passed in 1.0s'; exit 1";
    const PASSES: &str = "echo '3 passed in 1.0s'";

    /// Runs a job that follows one script at its first try and another later. Returns the last line, and the number of tries.
    fn tried(first: &str, later: &str, most_retries: usize) -> (String, usize) {
        let folder = Folder::new();
        let script = format!("if [ -e tries ]; then echo >>tries; {later}; else echo >tries; {first}; fi");
        let mut command = Command::new("sh");
        command.args(["-c", &script]).current_dir(folder.path());
        let mut pool = Pool::new(folder.path().join("times"), LIMIT);
        let counts = run_jobs(&mut pool, vec![Job { name: "a".to_owned(), command }], most_retries).unwrap();
        (counts.to_string(), fs::read(folder.path().join("tries")).unwrap().len())
    }

    #[test]
    fn a_test_that_passes_after_a_timeout_counts_as_unstable() {
        assert_eq!(tried(LATE, PASSES, MAX_RETRIES), ("2 passed, 0 failed, 0 skipped, 1 unstable".into(), 2));
    }

    #[test]
    fn there_is_no_third_try() {
        assert_eq!(tried(LATE, LATE, MAX_RETRIES), ("2 passed, 1 failed, 0 skipped".into(), 2));
    }

    #[test]
    fn a_wrong_result_runs_once_and_so_does_everything_in_a_strict_run() {
        assert_eq!(tried(WRONG, PASSES, MAX_RETRIES), ("2 passed, 1 failed, 0 skipped".into(), 1));
        assert_eq!(tried(LATE, PASSES, 0), ("2 passed, 1 failed, 0 skipped".into(), 1));
    }
}
