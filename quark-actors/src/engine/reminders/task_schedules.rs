//! The schedules that a program gives a task and an id at run time. Each is a reminder of that actor, which a client writes in the store.
//!
//! 1. **The reminder's arguments are the whole start**, with its terms. Its method is the mark [`METHOD`].
//! 2. **Each write changes the actor's tag.** So a turn that has read the old schedule cannot store that again with its next time.
//! 3. **The same times keep the next time**, and the same start with them writes nothing. Another expression keeps a passed time that it has too.

use std::time::Duration;

use prost::Message as _;
use quark_core::{Error, ErrorKind, Result, TransportConfig, View};
use tokio::time::Instant;

use super::declared_crons;
use crate::persist::StoreLink;
use crate::storage::commit::{RowChange, StateChange};
use crate::storage::{ActorKey, Reminder, ReminderChange};
use crate::values::letter::{Body, Letter};
use crate::values::reminder::{ReminderOp, Schedule};
use crate::values::start_options::TASK_METHOD;
use crate::values::typed_calls::JSON;

/// The method of the reminder, and the encoding of its arguments. They are stored, so they are frozen.
pub(crate) const METHOD: &str = "quark.scheduled";
const ENCODING: &str = "protobuf";
/// Stands for the silo in the actor's record.
const WRITER: &str = "quark";

/// A start of a task with the times at which it repeats, checked. Not a stable interface.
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

    pub(crate) fn actor(&self) -> &ActorKey {
        &self.actor
    }

    /// Stores it in place of the schedule of its task and id. Returns the time until it is due, unless nothing has changed.
    pub(crate) async fn store(&self, link: &StoreLink) -> Result<Option<Duration>> {
        loop {
            let head = link.read(self.actor.clone()).await?.head();
            let stored = link.load_reminder(self.actor.clone(), TASK_METHOD.into()).await?;
            let (asked, now) = (Instant::now(), link.now().await?.shown);
            let ReminderChange::Set(mut new) =
                self.reminder.clone().into_change(now, asked, &ENCODING.into(), stored.clone())
            else {
                return Ok(None);
            };
            if let Some(old) = stored.filter(|old| has_times_of(old, &new)) {
                if start_of(&old).ok() == start_of(&new).ok() {
                    return Ok(None);
                }
                new.due = old.due;
            }
            // An export takes reminders only together with a record.
            let state = match head.as_ref().is_some_and(|head| head.has_state) {
                true => StateChange::Keep,
                false => StateChange::Set { encoding: JSON.into(), schema: 1, data: "null".into() },
            };
            let (tag, wait) = (head.map(|head| head.tag), new.due.duration_since(now).unwrap_or_default());
            let rows = vec![RowChange::Reminder(ReminderChange::Set(new))].into();
            if link.commit_state(self.actor.clone(), WRITER.into(), tag, state, rows).await? {
                return Ok(Some(wait));
            }
        }
    }
}

/// Removes the schedule of a task and an id, if there is one.
pub(crate) async fn remove(link: &StoreLink, actor: &ActorKey) -> Result<()> {
    loop {
        let tag = link.read(actor.clone()).await?.head().map(|head| head.tag);
        let stored = link.load_reminder(actor.clone(), TASK_METHOD.into()).await?;
        if stored.is_none_or(|stored| stored.encoding != ENCODING) {
            return Ok(());
        }
        // A deletion would also remove the reminder of a declared cron.
        let state =
            if actor.actor_id == declared_crons::ACTOR_ID { StateChange::Keep } else { StateChange::Delete };
        let rows = vec![RowChange::Reminder(ReminderChange::Cancel(TASK_METHOD.into()))].into();
        if link.commit_state(actor.clone(), WRITER.into(), tag, state, rows).await? {
            return Ok(());
        }
    }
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
