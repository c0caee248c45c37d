//! The load that a large cluster puts on its store, and the time until all silos know of a change. Store, network and
//! clock are simulated, so the results do not depend on the machine. `cargo xtask scale --simulated N` prints them.
//!
//! Model: an operation reaches the store within 1 ms and occupies it for 5 µs, without concurrency. Messages arrive
//! immediately, and a probe takes 2 ms. Computation in the silos takes no time.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::Instant;

use super::cluster::{SimulatedNetwork, SimulatedSilo};
use super::store::{SimulatedStore, WorkCounts};
use crate::membership::Role;
use crate::silo_info::SiloInfo;

const SERVICE_TIME: Duration = Duration::from_micros(5);
const IDLE_PERIOD: Duration = Duration::from_secs(30);
/// Longer than a heartbeat interval.
const OBSERVATION_PERIOD: Duration = Duration::from_secs(11);
const LIMIT: Duration = Duration::from_secs(60);

struct ScaleTestCluster {
    store: SimulatedStore,
    network: SimulatedNetwork,
}

impl ScaleTestCluster {
    async fn start(&self, number: usize) -> SimulatedSilo {
        let endpoint = format!("10.0.0.1:{}", number + 1).parse().unwrap();
        let mut info = SiloInfo::new(format!("silo-{number:05}").parse().unwrap(), endpoint);
        // Without actor types no rings are computed.
        info.actor_types = Some(Vec::new());
        let endpoint = info.endpoint.clone();
        SimulatedSilo::start_as(
            Role::Member(info),
            &self.store,
            &self.network,
            &endpoint,
            time::Duration::ZERO,
        )
        .await
        .unwrap()
    }
}

/// Waits until all views contain `count` silos and returns the time since `since`.
async fn wait_for_views(silos: &[SimulatedSilo], count: usize, since: Instant) -> Duration {
    while !silos.iter().all(|silo| silo.views.current().silos().len() == count) {
        assert!(since.elapsed() < LIMIT, "not all see {count} silos after {LIMIT:?}");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    since.elapsed()
}

fn each(before: WorkCounts, after: WorkCounts, count: usize) -> String {
    let each = |before: u64, after: u64| (after - before) as f64 / count as f64;
    format!(
        "{:.2} | {:.2} | {:.2}",
        each(before.operations, after.operations),
        each(before.rows, after.rows),
        each(before.messages, after.messages)
    )
}

#[test]
fn a_change_costs_each_silo_of_a_large_cluster_no_more_than_one_of_a_small() {
    let count: usize = std::env::var("QUARK_SCALE_AGENTS").map_or(60, |text| text.parse().expect("a number"));
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    runtime.block_on(async {
        let cluster = ScaleTestCluster { store: SimulatedStore::default(), network: SimulatedNetwork::default() };
        cluster.store.set_service_time(SERVICE_TIME);
        println!("| {count} silos, for each | seen by all after | operations | rows read | messages |\n|---|---|---|---|---|");
        let (before, began) = (cluster.store.work(), Instant::now());
        let silos = join_all((0..count).map(|number| cluster.start(number))).await;
        let took = wait_for_views(&silos, count, began).await;
        tokio::time::sleep(OBSERVATION_PERIOD * 2).await;
        println!("| start of all at once | {took:?} | {} |", each(before, cluster.store.work(), count));

        let before = cluster.store.work();
        tokio::time::sleep(IDLE_PERIOD).await;
        let idle = cluster.store.work();
        println!("| {} s of rest | – | {} |", IDLE_PERIOD.as_secs(), each(before, idle, count));
        let done = |before: WorkCounts, after: WorkCounts| {
            let (operations, rows) = (after.operations - before.operations, after.rows - before.rows);
            (operations as f64 / count as f64, rows as f64 / count as f64)
        };
        let rest = OBSERVATION_PERIOD.as_secs_f64() / IDLE_PERIOD.as_secs_f64();
        let (operations, rows) = done(before, idle);

        let (mut extra, mut newcomer) = (Vec::new(), None);
        for change in ["join", "leave", "join", "kill"] {
            let (before, began) = (cluster.store.work(), Instant::now());
            match (change, newcomer.take()) {
                ("join", _) => newcomer = Some(cluster.start(count).await),
                ("leave", Some(silo)) => SimulatedSilo::leave(silo).await.unwrap(),
                (_, killed) => drop::<Option<SimulatedSilo>>(killed),
            }
            let took = wait_for_views(&silos, count + usize::from(newcomer.is_some()), began).await;
            tokio::time::sleep(OBSERVATION_PERIOD).await;
            let after = cluster.store.work();
            println!("| {change}, and {} s after it | {took:?} | {} |", OBSERVATION_PERIOD.as_secs(), each(before, after, count));
            let of_change = done(before, after);
            extra.push((of_change.0 - operations * rest, of_change.1 - rows * rest));
        }
        let is_little = |(operations, rows): &(f64, f64)| *operations < 12.0 && *rows < 16.0;
        assert!(extra.iter().all(is_little), "operations and rows read per silo, for each change: {extra:?}");
    });
}
