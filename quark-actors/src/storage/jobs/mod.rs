//! The rows of jobs and of their entries, and the reads of them. They are written by [commits](super::commit).
//!
//! 1. A job is one [row](JobRow) from its start until it is forgotten. Like a queue, it does not depend on its actor's record.
//! 2. Its [state](JobState) is replaced as a whole, by a commit that names its version. The store keeps the rest of the row.
//! 3. A job that has not ended and is not delayed is in its actor's *order*. It joins at the end. The one that has been there longest
//!    is *first*, and stays so until it leaves.
//! 4. An [entry](StoredEntry) is added unless the job has one with its key and at least its number. So it may be sent twice.
//! 5. Each entry that others add counts as *news*. A job that has ended takes only the outcomes of its children.
//! 6. Nobody writes when a job is [due](JobRow::due): that follows from its row. So a job with news that it has not read is due, in
//!    whatever order the news and its suspension have come.
//! 7. Any actor's commit may start, tell, wake and retry a job. In a store of several shards that may take effect later, but once, and in
//!    order with all else that the commit's actor sends to the job's.
//! 8. A task that nobody runs is in the index of [workers](JobQuery::Ready), and not in that of [scanners](JobQuery::Due). So a backlog
//!    costs nothing while it waits.
//! 9. A task whose start names a queue or a fairness key is [routed](JobStart::is_routed). Such tasks have an index of their own, so no
//!    read passes over the backlog of another queue or key, and all other tasks cost no more.
//! 10. A task with an expiry is in a [further index](JobStore::expiring_jobs) while it [may expire](JobRow::may_expire), whatever its stage
//!     and its queue.

mod change;
mod entry;
mod expiry;
mod fairness;
mod id;
mod query;
mod ready;
mod routed;
mod row;
mod status;
mod tables;

use std::ops::Range;
use std::time::SystemTime;

use bytes::Bytes;
use quark_core::{BoxFuture, Result};

pub use self::change::{JobChange, JobCondition, NewJob};
pub use self::entry::{EntryKey, StoredEntry};
pub use self::expiry::{ExpiringJob, Expiry};
pub use self::fairness::KeyCursor;
pub(crate) use self::fairness::{JobsByKey, Turn};
pub use self::id::JobId;
pub(super) use self::query::end_of_prefix;
pub use self::query::{JobClass, JobCount, JobCursor, JobQuery};
pub(crate) use self::ready::order_of_tasks;
pub(super) use self::ready::ready_tasks;
pub use self::ready::{Demand, KeyCount, Occasion, ReadyCount, ReadyQuery};
pub(super) use self::routed::{Due, Lane, RoutedIndex};
pub use self::row::{FoundTask, JobRow, JobStart, JobState, Stage, WholeJob};
pub use self::status::JobStatus;
pub(super) use self::tables::{Effect, JobTables};
use super::ActorKey;
use super::queues::{MessageId, Queue};

/// In milliseconds.
pub(crate) const MINUTE: i64 = 60_000;

/// The beginning of each minute in Unix milliseconds, and a number of jobs. A minute may come several times.
pub type MinuteCounts = Vec<(i64, u64)>;

/// The part of a store that keeps jobs.
pub trait JobStore: Send + Sync {
    /// Returns a job of an actor as of one moment; without an id, the first of its order.
    fn load_job(
        &self,
        actor: ActorKey,
        id: Option<MessageId>,
    ) -> BoxFuture<'static, Result<Option<WholeJob>>>;

    /// Returns up to `most` rows in the order of the query, and reads no others. `after` is that of the last row of the page before. A page
    /// that has fewer marks the end.
    fn find_jobs(
        &self,
        query: JobQuery,
        after: Option<JobCursor>,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<JobRow>>>;

    /// Answers [`JobQuery::Ready`] as [`find_jobs`](Self::find_jobs) does. A store may return small tasks whole, which spares their
    /// worker a read of each.
    fn find_tasks(&self, query: ReadyQuery) -> BoxFuture<'static, Result<Vec<FoundTask>>> {
        let rows = self.find_jobs(JobQuery::Ready(query), None, usize::MAX);
        Box::pin(async move { Ok(rows.await?.into_iter().map(FoundTask::Listed).collect()) })
    }

    /// Returns true if the last such read has passed over many rows that are gone. Few large reads then cost less than many small ones.
    fn has_dear_reads(&self) -> bool {
        false
    }

    /// Returns up to `most` entries of a job in the order in which they were added, each with a position from which `after` goes on.
    /// Positions begin above 0. A page may be short: only an empty one marks the end.
    fn read_entries(
        &self,
        job: JobId,
        after: u64,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<(u64, StoredEntry)>>>;

    /// Returns the numbers of jobs that are not 0, in any order. Without `with_ended`, those of the statuses after a job's end may be
    /// missing.
    fn count_jobs(&self, with_ended: bool) -> BoxFuture<'static, Result<Vec<JobCount>>>;

    /// Counts the tasks that [wait for a worker](JobRow::waits_for_worker), and are due by `now`. A name and queue may have several
    /// counts.
    fn count_ready(&self, now: SystemTime) -> BoxFuture<'static, Result<Vec<ReadyCount>>>;

    /// Returns up to `most` of the jobs in these partitions that expire by `until`, the earliest first. The page may be short, but it has
    /// the earliest of all.
    fn expiring_jobs(
        &self,
        partitions: Vec<u16>,
        until: SystemTime,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<ExpiringJob>>>;

    /// Counts those of the same tasks that have a fairness key. Returns the `most` highest counts. Only operators ask for them, so a
    /// store that no operator sees may have none.
    fn count_keys(&self, _now: SystemTime, _most: usize) -> BoxFuture<'static, Result<Vec<KeyCount>>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    /// Counts the jobs with a status whose [times](JobRow::since) are within these Unix milliseconds. Returns `None` if the store could
    /// do no better than to [list](JobQuery::Newest) them.
    fn count_by_minute(
        &self,
        _status: JobStatus,
        _times: Range<i64>,
    ) -> BoxFuture<'static, Result<Option<MinuteCounts>>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// Returns how far the store is with the update to its format. It changes nothing.
    fn conversion(&self) -> BoxFuture<'static, Result<Conversion>> {
        Box::pin(std::future::ready(Ok(Conversion::Done)))
    }

    /// Shuts out the programs of earlier formats, and changes the layout. From then on, this handle may convert the rows.
    fn fence(&self) -> BoxFuture<'static, Result<()>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Replaces bodies during that conversion. They never change otherwise.
    fn replace_bodies(&self, _bodies: Vec<NewBody>) -> BoxFuture<'static, Result<()>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Records that the rows of the cluster are converted.
    fn end_conversion(&self) -> BoxFuture<'static, Result<()>> {
        Box::pin(std::future::ready(Ok(())))
    }
}

/// How far a store is with the update from an earlier format. Until it is done, all operations fail, except on the handle that has
/// [fenced](JobStore::fence) it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Conversion {
    /// It has the earlier format.
    NotBegun,
    /// It has the new layout, and the rows of the cluster are yet to be converted.
    Begun,
    /// That includes a store which does not exist yet.
    #[default]
    Done,
}

/// The converted body of a job or a message.
#[derive(Clone, Debug)]
pub struct NewBody {
    /// The receiver.
    pub actor: ActorKey,
    /// The queue of a message; `None` for a job.
    pub queue: Option<Queue>,
    /// The id of the job or the message.
    pub id: MessageId,
    /// Opaque to the store.
    pub body: Bytes,
}
