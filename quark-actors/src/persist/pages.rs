//! Reads one queue from its front, page by page.

use quark_core::Result;

use super::link::StoreLink;
use crate::storage::ActorKey;
use crate::storage::queues::{Queue, StoredMessage};

pub(crate) struct Pages<'a> {
    link: &'a StoreLink,
    actor: &'a ActorKey,
    queue: Queue,
    after: Option<u64>,
}

impl<'a> Pages<'a> {
    pub(crate) fn of(link: &'a StoreLink, actor: &'a ActorKey, queue: Queue) -> Self {
        Self { link, actor, queue, after: None }
    }

    /// Returns `None` at the end. A short page is not the end, because stores also limit its bytes.
    pub(crate) async fn next(&mut self, most: usize) -> Result<Option<Vec<StoredMessage>>> {
        let page = self.link.read_queue(self.actor.clone(), self.queue.clone(), self.after, most).await?;
        let Some((last, _)) = page.last() else { return Ok(None) };
        self.after = Some(*last);
        Ok(Some(page.into_iter().map(|(_, message)| message).collect()))
    }
}
