//! Starts the job of a due reminder, in the commit that gives the reminder its next time.
//!
//! 1. A reminder that repeats starts no job while its last one has neither ended nor expired. It notes the skipped time in a key of that job.
//! 2. If that job fails, the commit of its end starts one job for all times that it has made the reminder skip.
//! 3. The first commit requires that the job is still there, and the second that the key is still as free as it was. So a time that
//!    is skipped in the instant of the failure is not lost.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use prost::Message as _;
use quark_core::{Result, Text};

use super::{declared_crons, task_schedules};
use crate::base::cron::Cron;
use crate::engine::jobs::{endings, order, reads};
use crate::persist::rows::Rows;
use crate::persist::turn_changes::TurnChanges;
use crate::persist::type_context::{TypeContext, silo_ended};
use crate::persist::{Pages, StoreLink};
use crate::rules::runs::{Operation, QueuedMessage, StoredWork};
use crate::storage::commit::{Condition, RowChange};
use crate::storage::jobs::JobId;
use crate::storage::queues::{MessageId, Queue, StoredKey};
use crate::storage::{ActorKey, Reminder};
use crate::values::letter::{Letter, StoredDueCall};
use crate::values::reminder::DueCall;

/// The number of messages that are read at a time.
const PAGE: usize = 500;
/// How long a skipped time is kept after the reminder's next one, which renews it.
const SKIP_LIFETIME: Duration = Duration::from_secs(24 * 3600);

/// Returns true if a reminder with this method starts a job.
pub(super) fn starts_job(context: &TypeContext, method: &str) -> bool {
    context.operations().is_job(method) || context.is_task() && method == task_schedules::METHOD
}

/// Returns the changes that start the job, or skip this time. `next` is the next time of a reminder that repeats.
pub(crate) async fn start(
    context: &TypeContext,
    actor: &ActorKey,
    (reminder, method): (&Reminder, &str),
    call: &DueCall,
    next: Option<SystemTime>,
) -> Result<TurnChanges> {
    let rows = if let Some(next) = next
        && let Some(last) = last_job(context.link()?, actor, method, &call.reminder).await?
        && let Some(last) = unless_expired(context.link()?, last).await?
    {
        skip(context, &last, call, next).await?
    } else {
        let mut rows = new_job(context, actor, (reminder, method), call)?;
        rows.extend(declared_crons::note_of_run(&reminder.name, context.now(), next));
        rows
    };
    let mut changes = TurnChanges::default();
    changes.rows().append(rows);
    Ok(changes)
}

/// Ends a job that has expired, because no worker may take its queue. The start that follows wakes those who are concerned.
async fn unless_expired(link: &StoreLink, last: StoredWork) -> Result<Option<StoredWork>> {
    let StoredWork::Job(job) = last else { return Ok(Some(last)) };
    let job = endings::unless_expired(link, job, &|_, _| {}).await?;
    Ok((!job.status().has_ended()).then(|| job.into()))
}

/// Stores the `ending` of a job that has failed, together with the job for the times that it has made its reminder skip. Returns what
/// `commit` returns for them.
pub(crate) async fn end_with_catch_up<F: Future<Output = Result<bool>>>(
    context: &TypeContext,
    job: &JobId,
    mut ending: Rows,
    commit: impl Fn(Rows) -> F,
) -> Result<bool> {
    let mut skipped = skipped_for(context.link()?, job).await?;
    if skipped.is_none() {
        let mut rows = ending.clone();
        let is_free = Condition::KeyIsFree { name: skip_key(job.message()), now: context.now() };
        rows.append(Rows::new(vec![is_free], Vec::new()));
        if commit(rows).await? {
            return Ok(true);
        }
        skipped = skipped_for(context.link()?, job).await?;
    }
    if let Some(call) = skipped {
        // An operator may retry the job, and its next failure must not start these times again.
        ending.push(RowChange::Key(StoredKey::removed(skip_key(job.message()))));
        let mut start = catch_up(context, job.actor(), &call).await?;
        order::arrange(context, job.actor(), false, &mut start).await?;
        ending.append(start);
    }
    commit(ending).await
}

/// Returns the rows that start a job for skipped times, unless the reminder has ended since, or starts no job any more.
async fn catch_up(context: &TypeContext, actor: &ActorKey, call: &DueCall) -> Result<Rows> {
    let Some(store) = context.options().store.as_ref().and_then(|store| store.reminders()) else {
        return Ok(Rows::default());
    };
    let found = store.load_reminder(actor.clone(), call.reminder.clone()).await?;
    if let Some(reminder) = found.filter(|reminder| reminder.every.is_some() && reminder.problem.is_empty())
        && let Ok((_, method)) = Cron::split(&reminder.method)
        && starts_job(context, method)
        && !declared_crons::is_withdrawn(context, &reminder.name)
    {
        // The failed job must end also if its successor cannot be written; the reminder's next time reports that.
        return Ok(new_job(context, actor, (&reminder, method), call).unwrap_or_default());
    }
    Ok(Rows::default())
}

fn new_job(
    context: &TypeContext,
    actor: &ActorKey,
    (reminder, method): (&Reminder, &str),
    call: &DueCall,
) -> Result<Rows> {
    let to = (actor.actor_type.clone(), actor.actor_id.clone());
    let letter = match method {
        task_schedules::METHOD => task_schedules::letter(actor, reminder)?,
        _ => Letter::encoded(to, method, reminder.arguments.clone(), reminder.encoding.clone()),
    };
    let mut letter = context.addressed(letter).seal(Some(actor), context.caller().ok_or_else(silo_ended)?)?;
    letter.body.due_call = Some(Box::new(StoredDueCall::from(call)));
    let mut rows = Rows::default();
    // A store that was restored repeats a time of a cron under the same id. Other reminders may be set for one time twice.
    let id = match Cron::split(&reminder.method) {
        Ok((Some(_), _)) => Operation::reminder(actor, &reminder.name, call.due, 0).id.parse()?,
        _ => MessageId::random(),
    };
    rows.enqueue_as(id, &letter, Queue::of(actor))?;
    Ok(rows)
}

/// Returns the rows that note a time which is skipped for this job.
async fn skip(context: &TypeContext, last: &StoredWork, call: &DueCall, next: SystemTime) -> Result<Rows> {
    let (job, mut rows) = (&JobId::new(last.actor().clone(), last.id()), last.unchanged());
    let ActorKey { actor_type, actor_id } = job.actor();
    tracing::warn!(target: quark_core::HANDLER, %actor_type, %actor_id, reminder = %call.reminder,
        "a reminder leaves out a time, because its last job has not ended");
    let skipped = match skipped_for(context.link()?, job).await? {
        Some(first) => {
            DueCall { missed: first.missed.saturating_add(call.missed).saturating_add(1), ..first }
        }
        None => call.clone(),
    };
    let body = Bytes::from(StoredDueCall::from(&skipped).encode_to_vec());
    let key = StoredKey { name: skip_key(job.message()), until: next + SKIP_LIFETIME, body };
    rows.push(RowChange::Key(key));
    Ok(rows)
}

/// Returns the first time that was skipped for a job, with the number of the others.
async fn skipped_for(link: &StoreLink, job: &JobId) -> Result<Option<DueCall>> {
    let key = link.load_key(job.actor().clone(), skip_key(job.message())).await?;
    let stored = key.filter(|key| !key.body.is_empty()).and_then(|key| StoredDueCall::decode(key.body).ok());
    Ok(stored.as_ref().map(DueCall::from))
}

/// Returns the number of times that were skipped for a job.
pub(crate) async fn skipped_times(link: &StoreLink, job: &JobId) -> Result<u64> {
    Ok(skipped_for(link, job).await?.map_or(0, |call| call.missed.saturating_add(1)))
}

/// Returns the job of this reminder that has not ended, with that number.
pub(crate) async fn open_job(
    link: &StoreLink,
    actor: &ActorKey,
    method: &str,
    reminder: &str,
) -> Result<Option<(JobId, u64)>> {
    let Some(last) = last_job(link, actor, method, reminder).await? else { return Ok(None) };
    let job = JobId::new(actor.clone(), last.id());
    Ok(Some((job.clone(), skipped_times(link, &job).await?)))
}

/// It is stored, so its form is frozen.
fn skip_key(job: MessageId) -> Text {
    format!("quark.skipped\n{job}").into()
}

/// Returns the job of this reminder that has not ended.
async fn last_job(
    link: &StoreLink,
    actor: &ActorKey,
    method: &str,
    reminder: &str,
) -> Result<Option<StoredWork>> {
    let own = Queue::of(actor);
    let is_wanted = |job: &StoredWork| job.due_call().is_some_and(|call| call.reminder == reminder);
    // In the order in which a job passes them, so that one which moves meanwhile is not missed.
    let mut pages = Pages::of(link, actor, own.clone());
    while let Some(page) = pages.next(PAGE).await? {
        let mut messages =
            page.into_iter().map(|stored| QueuedMessage::new(actor.clone(), own.clone(), stored).into());
        if let Some(job) = messages.find(is_wanted) {
            return Ok(Some(job));
        }
    }
    let mut rows = reads::open_rows(link, actor).await?;
    rows.retain(|row| row.start.sender == own);
    // Only its body names the reminder, which may have had another method before.
    rows.sort_by_key(|row| row.start.method != method);
    for row in rows {
        let job = reads::load(link, &row.id).await?.filter(|job| !job.status().has_ended());
        if let Some(job) = job.map(StoredWork::from).filter(is_wanted) {
            return Ok(Some(job));
        }
    }
    Ok(None)
}
