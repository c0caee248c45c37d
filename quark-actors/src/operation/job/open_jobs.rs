//! The jobs of one actor that have not ended, and what a further one and the passing of time do to them. No I/O or clocks.
//!
//! 1. **Delayed jobs join the order by their times**, and then as they have come.
//! 2. **`skip` and `replace` lead to a job of the same method** that has no verdict. `replace` takes only one that was never claimed, is
//!    neither a child nor an undo, and has the same encoding. It renews its version, so that no claim gets the old arguments.
//! 3. **A start that has found no such job requires that none has come since.**
//! 4. **A start whose id is known already leaves a row that leads to the job which runs.**
//! 5. **An *arrival* is a delayed row that is due at once.** A transaction has added it, and could not look at the others. Its terms are
//!    applied as of the time of its start.

use std::time::{Duration, SystemTime};

use bytes::Bytes;

use super::progress::{JobProgress, new_version};
use super::stored::StoredJob;
use crate::rows::Rows;
use crate::storage::commit::{Condition, RowChange};
use crate::storage::jobs::{EntryKey, JobChange, JobCondition, JobId, JobRow, JobStatus};
use crate::storage::{NEVER, from_millis, to_millis};
use crate::terms::IfExists;
use crate::typed_calls::JSON;

/// Replacements put a job off by at most this many delays.
const MAX_DELAYS: u32 = 10;
/// How long a row leads to the job that runs in its place.
const LEADS_FOR: Duration = Duration::from_secs(72 * 3600);

/// A caller without the class names no encoding.
fn or_json(encoding: &str) -> &str {
    if encoding.is_empty() { JSON } else { encoding }
}

pub(crate) struct OpenJobs {
    /// By their numbers, as the changes so far leave them.
    jobs: Vec<StoredJob>,
    last_number: u64,
    now: SystemTime,
    rows: Rows,
    /// Those whose versions the rows require.
    changed: Vec<JobId>,
}

impl OpenJobs {
    pub(crate) fn new(mut rows: Vec<JobRow>, now: SystemTime) -> Self {
        rows.sort_by_key(|row| row.number);
        let last_number = rows.last().map_or(0, |row| row.number);
        let jobs = rows.into_iter().filter(|row| row.verdict.is_none()).map(StoredJob::listed);
        let jobs = jobs.filter(|job| !job.is_incomplete()).collect();
        Self { jobs, last_number, now, rows: Rows::default(), changed: Vec::new() }
    }

    pub(crate) fn is_arrival(row: &JobRow) -> bool {
        row.state.is_delayed && row.state.wakes == Some(SystemTime::UNIX_EPOCH)
    }

    /// Returns the time at which the next delayed job is due.
    pub(crate) fn next_due(&self) -> Option<SystemTime> {
        self.delayed().filter_map(|row| row.state.wakes).min()
    }

    /// Returns the delayed job that is to be dealt with next, if one is due.
    pub(crate) fn first_due(&self) -> Option<&JobRow> {
        let due = self.delayed().filter(|row| row.state.wakes.is_some_and(|wakes| wakes <= self.now));
        due.min_by_key(|row| row.state.wakes.max(Some(row.start.sent)))
    }

    /// Lets a delayed job join the order. It keeps its time, by which workers take it first.
    pub(crate) fn join(&mut self, id: &JobId) {
        self.change(id, |progress| progress.is_delayed = false);
    }

    /// Applies the terms of an arrival, which is given with its arguments.
    pub(crate) fn admit(&mut self, arrival: &StoredJob) {
        let time = (arrival.row().start.sent + arrival.body().delay()).min(*NEVER);
        if let Some(other) = self.meet(arrival) {
            let leading = self.leading_to(&other);
            self.rows.extend(arrival.key().map(|key| RowChange::Key(key.released(self.now))));
            self.change(arrival.id(), |progress| *progress = leading);
        } else {
            // The clock of its transaction may be a little ahead.
            let time = if arrival.body().delay().is_zero() { time.min(self.now) } else { time };
            self.change(arrival.id(), |progress| progress.wakes = Some(to_millis(time)));
        }
    }

    /// Adds a job that has no row, unless its terms lead to another. Returns the job that runs. `is_known` if somebody has its id already.
    pub(crate) fn add(&mut self, job: &StoredJob, is_known: bool) -> JobId {
        let Some(other) = self.meet(job) else {
            self.rows.extend(job.started());
            return job.id().clone();
        };
        if is_known {
            self.rows.push(RowChange::job(job.id(), JobChange::Start(job.new_job())));
            self.rows.push(job.with(self.leading_to(&other), new_version(), Bytes::new()).written());
        }
        other
    }

    pub(crate) fn into_rows(self) -> Rows {
        self.rows
    }

    fn delayed(&self) -> impl Iterator<Item = &JobRow> {
        self.jobs.iter().map(StoredJob::row).filter(|row| row.state.is_delayed)
    }

    /// Carries out the `if_exists` of a job. Returns the one that runs in its place.
    fn meet(&mut self, job: &StoredJob) -> Option<JobId> {
        let rows = self.jobs.iter().map(StoredJob::row);
        let mut alike = rows.filter(|row| row.start.method == job.method() && !Self::is_arrival(row));
        let other = match job.body().if_exists() {
            IfExists::Queue => return None,
            // Only its own row tells whether an undo has succeeded.
            _ if job.row().start.sender.has_undos() => return None,
            IfExists::Skip => alike.next_back(),
            IfExists::Replace => alike.rfind(|JobRow { state, start, .. }| {
                let is_owed = !start.parent.is_empty() || start.sender.has_undos();
                !state.was_claimed && !is_owed && or_json(&start.encoding) == or_json(&job.body().encoding)
            }),
        };
        let Some(other) = other.cloned().map(StoredJob::listed) else {
            self.rows.require(Condition::Job(JobCondition::NoneAfter(self.last_number)));
            return None;
        };
        let id = other.id().clone();
        if job.body().if_exists() == IfExists::Replace {
            let (sent, delay) = (job.row().start.sent, job.body().delay());
            let since = other.progress().rescheduled.map_or(other.row().start.sent, from_millis);
            // A job that is due after the bound was not put off by such delays. It is being rescheduled, and must not run early.
            let is_rescheduled = other.row().state.wakes > Some(since + MAX_DELAYS * delay);
            let since = if is_rescheduled { sent } else { since };
            let time = (sent + delay).min(since + MAX_DELAYS * delay).min(*NEVER);
            let is_later = time > self.now;
            self.rows.require(Condition::Job(JobCondition::NoEntry(id.message(), EntryKey::VERDICT, 0)));
            self.rows.push(RowChange::job(&id, JobChange::Replace(job.body().arguments.clone())));
            self.change(&id, |progress| {
                if is_rescheduled {
                    progress.rescheduled = Some(to_millis(sent));
                }
                if is_later || progress.is_delayed {
                    (progress.is_delayed, progress.wakes) = (true, Some(to_millis(time)));
                }
            });
        }
        Some(id)
    }

    fn leading_to(&self, other: &JobId) -> JobProgress {
        let until = Some(to_millis(self.now + LEADS_FOR));
        JobProgress {
            status: JobStatus::Cancelled as i32,
            replaced_by: other.to_string(),
            ended: Some(to_millis(self.now)),
            wakes: until,
            kept_until: until,
            ..JobProgress::default()
        }
    }

    fn change(&mut self, id: &JobId, change: impl FnOnce(&mut JobProgress)) {
        let Some(place) = self.jobs.iter().position(|job| job.id() == id) else { return };
        if !self.changed.contains(id) {
            self.changed.push(id.clone());
            self.rows.append(self.jobs[place].rows(Vec::new()));
        }
        let mut progress = self.jobs[place].progress().clone();
        change(&mut progress);
        self.jobs[place] = self.jobs[place].with(progress, new_version(), Bytes::new());
        self.rows.push(self.jobs[place].written());
        if self.jobs[place].status().has_ended() {
            self.jobs.remove(place);
        }
    }
}
