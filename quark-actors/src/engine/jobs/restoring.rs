//! Stores a [job from outside of the store](PortableJob).

use quark_core::Result;

use super::{migration, reads};
use crate::persist::StoreLink;
use crate::persist::rows::Rows;
use crate::rules::jobs::migration::convert_body;
use crate::rules::jobs::{JobId, PortableJob};

/// Gives a job a row, and stores `last` with the commit that completes it. Returns false if the job has a row, or a condition of `last`
/// does not hold.
pub(crate) async fn restore(link: &StoreLink, id: &JobId, mut job: PortableJob, last: Rows) -> Result<bool> {
    let (due, now) = (job.progress().next_run(), link.now().await?.shown);
    migration::add_to_rows(link, Vec::from_iter(convert_body(id, job.body_mut(), due, now)), now).await?;
    if job.body_mut().is_own_key() {
        migration::note_job_as_key(link).await?;
    }
    let (mut commits, actor) = (job.commits(id), id.actor());
    let required = || Rows::new(last.conditions().to_vec(), Vec::new());
    commits.iter_mut().rev().skip(1).for_each(|rows| rows.append(required()));
    let is_whole = commits.len() == 1;
    commits.last_mut().expect("one at least").append(last);
    for (place, rows) in commits.into_iter().enumerate() {
        if !link.commit_rows(actor.clone(), rows).await? {
            // An earlier attempt may have begun the row.
            if place > 0 || is_whole || !reads::load(link, id).await?.is_some_and(|row| row.is_incomplete()) {
                return Ok(false);
            }
        }
    }
    Ok(true)
}
