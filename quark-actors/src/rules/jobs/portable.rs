//! A job with its entries, outside of a store: in an export, or in a migration. Exports keep it, so its
//! form is frozen.

use std::time::SystemTime;

use bytes::Bytes;
use prost::Message;

use super::progress::{JobProgress, new_version};
use super::stored::StoredJob;
use crate::persist::rows::Rows;
use crate::rules::workflows::{Entries, Entry, EntryKind, JournalRows};
use crate::storage::commit::RowChange;
use crate::storage::jobs::{JobChange, JobId, JobStatus, StoredEntry};
use crate::storage::queues::Queue;
use crate::storage::{from_millis, to_millis};
use crate::values::letter::Body;
use crate::values::start::Way;

/// The most entries in one commit, and the size after which it takes no further one.
const PART: (usize, usize) = (1_000, 2 << 20);
/// The version of a job that lacks entries. No other has it.
const INCOMPLETE: u64 = 1;

/// Times are Unix milliseconds.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PortableJob {
    #[prost(string, tag = "1")]
    sender: String,
    #[prost(int64, tag = "2")]
    sent: i64,
    #[prost(message, required, tag = "3")]
    body: Body,
    #[prost(message, required, tag = "4")]
    progress: JobProgress,
    #[prost(bytes = "bytes", tag = "5")]
    result: Bytes,
    #[prost(message, repeated, tag = "6")]
    entries: Vec<TimedEntry>,
}

#[derive(Clone, PartialEq, Message)]
struct TimedEntry {
    #[prost(int64, tag = "1")]
    sent: i64,
    #[prost(message, required, tag = "2")]
    entry: Entry,
}

impl PortableJob {
    pub(crate) fn new(job: &StoredJob, entries: Vec<(SystemTime, Entry)>) -> Self {
        let start = &job.row().start;
        Self {
            sender: start.sender.name().to_owned(),
            sent: to_millis(start.sent),
            body: job.body().clone(),
            progress: job.progress().clone(),
            result: job.result().clone(),
            entries: entries
                .into_iter()
                .map(|(sent, entry)| TimedEntry { sent: to_millis(sent), entry })
                .collect(),
        }
    }

    /// Frees a job with steps of its claim, its pause, its failures and its end.
    pub(crate) fn make_due(&mut self) {
        let mut history = self.progress.history.clone();
        history.forget_troubles();
        history.interruption = None;
        (history.claim, history.has_steps, history.keys_until) = (None, true, None);
        let due = self.progress.due(JobStatus::Waiting, &history);
        self.progress = JobProgress { is_paused: false, ended: None, error: None, kept_until: None, ..due };
    }

    /// Lets the job's timeout count from its next run.
    pub(crate) fn restart_timeout(&mut self) {
        self.progress.history.began = None;
    }

    pub(crate) fn progress(&self) -> &JobProgress {
        &self.progress
    }

    pub(crate) fn body_mut(&mut self) -> &mut Body {
        &mut self.body
    }

    pub(crate) fn has_method(&self) -> bool {
        !self.body.method.is_empty()
    }

    /// Returns the changes that give up its places in limits, unless it still has them with these later entries.
    pub(crate) fn places_lost(&self, id: &JobId, later: &Entries) -> Vec<RowChange> {
        let mut own = Entries::default();
        self.entries.iter().for_each(|timed| own.add(timed.entry.clone()));
        let is_lost = |asked: &&Entry| {
            later.place_of(&asked.path()).is_none_or(|(now, _)| now.number() != asked.number())
        };
        let lost = own.places().map(|(asked, _)| asked).filter(is_lost);
        lost.map(|asked| JournalRows::of(id).freed(asked, false, None).1).collect()
    }

    pub(crate) fn has_asked_limit(&self) -> bool {
        self.entries.iter().any(|timed| timed.entry.kind() == EntryKind::Asked)
    }

    /// Returns the commits that store it. The first requires that it is absent. Until the last, it lacks entries and does not run.
    pub(crate) fn commits(&self, id: &JobId) -> Vec<Rows> {
        let job = StoredJob::new(
            id.clone(),
            Queue::named(&*self.sender),
            from_millis(self.sent),
            self.body.clone(),
        );
        let whole = job.with(self.restored(), new_version(), self.result.clone());
        let key = whole.key().map(|key| RowChange::Key(key.held()));
        let (mut parts, mut last) = (self.parts(id), vec![whole.written()]);
        last.extend(key);
        last.extend((whole.expiry() != job.expiry()).then(|| whole.expiry_indexed()));
        if parts.len() == 1 {
            let start = job.added(Way::InLine);
            return vec![Rows::new(vec![job.is_absent()], [vec![start], parts.remove(0), last].concat())];
        }
        let progress = JobProgress { is_incomplete: true, was_claimed: true, ..JobProgress::default() };
        let incomplete = job.with(progress, INCOMPLETE, Bytes::new());
        let first = Rows::new(vec![job.is_absent()], vec![job.added(Way::Incomplete), incomplete.written()]);
        [first]
            .into_iter()
            .chain(parts.into_iter().chain([last]).map(|changes| incomplete.rows(changes)))
            .collect()
    }

    /// Returns the progress in a new row. A job that waits looks again, because it may have missed what it waits for.
    fn restored(&self) -> JobProgress {
        // A run that has ended in a wait has given up all slots that it has seen, so those that are granted are unused.
        let has_waited = self.progress.status() == JobStatus::Waiting && self.progress.read_up_to.is_some();
        let progress = JobProgress {
            news_read: 0,
            gathering: None,
            read_up_to: has_waited.then_some(0),
            ..self.progress.clone()
        };
        if progress.status().has_ended() || progress.is_delayed {
            return progress;
        }
        let has_verdict = self.entries.iter().any(|timed| timed.entry.kind() == EntryKind::Verdict);
        let retry_at = progress.retry_at.filter(|_| !has_verdict && progress.status() == JobStatus::Waiting);
        JobProgress { retry_at, wakes: retry_at.or(Some(0)), ..progress }
    }

    /// Returns the changes that add the entries, in one part or more. What others have told the job is news again, because a first run
    /// reads no entries without news, and a paused job is due only for a verdict that is news.
    fn parts(&self, id: &JobId) -> Vec<Vec<RowChange>> {
        let (mut parts, mut part, mut bytes) = (Vec::new(), Vec::new(), 0);
        for TimedEntry { sent, entry } in &self.entries {
            if part.len() == PART.0 || bytes > PART.1 {
                parts.push(std::mem::take(&mut part));
                bytes = 0;
            }
            bytes += entry.encoded_len();
            let stored = StoredEntry { sent: from_millis(*sent), ..entry.stored() };
            let change = match entry.kind().is_news() {
                true => JobChange::Tell { entry: stored, retries: None },
                false => JobChange::Add { entry: stored, news_read: 0 },
            };
            part.push(RowChange::job(id, change));
        }
        parts.push(part);
        parts
    }
}
