//! The formats of stored data. Every release must read the files in `testdata`, and its own writes must match the files
//! of the newest format exactly. These files never change; a new format adds others. The files `format-1-marks`,
//! `format-1-messages` and `format-1-times` have what releases after 0.1.0 add to format 1.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use quark_actors::storage::commit::{Found, Outcome};
use quark_actors::storage::queues::{DueMessages, PageSize, Queue};
use quark_actors::storage::{ActorKey, Record, Reminder, ReminderChange, Store, Tag, open};
use redis::Value;
use redis::aio::MultiplexedConnection;
use rusqlite::Connection;

use crate::servers::Folder;
use crate::support::{eventually, raw, redis_url, unique};
use crate::{ann, commit, fence, record, sqlite_url, store};

const STORE_ID: &str = "0123456789abcdef0123456789abcdef";

pub(crate) fn testdata(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata").join(name)
}

/// The records in the files, in the order of their keys.
fn records() -> Vec<(ActorKey, Record)> {
    let at = |millis| SystemTime::UNIX_EPOCH + Duration::from_millis(millis);
    let record = |tag, encoding: &str, schema, written, silo: &str, data: &'static str| Record {
        tag: Tag(tag),
        encoding: encoding.into(),
        schema,
        written: at(written),
        silo: silo.into(),
        data: data.into(),
    };
    vec![
        (ActorKey::new("100%", "{x}"), record(u64::MAX, "my json", u32::MAX, 0, "web 1", "")),
        (ActorKey::new("A", "b:c"), record(2, "text", 0, 1_700_000_000_000, "a:b", "line 1\nline 2\n")),
        (ActorKey::new("A:b", "c"), record(3, "json", 1, 1_700_000_000_001, "b", "\"∀ x\"")),
        (ActorKey::new("A:b", "c:d"), record(4, "json", 1, 1_700_000_000_002, "b", "{}")),
        (ann(), record(1 << 62, "json", 7, 1_700_000_000_123, "web-1", r#"{"items": {"apple": 3}}"#)),
    ]
}

/// The reminders in the files, in the order of their names.
fn reminders() -> Vec<(ActorKey, Reminder)> {
    let close = Reminder {
        name: "close".into(),
        due: SystemTime::UNIX_EPOCH + Duration::from_millis(1_700_000_030_000),
        every: None,
        method: "close".into(),
        encoding: "json".into(),
        arguments: "[]".into(),
        crashes: 0,
        problem: "".into(),
    };
    let daily = Reminder {
        name: "b:c 100%".into(),
        every: Some(Duration::from_secs(86_400)),
        method: "_report".into(),
        encoding: "my json".into(),
        arguments: "[\"∀ x\",\n7]".into(),
        crashes: 4,
        ..close.clone()
    };
    let aside = Reminder { name: "failed".into(), problem: "no database: 100 %".into(), ..close.clone() };
    vec![(ActorKey::new("A:b", "c:d"), daily), (ann(), close), (ann(), aside)]
}

pub(crate) async fn write_records(store: &dyn Store) {
    for (actor, record) in records() {
        let own = reminders().into_iter().filter(|(of, _)| *of == actor);
        let changes = own.map(|(_, reminder)| ReminderChange::Set(reminder)).collect();
        let saved = store.reminders().unwrap().save_with_reminders(actor, None, record, changes);
        assert!(saved.await.unwrap());
    }
}

pub(crate) const MARK: Tag = Tag(u64::MAX - 1);

pub(crate) fn bob() -> ActorKey {
    ActorKey::new("Cart", "bob")
}

pub(crate) async fn write_mark(store: &dyn Store) {
    assert!(matches!(commit(store, vec![fence(bob(), MARK)]).await[..], [Ok(Outcome::Stored)]));
}

pub(crate) async fn read(store: &dyn Store, actor: ActorKey) -> Found {
    store.commits().unwrap().read(actor).await.unwrap()
}

fn add_marks(file: &Connection) {
    file.execute_batch(&std::fs::read_to_string(testdata("format-1-marks.sql")).unwrap()).unwrap();
}

/// Checks that a store has the records and reminders, and that they can be replaced.
pub(crate) async fn has_records(store: &dyn Store) {
    let mut found = store.reminders().unwrap().list_reminders(None, None, 100).await.unwrap();
    found.sort_by(|(one, of_one), (other, of_other)| (one, &of_one.name).cmp(&(other, &of_other.name)));
    assert_eq!(found, reminders());
    let next = store.reminders().unwrap().next_reminders(vec![ann().partition()], 10).await.unwrap();
    assert_eq!(next.iter().map(|next| next.name.as_str()).collect::<Vec<_>>(), ["close"]);
    let mut found = store.list(None, None, 100).await.unwrap();
    found.sort_by(|(one, _), (other, _)| one.cmp(other));
    assert_eq!(found, records());
    for (actor, stored) in records() {
        assert_eq!(store.load(actor.clone()).await.unwrap(), Some(stored.clone()));
        assert!(store.save(actor.clone(), Some(stored.tag), record("new")).await.unwrap());
        assert!(!store.delete(actor, stored.tag).await.unwrap());
    }
}

#[tokio::test]
async fn sqlite_files_of_format_1_are_read() {
    let folder = Folder::new();
    std::fs::copy(testdata("format-1.db"), folder.path().join("states.db")).unwrap();
    let store = store(&sqlite_url(&folder));
    assert_eq!(read(&*store, bob()).await, Found::Nothing);
    assert_eq!(store.list(None, None, 100).await.unwrap().len(), records().len());
    let commits = store.commits().unwrap();
    let (queues, size) = (commits.queues().unwrap(), PageSize { queues: 1, each: 1, bytes: 1 });
    assert_eq!(queues.load_key(ann(), "pay".into()).await.unwrap(), None);
    assert_eq!(queues.due_messages(ann(), SystemTime::now(), size).await.unwrap(), DueMessages::default());
    assert_eq!(queues.read_queue(ann(), Queue::JOBS, None, 1).await.unwrap(), []);
    assert_eq!(queues.list_queues(vec![ann().partition()], None, 1).await.unwrap(), []);
    assert_eq!(queues.due_queues(vec![ann().partition()], SystemTime::now(), None, 1).await.unwrap(), []);
    commits.maintain(vec![ann().partition()]).await;
    let log = std::fs::metadata(folder.path().join("states.db-wal")).unwrap();
    assert_eq!(log.len(), 0, "reads change nothing");
    assert_eq!(store.id().await.unwrap(), STORE_ID);
    has_records(&*store).await;
}

/// Quark 0.1.0 writes a record without removing the tombstone.
#[tokio::test]
async fn marks_are_read_unless_there_is_a_record() {
    let folder = Folder::new();
    std::fs::copy(testdata("format-1.db"), folder.path().join("states.db")).unwrap();
    let file = Connection::open(folder.path().join("states.db")).unwrap();
    add_marks(&file);
    file.execute_batch("INSERT INTO mark SELECT cluster, type, 'ann', tag, silo, ends_ms FROM mark").unwrap();
    let (cluster, mut redis) = (unique("format"), raw(&redis_url()).await);
    for words in commands(&cluster, &WITH_MARKS) {
        redis::cmd(&words[0]).arg(&words[1..]).exec_async(&mut redis).await.unwrap();
    }
    let key = format!("{cluster}:{{27c}}:mark:Cart:ann");
    redis::cmd("SET").arg(key).arg(format!("{} a", MARK.0)).exec_async(&mut redis).await.unwrap();
    for store in [store(&sqlite_url(&folder)), open(&redis_url().parse().unwrap(), &cluster).unwrap()] {
        assert_eq!(read(&*store, bob()).await, Found::Tombstone { tag: MARK, silo: "web 1".into() });
        let head = read(&*store, ann()).await.head().filter(|head| head.has_state).unwrap();
        let outcome = commit(&*store, vec![fence(ann(), MARK)]).await.remove(0);
        assert_eq!(outcome.unwrap(), Outcome::OtherTag(Some(head)));
        has_records(&*store).await;
    }
}

#[tokio::test]
async fn sqlite_files_are_written_as_in_format_1_and_such_a_file_gets_the_tables_of_jobs() {
    let folder = Folder::new();
    let path = folder.path().join("states.db");
    let store = store(&sqlite_url(&folder));
    write_records(&*store).await;
    write_mark(&*store).await;
    drop(store);
    eventually("the file is closed", || async { (!path.with_extension("db-wal").exists()).then_some(()) })
        .await;
    let written = Connection::open(&path).unwrap();
    written.execute("UPDATE quark_store SET id = ?1", [STORE_ID]).unwrap();
    written.execute_batch("UPDATE mark SET ends_ms = 4102444800000").unwrap();
    // Opens a copy, because SQLite would create its WAL files in `testdata`.
    let copy = folder.path().join("expected.db");
    std::fs::copy(testdata("format-1.db"), &copy).unwrap();
    let expected = Connection::open(&copy).unwrap();
    add_marks(&expected);
    expected.execute_batch(&std::fs::read_to_string(testdata("format-1-messages.sql")).unwrap()).unwrap();
    let collections = std::fs::read_to_string(testdata(crate::kept_collections::SQL)).unwrap();
    expected.execute_batch(collections.split_once("\nINSERT INTO state").unwrap().0).unwrap();
    expected.execute_batch(&std::fs::read_to_string(testdata("format-1-times.sql")).unwrap()).unwrap();
    let (before, written) = (tables(&expected), tables(&written));
    drop(expected);
    let updated = crate::store(&format!("sqlite:{}", copy.display()));
    updated.commits().unwrap().jobs().unwrap().fence().await.unwrap();
    updated.id().await.unwrap();
    assert_eq!(written, tables(&Connection::open(copy).unwrap()));
    let changed: Vec<_> = before.iter().filter(|line| !written.contains(line)).collect();
    assert!(matches!(changed[..], [format] if format.starts_with("Integer(1) ")), "{changed:?}");
}

/// Returns the definitions and rows of all tables.
fn tables(file: &Connection) -> Vec<String> {
    let mut lines = Vec::new();
    for query in [
        "SELECT type, name, sql FROM sqlite_schema",
        "SELECT * FROM quark_store",
        "SELECT * FROM state",
        "SELECT * FROM reminder",
        "SELECT * FROM mark",
    ] {
        let mut statement = file.prepare(query).unwrap();
        let columns = statement.column_count();
        let mut rows = statement.query(()).unwrap();
        while let Some(row) = rows.next().unwrap() {
            let values = (0..columns).map(|column| format!("{:?}", row.get_ref(column).unwrap()));
            lines.push(values.collect::<Vec<_>>().join(" "));
        }
    }
    lines
}

const WITH_MARKS: [&str; 2] = ["format-1.redis", "format-1-marks.redis"];

/// Reads the commands that create the keys, for this cluster. They have the syntax of `redis-cli`.
fn commands(cluster: &str, files: &[&str]) -> Vec<Vec<String>> {
    let text: String = files.iter().map(|file| std::fs::read_to_string(testdata(file)).unwrap()).collect();
    let words = |line: &str| {
        let (command, arguments) = line.split_once(' ').unwrap();
        let arguments =
            serde_json::Deserializer::from_str(arguments).into_iter::<String>().map(Result::unwrap);
        let mut words: Vec<_> = std::iter::once(command.to_owned()).chain(arguments).collect();
        words[1] = words[1].replacen("quark", cluster, 1);
        words
    };
    let mut commands: Vec<_> = text.lines().map(words).collect();
    commands.sort_by(|one, other| one[1].cmp(&other[1]));
    commands
}

#[tokio::test]
async fn redis_keys_of_format_1_are_read() {
    let (cluster, mut redis) = (unique("format"), raw(&redis_url()).await);
    for words in commands(&cluster, &["format-1.redis"]) {
        redis::cmd(&words[0]).arg(&words[1..]).exec_async(&mut redis).await.unwrap();
    }
    let store = open(&redis_url().parse().unwrap(), &cluster).unwrap();
    assert_eq!(store.id().await.unwrap(), STORE_ID);
    has_records(&*store).await;
}

#[tokio::test]
async fn redis_keys_are_written_in_format_1() {
    let (cluster, mut redis) = (unique("format"), raw(&redis_url()).await);
    let id = format!("1 {STORE_ID}");
    redis::cmd("SET").arg(format!("{cluster}:store")).arg(id).exec_async(&mut redis).await.unwrap();
    let store = open(&redis_url().parse().unwrap(), &cluster).unwrap();
    write_records(&*store).await;
    write_mark(&*store).await;
    assert_eq!(keys(&mut redis, &cluster).await, commands(&cluster, &WITH_MARKS));
    let mark = format!("{cluster}:{{2ff}}:mark:Cart:bob");
    let seconds: u64 = redis::cmd("TTL").arg(mark).query_async(&mut redis).await.unwrap();
    assert!((3_000..=3_600).contains(&seconds), "a mark expires after an hour, not {seconds} s");
}

/// Returns the commands that create all keys of a cluster, in the order of the keys.
async fn keys(redis: &mut MultiplexedConnection, cluster: &str) -> Vec<Vec<String>> {
    let mut keys: Vec<String> =
        redis::cmd("KEYS").arg(format!("{cluster}:*")).query_async(redis).await.unwrap();
    keys.sort();
    let mut commands = Vec::new();
    for key in keys {
        let kind: String = redis::cmd("TYPE").arg(&key).query_async(redis).await.unwrap();
        let (create, read, range) = match kind.as_str() {
            "string" => ("SET", "GET", &[][..]),
            "hash" => ("HSET", "HGETALL", &[][..]),
            "zset" => ("ZADD", "ZRANGE", &["0", "-1", "WITHSCORES"][..]),
            other => panic!("{key} is a {other}"),
        };
        let found: Value = redis::cmd(read).arg(&key).arg(range).query_async(redis).await.unwrap();
        let mut values: Vec<String> = match found {
            Value::Array(_) => redis::from_redis_value(found).unwrap(),
            text => vec![redis::from_redis_value(text).unwrap()],
        };
        if create == "ZADD" {
            values.reverse();
        }
        commands.push([vec![create.to_owned(), key], values].concat());
    }
    commands
}

/// Writes the files of a new format, once, if `QUARK_TEST_WRITE_FORMAT` is set. Does nothing in a regular test run.
#[tokio::test]
async fn write_files() {
    if std::env::var_os("QUARK_TEST_WRITE_FORMAT").is_none() {
        return quark_testbed::skip("write_files: only with QUARK_TEST_WRITE_FORMAT");
    }
    let folder = Folder::new();
    let (path, url) = (folder.path().join("states.db"), sqlite_url(&folder));
    let sqlite = store(&url);
    write_records(&*sqlite).await;
    drop(sqlite);
    eventually("the file is closed", || async { (!path.with_extension("db-wal").exists()).then_some(()) })
        .await;
    Connection::open(&path).unwrap().execute("UPDATE quark_store SET id = ?1", [STORE_ID]).unwrap();
    std::fs::copy(&path, testdata("format-1.db")).unwrap();

    let (cluster, mut redis) = (unique("format"), raw(&redis_url()).await);
    let id = format!("1 {STORE_ID}");
    redis::cmd("SET").arg(format!("{cluster}:store")).arg(id).exec_async(&mut redis).await.unwrap();
    write_records(&*open(&redis_url().parse().unwrap(), &cluster).unwrap()).await;
    let mut text = String::new();
    for words in keys(&mut redis, &cluster).await {
        let arguments = words[1..]
            .iter()
            .map(|word| serde_json::to_string(&word.replacen(&cluster, "quark", 1)).unwrap());
        text += &format!("{} {}\n", words[0], arguments.collect::<Vec<_>>().join(" "));
    }
    std::fs::write(testdata("format-1.redis"), text).unwrap();
}
