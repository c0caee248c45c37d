//! Tells whether a partition may have changed, with two commands for each server instead of one for each partition.
//!
//! 1. **The server's own statistics decide.** No script changes an index without `HSET`, `HDEL` or `ZREM`, and the membership uses none of
//!    them while its silos stay. So this needs no hint and no help from the writers.
//! 2. **In doubt, all has changed.** That holds after any such command of another program, after a restart or a reset of the statistics,
//!    and always on a server that keeps none.
//! 3. **A version ends after [`LIFETIME`]**, so that even a change by other commands is found.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use quark_core::RedisValue;
use tokio::time::Instant;

use super::connection::LazyConnection;
use super::listing::items;
use super::script::{Part, Script, Table};

const LIFETIME: Duration = Duration::from_secs(1_800);
/// So many partitions of a server are read at no more cost than its statistics.
const FEW_PARTITIONS: usize = 2;

/// A read that follows a version need not be repeated as long as its partition has the same one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Version(u64);

pub(super) struct Versions {
    cluster: String,
    connection: Arc<LazyConnection>,
    servers: Mutex<Servers>,
}

impl Versions {
    pub(super) fn new(cluster: &str, connection: Arc<LazyConnection>) -> Self {
        Self { cluster: cluster.to_owned(), connection, servers: Mutex::default() }
    }

    /// Asks for the present versions of these partitions. Leaves out those that are unknown, or not worth asking for.
    pub(super) async fn of(&self, partitions: &[u16]) -> HashMap<u16, Version> {
        let mut by_server = HashMap::<_, Vec<_>>::new();
        for partition in partitions {
            by_server.entry(self.connection.shard(&self.cluster, *partition)).or_default().push(*partition);
        }
        let (mut asked, mut commands) = (Vec::new(), Vec::new());
        for (server, partitions) in by_server.into_iter().filter(|(_, all)| all.len() > FEW_PARTITIONS) {
            // The key only leads to the server. It varies, so that the connection learns of slots that have moved.
            let any = partitions[fastrand::usize(..partitions.len())];
            commands.push(Script::on(&self.cluster, Part::WriteCounts, any, Table::Actors).command());
            asked.push((server, self.servers().info_calls(server), partitions));
        }
        let answers = self.connection.send(commands, 0).await;
        let (mut servers, mut versions) = (self.servers(), HashMap::new());
        for ((server, earlier_calls, partitions), answer) in asked.into_iter().zip(answers) {
            if let Some(counts) = answer.ok().as_ref().and_then(Counts::parse) {
                let version = servers.note(server, counts, earlier_calls, Instant::now());
                versions.extend(partitions.into_iter().map(|partition| (partition, version)));
            }
        }
        versions
    }

    fn servers(&self) -> MutexGuard<'_, Servers> {
        self.servers.lock().expect("no panic while locked")
    }
}

/// The statistics of a server.
struct Counts {
    writes: Bytes,
    /// Each reading raises this, unless the statistics were reset or are not kept.
    info_calls: i64,
}

impl Counts {
    fn parse(answer: &RedisValue) -> Option<Self> {
        let [RedisValue::Bytes(writes), RedisValue::Integer(info_calls)] = items(answer)? else {
            return None;
        };
        Some(Self { writes: writes.clone(), info_calls: *info_calls })
    }
}

/// The last readings. No I/O or clocks.
#[derive(Default)]
struct Servers {
    readings: HashMap<u64, Reading>,
    last_version: u64,
}

struct Reading {
    counts: Counts,
    version: Version,
    ends: Instant,
}

impl Servers {
    fn info_calls(&self, server: u64) -> i64 {
        self.readings.get(&server).map_or(0, |last| last.counts.info_calls)
    }

    /// `earlier_calls` is what [`info_calls`](Self::info_calls) has returned before the reading was asked for, because readings overlap.
    fn note(&mut self, server: u64, counts: Counts, earlier_calls: i64, now: Instant) -> Version {
        let is_same = |last: &&Reading| {
            last.counts.writes == counts.writes && counts.info_calls > earlier_calls && now < last.ends
        };
        let same = self.readings.get(&server).filter(is_same).map(|last| (last.version, last.ends));
        let (version, ends) = same.unwrap_or_else(|| {
            self.last_version += 1;
            (Version(self.last_version), now + LIFETIME)
        });
        self.readings.insert(server, Reading { counts, version, ends });
        version
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_stays_only_while_the_statistics_are_kept_and_show_no_write() {
        let (mut servers, began) = (Servers::default(), Instant::now());
        let mut read = |server, writes: &'static str, info_calls, age| {
            let earlier_calls = servers.info_calls(server);
            servers.note(server, Counts { writes: writes.into(), info_calls }, earlier_calls, began + age).0
        };
        assert_eq!([read(0, "a", 1, Duration::ZERO), read(0, "a", 2, LIFETIME / 2)], [1, 1]);
        assert_eq!(read(0, "a", 3, LIFETIME), 2, "it has ended");
        assert_eq!(read(0, "b", 4, LIFETIME), 3, "a write");
        assert_eq!(read(0, "b", 1, LIFETIME), 4, "a reset");
        assert_eq!(read(0, "b", 1, LIFETIME), 5, "the statistics stand still");
        assert_eq!([read(1, "b", 2, LIFETIME), read(0, "b", 2, LIFETIME)], [6, 5], "another server");
    }
}
