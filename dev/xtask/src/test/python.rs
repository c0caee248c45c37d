//! Makes jobs of the Python tests: a process of pytest for each file, or for each share of the tests that a filter selects.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::NOTHING_MATCHES;
use super::pool::Job;
use crate::files;
use crate::interpreter::Interpreter;
use crate::process::{self, Failure, Result, root, step, target};
use crate::python::{Needs, Venv};
use crate::release_build::Release;

/// Tests of exits, forks and interpreters, which depend on the version of CPython and on how the wheel was linked.
const OF_PROCESSES: [&str; 4] = [
    "runtime/test_exits.py",
    "runtime/test_loop_exits.py",
    "runtime/test_forks.py",
    "runtime/test_interpreters.py",
];

/// Tests that use the C code in the wheel, or follow the manual as a user who has installed it.
const OF_THE_WHEEL: [&str; 6] = [
    "actors/test_storage.py",
    "actors/test_actors.py",
    "package/test_tutorial.py",
    "runtime/test_signals.py",
    "silo/test_silo.py",
    "silo/test_tls.py",
];

/// The tests that update the stores of the release, and run its processes.
const WITH_THE_RELEASE: &str = "actors/test_update.py";

/// The tests that a filter selects are divided among about so many processes for each core.
const SHARES_FOR_EACH_CORE: usize = 4;

/// All files of tests, relative to their folder.
pub(super) fn files() -> Result<Vec<String>> {
    let is_test = |file: &String| file.rsplit('/').next().is_some_and(|name| name.starts_with("test_"));
    Ok(sources()?.into_iter().filter(is_test).collect())
}

/// Returns true if the tests in this file depend on how the wheel was built.
pub(super) fn depends_on_the_build(file: &str) -> bool {
    OF_THE_WHEEL.contains(&file) || OF_PROCESSES.contains(&file)
}

fn folder() -> PathBuf {
    root().join("python-tests")
}

fn sources() -> Result<Vec<String>> {
    let paths = files::below(&folder())?;
    let names = paths.iter().filter_map(|path| path.strip_prefix(folder()).ok()?.to_str());
    Ok(names.filter(|name| name.ends_with(".py")).map(str::to_owned).collect())
}

/// Returns false if `filter` is a word that no Python file of the tests has in its name or its text.
pub(super) fn may_match(filter: &str) -> Result<bool> {
    // pytest ignores the case, and takes several words for an expression.
    let word = filter.to_lowercase();
    for file in sources()? {
        if file.contains(&word) || files::text(&folder().join(file))?.to_lowercase().contains(&word) {
            return Ok(true);
        }
    }
    Ok(filter.contains([' ', '[']))
}

/// Returns true if one of these files, or the `conftest.py` beside it, starts programs in Rust, C or C++.
pub(super) fn start_other_languages(shares: &[Share]) -> Result<bool> {
    let paths = shares.iter().map(|share| folder().join(&share.file));
    for path in paths.flat_map(|path| [path.with_file_name("conftest.py"), path]).filter(|path| path.exists())
    {
        let text = files::text(&path)?;
        if ["compiled(", "protobuf_flags(", "BUILT / \"examples\""].iter().any(|word| text.contains(word)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns a Python with the wheel of the release, if one of these files needs it and the clone has that commit.
pub(super) fn of_the_release(shares: &[Share]) -> Result<Option<PathBuf>> {
    if !shares.iter().any(|share| share.file == WITH_THE_RELEASE) {
        return Ok(None);
    }
    Release::find()?.map(|release| Ok(release.install_debug_wheel()?.python())).transpose()
}

/// Returns the jobs for the oldest and the newest other CPython of this machine, with the tests of processes. With `all`, for every
/// other one, with every test that is not marked `one_python`.
pub(super) fn jobs_of_other_versions(wheel: &Path, all: bool, filter: Option<&str>) -> Result<Vec<Job>> {
    let base = Interpreter::find()?;
    let files = if all { files()? } else { OF_PROCESSES.map(str::to_owned).into() };
    let mut jobs = Vec::new();
    let mut others = Interpreter::all();
    others.retain(|one| !one.free_threaded && one.minor != base.minor);
    let minors = || others.iter().map(|one| one.minor);
    for python in
        others.iter().filter(|one| all || [minors().min(), minors().max()].contains(&Some(one.minor)))
    {
        let venv = Venv::at(target().join(format!("pythons/3.{}", python.minor)), python)?;
        venv.fill(if all { Needs::Tests } else { Needs::Pytest })?;
        venv.install_built(wheel)?;
        let pytest =
            Pytest::new(&format!("python3.{}", python.minor), venv.python(), filter).of_another_python();
        jobs.extend(pytest.jobs(&pytest.shares(&files)?));
    }
    // Repeats look for races, which the first interpreter does.
    if !all && std::env::var_os("QUARK_TEST_ENDS").is_none() {
        jobs.iter_mut().for_each(|job| _ = job.command.env("QUARK_TEST_ENDS", "1"));
    }
    Ok(jobs)
}

/// The tests of one process: of those that are selected in a file, each `count`th, beginning with `first`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Share {
    file: String,
    first: usize,
    count: usize,
}

/// pytest on one interpreter, with the arguments that select tests.
pub(super) struct Pytest {
    /// Begins the names of the jobs.
    name: String,
    python: PathBuf,
    arguments: Vec<String>,
    has_filter: bool,
}

impl Pytest {
    pub(super) fn new(name: &str, python: PathBuf, filter: Option<&str>) -> Self {
        let arguments = filter.into_iter().flat_map(|filter| ["-k", filter]).map(str::to_owned).collect();
        Self { name: name.to_owned(), python, arguments, has_filter: filter.is_some() }
    }

    pub(super) fn with(mut self, arguments: &[&str]) -> Self {
        self.arguments.extend(arguments.iter().map(|argument| (*argument).to_owned()));
        self
    }

    pub(super) fn of_another_python(self) -> Self {
        self.with(&["-m", "not one_python"])
    }

    /// Divides the tests in these files among processes. Without a filter, each file has one.
    pub(super) fn shares(&self, files: &[String]) -> Result<Vec<Share>> {
        if !self.has_filter {
            return Ok(files.iter().map(|file| Share { file: file.clone(), first: 0, count: 1 }).collect());
        }
        let mut collect = self.command(files);
        let output = step("the tests that match", || {
            collect.arg("--collect-only").output().map_err(|error| process::not_started(&collect, &error))
        })?;
        let listed = String::from_utf8_lossy(&output.stdout);
        if !output.status.success() && output.status.code() != Some(NOTHING_MATCHES) {
            let said = String::from_utf8_lossy(&output.stderr);
            return Err(Failure::new(format!("pytest cannot list the tests:\n{listed}{said}")));
        }
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Ok(divided(files, &listed, SHARES_FOR_EACH_CORE * cores))
    }

    pub(super) fn jobs(&self, shares: &[Share]) -> Vec<Job> {
        let job = |Share { file, first, count }: &Share| {
            let mut job =
                Job { name: format!("{} python-tests/{file}", self.name), command: self.command([file]) };
            if *count > 1 {
                let share = format!("{}/{count}", first + 1);
                job.name += &format!(" {share}");
                job.command.args(["--share", &share]);
            }
            job
        };
        shares.iter().map(job).collect()
    }

    fn command<'a>(&self, files: impl IntoIterator<Item = &'a String>) -> Command {
        let mut command = process::command(&self.python);
        command.args(["-m", "pytest", "-q", "-p", "no:cacheprovider"]);
        command.args(files.into_iter().map(|file| format!("python-tests/{file}"))).args(&self.arguments);
        command
    }
}

/// Divides the tests that pytest has `listed` into about `wanted` shares, each of one file.
fn divided(files: &[String], listed: &str, wanted: usize) -> Vec<Share> {
    let is_in = |file: &str, line: &str| line.split_once("::").is_some_and(|(path, _)| path.ends_with(file));
    let tests = files.iter().map(|file| (file, listed.lines().filter(|line| is_in(file, line)).count()));
    let size = tests.clone().map(|(_, tests)| tests).sum::<usize>().div_ceil(wanted).max(1);
    let counts = tests.map(|(file, tests)| (file, tests.div_ceil(size)));
    counts
        .flat_map(|(file, count)| (0..count).map(move |first| Share { file: file.clone(), first, count }))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_files_with_matching_tests_get_a_process_and_those_with_many_get_several() {
        let files = ["a/test_none.py", "a/test_one.py", "b/test_many.py"].map(str::to_owned);
        let listed =
            format!("a/test_one.py::t\n{}\n6/90 tests collected", "b/test_many.py::t[a::b]\n".repeat(5));
        let shares: Vec<_> =
            divided(&files, &listed, 3).into_iter().map(|one| (one.file, one.first, one.count)).collect();
        let [_, one, many] = files;
        assert_eq!(shares, [(one, 0, 1), (many.clone(), 0, 3), (many.clone(), 1, 3), (many, 2, 3)]);
    }

    #[test]
    fn programs_in_other_languages_are_built_only_for_the_tests_that_start_them() {
        let needs =
            |file: &str| start_other_languages(&[Share { file: file.into(), first: 0, count: 1 }]).unwrap();
        assert!(needs("interop/test_behaviour_of_turns.py") && needs("examples/test_media_example.py"));
        assert!(!needs("actors/test_tasks.py"));
    }

    #[test]
    fn each_file_that_depends_on_the_build_exists() {
        let found = files().unwrap().into_iter().filter(|file| depends_on_the_build(file));
        assert_eq!(found.count(), OF_THE_WHEEL.len() + OF_PROCESSES.len());
    }

    #[test]
    fn a_word_that_no_python_test_has_needs_no_wheel() {
        assert!(may_match("TEST_TASKS").unwrap() && may_match("not no_such_word").unwrap());
        assert!(!may_match("no_such_word").unwrap());
    }
}
