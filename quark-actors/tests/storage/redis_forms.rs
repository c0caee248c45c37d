//! The store in all deployments of Redis, and with the rights in docs/operating/redis.md.

use std::time::Duration;

use quark_actors::storage::commit::Outcome;
use quark_actors::storage::{ActorKey, StoreOptions, Tag, open, open_with};
use quark_actors::{Delivered, RedisCredentials};

use crate::contract::check_all_rules;
use crate::servers::{Folder, Nodes, Server, Watched, free_port, has_tls};
use crate::support::eventually;
use crate::{ann, commit, fence, left_out, record, refusal, store, unavailable};

/// The ACL line in the docs of Quark 0.1.0. Users have copied it.
pub(crate) const RELEASED_RIGHTS: &str = "ACL SETUSER quark-states on >PASSWORD ~quark:* resetchannels -@all +ping +info +get +set +eval \
    +hget +hset +hmget +hdel +del +zadd +zrem +zrange +zrangebylex +time +wait +select +role +cluster|slots +asking";

#[tokio::test]
async fn a_cluster_keeps_all_rules_with_the_released_rights() {
    let nodes = Nodes::start().await;
    for node in &nodes.0 {
        node.tell(RELEASED_RIGHTS).await;
    }
    check_all_rules(&*store(&nodes.url().replace("://", "://quark-states:PASSWORD@"))).await.unwrap();
    for node in &nodes.0 {
        assert_eq!(node.ask::<Vec<redis::Value>>("ACL LOG").await, []);
    }
}

#[tokio::test]
async fn a_write_waits_while_its_slot_is_moved() {
    let nodes = Nodes::start().await;
    let store = store(&nodes.url());
    store.id().await.unwrap();
    let from = nodes.node_of("{27c}").await;
    let (from, to) = (&nodes.0[from], &nodes.0[(from + 1) % 3]);
    let slot: u16 = from.ask("CLUSTER KEYSLOT {27c}").await;
    let (source, target): (String, String) = (from.ask("CLUSTER MYID").await, to.ask("CLUSTER MYID").await);
    to.tell(&format!("CLUSTER SETSLOT {slot} IMPORTING {source}")).await;
    from.tell(&format!("CLUSTER SETSLOT {slot} MIGRATING {target}")).await;
    let write = tokio::spawn(store.save(ann(), None, record("first")));
    while !to.ask::<String>("INFO errorstats").await.contains("TRYAGAIN") && !write.is_finished() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    for node in [to, from] {
        node.tell(&format!("CLUSTER SETSLOT {slot} NODE {target}")).await;
    }
    assert!(write.await.unwrap().unwrap());
    assert!(to.has_key("quark:{27c}:record:Cart:ann").await);
}

/// As in a planned failover, the former primary keeps its connections and accepts writes.
#[tokio::test]
async fn writes_follow_the_sentinels_without_a_broken_connection() {
    let (old, new) = (Server::start(&[]).await, Server::start(&[]).await);
    let sentinel = Server::sentinel("service", old.port, 60_000, "").await;
    let store = store(&format!("redis+sentinel://{}/service", sentinel.address()));
    assert!(store.save(ann(), None, record("")).await.unwrap());
    sentinel.tell("SENTINEL REMOVE service").await;
    sentinel.tell(&format!("SENTINEL MONITOR service 127.0.0.1 {} 1", new.port)).await;
    eventually("a write reaches the new primary", || async {
        store.save(ann(), None, record("")).await.ok()?;
        new.has_key("quark:{27c}:record:Cart:ann").await.then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_cluster_may_announce_by_address_the_nodes_whose_certificates_name_its_host() {
    if !has_tls() {
        return left_out("tls_and_passwords_work: redis-server has no TLS");
    }
    for (name, is_accepted) in [("localhost", true), ("other.example", false)] {
        let (folder, port) = (Folder::new(), free_port().to_string());
        let certified = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
        let certificate = folder.file("server.pem", &certified.cert.pem()).display().to_string();
        let key = folder.file("server.key", &certified.signing_key.serialize_pem()).display().to_string();
        let options = format!(
            "--tls-cert-file {certificate} --tls-key-file {key} --tls-ca-cert-file {certificate} --tls-auth-clients no \
             --tls-port {port} --tls-cluster yes --cluster-enabled yes --cluster-announce-ip 127.0.0.1"
        );
        let server = Server::start(&options.split(' ').collect::<Vec<_>>()).await;
        let slots: Vec<_> = (0..16_384).map(|slot| slot.to_string()).collect();
        server.tell(&format!("CLUSTER ADDSLOTS {}", slots.join(" "))).await;
        let store = store(&format!("rediss+cluster://localhost:{port}?ca={certificate}"));
        if is_accepted {
            eventually("the cluster serves", || async { store.id().await.ok() }).await;
        } else {
            assert!(refusal(&*store).await.contains("certificate"));
        }
    }
}

#[tokio::test]
async fn sentinels_lead_to_the_next_primary() {
    let mut redis = Watched::start(500).await;
    let store = store(&redis.url());
    let (id, first, second) = (store.id().await.unwrap(), record("first"), record("second"));
    assert!(store.save(ann(), None, first.clone()).await.unwrap());
    eventually("the replica has the record", || async {
        redis.replica.has_key("quark:{27c}:record:Cart:ann").await.then_some(())
    })
    .await;
    redis.primary.kill();
    let saved = eventually("another primary takes over", || async {
        store.save(ann(), Some(first.tag), second.clone()).await.ok()
    })
    .await;
    assert!(saved);
    assert_eq!(store.load(ann()).await.unwrap(), Some(second));
    assert_eq!(store.id().await.unwrap(), id);
    check_all_rules(&*store).await.unwrap();
}

#[tokio::test]
async fn tls_and_passwords_work_as_for_the_membership() {
    if !has_tls() {
        return left_out("tls_and_passwords_work: redis-server has no TLS");
    }
    let (folder, port) = (Folder::new(), free_port().to_string());
    let certified = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let certificate = folder.file("server.pem", &certified.cert.pem()).display().to_string();
    let key = folder.file("server.key", &certified.signing_key.serialize_pem()).display().to_string();
    let files = ["--tls-cert-file", &certificate, "--tls-key-file", &key, "--tls-ca-cert-file", &certificate];
    let options = ["--tls-auth-clients", "no", "--requirepass", "canary-s3cret", "--tls-port", &port];
    let _server = Server::start(&[&files[..], &options].concat()).await;

    let url = |login: &str| format!("rediss://{login}127.0.0.1:{port}?ca={certificate}");
    assert!(store(&url(":canary-s3cret@")).id().await.is_ok());
    let message = refusal(&*store(&url(":canary-wrong@"))).await;
    assert!(message.contains("WRONGPASS") && !message.contains("canary"), "{message}");
    let credentials = || {
        let mut options = StoreOptions::default();
        options.redis_credentials = Some(RedisCredentials::new(|| Ok((None, "canary-s3cret".to_owned()))));
        options
    };
    let with_callback = open_with(&url("").parse().unwrap(), "quark", credentials()).unwrap();
    assert!(with_callback.id().await.is_ok());
    for refused in [url(":canary-s3cret@"), "memory://test".to_owned()] {
        let error = open_with(&refused.parse().unwrap(), "quark", credentials()).err().unwrap();
        assert!(
            error.message().starts_with("redis_credentials=") && !error.message().contains("s3cret"),
            "{error}"
        );
    }
    let error = open(&"rediss://h?ca=/missing.pem".parse().unwrap(), "quark").err().unwrap();
    assert!(error.message().starts_with("storage=") && error.message().contains("/missing.pem"), "{error}");
}

#[tokio::test]
async fn a_write_waits_for_the_replicas_that_the_url_demands() {
    let redis = Watched::start(60_000).await;
    let at = |replicas| store(&format!("{}?replicas={replicas}", redis.primary.url()));
    let first = record("first");
    assert!(at(1).save(ann(), None, first.clone()).await.unwrap());
    assert!(redis.replica.has_key("quark:{27c}:record:Cart:ann").await);
    let error = at(2).save(ann(), Some(first.tag), record("second")).await.unwrap_err();
    assert!(unavailable(&error).contains("1 of the 2 required replicas"), "{error}");
    assert_eq!(error.delivered(), Delivered::Unknown);
    assert!(
        !at(1).save(ann(), Some(first.tag), record("third")).await.unwrap(),
        "the second write was stored"
    );
}

#[tokio::test]
async fn a_batch_waits_for_the_replicas_once_also_when_it_is_repeated() {
    let redis = Watched::start(60_000).await;
    let store = store(&format!("{}?replicas=1", redis.primary.url()));
    store.id().await.unwrap();
    let batch: Vec<_> = (0..100).map(|id| fence(ActorKey::new("Cart", id.to_string()), Tag(1))).collect();
    for _ in 0..2 {
        redis.primary.tell("CONFIG RESETSTAT").await;
        let results = commit(&*store, batch.clone()).await;
        assert!(results.into_iter().all(|result| result.unwrap() == Outcome::Stored));
        let counts: String = redis.primary.ask("INFO commandstats").await;
        assert!(
            counts.contains("cmdstat_wait:calls=1,") && counts.contains("cmdstat_set:calls=100,"),
            "{counts}"
        );
    }
}

/// Returns the words of the documented ACL line.
fn documented() -> Vec<String> {
    let docs = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/operating/redis.md");
    let docs = std::fs::read_to_string(docs).expect("docs/operating/redis.md is readable");
    let start = "ACL SETUSER quark-states ";
    let line =
        docs.lines().find(|line| line.starts_with(start)).expect("docs/operating/redis.md has the ACL line");
    line.replace(">PASSWORD", ">canary-s3cret").split(' ').map(str::to_owned).collect()
}

#[tokio::test]
async fn the_documented_rights_suffice_and_a_missing_one_is_named() {
    let server = Server::start(&[]).await;
    let words = documented();
    let url = server.url().replace("://", &format!("://{}:canary-s3cret@", words[2]));
    server.tell(&words.join(" ")).await;
    check_all_rules(&*store(&url)).await.unwrap();
    let refused: Vec<redis::Value> = server.ask("ACL LOG").await;
    assert!(refused.is_empty(), "{refused:?}");

    // These are for other deployments, or only for options and hints.
    let elsewhere = ["role", "cluster|slots", "asking", "select", "wait", "publish", "subscribe"];
    let commands: Vec<_> = words.iter().filter_map(|word| word.strip_prefix('+')).collect();
    assert!(commands.len() > 10, "{commands:?}");
    for command in commands.into_iter().filter(|command| !elsewhere.contains(command)) {
        server.tell(&format!("ACL SETUSER {} -{command}", words[2])).await;
        // Only the first use of a store needs `SET`.
        server.tell("DEL quark:store").await;
        let failure = check_all_rules(&*store(&url)).await.unwrap_err();
        assert!(
            failure.contains(&format!("'{command}'")) && failure.contains("docs/operating/redis.md"),
            "{command}: {failure}"
        );
        server.tell(&format!("ACL SETUSER {} +{command}", words[2])).await;
    }
}
