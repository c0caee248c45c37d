//! `demo`: builds and runs a bank with silos in Rust, C and Python on this machine.
//!
//! Needs a Rust toolchain, a Python and a C compiler. The default is the debug profile, which builds faster;
//! dependencies are optimized in it too.

use crate::args::Args;
use crate::process::{self, Result, cargo, compile_c, step, target};
use crate::python::{Needs, Profile, Venv};

pub(crate) fn run(mut args: Args) -> Result<()> {
    let release = args.flag("--release");
    let membership = args.value("--membership")?;
    args.finish()?;
    let (profile, folder) = if release { (Profile::Release, "release") } else { (Profile::Debug, "debug") };
    let binaries = target().join(folder);
    // Steps that need the network or may lack a tool come before compilation.
    let builder = Venv::ready(Needs::Build)?;
    step("Rust: the library for C, the Rust silo", || {
        let mut build = cargo(&["build", "--locked", "--package", "quark-ffi", "--package", "quark-demo"]);
        match release {
            true => build.arg("--release"),
            false => build.args(["--features", &process::tokio_of_the_tests()]),
        };
        process::run(&mut build)
    })?;
    let c_silo = binaries.join("demo-silo-c");
    step("C: the C silo", || compile_c("examples/demo/silo.c", &c_silo, &binaries))?;
    let wheel = builder.wheel(profile)?;
    // An environment with nothing but the wheel and what it asks for, as a user has it.
    let python = Venv::fresh(target().join("demo-venv"))?;
    step("installation of the wheel", || python.install_built(&wheel))?;

    // `quark-demo` starts all other programs.
    let mut demo = process::command(binaries.join("quark-demo"));
    demo.arg("run").arg(&c_silo).arg(python.python());
    process::run(demo.arg(process::root().join("examples/demo/silo.py")).args(membership))
}
