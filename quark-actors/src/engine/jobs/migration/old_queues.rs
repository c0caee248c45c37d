//! Turns the jobs that releases up to 0.2.0 have [kept in queues](OldQueues) into rows. The commit that completes a row removes the job's
//! old rows, and requires them.

use quark_core::Result;

use super::PAGE;
use crate::engine::jobs::restoring::restore;
use crate::persist::{Pages, StoreLink};
use crate::rules::jobs::migration::{Move, OldQueues};
use crate::storage::ActorKey;

pub(super) async fn convert(link: &StoreLink, actor: ActorKey) -> Result<()> {
    let mut old = OldQueues::new(actor.clone());
    let mut queues: Vec<_> =
        link.queues_of(&actor, usize::MAX).await?.into_iter().map(|listed| listed.queue).collect();
    queues.retain(|queue| OldQueues::has(&actor, queue));
    for queue in queues {
        let mut pages = Pages::of(link, &actor, queue.clone());
        while let Some(page) = pages.next(PAGE).await? {
            page.into_iter().for_each(|row| old.add(queue.clone(), row));
        }
    }
    for Move { job, removal, sends } in old.into_moves() {
        let mut last = removal.clone();
        last.extend(sends);
        let is_stored = match job {
            Some((id, job)) => restore(link, &id, job, last).await?,
            None => link.commit_rows(actor.clone(), last).await?,
        };
        if !is_stored {
            // The job has a row already, unless the old rows have changed.
            link.commit_rows(actor.clone(), removal).await?;
        }
    }
    Ok(())
}
