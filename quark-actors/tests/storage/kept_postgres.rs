//! The formats in PostgreSQL. For each released one, `testdata` has a dump with the contents of the other stores' files, and with the
//! rows of a silo that has left. It never changes. Databases of the other formats are made from those.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::time::{Duration, SystemTime};

use quark_actors::Silo;
use quark_actors::storage::commit::Found;
use quark_actors::storage::jobs::{JobChange, JobStart, NewJob};
use quark_actors::storage::queues::Queue;
use quark_actors::storage::{ActorKey, Store, StoreOptions, open, open_with, postgres_schema};
use quark_testbed::Postgres;

use crate::formats::{self, testdata};
use crate::jobs::{changes, job_of, new_job};
use crate::messages::poll;
use crate::postgres::open_transaction;
use crate::support::eventually;
use crate::{kept_collections, kept_messages, refusal, store};

const NEWEST: u8 = 13;
/// The oldest format whose silos can use the newest.
const OLDEST: u8 = 10;
/// The format of the last release.
const RELEASED: u8 = 9;
/// What the formats after 3 have added without a number in its name.
const UNNUMBERED: [(u8, &str); 4] = [
    (5, "INDEX quark.queue_time"),
    (6, "TABLE quark.turn"),
    (6, "VIEW quark.jobs"),
    (6, "FUNCTION quark.enqueue, quark.start, quark.state_index"),
];
const GUEST: &str = "CREATE ROLE shop LOGIN PASSWORD 'word'; GRANT ALL ON SCHEMA quark TO shop;
    GRANT ALL ON ALL TABLES IN SCHEMA quark TO shop; GRANT USAGE ON ALL SEQUENCES IN SCHEMA quark TO shop";
const HAND_IN: &str = "SELECT quark.start('Cart', 'ann', 'add', '[7]', 'a key', 'intake')";

fn store_of_records(server: &Postgres) -> std::sync::Arc<dyn Store> {
    open(&server.url().parse().unwrap(), "records").unwrap()
}

/// Lets a silo join and leave, and returns its incarnation.
async fn visit(server: &Postgres) -> u64 {
    let silo = Silo::builder("web 1")
        .membership(server.url().parse().unwrap())
        .listen("127.0.0.1:0".parse().unwrap());
    let silo = silo.start().await.unwrap();
    let incarnation = silo.view().silo("web 1").unwrap().incarnation;
    silo.stop(Duration::from_secs(30)).await;
    incarnation
}

fn dump_of(format: u8) -> std::path::PathBuf {
    testdata(&format!("format-{format}.postgres.sql"))
}

/// Replaces the schema by one of a format: the dump of the next released format, without what has come since.
fn restore(server: &Postgres, format: u8) {
    let run = |statements: &str| server.sql(statements).unwrap();
    let released = if format <= 3 { 3 } else { RELEASED };
    run("DROP SCHEMA IF EXISTS quark CASCADE");
    run(&std::fs::read_to_string(dump_of(released)).unwrap());
    for (_, object) in UNNUMBERED.iter().filter(|(since, _)| (format + 1..=released).contains(since)) {
        run(&format!("DROP {object}"));
    }
    run(&run(&format!(
        r"SELECT format('DROP %s quark.%s;', kind, name) FROM (
            SELECT 'FUNCTION', proname FROM pg_proc WHERE pronamespace = 'quark'::regnamespace UNION ALL
            SELECT 'TYPE', relname FROM pg_class WHERE relnamespace = 'quark'::regnamespace AND relkind = 'c') object (kind, name)
        WHERE substring(name FROM '_(\d)$')::int4 > {format} ORDER BY kind"
    )));
    // Formats 1 and 2 had functions that the next one has dropped.
    let dropped: &[_] = match format {
        1 => &["commit_1", "read_answer_1", "read_due_1"],
        2 => &["commit_2"],
        _ => return,
    };
    for name in dropped {
        run(&format!("CREATE FUNCTION quark.{name}() RETURNS void LANGUAGE sql AS ''"));
    }
    run(&format!("UPDATE quark.format SET format = {format} WHERE part = 'store'"));
}

/// Returns the types, functions, tables, views, indexes, triggers and privileges.
fn definitions(server: &Postgres) -> Vec<String> {
    let is_data =
        |line: &&str| line.starts_with("INSERT INTO quark.") || line.starts_with("SELECT pg_catalog.setval");
    server.dump().unwrap().lines().filter(|line| !is_data(line)).map(str::to_owned).collect()
}

/// Does what the first silo does before it converts the jobs.
async fn fence(store: &dyn Store) -> quark_actors::Result<()> {
    store.id().await?;
    store.commits().unwrap().jobs().unwrap().fence().await
}

fn oldest_format(server: &Postgres) -> String {
    server.sql("SELECT format FROM quark.format WHERE part = 'store'").unwrap()
}

#[tokio::test]
async fn a_database_of_format_3_is_read_as_it_is_and_its_first_writer_gives_it_the_schema_of_a_new_one() {
    goes_on(3).await;
}

#[tokio::test]
async fn a_database_of_the_last_release_goes_on_and_gets_the_schema_of_a_new_one() {
    goes_on(RELEASED).await;
}

#[tokio::test]
async fn databases_of_the_formats_before_the_first_release_go_on() {
    for format in 1..3 {
        goes_on(format).await;
    }
}

#[tokio::test]
async fn databases_of_the_formats_between_the_releases_go_on() {
    for format in 4..RELEASED {
        goes_on(format).await;
    }
}

#[tokio::test]
async fn an_update_leaves_earlier_silos_their_number_and_their_functions_until_the_fence() {
    let server = Postgres::start("").unwrap();
    restore(&server, RELEASED);
    let commits = || {
        let all = "SELECT oid::regproc, proacl, md5(pg_get_functiondef(oid)) FROM pg_proc
            WHERE pronamespace = 'quark'::regnamespace AND proname ~ '^commit_\\d$'";
        server.sql(all).unwrap().lines().map(str::to_owned).collect::<BTreeSet<_>>()
    };
    let before = commits();
    // An application that has read the view does not hold the update up.
    let mut reader = open_transaction(&server, "SELECT count(*) FROM quark.states");
    store_of_records(&server).id().await.unwrap();
    reader.wait().unwrap();
    assert!(!before.is_empty() && commits() == before);
    assert_eq!(oldest_format(&server), "3");
    fence(&*store_of_records(&server)).await.unwrap();
    assert_eq!((commits().len(), oldest_format(&server)), (0, OLDEST.to_string()));
}

#[tokio::test]
async fn a_new_database_has_a_number_that_earlier_silos_refuse() {
    let server = Postgres::start("").unwrap();
    store_of_records(&server).id().await.unwrap();
    assert_eq!(oldest_format(&server), OLDEST.to_string());
}

#[tokio::test]
async fn a_silo_needs_no_privilege_on_the_functions_of_applications() {
    let server = Postgres::start("").unwrap();
    server.sql(&postgres_schema()).unwrap();
    server.sql(GUEST).unwrap();
    assert_eq!(
        server.sql("SELECT has_function_privilege('shop', 'quark.enqueue'::regproc, 'EXECUTE')").unwrap(),
        "f"
    );
    store(&server.url().replace("postgres@", "shop:word@")).id().await.unwrap();
}

#[tokio::test]
async fn a_later_format_is_used_unless_it_needs_a_later_release() {
    let server = Postgres::start("").unwrap();
    server.sql(&postgres_schema()).unwrap();
    let set = |part, format| {
        server.sql(&format!("UPDATE quark.format SET format = {format} WHERE part = '{part}'"))
    };
    server.sql("CREATE FUNCTION quark.store_format_14() RETURNS void LANGUAGE sql AS ''").unwrap();
    set("store", 10).unwrap();
    let before = server.dump().unwrap();
    server.sql(&postgres_schema()).unwrap();
    assert_eq!(server.dump().unwrap(), before);
    formats::write_records(&*store_of_records(&server)).await;
    set("store", 14).unwrap();
    assert!(refusal(&*store_of_records(&server)).await.contains("the format 14 of a later release"));
}

#[tokio::test]
async fn an_update_needs_the_owner_and_changes_no_row_that_replication_would_copy() {
    for format in 3..=RELEASED {
        is_updated_by_its_owner(format).await;
    }
}

async fn is_updated_by_its_owner(format: u8) {
    let server = Postgres::start("").unwrap();
    restore(&server, format);
    server.sql(GUEST).unwrap();
    let (guest, rows) =
        (store(&server.url().replace("postgres@", "shop:word@")), || server.sql("TABLE quark.format"));
    let error = refusal(&*guest).await;
    assert!(error.contains("only the owner of its tables"), "format {format}: {error}");
    let before = rows().unwrap();
    server.sql(&postgres_schema()).unwrap();
    assert_eq!(rows().unwrap(), before);
    fence(&*guest).await.unwrap();
    assert!(crate::commit(&*guest, vec![crate::postgres::someone()]).await[0].is_ok());
}

#[tokio::test]
async fn a_command_creates_a_store_but_updates_none() {
    let server = Postgres::start("").unwrap();
    let mut options = StoreOptions::default();
    options.may_update = false;
    let command = || open_with(&server.url().parse().unwrap(), "records", options.clone()).unwrap();
    formats::write_records(&*command()).await;

    restore(&server, 3);
    let before = server.dump().unwrap();
    assert!(!command().list(None, None, 10).await.unwrap().is_empty());
    assert!(refusal(&*command()).await.contains("has the format 3, and this command writes 10"));
    let error = crate::commit(&*command(), vec![crate::postgres::someone()]).await.remove(0).unwrap_err();
    assert!(error.message().contains("commands update no schema"), "{error}");
    assert_eq!(server.dump().unwrap(), before);
}

/// A silo checks its right to each function of its own release when it starts.
#[test]
fn the_schema_keeps_each_function_of_the_last_release() {
    let dump = std::fs::read_to_string(testdata("0.5.0/tasks.postgres.sql")).unwrap();
    let names = dump.lines().filter_map(|line| line.split_once("FUNCTION quark.")?.1.split_once('('));
    let released: Vec<&str> = names.map(|(name, _)| name).filter(|name| !name.contains("_format_")).collect();
    assert!(released.contains(&"hand_in_10"), "{released:?}");
    let schema = postgres_schema();
    for name in released {
        assert!(schema.contains(&format!("FUNCTION quark.{name}(")), "{name}");
    }
    assert!(!include_str!("../../src/storage/postgres/migrations/12_to_13.sql").contains("DROP FUNCTION"));
}

#[tokio::test]
async fn commands_write_to_format_10_and_its_update_keeps_its_silos_and_its_grants() {
    let server = Postgres::start("").unwrap();
    let run = |statements: &str| server.sql(statements).unwrap();
    run(&postgres_schema());
    let new = definitions(&server);
    run("DROP SCHEMA quark CASCADE");
    run(&std::fs::read_to_string(testdata("0.3.0/tasks.postgres.sql")).unwrap());
    // A dump has no empty lines.
    let numbered = r"SELECT oid::regproc, md5(regexp_replace(pg_get_functiondef(oid), '\n+', ' ', 'g')) FROM pg_proc
        WHERE pronamespace = 'quark'::regnamespace AND proname ~ '_(\d|10)$' ORDER BY proname";
    let (released, before) = (definitions(&server), run(numbered));

    let mut options = StoreOptions::default();
    options.may_update = false;
    let command = open_with(&server.url().parse().unwrap(), "records", options).unwrap();
    command.id().await.unwrap();
    formats::write_records(&*command).await;
    assert_eq!(definitions(&server), released);

    run("GRANT EXECUTE ON FUNCTION quark.start_task TO PUBLIC");
    store_of_records(&server).id().await.unwrap();
    assert_eq!(run("SELECT has_function_privilege('public', 'quark.start_task'::regproc, 'EXECUTE')"), "t");
    run(
        "REVOKE EXECUTE ON FUNCTION quark.start_task, quark.start_task_with, quark.start_tasks_12 FROM PUBLIC",
    );
    assert_eq!((run(numbered), oldest_format(&server)), (before, OLDEST.to_string()));
    // The dump has no membership.
    visit(&server).await;
    assert_eq!(definitions(&server), new);
}

#[tokio::test]
async fn a_routed_task_that_a_command_has_stored_in_format_11_gets_its_columns_with_the_update() {
    let server = Postgres::start("").unwrap();
    let run = |statements: &str| server.sql(statements).unwrap();
    run(&postgres_schema());
    let new = definitions(&server);
    run("DROP SCHEMA quark CASCADE");
    run(&std::fs::read_to_string(testdata("0.4.0/tasks.postgres.sql")).unwrap());
    // Their names have line feeds, so they would count as definitions.
    run("DELETE FROM quark.entry");
    let mut options = StoreOptions::default();
    options.may_update = false;
    let command = open_with(&server.url().parse().unwrap(), "routes", options).unwrap();
    let (job, plain) = (job_of(&ActorKey::new("export", "7")), new_job(1));
    let start =
        JobStart { is_task: true, queue: "big".into(), fairness_key: "ann".into(), ..plain.start.clone() };
    let routed = NewJob { start, ..plain };
    assert!(
        crate::commit(&*command, vec![changes(&job, [JobChange::Start(routed.clone())])]).await[0].is_ok()
    );
    let commits = command.commits().unwrap();
    let jobs = commits.jobs().unwrap();
    let read = async || {
        let stored = jobs.load_job(job.actor().clone(), None).await.unwrap().unwrap();
        (stored, jobs.count_ready(SystemTime::now()).await.unwrap().remove(0).queue)
    };
    assert_eq!(read().await.1, "");

    run("GRANT EXECUTE ON FUNCTION quark.signal TO PUBLIC");
    store_of_records(&server).id().await.unwrap();
    assert_eq!(run("SELECT has_function_privilege('public', 'quark.signal'::regproc, 'EXECUTE')"), "t");
    run("REVOKE EXECUTE ON FUNCTION quark.signal FROM PUBLIC");
    let (stored, queue) = read().await;
    assert_eq!((stored.row.start, stored.body, queue.as_str()), (routed.start, routed.body, "big"));
    assert_eq!(run("SELECT queue, fairness_key FROM quark.jobs WHERE cluster = 'routes'"), "big|ann");
    let of_0_4 =
        "SELECT count(*) FROM quark.ready_tasks_11('routes', '{export}', '{9}', '{0}', quark.now_1(), '{}')";
    assert_eq!((run(of_0_4).as_str(), oldest_format(&server)), ("0", OLDEST.to_string()));
    visit(&server).await;
    assert_eq!(definitions(&server), new);
}

#[tokio::test]
async fn reads_of_jobs_that_wait_for_the_update_from_format_11_succeed() {
    let server = Postgres::start("").unwrap();
    server.sql(&std::fs::read_to_string(testdata("0.4.0/tasks.postgres.sql")).unwrap()).unwrap();
    let mut options = StoreOptions::default();
    options.may_update = false;
    let earlier = open_with(&server.url().parse().unwrap(), "records", options).unwrap().commits().unwrap();
    let read = || earlier.jobs().unwrap().load_job(ActorKey::new("export", "none"), None);
    read().await.unwrap();

    // The update waits for this transaction, which ends as soon as a read waits behind the update.
    let mut application = open_transaction(&server, "SELECT count(*) FROM quark.job");
    let until_a_read_waits = "DO $$ BEGIN
        WHILE NOT EXISTS (SELECT FROM pg_locks WHERE mode = 'AccessShareLock' AND NOT granted) LOOP
            PERFORM pg_sleep(0.01);
        END LOOP;
    END $$;\n";
    application.stdin.take().unwrap().write_all(until_a_read_waits.as_bytes()).unwrap();
    let update = tokio::spawn(store_of_records(&server).id());
    while !update.is_finished() {
        assert!(read().await.unwrap().is_none());
    }
    update.await.unwrap().unwrap();
    assert!(application.wait().unwrap().success());
}

#[tokio::test]
async fn a_kept_message_of_a_transaction_is_admitted_and_has_its_key() {
    let server = Postgres::start("").unwrap();
    restore(&server, RELEASED);
    server.sql("UPDATE quark.answer SET ends = quark.now_1() + 3600000 WHERE cluster = 'intake'").unwrap();
    server.sql(HAND_IN).unwrap();
    let store = open(&server.url().parse().unwrap(), "intake").unwrap();
    fence(&*store).await.unwrap();
    let store = store.commits().unwrap();
    let ann = ActorKey::new("Cart", "ann");
    assert_eq!(store.transactions().unwrap().admit(None).await.unwrap(), std::slice::from_ref(&ann));
    let messages = store.queues().unwrap().read_queue(ann, Queue::TRANSACTIONS, None, 9).await.unwrap();
    let bodies: Vec<_> = messages.iter().map(|(_, message)| &message.body[..]).collect();
    assert_eq!(bodies, [b"\x0a\x03add\x12\x03[7]\x1a\x04json\x50\x01"]);
}

async fn goes_on(format: u8) {
    let server = Postgres::start("").unwrap();
    server.sql(&postgres_schema()).unwrap();
    // Through the same server, because versions differ in how they print a view.
    let new = definitions(&server);
    restore(&server, format);
    let ids = || {
        server
            .sql("SELECT part, id FROM quark.format WHERE part IN ('membership', 'store') ORDER BY part")
            .unwrap()
    };
    let kept_ids = ids();

    let records = store_of_records(&server);
    assert_eq!(
        formats::read(&*records, formats::bob()).await,
        Found::Tombstone { tag: formats::MARK, silo: "web 1".into() }
    );
    assert_ne!(definitions(&server), new, "format {format}");
    fence(&*records).await.unwrap();
    // A silo updates the membership. The kept counter only shows in its incarnation if it is ahead of the clock.
    let ahead = 1 << 50;
    server.sql(&format!("UPDATE quark.incarnation SET counter = counter + {ahead}")).unwrap();
    assert_eq!(visit(&server).await, ahead + 3);
    assert_eq!((definitions(&server), ids()), (new, kept_ids), "format {format}");
    assert_eq!(oldest_format(&server), OLDEST.to_string());
    formats::has_records(&*records).await;
    kept_messages::take_effect(&store(&server.url())).await;
    kept_collections::go_on(&server.url()).await;
    eventually("the items that were discarded are swept", || async {
        poll(&*records, vec![0]).await.unwrap();
        (server.sql("SELECT (SELECT count(*) FROM quark.item), count(*) FROM quark.discarded").unwrap()
            == "6|0")
            .then_some(())
    })
    .await;
}

/// Writes the dump, once, if `QUARK_TEST_WRITE_FORMAT` is `postgres`. Does nothing in a regular test run.
#[tokio::test]
async fn write_file() {
    if std::env::var_os("QUARK_TEST_WRITE_FORMAT").is_none_or(|which| which != "postgres") {
        return quark_testbed::skip("write_files: only with QUARK_TEST_WRITE_FORMAT");
    }
    let server = Postgres::start("").unwrap();
    formats::write_records(&*store_of_records(&server)).await;
    formats::write_mark(&*store_of_records(&server)).await;
    kept_messages::copy_to(&*store(&server.url())).await;
    visit(&server).await;
    let _silo = kept_collections::write(&server.url()).await;
    server.sql(HAND_IN).unwrap();
    std::fs::write(dump_of(NEWEST), server.dump().unwrap()).unwrap();
}
