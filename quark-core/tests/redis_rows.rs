//! The data in Redis as other programs see it, and the effects of Redis failures on a cluster. Numbered rows, as in
//! `row_12_…`, are those of the table in dev/FAULTS.md, not rows in Redis.
//!
//! The tests need `QUARK_TEST_REDIS` (a URL). Those that stop or flush Redis run their own server.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use futures_util::StreamExt as _;
use quark_core::{ErrorKind, MembershipUrl, Role, Silo, SiloId, SiloInfo, SiloStatus, View};
use redis::AsyncCommands as _;

use quark_testbed::Redis;

use crate::links::proxy::Proxy;
use crate::support::{
    Cluster, Kind, LIMIT, eventually, ids, info, listener, raw, redis_url, sees, unique, until,
};

fn key(cluster: &Cluster, rest: &str) -> String {
    format!("{}:{rest}", cluster.config.cluster)
}

/// A silo's row as written by the original Quark, for a silo that listens at this address.
fn original_row(id: &str, address: std::net::SocketAddr) -> String {
    format!(
        r#"{{"SiloId":"{id}","Address":"{}","Port":{},"Status":1,"LastHeartbeat":"2026-01-29T10:15:30.1234567+00:00"}}"#,
        address.ip(),
        address.port()
    )
}

/// Collects the warnings of all silos in this process, over all tests.
fn said() -> Arc<Mutex<Vec<String>>> {
    static SAID: OnceLock<Arc<Mutex<Vec<String>>>> = OnceLock::new();
    let start = || {
        let said = Arc::<Mutex<Vec<String>>>::default();
        let sink = said.clone();
        let note = move |_, _: &str, message: &str| sink.lock().unwrap().push(message.to_owned());
        quark_core::host::set_log_sink(2, Some(Box::new(note))).unwrap();
        said
    };
    SAID.get_or_init(start).clone()
}

/// Starts a silo with a handler.
async fn serving(id: &str, cluster: &str, listen: &str) -> Silo {
    let silo = Silo::builder(id).cluster(cluster).membership(redis_url().parse().unwrap());
    silo.listen(listen.parse().unwrap()).handler(|_| async { Ok("") }).start().await.unwrap()
}

async fn call_many(silo: &Silo) {
    for actor in 0..50 {
        silo.call(("T", actor.to_string()), "", "").await.unwrap();
    }
}

#[tokio::test]
async fn a_silo_that_leaves_is_not_said_to_be_evicted() {
    let (said, cluster) = (said(), unique("leaves"));
    let stays = serving("stays", &cluster, "127.0.0.1:0").await;
    for round in 0..10 {
        let id = format!("leaves-in-order-{round}");
        let leaves = serving(&id, &cluster, "127.0.0.1:0").await;
        eventually("the new silo is seen", || async { (stays.silos().len() == 2).then_some(()) }).await;
        call_many(&stays).await;
        leaves.stop(LIMIT).await.unwrap();
        eventually("the silo is no longer seen", || async { (stays.silos().len() == 1).then_some(()) }).await;
    }
    stays.stop(LIMIT).await.unwrap();
    let said = said.lock().unwrap();
    assert!(!said.iter().any(|text| text.contains("leaves-in-order")), "{said:#?}");
}

#[tokio::test]
async fn a_silo_that_takes_the_address_of_a_crashed_one_evicts_it_instead_of_calling_itself() {
    let (said, cluster) = (said(), unique("comes-back"));
    let address = listener().local_addr().unwrap().to_string();
    let other = serving("other", &cluster, "127.0.0.1:0").await;
    let before = serving("at-the-address-1", &cluster, &address).await;
    eventually("the new silo is seen", || async { (other.silos().len() == 2).then_some(()) }).await;
    drop(before);
    eventually("the address is free", || async { std::net::TcpListener::bind(&address).ok() }).await;
    let after = serving("at-the-address-2", &cluster, &address).await;
    assert!(after.silos().iter().all(|silo| silo.silo_id.as_str() != "at-the-address-1"));
    call_many(&after).await;
    let said = said.lock().unwrap();
    assert!(!said.iter().any(|text| text.contains("at-the-address-2 itself")), "{said:#?}");
    drop(other);
}

#[tokio::test]
async fn a_silo_or_client_that_starts_waits_for_the_rows_that_redis_evicted() {
    let mut cluster = Cluster::new(Kind::Redis);
    cluster.config.heartbeat = Duration::from_secs(10);
    cluster.config.ttl = Duration::from_secs(30);
    let (a, b) = (cluster.member("a").await, cluster.member("b").await);
    let mut redis = raw(&redis_url()).await;
    let rows = [key(&cluster, "silo:a"), key(&cluster, "silo:b")];
    redis.del::<_, ()>(&rows).await.unwrap();
    assert_eq!(ids(&cluster.observer().await.view()), ["a", "b"]);
    redis.del::<_, ()>(&rows).await.unwrap();
    let c = cluster.member("c").await;
    assert_eq!(ids(&c.view()), ["a", "b", "c"]);
    redis.del::<_, ()>(&rows).await.unwrap();
    let error = cluster.try_member(info("b", &listener())).await.err().expect("b lives");
    assert_eq!(error.kind(), ErrorKind::IdInUse, "{error}");
    drop((a, b));
}

#[tokio::test]
async fn a_connection_closed_by_redis_is_reopened_without_a_warning_and_a_leave_is_published() {
    let server = Redis::start(&[]).unwrap();
    let mut cluster = Cluster::in_redis(&server.url());
    let (a, b) = (cluster.member("a").await, cluster.member("b").await);
    sees(&b, &["a", "b"]).await;
    let mut health = a.watch_health();
    let problems = Arc::new(Mutex::new(Vec::new()));
    let seen = problems.clone();
    tokio::spawn(async move {
        while health.changed().await.is_ok() {
            seen.lock().unwrap().push(health.borrow_and_update().to_string());
        }
    });
    let mut redis = raw(&server.url()).await;
    let mut hang_up = redis::cmd("CLIENT");
    hang_up.arg("KILL").arg("TYPE").arg("normal");
    hang_up.exec_async(&mut redis).await.unwrap();
    let row = key(&cluster, "silo:a");
    let first: String = redis.get(&row).await.unwrap();
    eventually("the row is written again", || async {
        (redis.clone().get::<_, String>(&row).await.unwrap() != first).then_some(())
    })
    .await;
    hang_up.exec_async(&mut redis).await.unwrap();
    a.announce(SiloStatus::ShuttingDown).await.unwrap();
    hang_up.exec_async(&mut redis).await.unwrap();
    a.stop().await.unwrap();
    // Only problems with the store count: on a busy machine, the health may also report `b` as unresponsive.
    let problems = problems.lock().unwrap().join("\n");
    assert!(!problems.contains("store"), "{problems}");
    assert!(!redis.exists::<_, bool>(&row).await.unwrap());
    sees(&b, &["b"]).await;
}

#[tokio::test]
async fn rows_and_messages_follow_the_documented_format() {
    let mut cluster = Cluster::new(Kind::Redis);
    let mut redis = raw(&redis_url()).await;
    let client = redis::Client::open(redis_url()).unwrap();
    let mut messages = client.get_async_pubsub().await.unwrap();
    messages.subscribe(key(&cluster, "membership")).await.unwrap();
    let mut messages = messages.into_on_message().map(|message| message.get_payload::<String>().unwrap());

    let a = cluster.member("a").await;
    assert_eq!(messages.next().await.unwrap(), "join:a");
    let row: String = redis.get(key(&cluster, "silo:a")).await.unwrap();
    let json: serde_json::Value = serde_json::from_str(&row).unwrap();
    assert_eq!(json["siloId"], "a");
    assert_eq!(json["address"], "127.0.0.1");
    assert_eq!(json["port"], a.endpoint.port());
    assert_eq!(json["status"], 1);
    assert_eq!(json["protocolVersion"], 1);
    assert!(json["lastHeartbeat"].as_str().unwrap().ends_with('Z'));
    let ttl: i64 = redis.pttl(key(&cluster, "silo:a")).await.unwrap();
    assert!((1..=1_500).contains(&ttl), "{ttl}");

    let written = SiloInfo::from_json(&row).unwrap().last_heartbeat;
    eventually("the row is written again", || async {
        let row: String = redis.clone().get(key(&cluster, "silo:a")).await.unwrap();
        (SiloInfo::from_json(&row).unwrap().last_heartbeat > written).then_some(())
    })
    .await;

    a.announce(SiloStatus::ShuttingDown).await.unwrap();
    assert_eq!(messages.next().await.unwrap(), "join:a");
    a.stop().await.unwrap();
    assert_eq!(messages.next().await.unwrap(), "leave:a");
    assert!(!redis.exists::<_, bool>(key(&cluster, "silo:a")).await.unwrap());
    let index: Vec<String> = redis.zrange(key(&cluster, "index"), 0, -1).await.unwrap();
    assert!(index.is_empty());
}

#[tokio::test]
async fn ids_with_colons_and_braces_work() {
    let mut cluster = Cluster::new(Kind::Redis);
    let a = cluster.member("10.0.0.7:11111").await;
    let b = cluster.member("{x}*:σίλο b").await;
    sees(&a, &["10.0.0.7:11111", "{x}*:σίλο b"]).await;
    assert!(raw(&redis_url()).await.exists::<_, bool>(key(&cluster, "silo:{x}*:σίλο b")).await.unwrap());
    b.stop().await.unwrap();
    sees(&a, &["10.0.0.7:11111"]).await;
}

#[tokio::test]
async fn a_dead_silo_is_evicted_without_any_message() {
    let mut cluster = Cluster::new(Kind::Redis);
    let a = cluster.member("a").await;
    let client = cluster.observer().await;
    a.crash();
    sees(&client, &[]).await;
}

#[tokio::test]
async fn an_unreachable_silo_is_evicted_long_before_its_row_expires() {
    let mut cluster = Cluster::new(Kind::Redis);
    cluster.config.ttl = Duration::from_secs(3_600);
    let (a, b, c) = (cluster.member("a").await, cluster.member("b").await, cluster.member("c").await);
    for silo in [&a, &b, &c] {
        sees(silo, &["a", "b", "c"]).await;
    }
    c.crash();
    sees(&a, &["a", "b"]).await;
    sees(&b, &["a", "b"]).await;
    let redis = raw(&redis_url()).await;
    eventually("the evicting silo deletes the row", || async {
        let there: bool = redis.clone().exists(key(&cluster, "silo:c")).await.unwrap();
        (!there).then_some(())
    })
    .await;
    b.crash();
    sees(&a, &["a"]).await;
}

#[tokio::test]
async fn row_12_a_flushed_redis_evicts_nobody_and_the_rows_come_back() {
    let server = Redis::start(&[]).unwrap();
    let mut cluster = Cluster::in_redis(&server.url());
    let (a, b) = (cluster.member("a").await, cluster.member("b").await);
    let before = sees(&a, &["a", "b"]).await.version();
    let mut redis = raw(&server.url()).await;
    let incarnation = b.incarnation;
    redis.flushall::<()>().await.unwrap();
    eventually("both rows are back", || async {
        let keys = [key(&cluster, "silo:a"), key(&cluster, "silo:b")];
        (redis.clone().exists::<_, usize>(&keys).await.unwrap() == 2).then_some(())
    })
    .await;
    let c = cluster.member("c").await;
    assert_eq!(sees(&a, &["a", "b", "c"]).await.version(), before + 1, "nothing but c changed");
    b.stop().await.unwrap();
    let b = cluster.member("b").await;
    assert!(b.incarnation > incarnation, "the incarnation counter survives");
    drop(c);
}

#[tokio::test]
async fn row_12_the_view_stays_while_redis_restarts() {
    let mut server = Redis::start(&[]).unwrap();
    let mut cluster = Cluster::in_redis(&server.url());
    let (a, b) = (cluster.member("a").await, cluster.member("b").await);
    let before = sees(&a, &["a", "b"]).await.version();
    server.kill();
    let error = a.announce(SiloStatus::Active).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::MembershipUnavailable);
    eventually("health reports the failure", || async { (a.health().as_str() == "degraded").then_some(()) })
        .await;
    assert!(a.health().since().is_some() && a.health().to_string().contains("membership store"));
    server.start_again().unwrap();
    let redis = raw(&server.url()).await;
    eventually("both rows are back", || async {
        let keys = [key(&cluster, "silo:a"), key(&cluster, "silo:b")];
        (redis.clone().exists::<_, usize>(&keys).await.unwrap() == 2).then_some(())
    })
    .await;
    eventually("all silos are healthy again", || async { (a.health().as_str() == "healthy").then_some(()) })
        .await;
    let c = cluster.member("c").await;
    assert_eq!(sees(&a, &["a", "b", "c"]).await.version(), before + 1, "nobody was evicted");
    c.stop().await.unwrap();
    sees(&a, &["a", "b"]).await;
    drop(b);
}

#[tokio::test]
async fn row_21_a_row_that_is_unreadable_or_newer_is_skipped_and_logged_once() {
    let said = said();
    let mut cluster = Cluster::new(Kind::Redis);
    let mut redis = raw(&redis_url()).await;
    let newer = original_row("row-21-newer", listener().local_addr().unwrap())
        .replace("\"Status\":1", "\"Status\":9");
    redis.set::<_, _, ()>(key(&cluster, "silo:row-21-text"), "hello").await.unwrap();
    redis.lpush::<_, _, ()>(key(&cluster, "silo:row-21-list"), "a list").await.unwrap();
    redis.set::<_, _, ()>(key(&cluster, "silo:row-21-newer"), newer).await.unwrap();
    let index = [(1, "row-21-text"), (1, "row-21-list"), (1, "row-21-newer")];
    redis.zadd_multiple::<_, _, _, ()>(key(&cluster, "index"), &index).await.unwrap();
    let a = cluster.member("a").await;
    for _ in 0..10 {
        redis.publish::<_, _, ()>(key(&cluster, "membership"), "join:row-21-text").await.unwrap();
    }
    let b = cluster.member("b").await;
    sees(&a, &["a", "b"]).await;
    assert_eq!(ids(&b.view()), ["a", "b"]);
    eventually("each silo logs each row once", || async {
        let said = said.lock().unwrap();
        let unreadable =
            |id| said.iter().filter(|text| text.contains(id) && text.contains("cannot be read")).count();
        (unreadable("row-21-text") == 2 && unreadable("row-21-newer") == 2).then_some(())
    })
    .await;
}

#[tokio::test]
async fn original_silos_are_found_at_start_and_by_their_message() {
    // The search at the start ends early among the many keys of other tests.
    let server = Redis::start(&[]).unwrap();
    let mut cluster = Cluster::in_redis(&server.url());
    let mut redis = raw(&server.url()).await;
    let (first, second) = (listener(), listener());
    let row = original_row("first", first.local_addr().unwrap());
    redis.set::<_, _, ()>(key(&cluster, "silo:first"), row).await.unwrap();
    let a = cluster.member("a").await;
    assert_eq!(ids(&a.view()), ["a", "first"]);
    let row = original_row("second", second.local_addr().unwrap());
    redis.set::<_, _, ()>(key(&cluster, "silo:second"), row).await.unwrap();
    redis.publish::<_, _, ()>(key(&cluster, "membership"), "join:second").await.unwrap();
    let view = sees(&a, &["a", "first", "second"]).await;
    let original = view.silo("second").unwrap();
    assert!(original.is_original() && original.virtual_nodes == 150);
    redis.del::<_, ()>(key(&cluster, "silo:second")).await.unwrap();
    redis.publish::<_, _, ()>(key(&cluster, "membership"), "leave:second").await.unwrap();
    sees(&a, &["a", "first"]).await;
}

#[tokio::test]
async fn beside_an_original_silo_other_virtual_nodes_are_refused() {
    let mut cluster = Cluster::new(Kind::Redis);
    let endpoint = listener();
    let row = original_row("old", endpoint.local_addr().unwrap());
    raw(&redis_url()).await.set::<_, _, ()>(key(&cluster, "silo:old"), row).await.unwrap();
    let (mut info, _listener) = info("a", &listener());
    info.virtual_nodes = 300;
    let error = cluster.try_start(info).await.err().expect("300 virtual nodes are refused beside 150");
    assert_eq!(error.kind(), ErrorKind::Incompatible);
    assert!(error.message().contains("300") && error.message().contains("old"), "{error}");
}

#[tokio::test]
async fn beside_an_original_silo_a_weight_can_only_change_to_150() {
    let mut cluster = Cluster::new(Kind::Redis);
    let a = cluster.member("a").await;
    a.set_virtual_nodes(300).await.unwrap();
    let endpoint = listener();
    let row = original_row("old", endpoint.local_addr().unwrap());
    let mut redis = raw(&redis_url()).await;
    redis.set::<_, _, ()>(key(&cluster, "silo:old"), row).await.unwrap();
    redis.publish::<_, _, ()>(key(&cluster, "membership"), "join:old").await.unwrap();
    sees(&a, &["a", "old"]).await;
    let error = a.set_virtual_nodes(200).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Incompatible);
    assert!(
        error.message().starts_with("virtual_nodes=200 cannot be used beside the original or listed silo"),
        "{error}"
    );
    a.set_virtual_nodes(150).await.unwrap();
    let row: String = redis.get(key(&cluster, "silo:a")).await.unwrap();
    assert!(row.contains("\"virtualNodes\":150"), "{row}");
}

#[tokio::test]
async fn an_evicted_draining_silo_comes_back_owning_nothing() {
    let mut cluster = Cluster::new(Kind::Redis);
    let (a, b) = (cluster.member("a").await, cluster.member("b").await);
    sees(&a, &["a", "b"]).await;
    b.drain().await.unwrap();
    let drain = |view: &View| view.silo("b").and_then(|info| info.drain.clone());
    let drained = until(&a, "a sees the drain", |view| drain(view).is_some()).await;
    let kept = drain(&drained);
    let mut redis = raw(&redis_url()).await;
    let row: String = redis.get(key(&cluster, "silo:b")).await.unwrap();
    // At most 151 ranges of eight bytes in base64.
    assert!(row.len() < 2_000 && row.contains("\"draining\":[{\"ranges\":"), "{row}");
    assert_eq!(SiloInfo::from_json(&row).unwrap().drain, kept);
    let life = b.incarnation();
    redis.set::<_, _, ()>(key(&cluster, "incarnation:b"), life + 1).await.unwrap();
    redis.del::<_, ()>(key(&cluster, "silo:b")).await.unwrap();
    redis.publish::<_, _, ()>(key(&cluster, "membership"), "leave:b").await.unwrap();
    let again = |view: &View| view.silo("b").is_some_and(|info| info.incarnation > life);
    let view = until(&a, "a sees the later incarnation", again).await;
    assert_eq!(drain(&view), Some(quark_core::Drain::default()));
    assert!((0..100).all(|i| view.owner("T", &i.to_string()).unwrap().as_str() == "a"));
}

#[tokio::test]
async fn row_16_forged_messages_are_ignored() {
    let mut cluster = Cluster::new(Kind::Redis);
    let (a, b) = (cluster.member("a").await, cluster.member("b").await);
    let before = sees(&a, &["a", "b"]).await.version();
    let mut redis = raw(&redis_url()).await;
    for forged in ["leave:a", "leave:b", "leave:", "leave", "leave:nobody", "join:nobody", "nonsense"] {
        redis.publish::<_, _, ()>(key(&cluster, "membership"), forged).await.unwrap();
    }
    redis
        .publish::<_, _, ()>(key(&cluster, "suspicion"), format!("suspect:{}:b", b.incarnation))
        .await
        .unwrap();
    let c = cluster.member("c").await;
    assert_eq!(sees(&a, &["a", "b", "c"]).await.version(), before + 1, "nothing but c changed");
    drop(c);
}

#[tokio::test]
async fn row_19_one_of_many_concurrent_claims_of_an_id_succeeds() {
    let cluster = Cluster::new(Kind::Redis);
    let claims = (0..16).map(|_| {
        let handle = cluster.handle();
        async move {
            let (info, listener) = info("a", &listener());
            let started = handle.start(Role::Member(info)).await;
            (started, handle, listener)
        }
    });
    let outcomes = futures_util::future::join_all(claims).await;
    let (won, lost): (Vec<_>, Vec<_>) = outcomes.iter().partition(|(started, ..)| started.is_ok());
    assert_eq!(won.len(), 1);
    let endpoint = won[0].1.silo("a").unwrap().endpoint.to_string();
    for (started, ..) in lost {
        let error = started.as_ref().unwrap_err();
        assert!(error.kind() == ErrorKind::IdInUse && error.message().contains(&endpoint), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn row_19_two_silos_never_both_win_an_id_in_many_races() {
    let mut cluster = Cluster::new(Kind::Redis);
    // On a busy machine, a heartbeat may be delayed beyond the short TTL that the other tests use.
    cluster.config.ttl = Duration::from_secs(30);
    let (one, other) = (listener(), listener());
    let race = |number: usize| {
        let claim = |at: &crate::support::Listening| {
            let (handle, (info, _)) = (cluster.handle(), info(&format!("race-{number}"), at));
            async move { (handle.start(Role::Member(info)).await, handle) }
        };
        let (one, other) = (claim(&one), claim(&other));
        async move {
            let (one, other) = tokio::join!(one, other);
            let (won, lost) = if one.0.is_ok() { (one, other) } else { (other, one) };
            let incarnation = won.0.expect("one of the silos starts");
            let error = lost.0.expect_err("the other silo does not start");
            let silo = won.1.silo(&format!("race-{number}")).unwrap();
            assert_eq!((error.kind(), silo.incarnation), (ErrorKind::IdInUse, incarnation));
            assert!(error.message().contains(&silo.endpoint.to_string()), "{error}");
            (won.1, silo)
        }
    };
    for batch in 0..if quark_testbed::is_deep() { 50 } else { 5 } {
        let races = (0..20).map(|number| race(batch * 20 + number));
        let winners = futures_util::future::join_all(races).await;
        if batch % 10 == 0 {
            // The winner keeps the id for several heartbeats.
            tokio::time::sleep(2 * cluster.config.heartbeat).await;
        }
        for (winner, silo) in winners {
            assert!(winner.may_serve() && winner.incarnation() == silo.incarnation, "{silo:?}");
            winner.stop().await.unwrap();
        }
    }
}

/// Row 14: Redis is repeatedly slow.
#[tokio::test]
async fn row_14_a_slow_redis_evicts_no_silo() {
    let server = Redis::start(&[]).unwrap();
    let mut cluster = Cluster::in_redis(&server.url());
    let (a, b) = (cluster.member("a").await, cluster.member("b").await);
    let before = sees(&a, &["a", "b"]).await.version();
    let patient = redis::AsyncConnectionConfig::new().set_response_timeout(Some(Duration::from_secs(60)));
    let client = redis::Client::open(server.url()).unwrap();
    let mut redis = client.get_multiplexed_async_connection_with_config(&patient).await.unwrap();
    for _ in 0..3 {
        let asked = Instant::now();
        redis::cmd("CLIENT").arg("PAUSE").arg(1_000).arg("ALL").exec_async(&mut redis).await.unwrap();
        redis::cmd("PING").exec_async(&mut redis).await.unwrap();
        assert!(asked.elapsed() > Duration::from_millis(500), "Redis was slow");
    }
    assert!(a.may_serve() && b.may_serve());
    let c = cluster.member("c").await;
    assert_eq!(sees(&a, &["a", "b", "c"]).await.version(), before + 1, "nobody was evicted");
    drop(c);
}

#[tokio::test]
async fn a_silo_that_learns_of_its_eviction_stops_serving_and_rejoins_as_a_new_incarnation() {
    let mut cluster = Cluster::new(Kind::Redis);
    let (a, b) = (cluster.member("a").await, cluster.member("b").await);
    sees(&a, &["a", "b"]).await;
    let mut redis = raw(&redis_url()).await;
    let (life, views) = (b.incarnation, b.watch());
    // Simulates the eviction of `b` by two silos that cannot reach it.
    redis.set::<_, _, ()>(key(&cluster, "incarnation:b"), life + 1).await.unwrap();
    redis.del::<_, ()>(key(&cluster, "silo:b")).await.unwrap();
    redis.publish::<_, _, ()>(key(&cluster, "membership"), "leave:b").await.unwrap();
    let later = until(&a, "a sees the later incarnation", |view| {
        view.silo("b").is_some_and(|info| info.incarnation > life)
    });
    let later = later.await.silo("b").unwrap().incarnation;
    eventually("b serves again", || async { (b.may_serve() && b.incarnation() == later).then_some(()) })
        .await;
    assert!(views.has_changed().unwrap(), "its own view has the new incarnation");
    assert_eq!(b.view().silo("b").unwrap().incarnation, later);
    eventually("b is healthy", || async { (b.health().as_str() == "healthy").then_some(()) }).await;
}

#[tokio::test]
async fn a_silo_whose_heartbeats_outlast_their_interval_still_rejoins_and_stops() {
    let server = Redis::start(&[]).unwrap();
    let proxy = Proxy::before(&server.address().parse().unwrap()).await;
    let mut cluster = Cluster::in_redis(&format!("redis://{}", proxy.endpoint));
    (cluster.config.heartbeat, cluster.config.ttl) = (Duration::from_millis(10), LIMIT);
    let a = cluster.member("a").await;
    proxy.there.slow(10_000);
    let mut redis = raw(&server.url()).await;
    redis.set::<_, _, ()>(key(&cluster, "incarnation:a"), a.incarnation + 1).await.unwrap();
    eventually("a serves again", || async {
        (a.may_serve() && a.incarnation() > a.incarnation).then_some(())
    })
    .await;
    a.stop().await.unwrap();
    assert!(!redis.exists::<_, bool>(key(&cluster, "silo:a")).await.unwrap(), "it has left");
}

#[tokio::test]
async fn row_18_an_earlier_incarnation_gives_way_to_the_later_one() {
    let mut cluster = Cluster::new(Kind::Redis);
    let (a, b) = (cluster.member("a").await, cluster.member("b").await);
    let mut later = SiloInfo::clone(&*b.silo("b").unwrap());
    later.incarnation += 1;
    let mut redis = raw(&redis_url()).await;
    redis.set::<_, _, ()>(key(&cluster, "silo:b"), later.to_json()).await.unwrap();
    for silo in [&b, &a] {
        redis.publish::<_, _, ()>(key(&cluster, "membership"), "join:b").await.unwrap();
        until(silo, "the later incarnation is in the view", |view| {
            view.silo("b").is_some_and(|info| info.incarnation == later.incarnation)
        })
        .await;
    }
    b.stop().await.unwrap();
    let row: String = redis.get(key(&cluster, "silo:b")).await.unwrap();
    assert_eq!(
        SiloInfo::from_json(&row).unwrap().incarnation,
        later.incarnation,
        "a late delete does nothing"
    );
}

#[tokio::test]
async fn errors_about_redis_do_not_contain_the_password() {
    let gone = listener().local_addr().unwrap();
    let server = Redis::start(&[]).unwrap();
    let mut redis = raw(&server.url()).await;
    redis::cmd("CONFIG").arg("SET").arg("requirepass").arg("right").exec_async(&mut redis).await.unwrap();
    let address = server.url().replace("redis://", "");
    for (url, reason) in [
        (format!("redis://:canary-s3cret@{gone}"), "refused"),
        (format!("redis://:canary-s3cret@{address}"), "assword"),
        (format!("redis://{address}"), "NOAUTH"),
    ] {
        let url: MembershipUrl = url.parse().unwrap();
        let mut config = Cluster::in_redis("").config;
        config.start_timeout = Duration::from_secs(1);
        let membership = quark_core::Membership::new(&url, config).unwrap();
        let error = membership.start(Role::Observer(SiloId::new_client())).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::MembershipUnavailable);
        assert!(error.message().contains(reason) && !error.message().contains("canary-s3cret"), "{error}");
    }
}

#[tokio::test]
async fn the_cost_of_a_heartbeat_does_not_depend_on_the_number_of_silos() {
    let server = Redis::start(&[]).unwrap();
    let mut cluster = Cluster::in_redis(&server.url());
    // All silos share one thread, which more or faster ones would fill with their views and probes.
    const SILOS: u64 = 16;
    cluster.config.heartbeat = Duration::from_secs(1);
    cluster.config.ttl = Duration::from_secs(30);
    let ids: Vec<_> = (10..10 + SILOS).map(|i| i.to_string()).collect();
    let mut silos = Vec::new();
    for id in &ids {
        silos.push(cluster.member(id).await);
    }
    let ids: Vec<_> = ids.iter().map(String::as_str).collect();
    for silo in &silos {
        sees(silo, &ids).await;
    }
    let redis = raw(&server.url()).await;
    // A heartbeat reads the silo's own row, and a few rows of other silos in turn.
    const ROWS: u64 = 9;
    eventually("heartbeats read neither the index nor all rows", || async {
        let mut redis = redis.clone();
        redis::cmd("CONFIG").arg("RESETSTAT").exec_async(&mut redis).await.unwrap();
        let mut calls = HashMap::new();
        while calls.get("zadd").is_none_or(|beats| *beats < 60) {
            let stats: String = redis::cmd("INFO").arg("commandstats").query_async(&mut redis).await.unwrap();
            calls = stats.lines().filter_map(call_count).collect();
            tokio::task::yield_now().await;
        }
        (!calls.contains_key("zrange") && calls["mget"] <= ROWS * (calls["zadd"] + SILOS)).then_some(())
    })
    .await;
}

/// Parses a line such as `cmdstat_get:calls=3,usec=…`.
fn call_count(line: &str) -> Option<(String, u64)> {
    let (name, rest) = line.strip_prefix("cmdstat_")?.split_once(":calls=")?;
    Some((name.to_owned(), rest.split(',').next()?.parse().ok()?))
}
