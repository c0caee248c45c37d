//! What the remote turn of a job requires of its row, and does to it and to others.

use bytes::Bytes;
use prost::Message;
use quark_core::Result;

use crate::persist::rows::Rows;
use crate::rules::jobs::{JobId, JobProgress};
use crate::rules::workflows::{Entry, EntryKind, JournalRows, StepPath};
use crate::storage::commit::{Condition, RowChange};
use crate::storage::jobs::{JobChange, JobCondition};
use crate::storage::queues::StoredKey;
use crate::storage::{from_millis, to_millis};

#[derive(Clone, PartialEq, Message)]
pub(super) struct WireJob {
    /// The id of its message, and its claim.
    #[prost(string, tag = "1")]
    id: String,
    #[prost(uint64, tag = "2")]
    version: u64,
    /// The turn is not stored if the job is dismissed.
    #[prost(bool, tag = "4")]
    may_be_dismissed: bool,
    #[prost(message, repeated, tag = "5")]
    changes: Vec<WireChange>,
    /// That of its start, which its end releases.
    #[prost(message, repeated, tag = "6")]
    keys: Vec<WireKey>,
}

/// Without an entry or a progress, it forgets the job.
#[derive(Clone, PartialEq, Message)]
struct WireChange {
    #[prost(string, tag = "1")]
    job: String,
    #[prost(message, optional, tag = "2")]
    entry: Option<Entry>,
    /// The entry is for another job.
    #[prost(bool, tag = "3")]
    is_news: bool,
    #[prost(message, optional, tag = "4")]
    progress: Option<JobProgress>,
    #[prost(uint64, tag = "5")]
    version: u64,
    #[prost(bytes = "bytes", optional, tag = "6")]
    result: Option<Bytes>,
}

#[derive(Clone, PartialEq, Message)]
struct WireKey {
    #[prost(string, tag = "1")]
    name: String,
    /// In Unix milliseconds.
    #[prost(int64, tag = "2")]
    until: i64,
    #[prost(bytes = "bytes", tag = "3")]
    body: Bytes,
}

impl WireJob {
    /// Returns `None` for the turn of another method.
    pub(super) fn of(rows: &Rows) -> Option<Self> {
        let (id, version) = rows.conditions().iter().find_map(|condition| match condition {
            Condition::Job(JobCondition::Version(id, version)) => Some((id.to_string(), *version)),
            _ => None,
        })?;
        let may_be_dismissed =
            rows.conditions().iter().any(|it| matches!(it, Condition::Job(JobCondition::NoEntry(..))));
        let changes =
            rows.changes().iter().filter_map(RowChange::as_job).filter_map(WireChange::of).collect();
        let keys = rows.changes().iter().filter_map(|change| match change {
            RowChange::Key(key) => Some(WireKey {
                name: key.name.to_string(),
                until: to_millis(key.until),
                body: key.body.clone(),
            }),
            _ => None,
        });
        Some(Self { id, version, may_be_dismissed, changes, keys: keys.collect() })
    }

    pub(super) fn into_rows(self) -> Result<Rows> {
        let (id, mut rows) = (self.id.parse()?, Rows::default());
        rows.require(Condition::Job(JobCondition::Version(id, self.version)));
        if self.may_be_dismissed {
            rows.require(Condition::Job(JobCondition::NoEntry(
                id,
                EntryKind::Dismissed.key(&StepPath::default()),
                0,
            )));
        }
        for change in self.changes {
            rows.push(change.into_change()?);
        }
        let key =
            |WireKey { name, until, body }| StoredKey { name: name.into(), until: from_millis(until), body };
        rows.extend(self.keys.into_iter().map(key).map(RowChange::Key));
        Ok(rows)
    }
}

impl WireChange {
    /// Returns `None` for a change that no turn has.
    fn of((job, change): (&JobId, &JobChange)) -> Option<Self> {
        let forget = Self { job: job.to_string(), ..Self::default() };
        Some(match change {
            JobChange::Add { entry, .. } | JobChange::Tell { entry, .. } => {
                let is_news = matches!(change, JobChange::Tell { .. });
                Self { entry: Some(Entry::of_stored(entry.clone()).ok()?), is_news, ..forget }
            }
            JobChange::Update { state, result } => Self {
                progress: Some(JobProgress::of(state)),
                version: state.version,
                result: result.clone(),
                ..forget
            },
            JobChange::Forget => forget,
            _ => return None,
        })
    }

    fn into_change(self) -> Result<RowChange> {
        let job = &self.job.parse()?;
        Ok(match (self.entry, self.progress) {
            (Some(entry), _) if self.is_news => JournalRows::of(job).news(&entry),
            (Some(entry), _) => JournalRows::of(job).added(&entry),
            (_, Some(progress)) => RowChange::job(
                job,
                JobChange::Update { state: progress.state(self.version), result: self.result },
            ),
            (None, None) => RowChange::job(job, JobChange::Forget),
        })
    }
}
