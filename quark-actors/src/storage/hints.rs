//! The [hints](quark_core::hints) of a store. Processes of several releases exchange them, so their topics are frozen.

use quark_core::hints::Hint;

use super::commit::{Commit, RowChange};
use super::jobs::{EntryKey, JobChange, JobId, JobStatus};

/// A task with this name may be ready, or have another time.
pub(crate) fn task(name: &str) -> Hint {
    Hint::new(&format!("task {name}"))
}

/// This job has ended.
pub(crate) fn end(job: &JobId) -> Hint {
    Hint::new(&format!("end {}", job.message()))
}

/// This job has got a signal or a verdict.
pub(crate) fn news(job: &JobId) -> Hint {
    Hint::new(&format!("news {}", job.message()))
}

/// A transaction has handed in a message or a signal.
pub(crate) fn intake() -> Hint {
    Hint::new("intake")
}

/// Iterates over those that follow a commit. Only a start shows whether its job is a task.
pub(super) fn of(commit: &Commit) -> impl Iterator<Item = Hint> {
    let hints = |(job, change): (&JobId, &JobChange)| {
        let (may_be_ready, own) = match change {
            JobChange::Update { state, .. } if state.status.has_ended() => (false, Some(end(job))),
            JobChange::Update { state, .. } => (state.status == JobStatus::Queued, None),
            JobChange::Start(new) => (new.start.is_task, None),
            JobChange::Tell { entry, .. } => (
                true,
                (entry.key.kind == EntryKey::SIGNAL || entry.key == EntryKey::VERDICT).then(|| news(job)),
            ),
            JobChange::Retry { .. } | JobChange::Wake => (true, None),
            _ => (false, None),
        };
        [own, may_be_ready.then(|| task(&job.actor().actor_type).in_partition(job.actor().partition()))]
    };
    commit.rows.iter().filter_map(RowChange::as_job).flat_map(hints).flatten()
}
