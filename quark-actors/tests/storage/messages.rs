//! Messages and keys in SQLite and Redis: sweeps, replicas, and a full server.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use futures_util::future::join_all;
use quark_actors::storage::commit::{Commit, RowChange};
use quark_actors::storage::queues::{MessageId, Progress, Queue, QueueSummary, StoredKey, StoredMessage};
use quark_actors::storage::{ActorKey, PARTITIONS, Store};
use quark_actors::{Delivered, Result};

use crate::servers::{Folder, Server, Watched};
use crate::support::eventually;
use crate::{ann, commit, sqlite_url, store, unavailable};

/// Returns the row that sends a number.
pub(crate) fn send(from: &ActorKey, to: &ActorKey, number: u64) -> RowChange {
    let (id, sent, body) = (MessageId(number.into()), SystemTime::UNIX_EPOCH, number.to_string().into());
    let message = StoredMessage { id, sender: Queue::of(from), sent, body, progress: Progress::default() };
    RowChange::Append { to: to.clone(), queue: Queue::of(from), message }
}

pub(crate) fn remove(from: &ActorKey, number: u64) -> RowChange {
    RowChange::Remove { queue: Queue::of(from), id: MessageId(number.into()) }
}

/// Commits rows without a change of the record.
pub(crate) async fn change(store: &dyn Store, actor: &ActorKey, rows: Vec<RowChange>) -> Result<()> {
    let rows = Commit { actor: actor.clone(), record: None, conditions: Vec::new(), rows };
    commit(store, vec![rows]).await.remove(0).map(|outcome| assert!(outcome.is_stored(), "{outcome:?}"))
}

/// Returns the numbers in a queue.
pub(crate) async fn received(store: &dyn Store, from: &ActorKey, to: &ActorKey) -> Result<Vec<u64>> {
    let (commits, mut all, mut after) = (store.commits().unwrap(), Vec::new(), None);
    loop {
        let page = commits.queues().unwrap().read_queue(to.clone(), Queue::of(from), after, 1_000).await?;
        let Some((last, _)) = page.last() else { return Ok(all) };
        after = Some(*last);
        all.extend(page.iter().map(|(_, message)| u64::try_from(message.id.0).unwrap()));
    }
}

/// Does what a silo does at intervals, and returns all queues.
pub(crate) async fn poll(store: &dyn Store, partitions: Vec<u16>) -> Result<Vec<QueueSummary>> {
    let commits = store.commits().unwrap();
    commits.maintain(partitions.clone()).await;
    commits.queues().unwrap().list_queues(partitions, None, 100).await
}

/// Returns how often a server has run a command since its statistics were reset.
pub(crate) async fn calls(server: &Server, command: &str) -> u64 {
    let counts: String = server.ask("INFO commandstats").await;
    let count = counts.split_once(&format!("cmdstat_{command}:calls="));
    count.map_or(0, |(_, rest)| rest.split(',').next().unwrap().parse().unwrap())
}

fn key(name: &str, until: SystemTime) -> RowChange {
    RowChange::Key(StoredKey { name: name.into(), until, body: "reply".into() })
}

async fn has_key(store: &dyn Store, name: &str) -> bool {
    store.commits().unwrap().queues().unwrap().load_key(ann(), name.into()).await.unwrap().is_some()
}

#[tokio::test]
async fn keys_that_have_ended_are_swept_by_commits_and_also_without_any() {
    let (folder, server) = (Folder::new(), Server::start(&[]).await);
    let sweeps = [sqlite_url(&folder), server.url()].map(async |url| {
        let (store, all) = (store(&url), || (0..PARTITIONS).collect());
        let (now, hour) = (SystemTime::now(), Duration::from_secs(3_600));
        change(&*store, &ann(), vec![key("old", now - hour)]).await.unwrap();
        change(&*store, &ann(), vec![key("new", now + hour)]).await.unwrap();
        assert!(!has_key(&*store, "old").await, "{url}");

        let end = SystemTime::now() + Duration::from_secs(1);
        let mut keys: Vec<_> = (0..1_000).map(|i| key(&i.to_string(), end)).collect();
        keys.extend([key("last", end + Duration::from_millis(1)), key("0", now + hour)]);
        change(&*store, &ann(), keys).await.unwrap();
        let has_ended = || async { (SystemTime::now() > end + Duration::from_millis(2)).then_some(()) };
        eventually("the keys have ended", has_ended).await;
        poll(&*store, all()).await.unwrap();
        eventually("one poll sweeps all", || async { (!has_key(&*store, "last").await).then_some(()) }).await;
        assert!(has_key(&*store, "new").await && has_key(&*store, "0").await, "{url}");
    });
    join_all(sweeps).await;
    for command in ["HLEN quark:{27c}:answer-rows", "ZCARD quark:{27c}:answer-ends"] {
        assert_eq!(server.ask::<u64>(command).await, 2);
    }
}

#[tokio::test]
async fn a_long_queue_that_was_cleared_is_swept_without_its_successor() {
    let (folder, server) = (Folder::new(), Server::start(&[]).await);
    let stores = [sqlite_url(&folder), server.url()].map(|url| store(&url));
    for store in &stores {
        let mut rows: Vec<_> = (0..1_500).map(|number| send(&ann(), &ann(), number)).collect();
        rows.extend([RowChange::Clear { queue: Queue::of(&ann()), sender: None }, send(&ann(), &ann(), 7)]);
        change(&**store, &ann(), rows).await.unwrap();
    }
    let file = rusqlite::Connection::open(folder.path().join("states.db")).unwrap();
    let sizes = || async {
        let count = "SELECT (SELECT count(*) FROM queue), (SELECT count(*) FROM message)";
        let rows: (u32, u32) = file.query_row(count, (), |row| row.try_into()).unwrap();
        let entries: u32 = server.ask("ZCARD quark:{27c}:mail-index").await;
        (rows, entries, server.ask::<u32>("HLEN quark:{27c}:mail-rows").await)
    };
    assert_eq!(sizes().await, ((2, 1_501), 1_505, 3_004));
    for store in &stores {
        poll(&**store, vec![ann().partition()]).await.unwrap();
    }
    eventually("one message is left", || async { (sizes().await == ((1, 1), 4, 4)).then_some(()) }).await;
    for store in &stores {
        assert_eq!(received(&**store, &ann(), &ann()).await.unwrap(), [7]);
    }
}

#[tokio::test]
async fn messages_that_are_gone_leave_nothing_but_counters_in_redis() {
    let server = Server::start(&[]).await;
    let (store, bob) = (store(&server.url()), ActorKey::new("Cart", "bob"));
    let clear = |queue, sender| RowChange::Clear { queue, sender };
    change(&*store, &ann(), vec![clear(Queue::JOBS, None)]).await.unwrap();
    poll(&*store, (0..PARTITIONS).collect()).await.unwrap();
    assert_eq!(server.ask::<Vec<String>>("KEYS *").await, ["quark:store"]);

    let as_job = |number| match send(&bob, &ann(), number) {
        RowChange::Append { to, message, .. } => RowChange::Append { to, queue: Queue::JOBS, message },
        other => other,
    };
    let rows = vec![send(&bob, &ann(), 1), send(&bob, &ann(), 2), as_job(3), as_job(4)];
    change(&*store, &bob, rows).await.unwrap();
    let job = RowChange::Remove { queue: Queue::JOBS, id: MessageId(4) };
    let rows = vec![remove(&bob, 1), clear(Queue::of(&bob), None), job, clear(Queue::JOBS, None)];
    change(&*store, &ann(), rows).await.unwrap();
    let fields: BTreeSet<String> = server.ask("HKEYS quark:{27c}:mail-rows").await;
    assert_eq!(Vec::from_iter(fields), ["last"]);
    assert_eq!(server.ask::<u64>("DBSIZE").await, 2);
}

/// Since Redis 7.2, `WAIT` ignores what other connections have written.
#[tokio::test]
async fn a_commit_that_changes_nothing_still_writes_and_waits_for_the_replicas() {
    let redis = Watched::start(60_000).await;
    let at = |replicas| store(&format!("{}?replicas={replicas}", redis.primary.url()));
    let (one, two, end) = (at(1), at(2), SystemTime::now() + Duration::from_secs(3_600));
    for row in [key("pay", end), send(&ann(), &ann(), 1), remove(&ann(), 1)] {
        let error = change(&*two, &ann(), vec![row.clone()]).await.unwrap_err();
        assert!(unavailable(&error).contains("1 of the 2 required replicas"), "{error}");
        assert_eq!(error.delivered(), Delivered::Unknown);
        one.id().await.unwrap();
        redis.replica.tell("CONFIG RESETSTAT").await;
        change(&*one, &ann(), vec![row.clone()]).await.unwrap();
        assert!(calls(&redis.replica, "hset").await > 0, "{row:?}");
    }
}

#[tokio::test]
async fn a_full_redis_refuses_new_messages_and_lets_old_ones_be_read_and_dropped() {
    let server = Server::start(&["--maxmemory-policy", "noeviction"]).await;
    let (store, bob) = (store(&server.url()), ActorKey::new("Cart", "bob"));
    change(&*store, &bob, vec![send(&bob, &ann(), 1), send(&bob, &ann(), 2)]).await.unwrap();
    server.tell("CONFIG SET maxmemory 1").await;
    for row in [send(&bob, &ann(), 3), key("pay", SystemTime::now())] {
        let error = change(&*store, &bob, vec![row]).await.unwrap_err();
        assert!(unavailable(&error).ends_with("raise maxmemory, or delete other keys"), "{error}");
    }
    change(&*store, &ann(), vec![remove(&bob, 1)]).await.unwrap();
    assert_eq!(received(&*store, &bob, &ann()).await.unwrap(), [2]);
}
