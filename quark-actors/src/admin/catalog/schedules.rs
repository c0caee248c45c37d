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
    Ok(Schedule {
        actor_type: actor.actor_type.to_string(),
        actor_id: actor.actor_id.to_string(),
        name: declared_crons::shown(&reminder.name).to_owned(),
        last: declared_crons::last_run(link, actor, &reminder.name).await?.map(seconds),
        every: cron.unwrap_or_else(|| format!("{} s", every.as_secs_f64())),
        next: seconds(reminder.due),
        skipped: open.as_ref().map_or(0, |(_, skipped)| *skipped),
        open_job: open.map(|(job, _)| job.to_string()),
        error: Some(reminder.problem.to_string()).filter(|problem| !problem.is_empty()),
    })
}

/// Makes a reminder that repeats due now.
pub(super) async fn run_now(store: &dyn Store, link: &StoreLink, actor: &ActorKey, name: &str) -> Result<()> {
    loop {
        let mut found = reminders(store)?.load_reminder(actor.clone(), declared_crons::name_of(name)).await?;
        if found.is_none() {
            found = reminders(store)?.load_reminder(actor.clone(), name.into()).await?;
        }
        let Some(reminder) = found.filter(|reminder| reminder.every.is_some()) else {
            let problem = format!("{}/{} has no such schedule", actor.actor_type, actor.actor_id);
            return Err(Error::invalid("name", name, &problem));
        };
        if let Some((job, _)) = cron_jobs::open_job(link, actor, &reminder.name).await? {
            return Err(Error::invalid("name", name, &format!("its last job {job} has not ended")));
        }
        let is_unchanged = Condition::ReminderDue { name: reminder.name.clone(), due: reminder.due };
        let due = reminder.due.min(link.now().await?.shown);
        let now = Reminder { due, crashes: 0, problem: Text::default(), ..reminder };
        let rows = Rows::new(vec![is_unchanged], vec![RowChange::Reminder(ReminderChange::Set(now))]);
        if link.commit_rows(actor.clone(), rows).await? {
            return Ok(());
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
