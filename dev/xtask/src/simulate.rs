//! `simulate`: runs simulated clusters with many seeds: silos and their calls, membership with its Redis, and
//! actors with their moves, stores and reminders.

use crate::args::Args;
use crate::process::{self, Result, cargo};

/// The package and the cargo target of each simulation, and its test.
const SIMULATIONS: [(&str, &[&str], &str); 6] = [
    ("quark-core", &["--test", "core"], "the_delivery_rules_hold_in_every_seed"),
    ("quark-core", &["--lib"], "no_seed_evicts_a_live_silo_or_keeps_a_dead_one"),
    ("quark-actors", &["--test", "simulation"], "the_promises_hold_in_every_seed"),
    ("quark-actors", &["--test", "actors"], "nobody_notices_a_move"),
    ("quark-actors", &["--test", "actors"], "no_answered_entry_is_lost_and_none_is_stored_twice"),
    ("quark-actors", &["--test", "actors"], "a_reminder_rings_as_it_was_set_last"),
];

pub(crate) fn run(mut args: Args) -> Result<()> {
    let seeds = args.number("--seeds")?.unwrap_or(10_000);
    let from = args.number("--from")?.unwrap_or(0);
    args.finish()?;
    for (package, part, test) in SIMULATIONS {
        // With optimization, a seed takes only milliseconds.
        let mut tests = cargo(&["test", "--locked", "--release", "--package", package]);
        tests.args(part).env("QUARK_SIM_SEEDS", format!("{from}..{}", from + seeds));
        process::run_test(&mut tests, test, |_| {})?;
    }
    Ok(())
}
