//! The jobs of one actor, or of one task and id, and what a [command](Command) or the passing of time does to them. No I/O or clocks.
//!
//! 1. **Whoever cannot read the line only adds an *arrival*.** Arrivals are admitted in the order of their rows, before any command.
//! 2. **Delayed jobs join the order by their times**, and then as they have come.
//! 3. **`skip` and `replace` lead to an open job of the same method** that has no verdict, and is neither a child nor an undo. `replace`
//!    takes only one that was never claimed and has the same encoding. It renews its version, so that no claim gets the old arguments.
//! 4. **`replace` postpones by at most ten times the longest delay** since its count began.
//! 5. **A start that has found no such job requires that none has come since.**
//! 6. **A start whose id somebody knows leaves an *alias***: a row without arguments that leads to the job which runs.
//! 7. **No start leads to a job that has expired.** It cancels that. `replace` gives a job its own expiry and context.
//! 8. **A plain start does not read a line with many delayed jobs.** It adds an arrival, or a delayed job that earlier arrivals do not meet.
//! 9. **A job that starts its own task and id has a *successor***, whose row names it. Such a start replaces only a successor, and
//!    its `skip` does not lead to that job. Another caller's start that leads to a successor makes that an ordinary job.
//! 10. **The successor of a job that is cancelled is cancelled too**: as it comes, or else by the end of that job. The start
//!     of a successor requires that its predecessor has got no verdict since it was read, so that none passes between the two.
//! 11. **One read of a line serves many commits**, as long as each is stored. All of them decide as of the time of that read.
//! 12. **A start leads to the last job that fits**, so it reads each stage from its end, and only as far as such a job.
//! 13. **A start that its own transaction has cancelled is an arrival**, whose admission cancels the job that it comes to.

mod members;

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use foldhash::HashSet;
use quark_core::Error;

use self::members::Members;
use super::command::{Command, Skipped};
use super::progress::{JobProgress, new_version};
use super::stored::{Phase, StoredJob};
use super::verdicts;
use crate::persist::rows::Rows;
use crate::storage::commit::{Condition, RowChange};
use crate::storage::jobs::{EntryKey, JobChange, JobCondition, JobId, JobRow, JobStart, JobStatus};
use crate::storage::queues::{MessageId, Queue};
use crate::storage::{NEVER, from_millis, to_millis};
use crate::values::letter::Body;
use crate::values::start::Way;
use crate::values::start_options::IfExists;
use crate::values::typed_calls::JSON;

/// Replacements put a job off by at most this many delays.
const MAX_DELAYS: u32 = 10;
/// An alias is kept for at least this long if its id stands for a key, or if `keep_jobs` is not known.
const ALIAS_LIFETIME: Duration = Duration::from_secs(72 * 3600);
/// The most jobs that one commit admits or lets join, and the size of arguments after which it takes no further one.
const AT_ONCE: (usize, usize) = (100, 1 << 20);

/// A caller without the class names no encoding.
fn or_json(encoding: &str) -> &str {
    if encoding.is_empty() { JSON } else { encoding }
}

fn alias_of(other: &JobId, now: SystemTime, lifetime: Duration) -> JobProgress {
    JobProgress {
        status: JobStatus::Cancelled as i32,
        replaced_by: other.to_string(),
        ended: Some(to_millis(now)),
        wakes: Some(to_millis(now + lifetime)),
        ..JobProgress::default()
    }
}

/// Returns the changes that let an id without a row lead to a job, which may be of another line. `start` is a start of its method.
pub(super) fn alias_rows(id: &JobId, start: &Body, job: &JobId, now: SystemTime) -> Vec<RowChange> {
    let mut body = Body { method: start.method.clone(), encoding: start.encoding.clone(), ..Body::default() };
    if start.is_task() {
        body.terms.get_or_insert_default().is_task = true;
    }
    aliased(&StoredJob::new(id.clone(), Queue::OUTSIDE, now, body), job, now).into()
}

/// Returns the changes that add a new job as an alias of another.
fn aliased(new: &StoredJob, job: &JobId, now: SystemTime) -> [RowChange; 2] {
    let ended = new.with(alias_of(job, now, ALIAS_LIFETIME), new_version(), Bytes::new());
    [new.added(Way::InLine), ended.written()]
}

/// Returns true if a start with `skip` or `replace` may lead to this admitted job.
fn may_lead(job: &StoredJob, other: &StoredJob) -> bool {
    let JobRow { state, start, .. } = other.row();
    let fits = match job.body().if_exists() {
        IfExists::Replace => {
            !state.was_claimed
                && or_json(&start.encoding) == or_json(&job.body().encoding)
                && (other.is_successor() || job.predecessor().is_none())
        }
        _ => job.predecessor().as_ref() != Some(other.id()),
    };
    fits && other.method() == job.method() && !other.is_owed() && !other.has_passed(job)
}

pub(crate) struct Line {
    /// By their numbers, as the changes so far leave them. They lack their arguments.
    jobs: Members,
    last_number: u64,
    now: SystemTime,
    rows: Rows,
    /// Those whose versions the rows require.
    changed: HashSet<MessageId>,
    /// The size of the arguments that were admitted.
    bytes: usize,
    /// The first job that has joined the order.
    joined: Option<JobStart>,
    /// Those that were read.
    predecessors: Vec<Predecessor>,
}

struct Predecessor {
    id: JobId,
    first_of_loop: MessageId,
    is_cancelled: bool,
}

impl Line {
    /// Takes the rows at the stages that the commands [need](Command::stages).
    pub(crate) fn new(mut rows: Vec<JobRow>, now: SystemTime) -> Self {
        rows.sort_by_key(|row| row.number);
        let last_number = rows.last().map_or(0, |row| row.number);
        let jobs = rows.into_iter().map(StoredJob::listed).filter(|job| !job.is_incomplete());
        let jobs = Members::new(jobs, now);
        let (rows, changed, predecessors) = Default::default();
        Self { jobs, last_number, now, rows, changed, bytes: 0, joined: None, predecessors }
    }

    /// Returns true for a delayed job that is to join the order after this time. No job that is due later can be [next](Self::next_due).
    pub(crate) fn joins_after(row: &JobRow, now: SystemTime) -> bool {
        let may_join = |job: StoredJob| !job.is_incomplete() && !job.is_held_before_its_code();
        row.due() > Some(now) && row.verdict.is_none() && may_join(StoredJob::listed(row.clone()))
    }

    /// Returns true if a start with `skip` or `replace` would lead to this open job, and so needs none with a lower number.
    pub(crate) fn ends_search(job: &StoredJob, row: &JobRow, now: SystemTime) -> bool {
        let alone = Self::new(vec![row.clone()], now);
        alone.jobs.first_expired().is_none() && alone.jobs.admitted().any(|other| may_lead(job, other))
    }

    /// Leaves out a job that is about to end.
    pub(crate) fn without(mut self, ending: Option<&JobId>) -> Self {
        ending.inspect(|id| self.jobs.remove(id));
        self
    }

    /// Returns the predecessor that it must [know](Self::set_predecessor) before it starts or admits this job.
    pub(crate) fn unread_predecessor(&self, job: &StoredJob) -> Option<JobId> {
        job.predecessor().filter(|id| self.predecessors.iter().all(|known| known.id != *id))
    }

    pub(crate) fn set_predecessor(&mut self, id: JobId, first_of_loop: MessageId, verdict: Option<&Error>) {
        if verdict.is_none() {
            self.require_no_verdict(&id);
        }
        let is_cancelled = verdict.is_some_and(verdicts::ends_loop);
        self.predecessors.push(Predecessor { id, first_of_loop, is_cancelled });
    }

    /// Adds the rows of a command for a job, which is given whole. Returns the job that it has come to: for a start, the one that runs.
    pub(crate) fn apply(&mut self, job: &StoredJob, command: &Command<'_>) -> Result<JobId, Skipped> {
        match command {
            Command::Start { is_known } => return Ok(self.start(job, *is_known)),
            Command::Admit(keep_jobs) => {
                let runs = self.admit(job, *keep_jobs);
                if job.body().is_withdrawn() {
                    self.rows.push(verdicts::cancelled(&runs, verdicts::BY_CALLER));
                    self.jobs.remove(&runs);
                }
                return Ok(runs);
            }
            Command::Change(change) => {
                self.rows.append(change.rows(job, &Vec::from_iter(self.jobs.all().cloned()), self.now)?);
            }
        }
        Ok(job.id().clone())
    }

    /// Lets the delayed jobs join that were due before the next arrival, and returns that. `None` if none is left for this commit.
    pub(crate) fn next_arrival(&mut self) -> Option<JobId> {
        while !self.is_full() {
            let next = self.next_to_take_in()?;
            let id = next.id().clone();
            if Phase::of(next.row()) == Phase::Arrived {
                return Some(id);
            }
            // It keeps its time, by which workers take it first.
            self.change(&id, |progress| progress.is_delayed = false);
        }
        None
    }

    pub(crate) fn arrivals(&self) -> impl Iterator<Item = &JobId> {
        self.jobs.arrivals().map(StoredJob::id)
    }

    /// Returns the first arrival, or the delayed job that joins the order before it.
    pub(crate) fn next_to_take_in(&self) -> Option<&StoredJob> {
        let arrival = self.jobs.arrivals().next();
        let until = arrival.map_or(self.now, |arrival| arrival.row().start.sent.min(self.now));
        self.jobs.first_to_join(until).or(arrival)
    }

    /// Returns true if further jobs must wait for the next commit.
    pub(crate) fn is_full(&self) -> bool {
        self.changed.len() >= AT_ONCE.0 || self.bytes >= AT_ONCE.1
    }

    /// Returns the number of full commits that its arrivals and its due jobs still need.
    pub(crate) fn commits_left(&self) -> u32 {
        (self.jobs.count_due() / AT_ONCE.0).try_into().unwrap_or(u32::MAX)
    }

    /// Returns the time from which an arrival is to be admitted, or a delayed job to join.
    pub(crate) fn next_due(&self) -> Option<SystemTime> {
        self.jobs.arrivals().next().map(|_| SystemTime::UNIX_EPOCH).or(self.jobs.first_delay_end())
    }

    /// Returns the rows of the changes so far, and the first job that they let join the order. Further changes presume that they are stored.
    pub(crate) fn take_rows(&mut self) -> (Rows, Option<JobStart>) {
        (self.changed, self.bytes, self.predecessors) = Default::default();
        (std::mem::take(&mut self.rows), self.joined.take())
    }

    fn start(&mut self, job: &StoredJob, is_known: bool) -> JobId {
        let Some(other) = self.meet(job) else {
            self.rows.append(job.started_in_line(self.first_of_loop(job).unwrap_or_default()));
            self.cancel_with_predecessor(job);
            return job.id().clone();
        };
        if is_known {
            let (start, body) = (&job.row().start, Body { arguments: Bytes::new(), ..job.body().clone() });
            let alias = StoredJob::new(job.id().clone(), start.sender.clone(), start.sent, body);
            self.rows.extend(aliased(&alias, &other, self.now));
        }
        other
    }

    /// Applies the terms of an arrival as of the time of its start.
    fn admit(&mut self, arrival: &StoredJob, keep_jobs: Option<Duration>) -> JobId {
        let (id, start) = (arrival.id(), &arrival.row().start);
        let delay = arrival.body().delay_from(start.sent);
        self.bytes += arrival.body().arguments.len();
        let Some(other) = self.meet(arrival) else {
            // The clock of its sender may be a little ahead.
            let time =
                if delay.is_zero() { start.sent.min(self.now) } else { (start.sent + delay).min(*NEVER) };
            let first_of_loop = self.first_of_loop(arrival).unwrap_or_default();
            self.change(id, |progress| {
                (progress.is_delayed, progress.wakes) = (!delay.is_zero(), Some(to_millis(time)));
                (progress.expires, progress.first_of_loop) = (arrival.expiry(), first_of_loop);
                arrival.predecessor_of_start().clone_into(&mut progress.predecessor);
            });
            self.cancel_with_predecessor(arrival);
            return id.clone();
        };
        let has_key = arrival.key().is_some() || arrival.body().is_own_key();
        let lifetime = keep_jobs.filter(|_| !has_key).map_or(ALIAS_LIFETIME, |keep| keep.min(ALIAS_LIFETIME));
        let due = self.jobs.get(&other).map_or(self.now, |other| other.next_time(self.now));
        let wait = due.duration_since(self.now).ok().filter(|_| has_key).unwrap_or_default();
        let alias = alias_of(&other, self.now, lifetime + wait);
        self.change(id, |progress| *progress = alias);
        self.rows.extend(arrival.key().map(|key| RowChange::Key(key.released(due))));
        // A turn gets no handle.
        let is_known = start.sender.sender().is_none();
        self.rows.push(RowChange::job(
            id,
            if is_known { JobChange::Replace(Bytes::new()) } else { JobChange::Forget },
        ));
        other
    }

    /// Carries out the `if_exists` of a job. Returns the one that runs in its place.
    fn meet(&mut self, job: &StoredJob) -> Option<JobId> {
        self.cancel_expired();
        // Only its own row tells whether an undo has succeeded.
        if job.body().if_exists() == IfExists::Queue || job.is_owed() || self.has_cancelled_predecessor(job) {
            return None;
        }
        let other = self.jobs.admitted().rfind(|other| may_lead(job, other));
        let Some(other) = other.cloned() else {
            self.rows.require(Condition::Job(JobCondition::NoneAfter(self.last_number)));
            return None;
        };
        if job.body().if_exists() == IfExists::Replace {
            self.replace(&other, job);
        } else if other.is_successor() && job.predecessor().is_none() {
            self.require_no_verdict(other.id());
            self.change(other.id(), |progress| progress.predecessor.clear());
        }
        Some(other.id().clone())
    }

    fn predecessor_of(&self, job: &StoredJob) -> Option<&Predecessor> {
        let id = job.predecessor()?;
        self.predecessors.iter().find(|known| known.id == id)
    }

    /// Returns what the row of a successor is to have of its loop.
    fn first_of_loop(&self, job: &StoredJob) -> Option<String> {
        self.predecessor_of(job).map(|known| known.first_of_loop.to_string())
    }

    fn has_cancelled_predecessor(&self, job: &StoredJob) -> bool {
        self.predecessor_of(job).is_some_and(|known| known.is_cancelled)
    }

    /// Cancels a job that has just got its row, if its predecessor is cancelled.
    fn cancel_with_predecessor(&mut self, job: &StoredJob) {
        if self.has_cancelled_predecessor(job) {
            self.rows.push(job.cancelled_with_predecessor());
            self.jobs.remove(job.id());
        }
    }

    fn cancel_expired(&mut self) {
        while let Some(job) = self.jobs.first_expired().cloned() {
            self.require_version(&job);
            self.rows.extend(job.expired(self.now));
            self.jobs.remove(job.id());
        }
    }

    fn replace(&mut self, old: &StoredJob, new: &StoredJob) {
        let (sent, was) = (new.row().start.sent, old.progress());
        let delay = new.body().delay_from(sent);
        let since = was.rescheduled.or(was.retried).map_or(old.row().start.sent, from_millis);
        let wakes = was.wakes.map_or(since, from_millis);
        // A job that is due after that was not put off by such delays. It is being rescheduled, and the count begins anew.
        let (since, longest) = if wakes > since + MAX_DELAYS * delay {
            (sent, delay)
        } else {
            let first = || wakes.duration_since(since).unwrap_or_default();
            (since, was.longest_delay_ms.map_or_else(first, Duration::from_millis).max(delay))
        };
        let time = (sent + delay).min(since + MAX_DELAYS * longest).min(*NEVER);
        // The clock of its sender may be a little ahead, which must not cost the job its place in the order.
        let time = if delay.is_zero() { time.min(self.now) } else { time };
        let is_later = time > self.now;
        self.require_no_verdict(old.id());
        self.rows.push(RowChange::job(old.id(), JobChange::Replace(new.body().arguments.clone())));
        if old.expiry() != new.expiry() {
            self.rows.push(RowChange::job(old.id(), JobChange::SetExpiry(new.expiry().map(from_millis))));
        }
        let first_of_loop = self.first_of_loop(new).unwrap_or_else(|| was.first_of_loop.clone());
        self.change(old.id(), |progress| {
            progress.first_of_loop = first_of_loop;
            progress.replaced = Some(to_millis(sent));
            (progress.expires, progress.context) = (new.expiry(), new.body().context().clone());
            new.predecessor_of_start().clone_into(&mut progress.predecessor);
            progress.rescheduled = Some(to_millis(since));
            progress.longest_delay_ms = Some(longest.as_millis() as u64);
            if is_later || progress.is_delayed {
                (progress.is_delayed, progress.wakes) = (true, Some(to_millis(time)));
            }
        });
    }

    fn require_no_verdict(&mut self, job: &JobId) {
        self.rows.require(Condition::Job(JobCondition::NoEntry(job.message(), EntryKey::VERDICT, 0)));
    }

    /// Requires the version with which a job was read.
    fn require_version(&mut self, job: &StoredJob) {
        if self.changed.insert(job.id().message()) {
            self.rows.append(job.rows(Vec::new()));
        }
    }

    fn change(&mut self, id: &JobId, change: impl FnOnce(&mut JobProgress)) {
        let Some(job) = self.jobs.get(id).cloned() else { return };
        self.require_version(&job);
        let (mut progress, before) = (job.progress().clone(), Phase::of(job.row()));
        change(&mut progress);
        let job = job.with(progress, new_version(), Bytes::new());
        self.rows.push(job.written());
        if before != Phase::Ordered && Phase::of(job.row()) == Phase::Ordered {
            self.joined.get_or_insert_with(|| job.row().start.clone());
            // The store gives it a new number, behind all others.
            self.jobs.push(job);
        } else {
            self.jobs.update(job);
        }
    }
}

#[cfg(test)]
mod tests;
