//! Runs each seed in a process of its own, which makes it reproducible.
//!
//! The order of hash maps, of `select!` and of the receivers of a `watch` comes from the system's random numbers, and in tokio
//! also from a count of all runtimes so far. So each run needs a new process, in which the system's numbers are fixed.

use std::collections::BTreeMap;
use std::ops::Range;
use std::process::Command;
use std::sync::Mutex;

use crate::run::Outcome;

/// The variable that tells a process its seed.
const SEED: &str = "QUARK_SIM_PROCESS_SEED";
/// Begins the line with the outcome.
const OUTCOME: &str = "outcome: ";

/// Replaces the function of the C library, from which the standard library takes the keys of its hash maps.
///
/// # Safety
/// `buffer` has room for `length` bytes.
#[cfg(target_os = "linux")]
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut u8, length: usize, _flags: u32) -> isize {
    // SAFETY: The caller promises it.
    unsafe { buffer.write_bytes(0x5e, length) };
    length as isize
}

/// Returns the seed of a process that [`simulate`] has started.
pub(crate) fn own_seed() -> Option<u64> {
    std::env::var(SEED).ok().map(|seed| seed.parse().expect("a number"))
}

/// Passes the outcome to the process that has started this one.
pub(crate) fn hand_back(outcome: &Outcome) {
    println!("\n{OUTCOME}{}", serde_json::to_string(outcome).unwrap());
}

/// Returns the outcome of a seed, and what its run has printed.
pub(crate) fn simulate(seed: u64, is_traced: bool) -> (Outcome, String) {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", "--nocapture", "the_promises_hold_in_every_seed"]).env(SEED, seed.to_string());
    let output = command.envs(is_traced.then_some((crate::TRACE, "1"))).output().expect("the process starts");
    let [printed, errors] = [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap());
    let Some((trace, rest)) = printed.split_once(OUTCOME) else { panic!("seed {seed}: {printed}{errors}") };
    let mut outcome: Outcome = serde_json::from_str(rest.lines().next().unwrap()).unwrap();
    // Tokio and Quark catch the panics of tasks. Planned ones print nothing.
    if errors.contains("panicked") {
        outcome.broken.insert("nothing panics".to_owned(), errors);
    }
    (outcome, trace.to_owned())
}

/// Simulates the seeds on all processors.
pub(crate) fn simulate_all(seeds: Range<u64>, is_traced: bool) -> BTreeMap<u64, Outcome> {
    let (seeds, outcomes) = (Mutex::new(seeds), Mutex::new(BTreeMap::new()));
    let next = || seeds.lock().unwrap().next();
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                while let Some(seed) = next() {
                    let (outcome, trace) = simulate(seed, is_traced);
                    if is_traced {
                        print!("{trace}");
                    }
                    outcomes.lock().unwrap().insert(seed, outcome);
                }
            });
        }
    });
    outcomes.into_inner().unwrap()
}
