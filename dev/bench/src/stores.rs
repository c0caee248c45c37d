//! The stores of the subjects with storage, and baselines that write to them without actors.
//!
//! `QUARK_BENCH_REDIS` is the URL of a Redis, and `QUARK_BENCH_SQLITE` the path of a SQLite file. An existing file
//! is deleted.

use std::sync::Arc;
use std::time::Instant;

use rusqlite::Connection;

use crate::load::Load;
use crate::meter::Meter;

fn variable(name: &str) -> String {
    std::env::var(name).unwrap_or_else(|_| panic!("{name} is not set"))
}

/// Returns the URL of the store named by the subject's suffix, if any. SQLite gets a new file.
pub(crate) fn url(subject: &str) -> Option<String> {
    match subject.rsplit('-').next() {
        Some("redis") => Some(variable("QUARK_BENCH_REDIS")),
        Some("sqlite") => Some(format!("sqlite:{}", new_file())),
        _ => None,
    }
}

/// Deletes the SQLite file left by earlier subjects. Returns its path.
fn new_file() -> String {
    let path = variable("QUARK_BENCH_SQLITE");
    for part in ["", "-wal", "-shm"] {
        // The file may not exist.
        let _ = std::fs::remove_file(format!("{path}{part}"));
    }
    path
}

/// Writes rows of a table with SQLite, `at_once` in each transaction. Commits are synced to disk, as in Quark.
pub(crate) fn write_rows(load: Load, at_once: usize) {
    let mut connection = Connection::open(new_file()).expect("a file");
    let settings = "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; \
                    CREATE TABLE note (id TEXT PRIMARY KEY, data BLOB) WITHOUT ROWID";
    connection.execute_batch(settings).expect("a table");
    let (ids, mut data) = (load.ids(), vec![7_u8; load.payload]);
    let mut ids = ids.iter().cycle();
    let meter = Meter::of_many(load, at_once as u64);
    let mut run = |time| {
        let end = Instant::now() + time;
        let mut began = Instant::now();
        while began < end {
            let transaction = connection.transaction().expect("a transaction");
            for id in ids.by_ref().take(at_once) {
                // Changes the data, because SQLite skips the write of an unchanged row.
                data[0] = data[0].wrapping_add(1);
                let write = "INSERT OR REPLACE INTO note (id, data) VALUES (?1, ?2)";
                let mut write = transaction.prepare_cached(write).expect("a statement");
                write.execute((id, &data)).expect("a row");
            }
            transaction.commit().expect("a commit");
            let now = Instant::now();
            meter.record(now - began);
            began = now;
        }
    };
    run(meter.load.warm_up);
    let begun = meter.begin();
    run(meter.load.measured);
    meter.report(&begun);
}

/// Sets keys in Redis, `at_once` in each pipeline. `load.depth` is the number of pipelines in flight.
pub(crate) async fn set_keys(load: Load, at_once: usize) {
    let client = redis::Client::open(variable("QUARK_BENCH_REDIS")).expect("a URL");
    let connection = client.get_multiplexed_async_connection().await.expect("a connection");
    let mut pipeline = redis::pipe();
    for id in load.ids().iter().cycle().take(at_once) {
        pipeline.set(id, vec![7_u8; load.payload]).ignore();
    }
    let pipeline = Arc::new(pipeline);
    let set = move || {
        let (mut connection, pipeline) = (connection.clone(), pipeline.clone());
        async move { pipeline.exec_async(&mut connection).await.expect("an answer") }
    };
    Meter::of_many(load, at_once as u64).run(set).await;
}
