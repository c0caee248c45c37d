//! Silos whose store starts late, loses a shard, or has its clock set back.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use quark_actors::host::Options;
use quark_actors::storage::{ActorKey, MemoryStore, Store};
use quark_actors::{LoopbackNetwork, Result, Silo, Turn, WithActors as _, actor};
use tokio::time::{Instant, sleep};

use crate::servers::{Nodes, Server};
use crate::store;
use crate::support::{eventually, unique};

const SECOND: Duration = Duration::from_secs(1);

/// The ids of the actors whose reminder has come.
type Rung = Arc<Mutex<Vec<String>>>;

struct Bell(String, Rung);

#[actor(state = u64)]
impl Bell {
    async fn set(&self, turn: &mut Turn<u64>, seconds: u64) -> Result<()> {
        turn.remind("_ring", Duration::from_secs(seconds))
    }

    async fn _ring(&self, _turn: &mut Turn<u64>) {
        self.1.lock().unwrap().push(self.0.clone());
    }
}

async fn start(store: Arc<dyn Store>) -> (Silo, Rung) {
    let (rung, options) = (Rung::default(), Options { store: Some(store), ..Options::default() });
    let shared = rung.clone();
    let silo = Silo::builder("a").membership(format!("memory://{}", unique("bells")).parse().unwrap());
    let silo = silo
        .network(&LoopbackNetwork::new())
        .actor_with(options, move |id: &str| Bell(id.to_owned(), shared.clone()));
    (silo.start().await.unwrap(), rung)
}

#[tokio::test]
async fn a_start_waits_for_redis() {
    let mut server = Server::start(&[]).await;
    server.kill();
    let starting = start(store(&server.url()));
    let later = async {
        sleep(SECOND / 5).await;
        server.revive().await;
    };
    let ((silo, _), ()) = tokio::join!(starting, later);
    Bell::at(&silo, "1").set(60).await.unwrap();
}

#[tokio::test]
async fn a_dead_shard_stops_only_its_own_actors_and_reminders_although_it_has_the_id() {
    let mut nodes = Nodes::start().await;
    let (silo, rung) = start(store(&nodes.url())).await;
    let (home, mut living) = (nodes.node_of("quark:store").await, BTreeSet::new());
    let ids: Vec<_> = (0..12).map(|id| id.to_string()).collect();
    for id in &ids {
        if nodes.node_of(&format!("{{{:03x}}}", ActorKey::new("Bell", id.as_str()).partition())).await != home
        {
            living.insert(id.clone());
        }
    }
    assert!(!living.is_empty() && living.len() < ids.len());
    nodes.0[home].kill();
    for id in &ids {
        let set = Bell::at(&silo, id.as_str()).set(0).await;
        assert_eq!(set.is_ok(), living.contains(id), "{id}: {set:?}");
    }
    let have_rung = || rung.lock().unwrap().iter().cloned().collect::<BTreeSet<_>>();
    eventually("the reminders of the other shards come", || async { (have_rung() == living).then_some(()) })
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_reminder_comes_once_when_a_clock_that_was_set_back_reaches_its_time() {
    let (began, time) = (Instant::now(), SystemTime::now());
    let clock = move || {
        time + began.elapsed() - if began.elapsed() > 30 * SECOND { 100 * SECOND } else { Duration::ZERO }
    };
    let (silo, rung) = start(Arc::new(MemoryStore::with_clock(clock))).await;
    Bell::at(&silo, "before").set(10).await.unwrap();
    Bell::at(&silo, "after").set(60).await.unwrap();
    sleep(159 * SECOND).await;
    assert_eq!(*rung.lock().unwrap(), ["before"]);
    sleep(2 * SECOND).await;
    assert_eq!(*rung.lock().unwrap(), ["before", "after"]);
}
