//! A slot is an offer, which a limit takes back from a job that no silo comes to run, or that is [in the way](super::places).

use std::time::Duration;

use quark_core::Result;

use crate::limit::OFFER;
use crate::operation::job::JobId;
use crate::persist::StoreLink;
use crate::schedule::jobs::{lines, reads};
use crate::schedule::wakeup::Wake;

/// The time after which a job that runs is looked at again, in case its silo ends.
const NEXT_LOOK: Duration = Duration::from_secs(30);

/// Takes a slot back unless its job runs. Returns the time until the next look; `None` for a slot that its job keeps.
pub(super) async fn take_back(
    link: &StoreLink,
    id: &JobId,
    ticket: &str,
    wake: Wake<'_>,
) -> Result<Option<Duration>> {
    let Some(job) = reads::load(link, id).await?.filter(|job| !job.status().has_ended()) else {
        return Ok(None);
    };
    if job.history().claim.is_some() {
        return Ok(Some(NEXT_LOOK));
    }
    let (entries, journal) = (reads::entries(link, id).await?, job.journal());
    if let Some((asked, is_granted)) = entries.places().find(|(asked, _)| journal.ticket(asked) == ticket) {
        if entries.has_open_child(&asked.path()) {
            return Ok(None);
        }
        let (entry, told) = journal.returned(asked, is_granted && job.has_lost_run());
        let mut rows = job.looking_again();
        rows.extend([told, journal.added(&entry)]);
        lines::commit(link, id.actor(), rows, None, wake).await?;
    }
    Ok(Some(OFFER))
}
