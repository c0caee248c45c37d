//! `mixed`: runs silos of an earlier commit and of the current source in one cluster, under load.
//!
//! The crate `quark-chaos`, built once for each version, runs the silos.

use crate::args::Args;
use crate::chaos::{check_membership, check_transport};
use crate::earlier_commit::{Earlier, release};
use crate::process::{self, Failure, Result, cargo, step, target};
use crate::python::{Needs, Venv};
use crate::redis;

pub(crate) fn run(mut args: Args) -> Result<()> {
    if args.flag("--inner") {
        return beside_redis(&args.rest());
    }
    let commit = args.value("--with")?.map_or_else(release, Ok)?;
    let seconds = args.number("--seconds")?.unwrap_or(60);
    let membership = args.value("--membership")?.unwrap_or_else(|| "both".to_owned());
    let transport = args.value("--transport")?.unwrap_or_else(|| "plain".to_owned());
    args.finish()?;
    check_membership(&membership)?;
    check_transport(&transport)?;
    let earlier = Earlier::of(&commit)?;
    earlier.cargo(&["build", "--locked", "--package", "quark-chaos"])?;
    step("the current program", || {
        process::run(&mut cargo(&["build", "--locked", "--package", "quark-chaos"]))
    })?;
    let program = earlier.build.join("debug/quark-chaos").display().to_string();
    let words = ["mixed", "--inner", &program, &seconds.to_string(), &membership, &transport];
    redis::run_self_beside(&Venv::ready(Needs::Nothing)?, &words)
}

fn beside_redis(words: &[String]) -> Result<()> {
    let url =
        std::env::var_os("QUARK_TEST_REDIS").ok_or_else(|| Failure::new("QUARK_TEST_REDIS is not set"))?;
    let mut course = process::command(target().join("debug/quark-chaos"));
    process::run(course.arg("mixed").arg(url).arg(target().join("mixed")).args(words))
}
