//! Replays the unfinished and failed jobs of a store against new code, a batch at a time.
//!
//! 1. **The store is only read.** Each batch is copied into a sandbox, in which the host starts a silo with the new code.
//! 2. **A job is replayed as of its suspension.** So unchanged code comes to the same waits, also if they are over by now. A job that
//!    runs, waits for its next attempt or has failed is replayed up to its last stored step.
//! 3. **No step runs.** The silo's clock tells it that this is a dry run.
//! 4. **What is not replayed goes to the host as a [call](StoredCall):** jobs without steps, compensations, reminders and messages.

mod calls;
mod sandbox;
mod snapshot;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use quark_core::Result;
use serde::Serialize;

use self::calls::CallsOfActors;
pub use self::calls::StoredCall;
use self::sandbox::Sandbox;
use crate::base::clock::Clock;
use crate::base::dry_run::{DryRun, Forecast};
use crate::engine::actors::simulated_network::SimulatedNetwork;
use crate::engine::jobs::reads;
use crate::persist::StoreLink;
use crate::rules::jobs::{StoredJob, cause_of};
use crate::storage::jobs::{JobClass, JobCursor, JobQuery, JobRow, JobStatus};
use crate::storage::{Mount, Store};
use crate::values::letter::Body;
use crate::values::step_failed::exception_first;

/// In the order in which a job passes them on its way to a wait. A retry would replay a failed job.
const CLASSES: &[JobClass] = &[
    JobClass::Status(JobStatus::Queued),
    JobClass::Status(JobStatus::Running),
    JobClass::Status(JobStatus::Waiting),
    JobClass::Status(JobStatus::Failed),
];
/// A batch takes no further jobs once it has so many to replay.
const REPLAYS_PER_BATCH: usize = 250;
/// Queued jobs may be millions, and are seldom replayed. So a batch lists more of them.
const QUEUED_PER_BATCH: usize = 5_000;
/// A batch takes no further jobs once its journals, states and arguments have this size.
const BYTES_PER_BATCH: usize = 32 << 20;
const READS_AT_ONCE: usize = 25;

/// What the check has found out about one job.
#[derive(Serialize)]
pub struct CheckedJob {
    id: String,
    actor_type: String,
    method: String,
    /// `waits`, `new step`, `held`, `fails` or `ends`; for a failed job `waits` or `failed`; without a forecast `undecided` or
    /// `not suspended`.
    outcome: &'static str,
    /// The step or the error.
    detail: String,
    /// The detail without what differs from job to job.
    cause: String,
}

impl CheckedJob {
    fn new(row: &JobRow, outcome: &'static str, detail: String) -> Self {
        let (actor, method) = (row.id.actor(), row.start.method.to_string());
        let cause = cause_of(&detail, &actor.actor_id);
        Self {
            id: row.id.to_string(),
            actor_type: actor.actor_type.to_string(),
            method,
            outcome,
            detail,
            cause,
        }
    }
}

/// One pass over the unfinished and failed jobs, the reminders and the messages.
pub struct Check {
    store: Arc<dyn Store>,
    link: StoreLink,
    /// The types and tasks that the new code has.
    types: BTreeSet<String>,
    /// The classes that are yet to be read, and the position in the first.
    classes: &'static [JobClass],
    after: Option<JobCursor>,
    of_actors: CallsOfActors,
}

impl Check {
    pub(super) fn new(store: Arc<dyn Store>, link: StoreLink, types: BTreeSet<String>) -> Self {
        Self { store, link, types, classes: CLASSES, after: None, of_actors: CallsOfActors::default() }
    }

    /// Returns the number of unfinished and failed jobs.
    pub async fn total(&self) -> Result<u64> {
        let counts = self.link.count_jobs(false).await?;
        Ok(counts.iter().filter(|count| CLASSES.contains(&count.class)).map(|count| count.count).sum())
    }

    /// Prepares the next jobs for a silo that has `memory://name` as its membership and its store. Returns `None` at the end.
    pub async fn next(&mut self, name: &str) -> Result<Option<CheckBatch>> {
        let rows = self.next_rows().await?;
        let mut calls = Vec::new();
        if rows.is_empty() {
            let Some(of_actors) = self.of_actors.next(&*self.store, &self.link).await? else {
                return Ok(None);
            };
            calls = of_actors;
        }
        let dry_run = Arc::<DryRun>::default();
        let sandbox = Sandbox::new(&self.store, self.link.now().await?.shown, dry_run.clone())?;
        let (mut jobs, mut replays, mut bytes) = (Vec::new(), 0, 0);
        for rows in rows.chunks(READS_AT_ONCE) {
            let copies: Vec<_> = rows.iter().map(|row| self.copy(row, &sandbox)).collect();
            for (row, (copy, of_job)) in rows.iter().zip(try_join_all(copies).await?) {
                if let Copied::Job { bytes: size } = copy {
                    (replays, bytes) = (replays + 1, bytes + size);
                }
                bytes += of_job.iter().map(|call| call.arguments.len()).sum::<usize>();
                calls.extend(of_job);
                jobs.push((row.clone(), copy));
            }
            self.after = rows.last().map(JobCursor::from);
            if replays >= REPLAYS_PER_BATCH || bytes > BYTES_PER_BATCH {
                break;
            }
        }
        drop(SimulatedNetwork::with_clock(name, Duration::from_secs(1), Clock::for_dry_run(dry_run.clone())));
        Ok(Some(CheckBatch { jobs, calls, dry_run, mount: Mount::new(name, Arc::new(sandbox)) }))
    }

    /// Returns none at the end.
    async fn next_rows(&mut self) -> Result<Vec<JobRow>> {
        while let [class, others @ ..] = self.classes {
            let query = JobQuery::Newest { class: *class, actor_type: None };
            let is_queued = *class == JobClass::Status(JobStatus::Queued);
            let most = if is_queued { QUEUED_PER_BATCH } else { REPLAYS_PER_BATCH };
            let rows = self.link.find_jobs(query, self.after.clone(), most).await?;
            if !rows.is_empty() {
                return Ok(rows);
            }
            (self.classes, self.after) = (others, None);
        }
        Ok(Vec::new())
    }

    /// Also returns the calls of the job that its replay does not check.
    async fn copy(&self, row: &JobRow, sandbox: &Sandbox) -> Result<(Copied, Vec<StoredCall>)> {
        let (job, has_failed) = (StoredJob::listed(row.clone()), row.state.status == JobStatus::Failed);
        let has_steps = reads::has_steps(&self.link, &job).await?;
        // No worker runs a job without steps that has failed or is cancelled.
        if !has_steps && (has_failed || row.verdict.is_some())
            || has_failed && !self.awaits_retry(job).await?
        {
            return Ok((Copied::NothingToReplay, Vec::new()));
        }
        let own_call = |body: &Body| StoredCall::new("job", row.id.to_string(), row.id.actor(), body);
        if !self.types.contains(&*row.id.actor().actor_type) {
            let body = Body { method: row.start.method.to_string(), ..Body::default() };
            return Ok((Copied::NothingToReplay, vec![own_call(&body)]));
        }
        let (copy, mut calls) = match has_steps {
            true => snapshot::copy(&self.link, row, sandbox).await?,
            false => (Copied::NothingToReplay, Vec::new()),
        };
        if matches!(copy, Copied::NothingToReplay) {
            let job = reads::load(&self.link, &row.id).await?;
            calls.extend(job.filter(|job| !job.status().has_ended()).map(|job| own_call(job.body())));
        }
        Ok((copy, calls))
    }

    /// Returns true for a failed job that is not dismissed, and that an operator can retry, by itself or through its parent.
    async fn awaits_retry(&self, mut job: StoredJob) -> Result<bool> {
        while job.record().obstacle_to_retry(true).is_none() {
            let Ok(parent) = job.row().start.parent.parse() else { return Ok(job.row().state.is_problem) };
            let Some(parent) = reads::load(&self.link, &parent).await? else { break };
            job = parent;
        }
        Ok(false)
    }
}

/// A job in the sandbox, or why it is not there.
#[derive(Clone, Copy)]
enum Copied {
    Job { bytes: usize },
    NothingToReplay,
    NotSuspended,
}

/// Jobs in a sandbox, which lasts until this is dropped.
pub struct CheckBatch {
    jobs: Vec<(JobRow, Copied)>,
    calls: Vec<StoredCall>,
    dry_run: Arc<DryRun>,
    mount: Mount,
}

impl CheckBatch {
    /// Returns the number of jobs that it covers, including those without steps.
    #[must_use]
    pub fn size(&self) -> usize {
        self.jobs.len()
    }

    /// Returns false if none of its jobs is to be replayed.
    #[must_use]
    pub fn needs_silo(&self) -> bool {
        self.jobs.iter().any(|(_, copy)| matches!(copy, Copied::Job { .. }))
    }

    /// Takes the calls that the host is to check.
    pub fn take_calls(&mut self) -> Vec<StoredCall> {
        std::mem::take(&mut self.calls)
    }

    /// Waits for the silo's replays. It gives up on the remaining ones when none has ended for `patience`.
    pub async fn results(&self, patience: Duration) -> Vec<CheckedJob> {
        self.dry_run.ended(patience).await;
        self.jobs.iter().filter_map(|(row, copy)| self.result(row, *copy)).collect()
    }

    fn result(&self, row: &JobRow, copy: Copied) -> Option<CheckedJob> {
        let (outcome, detail) = match (copy, self.dry_run.forecast(&row.id.to_string())) {
            (Copied::NothingToReplay, _) => return None,
            (Copied::NotSuspended, _) => ("not suspended", String::new()),
            (_, None) => ("undecided", String::new()),
            (_, Some(Forecast::Waits)) => ("waits", String::new()),
            (_, Some(Forecast::NewStep(step))) => ("new step", step),
            (_, Some(Forecast::Held(reason))) => ("held", reason),
            (_, Some(Forecast::Fails(error))) => ("fails", exception_first(&error)),
            (_, Some(Forecast::Ends(error))) => ("ends", exception_first(&error)),
        };
        // A deploy does nothing to a failed job. Only a retry would.
        let is_failed_misfit = row.state.status == JobStatus::Failed && outcome != "waits";
        let outcome = if is_failed_misfit { "failed" } else { outcome };
        Some(CheckedJob::new(row, outcome, detail))
    }
}

impl Drop for CheckBatch {
    fn drop(&mut self) {
        SimulatedNetwork::remove(self.mount.name());
    }
}
