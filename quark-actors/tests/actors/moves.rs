//! Actors move between silos that join, leave, restart, drain and change their weights, on a simulated network and
//! clock. No call may fail, no two silos may run an actor at once, each turn must begin with the state that the last
//! one left, and no request may wait long while its actor runs no turn.
//!
//! `QUARK_SIM_SEEDS=from..to` selects the seeds (`cargo xtask simulate` sets it); the default is a small range for CI.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use quark_actors::{Beside, Client, ErrorKind, LoopbackNetwork, Result, Silo, Turn, WithActors as _, actor};
use tokio::time::{Instant, sleep};

const SILOS: [&str; 4] = ["a", "b", "c", "d"];
const ACTORS: usize = 60;

/// The longest time that a request may wait while its actor has no turn.
const PAUSE: Duration = Duration::from_secs(1);

/// The test's own record of an actor's turns, independent of the silos.
#[derive(Default)]
struct Truth {
    turns: u64,
    /// The silo that runs a turn.
    runs_at: Option<String>,
    last_end: Duration,
}

struct Ledger {
    began: Instant,
    actors: Mutex<HashMap<String, Truth>>,
    broken: Mutex<Vec<String>>,
    longest_pause: Mutex<Duration>,
}

impl Ledger {
    fn new() -> Self {
        Self {
            began: Instant::now(),
            actors: Mutex::default(),
            broken: Mutex::default(),
            longest_pause: Mutex::default(),
        }
    }

    fn end_of_a_cancelled_turn(&self, id: &str) {
        self.actors.lock().unwrap().get_mut(id).unwrap().runs_at = None;
    }

    fn begin(&self, id: &str, silo: &str, state: u64, sent: Duration) {
        let mut actors = self.actors.lock().unwrap();
        let truth = actors.entry(id.to_owned()).or_default();
        if truth.turns != state || truth.runs_at.is_some() {
            let Truth { turns, runs_at, .. } = truth;
            let problem = format!("{id} at {silo} has {state} of {turns} turns, and runs at {runs_at:?}");
            self.broken.lock().unwrap().push(problem);
        }
        truth.runs_at = Some(silo.to_owned());
        let pause = self.began.elapsed().saturating_sub(sent.max(truth.last_end));
        let mut longest = self.longest_pause.lock().unwrap();
        *longest = pause.max(*longest);
    }

    fn end(&self, id: &str) {
        let mut actors = self.actors.lock().unwrap();
        let truth = actors.get_mut(id).unwrap();
        truth.turns += 1;
        (truth.runs_at, truth.last_end) = (None, self.began.elapsed());
    }
}

struct Counter(Arc<Ledger>);

#[actor(state = u64)]
impl Counter {
    async fn add(&self, count: &mut Turn<u64>, takes: u64, sent: Duration) -> Result<u64> {
        self.0.begin(count.id(), count.silo().id().as_str(), **count, sent);
        sleep(Duration::from_millis(takes)).await;
        **count += 1;
        self.0.end(count.id());
        Ok(**count)
    }
}

async fn start(id: &str, cluster: &str, network: &LoopbackNetwork, ledger: &Arc<Ledger>) -> Silo {
    let ledger = ledger.clone();
    let silo = Silo::builder(id).membership(format!("memory://{cluster}").parse().unwrap()).network(network);
    silo.actor(move |_| Counter(ledger.clone())).start().await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_turn_that_outlasts_the_drain_costs_only_itself() {
    let (network, ledger) = (LoopbackNetwork::new(), Arc::new(Ledger::new()));
    let a = start("a", "drain", &network, &ledger).await;
    let counter = Counter::at(&a, "ann");
    assert_eq!(counter.add(0, Duration::ZERO).await.unwrap(), 1);
    let b = start("b", "drain", &network, &ledger).await;
    let owner = if a.owner("Counter", "ann").unwrap().unwrap().as_str() == "a" { (a, b) } else { (b, a) };
    let (leaves, stays) = owner;
    let endless = Counter::at(&stays, "ann").timeout(Duration::from_secs(100));
    let endless = tokio::spawn(async move { endless.add(90_000, Duration::ZERO).await });
    sleep(Duration::from_secs(1)).await;
    leaves.stop(Duration::from_secs(5)).await.unwrap();
    assert!(endless.await.unwrap().is_err());
    ledger.end_of_a_cancelled_turn("ann");
    assert_eq!(Counter::at(&stays, "ann").add(0, Duration::ZERO).await.unwrap(), 2);
}

#[tokio::test(start_paused = true)]
async fn the_last_silo_hands_over_to_one_that_joined_a_moment_ago() {
    let (network, ledger) = (LoopbackNetwork::new(), Arc::new(Ledger::new()));
    // Views lag so much that `a` learns of `b` in time only because a stopping silo refreshes its view.
    let a = start("a", "last?lag_ms=100000000", &network, &ledger).await;
    assert_eq!(Counter::at(&a, "ann").add(0, Duration::ZERO).await.unwrap(), 1);
    let b = start("b", "last?lag_ms=100000000", &network, &ledger).await;
    a.stop(Duration::from_secs(20)).await.unwrap();
    assert_eq!(
        Counter::at(&b, "ann").timeout(Duration::from_secs(60)).add(0, Duration::ZERO).await.unwrap(),
        2
    );
}

async fn start_many(
    count: usize,
    cluster: &str,
    network: &LoopbackNetwork,
    ledger: &Arc<Ledger>,
) -> Vec<Silo> {
    let mut silos = Vec::new();
    for number in 0..count {
        silos.push(start(&number.to_string(), cluster, network, ledger).await);
    }
    silos
}

#[tokio::test(start_paused = true)]
async fn a_claim_in_a_large_cluster_opens_its_links_a_few_at_a_time() {
    let (network, ledger) = (LoopbackNetwork::new(), Arc::new(Ledger::new()));
    network.delay(Duration::from_millis(30), Duration::from_millis(30));
    // The others never learn of the last silo, so it opens all of its links itself.
    let silos = start_many(11, "paced?lag_ms=100000000", &network, &ledger).await;
    let mut links = Vec::new();
    for _ in 0..100 {
        links.push(silos.iter().map(|silo| network.links("10", silo.id().as_str())).sum::<usize>());
        sleep(Duration::from_millis(10)).await;
    }
    links.dedup();
    assert_eq!(links, [0, 4, 8, 10]);
}

#[tokio::test(start_paused = true)]
async fn most_silos_of_a_large_cluster_stop_at_once_without_a_loss() {
    fastrand::seed(1);
    let (network, ledger) = (LoopbackNetwork::with_seed(1), Arc::new(Ledger::new()));
    network.delay(Duration::from_millis(1), Duration::from_millis(5));
    let silos = start_many(24, "shrinks?lag_ms=100", &network, &ledger).await;
    let add_to_all = async |expected| {
        let adds = (0..ACTORS).map(async |id| {
            Counter::at(&silos[0], &*id.to_string()).add(0, ledger.began.elapsed()).await.unwrap()
        });
        assert_eq!(join_all(adds).await, [expected; ACTORS]);
    };
    sleep(PAUSE).await;
    add_to_all(1).await;
    join_all(silos[2..].iter().map(|silo| silo.stop(Duration::from_secs(5))))
        .await
        .into_iter()
        .for_each(Result::unwrap);
    add_to_all(2).await;
}

#[tokio::test(start_paused = true)]
async fn a_silo_that_stops_does_not_keep_states_waiting_behind_silent_silos() {
    let (network, ledger) = (LoopbackNetwork::new(), Arc::new(Ledger::new()));
    let silent = start_many(20, "silent", &network, &ledger).await;
    let heir = start("heir", "silent", &network, &ledger).await;
    let ids = (0..10_000).map(|id| id.to_string());
    let owner = |id: &str| heir.owner("Counter", id).unwrap().unwrap();
    let inherited: Vec<_> = ids.filter(|id| owner(id) == *heir.id()).collect();
    sleep(PAUSE).await;
    let stops = start("stops", "silent", &network, &ledger).await;
    sleep(PAUSE).await;
    let counter = Counter::at(&heir, inherited.into_iter().find(|id| owner(id) == *stops.id()).unwrap());
    assert_eq!(counter.add(0, Duration::ZERO).await.unwrap(), 1);
    for silo in &silent {
        network.cut("stops", silo.id().as_str());
    }
    stops.stop(Duration::from_millis(100)).await.unwrap();
    assert_eq!(counter.add(0, Duration::ZERO).await.unwrap(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_caller_that_does_not_know_of_a_leave_does_not_wait_for_the_last_turn() {
    let (network, ledger) = (LoopbackNetwork::new(), Arc::new(Ledger::new()));
    let (a, b) = (start("a", "late", &network, &ledger).await, start("b", "late", &network, &ledger).await);
    // The client gets the current view, but no updates during the test.
    let client = Client::builder().membership("memory://late?lag_ms=100000000".parse().unwrap());
    let client = client.network(&network).start().await.unwrap();
    let at_b = |id: &u32| client.owner("Counter", &id.to_string()).unwrap().unwrap() == *b.id();
    let [long, short] = (0..).filter(at_b).take(2).collect::<Vec<_>>()[..] else { unreachable!() };
    let counter = |id: u32| Counter::at(&client, id.to_string()).timeout(Duration::from_secs(100));
    assert_eq!(counter(short).add(0, Duration::ZERO).await.unwrap(), 1);
    let turn = counter(long);
    let turn = tokio::spawn(async move { turn.add(10_000, Duration::ZERO).await });
    sleep(Duration::from_secs(1)).await;
    let stop = tokio::spawn(async move { b.stop(Duration::from_secs(20)).await.unwrap() });
    sleep(Duration::from_secs(1)).await;
    assert_eq!(counter(short).add(0, Duration::ZERO).await.unwrap(), 2);
    assert!(!turn.is_finished() && !stop.is_finished());
    assert_eq!(turn.await.unwrap().unwrap(), 1);
    stop.await.unwrap();
    drop(a);
}

struct Note;

#[actor(state = String)]
impl Note {
    async fn grow(&self, text: &mut Turn<String>, bytes: usize) -> usize {
        text.push_str(&"x".repeat(bytes));
        text.len()
    }

    async fn think(&self, _text: &mut Turn<String>, time: Duration) {
        sleep(time).await;
    }

    /// Asks for a turn after `pause`, and returns false if it has not had it a second later.
    #[interleaved]
    async fn grow_impatiently(&self, text: Beside<String>, pause: Duration) -> bool {
        sleep(pause).await;
        tokio::time::timeout(Duration::from_secs(1), text.in_turn(|text| text.push('x'))).await.is_ok()
    }
}

#[tokio::test(start_paused = true)]
async fn a_turn_that_is_lent_after_its_method_has_ended_begins_with_the_stored_state() {
    let (network, seconds) = (LoopbackNetwork::new(), Duration::from_secs);
    let start = |id| {
        let silo = Silo::builder(id).membership("memory://impatient".parse().unwrap());
        silo.network(&network).actor(|_| Note).start()
    };
    let a = start("a").await.unwrap();
    let note = Note::at(&a, "ann");
    note.grow(5).await.unwrap();
    let move_and_keep_busy = async {
        sleep(seconds(1)).await;
        let b = start("b").await.unwrap();
        sleep(seconds(1)).await;
        a.drain().await.unwrap();
        sleep(seconds(1)).await;
        note.think(seconds(5)).await.unwrap();
        b
    };
    let (had_its_turn, _b) = tokio::join!(note.grow_impatiently(seconds(4)), move_and_keep_busy);
    assert!(!had_its_turn.unwrap());
    assert_eq!(note.grow(0).await.unwrap(), 6);
}

#[tokio::test(start_paused = true)]
async fn states_that_exceed_the_payload_limit_together_move_in_several_messages() {
    let network = LoopbackNetwork::new();
    let start = |id| {
        let silo = Silo::builder(id).membership("memory://large".parse().unwrap()).network(&network);
        silo.configure(|config| config.transport.max_payload = 100_000).actor(|_| Note).start()
    };
    let sizes = [40_000, 70_000, 99_700].into_iter().cycle().take(20).enumerate();
    let a = start("a").await.unwrap();
    for (id, bytes) in sizes.clone() {
        Note::at(&a, id.to_string()).grow(bytes).await.unwrap();
    }
    let too_large = Note::at(&a, "0").grow(60_000).await.unwrap_err();
    assert_eq!(too_large.kind(), ErrorKind::PayloadTooLarge, "this state could never move");
    let b = start("b").await.unwrap();
    a.stop(Duration::from_secs(20)).await.unwrap();
    for (id, bytes) in sizes {
        assert_eq!(Note::at(&b, id.to_string()).grow(0).await.unwrap(), bytes);
    }
}

/// Lets silos come and go while a client calls. Views are late by up to `lag_ms`. Returns the longest pause.
async fn live(seed: u64, lag_ms: u64, changes_weights: bool) -> Duration {
    let mut random = fastrand::Rng::with_seed(seed);
    let cluster = format!("moves-{seed}?lag_ms={lag_ms}");
    let ledger = Arc::new(Ledger::new());
    let network = LoopbackNetwork::with_seed(random.u64(..));
    network.delay(Duration::from_micros(50), Duration::from_millis(random.u64(1..10)));
    let mut silos = HashMap::from([("a", start("a", &cluster, &network, &ledger).await)]);
    let client =
        Client::builder().membership(format!("memory://{cluster}").parse().unwrap()).network(&network);
    let client = Arc::new(client.start().await.unwrap());
    let (mut calls, mut stops, end) = (Vec::new(), Vec::new(), Instant::now() + Duration::from_secs(5));
    while Instant::now() < end {
        let one = SILOS[random.usize(..SILOS.len())];
        match random.u16(0..150) {
            0 if !silos.contains_key(one)
                && stops.iter().all(|(id, stop): &(&str, tokio::task::JoinHandle<()>)| {
                    *id != one || stop.is_finished()
                }) =>
            {
                silos.insert(one, start(one, &cluster, &network, &ledger).await);
            }
            1 if silos.len() > 1 => {
                let leaves = silos.remove(one).map(|silo| {
                    (one, tokio::spawn(async move { silo.stop(Duration::from_secs(20)).await.unwrap() }))
                });
                stops.extend(leaves);
            }
            change @ 2..5 if changes_weights && silos.contains_key(one) => {
                match change {
                    2 => silos[one].set_virtual_nodes(random.u32(10..300)).await,
                    3 => silos[one].drain().await,
                    _ => silos[one].resume().await,
                }
                .unwrap_or_else(|error| assert!(error.message().contains("drain"), "{error}"));
            }
            _ => {}
        }
        let takes = if random.u8(..) == 0 { 3_000 } else { random.u64(0..3) };
        let counter =
            Counter::at(&client, format!("{}", random.usize(..ACTORS))).timeout(Duration::from_secs(60));
        let sent = ledger.began.elapsed();
        calls.push(tokio::spawn(async move { counter.add(takes, sent).await }));
        sleep(Duration::from_micros(random.u64(0..3_000))).await;
    }
    for call in calls {
        call.await.unwrap().unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    }
    let broken = ledger.broken.lock().unwrap();
    assert!(broken.is_empty(), "seed {seed}: {broken:?}");
    drop(silos);
    let longest = *ledger.longest_pause.lock().unwrap();
    assert!(longest <= PAUSE, "seed {seed}: {longest:?}");
    longest
}

fn simulate(seed: u64, lag_ms: u64) {
    fastrand::seed(seed);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let longest = runtime.unwrap().block_on(live(seed, lag_ms, seed.is_multiple_of(3)));
    println!("seed {seed}: longest pause {longest:?}");
}

#[test]
fn nobody_notices_a_move() {
    let seeds = std::env::var("QUARK_SIM_SEEDS").unwrap_or_else(|_| "0..4".to_owned());
    let (from, to) = seeds.split_once("..").expect("QUARK_SIM_SEEDS is from..to");
    for seed in from.parse::<u64>().unwrap()..to.parse().unwrap() {
        simulate(seed, [0, 10, 30, 100][seed as usize % 4]);
    }
}

#[test]
fn a_silo_that_starts_again_before_others_see_its_leave_loses_no_state() {
    // With this seed, such a restart happens while actors move.
    simulate(68, 100);
}

#[test]
fn an_actor_does_not_wait_for_a_new_owner_that_is_about_to_end() {
    // The first run of a process draws further random numbers, so the seed needs one before it.
    simulate(734, 30);
    simulate(735, 100);
}
