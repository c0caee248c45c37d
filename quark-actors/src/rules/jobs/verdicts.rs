//! The changes with which others end a job, retry it or erase it.

use std::time::SystemTime;

use bytes::Bytes;
use quark_core::host::Reason;
use quark_core::{Error, ErrorKind};

use super::progress::new_version;
use crate::rules::runs::code::StopReason;
use crate::rules::workflows::{Dismissal, Entries, Entry, EntryKind, JournalRows};
use crate::storage::commit::RowChange;
use crate::storage::jobs::{JobChange, JobId};
use crate::storage::queues::{Queue, StoredMessage};
use crate::values::start_options::time_text;

/// How a job was cancelled by its handle, a command or the page.
pub(crate) const BY_CALLER: &str = "was cancelled";
/// How a child was cancelled for the sake of its parent.
pub(crate) const WITH_PARENT: &str = "was cancelled with its parent";
pub(crate) const PARENT_HAS_ENDED: &str = "was cancelled, because its parent has ended";
pub(crate) const HAS_LOST_RACE: &str = "was cancelled, because it has lost a race";

pub(crate) fn is_for_parent(verdict: &Error) -> bool {
    [WITH_PARENT, PARENT_HAS_ENDED, HAS_LOST_RACE].contains(&verdict.message())
}

/// Returns true for a verdict that also holds for the job's successors: any cancellation, but no time limit.
pub(crate) fn ends_loop(verdict: &Error) -> bool {
    verdict.kind() == ErrorKind::Cancelled && !is_timed_out(verdict) && !is_expired(verdict)
}

/// Returns the error with which a job ends that was cancelled. `how` goes on from "the job".
pub(crate) fn cancellation(how: &str) -> Error {
    Error::new(ErrorKind::Cancelled, how)
}

pub(crate) fn cancelled(job: &JobId, how: &str) -> RowChange {
    JournalRows::of(job).news(&Entry::of_verdict(cancellation(how)))
}

/// Takes back the end of a job that has had so many retries.
pub(crate) fn retried(job: &JobId, retries: u32) -> RowChange {
    RowChange::job(job, JobChange::Retry { retries, version: new_version() })
}

/// Cancels the children that have not ended.
pub(crate) fn children_cancelled(entries: &Entries, how: &str) -> Vec<RowChange> {
    entries.open_children().map(|child| cancelled(&child, how)).collect()
}

/// Returns the entries of a dismissal.
pub(crate) fn dismissal(how: Dismissal) -> [Entry; 2] {
    let words = if how == Dismissal::Cancelled { "was cancelled by its actor" } else { "was dropped" };
    [Entry::of_dismissal(how), Entry::of_verdict(cancellation(words))]
}

/// Dismisses a job, whether it has ended or not. One that has takes no entries, so an erasure is also noted in a queue.
pub(crate) fn dismissed(job: &JobId, how: Dismissal) -> Vec<RowChange> {
    let mut changes: Vec<_> = dismissal(how).iter().map(|entry| JournalRows::of(job).news(entry)).collect();
    if how == Dismissal::Erased {
        let message =
            StoredMessage { id: job.message(), ..StoredMessage::new(Queue::ERASURES, Bytes::new()) };
        changes.push(RowChange::Append { to: job.actor().clone(), queue: Queue::ERASURES, message });
    }
    changes
}

/// Removes a job that has ended, and has all its children erased.
pub(crate) fn erased(job: &JobId, entries: &Entries) -> Vec<RowChange> {
    let own = [
        RowChange::job(job, JobChange::Forget),
        RowChange::Remove { queue: Queue::ERASURES, id: job.message() },
    ];
    let children = entries.of_kind(EntryKind::Begun).filter_map(Entry::child);
    own.into_iter().chain(children.flat_map(|child| dismissed(&child, Dismissal::Erased))).collect()
}

/// Returns the verdict of a job that has outlasted its timeout.
pub(crate) fn timed_out(timeout: std::time::Duration) -> Error {
    let how = format!("was cancelled, because it has not ended within timeout={}", timeout.as_secs_f64());
    cancellation(&how).with_reason(Reason::JobTimeout)
}

pub(crate) fn is_timed_out(error: &Error) -> bool {
    error.reason() == Some(Reason::JobTimeout)
}

/// Returns the verdict of a task whose code has not begun by this time.
pub(crate) fn expired(time: SystemTime) -> Error {
    let how = format!("has expired, because it had not begun by {}", time_text(time));
    cancellation(&how).with_reason(Reason::Expired)
}

pub(crate) fn is_expired(error: &Error) -> bool {
    error.reason() == Some(Reason::Expired)
}

/// Returns why the code of a job with this verdict is to stop.
pub(crate) fn stop_reason(verdict: &Error) -> StopReason {
    if is_timed_out(verdict) { StopReason::JobTimeout } else { StopReason::Cancelled }
}
