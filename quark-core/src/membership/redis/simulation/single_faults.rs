//! Tests of single faults, some of which last for simulated minutes. The name of a test for a numbered fault in
//! dev/FAULTS.md begins with `row_` and that number.

use std::time::Duration;

use tokio::time::Instant;

use super::cluster::{SimulatedNetwork, SimulatedSilo};
use super::process::Process;
use super::store::{SimulatedStore, Snapshot};
use crate::membership::shared_rows::store::{MembershipStore as _, StoreBackend as _, WriteOutcome};
use crate::silo_info::SiloInfo;
use crate::types::names::SiloId;

/// Maximum time to notice a change that no message announces. The slowest mechanism is the scan for original silos,
/// every 60 s.
const LIMIT: Duration = Duration::from_secs(70);

fn id(id: &str) -> SiloId {
    id.parse().unwrap()
}

/// Silos that share a store and a network.
struct FaultTestCluster {
    store: SimulatedStore,
    network: SimulatedNetwork,
    silos: Vec<SimulatedSilo>,
}

impl FaultTestCluster {
    /// `skew` is the difference in seconds between the clocks of consecutive silos.
    async fn of(ids: &[&str], skew: i64) -> Self {
        let mut cluster = Self {
            store: SimulatedStore::default(),
            network: SimulatedNetwork::default(),
            silos: Vec::new(),
        };
        for (number, id) in ids.iter().enumerate() {
            cluster.start(id, number as u16 + 1, skew * number as i64).await;
        }
        cluster.wait_for_views(ids).await;
        cluster
    }

    async fn start(&mut self, name: &str, port: u16, skew: i64) {
        let endpoint = format!("10.0.0.1:{port}").parse().unwrap();
        let skew = time::Duration::seconds(skew);
        let started = SimulatedSilo::start(&self.store, &self.network, &id(name), &endpoint, skew).await;
        self.silos.push(started.unwrap());
    }

    fn remove(&mut self, name: &str) -> SimulatedSilo {
        let at = self.silos.iter().position(|silo| silo.id.as_str() == name).unwrap();
        self.silos.remove(at)
    }

    fn all_views_are(&self, ids: &[&str]) -> bool {
        let seen = |silo: &SimulatedSilo| {
            silo.visible_silos().iter().map(|(id, _)| id.to_string()).collect::<Vec<_>>()
        };
        self.silos.iter().all(|silo| seen(silo) == ids)
    }

    async fn wait_for_views(&self, ids: &[&str]) {
        let began = Instant::now();
        while !self.all_views_are(ids) {
            assert!(began.elapsed() < LIMIT, "not all see {ids:?} after {LIMIT:?}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Asserts that views do not change and all silos serve for the duration `lasting`.
    async fn assert_stable(&self, lasting: Duration) {
        let views = || self.silos.iter().map(|silo| silo.views.current().version()).collect::<Vec<_>>();
        let (began, before) = (Instant::now(), views());
        while began.elapsed() < lasting {
            tokio::time::sleep(Duration::from_millis(500)).await;
            assert_eq!(views(), before, "after {:?}", began.elapsed());
            assert!(self.silos.iter().all(SimulatedSilo::serves), "after {:?}", began.elapsed());
        }
    }

    fn health(&self) -> Vec<&'static str> {
        self.silos.iter().map(|silo| silo.views.health().as_str()).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn row_2_a_silo_that_comes_back_while_rows_are_lost_serves_only_when_it_knows_the_new_silos() {
    // The seed decides when the next heartbeat of the new silo comes.
    for seed in 0..100 {
        fastrand::seed(seed);
        let mut cluster = FaultTestCluster::of(&["a", "b", "c"], 0).await;
        let away = cluster.remove("a");
        away.process.set_stopped(true);
        cluster.wait_for_views(&["b", "c"]).await;
        cluster.start("d", 4, 0).await;
        cluster.wait_for_views(&["b", "c", "d"]).await;
        cluster.store.lose_messages();
        cluster.store.lose_rows();
        away.process.set_stopped(false);
        let began = Instant::now();
        while !away.serves() {
            assert!(began.elapsed() < LIMIT, "it does not serve again");
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        assert!(away.visible_silos().iter().any(|(other, _)| *other == id("d")), "seed {seed}");
    }
}

/// Starts the silos `a`, `b` and `c`, where `b` runs for the second time. Also returns the store as it was during the first.
async fn cluster_after_a_restart() -> (FaultTestCluster, Snapshot) {
    let mut cluster = FaultTestCluster::of(&["a", "b", "c"], 0).await;
    let snapshot = cluster.store.snapshot();
    tokio::time::sleep(Duration::from_secs(60)).await;
    cluster.remove("b").leave().await.unwrap();
    cluster.start("b", 8, 0).await;
    cluster.wait_for_views(&["a", "b", "c"]).await;
    tokio::time::sleep(Duration::from_millis(fastrand::u64(1_000..11_000))).await;
    (cluster, snapshot)
}

#[tokio::test(start_paused = true)]
async fn row_12_a_silo_that_restarts_with_an_emptied_or_restored_store_is_accepted_as_it_starts() {
    for (seed, is_restored) in (0..20).zip([true, false].into_iter().cycle()) {
        fastrand::seed(seed);
        let (mut cluster, snapshot) = cluster_after_a_restart().await;
        let before = cluster.remove("b").incarnation();
        if is_restored {
            cluster.store.fail_over_to(snapshot);
        } else {
            cluster.store.flush();
        }
        // Its own clock is an hour behind.
        cluster.start("b", 9, -3_600).await;
        let started = cluster.silos[2].incarnation();
        assert!(started > before, "seed {seed}: {started} after {before}");
        tokio::time::sleep(LIMIT).await;
        let is_known = |silo: &SimulatedSilo| silo.visible_silos().contains(&(id("b"), started));
        assert!(cluster.silos.iter().all(is_known), "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn row_12_a_successor_with_a_lower_number_learns_of_the_eviction_of_its_predecessor_before_its_next_heartbeat()
 {
    for seed in 0..20 {
        fastrand::seed(seed);
        let (mut cluster, _) = cluster_after_a_restart().await;
        // A single peer evicts without votes, whose suspicions could tell the successor by chance.
        cluster.remove("c").leave().await.unwrap();
        cluster.wait_for_views(&["a", "b"]).await;
        let before = cluster.remove("b").incarnation();
        cluster.store.flush();
        cluster.store.set_clock_back();
        cluster.start("b", 9, 0).await;
        let (successor, began) = (&cluster.silos[1], Instant::now());
        assert!(successor.incarnation() < before, "seed {seed}");
        while cluster.store.counter(&id("b")) <= before {
            assert!(began.elapsed() < LIMIT, "seed {seed}: nobody evicts the predecessor");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
        assert!(!successor.serves() || successor.incarnation() > before, "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn row_14_a_store_outage_of_ten_minutes_evicts_no_silo_and_degrades_the_health() {
    let mut cluster = FaultTestCluster::of(&["a", "b", "c"], 0).await;
    cluster.store.set_unavailable(true);
    cluster.assert_stable(Duration::from_secs(600)).await;
    assert_eq!(cluster.health(), ["degraded"; 3]);
    cluster.store.set_unavailable(false);
    cluster.assert_stable(Duration::from_secs(30)).await;
    assert_eq!(cluster.health(), ["healthy"; 3]);
    cluster.start("d", 4, 0).await;
    cluster.wait_for_views(&["a", "b", "c", "d"]).await;
}

#[tokio::test(start_paused = true)]
async fn row_14_a_store_that_is_slow_for_ten_minutes_evicts_no_silo() {
    let cluster = FaultTestCluster::of(&["a", "b", "c"], 0).await;
    cluster.store.set_latency(Duration::from_millis(3_500));
    cluster.assert_stable(Duration::from_secs(600)).await;
    cluster.store.set_latency(Duration::from_millis(1));
    cluster.assert_stable(Duration::from_secs(60)).await;
    assert_eq!(cluster.health(), ["healthy"; 3]);
}

#[tokio::test(start_paused = true)]
async fn row_16_without_any_message_views_converge_by_reading_the_rows() {
    let mut cluster = FaultTestCluster::of(&["a", "b", "c"], 0).await;
    cluster.store.lose_messages();
    cluster.start("d", 4, 0).await;
    cluster.wait_for_views(&["a", "b", "c", "d"]).await;
    cluster.remove("b").leave().await.unwrap();
    cluster.wait_for_views(&["a", "c", "d"]).await;
    drop(cluster.remove("a"));
    cluster.wait_for_views(&["c", "d"]).await;
}

#[tokio::test(start_paused = true)]
async fn row_16_lost_duplicate_late_and_forged_messages_have_no_effect() {
    let mut cluster = FaultTestCluster::of(&["a", "b", "c"], 0).await;
    cluster.store.set_bad_messages(100);
    for _ in 0..100 {
        for forged in ["leave:a", "join:b", "suspect:1:c", "leave:nobody", "", "suspect:x", "leave"] {
            cluster.store.publish(forged);
        }
    }
    cluster.assert_stable(Duration::from_secs(60)).await;
    cluster.start("d", 4, 0).await;
    cluster.wait_for_views(&["a", "b", "c", "d"]).await;
    cluster.remove("b").leave().await.unwrap();
    cluster.wait_for_views(&["a", "c", "d"]).await;
}

#[tokio::test(start_paused = true)]
async fn row_17_clocks_that_differ_by_an_hour_change_nothing() {
    let mut cluster = FaultTestCluster::of(&["a", "b", "c"], 3_600).await;
    cluster.assert_stable(Duration::from_secs(300)).await;
    drop(cluster.remove("b"));
    cluster.wait_for_views(&["a", "c"]).await;
    cluster.start("b", 2, -3_600).await;
    cluster.wait_for_views(&["a", "b", "c"]).await;
    cluster.assert_stable(Duration::from_secs(300)).await;
}

#[tokio::test(start_paused = true)]
async fn row_18_a_restart_takes_over_at_once_and_late_writes_of_the_earlier_incarnation_have_no_effect() {
    let mut cluster = FaultTestCluster::of(&["a", "b", "c"], 0).await;
    let earlier = SiloInfo::clone(cluster.silos[0].views.current().silo("b").unwrap());
    drop(cluster.remove("b"));
    let began = Instant::now();
    cluster.start("b", 9, 0).await;
    assert!(began.elapsed() < Duration::from_secs(1), "the restart must not wait for the row to expire");
    let later = cluster.silos.last().unwrap().incarnation();
    assert!(later > earlier.incarnation);
    cluster.wait_for_views(&["a", "b", "c"]).await;

    let late =
        cluster.store.backend_for(&id("b"), &std::sync::Arc::new(Process::default()), time::Duration::ZERO);
    late.end_incarnation(&earlier).await.unwrap();
    let state = late.read_state(None, Duration::from_secs(30)).await.unwrap();
    let written = late.write_row(&earlier, state.now, Duration::from_secs(30)).await.unwrap();
    assert!(matches!(written, WriteOutcome::Conflict(_)));
    late.announce(crate::membership::shared_rows::store::Announcement::Leave, &id("b")).await.unwrap();
    late.connect().await.unwrap();
    cluster.assert_stable(Duration::from_secs(60)).await;
    assert!(cluster.silos.iter().all(|silo| silo.visible_silos().contains(&(id("b"), later))));
}

#[tokio::test(start_paused = true)]
async fn row_16_an_original_silo_whose_message_was_lost_is_found_by_all_silos() {
    let mut cluster = FaultTestCluster::of(&["a", "b", "c"], 0).await;
    // Wait until the initial scan for original silos is over.
    tokio::time::sleep(Duration::from_secs(5)).await;
    let mut original = SiloInfo::new(id("original"), "10.0.0.1:99".parse().unwrap());
    original.protocol_version = None;
    cluster.network.answer(&original.silo_id, &original.endpoint);
    cluster.store.put_row(&original);
    cluster.wait_for_views(&["a", "b", "c", "original"]).await;
    cluster.start("d", 4, 0).await;
    assert_eq!(cluster.silos[3].visible_silos().len(), 5, "the original silo is in the index");
    cluster.wait_for_views(&["a", "b", "c", "d", "original"]).await;
    cluster.assert_stable(Duration::from_secs(300)).await;
}

/// Stops all but the first `left` silos with `stop` and returns the time until the remaining ones have noticed.
async fn detection_time(left: usize, of: usize, stop: impl Fn(&mut FaultTestCluster, &str)) -> Duration {
    let ids: Vec<String> = (0..of).map(|number| format!("silo-{number:02}")).collect();
    let ids: Vec<&str> = ids.iter().map(String::as_str).collect();
    let mut cluster = FaultTestCluster::of(&ids, 0).await;
    // A random time between heartbeats.
    tokio::time::sleep(Duration::from_millis(fastrand::u64(0..20_000))).await;
    let began = Instant::now();
    ids[left..].iter().for_each(|id| stop(&mut cluster, id));
    while !cluster
        .silos
        .iter()
        .filter(|silo| !silo.process.is_stopped())
        .all(|silo| silo.visible_silos().len() == left)
    {
        assert!(began.elapsed() < LIMIT, "{left} of {of} silos do not notice");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    began.elapsed()
}

#[tokio::test(start_paused = true)]
async fn silos_that_die_together_are_evicted_within_five_seconds() {
    for (left, of) in [(1, 2), (1, 3), (2, 4), (1, 4), (2, 12), (1, 12)] {
        for _ in 0..4 {
            let took = detection_time(left, of, |cluster, id| drop(cluster.remove(id))).await;
            assert!(took <= Duration::from_secs(5), "{left} of {of} silos left: {took:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn silos_that_stop_together_are_evicted_within_fifteen_seconds() {
    let stop = |cluster: &mut FaultTestCluster, id: &str| {
        cluster.silos.iter().find(|silo| silo.id.as_str() == id).unwrap().process.set_stopped(true);
    };
    for (left, of) in [(1, 2), (1, 3), (2, 4), (1, 4), (2, 12), (1, 12)] {
        for _ in 0..4 {
            let took = detection_time(left, of, stop).await;
            assert!(took <= Duration::from_secs(15), "{left} of {of} silos left: {took:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn health_names_the_silos_that_do_not_answer_until_they_are_evicted() {
    let cluster = FaultTestCluster::of(&["a", "b", "c"], 0).await;
    cluster.silos[1..].iter().for_each(|silo| silo.process.set_stopped(true));
    let survivor = &cluster.silos[0];
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(survivor.visible_silos().len(), 3);
    assert_eq!(survivor.views.health().to_string(), "degraded: silos: no answer from b, c");
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!((survivor.visible_silos().len(), survivor.views.health().as_str()), (1, "healthy"));
}

#[tokio::test(start_paused = true)]
async fn a_silo_that_reaches_the_store_but_no_peer_evicts_no_live_silo() {
    for is_refused in [true, false] {
        let cluster = FaultTestCluster::of(&["a", "b", "c"], 0).await;
        let (a, b, c) = (id("a"), id("b"), id("c"));
        if is_refused {
            cluster.network.refuse(&a);
        } else {
            cluster.network.cut(&a, &b, true);
            cluster.network.cut(&a, &c, true);
        }
        let counter = || cluster.silos[1..].iter().map(SimulatedSilo::incarnation).collect::<Vec<_>>();
        let before = counter();
        for _ in 0..600 {
            tokio::time::sleep(Duration::from_millis(500)).await;
            assert!(cluster.silos[1..].iter().all(SimulatedSilo::serves));
        }
        assert_eq!(counter(), before, "refused: {is_refused}");
    }
}

#[tokio::test(start_paused = true)]
async fn two_silos_without_a_link_remain_members_while_they_reach_the_store() {
    let cluster = FaultTestCluster::of(&["a", "b"], 0).await;
    cluster.network.cut(&id("a"), &id("b"), true);
    cluster.assert_stable(Duration::from_secs(300)).await;
    assert_eq!(cluster.health(), ["degraded"; 2]);
}

#[tokio::test(start_paused = true)]
async fn behind_the_database_locks_and_outages_evict_no_living_silo_and_a_dead_one_goes() {
    for seed in 0..30 {
        fastrand::seed(seed);
        let mut random = fastrand::Rng::with_seed(seed);
        let names = &["a", "b", "c", "d"][..random.usize(2..=4)];
        let mut cluster = FaultTestCluster::of(names, 0).await;
        let first: Vec<_> = cluster.silos[1..].iter().map(SimulatedSilo::incarnation).collect();
        for _ in 0..6 {
            cluster.network.go_through(&cluster.store, random.bool());
            cluster.store.set_unavailable(random.bool());
            tokio::time::sleep(Duration::from_millis(random.u64(100..70_000))).await;
        }
        cluster.store.set_unavailable(false);
        drop(cluster.remove("a"));
        cluster.wait_for_views(&names[1..]).await;
        cluster.network.go_through(&cluster.store, false);
        assert!(cluster.silos.iter().map(SimulatedSilo::incarnation).eq(first), "seed {seed}");
        // A successor waits beyond its `start_timeout` for the verdict.
        drop(cluster.remove("b"));
        cluster.start("b", 9, 0).await;
        cluster.wait_for_views(&names[1..]).await;
    }
}
