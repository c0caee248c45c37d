//! What a task without options costs PostgreSQL, and that its cheaper row changes nothing.

use quark_actors::storage::commit::Commit;
use quark_actors::storage::jobs::{
    JobChange, JobCondition, JobId, JobQuery, JobState, JobStatus, NewJob, Stage,
};
use quark_actors::storage::{ActorKey, Store};
use quark_testbed::Postgres;

use crate::jobs::{at, changes, claiming, ended, job_of, new_job, requiring, running, start, update};
use crate::postgres::{open_transaction, until};
use crate::postgres_beside_others::counting_server;
use crate::{commit, store};

async fn are_stored(store: &dyn Store, batch: Vec<Commit>) -> bool {
    commit(store, batch).await.into_iter().all(|outcome| outcome.unwrap().is_stored())
}

/// Returns a job whose actor's id is made of its own.
fn plain_job(number: u64) -> JobId {
    format!("mail:~{number:016x}:{number:016x}8000000000000000").parse().unwrap()
}

/// Returns the jobs that a query finds in pages of one, each with whether it is first.
async fn listed(store: &dyn Store, query: JobQuery) -> Vec<(JobId, bool)> {
    let (commits, mut rows) = (store.commits().unwrap(), Vec::new());
    while let Some(row) =
        commits.jobs().unwrap().find_jobs(query.clone(), rows.last().map(Into::into), 1).await.unwrap().pop()
    {
        rows.push(row);
    }
    rows.into_iter().map(|row| (row.id, row.is_first)).collect()
}

async fn order_of(store: &dyn Store, actor: &ActorKey) -> Vec<(JobId, bool)> {
    listed(store, JobQuery::OfActor(actor.clone(), Stage::Ordered)).await
}

#[tokio::test]
async fn a_plain_task_writes_three_rows_and_eight_index_entries_and_its_arguments_once() {
    let server = counting_server();
    let store = store(&server.url());
    let starts =
        "SELECT quark.start_task('mail', jsonb_build_array(repeat('x', 200))) FROM generate_series(1, 2000)";
    let jobs: Vec<JobId> = server.sql(starts).unwrap().lines().map(|id| id.parse().unwrap()).collect();
    for batch in jobs.chunks(100) {
        for (version, state) in [(0, running(1)), (1, JobState { version: 2, ..ended(JobStatus::Done, 9) })] {
            let commits = batch.iter().map(|job| claiming(version, job, update(state.clone())));
            assert!(are_stored(&*store, commits.collect()).await);
        }
    }
    let per_task = |column: &str| -> f64 {
        let sum =
            format!("SELECT sum({column}) / 2000 FROM pg_stat_statements WHERE query ~ '^SELECT quark'");
        server.sql(&sum).unwrap().parse().unwrap()
    };
    let (records, bytes) = (per_task("wal_records"), per_task("wal_bytes"));
    // A single start also writes a record that confirms its row, because it allows for a conflict.
    assert!((12.0..13.0).contains(&records) && bytes < 1_600.0, "{records} records, {bytes} bytes");
}

#[tokio::test]
async fn a_plain_job_is_found_by_its_actor_and_shares_the_order_with_others() {
    let server = Postgres::start("").unwrap();
    let (store, [plain, late, last]) = (&*store(&server.url()), &[1, 2, 3].map(plain_job));
    let (other, early) = (&job_of(plain.actor()), &job_of(late.actor()));
    let delayed = JobChange::Start(NewJob { delayed_until: Some(at(5)), ..new_job(1) });
    let starts = vec![changes(plain, [start()]), changes(late, [delayed]), changes(last, [start()])];
    assert!(are_stored(store, starts).await);
    assert_eq!(server.sql("SELECT bool_and(is_plain) FROM quark.job").unwrap(), "t");
    assert_eq!(order_of(store, plain.actor()).await, [(plain.clone(), true)]);
    assert!(!are_stored(store, vec![requiring(JobCondition::NoneAfter(0), plain, JobChange::Wake)]).await);

    assert!(are_stored(store, vec![changes(other, [start()]), changes(early, [start()])]).await);
    assert_eq!(order_of(store, plain.actor()).await, [(plain.clone(), true), (other.clone(), false)]);
    let all = listed(store, JobQuery::OfActors { actor_type: "mail".into(), id_prefix: "~".into() }).await;
    assert_eq!(Vec::from_iter(all.iter().map(|(job, _)| job)), [plain, other, late, early, last]);

    assert!(are_stored(store, vec![claiming(0, late, update(JobState::default()))]).await);
    assert_eq!(order_of(store, late.actor()).await, [(early.clone(), true), (late.clone(), false)]);
    assert!(are_stored(store, vec![claiming(0, early, update(ended(JobStatus::Done, 9)))]).await);
    assert_eq!(order_of(store, late.actor()).await, [(late.clone(), true)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ending_without_a_lock_notices_a_job_that_joins_and_a_transaction_that_locks() {
    let server = Postgres::start("").unwrap();
    let [runner, sender] = [(); 2].map(|()| store(&server.url()));
    assert!(are_stored(&*sender, [1, 2].map(|number| changes(&plain_job(number), [start()])).into()).await);
    // The ending stays between its look at the job and its update while the table `pause` has a row.
    let pause = "CREATE TABLE pause (); CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            WHILE current_setting('lock_timeout') = '5ms' AND EXISTS (SELECT FROM pause) LOOP PERFORM pg_sleep(0.05); END LOOP;
            RETURN NULL;
        END $$;
        CREATE TRIGGER pause BEFORE UPDATE ON quark.job EXECUTE FUNCTION pause()";
    server.sql(pause).unwrap();
    let waits_for = async |event: &str| {
        let count = format!("SELECT count(*) FROM pg_stat_activity WHERE wait_event = '{event}'");
        until("the ending waits", async || server.sql(&count).unwrap() == "1").await;
    };
    let paused_ending = |number| {
        server.sql("INSERT INTO pause DEFAULT VALUES").unwrap();
        let (runner, end) =
            (runner.clone(), claiming(0, &plain_job(number), update(ended(JobStatus::Done, 9))));
        tokio::spawn(async move { are_stored(&*runner, vec![end]).await })
    };

    let (ending, next) = (paused_ending(1), job_of(plain_job(1).actor()));
    waits_for("PgSleep").await;
    assert!(are_stored(&*sender, vec![changes(&next, [start()])]).await);
    server.sql("DELETE FROM pause").unwrap();
    assert!(ending.await.unwrap());
    assert_eq!(order_of(&*sender, next.actor()).await, [(next.clone(), true)]);

    let ending = paused_ending(2);
    waits_for("PgSleep").await;
    let mut holder = open_transaction(&server, "SELECT FROM quark.job FOR UPDATE");
    server.sql("DELETE FROM pause").unwrap();
    waits_for("transactionid").await;
    holder.wait().unwrap();
    assert!(ending.await.unwrap());
}
