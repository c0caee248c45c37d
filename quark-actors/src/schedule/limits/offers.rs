//! A slot is an offer, which a limit takes back from a job that no silo comes to run, or that is [in the way](super::places).

use std::time::Duration;

use quark_core::Result;

use crate::limit::OFFER;
use crate::operation::job::{JobId, Phase, PlaceEvent, PlaceEventKind};
use crate::operation::journal::{Entry, EntryKind};
use crate::persist::StoreLink;
use crate::schedule::jobs::{lines, reads};
use crate::schedule::wakeup::Wake;
use crate::storage::jobs::{JobQuery, Stage};

/// The time after which a job that runs is looked at again, in case its silo ends.
const NEXT_LOOK: Duration = Duration::from_secs(30);
/// The most jobs ahead of a child that a limit remembers at a time.
const MAX_AHEAD: usize = 100;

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
            let Some(child) = entries.get(&asked.path(), EntryKind::Begun).and_then(Entry::child) else {
                return Ok(None);
            };
            return lend_to_jobs_ahead(link, &child, asked.other(), ticket, wake).await;
        }
        let (entry, told) = journal.returned(asked, is_granted && job.has_lost_run());
        let mut rows = job.looking_again();
        rows.extend([told, journal.added(&entry)]);
        lines::commit(link, id.actor(), rows, None, wake).await?;
    }
    Ok(Some(OFFER))
}

/// Tells the limits of a step, through the first, which jobs its child is queued behind. Returns the time until the next look.
async fn lend_to_jobs_ahead(
    link: &StoreLink,
    id: &JobId,
    limit: &str,
    ticket: &str,
    wake: Wake<'_>,
) -> Result<Option<Duration>> {
    // The job of an actor may still be a message.
    let Some(child) = reads::load(link, id).await? else { return Ok(Some(NEXT_LOOK)) };
    let child = child.row();
    match Phase::of(child) {
        Phase::Arrived | Phase::Delayed => {
            let now = link.now().await?.shown;
            let delay = child.state.wakes.and_then(|wakes| wakes.duration_since(now).ok());
            Ok(Some(delay.unwrap_or_default() + OFFER))
        }
        Phase::Ordered if !child.is_first => {
            let mut ahead = link
                .find_jobs(JobQuery::OfActor(id.actor().clone(), Stage::Ordered), None, MAX_AHEAD)
                .await?;
            let is_all = ahead.iter().any(|job| job.id == *id);
            ahead.retain(|job| job.number < child.number);
            let mut event = PlaceEvent::new(ticket.to_owned(), PlaceEventKind::Numbers, Vec::new());
            event.ahead = ahead.iter().map(|job| job.id.message().to_string()).collect();
            lines::commit(link, id.actor(), vec![event.sent_to(limit)].into(), None, wake).await?;
            Ok((!is_all).then_some(OFFER))
        }
        Phase::Ordered | Phase::Ended | Phase::Alias => Ok(None),
    }
}
