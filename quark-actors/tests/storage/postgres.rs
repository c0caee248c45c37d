//! PostgreSQL as people have it, and under faults. Each test has a server of its own.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use futures_util::future::join_all;
use quark_actors::storage::commit::{Commit, Condition, Outcome, RecordChange, RowChange};
use quark_actors::storage::queues::{MessageId, Progress, Queue, StoredKey, StoredMessage};
use quark_actors::storage::{ActorKey, Record, Store, StoreOptions, Tag, open_with, postgres_schema};
use quark_actors::{Delivered, PostgresCredentials, Silo, Turn, WithActors as _, actor};
use quark_testbed::{PgBouncer, Postgres, free_port};

use crate::contract::check_all_rules;
use crate::{ann, commit, fence, left_out, record, refusal, store, unavailable};

pub(crate) const LIMIT: Duration = Duration::from_secs(30);
const PASSWORD: &str = "canary-s3cret";

pub(crate) async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(LIMIT, waiting).await.unwrap_or_else(|_| panic!("not in time: {what}"));
}

pub(crate) fn someone() -> Commit {
    fence(ActorKey::new("Cart", MessageId::random().to_string()), Tag::random())
}

/// Waits until writes fail with these words.
async fn fails_with(store: &dyn Store, words: &str) {
    let last = Mutex::new(String::new());
    let says_so = async || {
        let Err(error) = commit(store, vec![someone()]).await.remove(0) else { return false };
        let message = unavailable(&error);
        assert!(!message.contains(PASSWORD), "{message}");
        if std::mem::replace(&mut *last.lock().unwrap(), message.clone()) != message {
            println!("{message}");
        }
        message.contains(words)
    };
    until(words, says_so).await;
}

/// Waits until writes work, and checks that Ann's record is there.
async fn recovers(store: &dyn Store, expected: &Record) {
    until("writes work", async || commit(store, vec![someone()]).await[0].is_ok()).await;
    until("reads work", async || store.load(ann()).await.is_ok()).await;
    assert_eq!(store.load(ann()).await.unwrap().as_ref(), Some(expected));
}

/// Opens a store, and saves a record of Ann.
pub(crate) async fn with_ann(url: &str) -> (Arc<dyn Store>, Record) {
    let (store, record) = (store(url), record("{}"));
    assert!(store.save(ann(), None, record.clone()).await.unwrap());
    (store, record)
}

fn url_of(server: &Postgres, login: &str) -> String {
    format!("postgresql://{login}@{}/postgres", server.address())
}

async fn set(server: &Postgres, name: &str, value: &str) {
    server.sql(&format!("ALTER SYSTEM SET {name} = '{value}'")).unwrap();
    server.sql("SELECT pg_reload_conf()").unwrap();
    until(name, async || server.sql(&format!("SHOW {name}")).unwrap() == value).await;
}

/// Runs statements in a transaction that stays open until the standard input of the result is closed.
pub(crate) fn open_transaction(server: &Postgres, statements: &str) -> Child {
    let mut psql = server.psql().stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    writeln!(
        psql.stdin.as_ref().unwrap(),
        "BEGIN ISOLATION LEVEL REPEATABLE READ; {statements}; SELECT 'begun';"
    )
    .unwrap();
    assert!(BufReader::new(psql.stdout.as_mut().unwrap()).lines().any(|line| line.unwrap() == "begun"));
    psql
}

struct Counter;

#[actor(state = u64)]
impl Counter {
    async fn add(&self, count: &mut Turn<u64>) -> u64 {
        **count += 1;
        **count
    }
}

pub(crate) async fn silo(id: &str, url: &str) -> quark_actors::Result<Silo> {
    let silo = Silo::builder(id).membership(url.parse()?).listen("127.0.0.1:0".parse()?);
    silo.configure(|config| config.timing.start_timeout = LIMIT).storage(url).actor(|_| Counter).start().await
}

#[tokio::test]
async fn a_server_in_trouble_is_named_and_loses_nothing() {
    let mut server = Postgres::start("max_connections = 12").unwrap();
    server
        .sql(&format!(
            "CREATE ROLE ann LOGIN PASSWORD '{PASSWORD}'; GRANT CREATE ON DATABASE postgres TO ann"
        ))
        .unwrap();
    let url = url_of(&server, &format!("ann:{PASSWORD}"));
    let (store, record) = with_ann(&url).await;
    let end_sessions = "SELECT pg_terminate_backend(pid, 9000) FROM pg_stat_activity WHERE usename = 'ann'";

    for end in [Postgres::kill, Postgres::stop] {
        end(&mut server);
        fails_with(&*store, "cannot be reached").await;
        server.start_again().unwrap();
        recovers(&*store, &record).await;
    }

    set(&server, "default_transaction_read_only", "on").await;
    fails_with(&*store, "the server is read-only").await;
    assert!(store.load(ann()).await.unwrap().is_some());
    set(&server, "default_transaction_read_only", "off").await;
    recovers(&*store, &record).await;

    for (trouble, said, remedy) in [
        ("ALTER ROLE ann CONNECTION LIMIT 0", "out of connections", "ALTER ROLE ann CONNECTION LIMIT 1"),
        (
            "ALTER ROLE ann CONNECTION LIMIT -1 VALID UNTIL '2000-01-01'",
            "the password is wrong",
            "ALTER ROLE ann VALID UNTIL 'infinity'",
        ),
        (
            "UPDATE quark.format SET format = 15 WHERE part = 'store'",
            "has format 15, and this release needs format 14",
            "UPDATE quark.format SET format = 14 WHERE part = 'store'",
        ),
        (
            "UPDATE quark.format SET id = reverse(id)",
            "is another store than before",
            "UPDATE quark.format SET id = reverse(id)",
        ),
        (
            "ALTER SCHEMA quark RENAME TO gone",
            "has lost the schema quark",
            "ALTER SCHEMA gone RENAME TO quark",
        ),
    ] {
        server.sql(trouble).unwrap();
        server.sql(end_sessions).unwrap();
        fails_with(&*store, said).await;
        server.sql(remedy).unwrap();
        if remedy.ends_with("LIMIT 1") {
            until("writes work", async || commit(&*store, vec![someone()]).await[0].is_ok()).await;
            let both = join_all([(); 2].map(|()| commit(&*store, vec![someone()]))).await;
            assert!(
                both.iter().all(|results| results[0].is_ok()),
                "one connection is enough for writes: {both:?}"
            );
        } else {
            recovers(&*store, &record).await;
        }
    }
}

#[tokio::test]
async fn a_server_that_hangs_is_given_up_and_the_write_is_in_doubt() {
    let server = Postgres::start("").unwrap();
    let (store, record) = with_ann(&server.url()).await;
    server.suspend().unwrap();
    let error = commit(&*store, vec![someone()]).await.remove(0).unwrap_err();
    assert!(
        unavailable(&error).contains("the server is slow") && error.delivered() == Delivered::Unknown,
        "{error}"
    );
    server.resume().unwrap();
    recovers(&*store, &record).await;
}

#[tokio::test]
async fn a_full_disk_is_named() {
    let Ok((server, disk)) = Postgres::with_small_disk() else {
        return left_out("no mount namespaces, for a small disk");
    };
    let (store, record) = with_ann(&server.url()).await;
    let space = format!("CREATE TABLESPACE small LOCATION '{}'", disk.display());
    for statement in [&space, "ALTER TABLE quark.actor SET TABLESPACE small"] {
        server.sql(statement).unwrap();
    }
    let filler = disk.join("filler");
    std::fs::write(&filler, vec![0; 8 << 20]).unwrap_err();
    let results = commit(&*store, (0..256).map(|_| someone()).collect()).await;
    let error = results[0].as_ref().unwrap_err();
    assert!(unavailable(error).contains("disk is full") && error.delivered() == Delivered::No, "{error}");
    std::fs::remove_file(filler).unwrap();
    recovers(&*store, &record).await;
}

#[tokio::test]
async fn a_commit_counts_only_once_the_standby_has_it_and_the_store_follows_a_failover() {
    waits_for_the_standby("synchronous_commit = off").await;
}

#[tokio::test]
async fn a_commit_waits_for_the_standby_also_if_the_server_skips_it_and_hides_its_warnings() {
    waits_for_the_standby("synchronous_commit = local\nclient_min_messages = error").await;
}

async fn waits_for_the_standby(settings: &str) {
    let mut primary = Postgres::start(&format!("synchronous_standby_names = '*'\n{settings}")).unwrap();
    let mut standby = primary.standby(free_port()).unwrap();
    assert!(refusal(&*store(&standby.url())).await.contains("is a read-only standby"));
    let (store, record) =
        with_ann(&format!("postgresql://postgres@{},{}/postgres", standby.address(), primary.address()))
            .await;

    standby.stop();
    let waiting = someone();
    for attempt in ["the first attempt", "a repetition, which finds its own tag"] {
        let cancel = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
        let cancelled = until(attempt, async || primary.sql(cancel).unwrap() == "t");
        let (results, ()) = tokio::join!(commit(&*store, vec![waiting.clone()]), cancelled);
        assert_eq!(results[0].as_ref().unwrap_err().delivered(), Delivered::Unknown, "{attempt}");
    }
    standby.start_again().unwrap();
    assert_eq!(commit(&*store, vec![waiting.clone()]).await[0], Ok(Outcome::Stored));

    primary.kill();
    set(&standby, "synchronous_standby_names", "").await;
    standby.sql("SELECT pg_promote()").unwrap();
    recovers(&*store, &record).await;
    assert!(store.commits().unwrap().read(waiting.actor).await.unwrap().head().is_some());
}

#[tokio::test]
async fn a_role_without_the_right_to_create_uses_the_tables_of_an_administrator() {
    let server = Postgres::start("").unwrap();
    server.sql(&format!("CREATE ROLE shop LOGIN PASSWORD '{PASSWORD}'")).unwrap();
    server.sql("ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC").unwrap();
    let url = url_of(&server, &format!("shop:{PASSWORD}"));
    let error = silo("a", &url).await.err().unwrap();
    assert!(error.message().contains("how an administrator creates the tables"), "{error}");
    for _ in 0..2 {
        server.sql(&postgres_schema()).unwrap();
    }
    let manual = include_str!("../../../docs/operating/postgres.md");
    let grants: Vec<_> =
        manual.lines().filter(|line| line.starts_with("GRANT ") && line.ends_with(" TO shop;")).collect();
    for grant in grants {
        let error = silo("a", &url).await.err().unwrap();
        assert!(error.message().contains("lists the rights"), "before {grant} {error}");
        assert!(!grant.contains("EXECUTE") || error.message().contains("lacks the right EXECUTE"), "{error}");
        server.sql(grant).unwrap();
    }
    let silo = silo("a", &url).await.unwrap();
    assert_eq!(Counter::at(&silo, "ann").add().await, Ok(1));
    silo.stop(LIMIT).await.unwrap();

    // A password that expires is asked for anew.
    let (asked, mut options) = (Arc::new(AtomicUsize::new(0)), StoreOptions::default());
    let token = asked.clone();
    options.postgres_credentials = Some(PostgresCredentials::new(move || {
        Ok((None, format!("token-{}", token.load(Ordering::Relaxed))))
    }));
    let error = open_with(&url.parse().unwrap(), "quark", options.clone()).err().unwrap();
    assert!(error.message().contains("has a password too"), "{error}");
    let store = open_with(&url_of(&server, "shop").parse().unwrap(), "quark", options).unwrap();
    for round in 1..3 {
        server.sql(&format!("ALTER ROLE shop PASSWORD 'token-{round}'")).unwrap();
        server
            .sql("SELECT pg_terminate_backend(pid, 9000) FROM pg_stat_activity WHERE usename = 'shop'")
            .unwrap();
        fails_with(&*store, "the password is wrong").await;
        asked.store(round, Ordering::Relaxed);
        until("writes work", async || commit(&*store, vec![someone()]).await[0].is_ok()).await;
    }
}

#[tokio::test]
async fn all_rules_hold_behind_pgbouncer_and_with_another_default_isolation() {
    if PgBouncer::program().is_none() {
        return left_out("pgbouncer is not installed");
    }
    let server = Postgres::start("default_transaction_isolation = 'repeatable read'").unwrap();
    let pooler = PgBouncer::start(&server.address(), 4).unwrap();
    check_all_rules(&*store(&pooler.url())).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_silos_start_at_once_on_an_empty_database_behind_pgbouncer() {
    if PgBouncer::program().is_none() {
        return left_out("pgbouncer is not installed");
    }
    let (server, count) = (Postgres::start("").unwrap(), 8);
    let pooler = PgBouncer::start(&server.address(), 20).unwrap();
    let (url, ids): (_, Vec<_>) = (pooler.url(), (0..count).map(|number| format!("silo-{number}")).collect());
    let silos: Vec<_> =
        join_all(ids.iter().map(|id| silo(id, &url))).await.into_iter().map(Result::unwrap).collect();
    until("all silos see each other", async || silos.iter().all(|silo| silo.view().silos().count() == count))
        .await;
    let calls = silos.iter().flat_map(|silo| {
        (0..3).map(move |_| async move {
            Counter::at(silo, fastrand::u32(..1_000).to_string()).timeout(LIMIT).retry().add().await.unwrap()
        })
    });
    join_all(calls).await;
    assert_eq!(server.sql("SELECT sum(state::int8) FROM quark.states").unwrap(), (3 * count).to_string());
    join_all(silos.iter().map(|silo| silo.stop(LIMIT))).await.into_iter().for_each(Result::unwrap);
}

#[tokio::test]
async fn readers_create_nothing_and_the_view_survives_any_state() {
    let server = Postgres::start("").unwrap();
    let store = store(&server.url());
    assert_eq!((store.load(ann()).await, store.list(None, None, 10).await), (Ok(None), Ok(Vec::new())));
    let client =
        quark_actors::Client::builder().membership(server.url().parse().unwrap()).start().await.unwrap();
    assert_eq!(server.sql("SELECT count(*) FROM pg_namespace WHERE nspname = 'quark'").unwrap(), "0");
    let first = silo("a", &server.url()).await.unwrap();
    until("the client sees the first silo", async || client.view().silos().count() == 1).await;
    first.stop(LIMIT).await.unwrap();

    let nested = "[".repeat(500_000).into_bytes();
    let states = [
        &br#"{"a": 1}"#[..],
        br#""\u0000""#,
        br#""\ud800""#,
        b"NaN",
        b"1e999999",
        b"\xff",
        b"\0",
        b"",
        &nested,
    ];
    for (id, data) in states.into_iter().enumerate() {
        assert!(
            store
                .save(ActorKey::new("Cart", id.to_string()), None, Record::new("json", 1, "a", data.to_vec()))
                .await
                .unwrap()
        );
    }
    assert!(store.save(ann(), None, Record::new("raw", 1, "a", "1")).await.unwrap());
    assert_eq!(
        server.sql("SELECT count(*), string_agg(state::text, '') FROM quark.states").unwrap(),
        r#"10|{"a": 1}"#
    );

    let batch = vec![someone(), fence(ActorKey::new("Cart", "a\0b"), Tag::random()), someone(), someone()];
    let stored: Vec<_> = commit(&*store, batch).await.iter().map(Result::is_ok).collect();
    assert_eq!(
        stored,
        [true, false, true, true],
        "a value that the server refuses fails only its own commit"
    );
}

pub(crate) fn letter(to: &ActorKey, queue: &Queue) -> RowChange {
    let (id, sent) = (MessageId::random(), SystemTime::UNIX_EPOCH);
    let message =
        StoredMessage { id, sender: queue.clone(), sent, body: "x".into(), progress: Progress::default() };
    RowChange::Append { to: to.clone(), queue: queue.clone(), message }
}

#[tokio::test]
async fn what_has_ended_is_swept_and_a_transaction_that_holds_back_vacuum_is_named() {
    let server = Postgres::start("").unwrap();
    let (store, _) = with_ann(&server.url()).await;
    let key = |number: u64, until| {
        RowChange::Key(StoredKey { name: number.to_string().into(), until, body: "".into() })
    };
    let mut rows: Vec<_> = (0..600).map(|number| key(number, SystemTime::UNIX_EPOCH)).collect();
    rows.push(key(600, SystemTime::now() + LIMIT * 10));
    rows.extend((0..2_500).map(|_| letter(&ann(), &Queue::JOBS)));
    rows.extend([RowChange::Clear { queue: Queue::JOBS, sender: None }, letter(&ann(), &Queue::JOBS)]);
    let batch =
        vec![Commit { actor: ann(), record: None, conditions: Vec::new(), rows }, someone(), someone()];
    assert!(commit(&*store, batch).await.iter().all(Result::is_ok));
    server.sql("UPDATE quark.actor SET ends = 0 WHERE ends IS NOT NULL AND id = (SELECT min(id) FROM quark.actor WHERE id <> 'ann')").unwrap();

    let mut psql = open_transaction(&server, "SELECT 1");
    server
        .sql("DO $$ BEGIN FOR i IN 0 .. 100000 LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END $$")
        .unwrap();
    let commits = store.commits().unwrap();
    let look = async || {
        commits.maintain(vec![0]).await;
        commits.problem()
    };
    until("the transaction is named", async || {
        look().await.is_some_and(|said| said.contains("application 'psql'"))
    })
    .await;
    psql.wait().unwrap();
    let counts = ["actor", "answer", "message", "cleared"]
        .map(|table| format!("(SELECT count(*) FROM quark.{table})"))
        .join(",");
    until("all is swept", async || {
        look().await.is_none() && server.sql(&format!("SELECT {counts}")).unwrap() == "2|1|1|0"
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn racing_writers_meet_no_deadlock_and_take_each_message_once() {
    race_for_messages(false).await;
}

#[tokio::test]
async fn racing_turns_meet_no_deadlock_and_take_each_message_once() {
    race_for_messages(true).await;
}

/// With `has_tags`, each commit also replaces the tag that its actor had a moment before.
async fn race_for_messages(has_tags: bool) {
    let cluster = crate::support::unique("race");
    let actors: Vec<_> = (0..6).map(|id| ActorKey::new("Cart", id.to_string())).collect();
    let race = async || {
        let store =
            quark_actors::storage::open(&crate::support::postgres_url().parse().unwrap(), &cluster).unwrap();
        let (commits, mut taken) = (store.commits().unwrap(), Vec::new());
        let sender = someone().actor;
        for round in 0.. {
            let (mut batch, mut ids) = (Vec::new(), Vec::new());
            for actor in &actors {
                let front = commits
                    .queues()
                    .unwrap()
                    .read_queue(actor.clone(), Queue::OUTSIDE, None, 1)
                    .await
                    .unwrap();
                for (_, StoredMessage { id, .. }) in front {
                    let conditions =
                        vec![Condition::Message { queue: Queue::OUTSIDE, id, version: 0, is_first: true }];
                    batch.push(Commit {
                        actor: actor.clone(),
                        record: None,
                        conditions,
                        rows: vec![RowChange::Remove { queue: Queue::OUTSIDE, id }],
                    });
                    ids.push(id);
                }
            }
            if round < 10 {
                let mut rows: Vec<_> = actors.iter().map(|to| letter(to, &Queue::OUTSIDE)).collect();
                fastrand::shuffle(&mut rows);
                batch.push(Commit { actor: sender.clone(), record: None, conditions: Vec::new(), rows });
            } else if batch.is_empty() {
                break;
            }
            for commit in batch.iter_mut().filter(|_| has_tags) {
                let expects = commits.read(commit.actor.clone()).await.unwrap().head().map(|head| head.tag);
                commit.record = someone().record.map(|change| RecordChange { expects, ..change });
            }
            let outcomes: Vec<_> = commit(&*store, batch).await.into_iter().map(Result::unwrap).collect();
            taken.extend(
                ids.into_iter().zip(outcomes).filter(|(_, outcome)| outcome.is_stored()).map(|(id, _)| id),
            );
        }
        taken
    };
    let taken = join_all([(); 4].map(|()| race())).await.concat();
    assert_eq!((taken.len(), taken.iter().collect::<std::collections::BTreeSet<_>>().len()), (240, 240));
}
