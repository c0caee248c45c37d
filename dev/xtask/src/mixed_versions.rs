//! `mixed`: runs silos of an earlier commit and of the current source in one cluster, under load.
//!
//! The crate `quark-chaos`, built once for each version, runs the silos. With jobs they are Python programs instead.

use std::path::PathBuf;

use crate::args::Args;
use crate::chaos::{ORDERS, check_transport, provide_membership};
use crate::earlier_commit::{Earlier, release};
use crate::process::{self, Failure, Result, cargo, root, step, target};
use crate::python::{Needs, Profile, Venv};
use crate::{postgres, redis};

/// Handlers, or actors with this store.
const LOADS: [&str; 4] = ["handlers", "sqlite", "redis", "none"];
/// Actors in PostgreSQL, and actors that also get messages and keyed calls. Commits before version 0.1.1 may know neither.
const LATER_LOADS: [&str; 4] = ["messages-sqlite", "messages-redis", "postgres", "messages-postgres"];
/// Jobs with steps and waits, which go on in each version that knows steps.
const JOB_LOADS: [&str; 3] = ["jobs-sqlite", "jobs-redis", "jobs-postgres"];

pub(crate) fn run(mut args: Args) -> Result<()> {
    let commit = args.value("--with")?;
    let known = [&LOADS[..], &LATER_LOADS, &JOB_LOADS].concat();
    let usual = if commit.is_some() { &LOADS[..] } else { &known };
    let earlier = Earlier::of(&commit.map_or_else(release, Ok)?)?;
    let needs_stop = earlier.keeps_jobs_in_queues();
    // Only the callers of jobs outlast a stop of all silos.
    let can_run =
        |load: &&str| !needs_stop || ["handlers", "none"].contains(load) || JOB_LOADS.contains(load);
    let usual = usual.iter().copied().filter(can_run).collect::<Vec<_>>().join("+");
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
    if let Some(load) = loads.split('+').find(|load| !can_run(load)) {
        return Err(Failure::new(format!(
            "--load {load}: silos of that commit cannot share a store with today's"
        ))
        .hint("the loads jobs-… update such a store with a stop"));
    }
    if loads.contains("postgres") {
        postgres::install()?;
    }
    redis::install()?;
    let in_python = if loads.contains("jobs") { python_programs(&earlier)? } else { Vec::new() };
    let (in_postgres, others): (Vec<_>, Vec<_>) =
        loads.split('+').partition(|load| load.ends_with("postgres"));
    let features = process::tokio_of_the_tests();
    let build = ["build", "--locked", "--package", "quark-chaos", "--features", &features];
    earlier.cargo(&build)?;
    step("the current program", || process::run(&mut cargo(&build)))?;
    // Who stores in PostgreSQL usually has the membership there too.
    for (loads, usual) in [(in_postgres, "postgres"), (others, "both")] {
        if !loads.is_empty() {
            let mut mixed = process::command(target().join("debug/quark-chaos"));
            mixed.env("QUARK_CHAOS_MIXED", "1");
            mixed.arg("mixed").arg(target().join("mixed")).arg(earlier.build.join("debug/quark-chaos"));
            let membership = membership.as_deref().unwrap_or(usual);
            mixed.arg(if needs_stop { "stop" } else { "roll" });
            process::run(mixed.args([&seconds, membership, &transport, &loads.join("+")]).args(&in_python))?;
        }
    }
    Ok(())
}

/// Returns the interpreters with the earlier wheel and with today's, and the program of jobs that runs on both.
fn python_programs(earlier: &Earlier) -> Result<Vec<PathBuf>> {
    let (earlier, current) = (earlier.install_debug_wheel()?, Venv::ready(Needs::Tests)?);
    current.install_wheel(Profile::Debug)?;
    Ok(vec![earlier.python(), current.python(), root().join(ORDERS)])
}
