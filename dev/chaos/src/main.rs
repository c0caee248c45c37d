//! Tests and measures clusters of separate processes. Started by `cargo xtask chaos`, `detect` and `steady`.
//!
//! - `quark-chaos faults …` injects faults into a cluster of silos in Rust, C and Python, and checks every call
//!   against the delivery rules. Given a storage backend, the silos run actors, whose states are checked too, the bank, or jobs.
//! - `quark-chaos restarts …` restarts silos with actors one after another. No call may fail.
//! - `quark-chaos detect …` measures the reaction time of membership.
//! - `quark-chaos steady …` sends messages through PostgreSQL for a long time, and compares the end with the beginning.
//!
//! These commands start other processes: `quark-chaos silo|client …` makes and handles calls,
//! `quark-chaos actors … silo|client …` does so with actors, `quark-chaos bank …` with accounts,
//! `quark-chaos observed …` answers queries, and
//! `quark-chaos hog` keeps a core busy.

mod actors;
mod bank;
mod cluster;
mod detect;
mod faults;
mod late_views;
mod ledger;
mod load;
mod node;
mod observed;
mod orders;
mod plan;
mod process;
mod program;
mod queues;
mod record;
mod redis_connection;
mod replicated;
mod report;
mod restarts;
mod rolling;
mod rules;
mod security;
mod shards;
mod site;
mod steady;
mod workload;

use std::process::ExitCode;
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};

use actors::Storage;
use cluster::Programs;
use site::MembershipKind;
use workload::Workload;

/// Errors are printed and end the program.
type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("no runtime: {error}");
            return ExitCode::FAILURE;
        }
    };
    let result = runtime.block_on(async {
        match words[..] {
            ["silo" | "client", ..] => program::run(&words).await,
            ["actors", ..] => actors::run(&words[1..]).await,
            ["bank", ..] => bank::run(&words[1..]).await,
            [
                "faults",
                c,
                python,
                script,
                folder,
                faults,
                seed,
                membership,
                transport,
                ref workload @ ..,
            ] => {
                let workload = Workload::named(workload)?;
                let config = faults::FaultsConfig {
                    programs: programs(c, python, script, workload.command())?,
                    workload,
                    folder: folder.into(),
                    faults: faults.parse()?,
                    seed: seed.parse()?,
                    memberships: memberships(membership)?,
                    transport: (transport != "plain").then(|| transport.to_owned()),
                };
                until_interrupted(faults::run(&config)).await
            }
            ["restarts", c, python, script, folder, silos, rounds, pause, storage] => {
                let config = restarts::RestartsConfig {
                    programs: programs(c, python, script, Some("actors"))?,
                    folder: folder.into(),
                    silos: silos.parse()?,
                    rounds: rounds.parse()?,
                    longest_pause: Duration::from_millis(pause.parse()?),
                    storages: storage.split('+').map(Storage::named).collect::<Result<_>>()?,
                };
                until_interrupted(restarts::run(&config)).await
            }
            ["steady", minutes, rate] => until_interrupted(steady::run(minutes.parse()?, rate.parse()?)).await,
            ["observed", ..] => observed::run(&words[1..]).await,
            ["hog"] => detect::hog(),
            ["detect", folder, minutes, membership, figure] => {
                let config = detect::DetectConfig {
                    folder: folder.into(),
                    minutes: minutes.parse()?,
                    memberships: memberships(membership)?,
                    trials: detect::Trial::named(figure)?,
                };
                until_interrupted(detect::run(&config)).await
            }
            _ => Err("usage: quark-chaos silo|client … | actors STORAGE ACTORS LONG_TURN TIMEOUT silo|client … | \
                      faults C PYTHON SCRIPT FOLDER COUNT SEED redis|gossip|both|postgres \
                      plain|http2|http3|http2+http3 [sqlite|redis|postgres|pgbouncer|none | bank STORAGE | jobs STORAGE] | \
                      bank STORAGE PADDING silo|client … | \
                      restarts C PYTHON SCRIPT FOLDER SILOS ROUNDS LONGEST_PAUSE_MS none+sqlite | \
                      steady MINUTES RATE | observed silo|client … | hog | \
                      detect FOLDER MINUTES redis|gossip|both FIGURE|all"
                .into()),
        }
    });
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Runs `work` until it ends or a signal arrives. An interrupted run is dropped, which ends its processes and
/// removes its namespaces.
async fn until_interrupted(work: impl Future<Output = Result<()>>) -> Result<()> {
    let mut terminated = signal(SignalKind::terminate())?;
    let tasks = tokio::task::LocalSet::new();
    tokio::select! {
        result = tasks.run_until(work) => result,
        _ = tokio::signal::ctrl_c() => Err("interrupted".into()),
        _ = terminated.recv() => Err("terminated".into()),
    }
}

/// Returns the programs for a run. `command` is the first argument of the Rust program. The C program has no actors.
fn programs(c: &str, python: &str, script: &str, command: Option<&str>) -> Result<Programs> {
    let rust = std::env::current_exe()?.to_str().ok_or("a path that is no UTF-8")?.to_owned();
    Ok(Programs {
        rust: [rust].into_iter().chain(command.map(str::to_owned)).collect(),
        c: vec![c.to_owned()],
        python: vec![python.to_owned(), script.to_owned()],
    })
}

fn memberships(membership: &str) -> Result<Vec<MembershipKind>> {
    match membership {
        "redis" => Ok(vec![MembershipKind::Redis]),
        "gossip" => Ok(vec![MembershipKind::Gossip]),
        "postgres" => Ok(vec![MembershipKind::Postgres]),
        "both" => Ok(vec![MembershipKind::Redis, MembershipKind::Gossip]),
        other => Err(format!("membership is redis, gossip, both or postgres, not {other:?}").into()),
    }
}
