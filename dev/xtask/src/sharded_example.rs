//! `sharded`: runs the example of counters that move between silos, with a Redis.

use crate::args::Args;
use crate::process::{self, Result};
use crate::python::{Needs, Profile, Venv};
use crate::redis;

pub(crate) fn run(args: Args) -> Result<()> {
    let words = args.rest();
    let venv = Venv::ready(Needs::Tests)?;
    if words.first().is_some_and(|word| word == "--inner") {
        return show(&venv, &words[1..]);
    }
    venv.install_wheel(Profile::Debug)?;
    let inner: Vec<&str> =
        ["sharded", "--inner"].into_iter().chain(words.iter().map(String::as_str)).collect();
    redis::run_self_beside(&venv, &inner)
}

fn show(venv: &Venv, words: &[String]) -> Result<()> {
    let mut show = process::command(venv.python());
    show.arg(process::root().join("examples/sharded/show.py"));
    // Set by `redis_for_tests.py`.
    show.arg(std::env::var_os("QUARK_TEST_REDIS").unwrap_or_default()).args(words);
    process::run(&mut show)
}
