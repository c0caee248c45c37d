//! Replays the unfinished and failed jobs of a store against new code, a batch at a time.
//!
//! 1. **The store is only read.** Each batch is copied into a sandbox, in which the host starts a silo with the new code.
//! 2. **A job is replayed as of its suspension.** So unchanged code comes to the same waits, also if they are over by now. A job that
//!    runs, waits for its next attempt or has failed is replayed up to its last stored step.
//! 3. **No step runs.** The silo's clock tells it that this is a dry run.

mod sandbox;
mod snapshot;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use quark_core::Result;
use serde::Serialize;

use self::sandbox::Sandbox;
use crate::base::clock::Clock;
use crate::base::dry_run::{DryRun, Forecast};
use crate::engine::actors::simulated_network::SimulatedNetwork;
use crate::engine::jobs::reads;
use crate::persist::StoreLink;
use crate::rules::jobs::{StoredJob, cause_of};
use crate::storage::jobs::{JobClass, JobCursor, JobQuery, JobRow, JobStatus};
use crate::storage::{Mount, Store};
use crate::values::step_failed::exception_first;

/// In the order in which a job passes them on its way to a wait. A retry would replay a failed job.
const CLASSES: &[JobClass] = &[
    JobClass::Status(JobStatus::Queued),
    JobClass::Status(JobStatus::Running),
    JobClass::Status(JobStatus::Waiting),
    JobClass::Status(JobStatus::Failed),
];
const JOBS_PER_BATCH: usize = 250;
/// A batch takes no further jobs once its journals and states have this size.
const BYTES_PER_BATCH: usize = 32 << 20;
const READS_AT_ONCE: usize = 8;

/// What the check has found out about one job.
#[derive(Serialize)]
pub struct CheckedJob {
    id: String,
    actor_type: String,
    method: String,
    /// `waits`, `new step`, `held`, `fails` or `ends`; for a failed job `waits` or `failed`; without a forecast `undecided`,
    /// `not suspended` or `unknown type`. A further result, `unknown undo`, names a stored undo that the code lacks.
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

    /// Stands for the job that an undo of this one would start.
    fn of_unknown_undo(row: &JobRow, actor_type: &str, method: &str) -> Self {
        let job = Self::new(row, "unknown undo", String::new());
        Self { actor_type: actor_type.to_owned(), method: method.to_owned(), ..job }
    }
}

/// One pass over the unfinished and failed jobs.
pub struct Check {
    store: Arc<dyn Store>,
    link: StoreLink,
    /// The types and tasks that the new code has.
    types: BTreeSet<String>,
    /// The classes that are yet to be read, and the position in the first.
    classes: &'static [JobClass],
    after: Option<JobCursor>,
}

impl Check {
    pub(super) fn new(store: Arc<dyn Store>, link: StoreLink, types: BTreeSet<String>) -> Self {
        Self { store, link, types, classes: CLASSES, after: None }
    }

    /// Returns the number of unfinished and failed jobs.
    pub async fn total(&self) -> Result<u64> {
        let counts = self.link.count_jobs(false).await?;
        Ok(counts.iter().filter(|count| CLASSES.contains(&count.class)).map(|count| count.count).sum())
    }

    /// Prepares the next jobs for a silo that has `memory://name` as its membership and its store. Returns `None` at the end.
    pub async fn next(&mut self, name: &str) -> Result<Option<CheckBatch>> {
        let Some(rows) = self.next_rows().await? else { return Ok(None) };
        let dry_run = Arc::<DryRun>::default();
        let sandbox = Sandbox::new(&self.store, self.link.now().await?.shown, dry_run.clone())?;
        let (mut jobs, mut bytes) = (Vec::new(), 0);
        for rows in rows.chunks(READS_AT_ONCE) {
            let copies: Vec<_> = rows.iter().map(|row| self.copy(row, &sandbox)).collect();
            let copies = try_join_all(copies).await?;
            for (row, copy) in rows.iter().zip(copies) {
                if let Copied::Job { bytes: size, .. } = &copy {
                    bytes += *size;
                }
                jobs.push((row.clone(), copy));
            }
            self.after = rows.last().map(JobCursor::from);
            if bytes > BYTES_PER_BATCH {
                break;
            }
        }
        drop(SimulatedNetwork::with_clock(name, Duration::from_secs(1), Clock::for_dry_run(dry_run.clone())));
        Ok(Some(CheckBatch { jobs, dry_run, mount: Mount::new(name, Arc::new(sandbox)) }))
    }

    async fn next_rows(&mut self) -> Result<Option<Vec<JobRow>>> {
        while let [class, others @ ..] = self.classes {
            let query = JobQuery::Newest { class: *class, actor_type: None };
            let rows = self.link.find_jobs(query, self.after.clone(), JOBS_PER_BATCH).await?;
            if !rows.is_empty() {
                return Ok(Some(rows));
            }
            (self.classes, self.after) = (others, None);
        }
        Ok(None)
    }

    async fn copy(&self, row: &JobRow, sandbox: &Sandbox) -> Result<Copied> {
        let (job, has_failed) = (StoredJob::listed(row.clone()), row.state.status == JobStatus::Failed);
        let has_steps = reads::has_steps(&self.link, &job).await?;
        Ok(if has_failed && !(has_steps && self.awaits_retry(job).await?) {
            Copied::NothingToReplay
        } else if !self.types.contains(&*row.id.actor().actor_type) {
            Copied::UnknownType
        } else if has_steps {
            snapshot::copy(&self.link, row, sandbox, &self.types).await?
        } else {
            Copied::NothingToReplay
        })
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
enum Copied {
    Job {
        bytes: usize,
        /// The type and the method of each stored undo whose type the new code lacks.
        unknown_undos: BTreeSet<(String, String)>,
    },
    NothingToReplay,
    UnknownType,
    NotSuspended,
}

/// Jobs in a sandbox, which lasts until this is dropped.
pub struct CheckBatch {
    jobs: Vec<(JobRow, Copied)>,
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

    /// Waits for the silo's replays. It gives up on the remaining ones when none has ended for `patience`.
    pub async fn results(&self, patience: Duration) -> Vec<CheckedJob> {
        self.dry_run.ended(patience).await;
        let mut results = Vec::new();
        for (row, copy) in &self.jobs {
            results.extend(self.result(row, copy));
            if let Copied::Job { unknown_undos, .. } = copy {
                results.extend(
                    unknown_undos.iter().map(|(name, method)| CheckedJob::of_unknown_undo(row, name, method)),
                );
            }
        }
        results
    }

    fn result(&self, row: &JobRow, copy: &Copied) -> Option<CheckedJob> {
        let (outcome, detail) = match (copy, self.dry_run.forecast(&row.id.to_string())) {
            (Copied::NothingToReplay, _) => return None,
            (Copied::UnknownType, _) => ("unknown type", String::new()),
            (Copied::NotSuspended, _) => ("not suspended", String::new()),
            (_, None) => ("undecided", String::new()),
            (_, Some(Forecast::Waits)) => ("waits", String::new()),
            (_, Some(Forecast::NewStep(step))) => ("new step", step),
            (_, Some(Forecast::Held(reason))) => ("held", reason),
            (_, Some(Forecast::Fails(error))) => ("fails", exception_first(&error)),
            (_, Some(Forecast::Ends(error))) => ("ends", exception_first(&error)),
        };
        // A deploy does nothing to a failed job. Only a retry would.
        let is_failed_misfit =
            row.state.status == JobStatus::Failed && !matches!(outcome, "waits" | "unknown type");
        let outcome = if is_failed_misfit { "failed" } else { outcome };
        Some(CheckedJob::new(row, outcome, detail))
    }
}

impl Drop for CheckBatch {
    fn drop(&mut self) {
        SimulatedNetwork::remove(self.mount.name());
    }
}
