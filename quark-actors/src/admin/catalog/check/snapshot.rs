//! Copies a job as it was when it came to rest: without the news that has come since, and with deadlines that do not pass.

use std::time::{Duration, SystemTime};

use prost::Message as _;
use quark_core::Result;

use super::sandbox::Sandbox;
use crate::base::clock::Clock;
use crate::engine::jobs::reads;
use crate::persist::StoreLink;
use crate::rules::jobs::{PortableJob, StoredJob};
use crate::rules::workflows::{Entry, EntryKind};
use crate::storage::NEVER;
use crate::storage::commit::CommitStore as _;
use crate::storage::jobs::{JobRow, JobStatus};

/// The timeout of a job that is due within this time may pass during its replay, whatever its code is.
const SOON: Duration = Duration::from_secs(600);

/// The entries of a journal, each with its position and its time.
type Journal = Vec<(u64, SystemTime, Entry)>;

/// Returns the size of the copy; `None` if unchanged code might also come to a new step.
pub(super) async fn copy(link: &StoreLink, listed: &JobRow, sandbox: &Sandbox) -> Result<Option<usize>> {
    let (id, mut journal) = (&listed.id, Journal::new());
    reads::each_entry(link, id, 0, |position, sent, entry| journal.push((position, sent, entry))).await?;
    journal.retain(|(.., entry)| entry.kind() != EntryKind::Pause);
    let state =
        if listed.start.is_task { None } else { sandbox.read(id.actor().clone()).await?.into_record() };
    // The row is read last, because it shows whether the journal and the state still belong to its suspension.
    let Some(job) = reads::load(link, id).await?.filter(may_resume) else { return Ok(None) };
    let now = link.now().await?.shown;
    let is_suspended = job.row().state.version == listed.state.version && is_suspended(&job);
    let journal = match is_suspended {
        true => Some(at_suspension(journal, &job, now)),
        false => at_last_wait(journal, state.is_some()),
    };
    let Some(journal) = journal else { return Ok(None) };
    let mut copy =
        PortableJob::new(&job, journal.into_iter().map(|(_, sent, entry)| (sent, entry)).collect());
    copy.make_due();
    if !is_suspended || job.wakes().is_some_and(|wakes| wakes < now + SOON) {
        copy.restart_timeout();
    }
    sandbox.add(id, &copy).await?;
    Ok(Some(copy.encoded_len() + state.map_or(0, |state| state.data.len())))
}

/// Returns false for a job that ends whatever its code is, and for one whose journal is yet to change before its next run.
fn may_resume(job: &StoredJob) -> bool {
    !(job.status().has_ended()
        || job.row().verdict.is_some()
        || job.retried_after().is_some()
        || job.is_incomplete())
}

/// Also returns false for a job whose condition would see another state by now.
fn is_suspended(job: &StoredJob) -> bool {
    let row = job.row();
    let would_see_news =
        row.news > row.state.news_read && (job.has_lost_run() || !row.state.watched.is_empty());
    job.status() == JobStatus::Waiting && !job.has_failure_pause() && !would_see_news
}

fn at_suspension(mut journal: Journal, job: &StoredJob, now: SystemTime) -> Journal {
    journal.retain(|(position, _, entry)| !(entry.kind().is_news() && job.is_unread(*position)));
    let last_own = journal.iter().rfind(|(.., entry)| !entry.kind().is_news());
    // No wait that was open at the suspension ends before this time.
    let stopped_at = match (job.wakes(), last_own) {
        (Some(SystemTime::UNIX_EPOCH), Some((_, sent, _))) => *sent + Duration::from_millis(1),
        (wakes, _) => wakes.unwrap_or(now).min(now),
    };
    for (.., entry) in &mut journal {
        if matches!(entry.kind(), EntryKind::Wait | EntryKind::Attempt) && entry.due() >= Some(stopped_at) {
            postpone(entry);
        }
    }
    journal
}

/// A job that runs, is queued or is held has also been at rest, if the last thing that it has stored is a wait without branches.
fn at_last_wait(mut journal: Journal, has_state: bool) -> Option<Journal> {
    journal.retain(|(.., entry)| entry.kind() != EntryKind::Signal);
    let (.., wait) = journal.last_mut().filter(|(.., entry)| entry.is_sequential_wait())?;
    let may_be_condition = has_state && !wait.is_sleep() && wait.other().is_empty();
    postpone(wait);
    (!may_be_condition).then_some(journal)
}

/// Moves a deadline into the far future. Deadlines keep their order.
fn postpone(entry: &mut Entry) {
    if let Some(due) = entry.due() {
        *entry = entry.due_at((due + Clock::MAX_ADVANCE).min(*NEVER));
    }
}
