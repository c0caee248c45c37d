//! Starts the job of a due reminder, in the commit that gives the reminder its next time.

use bytes::Bytes;
use quark_core::Result;

use crate::letter::{Letter, StoredDueCall};
use crate::operation::QueuedMessage;
use crate::persist::Pages;
use crate::reminder::DueCall;
use crate::storage::ActorKey;
use crate::storage::queues::Queue;
use crate::turn_changes::TurnChanges;
use crate::type_context::{TypeContext, silo_ended};

/// The number of messages that are read at a time.
const PAGE: usize = 500;

/// Returns the changes that start the job. A reminder that repeats starts none while its last one has not ended.
pub(super) async fn start(
    context: &TypeContext,
    actor: &ActorKey,
    (method, arguments, encoding): (&str, Bytes, &str),
    call: &DueCall,
    repeats: bool,
) -> Result<TurnChanges> {
    let (mut changes, ActorKey { actor_type, actor_id }) = (TurnChanges::default(), actor);
    if repeats && has_job(context, actor, &call.reminder).await? {
        tracing::warn!(target: quark_core::HANDLER, %actor_type, %actor_id, reminder = %call.reminder,
            "a reminder leaves out a time, because its last job has not ended");
        return Ok(changes);
    }
    let letter = Letter::encoded((actor_type.clone(), actor_id.clone()), method, arguments, encoding);
    let mut letter = letter.seal(Some(actor), context.caller().ok_or_else(silo_ended)?)?;
    letter.body.due_call = Some(Box::new(StoredDueCall::from(call)));
    changes.rows().enqueue(&letter, Queue::of(actor), Queue::JOBS)?;
    Ok(changes)
}

async fn has_job(context: &TypeContext, actor: &ActorKey, reminder: &str) -> Result<bool> {
    // In the order in which a job passes them, so that one which moves meanwhile is not missed.
    for queue in [Queue::of(actor), Queue::JOBS] {
        let mut pages = Pages::of(context.link()?, actor, queue.clone());
        while let Some(page) = pages.next(PAGE).await? {
            for stored in page {
                let due_call = QueuedMessage::new(actor.clone(), queue.clone(), stored).due_call();
                if due_call.is_some_and(|call| call.reminder == reminder) {
                    return Ok(true);
                }
            }
        }
    }
    Ok(false)
}
