//! The [starts](Start) that a host hands over in one call, and the order in which the [writer](StartWriter) gets them.
//!
//! 1. **A list is checked before any of it is stored**, also its keys. An error names the position of its start.
//! 2. **The starts of one task and id keep their order.** All others that fit into a commit are sent at once.
//! 3. **What a transaction has committed is stored as far as it can be.** A start that is refused holds up no other.

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::{StreamExt as _, stream};
use quark_core::host::{self, CallKey, Recordings, RequestScope};
use quark_core::{Error, ErrorKind, Result, TransportConfig};

use super::store_client::StoreClient;
use crate::engine::jobs::start_writer::{KeyWas, StartWriter, for_function};
use crate::rules::jobs::{JobId, Start, Way};
use crate::storage::new_starts::NewStarts;
use crate::storage::queues::MessageId;
use crate::values::letter::Letter;

/// The number of starts with keys that are looked up or sent at once.
const KEYS_AT_ONCE: usize = 256;
/// The size of arguments after which a commit takes no further start.
const COMMIT_BYTES: usize = 8 << 20;

/// The most starts in one commit or statement, and the size of arguments after which it takes no further one.
#[derive(Clone, Copy)]
struct Size {
    starts: usize,
    bytes: usize,
}

const STATEMENT: Size = Size { starts: 10_000, bytes: COMMIT_BYTES };
/// Only within one statement are keys locked in a fixed order.
const STATEMENT_WITH_KEYS: Size = Size { starts: usize::MAX, bytes: 128 << 20 };

/// Starts in their order. The default is an empty list. Not a stable interface.
#[derive(Default)]
pub struct Starts {
    all: Vec<Start>,
    kind: Kind,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Kind {
    /// Starts of tasks that share the trace of the first.
    #[default]
    List,
    Single,
    /// What a transaction on another database has sent.
    Committed,
}

#[expect(clippy::missing_errors_doc, reason = "each has those of a letter that could never be handled")]
impl Starts {
    /// Returns one start or message. With `has_handle`, its sender gets the id of the job.
    pub fn single(letter: Letter, key: Option<String>, has_handle: bool) -> Result<Self> {
        let start = Start::new(letter, key.map(CallKey::given), MessageId::ascending(), None)?;
        Ok(Self { all: vec![if has_handle { start.with_handle() } else { start }], kind: Kind::Single })
    }

    /// Adds the start of a task to a list. `id` is the one that it has had in an attempt with an unknown outcome.
    pub fn add(&mut self, letter: Letter, key: Option<String>, id: Option<&JobId>) -> Result<()> {
        let number = id.filter(|_| key.is_none()).map_or_else(MessageId::ascending, JobId::message);
        let start = Start::new(letter, key.map(CallKey::given), number, None);
        let mut start = start.map_err(|error| self.at(self.all.len(), error))?;
        self.all.first().inspect(|first| start.take_trace_of(first));
        self.all.push(start);
        Ok(())
    }

    /// Adds a start or message of a transaction that has committed on another database. `id` is from [`Self::ids`] or a look-up, and
    /// with `has_handle`, the program has got it.
    pub fn add_committed(
        &mut self,
        letter: Letter,
        key: Option<String>,
        id: &JobId,
        has_handle: bool,
    ) -> Result<()> {
        let start = Start::new(letter, key.map(CallKey::given), id.message(), None)?;
        let start = if has_handle { start.with_handle() } else { start };
        self.all.push(start.after_commit());
        self.kind = Kind::Committed;
        Ok(())
    }

    /// Notes that such a transaction has also cancelled these jobs, so that none of its starts for them runs.
    pub fn withdraw(&mut self, jobs: &HashSet<JobId>) {
        // The starts with one key have several ids, and only the first is stored.
        let key_of = |start: &Start| start.key().map(|key| (start.actor().clone(), key.text().to_owned()));
        let keys: HashSet<_> =
            self.all.iter().filter(|it| jobs.contains(it.id())).filter_map(key_of).collect();
        let is_meant =
            |it: &&mut Start| jobs.contains(it.id()) || key_of(it).is_some_and(|key| keys.contains(&key));
        self.all.iter_mut().filter(is_meant).for_each(Start::withdraw);
    }

    /// Lets the ids that this thread makes differ from those of the process from which it was forked, and of that one's other children.
    pub fn renew_ids() {
        let time = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos() as u64;
        fastrand::seed(fastrand::u64(..) ^ time ^ (u64::from(std::process::id()) << 40));
    }

    /// Iterates over the ids that the jobs get, unless their keys are in use. A transaction on another database gives them out.
    pub fn ids(&self) -> impl Iterator<Item = &JobId> {
        self.all.iter().map(Start::id)
    }

    /// Iterates over the statements with which a transaction of PostgreSQL stores them, each with the position that errors give to its
    /// first start.
    pub fn statements(&self) -> impl Iterator<Item = (Option<usize>, NewStarts)> {
        let way = if self.all.len() > 1 { Way::Together } else { Way::Alone };
        let ranges = self.ranges(if self.has_keys() { STATEMENT_WITH_KEYS } else { STATEMENT });
        ranges.into_iter().map(move |range| {
            let position = (self.kind == Kind::List).then_some(range.start);
            (position, for_function(&Vec::from_iter(&self.all[range]), way))
        })
    }

    /// Returns the ids that a transaction on another database gives out: for a key that is in use, that of its job.
    pub(crate) async fn look_up(&self, client: &StoreClient) -> Result<Vec<JobId>> {
        let wake = &|to, wakeup| client.wake(to, wakeup);
        let writer = StartWriter::new(client.link(), wake, None);
        let keys = client.through_outage(Some(Duration::ZERO), |_| self.check_keys(&writer)).await?;
        let mut ids = Vec::from_iter(self.ids().cloned());
        for (position, job) in keys {
            job.into_iter().for_each(|job| ids[position] = job);
        }
        Ok(ids)
    }

    /// Stores those that no earlier run of the running job has, and returns the ids of all jobs.
    pub(crate) async fn store(&self, client: &StoreClient) -> Result<Vec<JobId>> {
        let Some(scope) = RequestScope::current().filter(|_| self.kind == Kind::List) else {
            return self.store_all(client).await;
        };
        let recalls = self.all.iter().map(|start| scope.recall(&start.asked())).collect();
        let (recordings, known) = Recordings::of(recalls).await?;
        let stored = if known.iter().all(Option::is_none) {
            self.store_all(client).await
        } else {
            let new = self.all.iter().zip(&known).filter(|(_, id)| id.is_none());
            Self { all: new.map(|(start, _)| start.clone()).collect(), kind: self.kind }
                .store_all(client)
                .await
        };
        recordings.record(|position| Ok(stored.as_ref().map_err(Error::clone)?[position].to_string().into()));
        let mut stored = stored?.into_iter();
        let id = |known: Option<_>| {
            known.map(|id: Bytes| String::from_utf8_lossy(&id).parse()).or_else(|| stored.next().map(Ok))
        };
        known.into_iter().filter_map(id).collect()
    }

    async fn store_all(&self, client: &StoreClient) -> Result<Vec<JobId>> {
        let wake = &|to, wakeup| client.wake(to, wakeup);
        let writer = &StartWriter::new(client.link(), wake, None);
        let is_committed = self.kind == Kind::Committed;
        // A message may be handled and gone before its repetition comes.
        let timeout = is_committed.then_some(Duration::ZERO);
        let mut keys = HashMap::new();
        if self.has_keys() && !is_committed {
            host::note_stored_key();
            keys = client.through_outage(None, |_| self.check_keys(writer)).await?;
        }
        let store_keyed = |position: &usize| {
            let was = if keys.contains_key(position) { KeyWas::Used } else { KeyWas::Unknown };
            let start = &self.all[*position];
            client.through_outage(timeout, move |_| writer.store(start, time_for_key(), was))
        };
        let (mut ids, mut refusal) = (Vec::from_iter(self.ids().cloned()), None);
        for mut left in self.ranges(Size { starts: client.link().starts_at_once(), bytes: COMMIT_BYTES }) {
            while !left.is_empty() {
                let end = left.start + self.independent(&self.all[left.clone()]);
                let (keyed, plain): (Vec<_>, Vec<_>) =
                    (left.start..end).partition(|position| self.all[*position].key().is_some());
                let plain = Vec::from_iter(plain.into_iter().map(|position| &self.all[position]));
                client.through_outage(timeout, |_| writer.store_together(&plain)).await?;
                for some in keyed.chunks(KEYS_AT_ONCE) {
                    let stored = join_all(Vec::from_iter(some.iter().map(store_keyed))).await;
                    for (position, job) in some.iter().zip(stored) {
                        match job {
                            Ok(job) => job.into_iter().for_each(|job| ids[*position] = job),
                            Err(error) if is_committed && error.kind() != ErrorKind::StorageUnavailable => {
                                refusal.get_or_insert(error);
                            }
                            Err(error) => return Err(self.at(*position, error)),
                        }
                    }
                }
                left.start = end;
            }
        }
        refusal.map_or(Ok(ids), Err)
    }

    fn has_keys(&self) -> bool {
        self.all.iter().any(|start| start.key().is_some())
    }

    /// Divides them into ranges of at most this size.
    fn ranges(&self, most: Size) -> Vec<Range<usize>> {
        let (mut ranges, mut first, mut bytes) = (Vec::new(), 0, 0);
        for (end, start) in (1..).zip(&self.all) {
            bytes += start.body().arguments.len();
            if end - first >= most.starts || bytes >= most.bytes || end == self.all.len() {
                ranges.push(first..end);
                (first, bytes) = (end, 0);
            }
        }
        ranges
    }

    /// Returns the number of leading starts that may be sent at once, because none with a key shares its line with another. Those of
    /// a transaction were made one by one, so none of them passes another for its key.
    fn independent(&self, starts: &[Start]) -> usize {
        let has_key = |start: &Start| start.key().is_some();
        if !starts.iter().any(has_key) {
            return starts.len();
        }
        let mut lines = HashMap::new();
        let must_wait = |start: &Start| {
            lines.insert(start.actor().clone(), has_key(start)).is_some_and(|had| had || has_key(start))
                || self.kind == Kind::Committed && has_key(start) != has_key(&starts[0])
        };
        starts.iter().position(must_wait).unwrap_or(starts.len())
    }

    /// Returns the positions of the starts whose keys are in use, each with the first job if that has a handle.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for a key that the store or an earlier start has with other arguments.
    async fn check_keys(&self, writer: &StartWriter<'_>) -> Result<HashMap<usize, Option<JobId>>> {
        let mut keyed = Vec::new();
        for (position, start) in self.all.iter().enumerate() {
            if let Some(key) = start.key() {
                keyed.push((position, start, writer.keyed(start, key, time_for_key()).await?));
            }
        }
        let (mut used, mut earlier) = (HashMap::new(), HashMap::new());
        let read = |index: usize| writer.first(keyed[index].1, &keyed[index].2);
        // Twice as many, so that the store answers some while the others are checked.
        let (mut found, mut left) =
            (stream::iter(0..keyed.len()).map(read).buffered(2 * KEYS_AT_ONCE), keyed.iter());
        while let Some((first, (position, start, keyed))) = found.next().await.zip(left.next()) {
            let before = earlier.insert((start.actor(), keyed.attempt().name()), keyed.digests());
            let checked = before.map_or(Ok(()), |before| keyed.check_repeats(before));
            match checked.and(first) {
                Ok(first) => used.extend(first.map(|(job, _)| (*position, job))),
                Err(error) if error.kind() == ErrorKind::InvalidArgument => {
                    return Err(self.at(*position, error));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(used)
    }

    /// Adds the position to the error about a start of a list.
    fn at(&self, position: usize, error: Error) -> Error {
        if self.kind != Kind::List {
            return error;
        }
        Error::new(error.kind(), format!("starts[{position}]: {}", error.message()))
            .with_delivered(error.delivered())
    }
}

fn time_for_key() -> Duration {
    TransportConfig::default().default_timeout
}
