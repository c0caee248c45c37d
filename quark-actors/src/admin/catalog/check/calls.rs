//! The stored calls that no replay reaches. Only the host can tell whether its code has their methods, and takes their arguments.

use bytes::Bytes;
use futures_util::future::try_join_all;
use prost::Message as _;
use quark_core::{Result, Text};

use crate::base::cron::Cron;
use crate::engine::reminders::{declared_crons, task_schedules};
use crate::persist::StoreLink;
use crate::persist::type_context::SYSTEM;
use crate::storage::queues::Queue;
use crate::storage::{ActorKey, PARTITIONS, Reminder, Store};
use crate::values::letter::Body;
use crate::values::start_options::TASK_METHOD;

/// The number of reminders, queues, or messages of one queue that are read at a time.
const PAGE: usize = 250;
const QUEUES_AT_ONCE: usize = 16;

/// A call that a worker is yet to make.
pub struct StoredCall {
    /// `job`, `compensation`, `schedule`, `reminder` or `message`.
    pub kind: &'static str,
    /// The job that is or has stored the call; otherwise its actor.
    pub id: String,
    /// The type or the task.
    pub actor_type: String,
    /// The method.
    pub method: String,
    /// The encoding of the arguments, or empty for that of the type.
    pub encoding: String,
    /// The arguments, with their shape.
    pub arguments: Bytes,
}

impl StoredCall {
    pub(super) fn new(kind: &'static str, id: String, to: &ActorKey, body: &Body) -> Self {
        Self {
            kind,
            id,
            actor_type: to.actor_type.to_string(),
            method: body.method.clone(),
            encoding: body.encoding.clone(),
            arguments: body.arguments.clone(),
        }
    }

    fn to_actor(kind: &'static str, to: &ActorKey, body: &Body) -> Self {
        Self::new(kind, format!("{}/{}", to.actor_type, to.actor_id), to, body)
    }

    /// Returns `None` for a reminder that no worker calls, and for one that comes and goes with the code that declares it.
    fn of_reminder(actor: &ActorKey, reminder: &Reminder) -> Option<Self> {
        if reminder.has_failed() || declared_crons::shown(&reminder.name) != reminder.name.as_str() {
            return None;
        }
        let (_, method) = Cron::split(&reminder.method).ok()?;
        if method == task_schedules::METHOD {
            let start = Body { method: TASK_METHOD.into(), ..task_schedules::start_of(reminder).ok()? };
            return Some(Self::to_actor("schedule", actor, &start));
        }
        let (encoding, arguments) = (reminder.encoding.to_string(), reminder.arguments.clone());
        let body = Body { method: method.into(), arguments, encoding, ..Body::default() };
        Some(Self::to_actor("reminder", actor, &body))
    }

    fn is_for_program(&self) -> bool {
        !self.actor_type.starts_with(SYSTEM) && !self.method.starts_with(SYSTEM)
    }
}

/// One pass over the reminders, and then over the messages.
#[derive(Default)]
pub(super) struct CallsOfActors {
    last_reminder: Option<(ActorKey, Text)>,
    has_read_reminders: bool,
    last_queue: Option<(ActorKey, Queue)>,
    /// The listed queues that may have further messages, each with the position of the last that was read.
    unread: Vec<(ActorKey, Queue, Option<u64>)>,
}

impl CallsOfActors {
    /// Returns `None` at the end.
    pub(super) async fn next(
        &mut self,
        store: &dyn Store,
        link: &StoreLink,
    ) -> Result<Option<Vec<StoredCall>>> {
        let calls = match self.next_reminders(store).await? {
            None => self.next_messages(link).await?,
            reminders => reminders,
        };
        Ok(calls.map(|calls| calls.into_iter().filter(StoredCall::is_for_program).collect()))
    }

    async fn next_reminders(&mut self, store: &dyn Store) -> Result<Option<Vec<StoredCall>>> {
        let Some(store) = store.reminders().filter(|_| !self.has_read_reminders) else { return Ok(None) };
        let page = store.list_reminders(None, self.last_reminder.take(), PAGE).await?;
        self.last_reminder = page.last().map(|(actor, reminder)| (actor.clone(), reminder.name.clone()));
        self.has_read_reminders = page.is_empty();
        Ok(Some(page.iter().filter_map(|(actor, one)| StoredCall::of_reminder(actor, one)).collect()))
    }

    async fn next_messages(&mut self, link: &StoreLink) -> Result<Option<Vec<StoredCall>>> {
        if self.unread.is_empty() {
            let listed = link.list_queues((0..PARTITIONS).collect(), self.last_queue.clone(), PAGE).await?;
            let Some(last) = listed.last() else { return Ok(None) };
            self.last_queue = Some((last.actor.clone(), last.queue.clone()));
            let of_turns = listed.into_iter().filter(|one| one.queue.is_for_turns());
            self.unread = of_turns.map(|one| (one.actor, one.queue, None)).collect();
        }
        let queues = self.unread.split_off(self.unread.len().saturating_sub(QUEUES_AT_ONCE));
        let reads = queues
            .iter()
            .map(|(actor, queue, after)| link.read_queue(actor.clone(), queue.clone(), *after, PAGE));
        let (pages, mut calls) = (try_join_all(reads.collect::<Vec<_>>()).await?, Vec::new());
        for ((actor, queue, _), page) in queues.into_iter().zip(pages) {
            let Some(&(last, _)) = page.last() else { continue };
            let bodies = page.into_iter().filter_map(|(_, message)| Body::decode(message.body).ok());
            calls.extend(bodies.map(|body| StoredCall::to_actor("message", &actor, &body)));
            self.unread.push((actor, queue, Some(last)));
        }
        Ok(Some(calls))
    }
}
