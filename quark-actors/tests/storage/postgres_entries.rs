//! The entries of a job and its claim, in transactions of PostgreSQL that overlap.

use std::cell::Cell;

use futures_util::future::join_all;
use quark_actors::storage::jobs::JobStatus;
use quark_actors::storage::{ActorKey, Store};
use quark_testbed::Postgres;

use crate::jobs::{add, changes, claiming, ended, job_of, key, running, start, update};
use crate::support::eventually;
use crate::{commit, store};

#[tokio::test]
async fn no_entry_arrives_after_the_next_claim_has_read_the_entries() {
    let server = Postgres::start("").unwrap();
    let [one, two, rival] = [(); 3].map(|()| store(&server.url()));
    let is_stored =
        async |store: &dyn Store, one| commit(store, vec![one]).await.remove(0).unwrap().is_stored();
    let race = async |number: u32| {
        let (job, commits) = (job_of(&ActorKey::new("Cart", number.to_string())), rival.commits().unwrap());
        let entries =
            async || commits.jobs().unwrap().read_entries(job.clone(), 0, 10_000).await.unwrap().len();
        let (tried, stored) = (Cell::new(0), Cell::new(0));
        assert!(is_stored(&*rival, changes(&job, [start()])).await);
        for version in 0..20 {
            let next = || add(key("outcome", &tried.replace(tried.get() + 1).to_string()));
            let run = async |store: &dyn Store| {
                while is_stored(store, claiming(version, &job, next())).await {
                    stored.set(stored.get() + 1);
                }
            };
            let take_over = async {
                entries().await;
                assert!(is_stored(&*rival, changes(&job, [update(running(version + 1))])).await);
                entries().await
            };
            let ((), (), read) = tokio::join!(run(&*one), run(&*two), take_over);
            assert_eq!(read, stored.get());
        }
        stored.get()
    };
    let stored: usize = join_all((0..8).map(race)).await.into_iter().sum();
    assert!(stored > 0);
    assert_eq!(server.sql("SELECT count(*) FROM quark.entry").unwrap(), stored.to_string());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_that_starts_while_the_only_other_one_ends_is_first() {
    let server = Postgres::start("").unwrap();
    let ([runner, sender], actor) = ([(); 2].map(|()| store(&server.url())), ActorKey::new("Order", "7"));
    let [old, new] = &[(); 2].map(|()| job_of(&actor));
    commit(&*runner, vec![changes(old, [start()])]).await;
    // The start stays halfway until the ending waits for it, or has passed it.
    let hold = "CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            WHILE NOT EXISTS (SELECT FROM pg_locks WHERE NOT granted) AND NOT EXISTS (SELECT FROM quark.job WHERE status = 'done') LOOP
                PERFORM pg_sleep(0.05);
            END LOOP;
            RETURN NEW;
        END $$;
        CREATE TRIGGER hold AFTER INSERT ON quark.job FOR EACH ROW EXECUTE FUNCTION hold()";
    server.sql(hold).unwrap();
    // In a task of its own, because `sql` blocks this thread.
    let starting = vec![changes(new, [start()])];
    let started = tokio::spawn(async move { commit(&*sender, starting).await });
    let sleeping = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
    eventually("the start is halfway", || async { (server.sql(sleeping).unwrap() == "1").then_some(()) })
        .await;
    let end = commit(&*runner, vec![claiming(0, old, update(ended(JobStatus::Done, 1)))]).await;
    assert!(end.into_iter().chain(started.await.unwrap()).all(|outcome| outcome.unwrap().is_stored()));
    let first = runner.commits().unwrap().jobs().unwrap().load_job(actor, Some(new.message())).await.unwrap();
    assert!(first.unwrap().row.is_first);
}
