//! The simulation of everything: random programs mix the features of actors, under faults of silos, network and store. A
//! reference model checks every reply and every stored record.
//!
//! `QUARK_SIM_SEEDS=from..to` selects the seeds (`cargo xtask simulate` sets it); the default is a small range for CI.
//! `QUARK_SIM_TRACE=1` prints the events of each run.
//!
//! A new feature needs a step in `program`, its code in `actor`, and a line in `plan`. A new kind of step for jobs goes into
//! `flows` and `actor::flow`. A new promise is a function in `rules`.

mod actor;
mod air;
mod calls;
mod cluster;
mod database;
mod edges;
mod event;
mod flows;
mod gate;
mod invoices;
mod journals;
mod ledger;
mod model;
mod plan;
mod process;
mod program;
mod rules;
mod run;
mod runs;
mod shelves;
mod state;
mod tally;
mod tasks;
mod threads;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::cluster::Cluster;
use crate::database::Database;
use crate::event::Event;
use crate::gate::LONGEST_DELAY;
use crate::model::Model;
use crate::plan::{Feature, Plan, Situation, Storage, millis, one_in, pick, up_to};
use crate::program::{Action, Step};
use crate::run::{Outcome, Run};
use crate::shelves::Follower;
use crate::tally::Tally;

/// The seeds of the short run of tests. CI adds those that follow.
const FIRST_SEEDS: Range<u64> = 0..6;
const SEEDS_IN_CI: Range<u64> = FIRST_SEEDS.end..30;
/// In so many seeds, every situation must occur.
const SEEDS_FOR_ALL: u64 = 200;
/// Simulated time during which faults occur.
const FAULTS: Duration = Duration::from_secs(4);
/// Simulated time after the faults by which every call must have ended, and every reminder been called.
const LIMIT: Duration = Duration::from_secs(180);
const SECOND: Duration = Duration::from_secs(1);
const TRACE: &str = "QUARK_SIM_TRACE";

async fn live(plan: Plan, is_traced: bool) -> Outcome {
    let run = Run::new(plan, is_traced);
    run.count(match run.plan().storage {
        Storage::None => Situation::NoStore,
        Storage::BasicTraits => Situation::BasicTraits,
        Storage::Commits { .. } => Situation::Commits,
    });
    if run.plan().has(Feature::Haste) {
        run.count(Feature::Haste);
    }
    let mut cluster = Cluster::start(run.clone()).await;
    run.set_client(cluster.client().clone());
    let (mut next_fault, end) = (Instant::now(), Instant::now() + FAULTS);
    let mut followers = Vec::new();
    if run.plan().has(Feature::Flood) {
        tokio::spawn(calls::flood(run.clone(), cluster.client().clone()));
    }
    let invoice = run.plan().has(Feature::RetriedJob).then(|| tokio::spawn(invoices::follow(run.clone())));
    let store = cluster.database().memory().clone();
    let tasks = cluster.book().map(|book| tokio::spawn(tasks::follow(book.clone(), store)));
    while Instant::now() < end {
        if run.plan().has(Feature::Follower) && followers.len() < 6 && one_in(4) {
            followers.push(Follower::begin(&run, cluster.client()));
        }
        // Turns overlap only if they wait for each other.
        for _ in 0..pick(if run.plan().has(Feature::OverlapSaves) { &[1, 2, 4, 8] } else { &[1, 1, 1, 3] }) {
            let (caller, from) = cluster.any_caller();
            tokio::spawn(calls::random(run.clone(), caller, from));
        }
        // Short, so that faults hit the calls on their way.
        sleep(up_to(3 * run.plan().latency)).await;
        if Instant::now() >= next_fault {
            cluster.suffer(run.plan().next_fault()).await;
            next_fault = Instant::now() + up_to(millis(500));
        }
        sleep(up_to(run.plan().pause)).await;
    }
    if run.plan().has(Feature::LongWait) {
        disturb_waiting_jobs(&run, &mut cluster).await;
    }
    run.wind_down();
    cluster.heal().await;
    come_to_rest(&run, cluster.database(), tasks.as_ref()).await;
    if let Some(left) = cluster.database().leftover() {
        run.fail("in the end, no place is taken, and no request or erasure is left", left);
    }
    for caller in invoice.into_iter().chain(tasks) {
        caller.await.expect("its caller does not panic");
    }
    run.report(Event::Calm);
    for actor in 0..run.plan().actors {
        check_that_it_works(&run, &cluster, actor).await;
    }
    for follower in followers {
        follower.check_that_it_has_all().await;
    }
    calls::close(&run, cluster.client(), 0).await;
    cluster.stop_all().await;
    run.report(Event::Finished);
    run.outcome()
}

/// Lets faults hit jobs around their suspension. Calls are rare, since each change of the state keeps a watching job in memory.
async fn disturb_waiting_jobs(run: &Arc<Run>, cluster: &mut Cluster) {
    run.count(Feature::LongWait);
    sleep(run.plan().suspension().saturating_sub(FAULTS) + up_to(FAULTS)).await;
    let end = Instant::now() + 2 * FAULTS;
    while Instant::now() < end {
        if one_in(3) {
            let (caller, from) = cluster.any_caller();
            tokio::spawn(calls::random(run.clone(), caller, from));
        }
        cluster.suffer(run.plan().next_fault()).await;
        sleep(up_to(SECOND)).await;
    }
}

/// Waits for the store's last delayed operations, for the end of all calls, and for reminders, timers, messages and tasks.
async fn come_to_rest(run: &Run, database: &Database, tasks: Option<&JoinHandle<()>>) {
    let limit = Instant::now() + LIMIT;
    sleep(2 * LONGEST_DELAY + 2 * SECOND).await;
    let is_busy = |model: &Model| {
        model.open_calls().next().is_some()
            || model.ledger().waiting().next().is_some()
            || model.awaited_timers().next().is_some()
            || model.actors().iter().any(|actor| actor.stored.one_shots().next().is_some())
    };
    let has_tasks = || tasks.is_some_and(|tasks| !tasks.is_finished());
    while (run.ask(is_busy) || has_tasks() || database.leftover().is_some()) && Instant::now() < limit {
        sleep(SECOND).await;
    }
}

/// Changes the state of an actor, which may still pause after its failures, or have a conflict to discover.
async fn check_that_it_works(run: &Arc<Run>, cluster: &Cluster, actor: usize) {
    let limit = Instant::now() + LIMIT;
    let add = || calls::turn(run, cluster.client(), None, actor, vec![Step::Now(Action::Add)], 30 * SECOND);
    while let Err(error) = add().await {
        if Instant::now() > limit {
            return run.fail("after the faults, every actor works", format!("actor {actor}: {error}"));
        }
        sleep(2 * SECOND).await;
    }
}

fn one_seed(seed: u64) {
    fastrand::seed(seed);
    let (plan, is_traced) = (Plan::choose(seed), std::env::var_os(TRACE).is_some());
    if is_traced {
        println!("seed {seed}: {plan:?}");
    }
    // SAFETY: This process runs one seed, and its other thread only waits for that.
    unsafe { std::env::set_var("QUARK_TEST_HASTE", plan.haste.to_string()) };
    actor::OVERLAPS_SAVES.set(plan.has(Feature::OverlapSaves));
    actor::MAX_JOBS.set(plan.max_jobs);
    actor::RETRY_POLICY.set(plan.retry_policy());
    state::draw_tokens(plan.has(Feature::Token));
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    process::hand_back(&runtime.block_on(live(plan, is_traced)));
}

#[test]
fn the_promises_hold_in_the_first_seeds() {
    check(&FIRST_SEEDS);
}

#[test]
fn the_promises_hold_in_every_seed() {
    if let Some(seed) = process::own_seed() {
        return one_seed(seed);
    }
    let Ok(seeds) = std::env::var("QUARK_SIM_SEEDS") else { return check(&SEEDS_IN_CI) };
    let (from, to) = seeds.split_once("..").expect("QUARK_SIM_SEEDS is from..to");
    check(&(from.parse().unwrap()..to.parse().unwrap()));
}

/// In these, a job ends while its request for a place is in doubt; an error drops a branch before it has begun; a job's actor does not
/// start after a cancellation; a wait that has timed out lets many messages pass; a run that has lost its job keeps waiting; a message
/// returns just after its timeout; a condition is true for a state that a conflict has just lost; a follower begins after a deletion
/// during a hand-over; a run gets a timeout that its successor has taken back; a start arrives while an earlier one is admitted;
/// a slot is granted to a step behind an error that is held back; the first of several branches fails before a rollback; and a
/// replay cancels its newest step before that has arrived.
#[test]
fn the_promises_hold_in_seeds_with_rare_situations() {
    [2953, 6059, 7598, 392, 8904, 345, 512, 722, 759, 682, 1591, 4992, 3988, 2044]
        .into_iter()
        .for_each(|seed| check(&(seed..seed + 1)));
}

fn check(seeds: &Range<u64>) {
    let (mut tally, mut failed) = (Tally::default(), 0);
    let mut broken = BTreeMap::<_, (Vec<u64>, String)>::new();
    for (seed, outcome) in process::simulate_all(seeds.clone(), std::env::var_os(TRACE).is_some()) {
        tally.add(outcome.tally);
        failed += usize::from(!outcome.broken.is_empty());
        for (rule, problem) in outcome.broken {
            broken.entry(rule).or_insert((Vec::new(), problem)).0.push(seed);
        }
    }
    print!("{tally}");
    for (rule, (seeds, problem)) in &broken {
        let first = &seeds[..seeds.len().min(8)];
        println!("BROKEN in {} seeds, first {first:?}: {rule}\n    {problem}", seeds.len());
    }
    assert!(broken.is_empty(), "{failed} of the seeds {seeds:?} break rules; {TRACE}=1 shows their events");
    if seeds.end - seeds.start >= SEEDS_FOR_ALL {
        assert_eq!(tally.missing(), [], "these never occurred");
    }
}

#[test]
#[cfg(target_os = "linux")]
fn a_seed_reproduces_its_run() {
    for seed in 0..if quark_testbed::is_deep() { 10 } else { 3 } {
        let [(_, first), (_, second)] = [(); 2].map(|()| process::simulate(seed, true));
        assert!(first.contains("Finished"), "{first}");
        let difference = first.lines().zip(second.lines()).find(|(one, other)| one != other);
        assert_eq!(difference, None, "seed {seed}");
    }
}
