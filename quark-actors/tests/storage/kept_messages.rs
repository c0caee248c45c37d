//! The stored forms of messages and keys. The files `format-1-messages` in `testdata` have what a silo left: messages that wait,
//! have failed or were set aside, a job that had begun, a reply and a refusal. The files `format-1-times` have what later releases
//! added to them. They never change.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quark_actors::host::Options;
use quark_actors::messages::{Addressee as _, Enqueue as _};
use quark_actors::storage::commit::RowChange;
use quark_actors::storage::queues::Queue;
use quark_actors::storage::{ActorKey, PARTITIONS, Store};
use quark_actors::{Beside, LoopbackNetwork, Refusal, Result, Silo, Turn, WithActors as _, actor};
use rusqlite::Connection;

use crate::due_times::due;
use crate::formats::testdata;
use crate::messages::{change, poll};
use crate::servers::{Folder, Server};
use crate::support::{eventually, raw, unique};
use crate::updates::fenced;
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

/// Returns an SQLite file and a Redis with what these pairs of files have.
async fn kept(files: &[[&str; 2]]) -> (Folder, Server) {
    let (folder, server) = (Folder::new(), Server::start(&[]).await);
    std::fs::copy(testdata("format-1.db"), folder.path().join("states.db")).unwrap();
    load_commands(&server, r#"SET "quark:store" "1 id""#).await;
    for pair in files {
        let [sql, redis] = pair.map(|name| std::fs::read_to_string(testdata(name)).unwrap());
        Connection::open(folder.path().join("states.db")).unwrap().execute_batch(&sql).unwrap();
        load_commands(&server, &redis).await;
    }
    (folder, server)
}

/// Returns the rows of the tables for messages and keys.
fn table_rows(folder: &Folder) -> Vec<String> {
    let file = Connection::open(folder.path().join("states.db")).unwrap();
    let texts = |query: &str| -> Vec<String> {
        file.prepare(query).unwrap().query_map((), |row| row.get(0)).unwrap().map(Result::unwrap).collect()
    };
    let of_table = |table| {
        let values = texts(&format!("SELECT 'quote(' || name || ')' FROM pragma_table_info('{table}')"));
        texts(&format!("SELECT concat_ws(', ', {}) FROM {table}", values.join(", ")))
    };
    ["queue", "message", "answer"].map(of_table).concat()
}

/// Returns a command for each field of a hash and each entry of a sorted set, in the syntax of `redis-cli`.
pub(crate) async fn commands(server: &Server) -> String {
    let (mut redis, mut text) = (raw(&server.url()).await, String::new());
    for (kind, command) in [("hash", "HSET"), ("zset", "ZADD")] {
        let (_, mut keys): (u64, Vec<String>) =
            server.ask(&format!("SCAN 0 COUNT 1000000 TYPE {kind}")).await;
        keys.sort();
        for key in keys {
            let read = match kind {
                "hash" => redis::cmd("HGETALL").arg(&key).clone(),
                _ => redis::cmd("ZRANGE").arg((&key, 0, -1, "WITHSCORES")).clone(),
            };
            let mut pairs: Vec<(Vec<u8>, Vec<u8>)> = read.query_async(&mut redis).await.unwrap();
            pairs.sort();
            for (name, value) in pairs {
                let (first, second) = if kind == "hash" { (name, value) } else { (value, name) };
                let [key, first, second] = [key.as_bytes(), &first, &second].map(quoted);
                writeln!(text, "{command} {key} {first} {second}").unwrap();
            }
        }
    }
    text
}

/// Runs lines like those of [`commands`].
pub(crate) async fn load_commands(server: &Server, commands: &str) {
    let mut all = redis::pipe();
    for line in commands.lines() {
        let arguments: Vec<_> = line.split('"').skip(1).step_by(2).map(unquoted).collect();
        all.cmd(line.split(' ').next().unwrap()).arg(arguments);
    }
    all.exec_async(&mut raw(&server.url()).await).await.unwrap();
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

#[tokio::test]
async fn kept_messages_and_keys_are_read_written_alike_and_take_effect() {
    let (folder, server) = kept(&[[SQL, REDIS]]).await;
    let (new_folder, new_server) = (Folder::new(), Server::start(&[]).await);
    let mut stores = Vec::new();
    for (url, new) in [(sqlite_url(&folder), sqlite_url(&new_folder)), (server.url(), new_server.url())] {
        let updated = fenced(store(&url)).await;
        change(&*store(&new), &ann(), rows(&*updated).await).await.unwrap();
        stores.push(updated);
    }
    assert_eq!(table_rows(&new_folder), table_rows(&folder));
    assert_eq!(commands(&new_server).await, commands(&server).await);
    futures_util::future::join_all(stores.iter().map(take_effect)).await;
}

#[tokio::test]
async fn kept_queues_are_found_by_their_due_times_however_they_were_indexed() {
    let stale = r#"ZADD "quark:{0c5}:mail-index" "0" "t:0000000000000000007:Account:eve e:Account/ann:1"
ZADD "quark:{0c5}:mail-index" "0" "t:0000000000000000007:Account:gone:outside"
HSET "quark:{0c5}:mail" "indexing" "q:""#;
    let mut keys = Vec::new();
    for files in [&[[SQL, REDIS]][..], &[[SQL, REDIS], TIMES]] {
        let (folder, server) = kept(files).await;
        if files.len() > 1 {
            load_commands(&server, stale).await;
        }
        for url in [sqlite_url(&folder), server.url()] {
            let store = fenced(store(&url)).await;
            let mut expected = poll(&*store, (0..PARTITIONS).collect()).await.unwrap();
            expected.retain(|queue| queue.queue != Queue::ASIDE);
            assert_eq!(expected.len(), 3);
            assert_eq!(due(&*store, SystemTime::now()).await, expected, "{url}");
        }
        keys.push(commands(&server).await);
    }
    assert_eq!(keys[0], keys[1]);
}
