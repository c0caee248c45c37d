//! The formats in PostgreSQL. For each released one, `testdata` has a dump with the contents of the other stores' files, and with the
//! rows of a silo that has left. It never changes. Databases of the other formats are made from those.

use std::time::Duration;

use quark_actors::storage::commit::Found;
use quark_actors::storage::jobs::Conversion;
use quark_actors::storage::queues::Queue;
use quark_actors::storage::{ActorKey, Store, open, postgres_schema};
use quark_actors::{ErrorKind, Silo};
use quark_testbed::Postgres;

use crate::formats::{self, testdata};
use crate::messages::poll;
use crate::postgres::open_transaction;
use crate::support::eventually;
use crate::updates::{conversion, fenced};
use crate::{kept_collections, kept_messages, store};

/// The format of 0.2.0. Later ones have the dumps of their releases' tasks.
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
    silo.stop(Duration::from_secs(30)).await.unwrap();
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

/// The same after an update, without what only an updated database has.
fn updated_definitions(server: &Postgres) -> Vec<String> {
    let extras = "DROP FUNCTION quark.replace_bodies, quark.end_update, quark.start_13; DROP DOMAIN quark.new_start_13;
        DROP FUNCTION quark.replace_mark CASCADE; DROP FUNCTION IF EXISTS quark.membership_format_2";
    server.sql(extras).unwrap();
    definitions(server)
}

fn load(server: &Postgres, release: &str) {
    server.sql("DROP SCHEMA IF EXISTS quark CASCADE").unwrap();
    server
        .sql(&std::fs::read_to_string(testdata(&format!("{release}/tasks.postgres.sql"))).unwrap())
        .unwrap();
}

async fn fence(store: &dyn Store) -> quark_actors::Result<()> {
    store.commits().unwrap().jobs().unwrap().fence().await
}

#[tokio::test]
async fn databases_of_0_1_1_and_0_2_0_go_on_and_get_the_schema_of_a_new_one() {
    goes_on(3).await;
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
async fn the_script_refuses_a_later_format() {
    let server = Postgres::start("").unwrap();
    server.sql(&postgres_schema()).unwrap();
    server.sql("UPDATE quark.format SET format = 15 WHERE part = 'store'").unwrap();
    let error = server.sql(&postgres_schema()).unwrap_err().to_string();
    assert!(
        error.contains("has format 15, and this release needs format 14; update this program"),
        "{error}"
    );
}

#[tokio::test]
async fn an_update_needs_the_owner_and_keeps_the_privileges_of_a_worker() {
    for format in [3, RELEASED] {
        let server = Postgres::start("").unwrap();
        restore(&server, format);
        server.sql(GUEST).unwrap();
        // A database may close all functions to PUBLIC.
        let closed = "REVOKE EXECUTE ON ALL FUNCTIONS IN SCHEMA quark FROM PUBLIC; GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA quark TO shop;
            ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC";
        server.sql(closed).unwrap();
        let (guest, before) =
            (store(&server.url().replace("postgres@", "shop:word@")), server.dump().unwrap());
        let error = fence(&*guest).await.unwrap_err();
        assert!(
            error
                .message()
                .contains("only the owner of its tables can update it to format 14; as that role, run"),
            "{error}"
        );
        assert_eq!(server.dump().unwrap(), before);
        server.sql(&postgres_schema()).unwrap();
        fence(&*guest).await.unwrap();
        assert!(crate::commit(&*guest, vec![crate::postgres::someone()]).await[0].is_ok());
    }
}

#[tokio::test]
async fn nobody_but_the_updating_handle_uses_a_store_until_its_rows_are_converted() {
    let server = Postgres::start("").unwrap();
    load(&server, "0.5.0");
    let cluster = server.sql("SELECT min(cluster) FROM quark.job").unwrap();
    let open = || open(&server.url().parse().unwrap(), &cluster).unwrap();
    let (client, before) = (open(), server.dump().unwrap());
    let is_refused = async |said: &str| {
        let written = crate::commit(&*client, vec![crate::postgres::someone()]).await.remove(0);
        for error in [client.list(None, None, 1).await.unwrap_err(), written.unwrap_err()] {
            assert!(error.kind() == ErrorKind::Incompatible && error.message().contains(said), "{error}");
        }
    };
    client.id().await.unwrap();
    is_refused("the store has format 12, and this release needs format 14; stop all").await;
    assert_eq!((conversion(&client).await, server.dump().unwrap()), (Conversion::NotBegun, before));

    let updating = fenced(open()).await;
    is_refused("the update of the store to format 14 has not ended").await;
    let start = format!("SELECT quark.start_task('mail', key => 'k', cluster => '{cluster}')");
    assert!(server.sql(&start).unwrap_err().to_string().contains("has not ended"));
    assert_eq!(conversion(&client).await, Conversion::Begun);

    updating.commits().unwrap().jobs().unwrap().end_conversion().await.unwrap();
    client.list(None, None, 1).await.unwrap();
    server.sql(&start).unwrap();
}

#[tokio::test]
async fn an_update_changes_nothing_beside_a_worker_of_another_cluster_or_an_open_transaction() {
    let server = Postgres::start("").unwrap();
    load(&server, "0.5.0");
    visit(&server).await;
    let worker = r#"INSERT INTO quark.silo SELECT 'shop', 'web 2', '{"storage":"' || id || '"}', 1, '', 9e15, 0 FROM quark.format WHERE part = 'store'"#;
    server.sql(worker).unwrap();
    let before = server.dump().unwrap();
    let error = fence(&*store_of_records(&server)).await.unwrap_err();
    assert!(
        error.kind() == ErrorKind::Incompatible
            && error.message().contains("are alive (shop/web 2); stop all"),
        "{error}"
    );
    assert!(server.sql(&postgres_schema()).unwrap_err().to_string().contains("are alive (shop/web 2)"));
    assert_eq!(server.dump().unwrap(), before);

    server.sql("DELETE FROM quark.silo").unwrap();
    let mut application = open_transaction(&server, "SELECT quark.start_task('mail')");
    let error = fence(&*store_of_records(&server)).await.unwrap_err();
    assert!(error.message().contains("another transaction holds"), "{error}");
    assert_eq!(conversion(&store_of_records(&server)).await, Conversion::NotBegun);
    application.wait().unwrap();
    fence(&*store_of_records(&server)).await.unwrap();
}

#[tokio::test]
async fn databases_with_tasks_get_the_schema_of_a_new_one_and_keep_their_grants() {
    let server = Postgres::start("").unwrap();
    let run = |statements: &str| server.sql(statements).unwrap();
    run(&postgres_schema());
    let new = definitions(&server);
    for release in ["0.3.0", "0.4.0", "0.5.0"] {
        load(&server, release);
        // Their names have line feeds, so they would count as definitions.
        run("DELETE FROM quark.entry; GRANT EXECUTE ON FUNCTION quark.start_task TO PUBLIC");
        run(&postgres_schema());
        assert_eq!(
            run("SELECT has_function_privilege('public', 'quark.start_task'::regproc, 'EXECUTE')"),
            "t"
        );
        run(
            "REVOKE EXECUTE ON FUNCTION quark.start_task, quark.start_task_with, quark.start_job, quark.signal, quark.signal_task FROM PUBLIC",
        );
        assert_eq!(updated_definitions(&server), new, "{release}");
    }
}

#[tokio::test]
async fn a_routed_task_that_a_program_has_stored_in_format_11_gets_its_columns() {
    let server = Postgres::start("").unwrap();
    load(&server, "0.4.0");
    server.sql(r"SELECT quark.start_task('export', cluster => 'routes')").unwrap();
    let body = || server.sql("SELECT body FROM quark.job WHERE cluster = 'routes'").unwrap();
    let plain = body();
    server.sql(r"UPDATE quark.job SET body = '\xba038700'::bytea || E'big\nann'::bytea || body WHERE cluster = 'routes'").unwrap();
    fence(&*store_of_records(&server)).await.unwrap();
    assert_eq!(
        server.sql("SELECT queue, fairness_key FROM quark.jobs WHERE cluster = 'routes'").unwrap(),
        "big|ann"
    );
    assert_eq!(body(), plain);
}

#[tokio::test]
async fn a_kept_message_of_a_transaction_is_admitted() {
    let server = Postgres::start("").unwrap();
    restore(&server, RELEASED);
    let store = fenced(open(&server.url().parse().unwrap(), "intake").unwrap()).await;
    store.commits().unwrap().transactions().unwrap().admit(None).await.unwrap();
    let queues = store.commits().unwrap();
    let messages = queues
        .queues()
        .unwrap()
        .read_queue(ActorKey::new("Cart", "ann"), Queue::TRANSACTIONS, None, 9)
        .await
        .unwrap();
    let bodies: Vec<_> = messages.iter().map(|(_, message)| &message.body[..]).collect();
    assert_eq!(bodies, [b"\x0a\x03add\x12\x03[7]\x1a\x04json\x50\x01"]);
    assert_eq!(server.sql("SELECT quark.has_intake('intake')").unwrap(), "f");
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

    let records = fenced(store_of_records(&server)).await;
    assert_eq!(
        formats::read(&*records, formats::bob()).await,
        Found::Tombstone { tag: formats::MARK, silo: "web 1".into() }
    );
    // A silo updates the membership. The kept counter only shows in its incarnation if it is ahead of the clock.
    let ahead = 1 << 50;
    server.sql(&format!("UPDATE quark.incarnation SET counter = counter + {ahead}")).unwrap();
    assert_eq!(visit(&server).await, ahead + 3);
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
    server.sql("TRUNCATE quark.entry, quark.answer, quark.job").unwrap();
    assert_eq!((updated_definitions(&server), ids()), (new, kept_ids), "format {format}");
}
