//! The schedules that a program gives a task and an id at run time. Each is a reminder of that actor, which a client writes in the store.
//!
//! 1. **The reminder's arguments are the whole start**, with its terms. Its method is the mark [`METHOD`].
//! 2. **Each write changes the actor's tag.** So a turn that has read the old schedule cannot store that again with its next time.
//! 3. **The same times keep the next time**, and the same start with them writes nothing. Another expression keeps a passed time that it has too.
//! 4. **A transaction of PostgreSQL hands its change in**, because it must lock no actor. Its client stores that after the commit, or else a silo.

use std::collections::BTreeSet;
use std::ops::ControlFlow::{self, Break, Continue};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use prost::Message;
use quark_core::{Error, ErrorKind, Result, TransportConfig, View, host};
use tokio::time::Instant;

use super::declared_crons;
use crate::persist::StoreLink;
use crate::storage::commit::{Head, RowChange, StateChange};
use crate::storage::transactions::{HandedRequest, Intake};
use crate::storage::{ActorKey, Reminder, ReminderChange};
use crate::values::letter::{Body, Letter};
use crate::values::reminder::{ReminderOp, RemoteReminder, Schedule};
use crate::values::start_options::TASK_METHOD;
use crate::values::typed_calls::JSON;

/// The method of the reminder, and the encoding of its arguments. They are stored, so they are frozen.
pub(crate) const METHOD: &str = "quark.scheduled";
const ENCODING: &str = "protobuf";
/// Stands for the silo in the actor's record.
const WRITER: &str = "quark";

/// A change in the intake. It is stored, so its form is frozen.
#[derive(Clone, PartialEq, Message)]
struct HandedChange {
    /// That of the reminder, with its cron expression; empty for a removal.
    #[prost(string, tag = "1")]
    method: String,
    #[prost(bytes = "bytes", tag = "2")]
    start: Bytes,
    #[prost(uint64, tag = "3")]
    every_us: u64,
}

/// A start of a task with the times at which it repeats, or the removal of such a schedule, checked. Not a stable interface.
#[derive(Clone)]
pub struct TaskSchedule {
    actor: ActorKey,
    reminder: ReminderOp,
}

impl TaskSchedule {
    /// Takes the start of a task with an id, and times that repeat.
    ///
    /// # Errors
    /// Those of a start, and `INVALID_ARGUMENT` for times or options that cannot be used.
    pub fn new(letter: Letter, times: Schedule) -> Result<Self> {
        let sealed = letter.seal_within(None, &View::default(), TransportConfig::default().max_payload)?;
        let (actor, Body { arguments, encoding, terms, .. }) = (sealed.to(), *sealed.body);
        terms.iter().try_for_each(|terms| terms.check_may_repeat())?;
        // Each job begins a trace of its own.
        let start = Body { arguments, encoding, terms, ..Body::default() }.encode_to_vec();
        let reminder = ReminderOp::set(METHOD.into(), times.name(TASK_METHOD).encoded_arguments(start))?;
        Ok(Self { actor, reminder })
    }

    /// Returns the change that leaves a task and an id without a schedule.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for a name or an id that no task can have.
    pub fn removal(task: &str, id: &str) -> Result<Self> {
        host::check_call(task, id, "").map(|()| Self::removal_of(ActorKey::new(task, id)))
    }

    fn removal_of(actor: ActorKey) -> Self {
        Self { actor, reminder: ReminderOp::Cancel(TASK_METHOD.into()) }
    }

    pub(crate) fn actor(&self) -> &ActorKey {
        &self.actor
    }

    /// Returns it as a transaction of PostgreSQL hands it in.
    #[must_use]
    pub fn encoded(&self) -> Vec<u8> {
        let handed = |RemoteReminder { method, arguments, every, .. }| HandedChange {
            method: method.into(),
            start: arguments,
            every_us: every.unwrap_or_default().as_micros() as u64,
        };
        self.reminder.clone().into_remote().map_or_default(handed).encode_to_vec()
    }

    fn decoded(handed: &HandedRequest) -> Result<Self> {
        let HandedChange { method, start, every_us } = HandedChange::decode(handed.body().clone())
            .map_err(|_| Error::new(ErrorKind::Protocol, "it is damaged in the store"))?;
        let (actor, every) = (handed.actor().clone(), Duration::from_micros(every_us));
        if method.is_empty() {
            return Ok(Self::removal_of(actor));
        }
        let remote = RemoteReminder {
            method: method.into(),
            arguments: start,
            after: every,
            at: None,
            every: Some(every),
        };
        let (method, times) = remote.into_parts()?;
        Ok(Self { actor, reminder: ReminderOp::set(method, times.name(TASK_METHOD))? })
    }

    /// Stores it after the changes of committed transactions. Returns the time until the schedule is due, if that is new.
    pub(crate) async fn store(&self, link: &StoreLink) -> Result<Option<Duration>> {
        let earlier = take_in(link, &self.actor).await?;
        loop {
            let head = link.read(self.actor.clone()).await?.head();
            if let Break(due) = self.try_store(link, head).await? {
                return Ok(due.or(earlier));
            }
        }
    }

    /// Continues if the actor has changed since `head` was read.
    async fn try_store(&self, link: &StoreLink, head: Option<Head>) -> Result<ControlFlow<Option<Duration>>> {
        let stored = link.load_reminder(self.actor.clone(), TASK_METHOD.into()).await?;
        let (asked, now) = (Instant::now(), link.now().await?.shown);
        let mut change = self.reminder.clone().into_change(now, asked, &ENCODING.into(), stored.clone());
        let (state, wait) = if let ReminderChange::Set(new) = &mut change {
            if let Some(old) = stored.filter(|old| has_times_of(old, new)) {
                if start_of(&old).ok() == start_of(new).ok() {
                    return Ok(Break(None));
                }
                new.due = old.due;
            }
            // An export takes reminders only together with a record.
            let state = match head.as_ref().is_some_and(|head| head.has_state) {
                true => StateChange::Keep,
                false => StateChange::Set { encoding: JSON.into(), schema: 1, data: "null".into() },
            };
            (state, Some(new.due.duration_since(now).unwrap_or_default()))
        } else if stored.is_none_or(|stored| stored.encoding != ENCODING) {
            return Ok(Break(None));
        } else if self.actor.actor_id == declared_crons::ACTOR_ID {
            // A deletion would also remove the reminder of a declared cron.
            (StateChange::Keep, None)
        } else {
            (StateChange::Delete, None)
        };
        let (tag, rows) = (head.map(|head| head.tag), vec![RowChange::Reminder(change)].into());
        let is_stored = link.commit_state(self.actor.clone(), WRITER.into(), tag, state, rows).await?;
        Ok(if is_stored { Break(wait) } else { Continue(()) })
    }
}

/// Stores the changes that transactions have handed in for a task and an id. Returns what [`TaskSchedule::store`] does.
pub(crate) async fn take_in(link: &StoreLink, actor: &ActorKey) -> Result<Option<Duration>> {
    let (Some(store), mut due) = (link.transactions(), None) else { return Ok(None) };
    loop {
        // Before the request, so that the tag refuses one that others have stored and overwritten meanwhile.
        let head = link.read(actor.clone()).await?.head();
        let waiting = store.requests(Intake::Schedules, Some(actor.clone())).await?;
        let Some(oldest) = waiting.into_iter().next() else { return Ok(due) };
        match async { TaskSchedule::decoded(&oldest)?.try_store(link, head).await }.await {
            Ok(Continue(())) => continue,
            Ok(Break(wait)) => due = wait.or(due),
            // Neither would pass with a repetition, and other changes wait behind this one.
            Err(error) if matches!(error.kind(), ErrorKind::InvalidArgument | ErrorKind::Protocol) => {
                tracing::error!(target: quark_core::HANDLER, task = %actor.actor_type, id = %actor.actor_id, %error,
                    "the schedule of a transaction is dropped; set it again");
            }
            Err(error) => return Err(error),
        }
        store.remove_requests(Intake::Schedules, vec![oldest]).await?;
    }
}

/// The same for the tasks and ids of the oldest changes.
pub(crate) async fn take_in_page(link: &StoreLink) -> Result<()> {
    let Some(store) = link.transactions() else { return Ok(()) };
    let page = store.requests(Intake::Schedules, None).await?;
    let actors: BTreeSet<_> = page.iter().map(HandedRequest::actor).collect();
    try_join_all(Vec::from_iter(actors.into_iter().map(|actor| take_in(link, actor)))).await.map(drop)
}

/// Returns the letter that starts the job of a schedule.
pub(super) fn letter(actor: &ActorKey, reminder: &Reminder) -> Result<Letter> {
    let Body { arguments, encoding, terms, .. } = start_of(reminder)?;
    let to = (actor.actor_type.clone(), actor.actor_id.clone());
    let letter = Letter::encoded(to, TASK_METHOD, arguments, encoding);
    Ok(letter.with_terms(|own| *own = *terms.unwrap_or_default()))
}

pub(crate) fn start_of(reminder: &Reminder) -> Result<Body> {
    Body::decode(reminder.arguments.clone())
        .map_err(|_| Error::new(ErrorKind::Protocol, "the start that a schedule has stored cannot be read"))
}

/// A reminder that has failed has no times. Stores keep whole milliseconds.
fn has_times_of(old: &Reminder, new: &Reminder) -> bool {
    let interval = |reminder: &Reminder| reminder.every.map(|every| every.as_millis());
    !old.has_failed() && old.method == new.method && interval(old) == interval(new)
}
