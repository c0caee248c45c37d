//! PostgreSQL adds a key that must be free without looking it up first.

use std::io::Write as _;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quark_actors::storage::Store;
use quark_actors::storage::commit::{Commit, Condition, Outcome, RowChange};
use quark_actors::storage::queues::StoredKey;
use quark_testbed::Postgres;

use crate::postgres::{open_transaction, until};
use crate::{ann, commit, store};

async fn write_key(store: &dyn Store, conditions: Vec<Condition>) -> Outcome {
    let until = SystemTime::now() + Duration::from_secs(3600);
    let rows = vec![RowChange::Key(StoredKey { name: "pay".into(), until, body: Bytes::new() })];
    commit(store, vec![Commit { actor: ann(), record: None, conditions, rows }]).await.remove(0).unwrap()
}

fn is_free() -> Condition {
    Condition::KeyIsFree { name: "pay".into(), now: SystemTime::now() }
}

#[tokio::test]
async fn neither_a_new_key_nor_a_repeated_one_makes_its_batch_be_written_twice() {
    let server = Postgres::start("").unwrap();
    let store = store(&server.url());
    assert_eq!(write_key(&*store, Vec::new()).await, Outcome::Stored);
    server.sql("DELETE FROM quark.answer; ALTER FUNCTION quark.commit_with_jobs RENAME TO gone").unwrap();
    assert_eq!(write_key(&*store, vec![is_free()]).await, Outcome::Stored);
    assert_eq!(write_key(&*store, Vec::new()).await, Outcome::Stored);
}

#[tokio::test]
async fn an_attempt_that_is_held_up_until_the_first_key_is_swept_is_refused() {
    let server = Postgres::start("").unwrap();
    let store = store(&server.url());
    assert_eq!(write_key(&*store, vec![is_free()]).await, Outcome::Stored);
    let mut sweep = open_transaction(&server, "DELETE FROM quark.answer");
    let end = SystemTime::now() + Duration::from_millis(300);
    let sweep_ends = async {
        let waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock'";
        until("the attempt waits", async || server.sql(waiting).unwrap() == "1").await;
        until("its time is over", async || SystemTime::now() > end + Duration::from_millis(2)).await;
        writeln!(sweep.stdin.as_ref().unwrap(), "COMMIT;").unwrap();
    };
    let attempt = write_key(&*store, vec![is_free(), Condition::Before(end)]);
    assert_eq!(tokio::join!(attempt, sweep_ends).0, Outcome::Unmet(1));
    sweep.wait().unwrap();
    assert_eq!(server.sql("SELECT count(*) FROM quark.answer").unwrap(), "0");
}
