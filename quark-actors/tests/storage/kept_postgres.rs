//! The formats in PostgreSQL. For each, `testdata` has a dump with the contents of the other stores' files, and with the rows of a
//! silo that has left. It never changes.

use std::time::Duration;

use quark_actors::Silo;
use quark_actors::storage::commit::Found;
use quark_actors::storage::queues::Queue;
use quark_actors::storage::{ActorKey, Store, StoreOptions, open, open_with, postgres_schema};
use quark_testbed::Postgres;

use crate::formats::{self, testdata};
use crate::messages::poll;
use crate::support::eventually;
use crate::{kept_collections, kept_messages, refusal, store};

const NEWEST: &str = "format-9.postgres.sql";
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

fn definitions(dump: &str) -> Vec<&str> {
    dump.lines()
        .filter(|line| {
            !line.starts_with("INSERT INTO quark.") && !line.starts_with("SELECT pg_catalog.setval")
        })
        .collect()
}

#[tokio::test]
async fn a_database_of_format_1_is_read_as_it_is_and_updated_by_its_first_writer() {
    goes_on("format-1.postgres.sql", false).await;
}

#[tokio::test]
async fn a_database_of_format_2_is_read_as_it_is_and_updated_by_its_first_writer() {
    goes_on("format-2.postgres.sql", false).await;
}

#[tokio::test]
async fn a_database_of_format_3_is_read_as_it_is_and_updated_by_its_first_writer() {
    goes_on("format-3.postgres.sql", false).await;
}

#[tokio::test]
async fn a_database_of_format_4_is_read_as_it_is_and_updated_by_its_first_writer() {
    goes_on("format-4.postgres.sql", false).await;
}

#[tokio::test]
async fn a_database_of_format_5_is_read_as_it_is_and_updated_by_its_first_writer() {
    goes_on("format-5.postgres.sql", false).await;
}

#[tokio::test]
async fn a_database_of_format_6_is_read_as_it_is_and_updated_by_its_first_writer() {
    goes_on("format-6.postgres.sql", false).await;
}

#[tokio::test]
async fn a_database_of_format_7_is_read_as_it_is_and_updated_by_its_first_writer() {
    goes_on("format-7.postgres.sql", false).await;
}

#[tokio::test]
async fn a_database_of_format_8_is_read_as_it_is_and_updated_by_its_first_writer() {
    goes_on("format-8.postgres.sql", false).await;
}

#[tokio::test]
async fn silos_of_formats_3_to_8_find_their_number_and_all_their_definitions_in_a_new_database() {
    let server = Postgres::start("").unwrap();
    server.sql(&postgres_schema()).unwrap();
    let formats = "SELECT part, format FROM quark.format WHERE part IN ('membership', 'store') ORDER BY part";
    assert_eq!(server.sql(formats).unwrap(), "membership|1\nstore|3");
    let new = definitions(&server.dump().unwrap()).join("\n");
    for dump in (3..=8).map(|format| format!("format-{format}.postgres.sql")) {
        // Through the same server, because versions differ in how they print a view.
        server.sql("DROP SCHEMA quark CASCADE").unwrap();
        server.sql(&std::fs::read_to_string(testdata(&dump)).unwrap()).unwrap();
        let old = server.dump().unwrap();
        for definition in definitions(&old).join("\n").split("\nCREATE ").skip(1) {
            // The dump has settings of its own before its first table.
            let definition =
                definition.split("\nALTER ").next().unwrap().split("\nSET default_").next().unwrap();
            assert!(new.contains(definition), "{definition}");
        }
    }
}

#[tokio::test]
async fn a_later_format_is_used_unless_it_needs_a_later_release() {
    let server = Postgres::start("").unwrap();
    server.sql(&postgres_schema()).unwrap();
    let set = |part, format| {
        server.sql(&format!("UPDATE quark.format SET format = {format} WHERE part = '{part}'"))
    };
    server.sql("CREATE FUNCTION quark.store_format_10() RETURNS void LANGUAGE sql AS ''").unwrap();
    set("store", 9).unwrap();
    let before = server.dump().unwrap();
    server.sql(&postgres_schema()).unwrap();
    assert_eq!(server.dump().unwrap(), before);
    formats::write_records(&*store_of_records(&server)).await;
    set("store", 10).unwrap();
    assert!(refusal(&*store_of_records(&server)).await.contains("the format 10 of a later release"));
}

#[tokio::test]
async fn an_update_needs_the_owner_and_changes_no_row_that_replication_would_copy() {
    is_updated_by_its_owner("format-3.postgres.sql").await;
    is_updated_by_its_owner("format-4.postgres.sql").await;
    is_updated_by_its_owner("format-5.postgres.sql").await;
    is_updated_by_its_owner("format-6.postgres.sql").await;
    is_updated_by_its_owner("format-7.postgres.sql").await;
    is_updated_by_its_owner("format-8.postgres.sql").await;
}

async fn is_updated_by_its_owner(dump: &str) {
    let server = Postgres::start("").unwrap();
    server.sql(&std::fs::read_to_string(testdata(dump)).unwrap()).unwrap();
    server
        .sql(
            "CREATE ROLE shop LOGIN PASSWORD 'word'; GRANT ALL ON SCHEMA quark TO shop;
            GRANT ALL ON ALL TABLES IN SCHEMA quark TO shop; GRANT USAGE ON ALL SEQUENCES IN SCHEMA quark TO shop",
        )
        .unwrap();
    let (guest, rows) =
        (store(&server.url().replace("postgres@", "shop:word@")), || server.sql("TABLE quark.format"));
    assert!(refusal(&*guest).await.contains("only the owner of its tables"));
    let before = rows().unwrap();
    server.sql(&postgres_schema()).unwrap();
    assert_eq!(rows().unwrap(), before);
    assert!(crate::commit(&*guest, vec![crate::postgres::someone()]).await[0].is_ok());
}

#[tokio::test]
async fn a_command_creates_a_store_but_updates_none() {
    let server = Postgres::start("").unwrap();
    let mut options = StoreOptions::default();
    options.may_update = false;
    let command = || open_with(&server.url().parse().unwrap(), "records", options.clone()).unwrap();
    formats::write_records(&*command()).await;

    server.sql("DROP SCHEMA quark CASCADE").unwrap();
    server.sql(&std::fs::read_to_string(testdata("format-3.postgres.sql")).unwrap()).unwrap();
    let before = server.dump().unwrap();
    assert!(!command().list(None, None, 10).await.unwrap().is_empty());
    assert!(refusal(&*command()).await.contains("has the format 3, and this command writes 9"));
    let error = crate::commit(&*command(), vec![crate::postgres::someone()]).await.remove(0).unwrap_err();
    assert!(error.message().contains("commands update no schema"), "{error}");
    assert_eq!(server.dump().unwrap(), before);
}

#[tokio::test]
async fn a_database_of_the_newest_format_goes_on_and_a_new_one_has_the_same_definitions() {
    goes_on(NEWEST, true).await;
}

#[tokio::test]
async fn a_kept_message_of_a_transaction_is_admitted_and_has_its_key() {
    let server = Postgres::start("").unwrap();
    server.sql(&std::fs::read_to_string(testdata("format-6.postgres.sql")).unwrap()).unwrap();
    server.sql("UPDATE quark.answer SET ends = quark.now_1() + 3600000 WHERE cluster = 'intake'").unwrap();
    server.sql(HAND_IN).unwrap();
    let store = open(&server.url().parse().unwrap(), "intake").unwrap().commits().unwrap();
    let ann = ActorKey::new("Cart", "ann");
    assert_eq!(store.transactions().unwrap().admit().await.unwrap(), std::slice::from_ref(&ann));
    let messages = store.queues().unwrap().read_queue(ann, Queue::TRANSACTIONS, None, 9).await.unwrap();
    let bodies: Vec<_> = messages.iter().map(|(_, message)| &message.body[..]).collect();
    assert_eq!(bodies, [b"\x0a\x03add\x12\x03[7]\x1a\x04json\x50\x01"]);
}

async fn goes_on(dump: &str, is_newest: bool) {
    let server = Postgres::start("").unwrap();
    server.sql(&postgres_schema()).unwrap();
    let new = server.dump().unwrap();
    server.sql("DROP SCHEMA quark CASCADE").unwrap();
    server.sql(&std::fs::read_to_string(testdata(dump)).unwrap()).unwrap();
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
    assert_eq!(definitions(&server.dump().unwrap()) == definitions(&new), is_newest);
    records.id().await.unwrap();
    assert_eq!((definitions(&server.dump().unwrap()), ids()), (definitions(&new), kept_ids));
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
    assert_eq!(visit(&server).await, 3);
}

/// Writes the dump, once, if `QUARK_TEST_WRITE_FORMAT` is `postgres`. Does nothing in a regular test run.
#[tokio::test]
async fn write_file() {
    if std::env::var_os("QUARK_TEST_WRITE_FORMAT").is_none_or(|which| which != "postgres") {
        return;
    }
    let server = Postgres::start("").unwrap();
    formats::write_records(&*store_of_records(&server)).await;
    formats::write_mark(&*store_of_records(&server)).await;
    kept_messages::copy_to(&*store(&server.url())).await;
    visit(&server).await;
    let _silo = kept_collections::write(&server.url()).await;
    server.sql(HAND_IN).unwrap();
    std::fs::write(testdata(NEWEST), server.dump().unwrap()).unwrap();
}
