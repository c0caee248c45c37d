//! The reminders that repeat, and the limits, as an operator sees them. Times are seconds since 1970.

use std::time::SystemTime;

use futures_util::future::try_join_all;
use quark_core::{Error, Result, Text};
use serde::Serialize;

use crate::base::cron::Cron;
use crate::engine::limits::usage::LimitUsage;
use crate::engine::reminders::{cron_jobs, declared_crons};
use crate::persist::StoreLink;
use crate::persist::rows::Rows;
use crate::storage::commit::{Condition, RowChange};
use crate::storage::{ActorKey, Reminder, ReminderChange, ReminderStore, Store, to_millis};
use crate::values::limit::LIMITS;
use crate::values::reminder::due_after_pause;

/// The number of reminders or limits that are read at a time.
const PAGE: usize = 1_000;

/// A reminder that repeats.
#[derive(Serialize)]
pub struct Schedule {
    actor_type: String,
    actor_id: String,
    name: String,
    /// A cron expression with its zone, or an interval.
    every: String,
    last: Option<f64>,
    next: f64,
    /// Its last job, while that has not ended, and the later times that wait for that.
    open_job: Option<String>,
    skipped: u64,
    error: Option<String>,
    is_paused: bool,
}

fn seconds(time: SystemTime) -> f64 {
    to_millis(time) as f64 / 1e3
}

fn reminders(store: &dyn Store) -> Result<&dyn ReminderStore> {
    store.reminders().ok_or_else(|| "the store keeps no reminders".into())
}

pub(super) async fn all(
    store: &dyn Store,
    link: &StoreLink,
    actor_type: Option<Text>,
    most: usize,
) -> Result<Vec<Schedule>> {
    let (mut all, mut after) = (Vec::new(), None);
    while all.len() < most {
        let mut page = reminders(store)?.list_reminders(actor_type.clone(), after, PAGE).await?;
        let Some((actor, last)) = page.last() else { break };
        after = Some((actor.clone(), last.name.clone()));
        page.retain(|(_, reminder)| reminder.every.is_some());
        page.truncate(most - all.len());
        for some in page.chunks(PAGE / 10) {
            let each = some.iter().map(|(actor, reminder)| described(link, actor, reminder));
            all.extend(try_join_all(each.collect::<Vec<_>>()).await?);
        }
    }
    Ok(all)
}

async fn described(link: &StoreLink, actor: &ActorKey, reminder: &Reminder) -> Result<Schedule> {
    let (cron, every) = (Cron::describe(&reminder.method), reminder.every.unwrap_or_default());
    let open = cron_jobs::open_job(link, actor, &reminder.name).await?;
    let next =
        if reminder.is_paused() { due_after_pause(reminder, link.now().await?.shown) } else { reminder.due };
    Ok(Schedule {
        actor_type: actor.actor_type.to_string(),
        actor_id: actor.actor_id.to_string(),
        name: declared_crons::shown(&reminder.name).to_owned(),
        last: declared_crons::last_run(link, actor, &reminder.name).await?.map(seconds),
        every: cron.unwrap_or_else(|| format!("{} s", every.as_secs_f64())),
        next: seconds(next),
        skipped: open.as_ref().map_or(0, |(_, skipped)| *skipped),
        open_job: open.map(|(job, _)| job.to_string()),
        error: reminder.has_failed().then(|| reminder.problem.to_string()),
        is_paused: reminder.is_paused(),
    })
}

/// Returns the reminder that repeats, and that people know by this name.
async fn find(link: &StoreLink, actor: &ActorKey, name: &str) -> Result<Reminder> {
    let mut found = link.load_reminder(actor.clone(), declared_crons::name_of(name)).await?;
    if found.is_none() {
        found = link.load_reminder(actor.clone(), name.into()).await?;
    }
    found.filter(|reminder| reminder.every.is_some()).ok_or_else(|| {
        Error::invalid("name", name, &format!("{}/{} has no such schedule", actor.actor_type, actor.actor_id))
    })
}

/// Gives a reminder another time and problem. Returns false if its time has changed since it was read.
async fn amend(
    link: &StoreLink,
    actor: &ActorKey,
    old: Reminder,
    due: SystemTime,
    problem: &str,
) -> Result<bool> {
    let is_unchanged = Condition::ReminderDue { name: old.name.clone(), due: old.due };
    let new = ReminderChange::Set(Reminder { due, crashes: 0, problem: problem.into(), ..old });
    link.commit_rows(actor.clone(), Rows::new(vec![is_unchanged], vec![RowChange::Reminder(new)])).await
}

/// Makes a reminder that repeats due now.
pub(super) async fn run_now(link: &StoreLink, actor: &ActorKey, name: &str) -> Result<()> {
    loop {
        let reminder = find(link, actor, name).await?;
        if reminder.is_paused() {
            return Err(Error::invalid("name", name, "the schedule is paused; resume it first"));
        }
        if let Some((job, _)) = cron_jobs::open_job(link, actor, &reminder.name).await? {
            return Err(Error::invalid("name", name, &format!("its last job {job} has not ended")));
        }
        let due = reminder.due.min(link.now().await?.shown);
        if amend(link, actor, reminder, due, "").await? {
            return Ok(());
        }
    }
}

/// Sets a reminder that repeats aside, or lets it go on with its next time. Returns false if that changes nothing.
pub(super) async fn set_paused(
    link: &StoreLink,
    actor: &ActorKey,
    name: &str,
    is_paused: bool,
) -> Result<bool> {
    loop {
        let reminder = find(link, actor, name).await?;
        if reminder.is_paused() == is_paused {
            return Ok(false);
        }
        let due = due_after_pause(&reminder, link.now().await?.shown);
        if amend(link, actor, reminder, due, if is_paused { Reminder::PAUSED } else { "" }).await? {
            return Ok(true);
        }
    }
}

/// Returns the keys of limits that are in use.
pub(super) async fn limits(store: &dyn Store, link: &StoreLink, most: usize) -> Result<Vec<LimitUsage>> {
    let (mut all, mut after) = (Vec::new(), None);
    while all.len() < most {
        let page = store.list(Some(LIMITS.into()), after, PAGE.min(most - all.len())).await?;
        let Some((last, _)) = page.last() else { break };
        after = Some(last.clone());
        for some in page.chunks(PAGE / 10) {
            let each = some.iter().map(|(actor, record)| LimitUsage::read(link, actor, &record.data));
            all.extend(try_join_all(each.collect::<Vec<_>>()).await?);
        }
    }
    Ok(all)
}
