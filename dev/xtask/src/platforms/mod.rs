//! `platform`: builds and tests the wheel for another system, processor or CPython than this machine's.
//!
//! `toolchain` provides Rust for other targets, `cross` builds with it, and `arm_python` runs the result.

mod arm_python;
mod cross;
mod toolchain;

use std::path::Path;

use arm_python::ArmPython;
use cross::Cross;
use toolchain::Toolchain;

use crate::args::Args;
use crate::interpreter::Interpreter;
use crate::process::{self, Failure, Result, cargo, step, target};
use crate::python::{Needs, Profile, Venv};
use crate::test;

const LINUX_ARM64: &str = "aarch64-unknown-linux-gnu";
const MACOS_ARM64: &str = "aarch64-apple-darwin";
/// The targets for which a tag publishes wheels.
pub(crate) const PUBLISHED_TARGETS: [&str; 3] = ["x86_64-unknown-linux-gnu", LINUX_ARM64, MACOS_ARM64];

const PLATFORMS: [&str; 4] = ["linux-arm64", "macos-arm64", "python3.14", "free-threaded"];

/// The Python tests that need nothing but the wheel, pytest and the servers, and cover all native code in the wheel.
const PORTABLE_TESTS: [&str; 24] = [
    "actors/test_actors.py",
    "actors/test_interleaving.py",
    "actors/test_jobs.py",
    "actors/test_keys.py",
    "actors/test_logs_and_maps.py",
    "actors/test_messages.py",
    "actors/test_proxies.py",
    "actors/test_refusals.py",
    "actors/test_storage.py",
    "actors/test_timers.py",
    "actors/test_turns.py",
    "host/test_handlers.py",
    "host/test_lifecycle.py",
    "package/test_description.py",
    "runtime/test_answers_in_parts.py",
    "runtime/test_interpreters.py",
    "silo/test_bad_input.py",
    "silo/test_blocking.py",
    "silo/test_call_many.py",
    "silo/test_payloads.py",
    "silo/test_placement.py",
    "silo/test_postgres.py",
    "silo/test_silo.py",
    "silo/test_tls.py",
];

/// What to do after the build.
struct Tests {
    filter: Option<String>,
    are_run: bool,
}

pub(crate) fn run(mut args: Args) -> Result<()> {
    let profile = args.value("--profile")?;
    let are_run = !args.flag("--no-run");
    let platform = args.word().unwrap_or_default();
    let tests = Tests { filter: args.word(), are_run };
    args.finish()?;
    match (platform.as_str(), profile.as_deref()) {
        ("linux-arm64", profile) => linux_arm64(profile.unwrap_or("dev"), &tests),
        ("macos-arm64", profile) => macos_arm64(profile.unwrap_or("dev"), &tests),
        ("python3.14", None) => newest_python(&tests),
        ("free-threaded", None) => free_threaded(&tests),
        ("python3.14" | "free-threaded", Some(_)) => {
            Err(Failure::new(format!("{platform} has no --profile")))
        }
        _ => Err(Failure::new(format!("unknown platform {platform:?}"))
            .hint(format!("the platforms are {}", PLATFORMS.join(", ")))),
    }
}

/// Type-checks the product, the demo and xtask for macOS, and for Linux on Arm, whose `char` is unsigned.
pub(crate) fn check() -> Result<()> {
    for triple in [MACOS_ARM64, LINUX_ARM64] {
        let mut check = Toolchain::for_target(triple)?.command(cargo(&["check", "--quiet", "--locked"]));
        check.args(["--target", triple, "--features", &crate::python::features_of_the_tests()]);
        check.args(
            ["quark-py", "quark-ffi", "quark-demo", "xtask"].iter().flat_map(|name| ["--package", name]),
        );
        // A check needs no C code, so the build scripts get compilers and an archiver that do nothing.
        check.envs(["CC", "CXX", "AR"].map(|tool| (format!("{tool}_{}", triple.replace('-', "_")), "true")));
        check.env("PYO3_PYTHON", Venv::ready(Needs::Nothing)?.python());
        step(&format!("types for {triple}"), || process::run(&mut check))?;
    }
    Ok(())
}

fn linux_arm64(profile: &str, tests: &Tests) -> Result<()> {
    let python = ArmPython::download()?;
    let wheel = Cross::new(LINUX_ARM64, profile)?.linux_wheel(&python.unwinder())?;
    tests.run("linux-arm64", &python.with_wheel(&wheel)?, Some(&PORTABLE_TESTS), &[])
}

fn macos_arm64(profile: &str, tests: &Tests) -> Result<()> {
    let cross = Cross::new(MACOS_ARM64, profile)?;
    let wheel = cross.macos_wheel()?;
    cross.link_crates()?;
    if !cfg!(all(target_os = "macos", target_arch = "aarch64")) {
        println!("linked, but not tested: that needs a Mac");
        return Ok(());
    }
    let venv = environment("macos", &Interpreter::find()?, Needs::Pytest)?;
    venv.install_built(&wheel)?;
    tests.run("macos-arm64", &venv.python(), Some(&PORTABLE_TESTS), &[])
}

/// Runs all tests with the usual wheel, which serves every CPython that has a GIL.
fn newest_python(tests: &Tests) -> Result<()> {
    let venv = environment("3.14", &Interpreter::newest(false)?, Needs::Tests)?;
    venv.install_built(&Venv::ready(Needs::Build)?.wheel(Profile::Debug)?)?;
    tests.run("python3.14", &venv.python(), None, &[])
}

/// Builds a wheel of its own, as pip does, because these builds do not have the stable ABI.
fn free_threaded(tests: &Tests) -> Result<()> {
    let venv = environment("3.14t", &Interpreter::newest(true)?, Needs::Pytest)?;
    venv.fill(Needs::Build)?;
    let wheel = step("Python wheel", || venv.build_wheel(Profile::Debug, &target().join("wheels-3.14t")))?;
    venv.install_built(&wheel)?;
    // Otherwise each process would warn that the GIL is switched on. test_interpreters.py tests that without the variable.
    tests.run("free-threaded", &venv.python(), Some(&PORTABLE_TESTS), &[("PYTHON_GIL", "1")])
}

fn environment(name: &str, python: &Interpreter, needs: Needs) -> Result<Venv> {
    let venv = Venv::at(target().join("pythons").join(name), python)?;
    venv.fill(needs).map(|()| venv)
}

impl Tests {
    /// Runs these files of tests, or all.
    fn run(
        &self,
        name: &str,
        python: &Path,
        files: Option<&[&str]>,
        variables: &[(&str, &str)],
    ) -> Result<()> {
        // Tests start servers of their own through these programs.
        process::run(&mut cargo(&["build", "--quiet", "--locked", "--package", "quark-testbed"]))?;
        if !self.are_run {
            return Ok(());
        }
        test::with_python(name, python, files, self.filter.as_deref(), variables)
    }
}
