//! `bench --calls`: an echo between two processes, through Quark, ZeroMQ and one gRPC stream, and through a generated stub.
//!
//! The programs in C share `dev/bench/calls/harness.c`, and those in Python `dev/bench/python/calls.py`.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use super::case::{Case, Program, Store};
use super::children::{call, serve};
use super::contents::COLUMNS_OF_GOALS;
use super::programs::Build;
use super::results::Figures;
use super::table::Bound::AtLeast;
use super::table::{Cell, Figure, GOALS, Table};
use crate::process::{self, Failure, Result, step};

const SOURCES: &str = "dev/bench/calls";
const SCRIPT: &str = "dev/bench/python/calls.py";
/// The time limit of a measurement, which ends a caller that has lost a reply.
const LIMIT: Duration = Duration::from_secs(30);

/// A row of the table.
#[derive(PartialEq, Eq)]
pub(super) struct Library {
    label: &'static str,
    /// The name of its program in C, or its name for the harness in Python.
    name: &'static str,
    kind: Kind,
}

#[derive(PartialEq, Eq)]
enum Kind {
    QuarkInC {
        in_batches: bool,
    },
    /// `module` is its name for pkg-config, and `package` that in Debian.
    PeerInC {
        source: &'static str,
        module: &'static str,
        package: &'static str,
    },
    QuarkInPython,
    PeerInPython {
        module: &'static str,
        package: &'static str,
    },
}

const QUARK: Library =
    Library { label: "Quark in C", name: "quark", kind: Kind::QuarkInC { in_batches: false } };
const BATCHES: Library = Library {
    label: "Quark in C, with batches",
    name: "quark-batches",
    kind: Kind::QuarkInC { in_batches: true },
};
const ZEROMQ: Library = Library {
    label: "ZeroMQ in C",
    name: "zeromq",
    kind: Kind::PeerInC { source: "zeromq.c", module: "libzmq", package: "libzmq3-dev" },
};
const LIBRARIES: [&Library; 7] = [
    &QUARK,
    &BATCHES,
    &ZEROMQ,
    &Library {
        label: "a gRPC stream in C++",
        name: "grpc",
        kind: Kind::PeerInC { source: "grpc.cpp", module: "grpc++", package: "libgrpc++-dev" },
    },
    &Library { label: "Quark in Python", name: "quark", kind: Kind::QuarkInPython },
    &Library {
        label: "ZeroMQ in Python",
        name: "zeromq",
        kind: Kind::PeerInPython { module: "zmq", package: "pyzmq" },
    },
    &Library {
        label: "a gRPC stream in Python",
        name: "grpc",
        kind: Kind::PeerInPython { module: "grpc", package: "grpcio" },
    },
];

/// The same servicer and stub, on Quark and on gRPC.
const STUBS: [&Library; 2] = [
    &Library { label: "a stub on Quark", name: "stub_on_quark", kind: WITH_PROTOC },
    &Library { label: "a stub on gRPC", name: "stub_on_grpc", kind: WITH_PROTOC },
];
const WITH_PROTOC: Kind = Kind::PeerInPython { module: "grpc_tools", package: "grpcio-tools" };

/// The headings of the rates, each with the callers and the bytes of a payload.
const LOADS: [(&str, u32, u32); 3] =
    [("one at a time", 1, 64), ("256 at a time", 256, 64), ("256 at a time, 1 KiB", 256, 1024)];

fn cases(library: &'static Library) -> [Case; 3] {
    let case = Case::new(Program::Calls(library), "call", Store::None);
    LOADS.map(|(_, callers, bytes)| case.callers(callers).size(bytes))
}

pub(super) fn tables() -> Vec<Table> {
    let rate = |case| Figure::of(case, "rate");
    let headings = LOADS.map(|(heading, ..)| heading);
    let mut table =
        Table::new("calls", headings.into_iter().chain(["processor time for a call", "`notify`"]));
    for library in LIBRARIES {
        let [alone, small, large] = cases(library);
        // One call makes no batch.
        let alone = if *library == BATCHES { Cell::Empty } else { Cell::Value(rate(alone)) };
        let others = [rate(small), rate(large), Figure::of(small, "processor_us")].map(Cell::Value);
        let one_way = Case { work: "notify", ..small.callers(1) };
        let is_quark = matches!(library.kind, Kind::QuarkInC { .. } | Kind::QuarkInPython);
        let one_way = if is_quark { Cell::Value(rate(one_way)) } else { Cell::Empty };
        table.row(library.label, [alone].into_iter().chain(others).chain([one_way]));
    }
    let mut goals = Table::new(GOALS, COLUMNS_OF_GOALS);
    for (load, least) in [1.5, 1.0, 1.0].into_iter().enumerate() {
        let rates = [&QUARK, &ZEROMQ].map(|library| rate(cases(library)[load]));
        goals.goal(&format!("calls in C, {} / ZeroMQ", headings[load]), rates, AtLeast(least));
    }
    vec![table, stubs(&mut goals), goals]
}

/// Returns the table of the stubs, and adds its goals.
fn stubs(goals: &mut Table) -> Table {
    let mut table = Table::new("stubs", ["on Quark", "on gRPC", "Quark / gRPC"]);
    for (label, callers, least) in [("1 caller", 1, 2.0), ("64 callers", 64, 10.0)] {
        let case =
            |library| Case::new(Program::Calls(library), "call", Store::None).callers(callers).size(64);
        let [ours, theirs] = STUBS.map(|library| Figure::of(case(library), "rate"));
        goals.goal(
            &format!("a stub with {label}, Quark / gRPC"),
            [ours.clone(), theirs.clone()],
            AtLeast(least),
        );
        table.row(label, [Cell::Value(ours.clone()), Cell::Value(theirs.clone()), Cell::Ratio(ours, theirs)]);
    }
    table
}

/// The libraries that the cases use, each once.
pub(super) fn libraries_of(cases: &[Case]) -> Vec<&'static Library> {
    let is_used =
        |library: &&'static Library| cases.iter().any(|case| case.program == Program::Calls(library));
    LIBRARIES.into_iter().chain(STUBS).filter(is_used).collect()
}

/// Returns the plan without the peers that are not installed, and a note on each of these.
pub(super) fn without_missing(
    plan: &[Case],
    is_installed: impl Fn(&Library) -> Result<bool>,
) -> Result<(Vec<Case>, Vec<String>)> {
    let (mut left, mut notes) = (plan.to_vec(), Vec::new());
    for library in libraries_of(plan) {
        let packages = match library.kind {
            Kind::PeerInC { package, .. } => format!("Debian's packages {package} and pkg-config"),
            Kind::PeerInPython { package, .. } => format!("the Python package {package}"),
            Kind::QuarkInC { .. } | Kind::QuarkInPython => continue,
        };
        if !is_installed(library)? {
            left.retain(|case| case.program != Program::Calls(library));
            notes.push(format!("not measured: {}, which needs {packages}", library.label));
        }
    }
    if left.is_empty() { Err(Failure::new(notes.join("; "))) } else { Ok((left, notes)) }
}

/// Measures a case once. `program` creates the command of both the server and the callers.
pub(super) fn measure(case: &Case, seconds: f64, program: impl Fn() -> Command) -> Result<Figures> {
    let (mut server, mut callers) = (program(), program());
    server.arg("serve");
    let (server, address) = serve(server)?;
    callers.arg(address).args([server.id(), case.callers, case.size].map(|number| number.to_string()));
    callers.arg(seconds.to_string()).args(Some(case.work).filter(|work| *work == "notify"));
    call(callers, LIMIT)
}

fn pkg_config(arguments: &[&str]) -> Result<String> {
    let output = process::run_quietly(process::command("pkg-config").args(arguments))?;
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Creates a command of the compiler for a file in [`SOURCES`].
fn compiler(source: &str) -> Command {
    let (variable, default, standard) =
        if source.ends_with(".cpp") { ("CXX", "c++", "-std=c++17") } else { ("CC", "cc", "-std=c11") };
    let mut compiler = process::command(std::env::var_os(variable).unwrap_or_else(|| default.into()));
    compiler.args([standard, "-O2", "-Wall", "-Wextra", "-pthread"]).arg(Path::new(SOURCES).join(source));
    compiler
}

impl Library {
    pub(super) fn label(&self) -> &'static str {
        self.label
    }

    pub(super) fn is_in_python(&self) -> bool {
        matches!(self.kind, Kind::QuarkInPython | Kind::PeerInPython { .. })
    }

    pub(super) fn links_quark(&self) -> bool {
        matches!(self.kind, Kind::QuarkInC { .. })
    }

    pub(super) fn python_package(&self) -> Option<&'static str> {
        let Kind::PeerInPython { package, .. } = self.kind else { return None };
        Some(package)
    }

    /// The name and version of a peer in C; `None` for other libraries, and if it is not installed.
    pub(super) fn version_in_c(&self) -> Option<String> {
        let Kind::PeerInC { module, .. } = self.kind else { return None };
        Some(format!("{module} {}", pkg_config(&["--modversion", module]).ok()?))
    }

    pub(super) fn is_installed(&self, build: &Build) -> Result<bool> {
        match self.kind {
            Kind::PeerInC { .. } => Ok(self.version_in_c().is_some()),
            Kind::PeerInPython { module, .. } => build.has_package(module),
            Kind::QuarkInC { .. } | Kind::QuarkInPython => Ok(true),
        }
    }

    /// Compiles its program, if that is in C, into the folder of Quark's library.
    pub(super) fn compile(&self, binaries: &Path) -> Result<()> {
        let (source, flags) = match self.kind {
            Kind::QuarkInC { in_batches } => {
                let folder = binaries.display();
                let batches = format!("-DBATCHES={}", u8::from(in_batches));
                let paths = ["-Iinclude".to_owned(), format!("-L{folder}"), format!("-Wl,-rpath,{folder}")];
                ("quark.c", [&paths[..], &[batches, "-lquark".to_owned()]].concat())
            }
            Kind::PeerInC { source, module, .. } => {
                let flags = pkg_config(&["--cflags", "--libs", module])?;
                (source, flags.split_whitespace().map(str::to_owned).collect())
            }
            Kind::QuarkInPython | Kind::PeerInPython { .. } => return Ok(()),
        };
        std::fs::create_dir_all(binaries)
            .map_err(|error| Failure::new(format!("{}: {error}", binaries.display())))?;
        let harness = binaries.join("calls-harness.o");
        step(self.label, || {
            process::run(compiler("harness.c").args(["-c", "-o"]).arg(&harness))?;
            process::run(compiler(source).arg(&harness).args(flags).arg("-o").arg(self.program(binaries)))
        })
    }

    fn program(&self, binaries: &Path) -> PathBuf {
        binaries.join(format!("calls-{}", self.name))
    }

    pub(super) fn command(&self, binaries: &Path, python: Option<&Path>) -> Command {
        if !self.is_in_python() {
            return process::command(self.program(binaries));
        }
        let mut command = process::command(python.expect("found for the cases"));
        command.args([SCRIPT, self.name]);
        command
    }
}

#[cfg(test)]
mod tests {
    use super::super::selection::Selection;
    use super::*;

    fn plan(only: Option<&str>) -> Vec<Case> {
        Selection::new(only.map(str::to_owned)).plan(&tables()).unwrap()
    }

    #[test]
    fn calls_need_no_store_and_all_have_the_same_rounds() {
        assert!(plan(None).iter().all(|case| case.store == Store::None && case.rounds() == 5));
    }

    #[test]
    fn a_missing_peer_is_left_out_and_named_with_its_package() {
        let has_no_zeromq = |library: &Library| Ok(*library != ZEROMQ);
        let (left, notes) = without_missing(&plan(Some("goals+ZeroMQ")), has_no_zeromq).unwrap();
        assert!(left.into_iter().eq(cases(&QUARK)));
        assert_eq!(
            notes,
            ["not measured: ZeroMQ in C, which needs Debian's packages libzmq3-dev and pkg-config"]
        );
    }

    #[test]
    fn a_run_of_only_missing_peers_fails() {
        let failure = without_missing(&plan(Some("zeromq in python")), |_| Ok(false)).err().unwrap();
        assert!(failure.to_string().contains("the Python package pyzmq"), "{failure}");
    }
}
