//! SQLite files that cannot be used, and forked processes.

use std::fs::File;
use std::process::Command;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use futures_util::FutureExt as _;
use quark_actors::ErrorKind;
use quark_actors::storage::{ActorKey, Store, StoreOptions, Tag, open, open_with};
use rusqlite::Connection;

use crate::servers::Folder;
use crate::{ann, commit, fence, left_out, record, refusal, sqlite_url, store, unavailable};

/// The environment variable that passes the folder of the small disk to `on_a_small_disk`.
const SMALL_DISK: &str = "QUARK_TEST_SMALL_DISK";

#[tokio::test]
async fn files_that_cannot_be_used_are_refused_with_the_way_out() {
    let folder = Folder::new();
    let file = |name: &str| folder.path().join(name);
    Connection::open(file("other")).unwrap().execute_batch("CREATE TABLE state (x)").unwrap();
    drop(store(&format!("sqlite:{}", file("newer").display())).id().await.unwrap());
    Connection::open(file("newer")).unwrap().execute_batch("UPDATE quark_store SET format = 4").unwrap();
    folder.file("text", &"no database".repeat(100));
    std::fs::create_dir(file("folder")).unwrap();
    for (name, said) in [
        ("other", "is the database of another program; name a file of its own"),
        ("newer", "the store has format 4, and this release needs format 3; update"),
        ("text", "is no SQLite file; name another one"),
        ("folder", "cannot be opened; the folder"),
        ("missing/states.db", "must exist"),
    ] {
        let url = format!("sqlite:{}", file(name).display());
        let message = refusal(&*store(&url)).await;
        assert!(message.starts_with(&format!("storage=\"{url}\": ")) && message.contains(said), "{message}");
    }
    let other = Connection::open(file("other")).unwrap();
    let mode: String = other.query_row("PRAGMA journal_mode", (), |row| row.get(0)).unwrap();
    assert_eq!(mode, "delete", "the file of another program was changed");
}

#[test]
fn a_tilde_is_not_taken_for_a_folder() {
    let error = open(&"sqlite:~/carts.db".parse().unwrap(), "quark").err().unwrap();
    assert!(error.message().contains("only a shell replaces ~"), "{error}");
}

#[tokio::test]
async fn reads_create_no_file() {
    let folder = Folder::new();
    let store = store(&sqlite_url(&folder));
    assert_eq!(store.load(ann()).await.unwrap(), None);
    assert_eq!(store.list(None, None, 10).await.unwrap(), []);
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
    assert!(crate::store(&sqlite_url(&folder)).save(ann(), None, record("")).await.unwrap());
    assert!(store.load(ann()).await.unwrap().is_some());
}

#[tokio::test]
async fn a_file_or_companion_that_is_moved_loses_no_write_and_can_come_back() {
    for name in ["states.db", "states.db-wal", "states.db-shm"] {
        let (folder, elsewhere) = (Folder::new(), Folder::new());
        let (store, first) = (store(&sqlite_url(&folder)), record("first"));
        assert!(store.save(ann(), None, first.clone()).await.unwrap());
        let (place, away) = (folder.path().join(name), folder.path().join("away"));
        std::fs::rename(&place, &away).unwrap();
        let error = store.delete(ann(), first.tag).await.unwrap_err();
        assert!(unavailable(&error).contains(&format!("{name} was moved or deleted")), "{error}");
        assert!(store.load(ann()).await.is_err() && !place.exists());

        // Another process copies it, because closing the file here would remove this one's locks.
        let file = if name == "states.db" { away.clone() } else { folder.path().join("states.db") };
        assert!(
            Command::new("cp").arg(file).arg(elsewhere.path().join("states.db")).status().unwrap().success()
        );
        let copied = crate::store(&sqlite_url(&elsewhere)).load(ann()).await.unwrap();
        assert_eq!(copied.as_ref(), Some(&first), "without {name}, the file is complete by itself");

        std::fs::rename(&away, &place).unwrap();
        assert!(store.save(ann(), Some(first.tag), record("second")).await.unwrap());
    }
}

/// Returns a store without a write-ahead log, as `VACUUM INTO` writes a backup.
async fn restored_backup() -> Folder {
    let (original, restored) = (Folder::new(), Folder::new());
    assert!(store(&sqlite_url(&original)).save(ann(), None, record("")).await.unwrap());
    let file = |folder: &Folder| folder.path().join("states.db");
    let backup = format!("VACUUM INTO '{}'", file(&restored).display());
    Connection::open(file(&original)).unwrap().execute_batch(&backup).unwrap();
    restored
}

#[tokio::test]
async fn a_reader_does_not_miss_the_companions_of_other_connections() {
    let folder = restored_backup().await;
    let (reader, of_another) = (store(&sqlite_url(&folder)), folder.path().join("states.db-wal"));
    File::create(&of_another).unwrap();
    assert!(reader.load(ann()).await.unwrap().is_some());
    std::fs::remove_file(of_another).unwrap();
    assert!(reader.load(ann()).await.unwrap().is_some());
}

#[tokio::test]
async fn the_writer_that_begins_the_log_of_a_backup_notices_its_loss() {
    let folder = restored_backup().await;
    let (writer, bob) = (store(&sqlite_url(&folder)), ActorKey::new("Cart", "bob"));
    assert!(writer.save(bob.clone(), None, record("")).await.unwrap());
    std::fs::remove_file(folder.path().join("states.db-wal")).unwrap();
    let error = writer.save(bob, None, record("")).await.unwrap_err();
    assert!(unavailable(&error).contains("states.db-wal was moved or deleted"), "{error}");
}

#[tokio::test]
async fn a_file_that_is_replaced_by_another_store_is_refused() {
    let folder = Folder::new();
    let (store, first) = (store(&sqlite_url(&folder)), record("first"));
    assert!(store.save(ann(), None, first.clone()).await.unwrap());
    for name in ["states.db", "states.db-wal", "states.db-shm"] {
        std::fs::remove_file(folder.path().join(name)).unwrap();
    }
    crate::store(&sqlite_url(&folder)).id().await.unwrap();
    for error in [store.delete(ann(), first.tag).await.unwrap_err(), store.load(ann()).await.unwrap_err()] {
        assert!(unavailable(&error).contains("is another store than before"), "{error}");
    }
}

#[tokio::test]
async fn marks_that_have_ended_are_swept_by_later_writes() {
    let folder = Folder::new();
    let store = store(&sqlite_url(&folder));
    let mark = async |id: &str| commit(&*store, vec![fence(ActorKey::new("Cart", id), Tag(1))]).await;
    mark("old").await;
    mark("recent").await;
    let file = Connection::open(folder.path().join("states.db")).unwrap();
    file.execute_batch("UPDATE mark SET ends_ms = ends_ms - iif(id = 'old', 3601000, 3000000)").unwrap();
    mark("new").await;
    let left: String =
        file.query_row("SELECT group_concat(id ORDER BY id) FROM mark", (), |row| row.get(0)).unwrap();
    assert_eq!(left, "new,recent");
}

#[tokio::test]
async fn a_locked_file_is_waited_for_and_then_named() {
    let folder = Folder::new();
    let store = store(&sqlite_url(&folder));
    store.id().await.unwrap();
    let mut other = Connection::open(folder.path().join("states.db")).unwrap();
    let lock = other.transaction_with_behavior(rusqlite::TransactionBehavior::Immediate).unwrap();
    assert_eq!(store.load(ann()).await.unwrap(), None, "reads do not wait for writes");
    let error = store.save(ann(), None, record("")).await.unwrap_err();
    assert!(unavailable(&error).ends_with("was locked by other processes for 5 s"), "{error}");
    assert_eq!(error.delivered(), quark_actors::Delivered::No);
    let mut waiting = store.save(ann(), None, record(""));
    assert!(waiting.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    lock.rollback().unwrap();
    assert!(waiting.await.unwrap());
}

fn alone(url: &str, cluster: &str) -> Arc<dyn Store> {
    let mut options = StoreOptions::default();
    options.is_alone = true;
    open_with(&url.parse().unwrap(), cluster, options).unwrap()
}

async fn started(url: &str, cluster: &str) -> Arc<dyn Store> {
    let store = alone(url, cluster);
    store.id().await.unwrap();
    store
}

fn has_strangers(store: &Arc<dyn Store>) -> bool {
    let commits = store.commits().unwrap();
    assert_eq!(
        commits.problem().is_some_and(|said| said.contains("a shared membership")),
        commits.has_strangers()
    );
    commits.has_strangers()
}

/// Locks of this kind belong to an open file, so a second one stands for another process.
#[tokio::test]
async fn a_process_that_should_be_alone_reports_another_until_that_has_gone() {
    let folder = Folder::new();
    let (url, other) =
        (sqlite_url(&folder), File::create(folder.path().join("states.db-quark.lock")).unwrap());
    other.try_lock().unwrap();
    let (first, shared) = (started(&url, "quark").await, store(&url));
    shared.id().await.unwrap();
    std::os::unix::fs::symlink("states.db", folder.path().join("link.db")).unwrap();
    let linked = started(&url.replace("states.db", "link.db"), "quark").await;
    first.commits().unwrap().maintain(vec![0]).await;
    assert_eq!(
        [&first, &linked, &shared, &started(&url, "shop").await].map(has_strangers),
        [true, true, false, false]
    );

    other.unlock().unwrap();
    for store in [first, linked] {
        store.commits().unwrap().maintain(vec![0]).await;
        assert!(!has_strangers(&store) && other.try_lock().is_err());
    }
    other.try_lock().unwrap();
}

#[tokio::test]
async fn the_stores_of_one_process_share_its_lock_until_the_last_has_ended() {
    let folder = Folder::new();
    let [first, second] =
        [started(&sqlite_url(&folder), "quark").await, started(&sqlite_url(&folder), "quark").await];
    assert_eq!([&first, &second].map(has_strangers), [false, false]);
    let other = File::open(folder.path().join("states.db-quark.lock")).unwrap();
    drop(first);
    assert!(other.try_lock().is_err());
    drop(second);
    other.try_lock().unwrap();
}

#[tokio::test]
async fn reads_take_no_lock_and_a_silo_goes_on_without_one() {
    let folder = Folder::new();
    let (writer, lock) = (store(&sqlite_url(&folder)), folder.path().join("states.db-quark.lock"));
    writer.id().await.unwrap();
    let reader = alone(&sqlite_url(&folder), "quark");
    reader.load(ann()).await.unwrap();
    reader.commits().unwrap().maintain(vec![0]).await;
    assert!(!lock.exists());
    std::os::unix::fs::symlink("missing/lock", lock).unwrap();
    assert!(!has_strangers(&started(&sqlite_url(&folder), "quark").await));
}

#[tokio::test]
async fn a_forked_child_does_not_touch_the_file() {
    unsafe extern "C" {
        fn fork() -> i32;
        fn waitpid(child: i32, status: *mut i32, options: i32) -> i32;
        fn _exit(status: i32) -> !;
    }
    let folder = Folder::new();
    let store = store(&sqlite_url(&folder));
    assert!(store.save(ann(), None, record("parent")).await.unwrap());
    // SAFETY: the child only polls a future, which allocates and compares process ids, and exits without destructors.
    let child = unsafe { fork() };
    if child == 0 {
        let operations = [store.load(ann()).map(Result::err).boxed(), store.id().map(Result::err).boxed()];
        let refused = operations.into_iter().all(|mut operation| {
            let polled = operation.as_mut().poll(&mut Context::from_waker(Waker::noop()));
            matches!(polled, Poll::Ready(Some(error)) if error.kind() == ErrorKind::NotRunning)
        });
        drop(store);
        // SAFETY: ends the process.
        unsafe { _exit(if refused { 7 } else { 1 }) }
    }
    let mut status = 0;
    // SAFETY: the status is writable.
    assert_eq!(unsafe { waitpid(child, &raw mut status, 0) }, child);
    assert_eq!(status, 7 << 8, "the child was not refused");
    assert!(store.load(ann()).await.unwrap().is_some());
}

/// Runs the test below with a small disk of its own.
#[test]
fn a_full_or_read_only_disk_is_named() {
    let folder = Folder::new();
    let script =
        "mount -t tmpfs -o size=1m tmpfs \"$1\" && exec \"$0\" --exact sqlite::on_a_small_disk --nocapture";
    let this = std::env::current_exe().unwrap();
    let can_mount = ["--mount", "sh", "-c", "mount -t tmpfs tmpfs \"$0\""];
    if !Command::new("unshare")
        .args(can_mount)
        .arg(folder.path())
        .output()
        .is_ok_and(|said| said.status.success())
    {
        return left_out("a_full_or_read_only_disk_is_named: no mount namespaces");
    }
    let mut test = Command::new("unshare");
    test.args(["--mount", "sh", "-c", script]).arg(this).arg(folder.path()).env(SMALL_DISK, folder.path());
    let ended = test.output().unwrap();
    let said = [ended.stdout, ended.stderr].concat();
    assert!(ended.status.success(), "{}", String::from_utf8_lossy(&said));
}

/// Run by the test above, in a mount namespace. Does nothing in a regular test run.
#[tokio::test]
async fn on_a_small_disk() {
    let Some(folder) = std::env::var_os(SMALL_DISK) else {
        return quark_testbed::skip("on_a_small_disk: run by the test above");
    };
    let url = format!("sqlite:{}/states.db", folder.display());
    let store = store(&url);
    let mut stored = record("");
    assert!(store.save(ann(), None, stored.clone()).await.unwrap());
    let error = loop {
        let next = quark_actors::storage::Record::new("raw", 1, "silo", vec![7; 100_000]);
        match store.save(ann(), Some(stored.tag), next.clone()).await {
            Ok(accepted) => assert!(accepted),
            Err(error) => break error,
        }
        stored = next;
    };
    assert!(unavailable(&error).ends_with("the disk is full; free some space, or move the file"), "{error}");
    assert_eq!(store.load(ann()).await.unwrap(), Some(stored.clone()), "the last state is still there");
    let small = record("small");
    drop(store);
    // The store's threads close the file shortly after the drop; the disk is busy until then.
    let mut tries = 0..600;
    while !Command::new("mount").args(["-o", "remount,ro"]).arg(&folder).status().unwrap().success() {
        tries.next().expect("the file is closed within a minute");
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
    let store = open(&url.parse().unwrap(), "quark").unwrap();
    let error = store.save(ann(), Some(stored.tag), small).await.unwrap_err();
    assert!(unavailable(&error).contains("must be able to write"), "{error}");
}
