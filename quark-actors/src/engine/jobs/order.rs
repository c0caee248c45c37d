//! Keeps an actor's jobs in order with its messages.
//!
//! A job waits in the queue of its sender until the messages before it are handled, and only then gets its row. So a job that an actor
//! starts itself takes that way too, unless no such message is left.

use quark_core::Result;

use super::{lines, reads};
use crate::engine::wakeup::Wake;
use crate::persist::StoreLink;
use crate::persist::rows::Rows;
use crate::persist::type_context::TypeContext;
use crate::rules::jobs::{StoredJob, Way};
use crate::rules::runs::QueuedMessage;
use crate::storage::ActorKey;
use crate::storage::commit::RowChange;
use crate::storage::queues::Queue;
use crate::values::start_options::IfExists;

/// Turns the jobs that an actor sends to itself in a commit into rows, as far as they need not wait. Leaves out those that it cancels.
pub(crate) async fn arrange(
    context: &TypeContext,
    actor: &ActorKey,
    deletes: bool,
    rows: &mut Rows,
) -> Result<()> {
    let (own, cancelled) = (Queue::of(actor), rows.last_cancellation().unwrap_or_default());
    // A deletion clears that queue.
    let mut must_wait = deletes.then_some(true);
    for (position, change) in rows.take_changes().into_iter().enumerate() {
        let message = match &change {
            RowChange::Append { to, queue, message } if to == actor && *queue == own => {
                QueuedMessage::new(actor.clone(), own.clone(), message.clone())
            }
            _ => {
                rows.push(change);
                continue;
            }
        };
        if !context.operations().is_job(message.method()) {
            must_wait = Some(true);
        } else if position < cancelled {
            continue;
        } else if message.body().has_delay() || message.body().if_exists() != IfExists::Queue {
            // Its terms need the time of this commit, or a look at the other jobs.
            must_wait = Some(true);
        } else if must_wait.is_none() {
            must_wait = Some(context.link()?.first_message(actor.clone(), own.clone()).await?.is_some());
        }
        let started = || StoredJob::from(&message).started(Way::InLine);
        rows.extend(if must_wait == Some(true) { vec![change] } else { started() });
    }
    Ok(())
}

/// Returns the rows that take a job from the front of its queue to the end of the actor's jobs.
pub(crate) async fn moved(link: &StoreLink, message: &QueuedMessage, wake: Wake<'_>) -> Result<Rows> {
    let (job, mut rows) = (StoredJob::from(message), message.rows_at(true, vec![message.removal()]));
    if message.is_fresh() {
        // A transaction has got the id of its message.
        rows.append(lines::plan_start(link, &job, *message.queue() == Queue::TRANSACTIONS, wake).await?.0);
    } else if reads::load(link, job.id()).await?.is_none() {
        rows.append(job.started_with(message.history()));
    }
    Ok(rows)
}
