//! Ends a task that owes something to its successors: its signals, or its cancellation. `succession.rs` and `line.rs` have the rules.

use quark_core::Result;

use crate::engine::jobs::{lines, reads};
use crate::engine::wakeup::Wake;
use crate::persist::rows::Rows;
use crate::rules::jobs::{Phase, StoredJob, verdicts};
use crate::rules::runs::{Ending, JobRun};
use crate::rules::workflows::Entries;
use crate::storage::jobs::EntryKey;
use crate::storage::queues::MessageId;

/// The most signals in one commit.
const MAX_SIGNALS: usize = 1_000;
/// The size of values after which a commit takes no further signal.
const MAX_BYTES: usize = 2 << 20;

/// Returns true for a task with an id that is cancelled. It may still have succeeded.
pub(super) fn are_cancelled(job: &JobRun) -> bool {
    job.journal().verdict().is_some_and(|verdict| verdicts::ends_loop(&verdict))
        && job.stored_job().may_meet_arrivals()
}

/// Has `store` commit the end of [such a task](are_cancelled) together with the cancellation of its successors. Returns false if the job
/// has news, or has lost its claim.
pub(super) async fn end_and_cancel<F: Future<Output = Result<bool>>>(
    job: &JobRun,
    ending: &Ending,
    store: impl Fn(Rows) -> F,
) -> Result<bool> {
    job.journal().succession().set_passes_signals_on(false);
    let mut tried = None;
    loop {
        let mut successors = others(job).await?;
        successors.retain(|other| other.is_successor_of(job.stored_job().id()));
        let found: Vec<_> = successors.iter().map(identity).collect();
        if tried.as_ref() == Some(&found) {
            return Ok(false);
        }
        let mut rows = job.rows_for(ending);
        for next in &successors {
            rows.append(next.rows(vec![next.cancelled_with_predecessor()]));
        }
        if store(rows).await? {
            return Ok(true);
        }
        tried = Some(found);
    }
}

/// Returns true if a job has unread signals that it passes on if it succeeds, and its loop goes on.
pub(super) fn may_get_signals(job: &JobRun) -> bool {
    job.journal().entries(|all| all.signals().for_successor().next().is_some())
}

/// Has `store` commit the success of a job together with the signals for the next one. Returns false if the job has news, or has lost
/// its claim.
pub(super) async fn end_and_pass_on<F: Future<Output = Result<bool>>>(
    job: &JobRun,
    store: impl Fn(Rows) -> F,
    wake: Wake<'_>,
) -> Result<bool> {
    let (link, own) = (job.context().link()?, job.stored_job());
    let mut heir = next_in_loop(job, wake).await?;
    loop {
        job.journal().succession().set_passes_signals_on(heir.is_some());
        // These rows require the news so far, so they must not be younger than the list of signals.
        let mut ending = job.rows_for(&Ending::Done);
        let Some(next) = &heir else { return store(ending).await };
        let (mut parts, mut is_stored) = (job.journal().entries(|all| passed_on(all, next)), true);
        ending.append(parts.pop().unwrap_or_default());
        for mut rows in parts {
            rows.append(own.held(None));
            is_stored = is_stored && lines::commit(link, own.actor(), rows, None, wake).await?;
        }
        if is_stored && store(ending).await? {
            return Ok(true);
        }
        let tried = identity(next);
        heir = next_in_loop(job, wake).await?;
        if heir.as_ref().map(identity) == Some(tried) {
            return Ok(false);
        }
    }
}

fn identity(job: &StoredJob) -> (MessageId, u64) {
    (job.id().message(), job.row().state.version)
}

/// Returns the other jobs of its id that are not about to end.
async fn others(job: &JobRun) -> Result<Vec<StoredJob>> {
    let own = job.stored_job().id();
    let rows = reads::open_rows(job.context().link()?, own.actor()).await?.into_iter();
    let open = rows.filter(|row| row.id != *own && row.verdict.is_none()).map(StoredJob::listed);
    Ok(open.filter(|other| other.expiry_verdict(job.context().now()).is_none()).collect())
}

/// Returns the next job of its id, if its loop goes on.
async fn next_in_loop(job: &JobRun, wake: Wake<'_>) -> Result<Option<StoredJob>> {
    let (link, own, mut open) = (job.context().link()?, job.stored_job().id(), others(job).await?);
    // An arrival may yet lead to another job.
    if open.iter().any(|other| Phase::of(other.row()) == Phase::Arrived) {
        lines::take_in_after(job.context(), own, wake).await?;
        open = others(job).await?;
    }
    let mut goes_on = open.iter().any(StoredJob::is_successor);
    for id in job.journal().entries(|all| job.journal().succession().candidates(own, all)) {
        if !goes_on && let Some(found) = reads::load_known(link, &id).await? {
            goes_on = open.iter().any(|other| other.id() == found.id());
        }
    }
    Ok(open
        .into_iter()
        .filter(|_| goes_on)
        .min_by_key(|next| (next.row().state.is_delayed, next.row().number)))
}

/// Returns the rows that give a successor the unread signals of a journal, for one commit each.
fn passed_on(entries: &Entries, successor: &StoredJob) -> Vec<Rows> {
    let (mut parts, mut signals) = (Vec::new(), entries.signals().for_successor().peekable());
    while signals.peek().is_some() {
        let (mut rows, mut bytes) = (successor.rows(Vec::new()), 0);
        rows.require(successor.journal().lacks(EntryKey::VERDICT, 0));
        while let Some(signal) = signals.next_if(|_| rows.changes().len() < MAX_SIGNALS && bytes < MAX_BYTES)
        {
            bytes += signal.value().len();
            rows.push(successor.journal().passed_on(signal));
        }
        parts.push(rows);
    }
    parts
}
