//! Redis servers that are down, slow or full, or that lose states.

use std::time::Duration;

use futures_util::future::join_all;
use quark_actors::Delivered;
use quark_actors::storage::ActorKey;

use crate::servers::Server;
use crate::support::{eventually, raw};
use crate::{ann, record, refusal, store, unavailable};

#[tokio::test]
async fn a_redis_that_deletes_states_is_refused() {
    let server = Server::start(&["--maxmemory", "100mb", "--maxmemory-policy", "allkeys-lru"]).await;
    let message = refusal(&*store(&server.url())).await;
    assert!(message.contains("maxmemory-policy allkeys-lru, which deletes states"), "{message}");
    assert!(message.ends_with("set it to noeviction"), "{message}");
    server.tell("CONFIG SET maxmemory-policy volatile-lru").await;
    store(&server.url()).id().await.unwrap();
}

#[tokio::test]
async fn a_later_format_is_refused() {
    let server = Server::start(&[]).await;
    for (text, said) in [
        ("4", "the store has format 4, and this release needs format 3"),
        ("x", "unreadable text in the key quark:store"),
    ] {
        server.tell(&format!("SET quark:store {text}")).await;
        assert!(refusal(&*store(&server.url())).await.contains(said));
    }
    server.tell("DEL quark:store").await;
    server.tell("HSET quark:{27c}:record:Cart:ann meta x data y").await;
    let error = store(&server.url()).load(ann()).await.unwrap_err();
    assert!(
        unavailable(&error).ends_with("has an unreadable record in the key quark:{27c}:record:Cart:ann"),
        "{error}"
    );
}

#[tokio::test]
async fn a_connection_that_redis_closed_is_no_error() {
    let server = Server::start(&[]).await;
    let store = store(&server.url());
    let (first, second) = (record("first"), record("second"));
    assert!(store.save(ann(), None, first.clone()).await.unwrap());
    server.tell("CLIENT KILL TYPE normal SKIPME yes").await;
    assert!(store.save(ann(), Some(first.tag), second.clone()).await.unwrap());
    server.tell("CLIENT KILL TYPE normal SKIPME yes").await;
    assert_eq!(store.load(ann()).await.unwrap(), Some(second.clone()));
    server.tell("CLIENT KILL TYPE normal SKIPME yes").await;
    assert!(store.delete(ann(), second.tag).await.unwrap());
}

/// The first attempt gets no answer in time, but is carried out later.
#[tokio::test]
async fn a_write_without_an_answer_is_repeated_and_applied_once() {
    let server = Server::start(&[]).await;
    let store = store(&server.url());
    let first = record("first");
    assert!(store.save(ann(), None, first.clone()).await.unwrap());
    server.signal("STOP");
    let deletion = tokio::spawn(store.delete(ann(), first.tag));
    // Longer than the limit for one answer.
    tokio::time::sleep(Duration::from_millis(3_500)).await;
    server.signal("CONT");
    assert!(deletion.await.unwrap().unwrap());
    assert_eq!(store.load(ann()).await.unwrap(), None);
}

/// Only one operation tries to reconnect; the others share its failure.
#[tokio::test]
async fn many_operations_fail_together_while_redis_is_silent() {
    let server = Server::start(&[]).await;
    let store = store(&server.url());
    store.id().await.unwrap();
    server.signal("STOP");
    let loads = join_all((0..100).map(|i| store.load(ActorKey::new("Cart", i.to_string()))));
    // One after the other, their timeouts would take several minutes.
    let results = quark_testbed::InTime::in_time(
        tokio::time::timeout(Duration::from_secs(60), loads).await,
        "all loads fail",
    );
    for result in results {
        unavailable(&result.unwrap_err());
    }
    server.signal("CONT");
    eventually("the store is back", || async { store.load(ann()).await.ok() }).await;
}

#[tokio::test]
async fn a_write_that_cannot_be_sent_is_not_in_doubt() {
    let mut server = Server::start(&[]).await;
    let store = store(&server.url());
    store.id().await.unwrap();
    server.kill();
    eventually("the store notices it", || async { store.load(ann()).await.err() }).await;
    let error = store.save(ann(), None, record("")).await.unwrap_err();
    assert_eq!(error.delivered(), Delivered::No, "{error}");
    server.revive().await;
    eventually("the store is back", || async { store.load(ann()).await.ok() }).await;
}

#[tokio::test]
async fn a_full_redis_is_named_and_keeps_its_states() {
    let server = Server::start(&["--maxmemory", "1", "--maxmemory-policy", "noeviction"]).await;
    server.tell("CONFIG SET maxmemory 0").await;
    let store = store(&server.url());
    let first = record("first");
    assert!(store.save(ann(), None, first.clone()).await.unwrap());
    server.tell("CONFIG SET maxmemory 1").await;
    let connections = connections(&server).await;
    for _ in 0..10 {
        let error = store.save(ann(), Some(first.tag), record("second")).await.unwrap_err();
        assert!(unavailable(&error).ends_with("raise maxmemory, or delete other keys"), "{error}");
        assert_eq!(error.delivered(), Delivered::No);
    }
    assert_eq!(store.load(ann()).await.unwrap(), Some(first.clone()));
    assert_eq!(self::connections(&server).await, connections, "the errors do not need other connections");
    server.tell("CLIENT KILL TYPE normal SKIPME yes").await;
    assert_eq!(store.load(ann()).await.unwrap().as_ref(), Some(&first), "a new connection can read too");
    let tool = crate::store(&server.url());
    assert_eq!(tool.list(None, None, 10).await.unwrap().len(), 1);
    assert!(tool.delete(ann(), first.tag).await.unwrap(), "a deletion makes room");
}

#[tokio::test]
async fn an_emptied_redis_is_reported_and_keeps_its_id_whoever_comes_first() {
    let server = Server::start(&[]).await;
    let running = store(&server.url());
    let (id, commits) = (running.id().await.unwrap(), running.commits().unwrap());
    assert_eq!(commits.problem(), None);
    server.tell("FLUSHALL").await;
    assert_eq!(store(&server.url()).list(None, None, 10).await.unwrap(), []);
    assert_eq!(server.ask::<u64>("DBSIZE").await, 0, "reads create nothing");
    assert_ne!(store(&server.url()).id().await.unwrap(), id);
    server.tell("CLIENT KILL TYPE normal SKIPME yes").await;
    assert!(running.save(ann(), None, record("")).await.unwrap());
    assert_eq!(store(&server.url()).id().await.unwrap(), id);
    assert!(commits.problem().unwrap().contains("has lost its data"));
}

#[tokio::test]
async fn a_redis_that_refuses_wait_is_named_before_the_first_write() {
    let server = Server::start(&[]).await;
    server.tell("ACL SETUSER default -wait").await;
    let message = refusal(&*store(&format!("{}?replicas=1", server.url()))).await;
    assert!(message.contains("refuses WAIT, which replicas= needs"), "{message}");
}

/// Returns the number of connections that the server has accepted.
async fn connections(server: &Server) -> String {
    let info: String = server.ask("INFO stats").await;
    info.lines().find(|line| line.starts_with("total_connections_received")).unwrap().to_owned()
}

#[tokio::test]
async fn a_redis_that_lost_its_data_keeps_its_id_and_another_one_is_refused() {
    let mut server = Server::start(&[]).await;
    let store = store(&server.url());
    let id = store.id().await.unwrap();
    server.kill();
    server.revive().await;
    assert_eq!(eventually("the store is back", || async { store.id().await.ok() }).await, id);
    assert_eq!(crate::store(&server.url()).id().await.unwrap(), id, "later silos use the same store");
    let mut redis = raw(&server.url()).await;
    redis::cmd("SET").arg("quark:store").arg("1 other").exec_async(&mut redis).await.unwrap();
    server.tell("CLIENT KILL TYPE normal SKIPME yes").await;
    let error = store.load(ann()).await.unwrap_err();
    assert!(unavailable(&error).contains("is another store than before, with the id other"), "{error}");
}
