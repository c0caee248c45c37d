//! Spares a job the replay for each child of a group that ends. The rules are those of its note, `Gathering`.

use std::time::SystemTime;

use quark_core::{ErrorKind, Result};

use super::reads;
use crate::persist::StoreLink;
use crate::persist::rows::Rows;
use crate::rules::jobs::StoredJob;

/// Returns the rows that count the news of a job which need not run for it; `None` if the job must run.
pub(crate) async fn counted(link: &StoreLink, job: &StoredJob, now: SystemTime) -> Result<Option<Rows>> {
    let Some(first) = job.gathering(now) else { return Ok(None) };
    let mut gathering = Some(first);
    let count = |position, _, entry| gathering = gathering.and_then(|so_far| so_far.after(position, &entry));
    match reads::each_entry(link, job.id(), first.position(), count).await {
        Ok(_) => Ok(gathering.map(|gathering| job.gathered(gathering))),
        // A run reports a damaged journal.
        Err(error) if error.kind() == ErrorKind::HandlerFailed => Ok(None),
        Err(error) => Err(error),
    }
}
