//! Decides which tests run, and builds only what those need.

use std::path::PathBuf;

use super::pool::Job;
use super::python::{self, Pytest};
use super::rust::{self, Program};
use super::rust_targets::Target;
use super::tiers::Tier;
use crate::args::Args;
use crate::process::{Failure, Result, step};
use crate::python::{Lto, Needs, Profile, Venv};
use crate::{dist, dist_wheel, json_headers};

/// The tests to run.
pub(super) struct Selection {
    /// `rust`, `c` or `python`; `None` for all.
    part: Option<String>,
    filter: Option<String>,
    /// Tests the artifacts in `dist/` instead of the debug build.
    dist: bool,
    tier: Tier,
}

impl Selection {
    pub(super) fn of(args: &mut Args, tier: Tier) -> Result<Self> {
        let (dist, part, filter) = (args.flag("--dist"), args.one_of(&["rust", "c", "python"]), args.word());
        let tier = match (tier, dist, part.as_deref()) {
            (Tier::Quick | Tier::Rest | Tier::All, true, _) => {
                return Err(Failure::new("--dist excludes --quick, --rest and --all"));
            }
            (Tier::Quick, _, Some("c")) => return Err(Failure::new("--quick has no tests of c")),
            // A filter searches all tests, and `--dist` has a selection of its own.
            (Tier::Short, ..) if dist || filter.is_some() => Tier::All,
            _ => tier,
        };
        Ok(Self { part, filter, dist, tier })
    }

    /// The name of the run, and of its files.
    pub(super) fn name(&self) -> &'static str {
        match self.tier {
            _ if self.dist => "dist-test",
            Tier::Quick => "quick-test",
            Tier::Short => "test",
            Tier::Rest => "rest-test",
            Tier::All | Tier::Deep => "all-test",
        }
    }

    pub(super) fn is_short(&self) -> bool {
        self.tier == Tier::Short
    }

    pub(super) fn installs_sources(&self) -> bool {
        self.dist && self.tier == Tier::Deep && self.has("python") && self.filter.is_none()
    }

    fn has(&self, part: &str) -> bool {
        self.part.as_deref().is_none_or(|only| only == part)
    }

    /// Builds what the tests need, and returns their jobs, the slow kinds first.
    pub(super) fn jobs(&self) -> Result<Vec<Job>> {
        let (of_rust, of_python) = (self.rust_jobs()?, self.python_jobs()?);
        // Programs in C and C++ are the slowest kind under valgrind, and beside the few Python files of the short run.
        let parts = if self.dist || self.is_short() { [of_rust, of_python] } else { [of_python, of_rust] };
        Ok(parts.into_iter().flatten().collect())
    }

    fn rust_jobs(&self) -> Result<Vec<Job>> {
        let filter = self.filter.as_deref();
        let mut targets = Vec::new();
        for target in Target::all()?.into_iter().filter(|target| self.includes(target)) {
            if filter.map_or(Ok(true), |filter| target.may_match(filter))? {
                targets.push(target);
            }
        }
        let uses_the_library = targets.iter().any(Target::uses_the_library);
        let tree = (self.dist && uses_the_library).then(dist::tree).transpose()?;
        if uses_the_library {
            json_headers::install()?;
        }
        let mut jobs = Vec::new();
        // The examples in comments are named after their files.
        let may_name_examples = filter.is_none_or(|filter| filter.contains(".rs"));
        if self.has("rust") && !self.dist && self.tier.has_examples_in_comments() && may_name_examples {
            jobs.push(rust::doc_job(filter));
        }
        for program in Program::build(&targets)?.iter().rev() {
            jobs.extend(program.jobs(filter, self.tier)?);
        }
        if uses_the_library && !self.dist {
            rust::build_library()?;
        }
        for job in &mut jobs {
            job.command.envs(tree.iter().map(|tree| ("QUARK_TEST_TREE", tree)));
        }
        Ok(jobs)
    }

    fn includes(&self, target: &Target) -> bool {
        let fits = if self.dist { target.uses_the_library() } else { !target.needs_the_tree() };
        fits && self.tier.needs_program(target.name())
            && self.has(if target.is_of_c() { "c" } else { "rust" })
    }

    fn python_jobs(&self) -> Result<Vec<Job>> {
        let (filter, is_deep) = (self.filter.as_deref(), self.tier == Tier::Deep);
        // Whoever names the part may filter by the ids of parameters, which need not stand in the sources.
        let is_wanted = match (&self.part, filter) {
            (None, Some(filter)) => python::may_match(filter)?,
            _ => self.has("python"),
        };
        if !is_wanted {
            return Ok(Vec::new());
        }
        let venv = Venv::ready(Needs::Tests)?;
        let wheel = self.wheel(&venv)?;
        step("installation of the wheel", || venv.install_built(&wheel))?;
        let pytest = Pytest::new("python", venv.python(), filter);
        let pytest = if self.tier == Tier::Quick { pytest.with(&["--quick"]) } else { pytest };
        let shares = pytest.shares(&self.python_files()?)?;
        let mut jobs = pytest.jobs(&shares);
        rust::build_servers()?;
        if python::start_other_languages(&shares)? {
            json_headers::install()?;
            rust::build_library()?;
            rust::build_examples()?;
            if self.optimizes() && cfg!(target_os = "linux") {
                let build = || dist::build(&Venv::of_publication()?, Lto::Off);
                let library = step("Rust: the optimized library for C", build)?;
                jobs.iter_mut().for_each(|job| _ = job.command.env("QUARK_TEST_LIBRARY", &library));
            }
        }
        if self.dist || is_deep {
            jobs.extend(python::jobs_of_other_versions(&wheel, is_deep, filter)?);
        }
        if let Some(released) = python::of_the_release(&shares)? {
            jobs.iter_mut().for_each(|job| _ = job.command.env("QUARK_TEST_RELEASED_PYTHON", &released));
        }
        Ok(jobs)
    }

    fn python_files(&self) -> Result<Vec<String>> {
        let mut files = python::files()?;
        files.retain(|file| match self.tier {
            Tier::All if self.dist => python::depends_on_the_build(file),
            tier => tier.has_file(file),
        });
        Ok(files)
    }

    /// A long run saves more time with an optimized wheel and library than their build takes, and `dist --no-lto` needs the same build.
    /// The debug builds are those of the demo, and check for overflows.
    fn optimizes(&self) -> bool {
        matches!(self.tier, Tier::Rest | Tier::All) && self.filter.is_none()
    }

    fn wheel(&self, venv: &Venv) -> Result<PathBuf> {
        if self.dist {
            dist_wheel::built()
        } else if self.optimizes() && cfg!(target_os = "linux") {
            Venv::of_publication()?.wheel(Profile::Portable(Lto::Off))
        } else {
            venv.wheel(Profile::Debug)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The arguments of the runs in `.ci/run`.
    const RUNS_OF_CI: [&str; 3] = ["", "--rest", "--dist"];

    fn selection(line: &str) -> Result<Selection> {
        let mut args = Args::of_line(line);
        let tier = Tier::of(&mut args)?;
        Selection::of(&mut args, tier)
    }

    #[test]
    fn the_runs_of_ci_have_each_python_file_once() {
        let files = |line| selection(line).unwrap().python_files().unwrap();
        let (mut of_ci, mut all) = (RUNS_OF_CI.map(files).concat(), python::files().unwrap());
        assert_eq!(files("--all"), all);
        of_ci.sort();
        all.sort();
        assert_eq!(of_ci, all);
    }

    #[test]
    fn ci_makes_these_runs_and_adds_up_their_summaries() {
        let script = crate::files::text(&crate::process::root().join(".ci/run")).unwrap();
        let runs = script.lines().filter_map(|line| line.strip_prefix("step cargo xtask test"));
        assert_eq!(runs.map(str::trim).collect::<Vec<_>>(), RUNS_OF_CI);
        let names = RUNS_OF_CI.map(|line| selection(line).unwrap().name());
        assert!(script.contains(&format!("{{{}}}-summary.txt", names.join(","))), "{names:?}");
    }

    #[test]
    fn a_filter_searches_all_tests_unless_a_flag_names_a_tier() {
        let tiers = ["", "python", "a_word", "python a_word", "--quick a_word"]
            .map(|line| selection(line).unwrap().tier);
        assert_eq!(tiers, [Tier::Short, Tier::Short, Tier::All, Tier::All, Tier::Quick]);
    }

    #[test]
    fn only_long_runs_build_an_optimized_wheel() {
        let optimizes = |line| selection(line).unwrap().optimizes();
        assert_eq!(["--all", "--rest", "--all python"].map(optimizes), [true; 3]);
        assert_eq!(["", "python", "--quick", "a_word", "--deep"].map(optimizes), [false; 5]);
    }

    #[test]
    fn flags_that_exclude_each_other_are_refused() {
        let error = |line| selection(line).err().unwrap().to_string();
        assert_eq!(error("--all --quick"), "error: --quick and --all exclude each other");
        assert_eq!(error("--dist --rest"), "error: --dist excludes --quick, --rest and --all");
        assert!(selection("--dist --deep").is_ok());
    }
}
