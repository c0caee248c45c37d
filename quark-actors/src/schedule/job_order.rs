//! Keeps an actor's jobs in order with its messages.
//!
//! A job waits in the queue of its sender until the messages before it are handled, and only then joins the actor's jobs. So a job
//! that an actor starts itself takes that way too, unless no such message is left. And a cancellation must look into those queues.

use quark_core::Result;

use crate::operation::QueuedMessage;
use crate::operation::job::{JobEnd, cancellation, is_remembered};
use crate::operation::journal::Entries;
use crate::persist::{Pages, StoreLink};
use crate::rows::{Rows, is_cancellation};
use crate::storage::ActorKey;
use crate::storage::commit::RowChange;
use crate::storage::queues::Queue;
use crate::type_context::TypeContext;

/// The number of messages that are read at a time.
const PAGE: usize = 500;

/// Completes the rows of an actor's commit.
pub(super) async fn arrange(
    context: &TypeContext,
    link: &StoreLink,
    actor: &ActorKey,
    deletes: bool,
    rows: &mut Rows,
) -> Result<()> {
    let (own, cancelled) = (Queue::of(actor), rows.changes().iter().rposition(is_cancellation));
    let mut has_messages = None;
    for (position, change) in rows.changes_mut().iter_mut().enumerate() {
        let RowChange::Append { to, queue, .. } = change else { continue };
        if to == actor && *queue == own {
            has_messages = Some(true);
        } else if to == actor && *queue == Queue::JOBS && Some(position) > cancelled {
            if has_messages.is_none() {
                has_messages = Some(link.first_message(actor.clone(), own.clone()).await?.is_some());
            }
            if has_messages == Some(true) {
                *queue = own.clone();
            }
        }
    }
    if cancelled.is_some() { cancel_waiting(context, link, actor, deletes, rows).await } else { Ok(()) }
}

async fn cancel_waiting(
    context: &TypeContext,
    link: &StoreLink,
    actor: &ActorKey,
    deletes: bool,
    rows: &mut Rows,
) -> Result<()> {
    for summary in link.queues_of(actor, usize::MAX).await? {
        let (queue, mut left) = (summary.queue, summary.length);
        let mut pages = Pages::of(link, actor, queue.clone());
        while left > 0
            && queue.is_for_turns()
            && rows.cancels(&queue, summary.sent)
            && let Some(page) = pages.next(PAGE).await?
        {
            left = left.saturating_sub(page.len() as u64);
            for message in page {
                let message = QueuedMessage::new(actor.clone(), queue.clone(), message);
                if context.operations().is_job(message.method()) && rows.cancels(&queue, message.sent()) {
                    // It may be on its way to the actor's jobs.
                    for queue in [queue.clone(), Queue::JOBS] {
                        rows.push(RowChange::Remove { queue, id: message.id() });
                    }
                    if is_remembered(context, &message) && !rows.forgets() {
                        let (job, entries) = (&message, &Entries::default());
                        let outcome = &Err(cancellation("was cancelled by its actor"));
                        rows.append(
                            JobEnd { context, job, history: job.history(), entries, outcome, deletes }.rows(),
                        );
                    }
                }
            }
        }
    }
    Ok(())
}
