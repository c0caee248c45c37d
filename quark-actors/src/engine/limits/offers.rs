//! A slot is an offer, which a limit takes back from a job that no silo comes to run, or that is [in the way](crate::rules::jobs::Places).

use std::time::Duration;

use futures_util::future::try_join_all;
use quark_core::Result;

use crate::engine::jobs::{lines, reads};
use crate::engine::wakeup::Wake;
use crate::persist::StoreLink;
use crate::rules::jobs::{JobId, Phase, PlaceEvent, PlaceEventKind};
use crate::rules::workflows::{Entry, EntryKind};
use crate::storage::jobs::{JobQuery, JobRow, JobStatus, Stage};
use crate::values::limit::OFFER;

/// The time after which a job that runs is looked at again, in case its silo ends.
const NEXT_LOOK: Duration = Duration::from_secs(30);
/// The longest time between two looks at a child for whose slot others wait.
const RAREST_LOOK: Duration = Duration::from_secs(3600);
/// The most jobs that such a look follows, and about the most that a limit remembers of them.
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

/// Tells the limits of a step, through the first, which other jobs its child waits for. Returns the time until the next look.
async fn lend_to_jobs_ahead(
    link: &StoreLink,
    child: &JobId,
    limit: &str,
    ticket: &str,
    wake: Wake<'_>,
) -> Result<Option<Duration>> {
    // The job of an actor may still be a message.
    let Some(job) = reads::load(link, child).await? else { return Ok(Some(NEXT_LOOK)) };
    if job.status().has_ended() {
        return Ok(None);
    }
    let mut event = PlaceEvent::new(ticket.to_owned(), PlaceEventKind::Numbers, Vec::new());
    event.ahead = jobs_ahead(link, job.row()).await?.iter().map(|job| job.message().to_string()).collect();
    if !event.ahead.is_empty() {
        lines::commit(link, child.actor(), vec![event.sent_to(limit)].into(), None, wake).await?;
    }
    // It may start further descendants at any time.
    let age = link.now().await?.shown.duration_since(job.row().start.sent).unwrap_or_default();
    Ok(Some(age.clamp(OFFER, RAREST_LOOK)))
}

/// Returns the jobs behind which this one is queued, or any job that it waits for.
async fn jobs_ahead(link: &StoreLink, job: &JobRow) -> Result<Vec<JobId>> {
    let (mut ahead, mut awaited) = (Vec::new(), vec![job.clone()]);
    // Depth first, so that a wide family is followed to the end of some branch. Later looks find the rest.
    for _ in 0..MAX_AHEAD {
        let Some(job) = awaited.pop().filter(|_| ahead.len() < MAX_AHEAD) else { break };
        if Phase::of(&job) == Phase::Ordered && !job.is_first {
            let query = JobQuery::OfActor(job.id.actor().clone(), Stage::Ordered);
            let mut line = link.find_jobs(query, None, MAX_AHEAD).await?;
            line.retain(|other| other.number < job.number && !ahead.contains(&other.id));
            ahead.extend(line.iter().map(|other| other.id.clone()));
            awaited.extend(line.into_iter().find(|other| other.is_first));
        } else if job.state.status == JobStatus::Waiting {
            let entries = reads::entries(link, &job.id).await?;
            let children: Vec<_> = entries.open_children().take(MAX_AHEAD).collect();
            let loads: Vec<_> = children.iter().map(|child| reads::load(link, child)).collect();
            awaited.extend(try_join_all(loads).await?.into_iter().flatten().map(|child| child.row().clone()));
        }
    }
    Ok(ahead)
}
