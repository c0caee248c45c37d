//! Actors with a store: answered turns survive crashes and partitions, and of two activations only one can store.
//!
//! `QUARK_SIM_SEEDS=from..to` selects the seeds of the simulation (`cargo xtask simulate` sets it); the default is a small range
//! for CI.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quark_actors::host::Options;
use quark_actors::storage::{ActorKey, Record, Store, Tag, forward, open};
use quark_actors::{
    BoxFuture, Client, Error, ErrorKind, LoopbackNetwork, Result, Silo, Text, Turn, WithActors as _, actor,
};
use tokio::time::{Instant, sleep};

struct Log;

#[actor(state = Vec<u64>)]
impl Log {
    async fn append(&self, entries: &mut Turn<Vec<u64>>, entry: u64) -> Result<usize> {
        entries.push(entry);
        Ok(entries.len())
    }

    async fn clear(&self, entries: &mut Turn<Vec<u64>>) -> Result<()> {
        entries.delete();
        Ok(())
    }

    #[interleaved]
    async fn peek(&self, entries: quark_actors::Beside<Vec<u64>>) -> Vec<u64> {
        entries.to_vec()
    }

    async fn all(&self, entries: &mut Turn<Vec<u64>>) -> Result<Vec<u64>> {
        Ok(entries.clone())
    }
}

fn with(store: &Arc<dyn Store>) -> Options {
    Options { store: Some(store.clone()), ..Options::default() }
}

async fn start(id: &str, cluster: &str, store: &Arc<dyn Store>, network: &LoopbackNetwork) -> Silo {
    let silo = Silo::builder(id).membership(format!("memory://{cluster}").parse().unwrap()).network(network);
    silo.actor_with(with(store), |_| Log).start().await.unwrap()
}

#[tokio::test]
async fn an_answered_turn_survives_a_crash_and_a_deletion_too() {
    let (store, network) =
        (open(&"memory://crash".parse().unwrap(), "quark").unwrap(), LoopbackNetwork::new());
    let silo = start("a", "crash", &store, &network).await;
    assert_eq!(Log::at(&silo, "ann").append(7).await.unwrap(), 1);
    drop(silo);
    let silo = start("a", "crash", &store, &network).await;
    let log = Log::at(&silo, "ann");
    assert_eq!(log.all().await.unwrap(), [7]);
    log.clear().await.unwrap();
    assert_eq!(store.load(ActorKey::new("Log", "ann")).await.unwrap(), None);
    assert_eq!(log.append(8).await.unwrap(), 1);
}

#[tokio::test]
async fn a_state_that_was_mended_in_the_store_is_read_again() {
    let (store, network) =
        (open(&"memory://mended".parse().unwrap(), "quark").unwrap(), LoopbackNetwork::new());
    let ann = ActorKey::new("Log", "ann");
    let broken = Record::new("json", 1, "a", r#"{"no": "list"}"#);
    store.save(ann.clone(), None, broken.clone()).await.unwrap();
    let silo = start("a", "mended", &store, &network).await;
    let refused = Log::at(&silo, "ann").all().await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::ActivationFailed, "{refused}");
    assert!(store.save(ann, Some(broken.tag), Record::new("json", 1, "a", "[7]")).await.unwrap());
    sleep(Duration::from_millis(150)).await; // The pause after the failure.
    assert_eq!(Log::at(&silo, "ann").all().await.unwrap(), [7]);
}

#[tokio::test]
async fn of_two_activations_only_one_can_store() {
    let (store, network) = (open(&"memory://two".parse().unwrap(), "quark").unwrap(), LoopbackNetwork::new());
    // The silos do not see each other, as in a network partition.
    let (a, b) = (start("a", "one", &store, &network).await, start("b", "other", &store, &network).await);
    let (at_a, at_b) = (Log::at(&a, "ann"), Log::at(&b, "ann"));
    assert_eq!(at_a.append(1).await.unwrap(), 1);
    assert_eq!(at_b.append(2).await.unwrap(), 2);
    let refused = at_a.append(3).await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::Conflict, "{refused}");
    assert!(refused.message().contains("silo b stored first"), "{refused}");
    assert_eq!(at_a.all().await.unwrap(), [1, 2], "the next request begins with what is stored");
    assert_eq!(at_a.append(3).await.unwrap(), 3);
}

/// Stores a state as another activation on `silo` would.
async fn write_as(silo: &str, store: &Arc<dyn Store>, id: &str, state: &'static str) {
    let actor = ActorKey::new("Log", id);
    let over = store.load(actor.clone()).await.unwrap().map(|record| record.tag);
    assert!(store.save(actor, over, Record::new("json", 1, silo, state)).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn the_loser_of_a_conflict_forwards_to_the_winner_until_the_view_changes_or_time_passes() {
    let (store, network) =
        (open(&"memory://loser".parse().unwrap(), "quark").unwrap(), LoopbackNetwork::new());
    let a = start("a", "loser", &store, &network).await;
    // Stands for a silo that runs the actor too.
    let b = Silo::builder("b").membership("memory://loser".parse().unwrap()).network(&network);
    let b = b.handler_for("Log", async |_| Ok(bytes::Bytes::from("[99]"))).start().await.unwrap();
    let log = Log::at(&a, "ann");
    let lose = async || {
        write_as("b", &store, "ann", "[2]").await;
        assert_eq!(log.append(3).await.unwrap_err().kind(), ErrorKind::Conflict);
        assert_eq!(log.all().await.unwrap(), [99], "b answers");
        assert_eq!(log.peek().await.unwrap(), [99]);
    };
    log.append(1).await.unwrap();
    lose().await;
    sleep(Duration::from_secs(6)).await;
    assert_eq!(log.all().await.unwrap(), [2]);
    lose().await;
    b.stop(Duration::ZERO).await.unwrap();
    assert_eq!(log.timeout(Duration::from_secs(1)).all().await.unwrap(), [2]);
}

#[tokio::test(start_paused = true)]
async fn calls_wait_if_the_winner_of_a_conflict_no_longer_has_the_actor() {
    let (store, network) =
        (open(&"memory://winner".parse().unwrap(), "quark").unwrap(), LoopbackNetwork::new());
    let (a, b) = (start("a", "winner", &store, &network).await, start("b", "winner", &store, &network).await);
    let id = (0..100).map(|id| id.to_string()).find(|id| a.owns("Log", id).unwrap()).unwrap();
    let (local, remote) = (Log::at(&a, id.as_str()), Log::at(&b, id.as_str()));
    local.append(1).await.unwrap();
    write_as("b", &store, &id, "[2]").await;
    assert_eq!(local.append(3).await.unwrap_err().kind(), ErrorKind::Conflict);
    quark_actors::ActorRef::new(&a, "Log", id.as_str()).notify("append", (4,)).await.unwrap();
    tokio::try_join!(local.append(4), remote.append(4)).unwrap();
    assert_eq!(local.all().await.unwrap(), [2, 4, 4, 4]);
}

#[tokio::test(start_paused = true)]
async fn a_store_that_was_set_back_gets_the_state_again_and_the_health_says_so() {
    for (save_every, writes_in_copy) in [(None, 0), (None, 1), (Some(Duration::from_millis(10)), 1)] {
        let store: Arc<dyn Store> = Arc::new(quark_actors::storage::MemoryStore::new());
        write_as("a", &store, "ann", "[]").await;
        let silo =
            Silo::builder("a").membership("memory://back".parse().unwrap()).network(&LoopbackNetwork::new());
        let silo = silo.actor_with(Options { save_every, ..with(&store) }, |_| Log).start().await.unwrap();
        let ann = ActorKey::new("Log", "ann");
        let stored = async || store.load(ann.clone()).await.unwrap().unwrap();
        let append = async |entry| {
            Log::at(&silo, "ann").append(entry).await.unwrap();
            sleep(Duration::from_secs(1)).await;
            stored().await
        };
        let copies = [stored().await, append(1).await, append(2).await];
        assert!(store.save(ann.clone(), Some(copies[2].tag), copies[writes_in_copy].clone()).await.unwrap());
        assert_eq!(append(3).await.data, "[1,2,3]");
        assert!(silo.health().to_string().contains("the store was set back"), "{}", silo.health());
        sleep(Duration::from_secs(30)).await;
        assert_eq!(silo.health().to_string(), "healthy");
        // A write by another process with the same silo id does not count as a rollback.
        write_as("a", &store, "ann", "[7]").await;
        let _ = Log::at(&silo, "ann").append(4).await;
        sleep(Duration::from_secs(1)).await;
        assert_eq!(stored().await.data, "[7]");
    }
}

#[tokio::test]
async fn a_state_that_is_too_large_is_refused_with_both_sizes() {
    let silo =
        Silo::builder("a").membership("memory://large".parse().unwrap()).network(&LoopbackNetwork::new());
    let silo =
        silo.actor_with(Options { max_state: 8, ..Options::default() }, |_| Log).start().await.unwrap();
    let log = Log::at(&silo, "ann");
    assert_eq!(log.append(1).await.unwrap(), 1);
    let refused = log.append(1_000_000).await.unwrap_err();
    assert!(refused.message().contains("has 11 bytes, the limit is 8"), "{refused}");
    assert_eq!(log.all().await.unwrap(), [1]);
}

#[tokio::test]
async fn a_state_with_another_schema_is_left_alone() {
    let (store, network) =
        (open(&"memory://schema".parse().unwrap(), "quark").unwrap(), LoopbackNetwork::new());
    let silo = start("a", "schema", &store, &network).await;
    Log::at(&silo, "ann").append(7).await.unwrap();
    drop(silo);
    let silo = Silo::builder("a").membership("memory://schema".parse().unwrap()).network(&network);
    let silo = silo.actor_with(Options { schema: 2, ..with(&store) }, |_| Log).start().await.unwrap();
    let refused = Log::at(&silo, "ann").all().await.unwrap_err();
    assert!(refused.message().contains("has the schema 1, the type has 2"), "{refused}");
    assert_eq!(store.load(ActorKey::new("Log", "ann")).await.unwrap().unwrap().schema, 1);
}

#[tokio::test]
async fn silos_with_different_stores_refuse_each_other() {
    let network = LoopbackNetwork::new();
    let stores =
        ["memory://first", "memory://second"].map(|url| open(&url.parse().unwrap(), "quark").unwrap());
    let _a = start("a", "different", &stores[0], &network).await;
    let builder = |id| Silo::builder(id).membership("memory://different".parse().unwrap()).network(&network);
    let other =
        builder("b").actor_with(with(&stores[1]), |_| Log).start().await.err().expect("another store");
    assert_eq!(other.kind(), ErrorKind::Incompatible, "{other}");
    let none = builder("c").actor(|_| Log).start().await.err().expect("no store");
    assert!(
        none.message().contains("silo c keeps the states of Log in memory, but silo a in the store"),
        "{none}"
    );
    let _same = start("d", "different", &stores[0], &network).await;
}

struct Other;

#[actor(state = u8)]
impl Other {
    async fn get(&self, state: &mut Turn<u8>) -> u8 {
        **state
    }
}

#[tokio::test]
async fn a_silo_with_two_stores_is_refused() {
    let stores = ["memory://one", "memory://two"].map(|url| open(&url.parse().unwrap(), "quark").unwrap());
    let silo = Silo::builder("a").membership("memory://two-stores".parse().unwrap());
    let silo = silo.actor_with(with(&stores[0]), |_| Log).actor_with(with(&stores[1]), |_| Other);
    let error = silo.start().await.err().expect("two stores");
    assert!(error.message().ends_with("give all types of a silo the same one"), "{error}");
}

/// A store that takes time, fails, and loses answers.
struct Troubled(Arc<dyn Store>);

impl Troubled {
    fn with_trouble<T: Send + 'static>(
        &self,
        _operation: &str,
        work: BoxFuture<'static, Result<T>>,
    ) -> BoxFuture<'static, Result<T>> {
        let away = || Error::new(ErrorKind::StorageUnavailable, "away");
        Box::pin(async move {
            sleep(Duration::from_micros(fastrand::u64(..3_000))).await;
            if fastrand::u8(..) < 2 {
                return Err(away());
            }
            let done = work.await;
            sleep(Duration::from_micros(fastrand::u64(..3_000))).await;
            if fastrand::u8(..) < 2 { Err(away()) } else { done }
        })
    }
}

impl Store for Troubled {
    forward!(|this| this.0 => id, list);
    forward!(|this| this.0 => load, save, delete; around with_trouble);
}

/// Crashes, cuts off, stops and starts silos, while a client appends entries. Returns the number of answered ones.
async fn live(seed: u64) -> usize {
    const SILOS: [&str; 3] = ["a", "b", "c"];
    let mut random = fastrand::Rng::with_seed(seed);
    let (cluster, network) = (format!("stored-{seed}"), LoopbackNetwork::with_seed(random.u64(..)));
    let memory = open(&format!("memory://{cluster}").parse().unwrap(), "quark").unwrap();
    let store: Arc<dyn Store> = Arc::new(Troubled(memory.clone()));
    network.delay(Duration::from_micros(50), Duration::from_millis(random.u64(1..10)));
    let mut silos = HashMap::from([("a", start("a", &cluster, &store, &network).await)]);
    let client =
        Client::builder().membership(format!("memory://{cluster}").parse().unwrap()).network(&network);
    let client = client.start().await.unwrap();
    let answered: Arc<Mutex<Vec<(usize, u64)>>> = Arc::default();
    let (mut calls, mut stops, end) = (Vec::new(), Vec::new(), Instant::now() + Duration::from_secs(4));
    for entry in 0.. {
        if Instant::now() > end {
            break;
        }
        let (one, other) = (SILOS[random.usize(..3)], SILOS[random.usize(..3)]);
        match random.u16(0..300) {
            0 => network.cut(one, other),
            1..4 => network.heal_all(),
            4 => network.reset(one, other),
            5 => network.stall(one, other, Duration::from_millis(random.u64(0..2_000))),
            6 => drop(silos.remove(one)),
            7 => stops.extend(silos.remove(one).map(|silo| {
                (one, tokio::spawn(async move { silo.stop(Duration::from_secs(2)).await.unwrap() }))
            })),
            8..14
                if !silos.contains_key(one)
                    && stops.iter().all(|(id, stop)| *id != one || stop.is_finished()) =>
            {
                silos.insert(one, start(one, &cluster, &store, &network).await);
            }
            _ => {}
        }
        let (actor, answered) = (random.usize(..5), answered.clone());
        let log = Log::at(&client, format!("{actor}")).timeout(Duration::from_secs(5));
        calls.push(tokio::spawn(async move {
            if log.append(entry).await.is_ok() {
                answered.lock().unwrap().push((actor, entry));
            }
        }));
        sleep(Duration::from_micros(random.u64(0..5_000))).await;
    }
    network.heal_all();
    futures_util::future::join_all(calls).await;
    for actor in 0..5 {
        let record = memory.load(ActorKey::new("Log", format!("{actor}"))).await.unwrap();
        let entries: Vec<u64> =
            record.map_or_else(Vec::new, |record| serde_json::from_slice(&record.data).unwrap());
        let mut once = entries.clone();
        once.sort_unstable();
        once.dedup();
        assert_eq!(once.len(), entries.len(), "seed {seed}: an entry was stored twice: {entries:?}");
        for (_, entry) in answered.lock().unwrap().iter().filter(|(of, _)| *of == actor) {
            assert!(entries.contains(entry), "seed {seed}: {entry} was answered and is lost: {entries:?}");
        }
    }
    answered.lock().unwrap().len()
}

#[test]
fn no_answered_entry_is_lost_and_none_is_stored_twice() {
    let seeds = std::env::var("QUARK_SIM_SEEDS").unwrap_or_else(|_| "0..5".to_owned());
    let (from, to) = seeds.split_once("..").expect("QUARK_SIM_SEEDS is from..to");
    let mut answered = 0;
    for seed in from.parse::<u64>().unwrap()..to.parse().unwrap() {
        fastrand::seed(seed);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        answered += runtime.unwrap().block_on(live(seed));
    }
    println!("{answered} answered");
    assert!(answered > 0);
}
