//! Simulated clusters with faults. The complete Redis provider runs on a simulated store, network and clock, and each
//! seed reproduces a run exactly.
//!
//! A failure detector can evict live silos and keep dead ones, and fewer errors of one kind mean more of the other. The
//! simulation therefore counts both. `cargo xtask simulate` runs any number of seeds.

mod cluster;
mod process;
mod random_faults;
mod scale;
mod single_faults;
mod store;

use std::ops::Range;

use self::random_faults::{RunReport, simulate};

/// A store for the contract tests.
pub(in crate::membership) fn test_store() -> impl crate::membership::shared_rows::store::StoreBackend {
    let store = store::SimulatedStore::default();
    store.backend_for(&"somebody".parse().unwrap(), &Default::default(), time::Duration::ZERO)
}

fn seeds() -> Range<u64> {
    let Ok(text) = std::env::var("QUARK_SIM_SEEDS") else { return 0..20 };
    let (from, to) = text.split_once("..").expect("QUARK_SIM_SEEDS is from..to");
    from.parse().expect("a number")..to.parse().expect("a number")
}

#[test]
fn no_seed_evicts_a_live_silo_or_keeps_a_dead_one() {
    let seeds = seeds();
    let threads = std::thread::available_parallelism().map_or(1, usize::from) as u64;
    let run = |first: u64| {
        let mine = (seeds.start + first..seeds.end).step_by(threads as usize);
        mine.map(|seed| (seed, simulate(seed))).collect::<Vec<_>>()
    };
    let outcomes: Vec<(u64, RunReport)> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|first| scope.spawn(move || run(first))).collect();
        workers.into_iter().flat_map(|worker| worker.join().unwrap()).collect()
    });
    let print_traces = std::env::var_os("QUARK_SIM_TRACE").is_some();
    let mut sum = RunReport::default();
    for (seed, outcome) in outcomes {
        if print_traces {
            println!("seed {seed}\n{}", outcome.trace.join("\n"));
        }
        sum.add(seed, outcome);
    }
    println!(
        "seeds {seeds:?}: {} faults, {} evictions, live silos evicted: {}, dead silos kept: {}, other rules broken: {}",
        sum.faults, sum.evictions, sum.live_evicted, sum.dead_kept, sum.other
    );
    assert!(sum.violations.is_empty(), "{}", sum.violations[..sum.violations.len().min(20)].join("\n"));
    assert!(sum.evictions as u64 >= (seeds.end - seeds.start), "too few evictions to test anything");
}

#[test]
fn a_seed_is_the_same_run_each_time() {
    for seed in [2, 5, 11] {
        let (first, second) = (simulate(seed).trace, simulate(seed).trace);
        if let Some(at) = first.iter().zip(&second).position(|(a, b)| a != b) {
            panic!("seed {seed}, event {at}:\n{}\n{}", first[at], second[at]);
        }
        assert!(first.len() == second.len() && first.len() > 50);
    }
}
