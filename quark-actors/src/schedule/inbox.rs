//! Takes the events for those jobs of an actor that do not take their own: jobs that have not begun, wait behind others, pause after a
//! failure, or have ended.
//!
//! Each commit requires its event, and the rows that it has read. So it is safe beside anything else.

use std::time::SystemTime;

use prost::Message as _;
use quark_core::Result;

use super::courier::Courier;
use super::failed_jobs;
use super::journals::{EVENTS, all_jobs, read_entries, read_record};
use crate::operation::job::{EventKind, JobEnd, JobEvent, JobId, PlaceEventKind, cancel_key};
use crate::operation::journal::{Entries, EntryKind, JournalRows, StepPath};
use crate::operation::{History, QueuedMessage};
use crate::persist::Pages;
use crate::rows::Rows;
use crate::storage::commit::{Condition, RowChange};
use crate::storage::queues::{MessageId, Progress, Queue, StoredKey, StoredMessage};

/// What is left after a look into the inbox.
#[derive(Default)]
pub(super) struct Left {
    /// The first job has events to take.
    pub(super) is_for_first: bool,
    /// A job has changed since it was read.
    pub(super) must_look_again: bool,
}

pub(super) async fn take_events(courier: &Courier<'_>) -> Result<Left> {
    let (Courier { link, actor, .. }, mut left) = (courier, Left::default());
    // A record is kept by the store's clock, which a new silo may not have read yet.
    link.now().await?;
    let mut pages = Pages::of(link, actor, Queue::EVENTS);
    while let Some(page) = pages.next(EVENTS).await? {
        let events: Vec<_> =
            page.iter().map(|row| JobEvent::decode(row.body.clone()).unwrap_or_default()).collect();
        // After the events, so that a job which is not found has ended.
        let jobs = all_jobs(link, actor, |jobs| {
            events.iter().all(|event| jobs.iter().any(|job| Some(job.id()) == event.job()))
        })
        .await?;
        for (row, event) in page.iter().zip(&events) {
            let place = jobs.iter().position(|job| Some(job.id()) == event.job());
            if let Some(place) = place.filter(|_| event.entry().kind() == EntryKind::Verdict)
                && pass_on(courier, &jobs[place], row).await?
            {
                return Ok(Left { must_look_again: true, ..left });
            }
            let mut rows = match (place.map(|place| &jobs[place]), event.job()) {
                // The job has been retried already.
                (Some(_), _) if event.kind() == EventKind::Retry => Rows::default(),
                (Some(job), _) if place == Some(0) && takes_itself(job, event) => {
                    left.is_for_first = true;
                    continue;
                }
                (Some(job), _) => for_queued(courier, job, event),
                (None, Some(id)) if event.kind() == EventKind::Retry => retried(courier, id, event).await?,
                (None, Some(id)) if event.entry().kind() == EntryKind::Granted => {
                    let of_journal = JournalRows::new(actor.clone(), id, Queue::OUTSIDE);
                    Rows::new(
                        Vec::new(),
                        vec![of_journal.told(event.entry(), PlaceEventKind::Withdraw, None)],
                    )
                }
                _ => Rows::default(),
            };
            let is_there = Condition::Message {
                queue: Queue::EVENTS,
                id: row.id,
                version: row.progress.version,
                is_first: false,
            };
            rows.append(Rows::new(
                vec![is_there],
                vec![RowChange::Remove { queue: Queue::EVENTS, id: row.id }],
            ));
            left.must_look_again |= !courier.commit(rows).await?;
            // The list of the jobs is outdated now.
            if event.kind() == EventKind::Retry {
                if let Some(id) = event.job() {
                    failed_jobs::announce(courier.caller, &JobId::new(actor.clone(), id));
                }
                return Ok(Left { must_look_again: true, ..left });
            }
            left.is_for_first |= place == Some(0);
        }
    }
    Ok(left)
}

/// Cancels the children of a job that does not run here, because it may have to wait long for that. A new version of the verdict's row
/// says that this is done. Returns true if it has made a commit.
async fn pass_on(courier: &Courier<'_>, job: &QueuedMessage, verdict: &StoredMessage) -> Result<bool> {
    let Courier { link, actor, active, .. } = courier;
    let runs = active.job(&actor.actor_id).is_some_and(|running| running.message().id() == job.id());
    if runs || !job.history().has_journal || verdict.progress.version != 0 {
        return Ok(false);
    }
    let mut rows = job.cancels_children(&read_entries(link, actor, job.id()).await?);
    if rows.is_empty() {
        return Ok(false);
    }
    let progress = Progress { version: 1, ..verdict.progress.clone() };
    rows.push(RowChange::Update { queue: Queue::EVENTS, id: verdict.id, progress });
    courier.commit(rows).await.map(|_| true)
}

/// Returns true if the first job of an actor runs for this event. Only a verdict ends the pause after a failure.
fn takes_itself(job: &QueuedMessage, event: &JobEvent) -> bool {
    let History { claim, has_journal, first_failure, .. } = job.history();
    claim.is_some() || *has_journal && (first_failure.is_none() || event.entry().kind() == EntryKind::Verdict)
}

/// Returns true if the inbox has such an event for this job.
pub(super) async fn has_event_for(
    Courier { link, actor, .. }: &Courier<'_>,
    job: &QueuedMessage,
) -> Result<bool> {
    let page = link.read_queue(actor.clone(), Queue::EVENTS, None, EVENTS).await?;
    let mut events = page.into_iter().filter_map(|(_, row)| JobEvent::decode(row.body).ok());
    Ok(events.any(|event| event.job() == Some(job.id()) && takes_itself(job, &event)))
}

/// A job without a journal has nothing to wait for, and ends here. Any other finds the entry when it runs, or asks for its place again.
fn for_queued(Courier { context, .. }: &Courier<'_>, job: &QueuedMessage, event: &JobEvent) -> Rows {
    let (history, entry) = (job.history(), event.entry());
    if history.has_journal && entry.kind() == EntryKind::Granted {
        let (freed, told) = job.journal().freed(entry, false, None);
        return job.rows_at(false, [job.journal().added(&freed), vec![told]].concat());
    }
    if history.has_journal {
        return job.rows_at(false, job.journal().added(entry));
    }
    if entry.kind() != EntryKind::Verdict {
        return Rows::default();
    }
    let (entries, outcome) = (&Entries::default(), &entry.outcome());
    let mut rows = job.rows_at(false, vec![job.removal()]);
    rows.append(JobEnd { context, job, history, entries, outcome, deletes: false }.rows());
    rows
}

/// Returns the rows that let a job go on which has ended. A child that cannot gives its parent its outcome again.
async fn retried(Courier { link, actor, .. }: &Courier<'_>, id: MessageId, event: &JobEvent) -> Result<Rows> {
    let Some(record) = read_record(link, actor, id).await? else {
        return Ok(Rows::new(Vec::new(), event.for_parent().into_iter().collect()));
    };
    let Some(cause) = record.cause().filter(|_| record.check_retry(true).is_ok()) else {
        return Ok(Rows::new(Vec::new(), record.for_parent().into_iter().collect()));
    };
    let mut entries =
        if record.history.has_journal { read_entries(link, actor, id).await? } else { Entries::default() };
    let mut history = History { claim: None, began: None, was_dropped: false, ..record.history.clone() };
    history.forget_troubles();
    history
        .keys_until
        .take_if(|_| record.history.has_outlived_keys(link.estimated_time().unwrap_or_else(SystemTime::now)));
    let sender = Queue::named(&*record.sender);
    let of_journal = JournalRows::new(actor.clone(), id, sender.clone());
    let mut changes = vec![RowChange::Remove { queue: Queue::record(id), id }];
    let marks = entries.after_failure(&StepPath::default());
    changes.extend(entries.forget_failure(&cause).iter().map(|entry| of_journal.removed(entry)));
    changes.extend(marks.iter().flat_map(|mark| of_journal.added(mark)));
    changes.push(RowChange::Key(StoredKey::removed(cancel_key(id))));
    let message = StoredMessage { id, ..StoredMessage::new(sender, record.body.encode_to_vec().into()) };
    changes.extend(QueuedMessage::new(actor.clone(), Queue::JOBS, message).appended(&history));
    let parent = JobId::new(actor.clone(), id);
    changes.extend(entries.open_children().filter_map(|begun| {
        Some(JobEvent::retry_child(&begun.other().parse().ok()?, &parent, &begun.path()))
    }));
    Ok(Rows::new(
        vec![Condition::Message { queue: Queue::record(id), id, version: 0, is_first: true }],
        changes,
    ))
}
