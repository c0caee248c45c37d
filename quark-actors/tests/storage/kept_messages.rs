//! The stored forms of messages and keys. The files `format-1-messages` in `testdata` have what a silo left: messages that wait,
//! have failed or were set aside, a job that had begun, a reply and a refusal. The files
//! `format-1-times` have what later releases add to them. They never change.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quark_actors::host::Options;
use quark_actors::messages::{Addressee as _, Enqueue as _, enqueue};
use quark_actors::storage::commit::RowChange;
use quark_actors::storage::queues::{Queue, StoredKey};
use quark_actors::storage::{ActorKey, MemoryStore, PARTITIONS, Store};
use quark_actors::{Beside, LoopbackNetwork, Refusal, Result, Silo, Turn, WithActors as _, actor};
use rusqlite::Connection;

use crate::due_times::due;
use crate::formats::testdata;
use crate::messages::{change, poll};
use crate::servers::{Folder, Server};
use crate::support::{eventually, raw, unique};
use crate::{sqlite_url, store};

const TIMES: [&str; 2] = ["format-1-times.sql", "format-1-times.redis"];
const SQL: &str = "format-1-messages.sql";
const REDIS: &str = "format-1-messages.redis";
const CENTURY: Duration = Duration::from_secs(100 * 365 * 86_400);

#[derive(Debug, PartialEq, Refusal, serde::Serialize, serde::Deserialize)]
struct Short {
    by: i64,
}

struct Account {
    /// Deposits fail, and audits never end.
    is_stuck: bool,
}

#[actor(state = i64, keep_keys = CENTURY)]
impl Account {
    async fn open(&self, balance: &mut Turn<i64>, amount: i64) -> Result<i64> {
        **balance += amount;
        balance.enqueue(Self::to("eve e").deposit(20))?;
        balance.enqueue(Self::to("eve e").withdraw(100).on_error(Self::to("ann:1")._refund(100)))?;
        balance.enqueue(Self::to("joe").withdraw(1).on_error(Self::to("joe").deposit(3)))?;
        balance.enqueue(Self::to("ann:1")._audit())?;
        Ok(**balance)
    }

    async fn deposit(&self, balance: &mut Turn<i64>, amount: i64) -> Result<i64> {
        if self.is_stuck {
            return Err("the bank is closed".to_owned().into());
        }
        **balance += amount;
        Ok(**balance)
    }

    async fn withdraw(&self, balance: &mut Turn<i64>, amount: i64) -> Result<()> {
        Err(Short { by: amount - **balance }.into())
    }

    async fn _refund(&self, balance: &mut Turn<i64>, amount: i64) {
        **balance += amount;
    }

    #[job]
    async fn _audit(&self, _balance: Beside<i64>) {
        if self.is_stuck {
            std::future::pending::<()>().await;
        }
    }
}

async fn start(store: &Arc<dyn Store>, is_stuck: bool) -> Silo {
    let options = Options { store: Some(store.clone()), ..Options::default() };
    let silo = Silo::builder("web 1").membership(format!("memory://{}", unique("kept")).parse().unwrap());
    let silo = silo.network(&LoopbackNetwork::new()).actor_with(options, move |_: &str| Account { is_stuck });
    silo.start().await.unwrap()
}

/// Makes the calls whose keys are in the files.
async fn call_with_keys(silo: &Silo) {
    let ann = || Account::at(silo, "ann:1");
    assert_eq!(ann().idempotency_key("order-17").open(50).await.unwrap(), 50);
    let refusal = ann().idempotency_key("order 18").withdraw(70).await.unwrap_err();
    assert_eq!(Short::of(&refusal), Some(Short { by: 20 }));
}

fn ann() -> ActorKey {
    ActorKey::new("Account", "ann:1")
}

/// Returns the receivers of the queues that are not empty, with true for messages that were set aside.
async fn queues(store: &dyn Store) -> Vec<(String, bool)> {
    let all = poll(store, (0..PARTITIONS).collect()).await.unwrap();
    all.iter().map(|queue| (queue.actor.actor_id.to_string(), queue.queue == Queue::ASIDE)).collect()
}

/// Returns the rows that write all messages and keys of a store again.
async fn rows(store: &dyn Store) -> Vec<RowChange> {
    let (commits, mut rows) = (store.commits().unwrap(), Vec::new());
    let read = commits.queues().unwrap();
    for listed in poll(store, (0..PARTITIONS).collect()).await.unwrap() {
        let (to, queue) = (listed.actor, listed.queue);
        for (_, message) in read.read_queue(to.clone(), queue.clone(), None, 100).await.unwrap() {
            rows.push(RowChange::Append { to: to.clone(), queue: queue.clone(), message });
        }
    }
    for name in ["open\norder-17", "withdraw\norder 18"] {
        rows.extend(read.load_key(ann(), name.into()).await.unwrap().map(RowChange::Key));
    }
    rows
}

/// Writes rows to new stores, and returns the two files for these.
async fn files(rows: &[RowChange]) -> [String; 2] {
    let (folder, server) = (Folder::new(), Server::start(&[]).await);
    for url in [sqlite_url(&folder), server.url()] {
        change(&*store(&url), &ann(), rows.to_vec()).await.unwrap();
    }
    let file = Connection::open(folder.path().join("states.db")).unwrap();
    [
        statements(&file, "'queue', 'message', 'answer'", &["queue", "message", "answer"]),
        commands(&server).await,
    ]
}

/// Returns the definitions of the tables and triggers in the list `defined`, and the rows of `tables`.
pub(crate) fn statements(file: &Connection, defined: &str, tables: &[&str]) -> String {
    let texts = |query: &str| -> Vec<String> {
        file.prepare(query).unwrap().query_map((), |row| row.get(0)).unwrap().map(Result::unwrap).collect()
    };
    let mut all = texts(&format!(
        "SELECT sql FROM sqlite_schema WHERE (tbl_name IN ({defined}) OR name IN ({defined})) AND sql NOT NULL"
    ));
    for table in tables {
        let values =
            texts(&format!("SELECT 'quote(' || name || ')' FROM pragma_table_info('{table}')")).join(", ");
        all.extend(texts(&format!(
            "SELECT 'INSERT INTO {table} VALUES (' || concat_ws(', ', {values}) || ')' FROM {table}"
        )));
    }
    all.join(";\n") + ";\n"
}

/// Returns a command for each field and entry, in the syntax of `redis-cli`.
pub(crate) async fn commands(server: &Server) -> String {
    let (mut keys, mut text) = (server.ask::<Vec<String>>("KEYS quark:{*").await, String::new());
    keys.sort();
    for key in keys {
        let is_hash = server.ask::<String>(&format!("TYPE {key}")).await == "hash";
        let read = if is_hash { format!("HGETALL {key}") } else { format!("ZRANGE {key} 0 -1 WITHSCORES") };
        let mut pairs: Vec<(Vec<u8>, Vec<u8>)> = server.ask(&read).await;
        pairs.sort();
        for (name, value) in pairs {
            let (command, first, second) =
                if is_hash { ("HSET", name, value) } else { ("ZADD", value, name) };
            let [key, first, second] = [key.as_bytes(), &first, &second].map(quoted);
            writeln!(text, "{command} {key} {first} {second}").unwrap();
        }
    }
    text
}

/// Runs the result of [`commands`].
pub(crate) async fn load_commands(server: &Server, commands: &str) {
    let mut redis = raw(&server.url()).await;
    for line in commands.lines() {
        let arguments: Vec<_> = line.split('"').skip(1).step_by(2).map(unquoted).collect();
        redis::cmd(&line[..4]).arg(arguments).exec_async(&mut redis).await.unwrap();
    }
}

fn quoted(word: &[u8]) -> String {
    let show = |byte: &u8| match byte {
        b' '..=b'~' if !b"\"\\".contains(byte) => char::from(*byte).to_string(),
        _ => format!("\\x{byte:02x}"),
    };
    format!("\"{}\"", word.iter().map(show).collect::<String>())
}

fn unquoted(word: &str) -> Vec<u8> {
    let mut pieces = word.split("\\x");
    let mut bytes = Vec::from(pieces.next().unwrap());
    for piece in pieces {
        bytes.push(u8::from_str_radix(&piece[..2], 16).unwrap());
        bytes.extend(piece[2..].bytes());
    }
    bytes
}

/// Runs a silo on a store that has the kept rows.
pub(crate) async fn take_effect(store: &Arc<dyn Store>) {
    let silo = start(store, false).await;
    let is_done = || async { (queues(&**store).await == [("bob".to_owned(), true)]).then_some(()) };
    eventually("only the message that was set aside is left", is_done).await;
    call_with_keys(&silo).await;
    for (id, balance) in [("ann:1", 100), ("eve e", 20), ("joe", 3)] {
        assert_eq!(Account::at(&silo, id).deposit(0).await.unwrap(), balance, "{id} in {}", store.system());
    }
}

/// Writes the kept rows to a store.
pub(crate) async fn copy_to(other: &dyn Store) {
    let (folder, kept) = (Folder::new(), std::fs::read_to_string(testdata(SQL)).unwrap());
    std::fs::copy(testdata("format-1.db"), folder.path().join("states.db")).unwrap();
    Connection::open(folder.path().join("states.db")).unwrap().execute_batch(&kept).unwrap();
    change(other, &ann(), rows(&*store(&sqlite_url(&folder))).await).await.unwrap();
}

#[tokio::test]
async fn kept_messages_and_keys_are_read_written_alike_and_take_effect() {
    let kept = [SQL, REDIS].map(|name| std::fs::read_to_string(testdata(name)).unwrap());
    let (folder, server) = (Folder::new(), Server::start(&[]).await);
    std::fs::copy(testdata("format-1.db"), folder.path().join("states.db")).unwrap();
    Connection::open(folder.path().join("states.db")).unwrap().execute_batch(&kept[0]).unwrap();
    load_commands(&server, &kept[1]).await;
    let checks = [sqlite_url(&folder), server.url()].map(async |url| {
        let store = store(&url);
        for ((written, kept), times) in files(&rows(&*store).await).await.iter().zip(&kept).zip(TIMES) {
            let times = std::fs::read_to_string(testdata(times)).unwrap();
            let (added, others): (Vec<_>, Vec<_>) =
                written.lines().partition(|line| times.lines().any(|time| time == *line));
            assert_eq!((added, others), (times.lines().collect(), kept.lines().collect()), "{url}");
        }
        take_effect(&store).await;
    });
    futures_util::future::join_all(checks).await;
}

#[tokio::test]
async fn kept_queues_are_found_by_their_due_times() {
    let (folder, server) = (Folder::new(), Server::start(&[]).await);
    let [sql, redis] = [SQL, REDIS].map(|name| std::fs::read_to_string(testdata(name)).unwrap());
    std::fs::copy(testdata("format-1.db"), folder.path().join("states.db")).unwrap();
    Connection::open(folder.path().join("states.db")).unwrap().execute_batch(&sql).unwrap();
    load_commands(&server, &redis).await;
    for url in [sqlite_url(&folder), server.url()] {
        let store = store(&url);
        let mut expected = poll(&*store, (0..PARTITIONS).collect()).await.unwrap();
        expected.retain(|queue| queue.queue != Queue::ASIDE);
        assert_eq!(expected.len(), 3);
        if store.system() == "sqlite" {
            assert_eq!(due(&*store, SystemTime::now()).await, expected, "without the index");
        } else {
            assert_eq!(commands(&server).await, redis, "a process that only reads changes nothing");
        }
        store.id().await.unwrap();
        store.commits().unwrap().maintain((0..PARTITIONS).collect()).await;
        assert_eq!(due(&*store, SystemTime::now()).await, expected, "{url}");
    }
}

/// Writes the files, once, if `QUARK_TEST_WRITE_FORMAT` is `messages`. Does nothing in a regular test run.
#[tokio::test]
async fn write_files() {
    if std::env::var_os("QUARK_TEST_WRITE_FORMAT").is_none_or(|which| which != "messages") {
        return quark_testbed::skip("write_files: only with QUARK_TEST_WRITE_FORMAT");
    }
    let store: Arc<dyn Store> = Arc::new(MemoryStore::new());
    let silo = start(&store, true).await;
    call_with_keys(&silo).await;
    enqueue(&silo, Account::to("bob").withdraw(9)).await.unwrap();
    let has_note = |row: &&RowChange| matches!(row, RowChange::Append { message, .. } if !message.progress.note.is_empty());
    let mut rows = eventually("all but one message have had an attempt", || async {
        Some(rows(&*store).await).filter(|rows| rows.iter().filter(has_note).count() == 4)
    })
    .await;
    // Times that are right on any day.
    let past = SystemTime::UNIX_EPOCH + Duration::from_millis(1_700_000_000_123);
    for row in &mut rows {
        match row {
            RowChange::Append { message, .. } => {
                (message.sent, message.progress.due) =
                    (past, message.progress.due.min(past + Duration::from_secs(1)));
            }
            RowChange::Key(StoredKey { until, .. }) => *until = past + CENTURY,
            _ => {}
        }
    }
    for (name, text) in [SQL, REDIS].into_iter().zip(files(&rows).await) {
        std::fs::write(testdata(name), text).unwrap();
    }
}
