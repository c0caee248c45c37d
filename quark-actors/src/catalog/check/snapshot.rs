//! Copies a job as it was at its suspension: without the news that has come since, and with deadlines that do not pass.

use std::time::{Duration, SystemTime};

use prost::Message as _;
use quark_core::Result;

use super::sandbox::Sandbox;
use crate::clock::Clock;
use crate::operation::job::{PortableJob, StoredJob};
use crate::operation::journal::{Entry, EntryKind};
use crate::persist::StoreLink;
use crate::schedule::jobs::reads;
use crate::storage::NEVER;
use crate::storage::commit::CommitStore as _;
use crate::storage::jobs::JobRow;

/// The timeout of a job that is due within this time may pass during its replay, whatever its code is.
const SOON: Duration = Duration::from_secs(600);

/// Returns the size of the copy; `None` if the job is not suspended, or has resumed since it was listed.
pub(super) async fn copy(link: &StoreLink, listed: &JobRow, sandbox: &Sandbox) -> Result<Option<usize>> {
    let (id, mut entries) = (&listed.id, Vec::new());
    reads::each_entry(link, id, 0, |position, sent, entry| entries.push((position, sent, entry))).await?;
    let state =
        if listed.start.is_task { None } else { sandbox.read(id.actor().clone()).await?.into_record() };
    // The row is read last, because it shows whether the journal and the state still belong to this suspension.
    let job = reads::load(link, id).await?;
    let Some(job) = job.filter(|job| job.row().state.version == listed.state.version && is_suspended(job))
    else {
        return Ok(None);
    };
    entries.retain(|(position, _, entry)| {
        entry.kind() != EntryKind::Pause && !(entry.kind().is_news() && job.is_unread(*position))
    });
    let now = link.now().await?.shown;
    let last_entry =
        entries.iter().filter(|(.., entry)| !entry.kind().is_news()).map(|(_, sent, _)| *sent).max();
    // No wait that was open at the suspension ends before this time.
    let first_deadline = match job.wakes() {
        Some(SystemTime::UNIX_EPOCH) => last_entry.unwrap_or(now) + Duration::from_millis(1),
        wakes => wakes.unwrap_or(*NEVER),
    };
    let stopped_at = first_deadline.min(now);
    let entries = entries.into_iter().map(|(_, sent, entry)| (sent, postponed(entry, stopped_at))).collect();
    let mut copy = PortableJob::new(&job, entries);
    copy.lift_pause();
    if first_deadline < now + SOON {
        copy.restart_timeout();
    }
    sandbox.add(id, &copy).await?;
    Ok(Some(copy.encoded_len() + state.map_or(0, |state| state.data.len())))
}

/// Returns false for a job that is held, has failed or is cancelled, and for one whose condition would see another state by now.
fn is_suspended(job: &StoredJob) -> bool {
    let row = job.row();
    let cannot_hide_news = job.has_lost_run() || !row.state.watched.is_empty();
    !(job.has_failure_pause() || row.verdict.is_some() || cannot_hide_news && row.news > row.state.news_read)
}

/// Moves the deadlines from `time` on into the far future, in their order.
fn postponed(entry: Entry, time: SystemTime) -> Entry {
    match (entry.kind(), entry.due()) {
        (EntryKind::Wait | EntryKind::Attempt, Some(due)) if due >= time => {
            entry.due_at((due + Clock::MAX_ADVANCE).min(*NEVER))
        }
        _ => entry,
    }
}
