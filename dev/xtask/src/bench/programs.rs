//! Builds the server and client programs that a run needs, and reports the missing ones.

use std::path::{Path, PathBuf};
use std::process::Command;

use quark_testbed::{Network, Place, Redis};

use super::subjects_and_loads::{Driver, Subject};
use crate::earlier_commit::Earlier;
use crate::process::{self, Failure, Result, cargo, step, target};
use crate::python::{Needs, Profile, Venv};
use crate::redis;

/// A driver in C or C++.
struct Program {
    driver: Driver,
    source: &'static str,
    libraries: &'static [&'static str],
    /// The Debian package of its library, if that is external. Without the library, the driver is left out.
    debian: Option<&'static str>,
}

const PROGRAMS: [Program; 6] = [
    Program { driver: Driver::C, source: "dev/bench/c/quark.c", libraries: &["-lquark"], debian: None },
    Program { driver: Driver::Cpp, source: "dev/bench/cpp/quark.cpp", libraries: &["-lquark"], debian: None },
    Program { driver: Driver::CTcp, source: "dev/bench/c/tcp.c", libraries: &[], debian: None },
    Program {
        driver: Driver::CZeroMq,
        source: "dev/bench/c/zeromq.c",
        libraries: &["-lzmq"],
        debian: Some("libzmq3-dev"),
    },
    Program {
        driver: Driver::CppGrpc,
        source: "dev/bench/cpp/grpc.cpp",
        libraries: &["-lgrpc++", "-lgrpc", "-lgpr", "-labsl_synchronization"],
        debian: Some("libgrpc++-dev"),
    },
    Program {
        driver: Driver::CppCaf,
        source: "dev/bench/cpp/caf.cpp",
        libraries: &["-lcaf_io", "-lcaf_core"],
        debian: Some("libcaf-dev"),
    },
];

pub(super) struct Drivers {
    /// The source tree of the drivers and of the header.
    sources: PathBuf,
    binaries: PathBuf,
    /// The network namespace of the programs.
    inside: Option<Place>,
    python: Option<PathBuf>,
    /// A network namespace for drivers that listen on all interfaces.
    isolated: Option<Network>,
    /// A Redis for the stores of actors.
    redis: Option<Redis>,
    /// Measurements that cannot run on this machine: the driver, a prefix of its SUBJECT argument, and the
    /// reason.
    missing: Vec<(Driver, &'static str, String)>,
}

impl Drivers {
    fn new(sources: PathBuf, build: &Path) -> Self {
        Self {
            sources,
            binaries: build.join("dist"),
            inside: None,
            python: None,
            isolated: None,
            redis: None,
            missing: Vec::new(),
        }
    }

    /// Builds the programs of an earlier commit for these subjects, all of which must measure Quark.
    pub(super) fn of_earlier(earlier: &Earlier, subjects: &[&Subject]) -> Result<Self> {
        let wanted = |driver| subjects.iter().any(|subject| subject.uses(driver));
        let mut drivers = Self::new(earlier.tree.clone(), &earlier.build);
        earlier.cargo(BUILD_RUST)?;
        for program in PROGRAMS.iter().filter(|program| wanted(program.driver)) {
            drivers.build_program(program)?;
        }
        if wanted(Driver::Python) {
            drivers.python = Some(earlier.install_wheel()?.python());
        }
        drivers.start_redis();
        Ok(drivers)
    }

    /// Builds the programs of these subjects.
    ///
    /// They run in `place` if it is given, otherwise in the host's network.
    pub(super) fn ready(subjects: &[&Subject], place: Option<Place>) -> Result<Self> {
        let wanted = |driver| subjects.iter().any(|subject| subject.uses(driver));
        let mut drivers = Self::new(process::root(), &target());
        drivers.inside = place;
        build_rust()?;
        drivers.make_certificates()?;
        for program in PROGRAMS.iter().filter(|program| wanted(program.driver)) {
            drivers.build_program(program)?;
        }
        if wanted(Driver::Ractor) {
            drivers.build_workspace(Driver::Ractor, "ractor_cluster", "ractor");
        }
        if wanted(Driver::Kameo) {
            drivers.build_workspace(Driver::Kameo, "kameo", "kameo");
        }
        if wanted(Driver::Python) || wanted(Driver::IsolatedPython) {
            drivers.python_ready()?;
        }
        if wanted(Driver::IsolatedPython) {
            drivers.isolate();
        }
        let words = subjects.iter().flat_map(|subject| subject.serve.into_iter().chain([subject.call]));
        if words.into_iter().any(|(_, word)| word.contains("redis")) {
            drivers.start_redis();
        }
        for (_, word, why) in &drivers.missing {
            println!("   left out, {word}: {why}");
        }
        Ok(drivers)
    }

    /// Returns the reason if a subject cannot be measured here.
    pub(super) fn skip_reason(&self, subject: &Subject) -> Option<&str> {
        let lacking = |(driver, word): (Driver, &str)| {
            let found =
                self.missing.iter().find(|(one, begin, _)| *one == driver && word.starts_with(begin))?;
            Some(found.2.as_str())
        };
        lacking(subject.call).or_else(|| lacking(subject.serve?))
    }

    /// Creates the command that starts a driver, pinned to `core` if that is given.
    pub(super) fn command(&self, driver: Driver, core: Option<&str>) -> Command {
        let python = self.python.as_deref().map(Path::as_os_str);
        let isolated = self.isolated.as_ref().filter(|_| driver == Driver::IsolatedPython);
        let inside = isolated.map(Network::hub).or_else(|| self.inside.clone());
        let words = match driver {
            Driver::Rust => vec![self.binaries.join("quark-bench").into_os_string()],
            Driver::C
            | Driver::CTcp
            | Driver::CZeroMq
            | Driver::CppGrpc
            | Driver::CppCaf
            | Driver::Cpp
            | Driver::Ractor
            | Driver::Kameo => vec![self.program(driver).into_os_string()],
            Driver::Python | Driver::IsolatedPython => vec![
                python.unwrap_or("python3".as_ref()).to_owned(),
                self.source("dev/bench/python/echo.py").into_os_string(),
            ],
        };
        let pinned = core.map(|core| ["taskset".into(), "--cpu-list".into(), core.into()]);
        let mut all = pinned.into_iter().flatten().chain(words);
        let program = all.next().unwrap_or_default();
        let mut command = inside.map_or_else(|| process::command(&program), |place| place.command(&program));
        command.args(all).env("QUARK_BENCH_CERTIFICATES", certificates());
        command.env("QUARK_BENCH_SQLITE", target().join("bench/actors.db"));
        command.envs(self.redis.iter().map(|redis| ("QUARK_BENCH_REDIS", redis.url())));
        command
    }

    /// Creates a new certificate authority for the drivers that use TLS.
    fn make_certificates(&self) -> Result<()> {
        // Fails if the folder does not exist yet.
        let _ = std::fs::remove_dir_all(certificates());
        let mut make = process::command(self.binaries.join("quark-bench"));
        process::run(make.arg("certificates").arg(certificates()))
    }

    /// The path of a source file. Up to version 0.1.0, the benchmarks were outside of `dev`.
    fn source(&self, path: &str) -> PathBuf {
        let outside = path.replace("dev/bench/python", "python-tests/bench").replace("dev/", "");
        self.sources.join(if self.sources.join("dev").exists() { path } else { &outside })
    }

    fn program(&self, driver: Driver) -> PathBuf {
        self.binaries.join(format!("bench-{driver:?}").to_lowercase())
    }

    fn build_program(&mut self, program: &Program) -> Result<()> {
        let (variable, compiler, standard) = match program.source.ends_with(".cpp") {
            true => ("CXX", "c++", "-std=c++17"),
            false => ("CC", "cc", "-std=c11"),
        };
        let mut compile = process::command(std::env::var_os(variable).unwrap_or_else(|| compiler.into()));
        compile
            .args([standard, "-O2", "-Wall", "-Wextra", "-Iinclude"])
            .arg(self.source(program.source))
            .arg("-o");
        compile.arg(self.program(program.driver)).arg("-L").arg(&self.binaries);
        compile.args(program.libraries).arg("-pthread").current_dir(&self.sources);
        compile.arg(format!("-Wl,-rpath,{}", self.binaries.display()));
        match (step(program.source, || process::run_quietly(&mut compile)), program.debian) {
            (Ok(_), _) => Ok(()),
            (Err(failure), Some(debian)) => {
                self.cannot_build(
                    program.driver,
                    &failure,
                    &format!(" (Debian has its library as {debian})"),
                );
                Ok(())
            }
            (Err(failure), None) => Err(failure),
        }
    }

    /// Builds the driver in dev/bench/`folder`, a separate workspace with its own dependencies.
    fn build_workspace(&mut self, driver: Driver, library: &str, folder: &str) {
        let built_in = target().join(format!("bench-{folder}"));
        let manifest = format!("dev/bench/{folder}/Cargo.toml");
        let mut build = cargo(&["build", "--quiet", "--locked", "--release", "--manifest-path", &manifest]);
        build.env("CARGO_TARGET_DIR", &built_in);
        let built = step(library, || {
            process::run(&mut build)?;
            std::fs::copy(built_in.join(format!("release/bench-{folder}")), self.program(driver))
                .map_err(|error| Failure::new(format!("{}: {error}", built_in.display())))
        });
        if let Err(failure) = built {
            self.cannot_build(driver, &failure, "");
        }
    }

    /// Records that a driver could not be built. The run continues without it.
    fn cannot_build(&mut self, driver: Driver, failure: &Failure, hint: &str) {
        eprintln!("{failure}");
        self.missing.push((driver, "", format!("it could not be built{hint}")));
    }

    fn start_redis(&mut self) {
        let started = step("Redis", redis::start);
        match started {
            Ok(started) => self.redis = Some(started),
            Err(failure) => {
                eprintln!("{failure}");
                for word in ["redis", "actors-redis"] {
                    self.missing.push((Driver::Rust, word, "no Redis could be started".to_owned()));
                }
            }
        }
    }

    fn isolate(&mut self) {
        match crate::chaos::network() {
            Ok(network) => self.isolated = Some(network),
            Err(failure) => {
                eprintln!("{failure}");
                let why =
                    "it listens on all interfaces, and no network namespace could be created".to_owned();
                self.missing.push((Driver::IsolatedPython, "", why));
            }
        }
    }

    fn python_ready(&mut self) -> Result<()> {
        // The libraries for comparison come from the package index. If they cannot be installed, the run continues
        // without them.
        let venv = Venv::ready(Needs::Bench).or_else(|failure| {
            eprintln!("{failure}");
            Venv::ready(Needs::Tests)
        })?;
        venv.install_wheel(Profile::Dist)?;
        let (here, isolated) = (Driver::Python, Driver::IsolatedPython);
        for (driver, word, module) in [
            (here, "grpc", "grpc"),
            (here, "zeromq", "zmq"),
            (here, "xoscar", "xoscar"),
            (isolated, "ray", "ray"),
        ] {
            let mut import = process::command(venv.python());
            if process::run_quietly(import.args(["-c", &format!("import {module}")])).is_err() {
                let why = format!("the Python environment has no {module}");
                self.missing.push((driver, word, why));
            }
        }
        self.python = Some(venv.python());
        Ok(())
    }
}

/// The folder of the certificates.
fn certificates() -> PathBuf {
    target().join("bench/certificates")
}

/// The arguments of cargo that build the Rust drivers, and the library for the C drivers.
const BUILD_RUST: &[&str] =
    &["build", "--locked", "--profile=dist", "-pquark-bench", "-pquark-ffi", "--bin=quark-bench", "--lib"];

pub(super) fn build_rust() -> Result<()> {
    step("Rust and C, in the published profile", || process::run(&mut cargo(BUILD_RUST)))
}
