//! `chaos` and `steady`: run silos under faults, or for a long time.
//!
//! The crate `quark-chaos` does the work; this module builds and starts its programs.

use std::path::PathBuf;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use quark_testbed::{Network, PgBouncer};

use crate::args::Args;
use crate::process::{self, Failure, Result, cargo, compile_c, step, target};
use crate::python::{Needs, Profile, Venv};
use crate::{postgres, redis};

/// The Python programs.
const HANDLERS: &str = "dev/chaos/silo.py";
const ACTORS: &str = "dev/chaos/actors.py";
const BANK: &str = "dev/chaos/bank.py";
const ORDERS: &str = "dev/chaos/orders.py";
/// The name that `quark-chaos` has for the storage in PostgreSQL behind PgBouncer.
const PGBOUNCER: &str = "pgbouncer";
/// How long a call may wait during restarts, in addition to waiting for the running turn.
const LONGEST_PAUSE_MS: u64 = 1_000;

pub(crate) fn chaos(mut args: Args) -> Result<()> {
    if args.flag("--restarts") {
        return restarts(args);
    }
    let (script, workload) = match ["--actors", "--bank", "--jobs"].map(|flag| args.flag(flag)) {
        [false, false, false] => (HANDLERS, None),
        [true, false, false] => (ACTORS, None),
        [false, true, false] => (BANK, Some("bank")),
        [false, false, true] => (ORDERS, Some("jobs")),
        _ => return Err(Failure::new("--actors, --bank and --jobs exclude each other")),
    };
    let with_actors = script != HANDLERS;
    let is_pooled = args.flag("--pgbouncer");
    let storage = match args.value("--storage")? {
        None if is_pooled && with_actors => Some(PGBOUNCER.to_owned()),
        Some(given) if is_pooled && with_actors && given == "postgres" => Some(PGBOUNCER.to_owned()),
        _ if is_pooled => {
            return Err(Failure::new(
                "--pgbouncer needs --actors, --bank or --jobs, and no other storage than postgres",
            ));
        }
        Some(_) if !with_actors => {
            return Err(Failure::new("--storage needs --actors, --bank, --jobs or --restarts"));
        }
        given => with_actors.then(|| given.unwrap_or_else(|| "sqlite".to_owned())),
    };
    let faults = args.number("--faults")?.unwrap_or(100);
    let seed = match args.number("--seed")? {
        Some(seed) => seed,
        None => fresh_seed(),
    };
    let is_in_postgres = is_pooled || storage.as_deref() == Some("postgres");
    let usual = if is_in_postgres { "postgres" } else { "both" };
    let membership = args.value("--membership")?.unwrap_or_else(|| usual.to_owned());
    let transport = args.value("--transport")?.unwrap_or_else(|| "plain".to_owned());
    args.finish()?;
    provide_membership(&membership)?;
    match transport.as_str() {
        "database" if membership == "postgres" => {}
        "database" => return Err(Failure::new("--transport database needs postgres as the membership")),
        other => check_transport(other)?,
    }
    match is_in_postgres {
        true => postgres::install()?,
        false => check_storage(storage.as_deref(), workload.map_or("none", |_| "redis-cluster"))?,
    }
    // Fail before the slow build.
    if is_pooled {
        show_pgbouncer()?;
    }
    network()?;
    let built = build()?;
    redis::install()?;
    let mut chaos = built.command("faults", script);
    chaos.arg(target().join("chaos")).args([&faults.to_string(), &seed.to_string(), &membership, &transport]);
    process::run(chaos.args(workload).args(storage))
}

/// Prints the version of PgBouncer, on which the outcome of a run may depend.
fn show_pgbouncer() -> Result<()> {
    let hint = "install the package pgbouncer, or name the program in QUARK_TEST_PGBOUNCER";
    let program =
        PgBouncer::program().ok_or_else(|| Failure::new("--pgbouncer needs PgBouncer").hint(hint))?;
    let version = process::run_quietly(process::command(program).arg("--version"))?;
    println!("{}", String::from_utf8_lossy(&version.stdout).lines().next().unwrap_or_default());
    Ok(())
}

/// Runs rolling restarts of silos with actors, using a temporary Redis.
fn restarts(mut args: Args) -> Result<()> {
    let silos = args.number("--silos")?.unwrap_or(4);
    let rounds = args.number("--rounds")?.unwrap_or(20);
    let storage = args.value("--storage")?;
    args.finish()?;
    check_storage(storage.as_deref(), "none")?;
    let storage = storage.unwrap_or_else(|| "none+sqlite".to_owned());
    let built = build()?;
    let numbers = [silos, rounds, LONGEST_PAUSE_MS].map(|number| number.to_string());
    redis::install()?;
    process::run(built.command("restarts", ACTORS).arg(target().join("restarts")).args(numbers).arg(storage))
}

pub(crate) fn steady(mut args: Args) -> Result<()> {
    let minutes = args.number("--minutes")?.unwrap_or(20);
    let rate = args.number("--rate")?.unwrap_or(100);
    args.finish()?;
    postgres::install()?;
    run_alone(&["steady", &minutes.to_string(), &rate.to_string()])
}

/// Runs a command of `quark-chaos` that needs no programs in other languages.
fn run_alone(words: &[&str]) -> Result<()> {
    let build =
        ["build", "--locked", "--package", "quark-chaos", "--features", &process::tokio_of_the_tests()];
    step("the program", || process::run(&mut cargo(&build)))?;
    process::run(process::command(target().join("debug/quark-chaos")).args(words))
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
        let mut build = cargo(&["build", "--locked", "--package", "quark-ffi", "--package", "quark-chaos"]);
        process::run(build.args(["--features", &process::tokio_of_the_tests()]))
    })?;
    step("C: the C program", || compile_c("dev/chaos/silo.c", &built.c_program, &built.binaries))?;
    built.python.install_wheel(Profile::Debug)?;
    Ok(built)
}

/// Every run can use SQLite and Redis. `third` is its other choice.
fn check_storage(storage: Option<&str>, third: &str) -> Result<()> {
    match storage {
        None | Some("sqlite" | "redis") => Ok(()),
        Some(other) if other == third => Ok(()),
        Some(other) => Err(Failure::new(format!("--storage is sqlite, redis or {third}, not {other:?}"))),
    }
}

/// Checks the option `--membership` of a command that can also use PostgreSQL, and installs that if it is needed.
pub(crate) fn provide_membership(membership: &str) -> Result<()> {
    match membership {
        "postgres" => postgres::install(),
        other => check_membership(other).map_err(|failure| failure.hint("this command also takes postgres")),
    }
}

fn check_membership(membership: &str) -> Result<()> {
    if ["redis", "gossip", "both"].contains(&membership) {
        return Ok(());
    }
    Err(Failure::new(format!("--membership is redis, gossip or both, not {membership:?}")))
}

fn check_transport(transport: &str) -> Result<()> {
    if ["plain", "http2", "http3", "http2+http3"].contains(&transport) {
        return Ok(());
    }
    Err(Failure::new(format!("--transport is plain, http2, http3 or http2+http3, not {transport:?}")))
}

/// Creates a network of namespaces.
pub(crate) fn network() -> Result<Network> {
    Network::new().map_err(|error| Failure::new(error.to_string()))
}

fn fresh_seed() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    now.as_millis() as u64 % 1_000_000
}
