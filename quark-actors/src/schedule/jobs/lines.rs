//! Starts a job on its terms, and lets delayed jobs join the order. [`OpenJobs`] has the rules. Anybody who has the store may do this.

use std::time::SystemTime;

use quark_core::Result;

use super::reads;
use crate::operation::job::{JobId, OpenJobs, StoredJob};
use crate::persist::StoreLink;
use crate::rows::Rows;
use crate::schedule::wakeup::{Receivers, Wake, Wakeup};
use crate::storage::ActorKey;
use crate::storage::jobs::Stage;
use crate::terms::{IfExists, is_made_id};

/// The most jobs that one commit lets join, and the size of arguments after which it takes no further one.
const AT_ONCE: (usize, usize) = (100, 1 << 20);

/// Returns the rows that start a job, and the job that will run. If they are refused, the plan must be made again. `is_known` if somebody
/// has the job's id already.
pub(crate) async fn plan(
    link: &StoreLink,
    job: &StoredJob,
    is_known: bool,
    wake: Wake<'_>,
) -> Result<(Rows, JobId)> {
    let may_meet = job.body().if_exists() != IfExists::Queue;
    // What a transaction has started with this id goes first, although no worker may have seen it.
    if may_meet || job.body().is_task() && !is_made_id(&job.actor().actor_id) {
        catch_up(link, job.actor(), wake).await?;
    }
    if !may_meet {
        return Ok((job.started().into(), job.id().clone()));
    }
    let mut open = OpenJobs::new(reads::open_rows(link, job.actor()).await?, link.now().await?.shown);
    let runs = open.add(job, is_known);
    Ok((open.into_rows(), runs))
}

/// Applies the terms of an actor's arrivals, and lets its jobs join that are due. Returns the time at which the next is.
pub(crate) async fn catch_up(
    link: &StoreLink,
    actor: &ActorKey,
    wake: Wake<'_>,
) -> Result<Option<SystemTime>> {
    loop {
        let (mut rows, now) = (reads::rows_of(link, actor, Stage::Delayed).await?, link.now().await?.shown);
        if rows.iter().any(OpenJobs::is_arrival) {
            rows = reads::open_rows(link, actor).await?;
        }
        let (mut open, mut count, mut bytes, mut joined) = (OpenJobs::new(rows, now), 0, 0, None);
        while let Some(row) = open.first_due().filter(|_| count < AT_ONCE.0 && bytes < AT_ONCE.1).cloned() {
            count += 1;
            if !OpenJobs::is_arrival(&row) {
                joined.get_or_insert(Wakeup::of_due(&row.start, false));
                open.join(&row.id);
            } else if let Some(arrival) = reads::load(link, &row.id).await? {
                bytes += arrival.body().arguments.len();
                open.admit(&arrival);
            } else {
                break;
            }
        }
        let (next, is_done) = (open.next_due(), open.first_due().is_none());
        if count == 0 || commit(link, actor, open.into_rows(), joined, wake).await? && is_done {
            return Ok(next);
        }
    }
}

/// Commits rows, and wakes those whom they concern. Returns false if they are refused.
pub(crate) async fn commit(
    link: &StoreLink,
    actor: &ActorKey,
    rows: Rows,
    also: Option<Wakeup>,
    wake: Wake<'_>,
) -> Result<bool> {
    let receivers = Receivers::of(&rows);
    let result = link.commit_rows(actor.clone(), rows).await;
    if result != Ok(false) {
        receivers.each(None, wake);
        also.into_iter().for_each(|wakeup| wake(actor.clone(), wakeup));
    }
    result
}
