//! Builds the programs in `dev/bench`, and runs them.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use super::calls::{self, Library};
use super::case::{Case, Program};
use super::children::{call, serve};
use super::results::Figures;
use super::stores::{Fresh, Stores};
use crate::process::{self, Failure, Result, cargo, root, step, target};
use crate::python::{Lto, Needs, Profile, Venv};
use crate::release_build::Release;
use crate::{dist, json_headers};

/// The time limit of a measurement, which may have to fill a store first.
const LIMIT: Duration = Duration::from_secs(240);
const SCRIPT: &str = "dev/bench/python/bench.py";
const IN_CPP: &str = "quark-bench-cpp";

/// How the programs are built.
pub(super) struct Build {
    profile: Profile,
    /// The folder of the profile.
    name: &'static str,
    /// An interpreter that has Quark and the peers installed, instead of the project's own.
    python: Option<String>,
}

impl Build {
    pub(super) fn new(profile: Option<&str>, python: Option<String>) -> Result<Self> {
        let (profile, name) = match profile {
            None | Some("dist") => (Profile::Portable(Lto::Fat), "dist"),
            Some("release") => (Profile::Release, "release"),
            Some("debug") => (Profile::Debug, "debug"),
            Some(other) => {
                return Err(Failure::new(format!("--profile is dist, release or debug, not {other:?}")));
            }
        };
        Ok(Self { profile, name, python })
    }

    pub(super) fn is_published(&self) -> bool {
        self.profile == Profile::Portable(Lto::Fat)
    }

    fn binaries(&self) -> PathBuf {
        target().join(self.name)
    }

    pub(super) fn python(&self) -> Result<PathBuf> {
        if let Some(given) = &self.python {
            return Ok(given.into());
        }
        let venv = Venv::ready(Needs::Bench)?;
        match self.is_published() {
            true => venv.install_built(&Venv::of_publication()?.wheel(self.profile)?)?,
            false => venv.install_wheel(self.profile)?,
        }
        Ok(venv.python())
    }

    pub(super) fn has_package(&self, name: &str) -> Result<bool> {
        let python = match &self.python {
            Some(given) => given.into(),
            None => Venv::ready(Needs::Bench)?.python(),
        };
        Ok(process::run_quietly(process::command(python).args(["-c", &format!("import {name}")])).is_ok())
    }

    /// Builds only the library for C. After `dist`, nothing is left to compile for the published profile.
    fn library(&self) -> Result<()> {
        let mut build = cargo(&["build", "--locked", "-pquark-ffi", "--lib"]);
        step(&format!("the library for C, in the profile {}", self.name), || match self.profile {
            Profile::Portable(lto) => dist::build(&Venv::of_publication()?, lto).map(drop),
            Profile::Release => process::run(build.arg("--release")),
            Profile::Debug => process::run(build.args(["--features", &process::tokio_of_the_tests()])),
        })
    }

    /// Builds the programs of `--features` that are wanted, and returns their folder.
    pub(super) fn programs_of_features(&self, in_rust: bool, in_cpp: bool) -> Result<PathBuf> {
        if in_rust || in_cpp {
            self.cargo("features", in_cpp)?;
        }
        if in_cpp {
            json_headers::install()?;
            compile_cpp(&root(), "features.cpp", &self.binaries().join("features-cpp"))?;
        }
        Ok(self.binaries())
    }

    /// Builds a program in Rust, and the library for C if that is wanted.
    fn cargo(&self, program: &str, with_library: bool) -> Result<()> {
        let mut build = cargo(&["build", "--locked", "-pquark-bench", "--bin", program]);
        match self.profile {
            Profile::Debug => build.args(["--features", &process::tokio_of_the_tests()]),
            _ => build.args(["--profile", self.name]),
        };
        if self.is_published() {
            // As `dist` does, whose compiled dependencies then serve here too.
            Venv::of_publication()?.for_publication(&mut build)?;
        }
        if with_library {
            build.args(["-pquark-ffi", "--lib"]);
        }
        step(&format!("Rust, in the profile {}", self.name), || process::run(&mut build))
    }
}

fn is_used(program: Program, cases: &[Case]) -> bool {
    cases.iter().any(|case| case.program == program)
}

fn need_python(cases: &[Case]) -> bool {
    cases.iter().any(|case| match case.program {
        Program::Python | Program::Peer(_) => true,
        Program::Calls(library) => library.is_in_python(),
        Program::Rust | Program::Cpp => false,
    })
}

/// Compiles a benchmark of a source tree. The program is in the folder of its library.
fn compile_cpp(tree: &Path, source: &str, program: &Path) -> Result<()> {
    let (source, library) = (tree.join("dev/bench/cpp").join(source), program.with_file_name(""));
    let mut compile = process::command(std::env::var_os("CXX").unwrap_or_else(|| "c++".into()));
    compile.args(["-std=c++17", "-O2", "-Wall", "-Wextra", "-I"]).arg(tree.join("include")).arg(source);
    compile.arg("-o").arg(program).arg("-L").arg(&library).args(["-lquark", "-pthread"]);
    step("C++", || process::run(compile.arg(format!("-Wl,-rpath,{}", library.display()))))
}

pub(super) struct Programs {
    binaries: PathBuf,
    profile: &'static str,
    python: Option<PathBuf>,
    /// The benchmark in Python.
    script: PathBuf,
    /// The Python packages that the cases use.
    packages: Vec<&'static str>,
    /// The libraries whose calls are measured.
    libraries: Vec<&'static Library>,
}

impl Programs {
    pub(super) fn build(build: &Build, cases: &[Case]) -> Result<Self> {
        let uses = |program| is_used(program, cases);
        let binaries = build.binaries();
        if uses(Program::Rust) || uses(Program::Cpp) {
            build.cargo("quark-bench", uses(Program::Cpp))?;
        }
        if uses(Program::Cpp) {
            compile_cpp(&root(), "quark.cpp", &binaries.join(IN_CPP))?;
        }
        let libraries = calls::libraries_of(cases);
        if libraries.iter().any(|library| library.links_quark()) {
            build.library()?;
        }
        for library in &libraries {
            library.compile(&binaries)?;
        }
        let python = need_python(cases).then(|| build.python()).transpose()?;
        let of_peers = [
            ("sql", "asyncpg"),
            ("pgqueuer", "pgqueuer"),
            ("awa", "awa-pg"),
            ("oban", "oban"),
            ("dbos", "dbos"),
            ("temporal", "temporalio"),
            ("procrastinate", "procrastinate"),
            ("celery", "celery"),
        ];
        let used =
            of_peers.into_iter().filter(|(peer, _)| uses(Program::Peer(peer))).map(|(_, package)| package);
        let of_calls = libraries.iter().filter_map(|library| library.python_package());
        let mut packages: Vec<_> = used.chain(of_calls).chain(["uvloop"]).collect();
        packages.dedup();
        Ok(Self { binaries, profile: build.name, python, script: SCRIPT.into(), packages, libraries })
    }

    /// Builds the programs of the released commit, in the published profile.
    pub(super) fn build_released(release: &Release, cases: &[Case]) -> Result<Self> {
        let (uses, binaries) = (|program| is_used(program, cases), release.build.join("dist"));
        if uses(Program::Rust) || uses(Program::Cpp) {
            let targets = ["-pquark-bench", "-pquark-ffi", "--bin=quark-bench", "--lib"];
            release.cargo(&[&["build", "--locked", "--profile=dist"], &targets[..]].concat())?;
        }
        if uses(Program::Cpp) {
            // The build script of that commit puts this link where older versions of cargo had the library.
            let _ = std::os::unix::fs::symlink("libquark.so", binaries.join("libquark.so.0"));
            compile_cpp(&release.tree, "quark.cpp", &binaries.join(IN_CPP))?;
        }
        let venv = need_python(cases).then(|| release.install_wheel()).transpose()?;
        let (python, script) = (venv.map(|venv| venv.python()), release.tree.join(SCRIPT));
        Ok(Self { binaries, profile: "dist", python, script, packages: Vec::new(), libraries: Vec::new() })
    }

    /// Runs the same benchmark in Python as `other`.
    pub(super) fn with_script_of(self, other: &Self) -> Self {
        Self { script: other.script.clone(), ..self }
    }

    /// Names the profile and the versions of the peers in C, of Python and of its packages.
    pub(super) fn describe(&self) -> Result<String> {
        const VERSIONS: &str = "import platform, sys; from importlib.metadata import version; \
            print('Python ' + platform.python_version(), *(f'{name} {version(name)}' for name in sys.argv[1:]), sep=', ')";
        let mut parts = vec![format!("the build profile `{}`", self.profile)];
        parts.extend(self.libraries.iter().filter_map(|library| library.version_in_c()));
        let profile = parts.join(", ");
        let Some(python) = &self.python else { return Ok(profile) };
        let output =
            process::run_quietly(process::command(python).args(["-c", VERSIONS]).args(&self.packages))?;
        Ok(format!("{profile}; {}", String::from_utf8_lossy(&output.stdout).trim()))
    }

    /// Measures a case once, with new processes and an empty store.
    pub(super) fn measure(&self, case: &Case, seconds: f64, stores: &Stores) -> Result<Figures> {
        if let Program::Calls(library) = case.program {
            return calls::measure(case, seconds, || library.command(&self.binaries, self.python.as_deref()));
        }
        let count = if case.fills_a_store() { 2 } else { 1 };
        let fresh = (0..count).map(|_| stores.fresh(case.store)).collect::<Result<Vec<_>>>()?;
        let store = fresh.iter().map(Fresh::url).collect::<Vec<_>>().join(" ");
        let silo = case.is_apart.then(|| serve(self.command(case.program, ["serve", &store]))).transpose()?;
        let url = silo.as_ref().map_or(&store, |(_, url)| url);
        let mut command = self.command(case.program, [case.work, url]);
        command.args(["--callers", &case.callers.to_string(), "--size", &case.size.to_string()]);
        command.args(["--seconds", &seconds.to_string()]);
        call(command, LIMIT)
    }

    fn command(&self, program: Program, arguments: [&str; 2]) -> Command {
        let python = || {
            let mut python = process::command(self.python.as_ref().expect("found for the cases"));
            python.arg(&self.script);
            python
        };
        let mut command = match program {
            Program::Rust => process::command(self.binaries.join("quark-bench")),
            Program::Cpp => process::command(self.binaries.join(IN_CPP)),
            Program::Python | Program::Peer(_) => python(),
            Program::Calls(_) => unreachable!("calls have their own arguments"),
        };
        command.args(arguments);
        if let Program::Peer(peer) = program {
            command.args(["--peer", peer]);
        }
        command
    }
}
