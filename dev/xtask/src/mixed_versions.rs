//! `mixed`: runs silos of an earlier commit and of the current source in one cluster, under load.
//!
//! The crate `quark-chaos`, built once for each version, runs the silos.

use crate::args::Args;
use crate::chaos::{check_membership, check_transport};
use crate::earlier_commit::{Earlier, release};
use crate::process::{self, Failure, Result, cargo, step, target};
use crate::redis;

/// Handlers, or actors with this store.
const LOADS: [&str; 4] = ["handlers", "sqlite", "redis", "none"];
/// Actors that also get messages and keyed calls. Only the release is sure to know neither.
const MESSAGE_LOADS: [&str; 2] = ["messages-sqlite", "messages-redis"];

pub(crate) fn run(mut args: Args) -> Result<()> {
    let commit = args.value("--with")?;
    let mut known = LOADS.to_vec();
    if commit.is_none() {
        known.extend(MESSAGE_LOADS);
    }
    let commit = commit.map_or_else(release, Ok)?;
    let seconds = args.number("--seconds")?.unwrap_or(10);
    let membership = args.value("--membership")?.unwrap_or_else(|| "both".to_owned());
    let transport = args.value("--transport")?.unwrap_or_else(|| "plain".to_owned());
    let loads = args.value("--load")?.unwrap_or_else(|| known.join("+"));
    args.finish()?;
    check_membership(&membership)?;
    check_transport(&transport)?;
    if let Some(load) = loads.split('+').find(|load| !known.contains(load)) {
        return Err(Failure::new(format!("--load is one of {}, not {load:?}", known.join(", "))));
    }
    redis::install()?;
    let earlier = Earlier::of(&commit)?;
    let features = process::tokio_of_the_tests();
    let build = ["build", "--locked", "--package", "quark-chaos", "--features", &features];
    earlier.cargo(&build)?;
    step("the current program", || process::run(&mut cargo(&build)))?;
    let mut mixed = process::command(target().join("debug/quark-chaos"));
    mixed.arg("mixed").arg(target().join("mixed")).arg(earlier.build.join("debug/quark-chaos"));
    process::run(mixed.args([seconds.to_string(), membership, transport, loads]))
}
