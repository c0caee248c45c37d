//! Redis servers started by tests: single ones, with sentinels, as a cluster, and with TLS.

use std::process::Command;
use std::sync::Mutex;

use quark_testbed::Redis;
pub(crate) use quark_testbed::{Folder, free_port};
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, FromRedisValue, RedisResult};

use crate::support::{LIMIT, eventually};

/// Returns true if redis-server was built with TLS. Runs it with an invalid configuration, so that it exits
/// immediately, and checks which line the error quotes.
pub(crate) fn has_tls() -> bool {
    let folder = Folder::new();
    let config = folder.file("redis.conf", "port 0\ntls-port 0\ntls-auth-clients maybe\n");
    let said = Command::new(Redis::program()).arg(&config).output().expect("redis-server runs");
    let said = String::from_utf8_lossy(&said.stdout).into_owned() + &String::from_utf8_lossy(&said.stderr);
    // Every build refuses the last line, but one without TLS fails earlier, at the second.
    said.contains("tls-auth-clients maybe")
}

/// A server on loopback, killed on drop.
pub(crate) struct Server {
    pub(crate) port: u16,
    redis: Redis,
    /// Kept open, because a server may be configured to accept no further connection.
    admin: Mutex<Option<MultiplexedConnection>>,
}

impl Server {
    /// Starts a server with these arguments in addition to the usual ones.
    pub(crate) async fn start(arguments: &[&str]) -> Self {
        Self::of(Redis::start(arguments).unwrap()).await
    }

    /// Starts a sentinel that monitors the primary at this port under this service name.
    pub(crate) async fn sentinel(service: &str, primary: u16, down_after: u32, more: &str) -> Self {
        let config = format!(
            "sentinel monitor {service} 127.0.0.1 {primary} 1\n\
             sentinel down-after-milliseconds {service} {down_after}\nsentinel failover-timeout {service} 5000\n{more}\n"
        );
        Self::of(Redis::sentinel(&config).unwrap()).await
    }

    async fn of(redis: Redis) -> Self {
        let mut server = Self { port: redis.port(), redis, admin: Mutex::default() };
        server.wait().await;
        server
    }

    async fn wait(&mut self) {
        let port = self.port;
        // A server that requires a password counts as answering, too.
        let admin = eventually("the Redis server answers", || async move {
            let connection = connection(&format!("redis://127.0.0.1:{port}")).await.ok()?;
            match redis::cmd("PING").exec_async(&mut connection.clone()).await {
                Err(error) if error.code() != Some("NOAUTH") => None,
                _ => Some(connection),
            }
        })
        .await;
        *self.admin.lock().expect("no panic while locked") = Some(admin);
    }

    pub(crate) fn url(&self) -> String {
        self.redis.url()
    }

    pub(crate) fn address(&self) -> String {
        self.redis.address()
    }

    /// Sends a command, given as words separated by spaces.
    pub(crate) async fn try_ask<T: FromRedisValue>(&self, words: &str) -> RedisResult<T> {
        let mut words = words.split(' ');
        let mut command = redis::cmd(words.next().expect("a command has a name"));
        words.for_each(|word| {
            command.arg(word);
        });
        self.send(&command).await
    }

    async fn send<T: FromRedisValue>(&self, command: &redis::Cmd) -> RedisResult<T> {
        let mut admin = self.admin.lock().expect("no panic while locked").clone().expect("a connection");
        match command.query_async(&mut admin).await {
            // A sentinel disconnects all clients of a server whose role it changes.
            Err(error) if error.is_connection_dropped() => {
                let mut admin = connection(&self.url()).await?;
                *self.admin.lock().expect("no panic while locked") = Some(admin.clone());
                command.query_async(&mut admin).await
            }
            done => done,
        }
    }

    pub(crate) async fn ask<T: FromRedisValue>(&self, words: &str) -> T {
        self.try_ask(words).await.unwrap_or_else(|error| panic!("{words}: {error}"))
    }

    pub(crate) async fn tell(&self, words: &str) {
        self.ask::<redis::Value>(words).await;
    }

    pub(crate) async fn has_key(&self, key: &str) -> bool {
        self.send(redis::cmd("EXISTS").arg(key)).await == Ok(true)
    }

    pub(crate) async fn subscribers(&self, channel: &str) -> u64 {
        let answer: RedisResult<(String, u64)> = self.try_ask(&format!("PUBSUB NUMSUB {channel}")).await;
        answer.map_or(0, |(_, count)| count)
    }

    pub(crate) fn kill(&mut self) {
        self.redis.kill();
    }

    /// Sends `STOP` or `CONT`.
    pub(crate) fn signal(&self, signal: &str) {
        match signal {
            "STOP" => self.redis.suspend().unwrap(),
            "CONT" => self.redis.resume().unwrap(),
            other => panic!("{other} is neither STOP nor CONT"),
        }
    }

    /// Restarts the server after a kill, at the same port, with the data in its folder.
    pub(crate) async fn revive(&mut self) {
        self.redis.start_again().unwrap();
        self.wait().await;
    }
}

/// Opens a connection with the time limits of the tests.
pub(crate) async fn connection(url: &str) -> RedisResult<MultiplexedConnection> {
    let config =
        AsyncConnectionConfig::new().set_connection_timeout(Some(LIMIT)).set_response_timeout(Some(LIMIT));
    redis::Client::open(url)?.get_multiplexed_async_connection_with_config(&config).await
}

/// A primary, its replica, and a sentinel that monitors them.
pub(crate) struct Watched {
    pub(crate) primary: Server,
    pub(crate) replica: Server,
    pub(crate) sentinel: Server,
}

impl Watched {
    pub(crate) async fn start(down_after: u32) -> Self {
        let primary = Server::start(&["--repl-diskless-sync-delay", "0"]).await;
        let of = primary.port.to_string();
        let replica = Server::start(&["--replicaof", "127.0.0.1", &of]).await;
        let sentinel = Server::sentinel("service", primary.port, down_after, "").await;
        let watched = Self { primary, replica, sentinel };
        let Self { replica, sentinel, .. } = &watched;
        eventually("the sentinel knows a replica that is in sync", || async {
            let info: String = replica.ask("INFO replication").await;
            let known: Vec<Vec<String>> = sentinel.ask("SENTINEL REPLICAS service").await;
            let healthy = known.iter().any(|replica| replica.iter().any(|word| word == "slave"));
            (healthy && info.contains("master_link_status:up")).then_some(())
        })
        .await;
        watched
    }

    pub(crate) fn url(&self) -> String {
        format!("redis+sentinel://{}/service", self.sentinel.address())
    }
}

/// A cluster of three primaries without replicas, each with a third of the slots.
pub(crate) struct Nodes(pub(crate) Vec<Server>);

impl Nodes {
    pub(crate) async fn start() -> Self {
        let mut nodes = Vec::new();
        for slots in [0..5_461, 5_461..10_923, 10_923..16_384] {
            let node = Self::node().await;
            let slots: Vec<_> = slots.map(|slot| slot.to_string()).collect();
            node.tell(&format!("CLUSTER ADDSLOTS {}", slots.join(" "))).await;
            node.tell(&format!("CLUSTER SET-CONFIG-EPOCH {}", nodes.len() + 1)).await;
            nodes.push(node);
        }
        for other in &nodes[1..] {
            nodes[0].tell(&format!("CLUSTER MEET 127.0.0.1 {}", other.port)).await;
        }
        let nodes = Self(nodes);
        nodes.settle().await;
        nodes
    }

    async fn node() -> Server {
        let arguments = "--cluster-enabled yes --cluster-config-file nodes.conf --cluster-node-timeout 1000 \
                         --cluster-require-full-coverage no --repl-diskless-sync-delay 0";
        Server::start(&arguments.split(' ').collect::<Vec<_>>()).await
    }

    /// Adds a replica of a node and waits until it is in sync.
    pub(crate) async fn add_replica_of(&self, node: usize) -> Server {
        let replica = Self::node().await;
        let primary: String = self.0[node].ask("CLUSTER MYID").await;
        replica.tell(&format!("CLUSTER MEET 127.0.0.1 {}", self.0[0].port)).await;
        eventually("the node becomes a replica", || async {
            replica.try_ask::<redis::Value>(&format!("CLUSTER REPLICATE {primary}")).await.ok()
        })
        .await;
        for node in &self.0 {
            eventually("the replica is in sync, knows all slots, and is known to all nodes", || async {
                let known: Vec<String> = node.ask(&format!("CLUSTER REPLICAS {primary}")).await;
                let slots: Vec<redis::Value> = replica.ask("CLUSTER SLOTS").await;
                let info: String = replica.ask("INFO replication").await;
                let is_known = known.iter().any(|line| line.contains(&replica.address()));
                (is_known && slots.len() == 3 && info.contains("master_link_status:up")).then_some(())
            })
            .await;
        }
        replica
    }

    /// Waits until every node knows all others and their slots.
    pub(crate) async fn settle(&self) {
        for node in &self.0 {
            eventually("the state of the cluster is ok", || async {
                let info: String = node.ask("CLUSTER INFO").await;
                let slots: Vec<redis::Value> = node.ask("CLUSTER SLOTS").await;
                (info.contains("cluster_state:ok")
                    && info.contains("cluster_slots_ok:16384")
                    && slots.len() == 3)
                    .then_some(())
            })
            .await;
        }
    }

    pub(crate) fn url(&self) -> String {
        let nodes: Vec<_> = self.0.iter().map(Server::address).collect();
        format!("redis+cluster://{}", nodes.join(","))
    }

    /// Returns the index of the node that holds this key.
    pub(crate) async fn node_of(&self, key: &str) -> usize {
        let slot: usize = self.0[0].ask(&format!("CLUSTER KEYSLOT {key}")).await;
        [5_461, 10_923, 16_384].iter().position(|end| slot < *end).expect("slots are below 16,384")
    }

    pub(crate) async fn has_key(&self, key: &str) -> bool {
        self.0[self.node_of(key).await].has_key(key).await
    }
}
