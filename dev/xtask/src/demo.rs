//! `demo`: builds and runs a small cluster of programs in Rust, C and Python on this machine.
//!
//! Needs a Rust toolchain, a Python and a C compiler. The default is the debug profile, which builds faster;
//! dependencies are optimized in it too.

use std::path::{Path, PathBuf};

use crate::args::Args;
use crate::process::{self, Result, cargo, compile_c, step, target};
use crate::python::{Needs, Profile, Venv};

/// The built programs of the demo.
struct DemoPrograms {
    /// The folder with `libquark.so` and the Rust programs.
    binaries: PathBuf,
    /// The silo in C.
    c_silo: PathBuf,
    /// A Python environment with Quark installed.
    python: Venv,
}

pub(crate) fn run(mut args: Args) -> Result<()> {
    let profile = if args.flag("--release") { Profile::Release } else { Profile::Debug };
    let membership = args.value("--membership")?;
    args.finish()?;
    let built = build(profile)?;
    show(&built, membership.as_deref())
}

/// Runs the demo for CI, reusing the binaries built for the tests.
pub(crate) fn check() -> Result<()> {
    crate::test::programs_beside()?;
    let (python, binaries) = (Venv::ready(Needs::Build)?, target().join("debug"));
    python.install_wheel(Profile::Debug)?;
    let c_silo = build_c(&binaries)?;
    step("demo", || show(&DemoPrograms { binaries, c_silo, python }, None))
}

fn build(profile: Profile) -> Result<DemoPrograms> {
    // Steps that need the network or may lack a tool come before compilation.
    let python = Venv::ready(Needs::Build)?;
    let binaries = build_rust(profile)?;
    let c_silo = build_c(&binaries)?;
    python.install_wheel(profile)?;
    Ok(DemoPrograms { binaries, c_silo, python })
}

fn build_rust(profile: Profile) -> Result<PathBuf> {
    step("Rust: the library for C, the Rust silo", || {
        let mut build = cargo(&["build", "--locked", "--package", "quark-ffi", "--package", "quark-demo"]);
        if profile == Profile::Release {
            build.arg("--release");
        }
        process::run(&mut build)
    })?;
    Ok(target().join(if profile == Profile::Release { "release" } else { "debug" }))
}

fn build_c(binaries: &Path) -> Result<PathBuf> {
    let program = binaries.join("demo-silo-c");
    step("C: the C silo", || compile_c("examples/demo/silo.c", &program, binaries))?;
    Ok(program)
}

/// Runs the demo: `quark-demo` starts all other programs.
fn show(built: &DemoPrograms, membership: Option<&str>) -> Result<()> {
    let mut demo = process::command(built.binaries.join("quark-demo"));
    demo.arg("run").arg(&built.c_silo).arg(built.python.python());
    demo.arg(process::root().join("examples/demo/silo.py")).args(membership);
    process::run(&mut demo)
}
