//! Builds the Rust tests, and makes a job of each. Those of quark-ffi compile and run the C and C++ programs.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::pool::Job;
use super::rust_targets::Target;
use super::tiers::Tier;
use crate::process::{self, Failure, Result, WORKSPACE, cargo, step};

/// A program of tests.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Program {
    /// The folder of its package.
    folder: PathBuf,
    /// The name of its target.
    target: String,
    path: PathBuf,
}

impl Program {
    /// Builds the tests of these targets.
    pub(super) fn build(targets: &[Target]) -> Result<Vec<Self>> {
        let (libraries, others): (Vec<_>, Vec<_>) = targets.iter().partition(|target| target.is_library());
        // The package quark-chaos has no library. It gives the dependencies the features that they have in the workspace.
        let features = process::tokio_of_the_tests();
        let of_libraries = ["--locked", "--lib", "--package", "quark-chaos", "--features", &features];
        let mut programs = Vec::new();
        for (what, targets, scope) in
            [("unit tests", libraries, &of_libraries), ("other tests", others, &WORKSPACE)]
        {
            if targets.is_empty() {
                continue;
            }
            let mut build = cargo(&["test", "--no-run", "--message-format=json-render-diagnostics"]);
            build
                .args(scope)
                .args(targets.iter().flat_map(|target| target.arguments()))
                .stderr(Stdio::inherit());
            step(&format!("Rust: {what}"), || {
                let output = build.output().map_err(|error| process::not_started(&build, &error))?;
                programs.extend(String::from_utf8_lossy(&output.stdout).lines().filter_map(Self::of_message));
                output
                    .status
                    .success()
                    .then_some(())
                    .ok_or_else(|| Failure::new("the tests cannot be built, see above"))
            })?;
        }
        Ok(programs)
    }

    /// Reads a line of cargo's JSON.
    fn of_message(line: &str) -> Option<Self> {
        let after = |name: &str| line.split_once(&format!("\"{name}\":")).map(|(_, rest)| rest);
        let text = |name: &str| after(name)?.strip_prefix('"')?.split('"').next();
        after("profile")?.split('}').next()?.contains("\"test\":true").then_some(())?;
        let folder = Path::new(text("manifest_path")?).parent()?.to_owned();
        Some(Self { folder, target: text("name")?.to_owned(), path: text("executable")?.into() })
    }

    /// Returns a job for each test of the tier whose name contains `filter`.
    pub(super) fn jobs(&self, filter: Option<&str>, tier: Tier) -> Result<Vec<Job>> {
        let listed = process::run_quietly(self.command().args(["--list", "--format", "terse"]).args(filter))?;
        let job = |test: &str| {
            let mut command = self.command();
            command.args(["--exact", test, "--nocapture"]);
            Job { name: format!("{} {} {test}", process::relative(&self.folder), self.target), command }
        };
        let listed = String::from_utf8_lossy(&listed.stdout);
        let tests = listed.lines().filter_map(|line| line.strip_suffix(": test"));
        Ok(tests.filter(|test| tier.has_test(&self.target, test)).map(job).collect())
    }

    fn command(&self) -> Command {
        let mut command = process::command(&self.path);
        command.current_dir(&self.folder);
        if self.target.ends_with("_macros") {
            command.envs(standard_library().map(|folder| ("LD_LIBRARY_PATH", folder)));
        }
        command
    }
}

/// The folder of Rust's standard library, which the tests of a crate of macros load when they start.
fn standard_library() -> Option<String> {
    let output = process::run_quietly(process::command("rustc").args(["--print", "target-libdir"])).ok()?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Builds the library for C, which the tests in C, C++ and Python link their programs with.
pub(super) fn build_library() -> Result<()> {
    let mut build = cargo(&["build", "--locked", "--package", "quark-ffi"]);
    step("Rust: the library for C", || {
        process::run(build.args(["--features", &process::tokio_of_the_tests()]))
    })
}

/// Builds the Rust silos of the Python tests.
pub(super) fn build_examples() -> Result<()> {
    step("Rust: the silos of Python tests", || process::run(cargo(&["build", "--examples"]).args(WORKSPACE)))
}

/// Builds the programs through which Python tests start servers of their own.
pub(super) fn build_servers() -> Result<()> {
    process::run(&mut cargo(&["build", "--quiet", "--locked", "--package", "quark-testbed"]))
}

/// Builds only one program of tests, and runs it with its output.
pub(super) fn run_alone<'a>(name: &str, variables: impl Iterator<Item = (&'a str, &'a str)>) -> Result<()> {
    process::run(cargo(&["test", "--test", name]).args(WORKSPACE).args(["--", "--nocapture"]).envs(variables))
}

/// Returns the job of the examples in comments.
pub(super) fn doc_job(filter: Option<&str>) -> Job {
    let mut command = cargo(&["test", "--doc"]);
    command.args(WORKSPACE).args(filter);
    Job { name: "examples in comments".to_owned(), command }
}

#[cfg(test)]
mod tests {
    use super::Program;

    #[test]
    fn only_programs_of_tests_are_found_in_the_messages_of_cargo() {
        let message = |test| {
            format!(
                r#"{{"manifest_path":"/a/Cargo.toml","target":{{"name":"core","test":true}},"profile":{{"test":{test}}},"executable":"/t/core-1"}}"#
            )
        };
        let expected = Program { folder: "/a".into(), target: "core".into(), path: "/t/core-1".into() };
        assert_eq!(Program::of_message(&message(true)), Some(expected));
        assert_eq!(Program::of_message(&message(false)), None);
    }
}
