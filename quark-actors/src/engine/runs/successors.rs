//! Ends a job that leaves signals to its successor. `journal/succession.rs` has the rules.

use quark_core::Result;

use crate::engine::jobs::{lines, reads};
use crate::engine::wakeup::Wake;
use crate::persist::rows::Rows;
use crate::rules::jobs::{JobId, Phase, StoredJob};
use crate::rules::runs::{Delivery, Ending};
use crate::rules::workflows::Entries;
use crate::storage::jobs::EntryKey;

/// The most signals in one commit.
const MAX_SIGNALS: usize = 1_000;
/// The size of values after which a commit takes no further signal.
const MAX_BYTES: usize = 2 << 20;

/// Returns the jobs that may get signals from one that has succeeded.
pub(super) fn candidates(job: &Delivery) -> Vec<JobId> {
    let Some(journal) = job.journal() else { return Vec::new() };
    journal.entries(|all| journal.succession().candidates(job.stored_job().id(), all))
}

/// Has `store` commit the success of a job together with the signals for its successor. Returns false if the job has news, or has lost
/// its claim.
pub(super) async fn end<F: Future<Output = Result<bool>>>(
    job: &Delivery,
    store: impl Fn(Rows) -> F,
    wake: Wake<'_>,
) -> Result<bool> {
    let (link, own) = (job.context().link()?, job.stored_job());
    let mut successor = find(job, wake).await?;
    loop {
        job.journal().inspect(|journal| journal.succession().set_passes_signals_on(successor.is_some()));
        // These rows require the news so far, so they must not be younger than the list of signals.
        let mut ending = job.rows_for(&Ending::Done);
        let Some((next, journal)) = successor.as_ref().zip(job.journal()) else { return store(ending).await };
        let (mut parts, mut is_stored) = (journal.entries(|all| passed_on(all, next)), true);
        ending.append(parts.pop().unwrap_or_default());
        for mut rows in parts {
            rows.append(own.held(None));
            is_stored = is_stored && lines::commit(link, own.actor(), rows, None, wake).await?;
        }
        if is_stored && store(ending).await? {
            return Ok(true);
        }
        let identity = |job: &StoredJob| (job.id().message(), job.row().state.version);
        let tried = identity(next);
        successor = find(job, wake).await?;
        if successor.as_ref().map(identity) == Some(tried) {
            return Ok(false);
        }
    }
}

async fn find(job: &Delivery, wake: Wake<'_>) -> Result<Option<StoredJob>> {
    let (link, own, mut open) = (job.context().link()?, job.stored_job().id(), Vec::new());
    for id in candidates(job) {
        let mut next = reads::load_known(link, &id).await?;
        // An arrival may yet lead to another job.
        if next.as_ref().is_some_and(|next| Phase::of(next.row()) == Phase::Arrived) {
            lines::take_in_after(job.context(), own, wake).await?;
            next = reads::load_known(link, &id).await?;
        }
        open.extend(
            next.filter(|next| {
                next.id() != own && !next.status().has_ended() && next.row().verdict.is_none()
            }),
        );
    }
    Ok(open.into_iter().min_by_key(|next| (next.row().state.is_delayed, next.row().number)))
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
