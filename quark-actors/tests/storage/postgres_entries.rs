//! The entries of journals take no lock of their actor in PostgreSQL. Other commits must see no difference.

use std::cell::Cell;
use std::io::Write as _;

use futures_util::future::join_all;
use quark_actors::storage::commit::{Commit, Condition, Outcome, RowChange};
use quark_actors::storage::queues::{MessageId, Progress, Queue};
use quark_actors::storage::{ActorKey, Store};
use quark_testbed::Postgres;

use crate::postgres::{letter, open_transaction, until};
use crate::{ann, commit, store};

async fn decide(
    store: &dyn Store,
    actor: &ActorKey,
    conditions: Vec<Condition>,
    rows: Vec<RowChange>,
) -> Outcome {
    commit(store, vec![Commit { actor: actor.clone(), record: None, conditions, rows }])
        .await
        .remove(0)
        .unwrap()
}

/// Stores a job of the version 0 with the head of its journal.
async fn start_job(store: &dyn Store, actor: &ActorKey) -> MessageId {
    let job = letter(actor, &Queue::JOBS);
    let RowChange::Append { message, .. } = job.clone() else { unreachable!() };
    decide(store, actor, Vec::new(), vec![job, letter(actor, &Queue::journal(message.id))]).await;
    message.id
}

async fn add_entry(store: &dyn Store, actor: &ActorKey, id: MessageId, version: u64) -> Outcome {
    let claim = Condition::Message { queue: Queue::JOBS, id, version, is_first: true };
    decide(store, actor, vec![claim], vec![letter(actor, &Queue::journal(id))]).await
}

async fn entries(store: &dyn Store, actor: &ActorKey, id: MessageId) -> usize {
    let commits = store.commits().unwrap();
    commits.queues().unwrap().read_queue(actor.clone(), Queue::journal(id), None, 10_000).await.unwrap().len()
        - 1
}

/// Locks Ann as each format does before it changes her rows.
const LOCK_ACTOR: &str = "SELECT quark.add_blanks_4(cluster, ARRAY[(type, id, 'lock', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL)::quark.actor_change_4]) FROM quark.queue WHERE name = 'jobs'";

#[tokio::test]
async fn an_entry_does_not_wait_for_its_actor() {
    let server = Postgres::start("").unwrap();
    let store = store(&server.url());
    let job = start_job(&*store, &ann()).await;
    let mut other = open_transaction(&server, LOCK_ACTOR);
    assert_eq!(add_entry(&*store, &ann(), job, 0).await, Outcome::Stored);
    other.wait().unwrap();
    assert_eq!(entries(&*store, &ann(), job).await, 1);
}

#[tokio::test]
async fn an_entry_waits_for_a_commit_that_changes_its_job_and_then_goes_by_that() {
    let of_job = "queue = (SELECT number FROM quark.queue WHERE name = 'jobs')";
    for (change, outcome) in [
        (format!("UPDATE quark.message SET version = 1 WHERE {of_job}"), Outcome::Unmet(0)),
        (format!("UPDATE quark.message SET note = 'new' WHERE {of_job}"), Outcome::Stored),
        // As when a long queue is cleared.
        ("UPDATE quark.queue SET number = -number WHERE name = 'jobs'".to_owned(), Outcome::Unmet(0)),
        ("UPDATE quark.queue SET due = 1 WHERE name <> 'jobs'".to_owned(), Outcome::Stored),
    ] {
        let server = Postgres::start("").unwrap();
        let store = store(&server.url());
        let (actor, job) = (ann(), start_job(&*store, &ann()).await);
        let mut other = open_transaction(&server, &format!("{LOCK_ACTOR}; {change}"));
        let ends = async {
            let waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock'";
            until("the entry waits", async || server.sql(waiting).unwrap() == "1").await;
            writeln!(other.stdin.as_ref().unwrap(), "DELETE FROM quark.actor; COMMIT;").unwrap();
        };
        assert_eq!(tokio::join!(add_entry(&*store, &actor, job, 0), ends).0, outcome, "{change}");
        other.wait().unwrap();
        assert_eq!(entries(&*store, &actor, job).await, usize::from(outcome.is_stored()), "{change}");
    }
}

#[tokio::test]
async fn no_entry_arrives_after_the_next_claim_has_read_the_journal() {
    let server = Postgres::start("").unwrap();
    let [one, two, rival] = [(); 3].map(|()| store(&server.url()));
    let race = async |number: u32| {
        let actor = ActorKey::new("Cart", number.to_string());
        let (id, stored) = (start_job(&*rival, &actor).await, Cell::new(0));
        for version in 0..20 {
            let run = async |store: &dyn Store| {
                while add_entry(store, &actor, id, version).await.is_stored() {
                    stored.set(stored.get() + 1);
                }
            };
            let take_over = async {
                entries(&*rival, &actor, id).await;
                let progress = Progress { version: version + 1, ..Progress::default() };
                decide(
                    &*rival,
                    &actor,
                    Vec::new(),
                    vec![RowChange::Update { queue: Queue::JOBS, id, progress }],
                )
                .await;
                entries(&*rival, &actor, id).await
            };
            let ((), (), read) = tokio::join!(run(&*one), run(&*two), take_over);
            assert_eq!(read, stored.get());
        }
        stored.get()
    };
    let stored: usize = join_all((0..8).map(race)).await.into_iter().sum();
    let lengths = server.sql("SELECT sum(length - 1) FROM quark.queue").unwrap();
    assert!(stored > 0 && lengths == stored.to_string(), "{stored} entries, and lengths of {lengths}");
}
