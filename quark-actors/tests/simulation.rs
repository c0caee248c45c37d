//! Actors on a simulated network and clock, with faults: one turn at a time, no lost update, nothing left of a failed turn, and
//! every call ends.
//!
//! `QUARK_SIM_SEEDS=from..to` selects the seeds (`cargo xtask simulate` sets it); the default is a small range for CI.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quark_actors::host::Options;
use quark_actors::{Beside, LoopbackNetwork, Result, Silo, Turn, WithActors as _, actor};
use tokio::time::Instant;

const SILOS: [&str; 3] = ["a", "b", "c"];
const ACTORS: usize = 8;
/// Simulated time during which faults occur.
const RUN: Duration = Duration::from_secs(4);
/// Simulated time by which every call must have ended.
const LIMIT: Duration = Duration::from_secs(60);

#[derive(Default)]
struct Log {
    broken: Mutex<Vec<String>>,
    /// The last count that each object stored.
    counts: Mutex<HashMap<u64, u64>>,
    objects: AtomicU64,
    turns: AtomicU64,
}

impl Log {
    /// Checks that an object counts one by one: no update is lost, and none of a failed turn is kept.
    fn stores(&self, object: u64, count: u64) {
        let last = self.counts.lock().unwrap().insert(object, count);
        if last.is_some_and(|last| last + 1 != count) {
            self.broken.lock().unwrap().push(format!("object {object} counted from {last:?} to {count}"));
        }
    }
}

struct Counter {
    log: Arc<Log>,
    object: u64,
    has_turn: AtomicBool,
}

impl Counter {
    fn new(log: &Arc<Log>) -> Self {
        let object = log.objects.fetch_add(1, Ordering::Relaxed);
        Self { log: log.clone(), object, has_turn: AtomicBool::new(false) }
    }

    fn begin_turn(&self) -> TurnGuard<'_> {
        if self.has_turn.swap(true, Ordering::AcqRel) {
            self.log.broken.lock().unwrap().push(format!("object {} has two turns", self.object));
        }
        self.log.turns.fetch_add(1, Ordering::Relaxed);
        TurnGuard(&self.has_turn)
    }
}

/// Clears `has_turn` when a turn ends or is cancelled.
struct TurnGuard<'a>(&'a AtomicBool);

impl Drop for TurnGuard<'_> {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Release);
    }
}

#[actor(state = u64)]
impl Counter {
    async fn add(&self, count: &mut Turn<u64>, pause: u64, fails: u8) -> Result<u64> {
        let _turn = self.begin_turn();
        let before = **count;
        tokio::time::sleep(Duration::from_millis(pause)).await;
        **count = before + 1;
        match fails {
            1 => return Err("refused".into()),
            2 => panic!("failed"),
            3 => count.deactivate(),
            _ => {}
        }
        self.log.stores(self.object, **count);
        Ok(**count)
    }

    async fn ask(&self, count: &mut Turn<u64>, others: Vec<String>) -> Result<u64> {
        let _turn = self.begin_turn();
        let (next, rest) = others.split_first().ok_or("nobody left")?;
        let others = rest.to_vec();
        Counter::at(count.silo(), next.as_str()).timeout(Duration::from_secs(5)).ask(others).await
    }

    #[interleaved]
    async fn add_beside(&self, count: Beside<u64>) -> Result<u64> {
        let (log, object) = (self.log.clone(), self.object);
        let added = count.in_turn(move |count| {
            **count += 1;
            log.stores(object, **count);
            **count
        });
        added.await
    }
}

async fn start(id: &str, cluster: &str, network: &LoopbackNetwork, log: &Arc<Log>) -> Option<Silo> {
    let (idle, log) = (Duration::from_millis(300), log.clone());
    let silo = Silo::builder(id).membership(format!("memory://{cluster}").parse().unwrap()).network(network);
    let options = Options { idle, mailbox: 20, ..Options::default() };
    silo.actor_with(options, move |_| Counter::new(&log)).start().await.ok()
}

async fn live(seed: u64) -> Arc<Log> {
    let mut random = fastrand::Rng::with_seed(seed);
    let (cluster, log) = (format!("actors-{seed}"), Arc::<Log>::default());
    let network = LoopbackNetwork::with_seed(random.u64(..));
    network.delay(Duration::from_micros(50), Duration::from_millis(random.u64(1..20)));
    let mut silos: HashMap<&str, Silo> = HashMap::new();
    for id in SILOS {
        silos.extend(start(id, &cluster, &network, &log).await.map(|silo| (id, silo)));
    }
    let (mut calls, mut stops, end) = (Vec::new(), Vec::new(), Instant::now() + RUN);
    while Instant::now() < end {
        let (one, other) = (SILOS[random.usize(0..3)], SILOS[random.usize(0..3)]);
        match random.u16(0..400) {
            0 => network.cut(one, other),
            1..4 => network.heal_all(),
            4 => network.reset(one, other),
            5 => network.stall(one, other, Duration::from_millis(random.u64(0..2_000))),
            6 => drop(silos.remove(one)),
            7 => stops.extend(
                silos
                    .remove(one)
                    .map(|silo| tokio::spawn(async move { silo.stop(Duration::from_secs(2)).await })),
            ),
            8..12 if !silos.contains_key(one) => {
                silos.extend(start(one, &cluster, &network, &log).await.map(|silo| (one, silo)));
            }
            _ => {}
        }
        if let Some(silo) = silos.get(one) {
            let name = || format!("{}", fastrand::usize(0..ACTORS));
            let counter = Counter::at(silo, name()).timeout(Duration::from_millis(random.u64(10..8_000)));
            let (kind, pause, fails) = (random.u8(0..10), random.u64(0..8), random.u8(0..20));
            let others = (0..random.usize(1..4)).map(|_| name()).collect();
            calls.push(tokio::spawn(async move {
                match kind {
                    0 => drop(counter.ask(others).await),
                    1 => drop(counter.add_beside().await),
                    _ => drop(counter.add(pause, fails).await),
                }
            }));
        }
        tokio::time::sleep(Duration::from_micros(random.u64(0..10_000))).await;
    }
    network.heal_all();
    if tokio::time::timeout(LIMIT, futures_util::future::join_all(calls)).await.is_err() {
        log.broken.lock().unwrap().push("some calls never end".to_owned());
    }
    futures_util::future::join_all(stops).await;
    log
}

#[test]
fn the_promises_hold_in_every_seed() {
    let seeds = std::env::var("QUARK_SIM_SEEDS").unwrap_or_else(|_| "0..60".to_owned());
    let (from, to) = seeds.split_once("..").expect("QUARK_SIM_SEEDS is from..to");
    std::panic::set_hook(Box::new(|_| {})); // Some turns panic on purpose.
    let mut turns = 0;
    for seed in from.parse::<u64>().unwrap()..to.parse().unwrap() {
        fastrand::seed(seed);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        let log = runtime.unwrap().block_on(live(seed));
        let broken = log.broken.lock().unwrap();
        assert!(broken.is_empty(), "seed {seed}: {broken:?}");
        turns += log.turns.load(Ordering::Relaxed);
    }
    println!("{turns} turns");
    assert!(turns > 0);
}

#[test]
fn the_health_names_a_turn_for_which_others_wait_for_long() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.unwrap().block_on(async {
        let (network, log) = (LoopbackNetwork::new(), Arc::default());
        let silo = start("a", "long-turns", &network, &log).await.unwrap();
        let counter = Counter::at(&silo, "slow").timeout(Duration::from_secs(100));
        let calls = [40_000, 0].map(|pause| {
            let counter = counter.clone();
            tokio::spawn(async move { counter.add(pause, 0).await })
        });
        tokio::time::sleep(Duration::from_secs(20)).await;
        assert_eq!(silo.health().as_str(), "healthy");
        tokio::time::sleep(Duration::from_secs(15)).await;
        assert!(silo.health().to_string().contains("Counter/slow keeps others waiting"), "{}", silo.health());
        for call in calls {
            call.await.unwrap().unwrap();
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(silo.health().as_str(), "healthy");
    });
}
