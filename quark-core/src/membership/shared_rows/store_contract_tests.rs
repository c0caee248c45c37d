//! Contract tests for stores. They run against Redis, PostgreSQL and the store of the simulation.
//!
//! `QUARK_TEST_REDIS` and `QUARK_TEST_POSTGRES` are the URLs of the servers.

use std::sync::Arc;
use std::time::Duration;

use super::agent::find_originals;
use super::store::{Announcement, MembershipStore, StoreBackend, Subscription as _, WriteOutcome};
use crate::clients::PostgresUrl;
use crate::membership::failure_detector::SiloRow;
use crate::membership::postgres::PostgresRows;
use crate::membership::redis::RedisBackend;
use crate::membership::{MembershipConfig, MembershipUrl};
use crate::silo_info::SiloInfo;
use crate::types::names::SiloId;

const TTL: Duration = Duration::from_secs(60);

fn id(id: &str) -> SiloId {
    id.parse().unwrap()
}

fn silo(name: &str, incarnation: u64, port: u16) -> SiloInfo {
    let mut info = SiloInfo::new(id(name), format!("127.0.0.1:{port}").parse().unwrap());
    info.incarnation = incarnation;
    info
}

/// `id/incarnation` for a row, `-counter` for a missing one, `?` for an unreadable one.
fn shown(row: &SiloRow) -> String {
    match row {
        SiloRow::Readable(info) => format!("{}/{}", info.silo_id, info.incarnation),
        SiloRow::Missing { counter } => format!("-{counter}"),
        SiloRow::Unreadable | SiloRow::Unavailable => "?".to_owned(),
    }
}

async fn ids_in_index(store: &impl MembershipStore) -> Vec<SiloId> {
    store.index().await.unwrap().into_iter().map(|(id, _)| id).collect()
}

async fn row(store: &impl MembershipStore, name: &str) -> String {
    shown(&store.rows(vec![id(name)]).await.unwrap()[name])
}

/// Writes a row. Returns `refreshed`, `created`, or the conflicting row.
async fn write(store: &impl MembershipStore, info: &SiloInfo) -> String {
    let state = store.read_state(Some(&info.silo_id), TTL).await.unwrap();
    match store.write_row(info, state.now, TTL).await.unwrap() {
        WriteOutcome::Refreshed => "refreshed".to_owned(),
        WriteOutcome::Created => "created".to_owned(),
        WriteOutcome::Conflict(row) => shown(&row),
    }
}

fn redis_at(url: &str) -> RedisBackend {
    let MembershipUrl::Redis(url) = url.parse().unwrap() else { panic!("{url} is no Redis URL") };
    RedisBackend::new(url, None, &format!("suite-{}", uuid::Uuid::new_v4()), Arc::default()).unwrap()
}

fn postgres() -> PostgresRows {
    let url = std::env::var("QUARK_TEST_POSTGRES").expect("QUARK_TEST_POSTGRES names a PostgreSQL for tests");
    let config = MembershipConfig {
        cluster: format!("suite-{}", uuid::Uuid::new_v4()),
        ..MembershipConfig::default()
    };
    PostgresRows::new(
        PostgresUrl::new("membership", &url).unwrap(),
        &config,
        Arc::default(),
        crate::membership::ViewPublisher::default(),
    )
    .unwrap()
}

macro_rules! suite {
    ($($case:ident)+) => {
        // A server of its own, because a search ends early among the many keys of other tests.
        mod in_redis { $(#[tokio::test] async fn $case() {
            let redis = quark_testbed::Redis::start(&[]).unwrap();
            super::$case(super::redis_at(&redis.url())).await;
        })+ }
        mod in_postgres { $(#[tokio::test] async fn $case() { super::$case(super::postgres()).await })+ }
        mod in_simulations { $(#[tokio::test] async fn $case() { super::$case(crate::membership::redis::simulation::test_store()).await })+ }
    };
}

suite! {
    a_row_is_written_and_read_and_expires
    later_incarnations_and_the_same_one_at_another_endpoint_are_not_overwritten
    only_the_first_of_two_concurrent_claims_succeeds
    ending_an_incarnation_raises_the_counter_and_keeps_rows_of_others
    counter_and_version_are_restored_and_never_decrease
    the_index_contains_recent_writers_and_reports_overdue_ones
    votes_are_counted_per_voter_and_incarnation
    subscribers_receive_both_channels
    original_silos_are_found_without_an_index
    a_row_that_returns_to_the_index_counts_as_created
    changes_since_a_version_are_complete_or_unknown
    ids_may_look_like_patterns
    the_clock_counts_milliseconds
}

#[tokio::test]
async fn an_answer_of_another_kind_from_redis_is_neither_a_write_nor_an_empty_cluster() {
    let redis = quark_testbed::Redis::start(&[]).unwrap();
    let proxy = quark_testbed::RedisProxy::start(&redis.address()).unwrap();
    let (store, a) = (redis_at(&proxy.url()).connect().await.unwrap(), silo("a", 1, 1));
    let now = store.read_state(None, TTL).await.unwrap().now;
    let mut accepted = Vec::new();
    for answer in ["$-1\n", "*-1\n", "+OK\n"] {
        let mut check = |what, is_accepted: bool| accepted.extend(is_accepted.then_some((what, answer)));
        proxy.answer(&["ZRANGE", "MGET", "EVAL", "ZREM\r", "PUBLISH"].map(|command| (command, answer)));
        check("index", store.index().await.is_ok());
        check("overdue", store.read_state(None, TTL).await.is_ok());
        check("rows", store.rows(vec![id("a"), id("b")]).await.is_ok());
        check("write", store.write_row(&a, now, TTL).await.is_ok());
        check("claim", store.claim_row(&a, &Vec::new(), TTL).await.is_ok());
        check("removal", store.remove_from_index(&[id("a")]).await.is_ok());
        check("withdrawal", store.withdraw_vote(&id("b"), &a).await.is_ok());
        check("announcement", store.announce(Announcement::Leave, &id("a")).await.is_ok());
    }
    assert_eq!(accepted, []);
}

async fn a_row_is_written_and_read_and_expires(server: impl StoreBackend) {
    let store = server.connect().await.unwrap();
    assert_eq!(row(&store, "a").await, "-0");
    assert_eq!(write(&store, &silo("a", 3, 1)).await, "created");
    assert_eq!(row(&store, "a").await, "a/3");
    let state = store.read_state(Some(&id("a")), TTL).await.unwrap();
    assert_eq!((shown(&state.own_row).as_str(), state.counter), ("a/3", 3));
    store.write_row(&silo("a", 3, 1), state.now, Duration::from_millis(20)).await.unwrap();
    while row(&store, "a").await == "a/3" {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(row(&store, "a").await, "-3");
}

async fn later_incarnations_and_the_same_one_at_another_endpoint_are_not_overwritten(
    server: impl StoreBackend,
) {
    let store = server.connect().await.unwrap();
    write(&store, &silo("a", 3, 1)).await;
    assert_eq!(write(&store, &silo("a", 2, 2)).await, "a/3");
    assert_eq!(write(&store, &silo("a", 3, 2)).await, "a/3");
    assert_eq!(write(&store, &silo("a", 3, 1)).await, "refreshed");
    assert_eq!(write(&store, &silo("a", 4, 2)).await, "created");
    assert_eq!(row(&store, "a").await, "a/4");
}

async fn only_the_first_of_two_concurrent_claims_succeeds(server: impl StoreBackend) {
    let store = server.connect().await.unwrap();
    for incarnation in [1, 5] {
        let (_, content, _) = store.read_row(&id("a")).await.unwrap();
        assert!(store.claim_row(&silo("a", incarnation, 1), &content, TTL).await.unwrap());
        assert!(!store.claim_row(&silo("a", incarnation + 1, 2), &content, TTL).await.unwrap());
        let (found, _, counter) = store.read_row(&id("a")).await.unwrap();
        assert_eq!((shown(&found), counter), (format!("a/{incarnation}"), incarnation));
    }
    assert_eq!(ids_in_index(&store).await, [id("a")]);
}

async fn ending_an_incarnation_raises_the_counter_and_keeps_rows_of_others(server: impl StoreBackend) {
    let store = server.connect().await.unwrap();
    write(&store, &silo("a", 3, 1)).await;
    store.end_incarnation(&silo("a", 2, 1)).await.unwrap();
    assert_eq!(row(&store, "a").await, "a/3");
    store.end_incarnation(&silo("a", 3, 1)).await.unwrap();
    assert_eq!(row(&store, "a").await, "-4");
    assert!(ids_in_index(&store).await.is_empty());
    store.end_incarnation(&silo("a", 3, 1)).await.unwrap();
    assert_eq!(row(&store, "a").await, "-4", "ending it twice has no effect");
}

async fn counter_and_version_are_restored_and_never_decrease(server: impl StoreBackend) {
    let store = server.connect().await.unwrap();
    assert_eq!(store.version().await.unwrap(), None);
    write(&store, &silo("a", 3, 1)).await;
    let first = store.version().await.unwrap().expect("a heartbeat creates the version");
    write(&store, &silo("a", 3, 1)).await;
    assert_eq!(store.version().await.unwrap(), Some(first), "a heartbeat does not change the version");
    store.announce(Announcement::Join, &id("a")).await.unwrap();
    assert!(store.version().await.unwrap() > Some(first));
    store.end_incarnation(&silo("b", 8, 1)).await.unwrap();
    write(&store, &silo("b", 2, 1)).await;
    assert_eq!(store.read_row(&id("b")).await.unwrap().2, 9);
}

async fn the_index_contains_recent_writers_and_reports_overdue_ones(server: impl StoreBackend) {
    let store = server.connect().await.unwrap();
    write(&store, &silo("a", 1, 1)).await;
    store.add_to_index(&[id("b"), id("c")]).await.unwrap();
    let before = store.version().await.unwrap();
    store.remove_from_index(&[id("c")]).await.unwrap();
    assert!(store.version().await.unwrap() > before);
    let mut index = ids_in_index(&store).await;
    index.sort();
    assert_eq!(index, [id("a"), id("b")]);
    assert!(store.read_state(None, TTL).await.unwrap().overdue.is_empty());
    tokio::time::sleep(Duration::from_millis(30)).await;
    assert!(
        store.index().await.unwrap().iter().all(|(_, age)| (Duration::from_millis(20)..TTL).contains(age))
    );
    let mut overdue = store.read_state(None, Duration::from_millis(10)).await.unwrap().overdue;
    overdue.sort();
    assert_eq!(overdue, [id("a"), id("b")]);
}

async fn votes_are_counted_per_voter_and_incarnation(server: impl StoreBackend) {
    let store = server.connect().await.unwrap();
    let (first, later) = (silo("x", 1, 1), silo("x", 2, 1));
    assert_eq!(store.vote(&id("a"), &first).await.unwrap(), 1);
    assert_eq!(store.vote(&id("a"), &first).await.unwrap(), 1);
    assert_eq!(store.vote(&id("b"), &first).await.unwrap(), 2);
    assert_eq!(store.vote(&id("b"), &later).await.unwrap(), 1);
    store.withdraw_vote(&id("a"), &first).await.unwrap();
    assert_eq!(store.vote(&id("b"), &first).await.unwrap(), 1);
}

async fn subscribers_receive_both_channels(server: impl StoreBackend) {
    let store = server.connect().await.unwrap();
    let mut subscription = server.subscribe().await.unwrap();
    assert!(subscription.is_alive().await);
    store.announce(Announcement::Join, &id("a:b")).await.unwrap();
    store.publish_suspicion(&id("a:b"), 7).await.unwrap();
    store.end_incarnation(&silo("a:b", 7, 1)).await.unwrap();
    for expected in ["join:a:b", "suspect:7:a:b", "leave:a:b"] {
        assert_eq!(subscription.next().await.as_deref(), Some(expected));
    }
}

async fn original_silos_are_found_without_an_index(server: impl StoreBackend) {
    let store = server.connect().await.unwrap();
    write(&store, &silo("ours", 1, 1)).await;
    let original = SiloInfo { protocol_version: None, ..silo("original", 0, 2) };
    write(&store, &original).await;
    store.remove_from_index(&[id("ours"), id("original")]).await.unwrap();
    let found = async |exhaustive| {
        find_originals(&store, exhaustive).await.unwrap().iter().map(shown).collect::<Vec<_>>()
    };
    assert_eq!(
        (found(true).await, found(false).await),
        (vec!["original/0".to_owned()], vec!["original/0".to_owned()])
    );
    assert!(
        store.add_to_index(&[id("original")]).await.unwrap()
            && !store.add_to_index(&[id("original")]).await.unwrap()
    );
    assert_eq!(
        (found(true).await, found(false).await),
        (vec!["original/0".to_owned()], vec!["original/0".to_owned()])
    );
    // The silo that maintained the index is gone. Its entry must not hide original silos.
    store.remove_from_index(&[id("original")]).await.unwrap();
    store.add_to_index(&[id("gone")]).await.unwrap();
    assert_eq!(
        (found(true).await, found(false).await),
        (vec!["original/0".to_owned()], vec!["original/0".to_owned()])
    );
    // A running native silo is responsible for original silos, so only an exhaustive search finds them.
    store.add_to_index(&[id("ours")]).await.unwrap();
    assert_eq!((found(true).await, found(false).await), (vec!["original/0".to_owned()], vec![]));
}

async fn a_row_that_returns_to_the_index_counts_as_created(server: impl StoreBackend) {
    let store = server.connect().await.unwrap();
    let silo = silo("a", 3, 1);
    assert_eq!(
        (write(&store, &silo).await, write(&store, &silo).await),
        ("created".to_owned(), "refreshed".to_owned())
    );
    store.remove_from_index(&[id("a")]).await.unwrap();
    // Silos that read the index in the meantime do not know about this silo.
    assert_eq!(
        (write(&store, &silo).await, write(&store, &silo).await),
        ("created".to_owned(), "refreshed".to_owned())
    );
}

async fn changes_since_a_version_are_complete_or_unknown(server: impl StoreBackend) {
    let store = server.connect().await.unwrap();
    assert_eq!(store.changes(7).await.unwrap(), None, "the store has no version");
    write(&store, &silo("a", 3, 1)).await;
    let first = store.version().await.unwrap().unwrap();
    let since = async |version| {
        let changes = store.changes(version).await.unwrap()?;
        Some((changes.version, changes.ids.iter().map(SiloId::to_string).collect::<Vec<_>>()))
    };
    assert_eq!(since(first).await, Some((first, vec![])));
    store.announce(Announcement::Join, &id("a:b")).await.unwrap();
    let second = store.version().await.unwrap().unwrap();
    store.remove_from_index(&[id("c"), id("d")]).await.unwrap();
    store.end_incarnation(&silo("a", 3, 1)).await.unwrap();
    let last = store.version().await.unwrap().unwrap();
    assert_eq!(since(first).await, Some((last, ["a", "a:b", "c", "d"].map(str::to_owned).to_vec())));
    assert_eq!(since(second).await, Some((last, ["a", "c", "d"].map(str::to_owned).to_vec())));
    assert_eq!(since(first + 1).await, None, "no such version");
    store.end_incarnation(&silo("a", 3, 1)).await.unwrap();
    assert_eq!(since(last).await, Some((last, vec![])), "a repeated end is not recorded");
}

async fn ids_may_look_like_patterns(server: impl StoreBackend) {
    let store = server.connect().await.unwrap();
    for name in ["*", "{x}", "a:b", "σίλο [a-z]?"] {
        write(&store, &silo(name, 1, 1)).await;
        assert_eq!(row(&store, name).await, format!("{name}/1"));
        store.end_incarnation(&silo(name, 1, 1)).await.unwrap();
        assert_eq!(row(&store, name).await, "-2");
    }
}

async fn the_clock_counts_milliseconds(server: impl StoreBackend) {
    let (store, began) = (server.connect().await.unwrap(), std::time::Instant::now());
    let first = store.unix_millis().await.unwrap();
    tokio::time::sleep(Duration::from_millis(20)).await;
    let passed = u128::from(store.unix_millis().await.unwrap() - first);
    assert!((19..=began.elapsed().as_millis() + 2).contains(&passed), "{passed}");
}
