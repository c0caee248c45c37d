//! Redis Cluster, where the keys are distributed over several nodes.

use std::time::Duration;

use quark_core::{ErrorKind, Role};

use crate::redis_forms::servers::{Nodes, Server};
use crate::redis_forms::{degraded, healthy, key, refused_at_once, refused_client};
use crate::support::{Cluster, Listening, eventually, ids, info, listener, sees};

/// A silo's row as written by the original Quark.
fn original_row(id: &str, endpoint: &Listening) -> String {
    let address = endpoint.local_addr().unwrap();
    format!(
        r#"{{"SiloId":"{id}","Address":"{}","Port":{},"Status":1,"LastHeartbeat":"2026-01-29T10:15:30.1Z"}}"#,
        address.ip(),
        address.port()
    )
}

#[tokio::test]
async fn silos_in_a_cluster_join_leave_die_and_come_back() {
    let nodes = Nodes::start().await;
    let mut cluster = Cluster::in_redis(&nodes.url());
    let (a, b, c) = (cluster.member("a").await, cluster.member("b").await, cluster.member("c").await);
    for silo in [&a, &b, &c] {
        sees(silo, &["a", "b", "c"]).await;
    }
    let mut listening = 0;
    for node in &nodes.0 {
        listening += node.subscribers(&key(&cluster, "membership")).await;
    }
    assert_eq!(listening, 3);
    let error = cluster.try_member(info("b", &listener())).await.err().expect("the id is taken");
    assert_eq!(error.kind(), ErrorKind::IdInUse, "{error}");
    let incarnation = b.incarnation;
    b.crash();
    sees(&a, &["a", "c"]).await;
    sees(&c, &["a", "c"]).await;
    eventually("the evicting silo deletes the row", || async {
        (!nodes.has_key(&key(&cluster, "silo:b")).await).then_some(())
    })
    .await;
    let b = cluster.member("b").await;
    assert!(b.incarnation > incarnation);
    sees(&a, &["a", "b", "c"]).await;
    b.stop().await.unwrap();
    sees(&a, &["a", "c"]).await;
    assert!(!nodes.has_key(&key(&cluster, "silo:b")).await);
    assert_eq!((a.health().as_str(), c.health().as_str()), ("healthy", "healthy"));
}

#[tokio::test]
async fn one_of_many_concurrent_claims_of_an_id_in_a_cluster_succeeds() {
    let nodes = Nodes::start().await;
    let cluster = Cluster::in_redis(&nodes.url());
    let claims = (0..8).map(|_| {
        let handle = cluster.handle();
        async move {
            let (info, listener) = info("a", &listener());
            (handle.start(Role::Member(info)).await, handle, listener)
        }
    });
    let outcomes = futures_util::future::join_all(claims).await;
    assert_eq!(outcomes.iter().filter(|(started, ..)| started.is_ok()).count(), 1);
    for (started, ..) in &outcomes {
        assert!(started.as_ref().err().is_none_or(|error| error.kind() == ErrorKind::IdInUse), "{started:?}");
    }
}

#[tokio::test]
async fn original_silos_are_found_in_whichever_node_their_rows_are() {
    let nodes = Nodes::start().await;
    let mut cluster = Cluster::in_redis(&nodes.url());
    let endpoint = listener();
    let mut held = [0; 3];
    let mut expected = Vec::new();
    for i in 0.. {
        let id = format!("original-{i:02}");
        let row = key(&cluster, &format!("silo:{id}"));
        let place = nodes.node_of(&row).await;
        let node: &Server = &nodes.0[place];
        node.tell(&format!("SET {row} {}", original_row(&id, &endpoint))).await;
        held[place] += 1;
        expected.push(id);
        if held.iter().all(|rows| *rows > 0) {
            break;
        }
    }
    expected.insert(0, "a".to_owned());
    let a = cluster.member("a").await;
    assert_eq!(ids(&a.view()), expected);
}

#[tokio::test]
async fn a_cluster_configured_by_one_node_survives_the_loss_of_that_node() {
    let mut nodes = Nodes::start().await;
    let mut cluster = 'names: loop {
        let cluster = Cluster::in_redis(&format!("redis+cluster://{}", nodes.0[0].address()));
        for rest in ["index", "version", "silo:a", "silo:b", "incarnation:a", "incarnation:b"] {
            if nodes.node_of(&key(&cluster, rest)).await == 0 {
                continue 'names;
            }
        }
        break cluster;
    };
    let mut there = Cluster::in_redis(&nodes.url());
    there.config = cluster.config.clone();
    let a = cluster.member("a").await;
    nodes.0[0].kill();
    for node in &nodes.0[1..] {
        node.tell("CLIENT KILL TYPE normal").await;
        node.tell("CLIENT KILL TYPE pubsub").await;
    }
    let b = there.member("b").await;
    sees(&a, &["a", "b"]).await;
    healthy(&a).await;
    drop(b);
}

/// Finds a cluster name for which the row of silo c is on the last node, and all other keys that a, b and d need are on
/// other nodes.
async fn with_one_row_in_the_last_node(nodes: &Nodes) -> Cluster {
    'names: loop {
        let cluster = Cluster::in_redis(&nodes.url());
        if nodes.node_of(&key(&cluster, "silo:c")).await != 2 {
            continue;
        }
        for rest in ["index", "version", "silo:a", "silo:b", "silo:d", "claim:d", "incarnation:d"] {
            if nodes.node_of(&key(&cluster, rest)).await == 2 {
                continue 'names;
            }
        }
        for id in ["a", "b"] {
            if nodes.node_of(&key(&cluster, &format!("incarnation:{id}"))).await == 2 {
                continue 'names;
            }
        }
        return cluster;
    }
}

#[tokio::test]
async fn row_13_a_dead_node_affects_only_silos_whose_rows_it_had() {
    a_node_is_away(Server::kill, async |node| node.revive().await).await;
}

/// The node accepts connections but does not answer.
#[tokio::test]
async fn row_13_a_silent_node_affects_only_silos_whose_rows_it_had() {
    a_node_is_away(|node| node.signal("STOP"), async |node| node.signal("CONT")).await;
}

async fn a_node_is_away(leave: impl FnOnce(&mut Server), come_back: impl AsyncFnOnce(&mut Server)) {
    let mut nodes = Nodes::start().await;
    let mut cluster = with_one_row_in_the_last_node(&nodes).await;
    // As in production, the TTL is several times the longest wait for an answer.
    cluster.config.ttl = Duration::from_secs(15);
    let (a, b, c) = (cluster.member("a").await, cluster.member("b").await, cluster.member("c").await);
    for silo in [&a, &b, &c] {
        sees(silo, &["a", "b", "c"]).await;
    }
    let before = [&a, &b].map(|silo| silo.view().version());
    let nothing_but_d_changed = || {
        for (silo, before) in [&a, &b].into_iter().zip(before) {
            assert_eq!(silo.view().version(), before + 1);
        }
    };
    leave(&mut nodes.0[2]);
    degraded(&c, "").await;
    let d = cluster.member("d").await;
    assert_eq!(ids(&d.view()), ["a", "b", "d"], "a new silo does not see c");
    for silo in [&a, &b] {
        sees(silo, &["a", "b", "c", "d"]).await;
        healthy(silo).await;
    }
    nothing_but_d_changed();
    assert_eq!(c.health().as_str(), "degraded");
    come_back(&mut nodes.0[2]).await;
    nodes.settle().await;
    healthy(&c).await;
    for silo in [&a, &b, &c, &d] {
        sees(silo, &["a", "b", "c", "d"]).await;
    }
    assert!(nodes.has_key(&key(&cluster, "silo:c")).await);
    nothing_but_d_changed();
}

/// Waits until a row changes on this node.
async fn is_written(node: &Server, row: &str, asking: bool) {
    let read = || async {
        if asking {
            node.tell("ASKING").await;
        }
        node.try_ask::<Option<String>>(&format!("GET {row}")).await.ok().flatten()
    };
    let first = &read().await;
    eventually("the row is written on the node", || async { (read().await != *first).then_some(()) }).await;
}

/// A moved key can be read at its new node only with ASKING at first, and without it when the whole slot has moved.
#[tokio::test]
async fn a_row_is_found_after_it_moves_to_another_node() {
    let nodes = Nodes::start().await;
    let mut cluster = Cluster::in_redis(&nodes.url());
    let (a, b) = (cluster.member("a").await, cluster.member("b").await);
    sees(&a, &["a", "b"]).await;
    let health = a.watch_health();
    let row = key(&cluster, "silo:a");
    let slot: u16 = nodes.0[0].ask(&format!("CLUSTER KEYSLOT {row}")).await;
    let place = nodes.node_of(&row).await;
    let (from, to) = (&nodes.0[place], &nodes.0[(place + 1) % 3]);
    let (from_id, to_id): (String, String) = (from.ask("CLUSTER MYID").await, to.ask("CLUSTER MYID").await);
    to.tell(&format!("CLUSTER SETSLOT {slot} IMPORTING {from_id}")).await;
    from.tell(&format!("CLUSTER SETSLOT {slot} MIGRATING {to_id}")).await;
    from.tell(&format!("MIGRATE 127.0.0.1 {} {row} 0 5000", to.port)).await;
    is_written(to, &row, true).await;
    for node in [to, from] {
        node.tell(&format!("CLUSTER SETSLOT {slot} NODE {to_id}")).await;
    }
    is_written(to, &row, false).await;
    assert!(!health.has_changed().unwrap() && a.health().as_str() == "healthy", "{}", a.health());
    b.stop().await.unwrap();
    sees(&a, &["a"]).await;
}

#[tokio::test]
async fn row_13_when_a_primary_of_a_cluster_dies_its_replica_takes_over() {
    let mut nodes = Nodes::start().await;
    let replica = nodes.add_replica_of(2).await;
    let mut cluster = with_one_row_in_the_last_node(&nodes).await;
    let (a, b, c) = (cluster.member("a").await, cluster.member("b").await, cluster.member("c").await);
    for silo in [&a, &b, &c] {
        sees(silo, &["a", "b", "c"]).await;
    }
    let before = a.view().version();
    nodes.0[2].kill();
    degraded(&c, "").await;
    let what = format!("the replica takes over: {}", nodes.0[0].ask::<String>("CLUSTER NODES").await);
    eventually(&what, || async {
        replica.ask::<String>("INFO replication").await.contains("role:master").then_some(())
    })
    .await;
    healthy(&c).await;
    assert!(replica.has_key(&key(&cluster, "silo:c")).await);
    let d = cluster.member("d").await;
    assert_eq!(sees(&a, &["a", "b", "c", "d"]).await.version(), before + 1, "nothing but d changed");
    for silo in [&b, &c, &d] {
        sees(silo, &["a", "b", "c", "d"]).await;
    }
    let channel = key(&cluster, "membership");
    eventually("all silos are subscribed again", || async {
        let mut listening = replica.subscribers(&channel).await;
        for node in &nodes.0[..2] {
            listening += node.subscribers(&channel).await;
        }
        (listening == 4).then_some(())
    })
    .await;
    // The other silos, whose rows were on other nodes, must also look for c's row on its new node.
    c.stop().await.unwrap();
    sees(&a, &["a", "b", "d"]).await;
    sees(&b, &["a", "b", "d"]).await;
}

#[tokio::test]
async fn a_cluster_of_one_node_is_recognized_at_the_first_start() {
    let node = Server::start(&["--cluster-enabled", "yes"]).await;
    let slots: Vec<_> = (0..16_384).map(|slot| slot.to_string()).collect();
    node.tell(&format!("CLUSTER ADDSLOTS {}", slots.join(" "))).await;
    eventually("the state of the cluster is ok", || async {
        node.ask::<String>("CLUSTER INFO").await.contains("cluster_state:ok").then_some(())
    })
    .await;
    let error = refused_at_once(Cluster::in_redis(&node.url())).await;
    assert!(error.message().contains("redis+cluster://"), "{error}");
    let error = refused_client(&Cluster::in_redis(&node.url())).await;
    assert!(error.message().contains("redis+cluster://"), "{error}");
}

#[tokio::test]
async fn a_url_of_the_wrong_deployment_is_refused() {
    let server = Server::start(&[]).await;
    let error = refused_at_once(Cluster::in_redis(&server.url().replace("redis:", "redis+cluster:"))).await;
    assert!(
        error.message().contains("cluster support disabled") && error.message().contains("redis://"),
        "{error}"
    );
    let nodes = Nodes::start().await;
    let mut cluster = Cluster::in_redis("");
    while nodes.node_of(&key(&cluster, "version")).await == 0 {
        cluster = Cluster::in_redis("");
    }
    let config = cluster.config;
    let mut cluster = Cluster::in_redis(&nodes.0[0].url());
    cluster.config = config;
    cluster.config.start_timeout = Duration::from_secs(1);
    let error = crate::redis_forms::refused(cluster).await;
    assert!(error.message().contains("MOVED") && error.message().contains("redis+cluster://"), "{error}");
}
