//! A Redis Cluster whose shards have a primary and a replica each, and its failovers.

use std::path::Path;
use std::time::{Duration, Instant};

use quark_testbed::{HUB_ADDRESS, Place, Redis};

use crate::Result;
use crate::redis_connection::connect;

pub(crate) const SHARDS: usize = 3;
const SLOTS: usize = 16_384;
const FIRST_PORT: u16 = 7001;
/// The time limit for a failover, and for a node to become a replica.
const LIMIT: Duration = Duration::from_secs(60);
const SETTINGS: &str = "--cluster-enabled yes --cluster-node-timeout 2000 --cluster-require-full-coverage no \
                        --appendonly yes --appendfsync always --repl-diskless-sync-delay 0";

/// Nodes `2 * shard` and `2 * shard + 1` are one shard.
pub(crate) struct Shards(Vec<Redis>);

/// How a primary fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    Kill,
    Pause,
}

impl Shards {
    /// The URL for the silos. A write waits for all replicas of its shard.
    pub(crate) fn url() -> String {
        let nodes: Vec<_> = ports().map(|port| format!("{HUB_ADDRESS}:{port}")).collect();
        format!("redis+cluster://{}?replicas=1", nodes.join(","))
    }

    /// Starts the nodes, whose logs are in `folder`, and waits until each shard has its replica.
    pub(crate) async fn start(hub: &Place, folder: &Path) -> Result<Self> {
        let start = |port| {
            let log = folder.join(format!("redis-{port}.log")).display().to_string();
            let settings: Vec<_> = SETTINGS.split(' ').chain(["--logfile", &log]).collect();
            Redis::start_at(hub, port, &settings)
        };
        let shards = Self(ports().map(start).collect::<std::io::Result<_>>()?);
        for node in 0..2 * SHARDS {
            shards.ask(node, &format!("CLUSTER SET-CONFIG-EPOCH {}", node + 1)).await?;
        }
        for node in 1..2 * SHARDS {
            shards.ask(node, &format!("CLUSTER MEET {HUB_ADDRESS} {FIRST_PORT}")).await?;
        }
        for shard in 0..SHARDS {
            let slots: Vec<_> =
                (shard * SLOTS / SHARDS..(shard + 1) * SLOTS / SHARDS).map(|slot| slot.to_string()).collect();
            shards.ask(2 * shard, &format!("CLUSTER ADDSLOTS {}", slots.join(" "))).await?;
        }
        for shard in 0..SHARDS {
            let primary = shards.ask(2 * shard, "CLUSTER MYID").await?;
            shards.until(2 * shard + 1, &format!("CLUSTER REPLICATE {primary}"), "OK").await?;
        }
        for shard in 0..SHARDS {
            shards.primary(shard).await?;
        }
        for node in 0..2 * SHARDS {
            shards.until(node, "CLUSTER INFO", &format!("cluster_slots_ok:{SLOTS}")).await?;
        }
        Ok(shards)
    }

    /// Lets the primary of a shard fail until `lasting` after its replica has taken over, and waits until it is the replica.
    pub(crate) async fn fail_over(
        &mut self,
        shard: usize,
        failure: Failure,
        lasting: Duration,
    ) -> Result<()> {
        let primary = self.primary(shard).await?;
        match failure {
            Failure::Kill => self.0[primary].kill(),
            Failure::Pause => self.0[primary].suspend()?,
        }
        let taken_over = self.until(primary ^ 1, "INFO replication", "role:master").await;
        tokio::time::sleep(lasting).await;
        match failure {
            Failure::Kill => self.0[primary].start_again()?,
            Failure::Pause => self.0[primary].resume()?,
        }
        taken_over?;
        self.primary(shard).await.map(drop)
    }

    /// Waits until one node of a shard is a replica that is up to date, and returns the other.
    async fn primary(&self, shard: usize) -> Result<usize> {
        let began = Instant::now();
        while began.elapsed() < LIMIT {
            for node in [2 * shard, 2 * shard + 1] {
                if self.says(node, "INFO replication", "master_link_status:up").await {
                    return Ok(node ^ 1);
                }
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Err(format!("shard {shard} of the Redis Cluster has had no replica for {LIMIT:?}").into())
    }

    async fn until(&self, node: usize, command: &str, expected: &str) -> Result<()> {
        let began = Instant::now();
        while !self.says(node, command, expected).await {
            if began.elapsed() > LIMIT {
                return Err(format!("Redis node {node} has not said {expected} within {LIMIT:?}").into());
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    }

    async fn says(&self, node: usize, command: &str, expected: &str) -> bool {
        self.ask(node, command).await.is_ok_and(|answer| answer.contains(expected))
    }

    async fn ask(&self, node: usize, command: &str) -> Result<String> {
        let words: Vec<_> = command.split(' ').collect();
        Ok(redis::Cmd::new().arg(words).query_async(&mut connect(&self.0[node]).await?).await?)
    }
}

fn ports() -> impl Iterator<Item = u16> {
    (FIRST_PORT..).take(2 * SHARDS)
}
