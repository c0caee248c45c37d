//! `chaos` and `soak`: run a cluster of programs in Rust, C and Python under faults, or for a long time.
//!
//! The crate `quark-chaos` does the work; this module builds and starts its programs.

use std::path::PathBuf;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use crate::args::Args;
use crate::process::{self, Failure, Result, cargo, compile_c, step, target};
use crate::python::{Needs, Profile, Venv};
use crate::redis;

/// The Python programs.
const HANDLERS: &str = "dev/chaos/silo.py";
const ACTORS: &str = "dev/chaos/actors.py";
/// How long a call may wait during restarts, in addition to waiting for the running turn.
const LONGEST_PAUSE_MS: u64 = 1_000;

pub(crate) fn chaos(mut args: Args) -> Result<()> {
    if args.flag("--restarts") {
        return restarts(args);
    }
    let with_actors = args.flag("--actors");
    let storage = match args.value("--storage")? {
        Some(_) if !with_actors => return Err(Failure::new("--storage needs --actors or --restarts")),
        given => with_actors.then(|| given.unwrap_or_else(|| "sqlite".to_owned())),
    };
    let faults = args.number("--faults")?.unwrap_or(100);
    let seed = match args.number("--seed")? {
        Some(seed) => seed,
        None => fresh_seed(),
    };
    let membership = args.value("--membership")?.unwrap_or_else(|| "both".to_owned());
    let transport = args.value("--transport")?.unwrap_or_else(|| "plain".to_owned());
    args.finish()?;
    check_membership(&membership)?;
    check_transport(&transport)?;
    check_storage(storage.as_deref())?;
    // Fail before the slow build.
    require_namespaces()?;
    let built = build()?;
    let server = redis::find_server(&built.python)?;
    let mut chaos = built.command("faults", if with_actors { ACTORS } else { HANDLERS });
    chaos.arg(server).arg(target().join("chaos")).args([
        &faults.to_string(),
        &seed.to_string(),
        &membership,
        &transport,
    ]);
    process::run(chaos.args(storage))
}

/// Runs rolling restarts of silos with actors, using a temporary Redis.
fn restarts(mut args: Args) -> Result<()> {
    if args.flag("--inner") {
        let url = std::env::var_os("QUARK_TEST_REDIS")
            .ok_or_else(|| Failure::new("QUARK_TEST_REDIS is not set"))?;
        let mut restarts = ChaosPrograms::ready()?.command("restarts", ACTORS);
        return process::run(restarts.arg(url).arg(target().join("restarts")).args(args.rest()));
    }
    let silos = args.number("--silos")?.unwrap_or(4);
    let rounds = args.number("--rounds")?.unwrap_or(20);
    let storage = args.value("--storage")?;
    args.finish()?;
    check_storage(storage.as_deref())?;
    let storage = storage.unwrap_or_else(|| "none+sqlite".to_owned());
    let built = build()?;
    let numbers = [silos, rounds, LONGEST_PAUSE_MS].map(|number| number.to_string());
    let words = ["chaos", "--restarts", "--inner", &numbers[0], &numbers[1], &numbers[2], &storage];
    redis::run_self_beside(&built.python, &words)
}

pub(crate) fn soak(mut args: Args) -> Result<()> {
    let minutes = args.number("--minutes")?.unwrap_or(10);
    args.finish()?;
    process::run(build()?.command("soak", HANDLERS).arg(minutes.to_string()))
}

/// The built programs of a run.
struct ChaosPrograms {
    binaries: PathBuf,
    c_program: PathBuf,
    python: Venv,
}

impl ChaosPrograms {
    fn ready() -> Result<Self> {
        let binaries = target().join("debug");
        // Python actors need msgspec, which is among the test dependencies.
        Ok(Self { c_program: binaries.join("chaos-silo-c"), binaries, python: Venv::ready(Needs::Tests)? })
    }

    /// Creates a command of `quark-chaos` whose Python programs run this script.
    fn command(&self, what: &str, script: &str) -> Command {
        let mut command = process::command(self.binaries.join("quark-chaos"));
        command.arg(what).arg(&self.c_program).arg(self.python.python());
        command.arg(process::root().join(script));
        command
    }
}

fn build() -> Result<ChaosPrograms> {
    let built = ChaosPrograms::ready()?;
    step("Rust: the library for C, the Rust program", || {
        process::run(&mut cargo(&["build", "--locked", "--package", "quark-ffi", "--package", "quark-chaos"]))
    })?;
    step("C: the C program", || compile_c("dev/chaos/silo.c", &built.c_program, &built.binaries))?;
    built.python.install_wheel(Profile::Debug)?;
    Ok(built)
}

fn check_storage(storage: Option<&str>) -> Result<()> {
    match storage {
        None | Some("sqlite" | "redis" | "none") => Ok(()),
        Some(other) => Err(Failure::new(format!("--storage is sqlite, redis or none, not {other:?}"))),
    }
}

pub(crate) fn check_membership(membership: &str) -> Result<()> {
    if ["redis", "gossip", "both"].contains(&membership) {
        return Ok(());
    }
    Err(Failure::new(format!("--membership is redis, gossip or both, not {membership:?}")))
}

pub(crate) fn check_transport(transport: &str) -> Result<()> {
    if ["plain", "http2", "http3", "http2+http3"].contains(&transport) {
        return Ok(());
    }
    Err(Failure::new(format!("--transport is plain, http2, http3 or http2+http3, not {transport:?}")))
}

/// Fails unless the tools that set up network namespaces can be run.
pub(crate) fn require_namespaces() -> Result<()> {
    let hint = "run it as root on Linux, with iproute2 and iptables installed";
    let tools: [&[&str]; 4] =
        [&["ip", "netns", "list"], &["bridge", "link"], &["tc", "qdisc", "show"], &["iptables", "-L", "-n"]];
    for words in tools {
        process::run_quietly(process::command(words[0]).args(&words[1..]))
            .map_err(|failure| failure.hint(hint))?;
    }
    Ok(())
}

fn fresh_seed() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    now.as_millis() as u64 % 1_000_000
}
