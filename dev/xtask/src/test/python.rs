//! Makes jobs of the Python tests: a process of pytest for each file.

use std::path::{Path, PathBuf};

use super::pool::Job;
use crate::interpreter::Interpreter;
use crate::process::{self, Result, root, target};
use crate::python::{Needs, Venv};

/// Tests of exits, forks and interpreters, which depend on the version of CPython and on how the wheel was linked.
const OF_PROCESSES: [&str; 4] = [
    "runtime/test_exits.py",
    "runtime/test_loop_exits.py",
    "runtime/test_forks.py",
    "runtime/test_interpreters.py",
];

/// Tests that use the C code in the wheel, or the package as a whole.
const OF_THE_WHEEL: [&str; 6] = [
    "actors/test_storage.py",
    "actors/test_actors.py",
    "runtime/test_signals.py",
    "silo/test_silo.py",
    "silo/test_tls.py",
    "package/test_tutorial.py",
];

/// Returns the jobs of the tests that match `filter`, with the wheel in `venv`. Without `all`, only of those that depend
/// on how the wheel was built.
pub(super) fn jobs(venv: &Venv, all: bool, filter: Option<&str>) -> Result<Vec<Job>> {
    let few = || OF_THE_WHEEL.into_iter().chain(OF_PROCESSES).map(str::to_owned).collect();
    let files: Vec<String> = if all { files(filter)? } else { few() };
    Ok(files.iter().map(|file| job(&venv.python(), "python", file, filter)).collect())
}

/// Returns the jobs for the oldest and the newest other CPython of this machine, with the tests of processes. With `all`, for every
/// other one, with every test that is not marked `one_python`.
pub(super) fn jobs_of_other_versions(wheel: &Path, all: bool, filter: Option<&str>) -> Result<Vec<Job>> {
    let base = Interpreter::find()?;
    let files = if all { files(filter)? } else { OF_PROCESSES.map(str::to_owned).into() };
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
        for file in &files {
            let mut job = job(&venv.python(), &format!("python3.{}", python.minor), file, filter);
            job.command.args(["-m", "not one_python"]);
            jobs.push(job);
        }
    }
    Ok(jobs)
}

/// The files of tests. With a filter it is `python-tests` as a whole, because few tests match and each process takes a second.
pub(super) fn files(filter: Option<&str>) -> Result<Vec<String>> {
    if filter.is_some() {
        return Ok(vec![String::new()]);
    }
    let folder = root().join("python-tests");
    let is_test = |path: &&PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        name.starts_with("test_") && name.ends_with(".py")
    };
    let paths = crate::files::below(&folder)?;
    let tests = paths.iter().filter(is_test).filter_map(|path| path.strip_prefix(&folder).ok());
    Ok(tests.map(|path| path.display().to_string()).collect())
}

pub(super) fn job(program: &Path, python: &str, file: &str, filter: Option<&str>) -> Job {
    let mut command = process::command(program);
    command.args(["-m", "pytest", "-q", "-p", "no:cacheprovider"]).arg(format!("python-tests/{file}"));
    command.args(filter.into_iter().flat_map(|filter| ["-k", filter]));
    Job { name: format!("{python} python-tests/{file}"), command }
}
