//! Erases jobs that have ended, for a deletion that forgets.
//!
//! A job that is dismissed in that way erases itself when it ends. But it may have ended before it was told, as most children have. So
//! a row in [`Queue::ERASURES`] names it until it is gone.

use futures_util::future::try_join_all;
use quark_core::Result;

use super::reads;
use crate::engine::wakeup::{Receivers, Wake};
use crate::persist::rows::Rows;
use crate::persist::{Pages, StoreLink};
use crate::rules::jobs::{JobId, StoredJob, verdicts};
use crate::rules::workflows::{Dismissal, Entries};
use crate::storage::ActorKey;
use crate::storage::commit::RowChange;
use crate::storage::queues::{Queue, StoredMessage};

/// The number of jobs that are erased at once.
const PAGE: usize = 64;

/// Returns the changes that erase a job which has ended.
pub(crate) async fn of_ended(link: &StoreLink, job: &StoredJob) -> Result<Vec<RowChange>> {
    let entries =
        if job.history().has_steps { reads::entries(link, job.id()).await? } else { Entries::default() };
    Ok(verdicts::erased(job.id(), &entries).into_iter().chain(job.outcome_of_lost_retry()).collect())
}

/// Deals with the rows of one actor. Any silo may do so.
pub(crate) async fn carry_out(link: &StoreLink, actor: &ActorKey, wake: Wake<'_>) -> Result<()> {
    let erase = async |row: StoredMessage| {
        let rows = match reads::load(link, &JobId::new(actor.clone(), row.id)).await? {
            Some(job) if job.status().has_ended() => job.rows(of_ended(link, &job).await?),
            // It may have been retried since it was told.
            Some(job) if job.row().verdict.is_none() => {
                verdicts::dismissed(job.id(), Dismissal::Erased).into()
            }
            Some(_) => return Ok(()),
            None => Rows::from(vec![RowChange::Remove { queue: Queue::ERASURES, id: row.id }]),
        };
        let receivers = Receivers::of(&rows);
        if link.commit_rows(actor.clone(), rows).await? {
            receivers.each(None, wake);
        }
        Ok::<_, quark_core::Error>(())
    };
    let mut pages = Pages::of(link, actor, Queue::ERASURES);
    while let Some(page) = pages.next(PAGE).await? {
        try_join_all(page.into_iter().map(erase).collect::<Vec<_>>()).await?;
    }
    Ok(())
}
