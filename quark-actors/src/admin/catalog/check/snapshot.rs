//! Copies a job for its replay.
//!
//! 1. **A suspended job is copied as it was when it came to rest:** without the news that has come since, and with deadlines that do not pass.
//! 2. **Any other job is copied as it is, with the [steps](StoredSteps) that its replay has to reach.**

use std::time::{Duration, SystemTime};

use prost::Message as _;
use quark_core::Result;

use super::sandbox::Sandbox;
use super::{Copied, StoredCall};
use crate::base::clock::Clock;
use crate::base::dry_run::StoredSteps;
use crate::engine::jobs::reads;
use crate::persist::StoreLink;
use crate::rules::jobs::{PortableJob, StoredJob};
use crate::rules::workflows::{Entries, Entry, EntryKind, StepPath};
use crate::storage::NEVER;
use crate::storage::commit::CommitStore as _;
use crate::storage::jobs::{JobRow, JobStatus};

/// The timeout of a job that is due within this time may pass during its replay, whatever its code is.
const SOON: Duration = Duration::from_secs(600);

/// The entries of a journal, each with its position and its time.
type Journal = Vec<(u64, SystemTime, Entry)>;

/// Also returns the compensations that the job has stored.
pub(super) async fn copy(
    link: &StoreLink,
    listed: &JobRow,
    sandbox: &Sandbox,
) -> Result<(Copied, Vec<StoredCall>)> {
    let (id, mut journal) = (&listed.id, Journal::new());
    reads::each_entry(link, id, 0, |position, sent, entry| journal.push((position, sent, entry))).await?;
    journal.retain(|(.., entry)| {
        !matches!(entry.kind(), EntryKind::Pause | EntryKind::Verdict | EntryKind::Dismissed)
    });
    let state =
        if listed.start.is_task { None } else { sandbox.read(id.actor().clone()).await?.into_record() };
    // The row is read last, because it shows whether the journal and the state still belong to its suspension.
    let job = reads::load(link, id).await?;
    let (now, mut entries) = (link.now().await?.shown, Entries::default());
    journal.iter().for_each(|(.., entry)| entries.add(entry.clone()));
    let undos = entries.undos().into_iter().filter_map(Entry::undo);
    let undos =
        undos.map(|undo| StoredCall::new("compensation", id.to_string(), &undo.to(), &undo.body)).collect();
    let job = match job {
        Some(job) if may_resume(&job) => job,
        Some(job) if !job.status().has_ended() => return Ok((Copied::NotSuspended, undos)),
        _ => return Ok((Copied::NothingToReplay, Vec::new())),
    };
    let is_suspended = job.row().state.version == listed.state.version
        && is_suspended(&job)
        && !journal.iter().any(|(.., entry)| is_pause_around_steps(entry, &entries));
    let steps = (!is_suspended).then(|| stored_steps(&entries));
    let journal = match &steps {
        None => at_suspension(journal, &job, now),
        Some(steps) if steps.is_empty() => return Ok((Copied::NothingToReplay, undos)),
        Some(_) => without_pauses_around_steps(journal, &entries),
    };
    let mut copy =
        PortableJob::new(&job, journal.into_iter().map(|(_, sent, entry)| (sent, entry)).collect());
    copy.make_due();
    if !is_suspended || job.wakes().is_some_and(|wakes| wakes < now + SOON) {
        copy.restart_timeout();
    }
    sandbox.add(id, &copy, steps).await?;
    let bytes = copy.encoded_len() + state.map_or(0, |state| state.data.len());
    Ok((Copied::Job { bytes }, undos))
}

/// Returns false for a job that ends whatever its code is, and for one whose journal is yet to change before its next run.
fn may_resume(job: &StoredJob) -> bool {
    let is_ending = job.status().has_ended() || job.row().verdict.is_some();
    job.status() == JobStatus::Failed || !(is_ending || job.retried_after().is_some() || job.is_incomplete())
}

/// Also returns false for a job whose condition would see another state by now.
fn is_suspended(job: &StoredJob) -> bool {
    let row = job.row();
    let would_see_news =
        row.news > row.state.news_read && (job.has_lost_run() || !row.state.watched.is_empty());
    job.status() == JobStatus::Waiting && !job.has_failure_pause() && !job.is_held() && !would_see_news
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

/// Returns true for the pause of a step whose next attempt replays inner steps.
fn is_pause_around_steps(entry: &Entry, entries: &Entries) -> bool {
    entry.kind() == EntryKind::Attempt
        && !entries.has_ended(&entry.path())
        && entries.has_inner_steps(&entry.path())
}

fn without_pauses_around_steps(mut journal: Journal, entries: &Entries) -> Journal {
    for (_, sent, entry) in journal.iter_mut().filter(|(.., entry)| is_pause_around_steps(entry, entries)) {
        *entry = entry.due_at(*sent);
    }
    journal
}

fn stored_steps(entries: &Entries) -> StoredSteps {
    let mut steps = StoredSteps::default();
    let is_sequential = |step: &StepPath| step.depth() == 1 && entries.was_present(step);
    for step in entries.replayed() {
        if is_sequential(step) && (entries.has_ended(step) || !entries.has_inner_steps(step)) {
            steps.add_sequential(step.to_string());
        } else {
            steps.add_in_branch(step.to_string());
        }
    }
    steps
}

/// Moves a deadline into the far future. Deadlines keep their order.
fn postpone(entry: &mut Entry) {
    if let Some(due) = entry.due() {
        *entry = entry.due_at((due + Clock::MAX_ADVANCE).min(*NEVER));
    }
}
