//! A message that its method does not take is *held*: it is set aside without using up an attempt, and sends no `on_error`. Each start
//! of a silo that owns its actor tries it once.

use quark_core::{Result, Text};

use crate::engine::runs::holders;
use crate::persist::type_context::{TypeContext, silo_ended};
use crate::rules::runs::QueuedMessage;
use crate::storage::queues::Queue;

/// The number of messages that are read at a time.
const PAGE: usize = 256;

/// Puts the held messages of an actor that this silo has not tried back into their queues. Returns true if there are any.
pub(crate) async fn take_back(context: &TypeContext, id: &Text) -> Result<bool> {
    let (link, actor) = (context.link()?, context.key(id));
    let own = holders::own_start(context.caller().ok_or_else(silo_ended)?);
    let (now, mut after, mut has_any) = (link.now().await?.shown, None, false);
    loop {
        let page = link.read_queue(actor.clone(), Queue::ASIDE, after, PAGE).await?;
        let Some((last, _)) = page.last() else { return Ok(has_any) };
        after = Some(*last);
        for (_, stored) in page {
            let message = QueuedMessage::new(actor.clone(), Queue::ASIDE, stored);
            let history = message.history();
            if history.is_held_by_others(own)
                && !history.has_outlived_keys(now)
                && let Some(rows) = message.retried(now)
            {
                has_any |= link.commit_rows(actor.clone(), rows).await?;
            }
        }
    }
}
