//! `mixed`: runs silos of an earlier commit and of the current source in one cluster, under load.
//!
//! The crate `quark-chaos`, built once for each version, runs the silos. With jobs they are Python programs instead.

use quark_testbed::{Postgres, Redis};

use crate::args::Args;
use crate::chaos::{check_transport, provide_membership};
use crate::earlier_commit::{Earlier, release};
use crate::process::{self, Failure, Result, cargo, step, target};
use crate::python::{Needs, Profile, Venv};
use crate::{postgres, redis};

/// Handlers, or actors with this store.
const LOADS: [&str; 4] = ["handlers", "sqlite", "redis", "none"];
/// Actors in PostgreSQL, and actors that also get messages and keyed calls. Commits before version 0.1.1 may know neither.
const LATER_LOADS: [&str; 4] = ["messages-sqlite", "messages-redis", "postgres", "messages-postgres"];
/// Jobs with steps and waits, which go on in each version that knows steps.
const JOB_LOADS: [&str; 3] = ["jobs-sqlite", "jobs-redis", "jobs-postgres"];
const JOBS: &str = "dev/chaos/mixed_jobs.py";

pub(crate) fn run(mut args: Args) -> Result<()> {
    let commit = args.value("--with")?;
    let known = [&LOADS[..], &LATER_LOADS, &JOB_LOADS].concat();
    let usual = if commit.is_some() { LOADS.join("+") } else { known.join("+") };
    let commit = commit.map_or_else(release, Ok)?;
    let seconds = args.number("--seconds")?.unwrap_or(10).to_string();
    let membership = args.value("--membership")?;
    let transport = args.value("--transport")?.unwrap_or_else(|| "plain".to_owned());
    let loads = args.value("--load")?.unwrap_or(usual);
    args.finish()?;
    membership.as_deref().map(provide_membership).transpose()?;
    check_transport(&transport)?;
    if let Some(load) = loads.split('+').find(|load| !known.contains(load)) {
        return Err(Failure::new(format!("--load is one of {}, not {load:?}", known.join(", "))));
    }
    if loads.contains("postgres") {
        postgres::install()?;
    }
    redis::install()?;
    let earlier = Earlier::of(&commit)?;
    let (jobs, loads): (Vec<_>, Vec<_>) = loads.split('+').partition(|load| JOB_LOADS.contains(load));
    if !jobs.is_empty() {
        run_jobs(&earlier, &jobs)?;
    }
    if loads.is_empty() {
        return Ok(());
    }
    let (in_postgres, others): (Vec<_>, Vec<_>) =
        loads.into_iter().partition(|load| load.ends_with("postgres"));
    let features = process::tokio_of_the_tests();
    let build = ["build", "--locked", "--package", "quark-chaos", "--features", &features];
    earlier.cargo(&build)?;
    step("the current program", || process::run(&mut cargo(&build)))?;
    // Who stores in PostgreSQL usually has the membership there too.
    for (loads, usual) in [(in_postgres, "postgres"), (others, "both")] {
        if !loads.is_empty() {
            let mut mixed = process::command(target().join("debug/quark-chaos"));
            mixed.arg("mixed").arg(target().join("mixed")).arg(earlier.build.join("debug/quark-chaos"));
            let membership = membership.as_deref().unwrap_or(usual);
            process::run(mixed.args([&seconds, membership, &transport, &loads.join("+")]))?;
        }
    }
    Ok(())
}

/// The earlier `quark-chaos` has no such jobs, but one Python program can run on both wheels.
fn run_jobs(earlier: &Earlier, loads: &[&str]) -> Result<()> {
    let (earlier, current) = (earlier.install_debug_wheel()?, Venv::ready(Needs::Build)?);
    current.install_wheel(Profile::Debug)?;
    let failed = |error: std::io::Error| Failure::new(error.to_string());
    for load in loads {
        let folder = target().join("mixed").join(load);
        let redis = Redis::start(&[]).map_err(failed)?;
        let postgres = load.ends_with("postgres").then(|| Postgres::start("")).transpose().map_err(failed)?;
        let server = postgres.as_ref().map_or_else(|| redis.url(), Postgres::url);
        let file = load.ends_with("sqlite").then(|| format!("sqlite:{}/states.db", folder.display()));
        let mut script = process::command(current.python());
        script
            .arg(JOBS)
            .arg(earlier.python())
            .arg(&folder)
            .arg(&server)
            .arg(file.as_ref().unwrap_or(&server));
        step(load, || process::run(&mut script))?;
    }
    Ok(())
}
