//! Keeps the small answers that silos need from all their partitions at intervals, each until its partition has another
//! [version](super::versions). So it answers what Redis would.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};

use quark_core::{RedisCommand, RedisValue, Result};

use super::connection::LazyConnection;
use super::listing::between;
use super::versions::{Version, Versions};
use super::{MAX_READS, format};

/// The most questions whose answers are kept. Silos have about fifteen, but operators may ask any.
const MAX_QUESTIONS: usize = 64;

/// For each question and partition.
type Kept = HashMap<String, HashMap<u16, (Version, RedisValue)>>;

pub(super) struct ReadCache {
    cluster: String,
    connection: Arc<LazyConnection>,
    versions: Versions,
    kept: Mutex<Kept>,
}

impl ReadCache {
    pub(super) fn new(cluster: &str, connection: Arc<LazyConnection>) -> Self {
        let versions = Versions::new(cluster, connection.clone());
        Self { cluster: cluster.to_owned(), connection, versions, kept: Mutex::default() }
    }

    pub(super) fn versions(&self) -> &Versions {
        &self.versions
    }

    /// Returns the parsed answer of each partition. `question` names the command, whose answer must depend only on what is stored.
    pub(super) async fn read<T>(
        &self,
        question: &str,
        partitions: &[u16],
        command: impl Fn(u16) -> RedisCommand,
        parse: impl Fn(u16, &RedisValue) -> Result<T>,
    ) -> Result<Vec<T>> {
        self.read_while(question, partitions, command, |_| true, parse).await
    }

    /// The same for an answer that also depends on the time. It is kept only while `holds` is true for it.
    pub(super) async fn read_while<T>(
        &self,
        question: &str,
        partitions: &[u16],
        command: impl Fn(u16) -> RedisCommand,
        holds: impl Fn(&RedisValue) -> bool,
        parse: impl Fn(u16, &RedisValue) -> Result<T>,
    ) -> Result<Vec<T>> {
        let versions = self.versions.of(partitions).await;
        let (mut found, mut unknown) = (HashMap::new(), Vec::new());
        for &partition in partitions {
            match versions
                .get(&partition)
                .and_then(|version| self.get(question, partition, *version))
                .filter(&holds)
            {
                Some(answer) => _ = found.insert(partition, parse(partition, &answer)?),
                None => unknown.push(partition),
            }
        }
        for some in unknown.chunks(MAX_READS) {
            let answers = self.connection.read(some.iter().copied().map(&command).collect()).await?;
            for (&partition, answer) in some.iter().zip(answers) {
                found.insert(partition, parse(partition, &answer)?);
                if let Some(version) = versions.get(&partition).filter(|_| holds(&answer)) {
                    self.keep(question, partition, *version, answer);
                }
            }
        }
        Ok(partitions.iter().filter_map(|partition| found.remove(partition)).collect())
    }

    /// Returns those of the partitions for whose answer `holds` is true.
    pub(super) async fn select(
        &self,
        question: &str,
        partitions: &[u16],
        command: impl Fn(u16) -> RedisCommand,
        holds: impl Fn(&RedisValue) -> Result<bool>,
    ) -> Result<Vec<u16>> {
        let selected = |partition, answer: &RedisValue| Ok(holds(answer)?.then_some(partition));
        Ok(self.read(question, partitions, command, selected).await?.into_iter().flatten().collect())
    }

    /// Returns those of the partitions whose sorted set `index` has an entry within two bounds. The upper one must exclude its value.
    /// It is no part of the question, so it may be a time.
    pub(super) async fn with_entries(
        &self,
        index: &str,
        partitions: &[u16],
        [start, end]: &[String; 2],
    ) -> Result<Vec<u16>> {
        let first =
            |partition| between(&format::partition_key(&self.cluster, partition, index), start, "+", 1);
        let is_within = |list: &RedisValue| {
            let entries = self.connection.answers().strings(list)?;
            Ok(entries.first().is_some_and(|entry| entry[..] < end.as_bytes()[1..]))
        };
        self.select(&format!("{index} {start}"), partitions, first, is_within).await
    }

    fn get(&self, question: &str, partition: u16, version: Version) -> Option<RedisValue> {
        let kept = self.kept();
        let (kept_at, answer) = kept.get(question)?.get(&partition)?;
        (*kept_at == version).then(|| answer.clone())
    }

    fn keep(&self, question: &str, partition: u16, version: Version, answer: RedisValue) {
        let mut kept = self.kept();
        if kept.len() == MAX_QUESTIONS && !kept.contains_key(question) {
            kept.clear();
        }
        kept.entry(question.to_owned()).or_default().insert(partition, (version, answer));
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock().expect("no panic while locked")
    }
}
