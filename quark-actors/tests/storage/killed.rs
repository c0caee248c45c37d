//! Processes that are killed while they write to one SQLite file. No acknowledged write may be lost.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read as _;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use quark_actors::storage::{ActorKey, Record, Store};

use crate::servers::Folder;
use crate::{sqlite_url, store};

const URL: &str = "QUARK_TEST_KILLED_STORE";
const NAME: &str = "QUARK_TEST_KILLED_NAME";
const ACTORS: usize = 6;
const ROUNDS: usize = 15;
/// Processes that write at the same time.
const WRITERS: usize = 2;

/// Each write appends a unique line to the state of an actor, so that the state shows all writes.
#[test]
fn a_killed_process_loses_no_acknowledged_write() {
    let folder = Folder::new();
    let url = sqlite_url(&folder);
    let mut acknowledged: BTreeMap<usize, Vec<String>> = BTreeMap::new();
    for round in 0..ROUNDS {
        let writers: Vec<_> = (0..WRITERS)
            .map(|writer| {
                let mut command = Command::new(std::env::current_exe().unwrap());
                command.args(["--exact", "killed::the_writer", "--nocapture"]);
                command.env(URL, &url).env(NAME, format!("{round}.{writer}"));
                command.stdout(Stdio::piped()).spawn().unwrap()
            })
            .collect();
        std::thread::sleep(Duration::from_millis(fastrand::u64(50..300)));
        for mut writer in writers {
            writer.kill().unwrap();
            writer.wait().unwrap();
            let mut said = String::new();
            writer.stdout.take().unwrap().read_to_string(&mut said).unwrap();
            // The last line may be cut off.
            let complete = said.rsplit_once('\n').map_or("", |(complete, _)| complete);
            for line in complete.lines() {
                let Some((actor, id)) = line.split_once("stored ").and_then(|(_, rest)| rest.split_once(' '))
                else {
                    continue;
                };
                acknowledged.entry(actor.parse().unwrap()).or_default().push(id.to_owned());
            }
        }
    }
    let count: usize = acknowledged.values().map(Vec::len).sum();
    assert!(count > 10 * ROUNDS, "only {count} writes");
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let store = store(&url);
    for (actor, acknowledged) in acknowledged {
        let record = runtime.block_on(store.load(key(actor))).unwrap().expect("a written state exists");
        let state = String::from_utf8(record.data.to_vec()).unwrap();
        let found: BTreeSet<_> = state.lines().collect();
        assert_eq!(found.len(), state.lines().count(), "a write was applied twice");
        let lost: Vec<_> = acknowledged.iter().filter(|id| !found.contains(id.as_str())).collect();
        assert!(lost.is_empty(), "acknowledged writes to actor {actor} are lost: {lost:?}");
        // One process writes its lines in order.
        let mut last: BTreeMap<&str, u64> = BTreeMap::new();
        for line in state.lines() {
            let (writer, number) = line.rsplit_once('-').unwrap();
            let number = number.parse().unwrap();
            assert!(
                last.insert(writer, number).is_none_or(|before| before < number),
                "{line} is out of order"
            );
        }
    }
}

fn key(actor: usize) -> ActorKey {
    ActorKey::new("List", actor.to_string())
}

/// The child process that the test above kills. Does nothing in a regular test run.
#[test]
fn the_writer() {
    let (Ok(url), Ok(name)) = (std::env::var(URL), std::env::var(NAME)) else {
        return quark_testbed::skip("the_writer: run by the test above");
    };
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let store = store(&url);
    runtime.block_on(futures_util::future::join_all((0..ACTORS).map(|actor| append(&store, actor, &name))));
}

async fn append(store: &Arc<dyn Store>, actor: usize, name: &str) {
    for number in 0..u64::MAX {
        let id = format!("{name}-{number}");
        loop {
            let stored = store.load(key(actor)).await.unwrap();
            let mut state = stored.as_ref().map_or(Vec::new(), |stored| stored.data.to_vec());
            state.extend_from_slice(id.as_bytes());
            state.push(b'\n');
            let over = stored.map(|stored| stored.tag);
            // The other process writes to the same actors.
            if store.save(key(actor), over, Record::new("text", 1, name, state)).await.unwrap() {
                println!("stored {actor} {id}");
                break;
            }
        }
    }
}
