//! Decides which tests run, and builds only what those need.

use std::path::PathBuf;

use super::pool::Job;
use super::python::{self, Pytest};
use super::rust::{self, Program};
use super::rust_targets::Target;
use crate::args::Args;
use crate::process::{Failure, Result, step};
use crate::python::{Lto, Needs, Profile, Venv};
use crate::{dist, dist_wheel, json_headers};

/// The variables of `--deep`.
const DEEP: [(&str, &str); 4] = [
    ("QUARK_TEST_DEEP", "1"),
    ("QUARK_TEST_ENDS", "500"),
    ("QUARK_TEST_CLIENTS", "50000"),
    ("QUARK_SIM_SEEDS", "0..1000"),
];

/// The variables of `--quick`.
const QUICK: [(&str, &str); 1] = [("QUARK_SIM_SEEDS", "0..6")];

/// The Rust targets of `--quick`: the rules, and the simulation of everything.
const QUICK_TARGETS: [&str; 3] = ["quark_core", "quark_actors", "simulation"];
/// The tests among them that `--quick` leaves out, by a part of their names: those with servers, and most seeds.
const NOT_QUICK: [&str; 3] = ["store_contract_tests", "with_rare_situations", "a_seed_reproduces"];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Depth {
    Quick,
    Usual,
    Deep,
}

impl Depth {
    pub(super) fn of(args: &mut Args) -> Result<Self> {
        match (args.flag("--quick"), args.flag("--deep")) {
            (true, true) => Err(Failure::new("--quick and --deep exclude each other")),
            (true, false) => Ok(Self::Quick),
            (false, true) => Ok(Self::Deep),
            (false, false) => Ok(Self::Usual),
        }
    }

    /// The variables that tell the tests of it, without those that the caller has set.
    pub(super) fn variables(self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let all: &[_] = match self {
            Self::Quick => &QUICK,
            Self::Usual => &[],
            Self::Deep => &DEEP,
        };
        all.iter().copied().filter(|(name, _)| std::env::var_os(name).is_none())
    }
}

/// The tests to run.
pub(super) struct Selection {
    /// `rust`, `c` or `python`; `None` for all.
    part: Option<String>,
    filter: Option<String>,
    /// Tests the artifacts in `dist/` instead of the debug build.
    dist: bool,
    depth: Depth,
}

impl Selection {
    pub(super) fn of(args: &mut Args, depth: Depth) -> Result<Self> {
        let (dist, part) = (args.flag("--dist"), args.one_of(&["rust", "c", "python"]));
        match (depth, dist, part.as_deref()) {
            (Depth::Quick, true, _) => Err(Failure::new("--quick and --dist exclude each other")),
            (Depth::Quick, _, Some("c")) => Err(Failure::new("--quick has no tests of c")),
            _ => Ok(Self { part, filter: args.word(), dist, depth }),
        }
    }

    /// The name of the run, and of its files.
    pub(super) fn name(&self) -> &'static str {
        match self.depth {
            Depth::Quick => "quick-test",
            _ if self.dist => "dist-test",
            _ => "test",
        }
    }

    pub(super) fn installs_sources(&self) -> bool {
        self.dist && self.depth == Depth::Deep && self.has("python") && self.filter.is_none()
    }

    fn has(&self, part: &str) -> bool {
        self.part.as_deref().is_none_or(|only| only == part)
    }

    /// Builds what the tests need, and returns their jobs, the slow kinds first.
    pub(super) fn jobs(&self) -> Result<Vec<Job>> {
        let (of_rust, of_python) = (self.rust_jobs()?, self.python_jobs()?);
        // Under valgrind, the programs in C are the slowest kind.
        let parts = if self.dist { [of_rust, of_python] } else { [of_python, of_rust] };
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
        if self.has("rust") && !self.dist && self.depth != Depth::Quick && may_name_examples {
            jobs.push(rust::doc_job(filter));
        }
        let left_out: &[&str] = if self.depth == Depth::Quick { &NOT_QUICK } else { &[] };
        for program in Program::build(&targets)?.iter().rev() {
            jobs.extend(program.jobs(filter, left_out)?);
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
        let fits = match self.depth {
            Depth::Quick => QUICK_TARGETS.contains(&target.name()),
            _ if self.dist => target.uses_the_library(),
            _ => !target.needs_the_tree(),
        };
        fits && self.has(if target.is_of_c() { "c" } else { "rust" })
    }

    fn python_jobs(&self) -> Result<Vec<Job>> {
        let (filter, is_deep) = (self.filter.as_deref(), self.depth == Depth::Deep);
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
        let files = match self.depth {
            Depth::Quick => python::quick_files()?,
            Depth::Usual if self.dist => {
                python::files_of_the_wheel(dist_wheel::is_that_of_the_tests(&venv, &wheel)?)
            }
            _ => python::files()?,
        };
        let pytest = Pytest::new("python", venv.python(), filter);
        let pytest = if self.depth == Depth::Quick { pytest.with(&["--quick"]) } else { pytest };
        let shares = pytest.shares(&files)?;
        rust::build_servers()?;
        if python::start_other_languages(&shares)? {
            json_headers::install()?;
            rust::build_library()?;
            rust::build_examples()?;
        }
        let mut jobs = pytest.jobs(&shares);
        if self.dist || is_deep {
            jobs.extend(python::jobs_of_other_versions(&wheel, is_deep, filter)?);
        }
        Ok(jobs)
    }

    /// All tests together save more time with an optimized wheel than its build takes, and `dist --no-lto` needs the same build.
    /// A debug wheel is built much sooner, and checks for overflows.
    fn wheel(&self, venv: &Venv) -> Result<PathBuf> {
        if self.dist {
            dist_wheel::built()
        } else if self.depth == Depth::Usual && self.filter.is_none() && cfg!(target_os = "linux") {
            Venv::of_publication()?.wheel(Profile::Portable(Lto::Off))
        } else {
            venv.wheel(Profile::Debug)
        }
    }
}
