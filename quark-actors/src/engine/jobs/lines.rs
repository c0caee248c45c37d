//! Loads the [line](Line) of an actor, finds a job in it, and commits what a command makes of it.
//!
//! A command first has the line take in its arrivals. The job of a task without a chosen id has none to meet, and is spared that read.

use std::time::{Duration, SystemTime};

use futures_util::future::try_join_all;
use quark_core::{Error, ErrorKind, Result};
use tokio::time::{Instant, sleep};

use super::reads;
use crate::engine::wakeup::{Receivers, Wake, Wakeup};
use crate::persist::StoreLink;
use crate::persist::rows::Rows;
use crate::persist::type_context::TypeContext;
use crate::rules::jobs::{Change, Command, JobId, Line, Skipped, StoredJob, Way};
use crate::rules::runs::QueuedMessage;
use crate::storage::ActorKey;
use crate::storage::jobs::{JobQuery, JobRow, Stage};
use crate::storage::queues::Queue;
use crate::values::start_options::IfExists;

/// The most messages of an actor to itself among which a job is looked for.
const MAX_OWN_MESSAGES: usize = 1_000;
/// The number of delayed jobs from which a start that meets no other job leaves the arrivals of its line to a worker.
const MANY_DELAYED: usize = 16;
/// The number of arrivals that are read together, with their arguments.
const ARRIVALS_AT_ONCE: usize = 20;
/// The longest pause before a long line is read again, while somebody else takes it in.
const LONGEST_PAUSE: Duration = Duration::from_secs(5);

/// A job where it was found.
pub(crate) enum Found {
    Row(StoredJob),
    /// The job of an actor that has no row yet: its transaction has just committed, or it waits behind messages.
    Message(StoredJob),
}

impl Found {
    pub(crate) fn into_job(self) -> StoredJob {
        let (Self::Row(job) | Self::Message(job)) = self;
        job
    }

    /// # Errors
    /// `OVERLOADED` for a message, which takes no command yet.
    pub(crate) fn into_row(self) -> Result<StoredJob> {
        match self {
            Self::Row(job) => Ok(job),
            Self::Message(job) => Err(Error::new(
                ErrorKind::Overloaded,
                format!("the job {} has not reached its actor yet", job.id()),
            )),
        }
    }
}

/// What has become of a command.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Applied {
    Stored,
    Skipped(Skipped),
    /// The job has changed since it was read.
    Outdated,
}

/// Finds a job, or the one that runs in its place. It writes nothing.
pub(crate) async fn look_up(link: &StoreLink, id: &JobId) -> Result<Option<Found>> {
    if let Some(job) = reads::load_known(link, id).await? {
        return Ok(Some(Found::Row(job)));
    }
    let message = match link.handed_in(id.actor().clone(), id.message()).await? {
        Some(message) => Some(QueuedMessage::new(id.actor().clone(), Queue::TRANSACTIONS, message)),
        None => {
            own_messages(link, id.actor()).await?.into_iter().find(|message| message.id() == id.message())
        }
    };
    match &message {
        Some(message) => Ok(Some(Found::Message(message.into()))),
        // It may have got its row meanwhile.
        None => Ok(reads::load_known(link, id).await?.map(Found::Row)),
    }
}

/// The same for a job that must be there.
///
/// # Errors
/// `INVALID_ARGUMENT` if the job is not known; those of the store.
pub(crate) async fn find(link: &StoreLink, id: &JobId) -> Result<Found> {
    look_up(link, id).await?.ok_or_else(|| unknown(id))
}

pub(crate) fn unknown(id: &JobId) -> Error {
    let problem = "no such job is known: it has ended more than keep_jobs ago, had neither a handle nor steps, was forgotten, or was never committed";
    Error::invalid("id", id.to_string(), problem)
}

/// Same as [`look_up`] for a command. An arrival may turn out to lead to another job.
pub(crate) async fn load(link: &StoreLink, id: &JobId, wake: Wake<'_>) -> Result<Option<Found>> {
    match look_up(link, id).await? {
        Some(Found::Row(job)) if job.may_meet_arrivals() => {
            take_in(link, id.actor(), wake).await?;
            look_up(link, id).await
        }
        found => Ok(found),
    }
}

/// Returns the first of the messages that an actor has sent to itself. Its jobs wait among them until the earlier ones are handled.
pub(crate) async fn own_messages(link: &StoreLink, actor: &ActorKey) -> Result<Vec<QueuedMessage>> {
    let page = link.read_queue(actor.clone(), Queue::of(actor), None, MAX_OWN_MESSAGES).await?;
    Ok(page.into_iter().map(|(_, row)| QueuedMessage::new(actor.clone(), Queue::of(actor), row)).collect())
}

/// Admits the arrivals of a line, and lets its jobs join that are due. Returns the time at which the next is.
pub(crate) async fn take_in(
    link: &StoreLink,
    actor: &ActorKey,
    wake: Wake<'_>,
) -> Result<Option<SystemTime>> {
    admit(link, actor, None, None, wake).await
}

/// The same in a silo that has the type, and so knows how long its aliases are kept.
pub(crate) async fn take_in_for(
    context: &TypeContext,
    actor: &ActorKey,
    wake: Wake<'_>,
) -> Result<Option<SystemTime>> {
    admit(context.link()?, actor, Some(context.operations().keep_jobs), None, wake).await
}

/// The same as if this job had ended, so that no start with `skip` leads to it.
pub(crate) async fn take_in_after(context: &TypeContext, job: &JobId, wake: Wake<'_>) -> Result<()> {
    admit(context.link()?, job.actor(), Some(context.operations().keep_jobs), Some(job), wake).await.map(drop)
}

async fn admit(
    link: &StoreLink,
    actor: &ActorKey,
    keep_jobs: Option<Duration>,
    ending: Option<&JobId>,
    wake: Wake<'_>,
) -> Result<Option<SystemTime>> {
    // Only an arrival that may meet another job needs the whole line.
    let mut is_whole = false;
    'read: loop {
        let (rows, now) = match is_whole {
            true => (reads::open_rows(link, actor).await?, link.now().await?.shown),
            false => due_part(link, actor).await?,
        };
        let mut line = Line::new(rows, now).without(ending);
        loop {
            let (first, began) = (line.next_to_take_in().cloned(), Instant::now());
            let mut loaded = Vec::<StoredJob>::new();
            while let Some(id) = line.next_arrival() {
                if loaded.iter().all(|job| *job.id() != id) {
                    let reads = line.arrivals().take(ARRIVALS_AT_ONCE).map(|id| reads::load(link, id));
                    loaded = try_join_all(Vec::from_iter(reads)).await?.into_iter().flatten().collect();
                }
                let Some(arrival) = loaded.iter().find(|job| *job.id() == id) else { break };
                if !is_whole && arrival.body().if_exists() != IfExists::Queue {
                    is_whole = true;
                    continue 'read;
                }
                read_predecessor(link, &mut line, arrival).await?;
                drop(line.apply(arrival, &Command::Admit(keep_jobs)));
            }
            let (is_full, next, (rows, joined)) = (line.is_full(), line.next_due(), line.take_rows());
            let joined = joined.map(|job| Wakeup::of_due(&job, false));
            let is_stored = rows.is_empty() || commit(link, actor, rows, joined, wake).await?;
            match first.filter(|_| is_full) {
                _ if is_stored && next.is_none_or(|next| next > now) => return Ok(next),
                Some(_) if is_stored => continue,
                // Without a pause, the loser would read the whole line for each commit of the winner. So it leaves the winner
                // the time for half of the rest.
                Some(first) if has_changed(link, &first).await? => {
                    sleep(LONGEST_PAUSE.min(began.elapsed() * line.commits_left() / 2)).await;
                }
                _ => {}
            }
            break;
        }
    }
}

/// Returns the arrivals of a line, and its delayed jobs up to one that is not due, with the time by which it has judged that.
async fn due_part(link: &StoreLink, actor: &ActorKey) -> Result<(Vec<JobRow>, SystemTime)> {
    let mut now = link.now().await?.shown;
    let is_not_due = |row: &JobRow| {
        now = link.estimated_time().unwrap_or(now);
        Line::joins_after(row, now)
    };
    let rows = reads::rows_until(link, JobQuery::Delays(actor.clone()), is_not_due).await?;
    Ok((rows, now))
}

async fn has_changed(link: &StoreLink, job: &StoredJob) -> Result<bool> {
    let stored = reads::load(link, job.id()).await?;
    Ok(stored.is_none_or(|stored| stored.row().state.version != job.row().state.version))
}

/// Tells a line what has become of the predecessor of a job that it is to start or admit.
async fn read_predecessor(link: &StoreLink, line: &mut Line, job: &StoredJob) -> Result<()> {
    let Some(id) = line.unread_predecessor(job) else { return Ok(()) };
    let predecessor = reads::load(link, &id).await?;
    let first_of_loop = predecessor.as_ref().map_or(id.message(), StoredJob::first_of_loop);
    let verdict = match predecessor {
        Some(predecessor) if predecessor.row().verdict.is_some() => {
            Box::pin(reads::entries(link, &id)).await?.verdict()
        }
        _ => None,
    };
    line.set_predecessor(id, first_of_loop, verdict.as_ref());
    Ok(())
}

/// Returns the rows of a command and the job that it has come to, or why it does nothing. If the rows are refused, ask again.
pub(crate) async fn plan(
    link: &StoreLink,
    job: &StoredJob,
    command: &Command<'_>,
) -> Result<std::result::Result<(Rows, JobId), Skipped>> {
    let (is_start, now) = (matches!(command, Command::Start { .. }), link.now().await?.shown);
    let from_end = |stage| {
        let enough = move |row: &JobRow| is_start && Line::ends_search(job, row, now);
        reads::rows_until(link, JobQuery::LastOfActor(job.actor().clone(), stage), enough)
    };
    // The time of the search, so that the job which has ended it has not expired meanwhile.
    let mut line = Line::new(reads::by_stages(command.stages(job), from_end).await?, now);
    if is_start {
        read_predecessor(link, &mut line, job).await?;
    }
    Ok(line.apply(job, command).map(|id| (line.take_rows().0, id)))
}

/// The same for a start, whose rows its caller commits with a key or a message.
pub(crate) async fn plan_start(
    link: &StoreLink,
    job: &StoredJob,
    is_known: bool,
    wake: Wake<'_>,
) -> Result<(Rows, JobId)> {
    if job.body().is_withdrawn() {
        return Ok((job.started(Way::Arrival).into(), job.id().clone()));
    } else if job.body().if_exists() != IfExists::Queue {
        take_in(link, job.actor(), wake).await?;
    } else if job.predecessor().is_some() {
        // The verdict of its predecessor could have the start refused, and only a start that may meet other jobs is planned again.
        return Ok((job.started(Way::Arrival).into(), job.id().clone()));
    } else if job.may_meet_arrivals() {
        let delayed = JobQuery::OfActor(job.actor().clone(), Stage::Delayed);
        match link.find_jobs(delayed, None, MANY_DELAYED).await?.len() {
            0 => {}
            1..MANY_DELAYED => drop(take_in(link, job.actor(), wake).await?),
            _ => return Ok((job.started_unseen(), job.id().clone())),
        }
    }
    let planned = plan(link, job, &Command::Start { is_known }).await?;
    planned.map_err(|skipped| Error::new(ErrorKind::Internal, skipped.words()))
}

/// Commits the change of a job that was [loaded](load).
pub(crate) async fn apply(
    link: &StoreLink,
    job: &StoredJob,
    change: Change<'_>,
    wake: Wake<'_>,
) -> Result<Applied> {
    Ok(match plan(link, job, &Command::Change(change)).await? {
        Ok((rows, _)) => match commit(link, job.actor(), rows, None, wake).await? {
            true => Applied::Stored,
            false => Applied::Outdated,
        },
        Err(skipped) => Applied::Skipped(skipped),
    })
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
