//! All that concerns one actor, for `quark status Cart/ann` and the page: from its silo, its host and the store. All times are
//! seconds.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::future::{OptionFuture, try_join_all};
use quark_core::{Result, Text, shaped};
use serde::Serialize;
use tokio::time::timeout;

use super::insight::{Insight, Stack};
use super::last_errors::LastError;
use super::reports::Reports;
use crate::base::cron::Cron;
use crate::engine::actors::directory::{Directory, Runner};
use crate::persist::StoreLink;
use crate::rules::actors::Agenda;
use crate::rules::jobs::StoredJob;
use crate::rules::runs::{QueuedMessage, StoredWork};
use crate::storage::jobs::{JobQuery, Stage};
use crate::storage::queues::QueueSummary;
use crate::storage::{ActorKey, Store};

/// The time for the host and the store. Each may be what is wrong, and the rest is still worth showing.
const PATIENCE: Duration = Duration::from_millis(1_500);
/// The maximum number of reminders, and of queues.
const MAX_ROWS: usize = 20;
/// The most jobs that are counted.
const MAX_JOBS: usize = 1_000;
/// The maximum length of the state, in bytes.
const MAX_STATE: usize = 2_000;

#[derive(Serialize)]
pub(crate) struct Details {
    #[serde(flatten)]
    agenda: Agenda,
    stacks: Vec<Stack>,
    #[serde(flatten)]
    stored: Stored,
    last_error: Option<LastError>,
    /// The reason why nothing is known from the store.
    error: Option<String>,
}

#[derive(Default, Serialize)]
struct Stored {
    /// The beginning of a state in JSON.
    state: Option<String>,
    reminders: Vec<ReminderRow>,
    queues: Vec<QueueRow>,
}

#[derive(Serialize)]
struct ReminderRow {
    name: String,
    every: Option<f64>,
    /// With its zone.
    cron: Option<String>,
    /// Negative if it is overdue.
    due_in: f64,
    /// The reason why it was set aside.
    error: Option<String>,
}

/// A queue with its first message, or the jobs with the first of them.
#[derive(Serialize)]
struct QueueRow {
    /// `waiting`, `jobs` or `aside`.
    status: &'static str,
    sender: Option<String>,
    length: u64,
    method: String,
    age: f64,
    is_running: bool,
    attempts: u32,
    due_in: f64,
    error: Option<String>,
}

impl Details {
    pub(crate) async fn of<R: Runner>(
        directory: &Directory<R>,
        insight: Option<&dyn Insight>,
        reports: &Reports,
        id: Text,
    ) -> Self {
        let context = directory.context();
        let live =
            directory.find(&id).map(|slot| slot.tell(|actor, cx| (Agenda::of(actor, cx), actor.state())));
        let (agenda, state) = live.unwrap_or_default();
        let actor = context.key(&id);
        let store = context.options().store.as_deref().zip(context.link().ok());
        let stored = store.map(|(store, link)| timeout(PATIENCE, Stored::read(store, link, actor)));
        let stacks = insight.map(|insight| timeout(PATIENCE, insight.stacks(&id)));
        let (stored, stacks) = tokio::join!(OptionFuture::from(stored), OptionFuture::from(stacks));
        let (mut stored, error) = match stored {
            None => (Stored::default(), None),
            Some(Ok(Ok(stored))) => (stored, None),
            Some(Ok(Err(error))) => (Stored::default(), Some(error.to_string())),
            Some(Err(_)) => (Stored::default(), Some(format!("no answer within {PATIENCE:?}"))),
        };
        // With `save_every`, the actor's is newer.
        stored.state =
            state.and_then(|state| text_of(&context.options().encoding, &state.data)).or(stored.state);
        if context.operations().secrets.iter().any(|place| place == "state") {
            stored.state = stored.state.map(|_| "(it has secret fields)".to_owned());
        }
        let stacks = stacks.and_then(std::result::Result::ok).unwrap_or_default();
        Self { agenda, stacks, stored, last_error: reports.last_errors().of(&id), error }
    }
}

impl Stored {
    async fn read(store: &dyn Store, link: &StoreLink, actor: ActorKey) -> Result<Self> {
        let record = store.load(actor.clone()).await?;
        let now = link.now().await?.shown;
        let (reminders, queues) = tokio::try_join!(reminders(link, &actor, now), queues(link, &actor, now))?;
        Ok(Self {
            state: record.and_then(|record| text_of(&record.encoding, &record.data)),
            reminders,
            queues,
        })
    }
}

fn text_of(encoding: &str, state: &Bytes) -> Option<String> {
    let state = shaped::data(state);
    let beginning = String::from_utf8_lossy(&state[..state.len().min(MAX_STATE)]);
    (encoding == "json").then(|| format!("{beginning}{}", if state.len() > MAX_STATE { " …" } else { "" }))
}

fn seconds_until(time: SystemTime, now: SystemTime) -> f64 {
    time.duration_since(now).map_or_else(|passed| -passed.duration().as_secs_f64(), |left| left.as_secs_f64())
}

fn unless_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

async fn reminders(link: &StoreLink, actor: &ActorKey, now: SystemTime) -> Result<Vec<ReminderRow>> {
    // An actor's reminders are listed together, and none has an empty name.
    let rows = link.reminders_after(actor, Text::default(), MAX_ROWS).await?.into_iter().map(|reminder| {
        let cron = Cron::describe(&reminder.method);
        ReminderRow {
            name: reminder.name.to_string(),
            every: reminder.every.filter(|_| cron.is_none()).map(|every| every.as_secs_f64()),
            cron,
            due_in: seconds_until(reminder.due, now),
            error: unless_empty(&reminder.problem),
        }
    });
    Ok(rows.collect())
}

async fn queues(link: &StoreLink, actor: &ActorKey, now: SystemTime) -> Result<Vec<QueueRow>> {
    if !link.has_queues() {
        return Ok(Vec::new());
    }
    let own = link.queues_of(actor, MAX_ROWS).await?.into_iter().filter(|listed| listed.queue.has_messages());
    let mut rows = try_join_all(own.take(MAX_ROWS).map(|queue| queue_row(link, queue, now))).await?;
    let jobs = link.find_jobs(JobQuery::OfActor(actor.clone(), Stage::Ordered), None, MAX_JOBS).await?;
    let length = jobs.len() as u64;
    rows.push(
        jobs.into_iter()
            .next()
            .map(|first| QueueRow::new("jobs", length, &StoredJob::listed(first).into(), now)),
    );
    Ok(rows.into_iter().flatten().collect())
}

async fn queue_row(link: &StoreLink, summary: QueueSummary, now: SystemTime) -> Result<Option<QueueRow>> {
    let QueueSummary { actor, queue, length, .. } = summary;
    let first = link.first_message(actor.clone(), queue.clone()).await?;
    Ok(first.map(|first| {
        QueueRow::new(queue.status(), length, &QueuedMessage::new(actor, queue, first).into(), now)
    }))
}

impl QueueRow {
    fn new(status: &'static str, length: u64, first: &StoredWork, now: SystemTime) -> Self {
        Self {
            status,
            sender: first.sender().map(|sender| format!("{}/{}", sender.actor_type, sender.actor_id)),
            length,
            method: first.method().to_owned(),
            age: -seconds_until(first.sent(), now),
            is_running: first.history().claim.is_some(),
            attempts: first.history().attempts,
            due_in: seconds_until(first.due(), now).max(0.0),
            error: unless_empty(&first.history().problem),
        }
    }
}
