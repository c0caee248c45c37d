//! The stored forms of records, reminders and tombstones. The files `format-1` in `testdata` have what Quark 0.1.0 wrote, and
//! `format-1-marks` what later releases added. They never change, and an update must make of them what is written today.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use quark_actors::storage::commit::{Found, Outcome};
use quark_actors::storage::{ActorKey, Record, Reminder, ReminderChange, Store, Tag, open};
use rusqlite::Connection;

use crate::servers::{Folder, Server};
use crate::support::{raw, redis_url, unique};
use crate::updates::fenced;
use crate::{ann, commit, fence, kept_messages, record, sqlite_url, store};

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
    let store = fenced(store(&sqlite_url(&folder))).await;
    assert_eq!(read(&*store, bob()).await, Found::Nothing);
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
    drop(file);
    let (cluster, mut redis) = (unique("format"), raw(&redis_url()).await);
    for words in commands(&cluster, &WITH_MARKS) {
        redis::cmd(&words[0]).arg(&words[1..]).exec_async(&mut redis).await.unwrap();
    }
    let key = format!("{cluster}:{{27c}}:mark:Cart:ann");
    redis::cmd("SET").arg(key).arg(format!("{} a", MARK.0)).exec_async(&mut redis).await.unwrap();
    for store in [store(&sqlite_url(&folder)), open(&redis_url().parse().unwrap(), &cluster).unwrap()] {
        let store = fenced(store).await;
        assert_eq!(read(&*store, bob()).await, Found::Tombstone { tag: MARK, silo: "web 1".into() });
        let head = read(&*store, ann()).await.head().filter(|head| head.has_state).unwrap();
        let outcome = commit(&*store, vec![fence(ann(), MARK)]).await.remove(0);
        assert_eq!(outcome.unwrap(), Outcome::OtherTag(Some(head)));
        has_records(&*store).await;
    }
}

#[tokio::test]
async fn sqlite_rows_are_written_as_an_update_leaves_them() {
    let (new, kept) = (Folder::new(), Folder::new());
    let file = |folder: &Folder| Connection::open(folder.path().join("states.db")).unwrap();
    write_records(&*store(&sqlite_url(&new))).await;
    write_mark(&*store(&sqlite_url(&new))).await;
    file(&new).execute_batch("UPDATE mark SET ends_ms = 4102444800000").unwrap();
    std::fs::copy(testdata("format-1.db"), kept.path().join("states.db")).unwrap();
    add_marks(&file(&kept));
    fenced(store(&sqlite_url(&kept))).await;
    assert_eq!(rows(&file(&new)), rows(&file(&kept)));
}

fn rows(file: &Connection) -> Vec<String> {
    let mut lines = Vec::new();
    for query in ["SELECT * FROM state", "SELECT * FROM reminder", "SELECT * FROM mark"] {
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
    let store = fenced(open(&redis_url().parse().unwrap(), &cluster).unwrap()).await;
    assert_eq!(store.id().await.unwrap(), STORE_ID);
    has_records(&*store).await;
}

#[tokio::test]
async fn redis_keys_are_written_as_an_update_leaves_them() {
    let (new, kept) = (Server::start(&[]).await, Server::start(&[]).await);
    write_records(&*store(&new.url())).await;
    write_mark(&*store(&new.url())).await;
    let mut redis = raw(&kept.url()).await;
    for words in commands("quark", &WITH_MARKS) {
        redis::cmd(&words[0]).arg(&words[1..]).exec_async(&mut redis).await.unwrap();
    }
    fenced(store(&kept.url())).await;
    assert_eq!(kept_messages::commands(&new).await, kept_messages::commands(&kept).await);
    let mark = "quark:{2ff}:mark:Cart:bob";
    assert_eq!(
        new.ask::<String>(&format!("GET {mark}")).await,
        kept.ask::<String>(&format!("GET {mark}")).await
    );
    let seconds: u64 = new.ask(&format!("TTL {mark}")).await;
    assert!((3_000..=3_600).contains(&seconds), "a mark expires after an hour, not {seconds} s");
}
