//! `test`: runs the tests in Rust, C, C++ and Python side by side, with one Redis and one PostgreSQL, and prints their counts in the last
//! line.
//!
//! `rust` and `python` make the jobs, `pool` runs them, `counts` reads their output, and `second_try` decides which may
//! run again.

mod counts;
mod pool;
mod python;
mod rust;
mod second_try;

use std::fs;
use std::time::Duration;

use counts::Counts;
use pool::{Ended, Job, Pool};
use rust::Program;

use crate::args::Args;
use crate::process::{self, Failure, Result, step, target};
use crate::python::{Needs, Profile, Venv};
use crate::{dist, dist_wheel, json_headers, postgres, redis};

/// Jobs that have run out of time run again only if there are at most this many.
const MAX_RETRIES: usize = 8;
/// A job that takes longer hangs.
const LIMIT: Duration = Duration::from_secs(400);
const DEEP_LIMIT: Duration = Duration::from_secs(4 * 3600);
/// The exit code of pytest if no test matches.
const NOTHING_MATCHES: i32 = 5;

/// The variables of `--deep`, unless the caller has set them.
const DEEP: [(&str, &str); 4] = [
    ("QUARK_TEST_DEEP", "1"),
    ("QUARK_TEST_ENDS", "500"),
    ("QUARK_TEST_CLIENTS", "50000"),
    ("QUARK_SIM_SEEDS", "0..1000"),
];

/// The tests to run.
struct Selection {
    /// `rust`, `c` or `python`; `None` for all.
    part: Option<String>,
    filter: Option<String>,
    /// Tests the artifacts in `dist/` instead of the debug build.
    dist: bool,
    deep: bool,
}

pub(crate) fn run(mut args: Args) -> Result<()> {
    let [only_build, dist, deep, strict] =
        ["--no-run", "--dist", "--deep", "--strict"].map(|name| args.flag(name));
    if let Some(name) = args.value("--program")? {
        args.finish()?;
        let depth = DEEP.into_iter().filter(|(name, _)| deep && std::env::var_os(name).is_none());
        return rust::run_alone(&name, depth);
    }
    let part = args.one_of(&["rust", "c", "python"]);
    let selection = Selection { part, filter: args.word(), dist, deep };
    args.finish()?;
    let jobs = selection.jobs()?;
    if only_build {
        // For pytest without this command.
        return redis::install();
    }
    let installs_sources = dist && selection.has("python") && selection.filter.is_none();
    std::thread::scope(|scope| {
        // Beside the tests, because it uses one core.
        let installation = installs_sources.then(|| scope.spawn(dist_wheel::install_sources));
        let tested = run_with_servers(if dist { "dist-test" } else { "test" }, jobs, deep, strict);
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
    let files = files.map_or_else(
        || python::files(filter),
        |files| Ok(files.iter().map(|file| (*file).to_owned()).collect()),
    )?;
    let mut jobs: Vec<Job> = files.iter().map(|file| python::job(python, name, file, filter)).collect();
    for job in &mut jobs {
        job.command.args(["-m", "not one_python"]).envs(variables.iter().copied());
    }
    run_with_servers(name, jobs, false, false)
}

fn run_with_servers(name: &str, mut jobs: Vec<Job>, deep: bool, strict: bool) -> Result<()> {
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
    let depth = DEEP.into_iter().filter(|(name, _)| deep && std::env::var_os(name).is_none());
    for job in &mut jobs {
        job.command
            .env("QUARK_TEST_REDIS", &url)
            .env("QUARK_TEST_POSTGRES", &postgres_url)
            .envs(depth.clone());
    }
    let mut pool =
        Pool::new(target().join(format!("{name}-times.txt")), if deep { DEEP_LIMIT } else { LIMIT });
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

impl Selection {
    fn has(&self, part: &str) -> bool {
        self.part.as_deref().is_none_or(|only| only == part)
    }

    /// Builds what the tests need, and returns their jobs, the slow kinds first.
    fn jobs(&self) -> Result<Vec<Job>> {
        let filter = self.filter.as_deref();
        let tree = (self.dist && self.has("c")).then(dist::tree).transpose()?;
        if self.has("c") || self.has("python") {
            json_headers::install()?;
        }
        let venv = self.has("python").then(|| Venv::ready(Needs::Tests)).transpose()?;
        let programs = Program::build_all()?;
        let mut jobs = Vec::new();
        if self.has("rust") && !self.dist {
            jobs.push(rust::doc_job(filter));
        }
        for program in programs.iter().rev().filter(|program| self.includes(program)) {
            jobs.extend(program.jobs(filter)?);
        }
        for job in &mut jobs {
            job.command.envs(tree.iter().map(|tree| ("QUARK_TEST_TREE", tree)));
        }
        if let Some(venv) = venv {
            let wheel = if self.dist { dist_wheel::built()? } else { venv.wheel(Profile::Debug)? };
            step("installation of the wheel", || venv.install_built(&wheel))?;
            // Under valgrind, the programs in C are the slowest kind.
            let at = if self.dist { jobs.len() } else { 0 };
            if self.dist || self.deep {
                jobs.splice(at..at, python::jobs_of_other_versions(&wheel, self.deep, filter)?);
            }
            jobs.splice(at..at, python::jobs(&venv, self.deep || !self.dist, filter)?);
        }
        Ok(jobs)
    }

    fn includes(&self, program: &Program) -> bool {
        let fits = if self.dist { program.uses_the_library() } else { !program.needs_the_tree() };
        fits && self.has(if program.is_of_c() { "c" } else { "rust" })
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
