//! The update of SQLite and Redis from an earlier format.

use std::sync::Arc;
use std::time::Instant;

use futures_util::future::join_all;
use quark_actors::storage::jobs::{Conversion, JobChange, JobStart, NewJob};
use quark_actors::storage::{ActorKey, Store, open};
use quark_actors::{Delivered, ErrorKind};
use rusqlite::Connection;

use crate::formats::testdata;
use crate::jobs::{at, changes, job_of, new_job, row};
use crate::kept_messages::{commands, load_commands};
use crate::messages::{change, received, send};
use crate::servers::{Folder, Nodes, Server};
use crate::support::raw;
use crate::{ann, commit, record, sqlite_url, store, unavailable};

const KEPT: [&str; 4] = ["0.2.0/jobs", "0.3.0/tasks", "0.4.0/tasks", "0.5.0/tasks"];
const NOT_BEGUN: &str = "the store has format 2, and this release needs format 3; stop all processes that run or start jobs, \
    make a backup, and start a worker of this release, which updates the store";
const BEGUN: &str =
    "the update of the store to format 3 has not ended; a worker of this release completes it";

/// Returns the store after the update of its layout. Its rows are as they were.
pub(crate) async fn fenced(store: Arc<dyn Store>) -> Arc<dyn Store> {
    store.commits().unwrap().jobs().unwrap().fence().await.unwrap();
    store
}

pub(crate) async fn conversion(store: &Arc<dyn Store>) -> Conversion {
    store.commits().unwrap().jobs().unwrap().conversion().await.unwrap()
}

fn kept(url: &str) -> Arc<dyn Store> {
    open(&url.parse().unwrap(), "kept").unwrap()
}

fn kept_file(name: &str) -> Folder {
    let folder = Folder::new();
    std::fs::copy(testdata(name), folder.path().join("states.db")).unwrap();
    folder
}

fn connect(folder: &Folder) -> Connection {
    Connection::open(folder.path().join("states.db")).unwrap()
}

async fn kept_redis(stem: &str) -> Server {
    let server = Server::start(&[]).await;
    load_commands(&server, &std::fs::read_to_string(testdata(&format!("{stem}.redis"))).unwrap()).await;
    server
}

async fn assert_refused(store: &Arc<dyn Store>, said: &str) {
    let commits = store.commits().unwrap();
    let errors = [
        store.load(ann()).await.unwrap_err(),
        store.list(None, None, 1).await.unwrap_err(),
        store.save(ann(), None, record("")).await.unwrap_err(),
        commit(&**store, vec![changes(&job_of(&ann()), [crate::jobs::start()])]).await.remove(0).unwrap_err(),
        commits.jobs().unwrap().count_jobs(true).await.unwrap_err(),
        commits.jobs().unwrap().end_conversion().await.unwrap_err(),
    ];
    for error in errors {
        assert_eq!((error.kind(), error.delivered()), (ErrorKind::Incompatible, Delivered::No), "{error}");
        assert!(error.message().ends_with(said), "{error}");
    }
    commits.maintain(vec![ann().partition()]).await;
}

#[tokio::test]
async fn only_the_store_that_updates_is_served_until_the_update_has_ended() {
    let (folder, server) = (kept_file("0.5.0/tasks.db"), kept_redis("0.5.0/tasks").await);
    let stored = async |url: &str| match url.strip_prefix("sqlite:") {
        Some(path) => std::fs::read(path).unwrap(),
        None => commands(&server).await.into_bytes(),
    };
    for url in [sqlite_url(&folder), server.url()] {
        let (client, before) = (kept(&url), stored(&url).await);
        let id = client.id().await.unwrap();
        assert_eq!(conversion(&client).await, Conversion::NotBegun);
        assert_refused(&client, NOT_BEGUN).await;
        assert!(stored(&url).await == before, "{url} was changed");

        let worker = fenced(kept(&url)).await;
        assert_eq!([conversion(&worker).await, conversion(&client).await], [Conversion::Begun; 2]);
        assert_eq!(conversion(&store(&url)).await, Conversion::Done, "a cluster without rows");
        assert_refused(&client, BEGUN).await;
        assert!(worker.save(ann(), None, record("")).await.unwrap());

        worker.commits().unwrap().jobs().unwrap().end_conversion().await.unwrap();
        assert!(client.load(ann()).await.unwrap().is_some() && worker.load(ann()).await.is_ok());
        assert_eq!(conversion(&fenced(client).await).await, Conversion::Done);
        assert_eq!(worker.id().await.unwrap(), id);
    }
}

/// Returns the columns of all tables, and the definitions of all else.
fn layout(folder: &Folder) -> Vec<String> {
    let query = "SELECT concat_ws(' ', t.name, c.cid, c.name, c.type, c.\"notnull\", c.dflt_value, c.pk)
        FROM sqlite_schema t, pragma_table_info(t.name) c
        UNION SELECT sql FROM sqlite_schema WHERE type <> 'table' AND sql NOT NULL";
    let file = connect(folder);
    file.prepare(query).unwrap().query_map((), |row| row.get(0)).unwrap().map(Result::unwrap).collect()
}

#[tokio::test]
async fn many_workers_at_once_give_each_kept_file_the_layout_of_a_new_one() {
    let new = Folder::new();
    store(&sqlite_url(&new)).id().await.unwrap();
    for name in KEPT.map(|stem| format!("{stem}.db")).iter().map(String::as_str).chain(["format-1.db"]) {
        for mode in ["WAL", "DELETE"] {
            let folder = kept_file(name);
            connect(&folder).pragma_update(None, "journal_mode", mode).unwrap();
            let start = async |_| {
                let worker = kept(&sqlite_url(&folder));
                worker.id().await.unwrap();
                fenced(worker).await.id().await.unwrap();
            };
            join_all((0..8).map(start)).await;
            assert_eq!(layout(&folder), layout(&new), "{name}");
        }
    }
}

#[tokio::test]
async fn each_cluster_of_a_file_has_a_conversion_of_its_own() {
    let folder = kept_file("format-1.db");
    connect(&folder).execute_batch("UPDATE reminder SET cluster = 'kept'").unwrap();
    let worker = fenced(store(&sqlite_url(&folder))).await;
    worker.commits().unwrap().jobs().unwrap().end_conversion().await.unwrap();
    let other = kept(&sqlite_url(&folder));
    assert_refused(&other, BEGUN).await;
    assert_eq!(
        fenced(other).await.reminders().unwrap().list_reminders(None, None, 9).await.unwrap().len(),
        3
    );
}

#[tokio::test]
async fn a_file_that_is_open_elsewhere_keeps_its_format() {
    let folder = kept_file("0.5.0/tasks.db");
    let (worker, other) = (kept(&sqlite_url(&folder)), connect(&folder));
    other.execute_batch("PRAGMA journal_mode = WAL; SELECT * FROM quark_store").unwrap();
    let error = worker.commits().unwrap().jobs().unwrap().fence().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Incompatible);
    assert!(error.message().contains("while other processes have the file open; stop them"), "{error}");
    assert_refused(&worker, NOT_BEGUN).await;
    drop(other);
    assert_eq!(conversion(&fenced(worker).await).await, Conversion::Begun);
}

#[tokio::test]
async fn an_update_of_redis_that_is_cut_off_anywhere_is_completed_by_several_workers() {
    let whole = kept_redis("0.5.0/tasks").await;
    let began = Instant::now();
    fenced(kept(&whole.url())).await;
    let (took, expected) = (began.elapsed(), commands(&whole).await);
    for tenth in 0..10 {
        let server = kept_redis("0.5.0/tasks").await;
        let _ = tokio::time::timeout(took * tenth / 10, fenced(kept(&server.url()))).await;
        assert_ne!(conversion(&kept(&server.url())).await, Conversion::Done);
        join_all([(); 2].map(|()| fenced(kept(&server.url())))).await;
        assert!(commands(&server).await == expected, "cut off after {tenth} tenths");
    }
}

#[tokio::test]
async fn the_keys_that_earlier_scripts_use_first_are_texts_after_the_update() {
    let server = kept_redis("0.2.0/jobs").await;
    let mut keys: Vec<String> = server.ask("KEYS kept:*:state:*").await;
    assert!(!keys.is_empty());
    fenced(kept(&server.url())).await;
    for partition in ["000", "3ff"] {
        let tables = ["actors", "rem", "mail", "answers", "items", "jobs"];
        keys.extend(tables.map(|table| format!("kept:{{{partition}}}:{table}")));
    }
    let mut redis = raw(&server.url()).await;
    for key in keys {
        let error = redis::cmd("HGET").arg((&key, "meta")).exec_async(&mut redis).await.unwrap_err();
        assert_eq!(error.code(), Some("WRONGTYPE"), "{key}");
    }
}

#[tokio::test]
async fn a_user_who_may_not_rename_is_told_so_and_changes_nothing() {
    let server = kept_redis("0.5.0/tasks").await;
    server.tell(crate::redis_forms::RELEASED_RIGHTS.replace("~quark:", "~kept:").as_str()).await;
    let worker = kept(&server.url().replace("://", "://quark-states:PASSWORD@"));
    let error = worker.commits().unwrap().jobs().unwrap().fence().await.unwrap_err();
    assert!(unavailable(&error).contains("without the command RENAME; allow it with +rename"), "{error}");
    assert_refused(&worker, NOT_BEGUN).await;
    server.tell("ACL SETUSER quark-states +rename").await;
    assert_eq!(conversion(&fenced(worker).await).await, Conversion::Begun);
}

const QUEUE: &str = "a: %20";
const KEY: &str = "ü:1";
/// The lane of those two, and the rank that format 2 has in its place.
const LANE: &str = "50000:a%3A%20%2520:ü%3A1";
const RANK: &str = "50000097058032037050048010195188058049";

fn routed_start() -> JobChange {
    let job = new_job(1_000);
    let start = JobStart { is_task: true, queue: QUEUE.into(), fairness_key: KEY.into(), ..job.start };
    JobChange::Start(NewJob { start, ..job })
}

async fn assert_has_routed_task(store: &Arc<dyn Store>) {
    let commits = store.commits().unwrap();
    let jobs = commits.jobs().unwrap();
    let (queues, keys) =
        (jobs.count_ready(at(2_000)).await.unwrap(), jobs.count_keys(at(2_000), 9).await.unwrap());
    assert_eq!(Vec::from_iter(queues.iter().map(|ready| (&*ready.queue, ready.count))), [(QUEUE, 1)]);
    assert_eq!(Vec::from_iter(keys.iter().map(|key| &*key.fairness_key)), [KEY]);
}

#[tokio::test]
async fn ranks_become_lanes_and_a_damaged_one_is_named() {
    let new = Server::start(&[]).await;
    commit(&*store(&new.url()), vec![changes(&job_of(&ann()), [routed_start()])]).await.remove(0).unwrap();
    assert_has_routed_task(&store(&new.url())).await;
    let written = commands(&new).await;
    let lane = LANE.replace('ü', "\\xc3\\xbc");
    assert_eq!(written.matches(&lane).count(), 2);
    for rank in [RANK, "50000999"] {
        let server = Server::start(&[]).await;
        load_commands(&server, &written.replace(&lane, rank).replace(":job-rows", ":jobs")).await;
        load_commands(&server, r#"SET "quark:store" "2 id""#).await;
        let worker = store(&server.url());
        let updated = worker.commits().unwrap().jobs().unwrap().fence().await;
        if rank == RANK {
            updated.unwrap();
            assert_eq!(commands(&server).await, written);
        } else {
            let error = updated.unwrap_err();
            assert!(unavailable(&error).contains("has a damaged rank for the job Cart:ann:"), "{error}");
            assert_refused(&worker, BEGUN).await;
        }
    }
}

#[tokio::test]
async fn the_update_indexes_the_delayed_jobs_in_redis() {
    let new = Server::start(&[]).await;
    let delayed = |time| JobChange::Start(NewJob { delayed_until: Some(at(time)), ..new_job(1_000) });
    let starts = [delayed(9_000), delayed(0), JobChange::Start(new_job(1_000))];
    let commits = starts.map(|start| changes(&job_of(&ann()), [start]));
    assert!(commit(&*store(&new.url()), commits.into()).await.iter().all(Result::is_ok));
    let written = commands(&new).await;
    let server = Server::start(&[]).await;
    load_commands(&server, &written.replace(":job-rows", ":jobs")).await;
    let index = format!("quark:{{{:03x}}}:job-index", ann().partition());
    load_commands(&server, &format!(r#"ZREMRANGEBYLEX "{index}" "[d:" "(d;""#)).await;
    load_commands(&server, r#"SET "quark:store" "2 id""#).await;
    assert_eq!([&written, &commands(&server).await].map(|all| all.matches("\"d:Cart:ann:").count()), [2, 0]);
    store(&server.url()).commits().unwrap().jobs().unwrap().fence().await.unwrap();
    assert_eq!(commands(&server).await, written);
}

#[tokio::test]
async fn the_update_of_a_redis_cluster_empties_its_outboxes() {
    let (nodes, bob) = (Nodes::start().await, ActorKey::new("Cart", "bob"));
    let node = async |key: &str| raw(&nodes.0[nodes.node_of(key).await].url()).await;
    // The receiver's partition takes nothing, so both stay in the outbox.
    let (mut from, mut to) = (node("{2ff}").await, node("{27c}").await);
    redis::cmd("SET").arg(("quark:{27c}:mail-rows", "")).exec_async(&mut to).await.unwrap();
    let rows = vec![send(&bob, &ann(), 7), row(&job_of(&ann()), routed_start())];
    change(&*store(&nodes.url()), &bob, rows).await.unwrap();
    redis::cmd("RENAME")
        .arg(("quark:{2ff}:mail-rows", "quark:{2ff}:mail"))
        .exec_async(&mut from)
        .await
        .unwrap();
    redis::cmd("DEL").arg("quark:{27c}:mail-rows").exec_async(&mut to).await.unwrap();
    redis::cmd("SET").arg(("quark:store", "2 id")).exec_async(&mut node("quark:store").await).await.unwrap();

    let worker = fenced(store(&nodes.url())).await;
    assert_eq!(received(&*worker, &bob, &ann()).await.unwrap(), [7]);
    assert_has_routed_task(&worker).await;
}

#[tokio::test]
async fn a_backup_of_an_earlier_format_is_refused_by_a_store_that_was_in_use() {
    let server = Server::start(&[]).await;
    let store = store(&server.url());
    let id = store.id().await.unwrap();
    load_commands(&server, &format!(r#"SET "quark:store" "2 {id}""#)).await;
    server.tell("CLIENT KILL TYPE normal").await;
    let refusal = || async { store.load(ann()).await.err() };
    assert!(crate::support::eventually("the store is refused", refusal).await.message().ends_with(NOT_BEGUN));
}
