//! Stores a signal with a job, and finds the job that a signal for an id reaches.

use bytes::Bytes;
use prost::Message;
use quark_core::Result;

use super::{lines, order, reads};
use crate::operation::QueuedMessage;
use crate::operation::job::{OpenJobs, StoredJob};
use crate::operation::journal::Entry;
use crate::persist::StoreLink;
use crate::schedule::wakeup::Wake;
use crate::storage::ActorKey;
use crate::storage::jobs::JobRow;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Signal {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    /// In JSON.
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) value: Bytes,
    /// Random, and the same if the request is repeated.
    #[prost(string, tag = "3")]
    pub(crate) request: String,
}

/// Returns the job as it was last read, and false if it has ended before the signal.
pub(crate) async fn send(
    link: &StoreLink,
    job: StoredJob,
    signal: &Signal,
    wake: Wake<'_>,
) -> Result<(Option<StoredJob>, bool)> {
    let Signal { name, value, request } = signal;
    let entry = Entry::of_signal(name, value.clone(), link.now().await?.shown, request.clone())?;
    let mut found = Some(job);
    while let Some(job) = found.as_ref().filter(|job| !job.status().has_ended()) {
        // An arrival may turn out to lead to another job.
        if OpenJobs::is_arrival(job.row()) && job.row().verdict.is_none() {
            lines::catch_up(link, job.actor(), wake).await?;
        } else if lines::commit(link, job.actor(), job.rows(vec![job.journal().news(&entry)]), None, wake)
            .await?
        {
            return Ok((found, true));
        }
        found = reads::load_known(link, job.id()).await?;
    }
    let Some(job) = found else { return Ok((None, false)) };
    let is_repetition =
        reads::entries(link, job.id()).await?.signal(name).is_some_and(|stored| stored.other() == request);
    Ok((Some(job), is_repetition))
}

/// Returns the oldest job of a task and an id that has not ended, and has no verdict.
pub(crate) async fn oldest(link: &StoreLink, actor: &ActorKey, wake: Wake<'_>) -> Result<Option<StoredJob>> {
    // A turn starts a task by a message, which its owner may not have read yet.
    for listed in
        link.queues_of(actor, usize::MAX).await?.into_iter().filter(|listed| listed.queue.is_for_turns())
    {
        if let Some(message) = link.first_message(actor.clone(), listed.queue.clone()).await? {
            let message = QueuedMessage::new(actor.clone(), listed.queue, message);
            if message.body().is_task() {
                lines::commit(link, actor, order::moved(link, &message, wake).await?, None, wake).await?;
            }
        }
    }
    lines::catch_up(link, actor, wake).await?;
    let open = reads::open_rows(link, actor).await?.into_iter().filter(|row| row.verdict.is_none());
    Ok(open.min_by_key(|row: &JobRow| (row.state.is_delayed, row.number)).map(StoredJob::listed))
}
