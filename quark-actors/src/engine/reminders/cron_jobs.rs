//! Gives the passed times of a reminder to a job, in the commit that gives the reminder its next time. `rules/jobs/scheduled.rs` says which
//! job that is.

use std::time::SystemTime;

use quark_core::Result;

use super::{declared_crons, task_schedules};
use crate::base::cron::Cron;
use crate::engine::jobs::{endings, reads};
use crate::persist::rows::Rows;
use crate::persist::turn_changes::TurnChanges;
use crate::persist::type_context::{TypeContext, silo_ended};
use crate::persist::{Pages, StoreLink};
use crate::rules::jobs::StoredJob;
use crate::rules::runs::{Operation, QueuedMessage, StoredWork};
use crate::storage::jobs::JobId;
use crate::storage::queues::{MessageId, Queue};
use crate::storage::{ActorKey, Reminder};
use crate::values::letter::{Letter, OutgoingMessage, StoredDueCall};
use crate::values::reminder::DueCall;

/// The number of messages that are read at a time.
const PAGE: usize = 500;

/// Returns true if a reminder with this method starts a job.
pub(super) fn starts_job(context: &TypeContext, method: &str) -> bool {
    context.operations().is_job(method) || context.is_task() && method == task_schedules::METHOD
}

/// Returns the changes that give the times of `call` to a job. `next` is the next time of a reminder that repeats.
pub(crate) async fn start(
    context: &TypeContext,
    actor: &ActorKey,
    (reminder, method): (&Reminder, &str),
    call: &DueCall,
    next: Option<SystemTime>,
) -> Result<TurnChanges> {
    let (mut new, mut changes) = (new_job(context, actor, (reminder, method))?, TurnChanges::default());
    let mut times = StoredDueCall::from(call);
    let last = match next {
        Some(_) => last_job(context.link()?, actor, &call.reminder).await?,
        None => None,
    };
    if last.is_some() {
        let ActorKey { actor_type, actor_id } = actor;
        tracing::warn!(target: quark_core::HANDLER, %actor_type, %actor_id, reminder = %call.reminder,
            "a time of a schedule waits, because its last job has not ended");
    }
    match last {
        Some(StoredWork::Job(last)) => {
            new.body.due_call = Some(Box::new(times.clone()));
            if let Some(rows) = last.taking_times_of(&new.body) {
                changes.rows().append(rows);
                return Ok(changes);
            }
            times.is_follower = true;
        }
        // It has no row yet that could count further times, so the new job takes its place.
        Some(StoredWork::Message(last)) => {
            changes.rows().append(last.rows_at(false, vec![last.removal()]));
            if let Some(first) = last.body().due_call.as_deref() {
                times = StoredDueCall::from(&DueCall::from(first).followed_by(call));
                times.is_follower = first.is_follower;
            }
        }
        None => {}
    }
    new.body.due_call = Some(Box::new(times));
    // A store that was restored repeats a time of a cron under the same id. Other reminders may be set for one time twice.
    let id = match Cron::split(&reminder.method) {
        Ok((Some(_), _)) => Operation::reminder(actor, &reminder.name, call.due, 0).id.parse()?,
        _ => MessageId::random(),
    };
    changes.rows().enqueue_as(id, &new, Queue::of(actor))?;
    changes.rows().extend(declared_crons::note_of_run(&reminder.name, context.now(), next));
    Ok(changes)
}

fn new_job(
    context: &TypeContext,
    actor: &ActorKey,
    (reminder, method): (&Reminder, &str),
) -> Result<OutgoingMessage> {
    let to = (actor.actor_type.clone(), actor.actor_id.clone());
    let letter = match method {
        task_schedules::METHOD => task_schedules::letter(actor, reminder)?,
        _ => Letter::encoded(to, method, reminder.arguments.clone(), reminder.encoding.clone()),
    };
    context.addressed(letter).seal(Some(actor), context.caller().ok_or_else(silo_ended)?)
}

/// Returns the rows that cancel the follower of a job that is cancelled. They belong to the commit of that job's end.
pub(crate) async fn cancellation_of_follower(link: &StoreLink, job: &StoredJob) -> Result<Rows> {
    let mut rows = Rows::default();
    let Some(call) = job.due_call() else { return Ok(rows) };
    for other in open_jobs(link, job.actor(), &call.reminder).await? {
        if let Some(other) = other.job().filter(|other| other.id() != job.id() && other.is_waiting_follower())
        {
            rows.push(other.cancelled("was cancelled with the job before it in its schedule"));
        }
    }
    Ok(rows)
}

/// Cancels a follower that is about to begin, if its schedule is gone or paused. Returns true if it has.
pub(crate) async fn cancel_if_unscheduled(link: &StoreLink, follower: &StoredJob) -> Result<bool> {
    let Some(call) = follower.due_call() else { return Ok(false) };
    let reminder = link.load_reminder(follower.actor().clone(), call.reminder).await?;
    let verdict = follower.cancelled(match reminder.filter(|reminder| reminder.every.is_some()) {
        None => "was cancelled, because its schedule has ended",
        Some(reminder) if reminder.is_paused() => "was cancelled, because its schedule is paused",
        Some(_) => return Ok(false),
    });
    link.commit_rows(follower.actor().clone(), follower.rows(vec![verdict])).await
}

/// Returns the first of the open jobs of a reminder, with the number of times that have come since its start, and wait.
pub(crate) async fn open_job(
    link: &StoreLink,
    actor: &ActorKey,
    reminder: &str,
) -> Result<Option<(JobId, u64)>> {
    let jobs = open_jobs(link, actor, reminder).await?;
    let Some((first, followers)) = jobs.split_first() else { return Ok(None) };
    let missed = |job: &StoredWork| job.due_call().map_or(0, |call| call.missed);
    let has_taken = first.job().is_some_and(|job| job.has_taken_times() && job.history().began.is_none());
    let of_followers: u64 = followers.iter().map(|job| missed(job).saturating_add(1)).sum();
    let times = of_followers + if has_taken { missed(first) } else { 0 };
    Ok(Some((JobId::new(actor.clone(), first.id()), times)))
}

/// Returns the last job of this reminder, unless that has ended. It ends one that has expired, because no worker may take its queue. The
/// start that follows wakes those who are concerned.
async fn last_job(link: &StoreLink, actor: &ActorKey, reminder: &str) -> Result<Option<StoredWork>> {
    for last in open_jobs(link, actor, reminder).await?.into_iter().rev() {
        let StoredWork::Job(job) = last else { return Ok(Some(last)) };
        let job = endings::unless_expired(link, job, &|_, _| {}).await?;
        if !job.status().has_ended() {
            return Ok(Some(job.into()));
        }
    }
    Ok(None)
}

/// Returns the jobs of this reminder that have not ended, in the order of their times.
async fn open_jobs(link: &StoreLink, actor: &ActorKey, reminder: &str) -> Result<Vec<StoredWork>> {
    let (own, mut jobs) = (Queue::of(actor), Vec::new());
    let is_wanted = |job: &StoredWork| job.due_call().is_some_and(|call| call.reminder == reminder);
    // In the order in which a job passes them, so that one which moves meanwhile is not missed.
    let mut pages = Pages::of(link, actor, own.clone());
    while let Some(page) = pages.next(PAGE).await? {
        let messages =
            page.into_iter().map(|stored| QueuedMessage::new(actor.clone(), own.clone(), stored).into());
        jobs.extend(messages.filter(is_wanted));
    }
    // Only its body names the reminder.
    for row in reads::open_rows(link, actor).await?.into_iter().filter(|row| row.start.sender == own) {
        jobs.retain(|message| message.id() != row.id.message());
        let job = reads::load(link, &row.id).await?.filter(|job| !job.status().has_ended());
        jobs.extend(job.map(StoredWork::from).filter(is_wanted));
    }
    jobs.sort_by_key(|job| job.due_call().map(|call| call.due));
    Ok(jobs)
}
