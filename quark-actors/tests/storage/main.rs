//! Stores for the states of actors: the rules of all stores, and the behaviour of PostgreSQL, SQLite and Redis under faults.
//!
//! The Redis tests need `QUARK_TEST_REDIS` (a URL), and start servers of their own with the binary `QUARK_TEST_REDIS_SERVER` or
//! the `redis-server` on the PATH.

mod contract;
mod due_times;
mod formats;
mod job_races;
mod jobs;
mod kept_collections;
mod kept_messages;
mod kept_postgres;
mod killed;
mod messages;
mod postgres;
mod postgres_answers;
mod postgres_beside_others;
mod postgres_entries;
mod postgres_keys;
mod postgres_logins;
mod postgres_plain_tasks;
mod redis_answers;
mod redis_faults;
mod redis_forms;
mod redis_idle;
mod redis_relay;
mod rules;
#[path = "../../../quark-core/tests/redis_forms/servers.rs"]
#[allow(dead_code, reason = "other suites use the rest")]
mod servers;
mod silos;
mod sqlite;
#[path = "../../../quark-core/tests/support/mod.rs"]
#[allow(dead_code, reason = "other suites use the rest")]
mod support;
mod updates;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quark_actors::storage::commit::{Commit, Outcome, RecordChange, StateChange};
use quark_actors::storage::{ActorKey, Record, Store, Tag, open};
use quark_actors::{Error, ErrorKind};

use self::servers::Folder;

/// Opens the store of a URL for the cluster `quark`.
fn store(url: &str) -> Arc<dyn Store> {
    open(&url.parse().unwrap(), "quark").unwrap()
}

fn sqlite_url(folder: &Folder) -> String {
    format!("sqlite:{}", folder.path().join("states.db").display())
}

fn ann() -> ActorKey {
    ActorKey::new("Cart", "ann")
}

fn record(data: &'static str) -> Record {
    Record::new("json", 1, "silo", data)
}

/// Returns a commit that gives an actor without a tag one.
fn fence(actor: ActorKey, tag: Tag) -> Commit {
    let (silo, written) = ("web 1".into(), SystemTime::UNIX_EPOCH);
    let record = Some(RecordChange { expects: None, tag, silo, written, state: StateChange::Keep });
    Commit { actor, record, conditions: Vec::new(), rows: Vec::new() }
}

async fn commit(store: &dyn Store, batch: Vec<Commit>) -> Vec<Result<Outcome, Error>> {
    store.commits().unwrap().commit(batch, SystemTime::now() + Duration::from_secs(600)).await
}

/// Returns the message of the error with which the first operation on a store fails.
async fn refusal(store: &dyn Store) -> String {
    unavailable(&store.id().await.unwrap_err())
}

fn unavailable(error: &Error) -> String {
    assert_eq!(error.kind(), ErrorKind::StorageUnavailable, "{error}");
    assert!(error.message().starts_with("storage=\""), "{error}");
    error.message().to_owned()
}

/// Reports a skipped test to `cargo xtask test`, which knows which tests may be skipped.
fn left_out(what: &str) {
    use std::io::Write as _;
    eprintln!("NOT RUN: {what}");
    if let Some(file) = std::env::var_os("QUARK_TEST_SKIPS") {
        let file = std::fs::OpenOptions::new().append(true).create(true).open(file);
        writeln!(file.expect("the file of skips can be opened"), "{what}")
            .expect("the file of skips can be written");
    }
}
