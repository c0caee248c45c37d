//! PostgreSQL while others use it too: replication, locks, vacuum, statistics and hardened rights.

use std::collections::BTreeMap;
use std::process::Stdio;
use std::time::SystemTime;

use bytes::Bytes;
use futures_util::future::join_all;
use quark_actors::storage::commit::{Commit, Condition, RecordChange, RowChange, StateChange};
use quark_actors::storage::items::{Generation, ItemWrite, Span};
use quark_actors::storage::jobs::{
    EntryKey, JobChange, JobClass, JobCondition, JobQuery, JobState, JobStatus, Stage,
};
use quark_actors::storage::queues::{PageSize, Progress, Queue, StoredKey};
use quark_actors::storage::{ActorKey, Store, Tag, postgres_schema};
use quark_testbed::{PgBouncer, Postgres};

use crate::jobs::{
    add, changes, claiming, ended, job_of, key, requiring, running, start, tell, update, waiting,
};
use crate::postgres::{letter, open_transaction, silo, until, with_ann};
use crate::{ann, commit, fence, refusal, store, unavailable};

async fn stored(store: &dyn Store, batch: Vec<Commit>) {
    let outcomes = commit(store, batch).await;
    assert!(outcomes.iter().all(|outcome| outcome.as_ref().unwrap().is_stored()), "{outcomes:?}");
}

fn rows_of(actor: ActorKey, rows: Vec<RowChange>) -> Commit {
    Commit { actor, record: None, conditions: Vec::new(), rows }
}

/// Begins a round of upkeep, and returns what earlier ones have found.
async fn upkeep(store: &dyn Store) -> Option<String> {
    let commits = store.commits().unwrap();
    commits.maintain(vec![0]).await;
    commits.problem()
}

/// Returns the first commit of an actor, which gets an item and a message that name it.
fn newcomer(id: &str) -> Commit {
    let mut commit = fence(ActorKey::new("User", id), Tag::random());
    let state = StateChange::Set { encoding: "json".into(), schema: 1, data: "1".into() };
    commit.record = commit.record.map(|change| RecordChange { state, ..change });
    let items = BTreeMap::from([(Bytes::from(id.to_owned()), Some(Bytes::new()))]);
    let write =
        ItemWrite { generation: Generation { id: 1, index: Bytes::new() }, items, discards: Vec::new() };
    commit.rows = vec![RowChange::Items(write), letter(&commit.actor, &Queue::JOBS)];
    commit
}

async fn has_only_its_own_rows(store: &dyn Store, id: &str) {
    let (commits, actor) = (store.commits().unwrap(), ActorKey::new("User", id));
    let all = Span { keys: "".into().."z".into(), most: 9, is_reversed: false };
    let page = commits.items().unwrap().read_items(actor.clone(), all).await.unwrap();
    assert_eq!(page.items, [(Bytes::from(id.to_owned()), Bytes::new())]);
    assert_eq!(commits.queues().unwrap().read_queue(actor, Queue::JOBS, None, 9).await.unwrap().len(), 1);
}

#[tokio::test]
async fn actors_stay_apart_on_a_server_that_got_the_rows_without_the_sequence() {
    let (old, new) = (Postgres::start("").unwrap(), Postgres::start("").unwrap());
    stored(&*store(&old.url()), vec![newcomer("ann")]).await;
    let dump = old.dump().unwrap();
    new.sql(
        &dump
            .lines()
            .filter(|line| !line.starts_with("SELECT pg_catalog.setval"))
            .collect::<Vec<_>>()
            .join("\n"),
    )
    .unwrap();
    let store = store(&new.url());
    stored(&*store, vec![newcomer("bob")]).await;
    // Behind a pooler, the connections outlive such a move. This copy of the sequence is a little out of date.
    let bobs = new.sql("SELECT items FROM quark.actor WHERE id = 'bob'").unwrap();
    new.sql(&format!("ALTER SEQUENCE quark.numbers RESTART WITH {bobs}")).unwrap();
    stored(&*store, vec![newcomer("eve")]).await;
    for id in ["ann", "bob", "eve"] {
        has_only_its_own_rows(&*store, id).await;
    }
}

#[tokio::test]
async fn applications_take_new_numbers_on_a_server_that_lacks_the_sequence_and_hold_up_no_commit() {
    let server = Postgres::start("").unwrap();
    let (store, run) = (store(&server.url()), |statements: &str| server.sql(statements).unwrap());
    let range = || run("SELECT last_value / 10000000000 FROM quark.numbers");
    let taken = "(SELECT number FROM quark.job UNION ALL SELECT place FROM quark.message) taken (number)";
    let calls =
        ["start_task('buy')", "enqueue('A', '1', 'b')", "start('A', '1', 'b')", "start_job('A', '1', 'b')"];
    stored(&*store, vec![newcomer("ann")]).await;
    for call in calls {
        let highest = run(&format!("SELECT max(number) FROM {taken}"));
        run("ALTER SEQUENCE quark.numbers RESTART");
        run(&format!("SELECT quark.{call}"));
        let begun = range();
        let mut application = open_transaction(&server, &format!("SELECT quark.{call}"));
        assert_eq!(run(&format!("SELECT count(*) FROM {taken} WHERE number > {highest}")), "1", "{call}");
        assert_eq!(range(), begun, "{call}");
        application.wait().unwrap();

        stored(&*store, vec![newcomer(call)]).await;
        run("ALTER SEQUENCE quark.numbers RESTART");
        let mut application = open_transaction(&server, &format!("SELECT quark.{call}"));
        stored(&*store, vec![newcomer(&format!("beside {call}"))]).await;
        application.wait().unwrap();
    }
}

#[tokio::test]
async fn no_range_of_numbers_is_begun_twice_by_commits_that_wait_for_each_other_and_roll_back() {
    let server = Postgres::start("").unwrap();
    server.sql(&postgres_schema()).unwrap();
    let mut first = open_transaction(&server, "SELECT quark.begin_numbers('new')");
    let attempt = "BEGIN; SELECT FROM quark.begin_numbers('new'); SELECT nextval('quark.numbers'); ROLLBACK";
    let later = [(); 2].map(|()| server.psql().args(["-c", attempt]).stdout(Stdio::piped()).spawn().unwrap());
    let waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock'";
    until("both wait", async || server.sql(waiting).unwrap() == "2").await;
    first.wait().unwrap();
    let [one, other] = later.map(|psql| psql.wait_with_output().unwrap().stdout);
    assert_ne!(one, other);
}

#[tokio::test]
async fn tables_that_a_publication_would_take_in_are_left_to_the_administrator() {
    let server = Postgres::start("wal_level = logical").unwrap();
    server.sql("CREATE PUBLICATION reports FOR ALL TABLES").unwrap();
    assert!(refusal(&*store(&server.url())).await.contains(r#"the publication "reports" FOR ALL TABLES"#));
    let joining = quark_actors::Silo::builder("a").membership(server.url().parse().unwrap());
    assert!(joining.start().await.err().unwrap().message().contains("publication"));
    assert_eq!(server.sql("SELECT to_regnamespace('quark')").unwrap(), "");

    server.sql(&postgres_schema()).unwrap();
    silo("a", &server.url()).await.unwrap().stop(crate::postgres::LIMIT).await.unwrap();
    stored(&*store(&server.url()), vec![newcomer("ann")]).await;
}

#[tokio::test]
async fn a_read_that_is_given_up_is_cancelled_at_the_server_but_never_through_a_pooler() {
    let server = Postgres::start("").unwrap();
    let pooler = PgBouncer::program().map(|_| PgBouncer::start(&server.address(), 4).unwrap());
    let (store, _) = with_ann(&server.url()).await;
    let through_socket =
        format!("host={} port={} user=postgres", server.socket_folder().display(), server.port());
    let pooled = pooler.iter().map(|pooler| format!("{}?application_name=pooled", pooler.url()));
    let others = [through_socket].into_iter().chain(pooled);
    let stores: Vec<_> = others.map(|url| crate::store(&url)).chain([store.clone()]).collect();
    let mut psql = open_transaction(&server, "LOCK quark.actor");
    for loaded in join_all(stores.iter().map(|store| store.load(ann()))).await {
        assert!(unavailable(&loaded.unwrap_err()).contains("waits for a lock"));
    }
    let waiting = || {
        server.sql("SELECT application_name FROM pg_stat_activity WHERE wait_event_type = 'Lock'").unwrap()
    };
    until("no direct connection waits", async || !waiting().contains("quark")).await;
    assert_eq!(waiting() == "pooled", pooler.is_some());
    psql.wait().unwrap();
    assert!(store.load(ann()).await.unwrap().is_some());
}

#[tokio::test]
async fn the_sweep_needs_no_view_of_the_server_and_says_if_it_lacks_a_right() {
    let server = Postgres::start("").unwrap();
    server
        .sql(
            "CREATE ROLE shop LOGIN PASSWORD 'word'; GRANT CREATE ON DATABASE postgres TO shop;
            REVOKE SELECT ON pg_replication_slots, pg_prepared_xacts, pg_stat_activity, pg_publication FROM PUBLIC",
        )
        .unwrap();
    let (store, _) = with_ann(&server.url().replace("postgres@", "shop:word@")).await;
    let sessions =
        || server.sql("SELECT pid FROM pg_stat_activity WHERE usename = 'shop' ORDER BY pid").unwrap();
    let before = sessions();
    let key = StoredKey { name: "old".into(), until: SystemTime::UNIX_EPOCH, body: Bytes::new() };
    stored(&*store, vec![rows_of(ann(), vec![RowChange::Key(key)])]).await;
    until("the key is swept", async || {
        upkeep(&*store).await.is_none() && server.sql("SELECT count(*) FROM quark.answer").unwrap() == "0"
    })
    .await;
    assert_eq!(sessions(), before);

    server.sql("REVOKE EXECUTE ON FUNCTION quark.sweep FROM PUBLIC, shop").unwrap();
    until("it is named", async || {
        upkeep(&*store).await.is_some_and(|said| said.contains("cannot be deleted"))
    })
    .await;
}

#[tokio::test]
async fn a_running_vacuum_is_not_taken_for_what_holds_vacuum_back() {
    let server = Postgres::start("autovacuum = off").unwrap();
    let (store, _) = with_ann(&server.url()).await;
    server.sql("CREATE TABLE orders AS SELECT generate_series(1, 300000)").unwrap();
    let slowly = ["-cSET vacuum_cost_delay = 100", "-cSET vacuum_cost_limit = 1", "-cVACUUM orders"];
    let mut vacuum = server.psql().args(slowly).stderr(Stdio::null()).spawn().unwrap();
    let vacuums = || server.sql("SELECT count(*) FROM pg_stat_progress_vacuum").unwrap();
    until("the vacuum runs", async || vacuums() == "1").await;
    // A younger snapshot is named only if the older one of the vacuum is passed over.
    server.sql("SELECT pg_current_xact_id()").unwrap();
    let mut psql = open_transaction(&server, "SET application_name = 'report'; SELECT 1");
    server
        .sql("DO $$ BEGIN FOR i IN 0 .. 100000 LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END $$")
        .unwrap();
    until("a holder is named", async || upkeep(&*store).await.is_some()).await;
    assert!(upkeep(&*store).await.unwrap().contains("application 'report'") && vacuums() == "1");
    psql.wait().and(vacuum.kill()).and(vacuum.wait()).unwrap();
}

/// Returns the blocks that the statements with this text have touched since the last call.
pub(crate) fn blocks(server: &Postgres, text: &str) -> u64 {
    let sum = format!(
        "SELECT sum(shared_blks_hit + shared_blks_read) FROM pg_stat_statements
        WHERE query ~ '^SELECT (answer|quark.commit_)' AND query LIKE '%{text}%'"
    );
    let blocks = server.sql(&sum).unwrap().parse().unwrap();
    server.sql("SELECT pg_stat_statements_reset()").unwrap();
    blocks
}

pub(crate) fn counting_server() -> Postgres {
    let server = Postgres::start("autovacuum = off\nshared_preload_libraries = pg_stat_statements").unwrap();
    server.sql(&postgres_schema()).unwrap();
    server.sql("CREATE EXTENSION pg_stat_statements").unwrap();
    server
}

/// Makes a change of each kind, and reads of each kind, for a new actor.
async fn live_through(store: &dyn Store, id: &str) {
    let (first, commits) = (newcomer(id), store.commits().unwrap());
    let (actor, tag) = (first.actor.clone(), first.record.as_ref().unwrap().tag);
    let RowChange::Append { message, .. } = first.rows[1].clone() else { unreachable!() };
    let (queue, id) = (|| Queue::JOBS, message.id);
    stored(store, vec![first, rows_of(actor.clone(), vec![letter(&actor, &queue()); 2])]).await;
    let size = PageSize { queues: 9, each: 9, bytes: 999 };
    commits.queues().unwrap().due_messages(actor.clone(), SystemTime::now(), size).await.unwrap();
    commits.read_with_keys(actor.clone(), 9).await.unwrap();
    commits.queues().unwrap().read_queue(actor.clone(), queue(), None, 9).await.unwrap();
    commits.queues().unwrap().due_queues(vec![actor.partition()], SystemTime::now(), None, 1).await.unwrap();
    let claim = Condition::Message { queue: queue(), id, version: 0, is_first: true };
    for _ in ["head", "entry"] {
        let entry = rows_of(actor.clone(), vec![letter(&actor, &Queue::journal(id))]);
        stored(store, vec![Commit { conditions: vec![claim.clone()], ..entry }]).await;
    }

    let mut last = fence(actor, Tag::random());
    last.record =
        last.record.map(|change| RecordChange { expects: Some(tag), state: StateChange::Delete, ..change });
    last.conditions = vec![claim, Condition::KeyIsFree { name: "key".into(), now: SystemTime::now() }];
    last.rows = vec![
        RowChange::Update { queue: queue(), id, progress: Progress::default() },
        RowChange::Remove { queue: queue(), id },
        RowChange::Clear { queue: queue(), sender: None },
    ];
    stored(store, vec![last]).await;
}

#[tokio::test]
async fn plans_that_were_made_for_empty_tables_read_no_rows_of_other_actors() {
    let server = counting_server();
    server.sql("VACUUM ANALYZE").unwrap();
    let (store, mut costs) = (store(&server.url()), Vec::new());
    for round in 0..3 {
        if round == 2 {
            let crowd: Vec<_> = (0..3_000).map(|id| newcomer(&format!("{id:0>200}"))).collect();
            let burst = (0..50_000).map(|_| letter(&ann(), &Queue::OUTSIDE)).collect::<Vec<_>>();
            for batch in crowd.chunks(250) {
                stored(&*store, batch.to_vec()).await;
            }
            for rows in burst.chunks(5_000) {
                stored(&*store, vec![rows_of(ann(), rows.to_vec())]).await;
            }
            blocks(&server, "");
        }
        live_through(&*store, &format!("new-{round}")).await;
        let of_actor = blocks(&server, "");
        server.sql("INSERT INTO quark.cleared VALUES (1, 1)").unwrap();
        let swept = server.sql(
            "EXPLAIN (ANALYZE, BUFFERS, FORMAT YAML) SELECT quark.sweep(); SELECT pg_stat_statements_reset()",
        );
        let swept = swept
            .unwrap()
            .lines()
            .find_map(|line| line.trim().strip_prefix("Shared Hit Blocks: ")?.parse().ok());
        costs.push([of_actor, swept.unwrap()]);
    }
    // The sweep runs in a new session, so most of its blocks are those of the catalog.
    assert!(costs[2][0] < 3 * costs[1][0] && costs[2][1] < costs[1][1] + 100, "{costs:?}");
}

/// Makes a change of each kind, and reads of each kind, for a job behind the others of its actor.
async fn job_lives_through(store: &dyn Store, actor: &ActorKey) {
    let (job, commits, step) = (&job_of(actor), store.commits().unwrap(), key("outcome", "pay"));
    let failed = JobState { is_problem: true, ..ended(JobStatus::Failed, 1) };
    stored(store, vec![changes(job, [start(), JobChange::UpdateIfFirst(running(0))])]).await;
    stored(store, vec![claiming(0, job, add(step.clone()))]).await;
    let lacks = JobCondition::NoEntry(job.message(), EntryKey::VERDICT, 0);
    stored(store, vec![requiring(lacks, job, tell(EntryKey::VERDICT))]).await;
    stored(store, vec![changes(job, [JobChange::Wake, JobChange::Remove(step), update(failed)])]).await;
    let jobs = commits.jobs().unwrap();
    for id in [None, Some(job.message())] {
        jobs.load_job(actor.clone(), id).await.unwrap();
    }
    jobs.read_entries(job.clone(), 0, 9).await.unwrap();
    let newest = |class| JobQuery::Newest { class, actor_type: None };
    for query in [
        JobQuery::OfActor(actor.clone(), Stage::Ended),
        JobQuery::Due { partitions: vec![actor.partition()], until: SystemTime::now(), ended_until: None },
        newest(JobClass::Status(JobStatus::Failed)),
        newest(JobClass::Problem),
    ] {
        assert_eq!(jobs.find_jobs(query, None, 1).await.unwrap().len(), 1);
    }
    stored(store, vec![changes(job, [JobChange::Retry { retries: 0, version: 1 }, JobChange::Forget])]).await;

    // The shorter ways, which only the first job of an actor takes.
    let alone = &job_of(&ActorKey::new("Cart", "bob"));
    stored(store, vec![changes(alone, [start(), JobChange::UpdateIfFirst(running(0))])]).await;
    for change in [add(key("outcome", "pay")), update(ended(JobStatus::Done, 1)), JobChange::Forget] {
        stored(store, vec![claiming(0, alone, change)]).await;
    }
}

#[tokio::test]
async fn plans_that_were_made_for_empty_tables_read_no_other_jobs_of_the_actor() {
    let server = counting_server();
    server.sql("VACUUM ANALYZE").unwrap();
    let (store, mut costs) = (store(&server.url()), Vec::new());
    for round in 0..3 {
        for number in 0..if round == 2 { 40 } else { 0 } {
            let state = match number % 2 {
                0 => JobState { is_problem: true, ..ended(JobStatus::Failed, 2) },
                _ => waiting(0),
            };
            let job =
                |_| changes(&job_of(&ann()), [start(), add(key("outcome", "a")), update(state.clone())]);
            stored(&*store, (0..250).map(job).collect()).await;
        }
        // The first pass marks the index entries of dead rows.
        job_lives_through(&*store, &ann()).await;
        blocks(&server, "");
        job_lives_through(&*store, &ann()).await;
        costs.push(blocks(&server, ""));
    }
    assert!(costs[2] < 3 * costs[1], "{costs:?}");
}

#[tokio::test]
async fn a_page_of_one_type_costs_the_same_wherever_it_begins() {
    let server = counting_server();
    server
        .sql(
            "INSERT INTO quark.actor (tag, written, schema, cluster, type, id, silo, encoding, data)
            SELECT n, 0, 1, 'quark', type, to_char(n, 'FM00000'), 'a', 'json', '1'
            FROM unnest('{Bag,Cart,Door}'::text[]) type, generate_series(1, 20000) n;
            INSERT INTO quark.reminder SELECT 0, 0, false, cluster, type, id, 'r', 'r', '' FROM quark.actor; ANALYZE",
        )
        .unwrap();
    let (store, cart) = (store(&server.url()), || Some("Cart".into()));
    let mut costs = Vec::new();
    for (id, length) in [("00001", 10), ("00001", 10), ("19995", 5)] {
        let after = ActorKey::new("Cart", id);
        assert_eq!(store.list(cart(), Some(after.clone()), 10).await.unwrap().len(), length);
        let page = store.reminders().unwrap().list_reminders(cart(), Some((after, "r".into())), 10).await;
        assert_eq!(page.unwrap().len(), length);
        costs.push(blocks(&server, ""));
    }
    assert!(costs[2] < 2 * costs[1], "{costs:?}");
}
